/* The metrics of the process. Any thread may read them at any time (GET /metrics, Cluster.Status).
 *
 * Each metric is one line of a table below, and node/shared/metrics.c renders them all. Values stored in milliseconds
 * (gauge_ms, counter_ms) are exposed in seconds. The metrics of gRPC calls are in call_metrics.h. */
#ifndef LAPSE_NODE_SHARED_METRICS_H
#define LAPSE_NODE_SHARED_METRICS_H

#include <stdatomic.h>

#include "base/bytes.h"
#include "base/histogram.h"

/*      identifier                 type     name in Prometheus                         help */
#define METRICS(X)                                                                                                     \
    X(METRIC_LEADER, gauge, "lapse_is_leader", "1 on the leader")                                                      \
    X(METRIC_TERM, gauge, "lapse_raft_term", "Raft term")                                                              \
    X(METRIC_COMMIT_INDEX, gauge, "lapse_raft_commit_index", "Highest committed log index")                            \
    X(METRIC_APPLIED_INDEX, gauge, "lapse_raft_applied_index", "Highest applied log index")                            \
    X(METRIC_ELECTIONS, counter, "lapse_raft_elections_total", "Terms seen to begin since start")                      \
    X(METRIC_HINTS_TAKEN, counter, "lapse_raft_leader_suspicions_total",                                               \
      "Leaders given up before the election timeout: their process was gone, or silent")                               \
    X(METRIC_HINTS_BEGUN, counter, "lapse_raft_early_elections_total", "Elections that this node began for that")      \
    X(METRIC_HINTS_WRONG, counter, "lapse_raft_false_leader_suspicions_total",                                         \
      "Leaders given up so that turned out to live")                                                                   \
    X(METRIC_SNAPSHOTS_TAKEN, counter, "lapse_snapshots_taken_total", "Snapshots taken")                               \
    X(METRIC_SNAPSHOTS_INSTALLED, counter, "lapse_snapshots_installed_total", "Snapshots received from a leader")      \
    X(METRIC_REVISION, gauge, "lapse_revision", "Revision of the store")                                               \
    X(METRIC_LIVE_GRANTS, gauge, "lapse_grants_live", "Grants that have not ended")                                    \
    X(METRIC_ENDED_GRANTS, gauge, "lapse_grants_ended", "Ended grants still in memory")                                \
    X(METRIC_STORE_BYTES, gauge, "lapse_store_bytes", "Memory held by the store")                                      \
    X(METRIC_EXPIRED, counter, "lapse_grants_expired_total", "Grants ended by their deadline")                         \
    X(METRIC_REVOKED, counter, "lapse_grants_revoked_total", "Grants revoked")                                         \
    X(METRIC_WRITES, counter, "lapse_writes_total", "Writes taken by this node")                                       \
    X(METRIC_WRITES_FAILED, counter, "lapse_writes_failed_total",                                                      \
      "Writes of this node that ended without a known outcome")                                                        \
    X(METRIC_READS, counter, "lapse_reads_total", "Linearizable reads taken by this node")                             \
    X(METRIC_SCIM_REQUESTS, counter, "lapse_scim_requests_total", "Requests of SCIM senders at this node")             \
    X(METRIC_SCIM_FAILED, counter, "lapse_scim_requests_failed_total",                                                 \
      "Of these, changes that were refused or failed")                                                                 \
    X(METRIC_SCIM_UNAUTHENTICATED, counter, "lapse_scim_unauthenticated_requests_total",                               \
      "Requests at the SCIM port without a good token")                                                                \
    X(METRIC_LAST_OPERATOR, gauge, "lapse_scim_last_operator_accounts",                                                \
      "Accounts that SCIM has disabled, and that still get in as the last operator")                                   \
    X(METRIC_REFUSED_REQUESTS, counter, "lapse_refused_requests_total", "Requests for grants that this node refused")  \
    X(METRIC_REFUSED_CALLS, counter, "lapse_refused_calls_total", "Other calls whose callers may not make them")       \
    X(METRIC_REFUSED_CHECKS, counter, "lapse_refused_checks_total", "Checks at this node that said no")                \
    X(METRIC_REFUSED_AT_POINTS, counter, "lapse_refused_at_points_total",                                              \
      "Checks that said no at enforcement points which this node serves")                                              \
    X(METRIC_REFUSALS_KEPT, gauge, "lapse_refusals_stored", "Different refusals that `lapse why` can tell of")         \
    X(METRIC_CALLS_REFUSED, counter, "lapse_grpc_calls_refused_total", "gRPC calls refused before they began")         \
    X(METRIC_CONNECTIONS, gauge, "lapse_connections", "Open client connections")                                       \
    X(METRIC_CONNECTIONS_REFUSED, counter, "lapse_connections_refused_total",                                          \
      "Client connections refused or failed in the handshake")                                                         \
    X(METRIC_WATCHERS, gauge, "lapse_watchers", "Open Watch streams")                                                  \
    X(METRIC_EVENTS_SENT, counter, "lapse_watch_events_sent_total", "Events sent to watchers and enforcement points")  \
    X(METRIC_RESYNCS, counter, "lapse_watch_resyncs_total", "Watchers told to resync")                                 \
    X(METRIC_POINTS, gauge, "lapse_points", "Enforcement points that are registered")                                  \
    X(METRIC_EXPOSURES, gauge, "lapse_exposures", "Open exposures: access that may be usable without a grant")         \
    X(METRIC_NODE_LEASE, gauge, "lapse_node_lease_held", "1 while this node may make promises to enforcement points")  \
    X(METRIC_LEASE_RENEWALS, counter, "lapse_lease_renewals_total",                                                    \
      "Pings of enforcement points answered with a promise")                                                           \
    X(METRIC_LEASE_RENEWALS_REFUSED, counter, "lapse_lease_renewals_refused_total",                                    \
      "Pings of enforcement points answered without a promise")                                                        \
    X(METRIC_BARRIERS_OPEN, gauge, "lapse_barriers_open", "Revocations that some enforcement point has not confirmed") \
    X(METRIC_HOLDS, gauge, "lapse_holds", "Changes that would hit too many people, and wait for an operator")          \
    X(METRIC_TASKS, gauge, "lapse_tasks", "Tasks of agents: active ones, and those that have ended lately")            \
    X(METRIC_BARRIER_OLDEST_MS, gauge_ms, "lapse_barrier_oldest_seconds",                                              \
      "Age of the oldest of them, in cluster time")                                                                    \
    X(METRIC_RECEIPTS_ENFORCED, counter, "lapse_receipts_enforced_total",                                              \
      "Receipts ENFORCED that this node has proposed as leader")                                                       \
    X(METRIC_RECEIPTS_FAILED, counter, "lapse_receipts_failed_total",                                                  \
      "Receipts FAILED that this node has proposed as leader")                                                         \
    X(METRIC_RECEIPTS_LEASE_EXPIRED, counter, "lapse_receipts_lease_expired_total",                                    \
      "Receipts LEASE_EXPIRED that this node has proposed as leader")                                                  \
    X(METRIC_RECEIPTS_LEFT, counter, "lapse_receipts_left_total",                                                      \
      "Receipts LEFT that this node has proposed as leader")                                                           \
    X(METRIC_NO_POLICY, gauge, "lapse_no_policy", "1 while no policy is in force: one approver can give anything")     \
    X(METRIC_ROLE_GRANTS, gauge, "lapse_admin_role_grants",                                                            \
      "Active grants of the roles approver, operator and auditor")                                                     \
    X(METRIC_ADMIN_ROLES_EXPIRING, gauge, "lapse_admin_roles_expiring",                                                \
      "Standing bindings of these roles that lapse within 21 days unless they are certified")                          \
    X(METRIC_ADMIN_ROLES_OVERDUE, gauge, "lapse_admin_roles_overdue",                                                  \
      "Bindings of operators that are past their end, and kept as the last way in")                                    \
    X(METRIC_BARRIER_WAITS, gauge, "lapse_barrier_waits", "Calls that wait for a revocation to be confirmed")          \
    X(METRIC_STANDBY_CONNECTIONS, gauge, "lapse_standby_connections", "Standby connections of other nodes' clients")   \
    X(METRIC_UNRESPONSIVE_NODES, gauge, "lapse_unresponsive_nodes", "Other nodes that do not respond to the leader")   \
    X(METRIC_FAILOVER_HINTS, counter, "lapse_failover_hints_total", "Hints sent to clients of a silent node")          \
    X(METRIC_POINT_STREAMS, gauge, "lapse_point_streams", "Enforcement points that this node serves")                  \
    X(METRIC_POINT_REGISTRATIONS, counter, "lapse_point_registrations_total",                                          \
      "Streams of enforcement points that were admitted")                                                              \
    X(METRIC_POINT_RESYNCS, counter, "lapse_point_resyncs_total", "Enforcement points told to resync")                 \
    X(METRIC_POINT_INVALID_CURSORS, counter, "lapse_point_invalid_cursors_total",                                      \
      "Enforcement points that claimed a revision which does not exist")                                               \
    X(METRIC_POINT_INVALID_ACKS, counter, "lapse_point_invalid_acks_total", "Acknowledgements of what was never sent") \
    X(METRIC_POINT_REPORTS_REFUSED, counter, "lapse_point_reports_refused_total",                                      \
      "Sessions reported by enforcement points that were not recorded")                                                \
    X(METRIC_WEBHOOKS, gauge, "lapse_webhooks",                                                                        \
      "Webhooks of this node that the cluster knows, and tells from some revision on")                                 \
    X(METRIC_WEBHOOK_DELIVERED, counter, "lapse_webhook_delivered_total",                                              \
      "Events that webhooks have taken from this node")                                                                \
    X(METRIC_WEBHOOK_FAILED, counter, "lapse_webhook_failed_total", "Attempts at webhooks that failed")                \
    X(METRIC_WEBHOOK_DROPPED, counter, "lapse_webhook_dropped_total", "Events that were given up after give-up-after") \
    X(METRIC_AUDIT_REVISION, gauge, "lapse_audit_revision",                                                            \
      "Revision up to which the audit database has every record")                                                      \
    X(METRIC_AUDIT_LAG, gauge, "lapse_audit_lag_revisions", "Revisions that the store is ahead of it")                 \
    X(METRIC_AUDIT_GAPS, counter, "lapse_audit_gaps_total",                                                            \
      "Stretches of records that went missing and are got from other nodes")                                           \
    X(METRIC_AUDIT_CORRUPT, counter, "lapse_audit_corrupt_total",                                                      \
      "Audit databases that did not verify and were put aside")                                                        \
    X(METRIC_AUDIT_ROLLBACKS, counter, "lapse_audit_rollbacks_total",                                                  \
      "Signed heads brought by enforcement points that are no longer in our history")                                  \
    X(METRIC_AUDIT_DISPUTES, counter, "lapse_audit_disputes_total",                                                    \
      "Signed heads of other nodes that contradict our records")                                                       \
    X(METRIC_AUDIT_FULL, gauge, "lapse_audit_full", "1 while the audit database's disk is full")                       \
    X(METRIC_CORE_MAIL, gauge, "lapse_core_queue_length", "Messages that wait for the core loop")                      \
    X(METRIC_EDGE_MAIL, gauge, "lapse_edge_queue_length", "Messages that wait for the edge loops")                     \
    X(METRIC_LARGE_RESPONSES, gauge, "lapse_large_responses_queued",                                                   \
      "Lists and snapshots that wait for their turn on the core loop")                                                 \
    X(METRIC_AUDIT_QUEUE, gauge, "lapse_audit_queue_bytes", "Records that wait for the audit database")                \
    X(METRIC_PEERS_UP, gauge, "lapse_peers_up", "Peers with an outgoing link")                                         \
    X(METRIC_CERTIFICATE_LEFT_S, gauge, "lapse_certificate_remaining_seconds",                                         \
      "Until the first of this node's certificates ends, those of its login port included")                            \
    X(METRIC_AUTHORITY_LEFT_S, gauge, "lapse_ca_certificate_remaining_seconds",                                        \
      "Until the first certificate of a trusted authority ends")                                                       \
    X(METRIC_NODES_LEFT_S, gauge, "lapse_node_certificates_remaining_seconds",                                         \
      "Until the first certificate of the nodes that this one has seen ends; its own counts, too")                     \
    X(METRIC_CLIENTS_LEFT_S, gauge, "lapse_client_certificates_remaining_seconds",                                     \
      "Until the first certificate of the connected clients ends; 0: there are none")                                  \
    X(METRIC_LAST_BACKUP_S, gauge, "lapse_last_backup_timestamp_seconds",                                              \
      "Of the newest backup that this node was told is kept; 0: it knows of none")                                     \
    X(METRIC_CLOCK_FAULTS, counter, "lapse_clock_faults_total", "Wall clocks found to disagree beyond the limit")      \
    X(METRIC_TIME_UNVERIFIED, gauge, "lapse_cluster_time_unverified",                                                  \
      "1 while nobody is let in, since all machines were started anew with wrong clocks")                              \
    X(METRIC_TIME_AHEAD_MS, gauge_ms, "lapse_cluster_time_ahead_seconds",                                              \
      "How far cluster time is ahead of this machine's wall clock; negative: behind")                                  \
    X(METRIC_PAUSED_MS, counter_ms, "lapse_machine_paused_seconds_total",                                              \
      "Time for which a hypervisor had paused this machine and its clock, as far as it was noticed")                   \
    X(METRIC_DISK_STALLED_MS, gauge_ms, "lapse_disk_stalled_seconds",                                                  \
      "For how long the disk has finished none of the log's writes that wait for it, 0 while it works")                \
    X(METRIC_DISK_HANGS, gauge, "lapse_disk_stalled", "1 while that is so long that the node isn't ready, nor leads")  \
    X(METRIC_LOW_ON_SPACE, gauge, "lapse_disk_low", "1 while this node's disk reserve is touched")                     \
    X(METRIC_DISKS_FULL, gauge, "lapse_disks_full", "1 while most nodes' disks are full and new grants are refused")   \
    X(METRIC_MEMORY_MAX, gauge, "lapse_memory_max_bytes", "Memory that this node may use, by its closest bound")       \
    X(METRIC_MEMORY_USED, gauge, "lapse_memory_used_bytes", "What of it is used")                                      \
    X(METRIC_MEMORY_PRESSURE, gauge, "lapse_memory_pressure",                                                          \
      "1 while memory gets short and who holds much gets no new grants, 2 while nobody does")                          \
    X(METRIC_READY, gauge, "lapse_ready", "1 when the node serves linearizable calls")

