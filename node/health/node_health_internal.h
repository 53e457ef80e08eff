/* Private to the files that implement node_health.h. */
#ifndef LAPSE_NODE_HEALTH_NODE_HEALTH_INTERNAL_H
#define LAPSE_NODE_HEALTH_NODE_HEALTH_INTERNAL_H

#include "node/health/audit_coverage.h"
#include "node/health/crl_lag.h"
#include "node/health/lost_points.h"
#include "node/health/node_health.h"
#include "node/health/scim_mapping.h"
#include "node/shared/side_file.h"

#define HEALTH_SYNC_SAMPLES 5
#define HEALTH_PAUSE_SECONDS 10
/* A member is behind if it lacks an entry that was committed this many rounds ago. */
#define HEALTH_BEHIND_ROUNDS 30

/* The response times of another member. */
struct health_peer {
    uint64_t id, incarnation;
    int64_t started_ms;      /* Boot time at which its process `incarnation` was first observed. */
    int64_t awaited_us;      /* replica_peer_status.awaited_us in the last round. */
    int64_t waited_ms;       /* Time for which that response has been awaited, without the pauses of this node. */
    uint64_t overdue_rounds; /* Bit i is set if its response was overdue i rounds ago. */
};

/* All times are boot times. */
struct node_health {
    const struct core_context *context;
    struct health_sources sources;

    /* node_health.c */
    bool is_disk_copy_on_write;
    int64_t round_ms; /* Time of the last round, or 0. */
    bool was_late;    /* A pause of this node preceded the last round. */
    struct health_second {
        int64_t second;
        uint32_t pause_ms, long_pauses;
    } seconds[HEALTH_PAUSE_SECONDS];
    uint64_t syncs, syncs_us; /* The results of log_get_sync_totals in the last round. */
    int64_t synced_ms;        /* Time of the last round with a sync. */
    /* The mean duration of a sync in each of the latest rounds that had one, newest first. */
    uint32_t sync_samples_us[HEALTH_SYNC_SAMPLES];
    uint64_t committed[HEALTH_BEHIND_ROUNDS + 1]; /* Element i is the highest commit index known i rounds ago. */
    struct health_peer peers[LIMIT_PEERS];        /* By position in the configuration. */
    struct peer_health own;                       /* The latest report of this node. */
    struct crl_lag crl_lags[LIMIT_PEERS];         /* By position in the configuration. */
    int64_t sent_ms;                              /* Time at which a report was last sent. */
    /* History mismatches that the edge threads have counted. Only this member is written by other threads. */
    _Atomic(uint64_t) edge_mismatches;
    uint64_t rollbacks;  /* The sum of those and of the audit's mismatches, at the last check. */
    int64_t rollback_ms; /* Time at which that sum last increased. */

    /* point_health.c */
    struct point_states points;
    struct lost_points lost_points;
    struct side_file lost_points_file;

    /* member_audits.c: the results of the last comparison of the members. */
    struct audit_coverage coverage;
    struct audit_loss loss;
    bool is_audit_blocked; /* No member can write its audit database, so new grants are refused. */
    uint64_t revisions[HEALTH_BEHIND_ROUNDS + 1]; /* Element i is the store's revision i comparisons ago. */

    struct scim_mapping *scim_mapping; /* checks.c: each collection of findings continues this scan. */

    uint32_t idle_rounds; /* viability.c: rounds since the log last had an uncommitted entry. */
};

/* member_audits.c: updates this node's inventory, collects the other members' inventories, and determines which records
 * are lost and whether new grants must be refused. Call it in each round. */
void member_audits_compare(struct node_health *health);
/* Fills the audit's inputs of a diagnosis whose members are listed. */
void member_audits_diagnose(const struct node_health *health, struct diagnosis *diagnosis);
/* point_health.c: scans the next slice of the points, and reports it to the other nodes. Call it in each round. */
void point_health_scan(struct node_health *health);

#endif
