/* Estimates the size of a command's events before the command is proposed. No replicated rule uses the result. */
#ifndef LAPSE_STORE_EVENT_ESTIMATE_H
#define LAPSE_STORE_EVENT_ESTIMATE_H

#include "proto/command/command.h"

struct store;

/* The estimate stops growing soon after this size, which bounds its own cost. */
#define EVENT_ESTIMATE_BYTES_MAX (1024u * 1024)

/* Returns the approximate size in bytes of one event for each stored grant that the command changes or extends, or 0 if
 * it names none. A command that ends a grant also ends its extensions, derived grants and tasks. The command may be
 * invalid, and its caller's permission is not checked. Call it on the store's thread. */
uint64_t store_estimate_event_bytes(const struct store *store, const struct command *command);

#endif
