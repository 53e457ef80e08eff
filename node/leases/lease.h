/* Enforcement leases: the figures, and the arithmetic of waiting. What rests on them is argued in
 * docs/design/leases.md; names P1 to P9 are those of that page. Pure; times are microseconds of a
 * node's own boot clock. */
#ifndef LAPSE_NODE_LEASES_LEASE_H
#define LAPSE_NODE_LEASES_LEASE_H

#include <stdint.h>

#include "base/drift.h"
#include "base/limits.h"
#include "proto/command/point.h"

#define LEASE_NODE_US (500 * 1000ll)     /* Ln: how long a node may promise after the sending of its ping */
#define LEASE_EVIDENCE_US (100 * 1000ll) /* X: the oldest evidence of a majority on which all of Ln may rest */
/* The same two figures once the cluster has found that its nodes are far from each other, and has committed it
 * (store_has_far_nodes). A lease is a round trip old when it arrives there, and has to last until the next one does,
 * also when a frame is lost. */
#define LEASE_NODE_FAR_US (900 * 1000ll)
#define LEASE_EVIDENCE_FAR_US (300 * 1000ll)
/* The nodes count as far when even new evidence is always at least LEASE_FAR_AGE_US old, for LEASE_FAR_AFTER_US. New
 * evidence is a round trip old, and the far figures suffice for a round trip of 270 ms. */
#define LEASE_FAR_AGE_US (200 * 1000ll)
#define LEASE_FAR_AFTER_US (3000 * 1000ll)
#define LEASE_PING_US (100 * 1000ll)    /* nodes ping the leader this often, and at once when they have news */
#define LEASE_PING_FAR_US (25 * 1000ll) /* ... or this often, where leases are short when they arrive */
#define LEASE_POINT_US_MAX ((LIMIT_LEASE_MS_MAX + LIMIT_GRACE_MS_MAX) * 1000ll)

/* The state of a point without a receipt, in progress reports. These complement enum receipt_level; both use the
 * numbers of lapse.v1.ReceiptLevel. */
enum lease_level { LEASE_RECEIVED = 5, LEASE_WAITING = 6 };

/* Why a node may not promise: reasons that the leader gives, and reasons that the node sees itself. */
enum lease_lack {
    LEASE_LACK_UNSAID = 0,
    LEASE_LACK_EVIDENCE = 1, /* the leader's newest evidence of a majority is too old */
    LEASE_LACK_TIME = 2,     /* cluster time is in doubt */
    LEASE_LACK_BEHIND = 3,   /* the node has not applied what was revoked */
    LEASE_LACK_LEADER,       /* there is no leader */
    LEASE_LACK_ANSWER,       /* the leader doesn't answer */
    LEASE_LACK_DISTANCE      /* leases have expired when they arrive */
};

/* How long after a promise the point may still let something in, or let it go on. That time has to be waited for. */
static inline int64_t lease_hold_us(const struct point *point)
{
    return ((int64_t)point->lease_ms + point->grace_ms) * 1000;
}

static inline int64_t lease_node_max_us(bool has_far_nodes)
{
    return has_far_nodes ? LEASE_NODE_FAR_US : LEASE_NODE_US;
}

/* X + Ln: the last promise that rests on some evidence is made at most this long after that evidence. New leaders wait
 * that long. */
static inline int64_t lease_total_us(bool has_far_nodes)
{
    return (has_far_nodes ? LEASE_EVIDENCE_FAR_US : LEASE_EVIDENCE_US) + lease_node_max_us(has_far_nodes);
}

/* P4: how long a node may promise from its ping on, on evidence that is `age_us` old; 0: not at all. */
static inline int64_t lease_node_us(int64_t age_us, bool has_far_nodes)
{
    int64_t left_us = lease_total_us(has_far_nodes) - age_us, most_us = lease_node_max_us(has_far_nodes);
    return left_us <= 0 ? 0 : left_us < most_us ? left_us : most_us;
}

#endif
