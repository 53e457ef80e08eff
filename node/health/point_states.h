/* Tracks the state of each registered enforcement point, without writing to the Raft log.
 *
 *   every node:  scans the store's points, one slice per round --> observes its own streams --> report to all nodes
 *                                          '--> tally for findings and metrics  <-- latest contact <-- their reports
 *
 *   CONNECTED or SYNCHRONIZING --no contact for a lease and two passes--+--> SILENT    all responding nodes report
 *              ^-------------------------- contact ---------------------'--> UNKNOWN   otherwise
 *
 * A report repeats everything that its sender observes in a slice, so a lost report needs no recovery. The states are
 * only displayed, and never affect a lease or a barrier. See docs/design/replication.md#states-of-enforcement-points.
 *
 * The functions perform no I/O, and must run on the store's thread. Times are in milliseconds of the boot clock, unless
 * noted otherwise. */
#ifndef LAPSE_NODE_HEALTH_POINT_STATES_H
#define LAPSE_NODE_HEALTH_POINT_STATES_H

#include "base/limits.h"
#include "net/validity.h"
#include "node/health/findings.h"
#include "store/points.h"

/* The interval at which point_states_scan must be called. */
#define POINT_STATES_ROUND_MS 100
/* Number of points per round, which bounds the time that a round takes and the size of a report. */
#define POINT_STATES_SLICE 1024u
/* Minimum interval between the starts of two passes over all points. */
#define POINT_STATES_PASS_MS 500
/* A point that is still synchronizing this long after its registration counts as unable to serve. */
#define POINT_STATES_SYNCHRONIZING_MS 60000
/* Time for which a point may keep the store from removing ended grants. An idle point confirms only once a minute. */
#define POINT_STATES_UNCONFIRMED_MS 180000
/* Time for which a point may reach only one node, because it has not reconnected to a restarted one yet. */
#define POINT_STATES_ONE_NODE_MS 5000
/* Maximum size of a report. An entry has at most 48 bytes in addition to its strings. */
#define POINT_STATES_REPORT_BYTES (POINT_STATES_SLICE * (LIMIT_POINT_PROBLEM + VALIDITY_CA_SIZE + 48u))

enum contact_state { POINT_UNKNOWN, POINT_CONNECTED, POINT_SYNCHRONIZING, POINT_SILENT, POINT_STATES };

/* A node's latest observation of a point. */
struct point_contact {
    uint64_t node_id; /* 0 if no node has reported the point. `time_ms` is then the time of its registration. */
    int64_t time_ms;
    int64_t certificate_expires_s; /* Unix time at which its certificate expires, if renewal is due; otherwise 0. */
    char expiring_ca[VALIDITY_CA_SIZE];    /* The CA that expires at that time, as in struct validity. */
    char problem[LIMIT_POINT_PROBLEM + 1]; /* Why the point cannot serve; empty if it reports no problem. */
    bool blocks_retention;                 /* The point has not confirmed store_unsettled_revision. */
    bool reaches_only_one_node;
    bool has_unlisted_sessions; /* The next member is known. A node of release 1.0.0-rc.4 does not report it. */
    uint32_t unlisted_sessions; /* As in lapse.v1.Ping. */
};

struct point_status {
    enum contact_state state;
    struct point_contact contact;
};

/* The reasons for which a point causes a finding. */
enum point_condition {
    POINT_IS_SILENT,
    POINT_CANNOT_SERVE,
    POINT_IS_UNKNOWN,
    POINT_IS_CHECK_ONLY,
    POINT_BLOCKS_RETENTION,
    POINT_CERTIFICATE_IS_DUE,
    POINT_REACHES_ONE_NODE,
    POINT_CONDITIONS
};

/* The result of one pass over all points that are not fenced. */
struct point_tally {
    uint32_t in_state[POINT_STATES];
    struct point_culprits {
        uint32_t n; /* Number of points with the condition. */
        /* The oldest of these points, or those whose certificates expire first. */
        struct point_culprit {
            char id[LIMIT_POINT_ID + 1];
            struct point_contact contact;
        } named[FINDINGS_PER_KIND];
    } with[POINT_CONDITIONS];
};

/* What this node currently observes. All members are borrowed for one call. */
struct point_states_input {
    const struct store *store;
    int64_t now_ms, cluster_time_ms;
    /* The other members that respond. A point is SILENT only if all of them report, and if `has_quorum` is true. */
    uint64_t peers[LIMIT_PEERS];
    uint32_t n_peers;
    bool has_quorum;
    bool is_partial; /* A member that is not in `peers` may serve points, so no point is SILENT. */
    /* Fills `contact` and returns true if the point has a stream at this node. */
    bool (*observe)(void *arg, const struct point *point, struct point_contact *contact);
    void *arg;
};

/* Initialize it with zeros, and release it with point_states_free. Only `tally` is public. */
struct point_states {
    struct point_tally tally; /* The result of the last complete pass. */
    struct point_tally next_tally;
    struct point_record *records; /* Sorted by the revision of the point's registration. */
    size_t n_records, capacity;
    uint64_t cursor; /* The revision of the last point of this pass, or 0 between passes. */
    int64_t next_pass_ms;
    struct point_reporter {
        uint64_t id;
        int64_t first_ms, last_ms; /* The first and the last report since its reports were last interrupted. */
    } reporters[LIMIT_PEERS];
};

/* Scans the next slice of points, if one is due. Appends the report for the other nodes to `report`, whose limit must
 * be POINT_STATES_REPORT_BYTES, and which stays empty if there is nothing to send. Returns true if `tally` is new. */
bool point_states_scan(struct point_states *states, const struct point_states_input *input, struct buf *report);
/* Records a report from node `from`. Malformed entries, and points that have not been scanned yet, are ignored. */
void point_states_receive(struct point_states *states, const struct store *store, uint64_t from, struct slice report,
                          int64_t now_ms);
/* Returns the current status of a registered point. */
struct point_status point_states_get(const struct point_states *states, const struct point_states_input *input,
                                     const struct point *point);
/* Returns the value of Point.state, which is a static string. */
const char *point_state_name(enum contact_state state);
void point_states_free(struct point_states *states);

#endif