#define METRIC_ENUM(id, type, name, help) id,
enum metric { METRICS(METRIC_ENUM) METRIC_COUNT };
#undef METRIC_ENUM

/*      identifier              name in Prometheus              from us  help */
#define HISTOGRAMS(X)                                                                                                  \
    X(HISTOGRAM_COMMIT, "lapse_commit_seconds", 50,                                                                    \
      "From a write taken by this node to when it is committed, and applied here")                                     \
    X(HISTOGRAM_ROUND_TRIP, "lapse_peer_round_trip_seconds", 10,                                                       \
      "From a frame to another node to its answer, without any disk")                                                  \
    X(HISTOGRAM_FANOUT, "lapse_fanout_seconds", 10,                                                                    \
      "From an event applied to when a subscriber's connection has it; each subscriber counts")                        \
    X(HISTOGRAM_ENFORCEMENT, "lapse_enforcement_seconds", 1000,                                                        \
      "From the end of access to when all enforcement points have confirmed it, in cluster time")                      \
    X(HISTOGRAM_EXPIRY_LATENESS, "lapse_expiry_lateness_seconds", 1000,                                                \
      "From a grant's deadline to its expiry event, in cluster time; checks deny from the deadline on")                \
    X(HISTOGRAM_CORE_LOOP, "lapse_core_loop_seconds", 10, "Iterations of the core loop, without its sleep")

