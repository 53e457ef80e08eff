/* Functions on commands that only the store uses. Internal to store/. */
#ifndef LAPSE_PROTO_COMMAND_COMMAND_INTERNAL_H
#define LAPSE_PROTO_COMMAND_COMMAND_INTERNAL_H

#include "proto/command/command.h"

bool request_key_is_zero(const struct request_key *key);

/* Returns the hash that distinguishes a retry from a different command with the same key. commands.ini lists the fields
 * that the hash omits. Snapshots and digests contain the hash, so all nodes must compute the same value. */
uint32_t command_content_hash(const struct command *command);

#endif
