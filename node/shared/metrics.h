/* The metrics of the process. Any thread may update or render them. No function returns a metric, so that no decision
 * can depend on one. A value that the node needs has an owner, which also sets the metric.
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
    X(METRIC_LEADER, gauge, "lapse_is_leader", "[STABLE] 1 if this node is the Raft leader")                           \
    X(METRIC_TERM, gauge, "lapse_raft_term", "Current Raft term")                                                      \
    X(METRIC_COMMIT_INDEX, gauge, "lapse_raft_commit_index", "Highest committed log index")                            \
    X(METRIC_APPLIED_INDEX, gauge, "lapse_raft_applied_index", "Highest applied log index")                            \
    X(METRIC_ELECTIONS, counter, "lapse_raft_elections_total",                                                         \
      "[STABLE] Number of new Raft terms that this node has observed since it started")                                \
    X(METRIC_HINTS_TAKEN, counter, "lapse_raft_leader_suspicions_total",                                               \
      "Number of times that this node suspected a leader failure before the election timeout")                         \
    X(METRIC_HINTS_BEGUN, counter, "lapse_raft_early_elections_total",                                                 \
      "Number of elections that this node started early because it suspected a leader failure")                        \
    X(METRIC_HINTS_WRONG, counter, "lapse_raft_false_leader_suspicions_total",                                         \
      "Number of times that the leader refused connections although it was still running")                             \
    X(METRIC_ELECTIONS_ON_DEMAND, counter, "lapse_raft_on_demand_elections_total",                                     \
      "Number of elections that this node started because its short timeout for a silent leader had expired")          \
    X(METRIC_ELECTIONS_NEEDLESS, counter, "lapse_raft_needless_elections_total",                                       \
      "Number of elections that replaced a briefly silent leader, and doubled this node's timeout")                    \
    X(METRIC_SNAPSHOTS_TAKEN, counter, "lapse_snapshots_taken_total", "Number of snapshots created")                   \
    X(METRIC_SNAPSHOTS_INSTALLED, counter, "lapse_snapshots_installed_total",                                          \
      "Number of snapshots received from a leader")                                                                    \
    X(METRIC_REVISION, gauge, "lapse_revision", "[STABLE] Current revision of the store")                              \
    X(METRIC_LIVE_GRANTS, gauge, "lapse_grants_live",                                                                  \
      "[STABLE] Number of grants that are pending or have not yet ended")                                              \
    X(METRIC_ENDED_GRANTS, gauge, "lapse_grants_ended", "Number of ended grants that are still in memory")             \
    X(METRIC_STORE_BYTES, gauge, "lapse_store_bytes", "Memory used by the store")                                      \
    X(METRIC_EXPIRED, counter, "lapse_grants_expired_total", "[STABLE] Number of grants that expired")                 \
    X(METRIC_REVOKED, counter, "lapse_grants_revoked_total", "[STABLE] Number of grants that were revoked")            \
    X(METRIC_WRITES, counter, "lapse_writes_total", "Number of writes that this node accepted")                        \
    X(METRIC_WRITES_FAILED, counter, "lapse_writes_failed_total",                                                      \
      "Number of writes at this node that failed with an unknown outcome")                                             \
    X(METRIC_READS, counter, "lapse_reads_total", "Number of linearizable reads that this node accepted")              \
    X(METRIC_RENEWALS_UNCONFIRMED, counter, "lapse_login_renewals_unconfirmed_total",                                  \
      "Number of logins that this node renewed although the cluster could not commit the renewal")                     \
    X(METRIC_RENEWALS_FAILED, counter, "lapse_login_renewals_failed_total",                                            \
      "Number of login renewals at this node that failed although the issuer had not rejected the user")               \
    X(METRIC_SCIM_REQUESTS, counter, "lapse_scim_requests_total", "Number of requests from SCIM clients at this node") \
    X(METRIC_SCIM_FAILED, counter, "lapse_scim_requests_failed_total",                                                 \
      "Number of SCIM write requests that were rejected or failed")                                                    \
    X(METRIC_SCIM_UNAUTHENTICATED, counter, "lapse_scim_unauthenticated_requests_total",                               \
      "Number of SCIM requests with a missing or invalid token")                                                       \
    X(METRIC_LAST_OPERATOR, gauge, "lapse_scim_last_operator_accounts",                                                \
      "Number of accounts that SCIM has disabled but that keep access as the last operator")                           \
    X(METRIC_REFUSED_REQUESTS, counter, "lapse_refused_requests_total",                                                \
      "Number of grant requests that this node refused")                                                               \
    X(METRIC_REFUSED_CALLS, counter, "lapse_refused_calls_total",                                                      \
      "Number of calls, other than grant requests, refused for lack of permission")                                    \
    X(METRIC_REFUSED_CHECKS, counter, "lapse_refused_checks_total", "Number of access checks that this node denied")   \
    X(METRIC_REFUSED_AT_POINTS, counter, "lapse_refused_at_points_total",                                              \
      "Number of access checks denied by the enforcement points of this node")                                         \
    X(METRIC_REFUSALS_KEPT, gauge, "lapse_refusals_stored", "Number of distinct refusals stored for `lapse why`")      \
    X(METRIC_CALLS_REFUSED, counter, "lapse_grpc_calls_refused_total",                                                 \
      "Number of gRPC calls rejected before processing started")                                                       \
    X(METRIC_CONNECTIONS, gauge, "lapse_connections", "Number of open client connections")                             \
    X(METRIC_CONNECTIONS_REFUSED, counter, "lapse_connections_refused_total",                                          \
      "Number of client connections that were rejected or failed in the handshake")                                    \
    X(METRIC_WATCHERS, gauge, "lapse_watchers", "Number of open Watch streams")                                        \
    X(METRIC_EVENTS_SENT, counter, "lapse_watch_events_sent_total",                                                    \
      "Number of events sent to watchers and enforcement points")                                                      \
    X(METRIC_RESYNCS, counter, "lapse_watch_resyncs_total", "Number of times that a watcher had to resynchronize")     \
    X(METRIC_POINTS, gauge, "lapse_points", "[STABLE] Number of registered enforcement points")                        \
    X(METRIC_POINTS_CONNECTED, gauge, "lapse_points_connected",                                                        \
      "Number of enforcement points that are in contact with any node, and have synchronized")                         \
    X(METRIC_POINTS_SYNCHRONIZING, gauge, "lapse_points_synchronizing",                                                \
      "Number of enforcement points that are loading their first snapshot")                                            \
    X(METRIC_POINTS_SILENT, gauge, "lapse_points_silent",                                                              \
      "[STABLE] Number of registered enforcement points that have had no contact with any node for their lease")       \
    X(METRIC_POINTS_UNKNOWN, gauge, "lapse_points_unknown",                                                            \
      "Number of enforcement points whose state this node cannot determine")                                           \
    X(METRIC_POINTS_NOT_SERVING, gauge, "lapse_points_not_serving",                                                    \
      "Number of connected enforcement points that report that they cannot serve")                                     \
    X(METRIC_POINTS_CHECK_ONLY, gauge, "lapse_points_check_only",                                                      \
      "Number of enforcement points that cannot terminate sessions")                                                   \
    X(METRIC_POINTS_OBSERVING, gauge, "lapse_points_observing",                                                        \
      "Number of running or stopped enforcement points whose resources are only observed")                             \
    X(METRIC_EXPOSURES, gauge, "lapse_exposures",                                                                      \
      "[STABLE] Number of open exposures (access that may be usable without a grant)")                                 \
    X(METRIC_NODE_LEASE, gauge, "lapse_node_lease_held",                                                               \
      "1 while this node can renew the leases of enforcement points")                                                  \
    X(METRIC_LEASE_RENEWALS, counter, "lapse_lease_renewals_total",                                                    \
      "Number of lease renewals granted to enforcement points")                                                        \
    X(METRIC_LEASE_RENEWALS_REFUSED, counter, "lapse_lease_renewals_refused_total",                                    \
      "Number of pings from enforcement points that did not result in a lease renewal")                                \
    X(METRIC_BARRIERS_OPEN, gauge, "lapse_barriers_open",                                                              \
      "[STABLE] Number of revocations that at least one enforcement point has not confirmed")                          \
    X(METRIC_HOLDS, gauge, "lapse_holds", "Number of mass revocations that await an operator's confirmation")          \
    X(METRIC_TASKS, gauge, "lapse_tasks", "Number of active and recently ended tasks of AI agents")                    \
    X(METRIC_BARRIER_OLDEST_MS, gauge_ms, "lapse_barrier_oldest_seconds",                                              \
      "[STABLE] Age of the oldest unconfirmed revocation, in cluster time")                                            \
    X(METRIC_RECEIPTS_ENFORCED, counter, "lapse_receipts_enforced_total",                                              \
      "Number of ENFORCED receipts that this node has proposed as leader")                                             \
    X(METRIC_RECEIPTS_FAILED, counter, "lapse_receipts_failed_total",                                                  \
      "[STABLE] Number of FAILED receipts that this node has proposed as leader")                                      \
    X(METRIC_RECEIPTS_LEASE_EXPIRED, counter, "lapse_receipts_lease_expired_total",                                    \
      "Number of LEASE_EXPIRED receipts that this node has proposed as leader")                                        \
    X(METRIC_RECEIPTS_LEFT, counter, "lapse_receipts_left_total",                                                      \
      "Number of LEFT receipts that this node has proposed as leader")                                                 \
    X(METRIC_NO_POLICY, gauge, "lapse_no_policy",                                                                      \
      "1 while no policy is in force, so that a single approver can grant any access")                                 \
    X(METRIC_ROLE_GRANTS, gauge, "lapse_admin_role_grants",                                                            \
      "Number of active grants for the approver, operator and auditor roles")                                          \
    X(METRIC_ADMIN_ROLES_EXPIRING, gauge, "lapse_admin_roles_expiring",                                                \
      "Number of standing admin role bindings that expire within 21 days unless certified")                            \
    X(METRIC_ADMIN_ROLES_OVERDUE, gauge, "lapse_admin_roles_overdue",                                                  \
      "Number of expired operator role bindings that are retained to prevent a lockout")                               \
    X(METRIC_ADMIN_ROLES_EXPIRED, gauge, "lapse_admin_roles_expired",                                                  \
      "Number of standing admin role bindings that have expired and still need an operator's decision")                \
    X(METRIC_BARRIER_WAITS, gauge, "lapse_barrier_waits",                                                              \
      "Number of calls that are waiting for a revocation to be confirmed")                                             \
    X(METRIC_STANDBY_CONNECTIONS, gauge, "lapse_standby_connections",                                                  \
      "Number of standby connections from clients of other nodes")                                                     \
    X(METRIC_SECOND_STREAMS, gauge, "lapse_second_streams",                                                            \
      "Number of enforcement points that also receive their events on a standby connection to this node")              \
    X(METRIC_UNRESPONSIVE_NODES, gauge, "lapse_unresponsive_nodes",                                                    \
      "Number of other nodes that do not respond to the leader")                                                       \
    X(METRIC_FAILOVER_HINTS, counter, "lapse_failover_hints_total",                                                    \
      "Number of failover hints sent to the clients of an unresponsive node")                                          \
    X(METRIC_POINT_STREAMS, gauge, "lapse_point_streams", "Number of enforcement points connected to this node")       \
    X(METRIC_POINT_REGISTRATIONS, counter, "lapse_point_registrations_total",                                          \
      "Number of accepted enforcement point streams")                                                                  \
    X(METRIC_POINT_RESYNCS, counter, "lapse_point_resyncs_total",                                                      \
      "Number of times that an enforcement point had to resynchronize")                                                \
    X(METRIC_POINT_INVALID_CURSORS, counter, "lapse_point_invalid_cursors_total",                                      \
      "Number of times that an enforcement point presented a revision that does not exist")                            \
    X(METRIC_POINT_INVALID_ACKS, counter, "lapse_point_invalid_acks_total",                                            \
      "Number of times that an enforcement point acknowledged a revision that this node never sent to it")             \
    X(METRIC_POINT_REPORTS_REFUSED, counter, "lapse_point_reports_refused_total",                                      \
      "Number of session reports from enforcement points that could not be recorded")                                  \
    X(METRIC_WEBHOOKS, gauge, "lapse_webhooks",                                                                        \
      "Number of this node's webhooks for which the cluster stores the last delivered revision")                       \
    X(METRIC_WEBHOOK_DELIVERED, counter, "lapse_webhook_delivered_total",                                              \
      "Number of events that this node delivered to webhooks")                                                         \
    X(METRIC_WEBHOOK_FAILED, counter, "lapse_webhook_failed_total", "Number of failed webhook delivery attempts")      \
    X(METRIC_WEBHOOK_DROPPED, counter, "lapse_webhook_dropped_total",                                                  \
      "Number of webhook events skipped without a delivery")                                                           \
    X(METRIC_AUDIT_REVISION, gauge, "lapse_audit_revision", "Revision up to which the audit database is complete")     \
    X(METRIC_AUDIT_LAG, gauge, "lapse_audit_lag_revisions",                                                            \
      "[STABLE] Number of revisions by which the audit database lags behind the store")                                \
    X(METRIC_AUDIT_LOST, gauge, "lapse_audit_lost_records", "[STABLE] Number of audit records that no member has")     \
    X(METRIC_AUDIT_GAPS, counter, "lapse_audit_gaps_total",                                                            \
      "Number of gaps in the audit database that had to be fetched from other nodes")                                  \
    X(METRIC_AUDIT_CORRUPT, counter, "lapse_audit_corrupt_total",                                                      \
      "Number of times that audit data failed verification and was moved aside")                                       \
    X(METRIC_AUDIT_ROLLBACKS, counter, "lapse_audit_rollbacks_total",                                                  \
      "Number of audit heads from enforcement points that are missing from this cluster's history")                    \
    X(METRIC_AUDIT_DISPUTES, counter, "lapse_audit_disputes_total",                                                    \
      "Number of signed audit heads from other nodes that contradict this node's records")                             \
    X(METRIC_AUDIT_FULL, gauge, "lapse_audit_full", "1 while the disk of the audit database is full")                  \
    X(METRIC_CORE_MAIL, gauge, "lapse_core_queue_length",                                                              \
      "Number of messages queued for the core thread, which runs Raft and the store")                                  \
    X(METRIC_EDGE_MAIL, gauge, "lapse_edge_queue_length",                                                              \
      "Number of messages queued for the threads that serve client connections")                                       \
    X(METRIC_LARGE_RESPONSES, gauge, "lapse_large_responses_queued",                                                   \
      "Number of list and snapshot requests queued on the core thread, which runs Raft and the store")                 \
    X(METRIC_AUDIT_QUEUE, gauge, "lapse_audit_queue_bytes", "Size of the records queued for the audit database")       \
    X(METRIC_PEERS_UP, gauge, "lapse_peers_up",                                                                        \
      "[STABLE] Number of peers to which this node has an outgoing connection")                                        \
    X(METRIC_CERTIFICATE_LEFT_S, gauge, "lapse_certificate_remaining_seconds",                                         \
      "[STABLE] Time until the first of this node's certificates expires, including the login port's")                 \
    X(METRIC_CERTIFICATE_REJECTED, gauge, "lapse_certificate_rejected",                                                \
      "1 if the certificate files were rejected, and the previous certificate remains in use")                         \
    X(METRIC_CA_LEFT_S, gauge, "lapse_ca_certificate_remaining_seconds",                                               \
      "[STABLE] Time until the first trusted CA certificate expires")                                                  \
    X(METRIC_NODES_LEFT_S, gauge, "lapse_node_certificates_remaining_seconds",                                         \
      "Time until the first node certificate expires, among this node and the peers it has seen")                      \
    X(METRIC_CLIENTS_LEFT_S, gauge, "lapse_client_certificates_remaining_seconds",                                     \
      "Time until the first certificate of a connected client expires; 0 if there are no clients")                     \
    X(METRIC_LAST_BACKUP_S, gauge, "lapse_last_backup_timestamp_seconds",                                              \
      "[STABLE] Unix time of the newest confirmed backup; 0 if this node has no record of a backup")                   \
    X(METRIC_LAST_AUDIT_BACKUP_S, gauge, "lapse_last_audit_backup_timestamp_seconds",                                  \
      "[STABLE] Unix time at which a copy of the audit backup was last confirmed; 0 if none was since the node "       \
      "started")                                                                                                       \
    X(METRIC_CLOCK_FAULTS, counter, "lapse_clock_faults_total",                                                        \
      "Number of times that the wall clocks of two nodes differed by more than the limit")                             \
    X(METRIC_TIME_UNVERIFIED, gauge, "lapse_cluster_time_unverified",                                                  \
      "1 while all access is denied because a majority has rebooted with wrong clocks")                                \
    X(METRIC_TIME_AHEAD_MS, gauge_ms, "lapse_cluster_time_ahead_seconds",                                              \
      "Offset of cluster time from this machine's wall clock; positive if cluster time is ahead")                      \
    X(METRIC_PAUSED_MS, counter_ms, "lapse_machine_paused_seconds_total",                                              \
      "Detected time for which a hypervisor paused this machine and its clock")                                        \
    X(METRIC_DISK_STALLED_MS, gauge_ms, "lapse_disk_stalled_seconds",                                                  \
      "Time for which Raft log writes have been pending without progress; 0 if not stalled")                           \
    X(METRIC_DISK_STALLED, gauge, "lapse_disk_stalled",                                                                \
      "1 while a stalled disk prevents this node from being ready or leading")                                         \
    X(METRIC_LOW_ON_SPACE, gauge, "lapse_disk_low",                                                                    \
      "[STABLE] 1 while this node's free disk space is below its reserve")                                             \
    X(METRIC_DISK_FULL_IN_MS, gauge_ms, "lapse_disk_full_in_seconds",                                                  \
      "Time until this node's disk is full at the recent growth rate; at most 365 days")                               \
    X(METRIC_DISKS_FULL, gauge, "lapse_disks_full", "1 while most nodes' disks are full and new grants are refused")   \
    X(METRIC_MEMORY_MAX, gauge, "lapse_memory_max_bytes",                                                              \
      "Memory that this node may use under the lowest of its configured, cgroup and machine limits")                   \
    X(METRIC_MEMORY_USED, gauge, "lapse_memory_used_bytes",                                                            \
      "Memory in use, as counted against lapse_memory_max_bytes")                                                      \
    X(METRIC_MEMORY_PRESSURE, gauge, "lapse_memory_pressure",                                                          \
      "1 while low memory blocks new grants for principals that hold many grants, 2 while it blocks all new grants")   \
    X(METRIC_READY, gauge, "lapse_ready", "[STABLE] 1 while this node can serve linearizable calls")

#define METRIC_ENUM(id, type, name, help) id,
enum metric { METRICS(METRIC_ENUM) METRIC_COUNT };
#undef METRIC_ENUM

/*      identifier              name in Prometheus              from us  help */
#define HISTOGRAMS(X)                                                                                                  \
    X(HISTOGRAM_COMMIT, "lapse_commit_seconds", 50,                                                                    \
      "[STABLE] Time from accepting a write until it is committed and applied on this node")                           \
    X(HISTOGRAM_ROUND_TRIP, "lapse_peer_round_trip_seconds", 10,                                                       \
      "Round-trip time to another node, excluding disk writes")                                                        \
    X(HISTOGRAM_FANOUT, "lapse_fanout_seconds", 10,                                                                    \
      "Time from applying an event until it is passed to a subscriber's connection, per subscriber")                   \
    X(HISTOGRAM_ENFORCEMENT, "lapse_enforcement_seconds", 1000,                                                        \
      "[STABLE] Time from the end of a grant until all enforcement points have confirmed it, in cluster time")         \
    X(HISTOGRAM_EXPIRY_LATENESS, "lapse_expiry_lateness_seconds", 1000,                                                \
      "Time from a grant's deadline to its expiry event, in cluster time; checks deny from the deadline")              \
    X(HISTOGRAM_CORE_LOOP, "lapse_core_loop_seconds", 10,                                                              \
      "Duration of an iteration of the event loop that runs Raft and the store, excluding idle time")

#define HISTOGRAM_ENUM(id, name, from_us, help) id,
enum histogram_id { HISTOGRAMS(HISTOGRAM_ENUM) HISTOGRAM_COUNT };
#undef HISTOGRAM_ENUM

void metric_set(enum metric metric, int64_t value);
void metric_add(enum metric metric, int64_t value);
void metric_took(enum histogram_id histogram, int64_t us);

/* Measures how long the core loop runs between two polls, which is how long a heartbeat or a response may have waited.
 * It measures elapsed time rather than CPU time, so waiting for a CPU is included. */
struct loop_meter {
    /* The current time and the loop's total idle time at the last iteration, or 0 before the first. */
    uint64_t iteration_ns, idle_ns;
};
/* Records an iteration in HISTOGRAM_CORE_LOOP. `idle_ns` is the total time that the loop has slept in its poll. */
void loop_meter_record(struct loop_meter *meter, uint64_t now_ns, uint64_t idle_ns);

/* Appends all metrics, including those of the process and the build. */
lapse_result metrics_render(struct buf *out) LAPSE_MUST_USE;

#endif
