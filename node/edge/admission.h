/* Enforces the limits per principal on connections, calls in flight, requests per second and memory (guarantee G8).
 *
 * All edges share one table, which is thread-safe. A principal's entry exists at least while it has connections, calls
 * or memory. */
#ifndef LAPSE_NODE_EDGE_ADMISSION_H
#define LAPSE_NODE_EDGE_ADMISSION_H

#include <stdint.h>

#include "base/result.h"
#include "node/shared/memory_account.h"

/* Each client connection occupies one slot. The kind of slot follows from the principal's most important role. */
enum slot_kind { SLOT_NONE, SLOT_OPERATOR, SLOT_ENFORCER, SLOT_OTHER, SLOT_KINDS };
enum slot_kind slot_of_roles(uint32_t roles);

struct admission;
struct admission_entry;

struct admission_limits {
    uint32_t connections_max; /* For all principals with a role together. */
    uint32_t connections_per_principal;
    uint32_t calls_per_principal; /* Calls in flight, including watches. */
    uint32_t requests_per_second; /* Per principal. A burst of one second's worth is allowed. */
};

struct admission *admission_new(const struct admission_limits *limits);
void admission_free(struct admission *admission);
/* Sets new limits. A principal that exceeds them keeps its resources until it releases them. Any thread. */
void admission_set_limits(struct admission *admission, const struct admission_limits *limits);

/* Counts a connection after its handshake. Release it with admission_leave. */
struct admission_entry *admission_enter(struct admission *admission, const char *principal);
void admission_leave(struct admission *admission, struct admission_entry *entry);
/* Changes a connection's slot `*slot_kind` to `wanted`. If no such slot is free, returns RESOURCE_EXHAUSTED with a
 * message that names the limit, and the connection keeps its slot. SLOT_NONE always succeeds, and must be set before a
 * connection leaves. */
lapse_result admission_take_slot(struct admission *admission, struct admission_entry *entry, enum slot_kind *slot_kind,
                                 enum slot_kind wanted, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns whether the node and this principal each use at most half of the connections that they may have. */
bool admission_has_spare_connections(struct admission *admission, const struct admission_entry *entry);

/* Counts one request at `now_ms`, on any monotonic clock. Returns RESOURCE_EXHAUSTED if the rate limit is exceeded. */
lapse_result admission_request(struct admission *admission, struct admission_entry *entry, int64_t now_ms,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Counts a call in flight. Release it with admission_end when its stream has closed and its work has completed. */
lapse_result admission_begin(struct admission *admission, struct admission_entry *entry,
                             struct lapse_error *error) LAPSE_MUST_USE;
void admission_end(struct admission *admission, struct admission_entry *entry);

/* Returns whether the principal has a connection as an operator or an enforcer, which are trusted with capacity. */
bool admission_is_trusted(const struct admission_entry *entry);
struct memory_account *admission_account(struct admission_entry *entry);
/* Like memory_account_check, for a new call. It admits all calls of operators and enforcers, because their revocations
 * and streams must not depend on the other programs that use the same certificate. */
lapse_result admission_check_memory(const struct admission_entry *entry, struct lapse_error *error) LAPSE_MUST_USE;

/* Sizes the memory for clients from the node's `memory_bytes` and `headroom_bytes` (core_memory_headroom), and frees
 * unused entries. Call it periodically, with the clock of admission_request. */
void admission_tick(struct admission *admission, uint64_t memory_bytes, uint64_t headroom_bytes, int64_t now_ms);

#endif