#define HISTOGRAM_ENUM(id, name, from_us, help) id,
enum histogram_id { HISTOGRAMS(HISTOGRAM_ENUM) HISTOGRAM_COUNT };
#undef HISTOGRAM_ENUM

extern _Atomic(int64_t) metrics[METRIC_COUNT];
extern struct histogram histograms[HISTOGRAM_COUNT];

static inline void metric_set(enum metric metric, int64_t value)
{
    atomic_store_explicit(&metrics[metric], value, memory_order_relaxed);
}
static inline void metric_add(enum metric metric, int64_t value)
{
    atomic_fetch_add_explicit(&metrics[metric], value, memory_order_relaxed);
}
static inline int64_t metric_get(enum metric metric)
{
    return atomic_load_explicit(&metrics[metric], memory_order_relaxed);
}
static inline void metric_took(enum histogram_id histogram, int64_t us)
{
    histogram_add(&histograms[histogram], us);
}

/* Measures how long the core loop runs between two polls, which is how long a heartbeat or a response may have waited.
 * It uses elapsed time, so CPU starvation is visible too. */
struct loop_meter {
    uint64_t turned_ns, idle_ns; /* Values at the last iteration, or 0 before the first. */
};
/* Records an iteration in HISTOGRAM_CORE_LOOP. `idle_ns` is the total time that the loop has slept in its poll. */
void loop_meter_turn(struct loop_meter *meter, uint64_t now_ns, uint64_t idle_ns);

/* Appends all metrics, including those of the process and the build. */
lapse_result metrics_render(struct buf *out) LAPSE_MUST_USE;

#endif
