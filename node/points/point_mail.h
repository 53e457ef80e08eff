/* The messages that an edge and the core exchange for the stream of an enforcement point.
 *
 *   edge (service_enforcement.c)                       core (leases.c)
 *     register: CORE_WRITE of COMMAND_REGISTER_POINT ->  (as any write)
 *     core_point_open(instance) --------------------->   lease_node_open
 *                       <-------- admitted(revision)     lease_node's on_admitted
 *     snapshot or events from the ring, after `revision`
 *     core_point_renew: handles most pings             lease_node opens and closes the stream's gate
 *     core_point_notify(ping | ack | deregister) ------>   lease_node_renew, _ack, ...
 *                       <-------- pong(sequence, ttl, cluster time)
 *                       <-------- ended(why)             only core_point_close may follow
 *     core_point_close ------------------------------>   releases the point; no further callbacks
 *
 * The edge calls all functions in this file, and callbacks run on the edge's loop. Mail is ordered in both
 * directions. */
#ifndef LAPSE_NODE_POINTS_POINT_MAIL_H
#define LAPSE_NODE_POINTS_POINT_MAIL_H

#include "net/stream.h"
#include "node/leases/lease_node.h"
#include "node/shared/mailbox.h"

struct core_point;
struct leases;

struct core_point_handler {
    void (*on_admitted)(void *owner, uint64_t revision);
    void (*on_pong)(void *owner, uint64_t sequence, struct lease_renewal renewal);
    void (*on_ended)(void *owner, enum lease_end reason);
};

/* Opens a stream. `leases` is the result of core_leases. Returns NULL if the core's mailbox is full. */
struct core_point *core_point_open(struct leases *leases, struct mailbox *reply_to, struct random_id instance,
                                   struct validity certificate, const struct core_point_handler *handler, void *owner);

/* Opens a second stream (lease_node_open_second), or returns NULL like core_point_open. Its only notice is
 * POINT_CONFIRM, and its only callback is on_ended. */
struct core_point *core_point_open_second(struct leases *leases, struct mailbox *reply_to, struct random_id instance,
                                          const struct core_point_handler *handler, void *owner);

/* Renews the point's lease on the edge, in response to a ping (renewal_gate.h). If it returns no renewal, forward the
 * ping to the core. This function returns no renewal while an earlier message is in flight, because a pong confirms to
 * the point that everything before its ping has been processed. */
struct lease_renewal core_point_renew(struct core_point *point);

/* Records the boot time of the point's latest ping, and the ping's fields of the same names, for display
 * (point_states.h). `problem` has at most LIMIT_POINT_PROBLEM bytes, and is copied. The core is not woken. */
void core_point_record_contact(struct core_point *point, int64_t now_ms, const char *problem,
                               bool reaches_only_one_node, uint32_t unlisted_sessions);

enum core_point_notice_type { POINT_PING, POINT_ACK, POINT_DEREGISTER, POINT_CONFIRM };
struct core_point_notice {
    enum core_point_notice_type type;
    uint64_t sequence;           /* PING */
    uint64_t received, enforced; /* ACK. CONFIRM has only `enforced`. */
    bool not_ended;              /* DEREGISTER */
};
/* Queues a message for the core, which may not run it until core_points_wake. Returns false if the core's mailbox is
 * full, in which case the caller must close the stream. */
bool core_point_notify(struct core_point *point, const struct core_point_notice *notice);
void core_points_wake(struct leases *leases);
void core_point_close(struct core_point *point);

#endif
