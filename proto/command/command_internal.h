/* What only the store needs of commands. Internal to store/. */
#ifndef LAPSE_PROTO_COMMAND_COMMAND_INTERNAL_H
#define LAPSE_PROTO_COMMAND_COMMAND_INTERNAL_H

#include "proto/command/command.h"

bool request_key_is_zero(const struct request_key *key);

/* Hashes a command to tell whether two commands with the same key are the same. It leaves out the key and, for a
 * REQUEST, the new grant's id, which each attempt chooses anew. Snapshots and digests hold the hash, so all nodes must
 * compute the same. */
uint32_t command_content_hash(const struct command *command);

#endif
