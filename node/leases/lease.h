/* Constants and time arithmetic of the enforcement leases. docs/design/leases.md gives the correctness argument and
 * defines the rules P1 to P9.
 *
 * The leader grants each node a node lease. While a node holds one, it may renew the leases of its enforcement points.
 * The functions are pure, and times are microseconds on a node's own boot clock. */
#ifndef LAPSE_NODE_LEASES_LEASE_H
#define LAPSE_NODE_LEASES_LEASE_H

#include <stdint.h>

#include "base/drift.h"
#include "base/limits.h"
#include "proto/command/point.h"

#define LEASE_NODE_US (500 * 1000ll)     /* Ln: how long a node may renew leases, counted from when it sent its ping. */
#define LEASE_EVIDENCE_US (100 * 1000ll) /* X: maximum age of the evidence of a majority that supports a full Ln. */
/* Ln and X once the cluster has committed that its nodes are distant (store_has_distant_nodes). A node lease is one round
 * trip old when it arrives, and must last until the next one does, even if a frame is lost. */
#define LEASE_NODE_FAR_US (900 * 1000ll)
#define LEASE_EVIDENCE_FAR_US (300 * 1000ll)
/* The nodes count as distant if even new evidence is always at least LEASE_FAR_AGE_US old, for LEASE_FAR_AFTER_US. New
 * evidence is one round trip old, and the values for distant nodes suffice for a round trip of 270 ms. */
#define LEASE_FAR_AGE_US (200 * 1000ll)
#define LEASE_FAR_AFTER_US (3000 * 1000ll)
/* Interval between a node's pings to the leader. Urgent changes are sent at once. */
#define LEASE_PING_US (100 * 1000ll)
#define LEASE_PING_FAR_US (25 * 1000ll) /* The interval while node leases arrive with little time left. */
#define LEASE_POINT_US_MAX ((LIMIT_LEASE_MS_MAX + LIMIT_GRACE_MS_MAX) * 1000ll)

/* The state of a point without a receipt, in progress reports. These complement enum receipt_level; both use the
 * numbers of lapse.v1.ReceiptLevel. */
enum lease_level { LEASE_RECEIVED = 5, LEASE_WAITING = 6 };

/* The reasons why a node has no node lease. The leader reports the first ones, and the node detects the last three. */
enum lease_loss {
    LEASE_LOSS_UNSPECIFIED = 0,
    LEASE_LOSS_EVIDENCE = 1, /* The leader's latest evidence of a majority is too old. */
    LEASE_LOSS_TIME = 2,     /* Cluster time is unverified. */
    LEASE_LOSS_LAGGING = 3,  /* The node has not applied a revocation. */
    LEASE_LOSS_NO_LEADER,    /* There is no leader. */
    LEASE_LOSS_NO_RESPONSE,  /* The leader does not respond. */
    LEASE_LOSS_DISTANCE      /* Node leases have expired when they arrive. */
};

/* Returns how long after a renewal the point may still allow new access or keep sessions open. The leader must wait for
 * that time. */
static inline int64_t lease_hold_us(const struct point *point)
{
    return ((int64_t)point->lease_ms + point->grace_ms) * 1000;
}

static inline int64_t lease_node_max_us(bool has_far_nodes)
{
    return has_far_nodes ? LEASE_NODE_FAR_US : LEASE_NODE_US;
}

/* Returns X + Ln, the maximum time between a piece of evidence and the last renewal based on it. A new leader waits
 * that long. */
static inline int64_t lease_total_us(bool has_far_nodes)
{
    return (has_far_nodes ? LEASE_EVIDENCE_FAR_US : LEASE_EVIDENCE_US) + lease_node_max_us(has_far_nodes);
}

/* P4: returns how long a node may renew leases, counted from its ping, if the evidence is `age_us` old. Returns 0 if it
 * may not. */
static inline int64_t lease_node_us(int64_t age_us, bool has_far_nodes)
{
    int64_t left_us = lease_total_us(has_far_nodes) - age_us, most_us = lease_node_max_us(has_far_nodes);
    return left_us <= 0 ? 0 : left_us < most_us ? left_us : most_us;
}

#endif
