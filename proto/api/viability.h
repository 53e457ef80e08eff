/* Decides whether a cluster still serves after a change, that is, whether it commits entries and renews leases.
 *
 * The leader (node/health/viability.c) and the `lapse` command (client/cli/cluster_view.c) collect the evidence, and
 * these pure functions evaluate it. All sets are bit sets of positions in the configuration. Majorities count the
 * configured voters, and a member without evidence counts as failed. See
 * docs/design/replication.md#planned-changes. */
#ifndef LAPSE_PROTO_API_VIABILITY_H
#define LAPSE_PROTO_API_VIABILITY_H

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"
#include "base/result.h"

#define VIABILITY_ALL UINT32_MAX

struct viability_evidence {
    uint64_t ids[LIMIT_PEERS];
    uint32_t voters;
    uint32_t storing;              /* The members that respond, and have stored a recent entry. */
    uint32_t current;              /* The members that have applied the log, and could therefore lead at once. */
    uint32_t reaches[LIMIT_PEERS]; /* For each member, the members that respond to it. */
};

/* The situation after a change. */
struct viability_change {
    uint32_t voters;
    uint32_t lost;    /* The members that are stopped, or may be unreachable. */
    uint32_t leaders; /* The members that may lead. After an election, that is VIABILITY_ALL. */
};

enum viability_action {
    VIABILITY_REMOVE,
    VIABILITY_MOVE,      /* The target gets a new address, which may be wrong. */
    VIABILITY_TRANSFER,  /* One of the targets becomes the leader. */
    VIABILITY_HAND_OVER, /* The target becomes the leader, and the old leader stops. */
};

/* Returns the set that contains only member `id`, or the empty set if there is no such member. */
uint32_t viability_find_member(const struct viability_evidence *evidence, uint64_t id);
/* Returns the situation after the current `leader` has applied `action` to `target`. */
struct viability_change viability_describe(enum viability_action action, uint32_t voters, uint32_t leader,
                                           uint32_t target);
/* Returns true if a possible leader has two-way links to a majority of storing voters, and each such leader is current.
 * Otherwise it sets `cause`, which may be NULL, to a clause that names the node, its fault and the next step. */
bool viability_serves(const struct viability_evidence *evidence, struct viability_change change,
                      struct lapse_error *cause);
/* Returns the number of arbitrary voters that may fail, or -1 if the cluster may not even survive an election. Sets
 * `cause`, which may be NULL, to the reason why the number is not higher. */
int viability_tolerance(const struct viability_evidence *evidence, struct lapse_error *cause);
/* Returns true if the cluster serves under `leader` with `spare` as a voter, and tolerates no fewer failures. */
bool viability_may_promote(const struct viability_evidence *evidence, uint32_t leader, uint32_t spare);
/* Returns true if each of `members` has a two-way link to each of `others`. Otherwise it sets `cause`, if not NULL. */
bool viability_are_linked(const struct viability_evidence *evidence, uint32_t members, uint32_t others,
                          struct lapse_error *cause);

#endif
