/* Identifies the members that degrade the cluster, and summarizes the findings (findings.h) in one line.
 *
 * The input is one node's view of all members, which node_health.c collects. Each member gets at most one condition,
 * which is the first of enum member_condition that applies, because a cause also produces the later symptoms. For
 * example, a node with a stalled disk also falls behind. See docs/design/replication.md#diagnosis.
 *
 * The functions are pure. The result is displayed, and is evidence for planned changes (viability.c). */
#ifndef LAPSE_NODE_HEALTH_DIAGNOSIS_H
#define LAPSE_NODE_HEALTH_DIAGNOSIS_H

#include "base/limits.h"
#include "node/health/findings.h"
#include "raft/peers/peer_health.h"

/* A pause of the event loop of at least this length is counted in peer_health.long_pauses. */
#define DIAGNOSIS_LONG_PAUSE_MS 250
/* A member is unresponsive if its response has been overdue for this time. */
#define DIAGNOSIS_UNRESPONSIVE_MS 1000
#define DIAGNOSIS_PROBLEM_SIZE 96
#define DIAGNOSIS_FULL_DISKS_SIZE 200
#define DIAGNOSIS_VERDICT_SIZE 1024

enum member_condition {
    MEMBER_HEALTHY,
    MEMBER_UNREACHABLE,
    MEMBER_DISK_STALLED,
    MEMBER_UNRESPONSIVE,
    MEMBER_DISK_SLOW,
    MEMBER_PAUSED,
    MEMBER_BEHIND,
    MEMBER_NETWORK,
    /* The remaining conditions concern the stored data. Each has its own critical finding. */
    MEMBER_FILES_MISSING,
    MEMBER_AUDIT_UNWRITABLE,
    MEMBER_AUDIT_INCOMPLETE,
    MEMBER_CONDITIONS
};

struct diagnosis_member {
    uint64_t id;
    bool is_voter, is_connected;
    bool is_behind; /* The member lacks entries that were committed several seconds ago. */
    /* The member's process has just started, so other members may still report its predecessor as slow. */
    bool is_new;
    int64_t overdue_ms; /* Time for which its response to this node has been overdue, or 0. */
    int64_t round_trip_us;
    uint64_t lag_entries;
    uint64_t audit_missing_records; /* The audit records that the member still has to fetch. */
    bool is_audit_unknown;          /* The member should have reported its audit inventory, but has not. */
    struct peer_health health;
    /* Outputs. */
    int64_t sync_us; /* health.sync_us, or the duration of a stall. */
    enum member_condition condition;
    bool has_link_down; /* Its condition is MEMBER_NETWORK because of a link that has its own finding. */
    char problem[DIAGNOSIS_PROBLEM_SIZE]; /* Describes the condition. It is empty for a healthy member. */
};

struct diagnosis {
    uint64_t self, leader;                        /* Node IDs. `leader` is 0 if there is none. */
    bool has_quorum;                              /* A quorum has recently responded to this node. */
    char full_disks[DIAGNOSIS_FULL_DISKS_SIZE];   /* The nodes for whose disks new access is rejected, or "". */
    struct diagnosis_member members[LIMIT_PEERS]; /* In the order of the configuration. */
    uint32_t n_members;
    const struct revision_range *lost_audit_ranges; /* The audit records that no member has. Borrowed. */
    uint32_t n_lost_audit_ranges;
};

/* Sets all outputs. */
void diagnosis_evaluate(struct diagnosis *diagnosis);
/* Returns true if a majority of the voters is connected and responds. Call it after diagnosis_evaluate. */
bool diagnosis_reaches_majority(const struct diagnosis *diagnosis);
/* Returns true if a member that this node cannot reach may have a quorum, and may therefore serve enforcement points.
 * Call it after diagnosis_evaluate. */
bool diagnosis_is_partial(const struct diagnosis *diagnosis);
/* Adds the findings about the quorum, the members' conditions, links, full disks and lost audit records. Call it after
 * diagnosis_evaluate. */
void diagnosis_add_findings(const struct diagnosis *diagnosis, struct findings *findings);
/* Writes StatusResponse.verdict for a finished list that includes the findings of `diagnosis`. */
void diagnosis_write_verdict(const struct diagnosis *diagnosis, const struct findings *findings,
                             char verdict[DIAGNOSIS_VERDICT_SIZE]);
/* Returns the value of NodeStatus.condition, which is a static string. */
const char *diagnosis_condition_name(enum member_condition condition);

#endif
