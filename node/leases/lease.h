/* Constants and time arithmetic of the enforcement leases. docs/design/leases.md gives the correctness argument and
 * defines the rules P1 to P11.
 *
 * The leader grants each node a node lease. While a node holds one, it may renew the leases of its enforcement points.
 * The functions are pure, and times are microseconds on a node's own boot clock. */
#ifndef LAPSE_NODE_LEASES_LEASE_H
#define LAPSE_NODE_LEASES_LEASE_H

#include <stdint.h>

#include "base/drift.h"
#include "base/limits.h"
#include "proto/command/point.h"

/* Ln, the duration of a node lease: how long a node may renew the leases of points, counted from its ping to the
 * leader. */
#define LEASE_NODE_US (500 * 1000ll)
/* X, the maximum age of the leader's quorum evidence (the last time at which a majority confirmed its leadership) at
 * which it still grants a node lease of the full duration Ln. */
#define LEASE_EVIDENCE_US (100 * 1000ll)
/* The node lease (Ln) and the maximum age of quorum evidence (X) once the cluster has committed that its nodes are
 * distant (store_has_distant_nodes). A node lease is one round trip old when it arrives, and must last until the next
 * node lease arrives, even if a frame is lost. */
#define LEASE_NODE_FAR_US (900 * 1000ll)
#define LEASE_EVIDENCE_FAR_US (300 * 1000ll)
/* The nodes count as distant if, for LEASE_FAR_AFTER_US, every new confirmation of the leader by a majority is already
 * LEASE_FAR_AGE_US old when it arrives. That age is one round trip. The values for distant nodes suffice for a round
 * trip of 270 ms. */
#define LEASE_FAR_AGE_US (200 * 1000ll)
#define LEASE_FAR_AFTER_US (3000 * 1000ll)
/* Interval between a node's pings to the leader. Urgent changes are sent at once. */
#define LEASE_PING_US (100 * 1000ll)
/* The shorter ping interval that is used while node leases arrive shortly before they expire. */
#define LEASE_PING_FAR_US (25 * 1000ll)
#define LEASE_POINT_US_MAX ((LIMIT_LEASE_MS_MAX + LIMIT_GRACE_MS_MAX) * 1000ll)
/* Maximum size of the unacknowledged events of batches at which the leader starts another batch (lease_pacing.c). */
#define LEASE_PACING_WINDOW_BYTES (256u * 1024)

/* The state of a point without a receipt, in progress reports. These values complement enum receipt_level, and both
 * enums use the numbers of lapse.v1.ReceiptLevel. */
enum lease_level { LEASE_RECEIVED = 5, LEASE_WAITING = 6 };

/* The reasons why a node has no node lease. The leader reports EVIDENCE, TIME and LAGGING, and the node itself detects
 * the other three. */
enum lease_loss {
    LEASE_LOSS_UNSPECIFIED = 0,
    LEASE_LOSS_EVIDENCE = 1, /* The last confirmation of the leader by a majority is too old. */
    LEASE_LOSS_TIME = 2,     /* Cluster time is unverified. */
    LEASE_LOSS_LAGGING = 3,  /* The node has not applied a revocation. */
    LEASE_LOSS_NO_LEADER,    /* There is no leader. */
    LEASE_LOSS_NO_RESPONSE,  /* The leader does not respond. */
    LEASE_LOSS_DISTANCE      /* The leader is so distant that node leases have expired when they arrive. */
};

/* Returns how long after a lease renewal the point may still allow new access or keep sessions open: its lease plus its
 * grace period. The leader waits for this time before it treats the lease as expired. */
static inline int64_t lease_hold_us(const struct point *point)
{
    return ((int64_t)point->lease_ms + point->grace_ms) * 1000;
}

static inline int64_t lease_node_max_us(bool has_far_nodes)
{
    return has_far_nodes ? LEASE_NODE_FAR_US : LEASE_NODE_US;
}

/* Returns X + Ln: the maximum time from a majority's confirmation of a leader to the last lease renewal that relies on
 * that confirmation. A new leader assumes that nodes may still renew leases under the previous leader for this time
 * after the election. */
static inline int64_t lease_total_us(bool has_far_nodes)
{
    return (has_far_nodes ? LEASE_EVIDENCE_FAR_US : LEASE_EVIDENCE_US) + lease_node_max_us(has_far_nodes);
}

/* Returns the duration of a node lease, counted from the node's ping, if a majority last confirmed the leader `age_us`
 * ago (rule P4). Returns 0 if that confirmation is too old for any node lease. */
static inline int64_t lease_node_us(int64_t age_us, bool has_far_nodes)
{
    int64_t left_us = lease_total_us(has_far_nodes) - age_us, most_us = lease_node_max_us(has_far_nodes);
    return left_us <= 0 ? 0 : left_us < most_us ? left_us : most_us;
}

#endif
