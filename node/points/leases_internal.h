/* Private to node/points/. */
#ifndef LAPSE_NODE_POINTS_LEASES_INTERNAL_H
#define LAPSE_NODE_POINTS_LEASES_INTERNAL_H

#include "node/points/leases.h"
#include "node/shared/renewal_gate.h"

struct leases {
    const struct core_context *context;
    struct barrier_tracker *barriers;

    /* leases.c */
    struct lease_node *node; /* NULL once closed. */
    struct lease_leader *leader;
    uint64_t led_term;       /* The Raft term that lease_leader is leading, or 0 if this node is not the leader. */
    bool ready;              /* The result of replica_is_ready that was last passed to lease_leader. */
    bool applied;            /* The store has changed since lease_node was last notified. */
    bool applied_leader;     /* The store has changed since lease_leader was last notified. */
    bool gave;               /* The replica has received input since its last flush. */
    int64_t held_us;         /* When this node last held a node lease. */
    bool are_batches_paused; /* The value that was last passed to replica_pause_timers. */
    bool is_loss_logged;     /* The loss of the lease has been logged. */

    /* point_mail.c */
    LIST_HEAD(, core_point) open;    /* The points whose streams are open. */
    LIST_HEAD(, core_point) waiting; /* The points admitted at a revision that this node has not applied yet. */
    struct renewal_source renewals;
};

/* point_mail.c: these functions handle lease_node's callbacks for a stream, send the admissions that waited for the
 * store to apply a revision, and close all streams. */
void core_point_on_admitted(struct core_point *point, uint64_t revision);
void core_point_on_ended(struct core_point *point, enum lease_end reason);
void core_points_applied(struct leases *leases);
void core_points_end(struct leases *leases);

#endif
