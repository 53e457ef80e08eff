/* Measures this node, exchanges reports with the other members, and evaluates the cluster's health. The results are
 * displayed, and are the evidence for planned changes. The functions run on the core loop, unless a comment
 * allows any thread.
 *
 *   the monitors, the leases, the audit --> this node's report <--> the other members' reports
 *                                                      |
 *                                                  diagnosis --+--> findings (checks.c)
 *                                                              |--> states of the points (point_health.c)
 *                                                              '--> viability of changes (viability.c) */
#ifndef LAPSE_NODE_HEALTH_NODE_HEALTH_H
#define LAPSE_NODE_HEALTH_NODE_HEALTH_H

#include "node/context/context.h"
#include "node/health/diagnosis.h"
#include "node/health/point_states.h"
#include "proto/api/viability.h"

struct node_health;

/* The parts whose state is measured. They must outlive the struct node_health. */
struct health_sources {
    const struct membership *membership;
    struct leases *leases;
    const struct audit_feed *audit;
    const struct memory_monitor *memory;
    const struct disk_monitor *disk;
    const struct certificate_monitor *certificates;
    const struct webhooks *webhooks;
};

/* Reads the lost points from the data directory. Call it before the log is replayed. */
struct node_health *node_health_open(const struct core_context *context, const struct health_sources *sources);
/* Takes one round of measurements, sends this node's report if it is due, and updates the members' metrics. */
void node_health_housekeep(struct node_health *health);
/* Waits until the lost points are written. Accepts NULL. */
void node_health_close(struct node_health *health);
void node_health_free(struct node_health *health);

/* Fills and evaluates `diagnosis`. Its members are those of replica_members, in the same order. */
void node_health_diagnose(const struct node_health *health, struct diagnosis *diagnosis);
/* Returns the message for a call that is refused for lack of a quorum, which is a static string. */
const char *node_health_explain_no_quorum(const struct node_health *health);
/* Sends this node's report at once, because its faults or its newest backup have changed. */
void node_health_report_now(struct node_health *health);
/* These functions record the Unix time of a confirmed backup, unless a member has reported a newer one. */
void node_health_record_backup(struct node_health *health, int64_t time_s);
void node_health_record_audit_backup(struct node_health *health, int64_t time_s);
/* Returns the Unix time of the newest audit backup that any member has reported, which a node saves. */
int64_t node_health_get_audit_backup_s(const struct node_health *health);
/* Records a Unix time at which the cluster has served, unless a member has reported an earlier one. 0 is ignored. */
void node_health_record_serving_since(struct node_health *health, int64_t time_s);
/* Returns the earliest such time, which a node saves, or 0. */
int64_t node_health_get_serving_since_s(const struct node_health *health);
/* Sets the webhooks that this node reports. */
void node_health_set_webhooks(struct node_health *health, struct webhook_set webhooks);
/* Records that a point was refused because it has seen history that this cluster lacks. Any thread. */
void node_health_count_history_mismatch(struct node_health *health);

/* checks.c: fills and finishes the empty list `findings`, at the cluster time `time_ms`. `may_read_all` means that the
 * caller is an operator or an auditor. */
void node_health_collect_findings(const struct node_health *health, const struct diagnosis *diagnosis, int64_t time_ms,
                                  bool may_read_all, struct findings *findings);
/* Updates the metric lapse_findings. */
void node_health_count_findings(const struct node_health *health);

/* point_health.c: the inputs from the store and from other nodes (peers_handler.on_points). */
void node_health_on_event(struct node_health *health, const struct store_event *event);
void node_health_on_store_replaced(struct node_health *health);
void node_health_on_points(struct node_health *health, uint64_t by, struct slice report);
/* Fills `input`, and returns the states to which it applies. They are the arguments of point_states_get. */
const struct point_states *node_health_describe_points(struct node_health *health, struct point_states_input *input);

/* member_audits.c: returns FAILED_PRECONDITION if member `id` may store the last copy of an audit record. */
lapse_result node_health_check_last_copy(struct node_health *health, uint64_t id,
                                         struct lapse_error *error) LAPSE_MUST_USE;
/* Returns whether records are lost, and are the only ones that this node lacks. */
bool node_health_has_only_lost_gaps(const struct node_health *health);

/* viability.c: appends an empty entry if this node leads an idle cluster. Call it after node_health_housekeep. */
void node_health_probe_idle_log(struct node_health *health);
/* Checks that the cluster serves after `action` on node `id`. The first check of a change appends an empty entry, and
 * stores its position in `noop`, which starts zeroed. Only the voters that have stored that entry count, so the caller
 * must repeat the check. Returns UNAVAILABLE until the entry is appended, and then `code` while the cluster would not
 * serve. */
lapse_result node_health_check_change(const struct node_health *health, enum viability_action action, uint64_t id,
                                      struct log_position *noop, enum lapse_code code,
                                      struct lapse_error *error) LAPSE_MUST_USE;
/* These functions use the existing evidence, and never wait. `action` is VIABILITY_TRANSFER or VIABILITY_HAND_OVER. */
bool node_health_may_lead(const struct node_health *health, enum viability_action action, uint64_t id);
bool node_health_may_vote(const struct node_health *health, uint64_t id);

#endif
