/* Limits per principal: connections, calls in flight and requests per second (guarantee G8).
 *
 * One table for all edges; any thread. A principal's entry lives while it has connections or holds memory. */
#ifndef LAPSE_NODE_EDGE_ADMISSION_H
#define LAPSE_NODE_EDGE_ADMISSION_H

#include <stdint.h>

#include "base/result.h"

/* A place is a slot for one client connection. Its kind follows from the principal's most important role. */
enum place { PLACE_NONE, PLACE_OPERATOR, PLACE_ENFORCER, PLACE_OTHER, PLACES };
enum place place_of_roles(uint32_t roles);

struct admission;
struct admission_entry;

struct admission_limits {
    uint32_t connections_max; /* of all principals that have a role */
    uint32_t connections_per_principal;
    uint32_t calls_per_principal; /* in flight, watches included */
    uint64_t held_max;            /* bytes of long answers and of reports, for all principals together */
    uint64_t held_per_principal;
    uint32_t requests_per_second; /* per principal; a burst of one second's worth is let through */
    uint32_t writes_per_second;   /* likewise; writes beyond it wait */
};

struct admission *admission_new(const struct admission_limits *limits);
void admission_free(struct admission *admission);
/* Sets new limits. A principal that is over them keeps what it has until it gives it back. Any thread. */
void admission_set_limits(struct admission *admission, const struct admission_limits *limits);

/* After a connection's handshake; given back by admission_leave. */
struct admission_entry *admission_enter(struct admission *admission, const char *principal);
void admission_leave(struct admission *admission, struct admission_entry *entry);
/* Changes a connection's place: `*place` becomes `wanted`. RESOURCE_EXHAUSTED, with a message that names the limit, if
 * no such place is free; the connection then keeps the one it had. PLACE_NONE is always free, and every connection must
 * end with it. */
lapse_result admission_take_place(struct admission *admission, struct admission_entry *entry, enum place *place,
                                  enum place wanted, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns whether the node and this principal each use at most half of the connections that they may have. */
bool admission_has_spare_connections(struct admission *admission, const struct admission_entry *entry);

/* Counts one request at `now_ms` (any monotonic clock). RESOURCE_EXHAUSTED: too many in this second. */
lapse_result admission_request(struct admission *admission, struct admission_entry *entry, int64_t now_ms,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Counts one write that does not end access, at `now_ms`. Returns how many milliseconds it has to wait for its turn.
 * admission_begin bounds how many can wait. */
int64_t admission_turn_ms(struct admission *admission, struct admission_entry *entry, int64_t now_ms);
/* Counts one more call in flight; given back by admission_end. */
lapse_result admission_begin(struct admission *admission, struct admission_entry *entry,
                             struct lapse_error *error) LAPSE_MUST_USE;
void admission_end(struct admission *admission, struct admission_entry *entry);

/* Reserves memory for an answer that may be long, before it is computed. RESOURCE_EXHAUSTED: the principal, or all
 * together, have not read enough of what they asked for. Given back, in parts if need be, by admission_unhold, which
 * may come after the principal's last connection is gone. */
lapse_result admission_hold(struct admission *admission, struct admission_entry *entry, uint64_t bytes,
                            struct lapse_error *error) LAPSE_MUST_USE;
void admission_unhold(struct admission *admission, struct admission_entry *entry, uint64_t bytes);

#endif
