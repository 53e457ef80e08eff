/* Measures this node's syncs and pauses and the other members' response times, and combines them with the other
 * members' reports into a diagnosis. It also drives the states of the enforcement points (point_states.h).
 * Everything runs on the core's thread. */
#ifndef LAPSE_NODE_CORE_CORE_HEALTH_H
#define LAPSE_NODE_CORE_CORE_HEALTH_H

#include "node/core/diagnosis.h"
#include "node/core/lost_points.h"
#include "node/core/point_states.h"
#include "node/shared/side_file.h"

struct core;

/* The interval at which core_health_housekeep must be called. */
#define HEALTH_ROUND_MS 100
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

/* The state of the measurements, which starts zeroed. All times are boot times. */
struct core_health {
    int64_t round_ms; /* Time of the last round, or 0. */
    bool was_late;    /* A pause of this node preceded the last round. */
    struct health_second {
        int64_t second;
        uint32_t pause_ms, long_pauses;
    } seconds[HEALTH_PAUSE_SECONDS];
    uint64_t syncs, syncs_us; /* The count and the sum of log_sync_times in the last round. */
    int64_t synced_ms;        /* Time of the last round with a sync. */
    /* The mean duration of a sync in each of the latest rounds that had one, newest first. */
    uint32_t sync_samples_us[HEALTH_SYNC_SAMPLES];
    uint64_t committed[HEALTH_BEHIND_ROUNDS + 1]; /* Element i is the highest commit index known i rounds ago. */
    struct health_peer peers[LIMIT_PEERS];        /* By position in the configuration. */
    struct peer_health own;                       /* The latest report of this node. */
    int64_t sent_ms;                              /* Time at which a report was last sent. */
    int64_t rollbacks, rollback_ms;               /* The count of history mismatches, and when it last increased. */
    struct point_states points;
    struct lost_points lost_points;
    struct side_file lost_points_file;
};

/* Reads the lost points from the data directory. Call it before the log is replayed. */
void core_health_open(struct core *core);
/* Waits until the lost points are written. It may be called without core_health_open. */
void core_health_close(struct core *core);
/* Takes one round of measurements, sends this node's report if it is due, and updates the members' metrics. */
void core_health_housekeep(struct core *core);
/* Fills and evaluates `diagnosis`. Its members are those of replica_members, in the same order. */
void core_health_diagnose(const struct core *core, struct diagnosis *diagnosis);
/* Sends this node's report at once, because its faults or its newest backup have changed. */
void core_health_report_now(struct core *core);
/* Fills the argument of the functions in point_states.h. */
void core_health_describe_points(struct core *core, struct point_states_input *input);
/* Receives the report of node `by` about its points (peers_handler.on_points). */
void core_health_on_points(void *core, uint64_t by, struct slice report);

#endif
