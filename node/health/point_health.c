/* Drives the states of the enforcement points (point_states.h) and the list of lost points (lost_points.h). */
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "node/health/node_health_internal.h"
#include "node/points/leases.h"
#include "node/shared/expiry.h"
#include "node/shared/member_metrics.h"
#include "node/shared/metrics.h"

_Static_assert(HOUSEKEEPING_MS == POINT_STATES_ROUND_MS, "each round scans one slice of the points");

static bool observe_point(void *arg, const struct point *point, struct point_contact *contact)
{
    struct node_health *health = arg;
    const struct lease_node *node = leases_node(health->sources.leases);
    struct core_point *stream = node == NULL ? NULL : lease_node_find_owner(node, point->instance);
    if (stream == NULL || !core_point_read_contact(stream, &contact->time_ms, contact->problem,
                                                   &contact->reaches_only_one_node, &contact->unlisted_sessions))
        return false;
    contact->has_unlisted_sessions = true;
    const struct validity certificate = core_point_certificate(stream);
    contact->node_id = health->context->config.node_id;
    const bool is_due = expiry_is_near(certificate, tls_time_ms() / 1000);
    contact->certificate_expires_s = is_due ? certificate.until_s : 0;
    (void)snprintf(contact->expiring_ca, sizeof contact->expiring_ca, "%s", is_due ? certificate.ca : "");
    contact->blocks_retention =
        !point->synchronizing && max_u64(lease_node_find_enforced(node, point->instance), point->revision) <
                                     store_unsettled_revision(context_store(health->context));
    return true;
}

const struct point_states *node_health_describe_points(struct node_health *health, struct point_states_input *input)
{
    struct diagnosis diagnosis;
    *input = (struct point_states_input){.store = context_store(health->context),
                                         .now_ms = clock_boot_ms(),
                                         .cluster_time_ms = context_time_ms(health->context),
                                         .observe = observe_point,
                                         .arg = health};
    if (health->context->is_closing) /* The connections to the other nodes are already closed. */
        return &health->points;
    node_health_diagnose(health, &diagnosis);
    input->has_quorum = diagnosis.has_quorum && diagnosis_reaches_majority(&diagnosis);
    input->is_partial = diagnosis_is_partial(&diagnosis);
    for (uint32_t i = 0; i < diagnosis.n_members; i++) {
        const struct diagnosis_member *member = &diagnosis.members[i];
        if (member->id != diagnosis.self && member->is_connected && member->condition != MEMBER_UNRESPONSIVE)
            input->peers[input->n_peers++] = member->id;
    }
    return &health->points;
}

void node_health_on_points(struct node_health *health, uint64_t by, struct slice report)
{
    point_states_receive(&health->points, context_store(health->context), by, report, clock_boot_ms());
}

void node_health_on_event(struct node_health *health, const struct store_event *event)
{
    lost_points_apply(&health->lost_points, event);
}

void node_health_on_store_replaced(struct node_health *health)
{
    lost_points_reset_scans(&health->lost_points);
}

static void update_lost_points(struct node_health *health, const struct point_states_input *input)
{
    if (!input->has_quorum) /* The store may be out of date. */
        return;
    lost_points_scan(&health->lost_points, input->store, input->cluster_time_ms);
    if (!health->lost_points.has_changed || !side_file_is_free(&health->lost_points_file))
        return;
    buf_clear(&health->lost_points_file.image);
    lost_points_encode(&health->lost_points, &health->lost_points_file.image);
    side_file_write(&health->lost_points_file);
    health->lost_points.has_changed = false;
}

static void add_point_metric(struct point_metrics *metrics_of_points, const char *id, const char *condition)
{
    struct point_metric *metric = &metrics_of_points->list[metrics_of_points->n++];
    metric->condition = condition;
    CHECK(slice_to_cstr(slice_str(id), metric->id, sizeof metric->id));
}

static void publish_point_metrics(const struct node_health *health)
{
    const struct point_tally *tally = &health->points.tally;
    struct point_metrics unhealthy = {0};
    _Static_assert(ARRAY_LEN(unhealthy.list) >= 3 * FINDINGS_PER_KIND, "all named points fit");
    metric_set(METRIC_POINTS_CONNECTED, tally->in_state[POINT_CONNECTED]);
    metric_set(METRIC_POINTS_SYNCHRONIZING, tally->in_state[POINT_SYNCHRONIZING]);
    metric_set(METRIC_POINTS_SILENT, tally->in_state[POINT_SILENT]);
    metric_set(METRIC_POINTS_UNKNOWN, tally->in_state[POINT_UNKNOWN]);
    metric_set(METRIC_POINTS_NOT_SERVING, tally->with[POINT_CANNOT_SERVE].n);
    metric_set(METRIC_POINTS_CHECK_ONLY, tally->with[POINT_IS_CHECK_ONLY].n);
    for (uint32_t i = 0; i < FINDINGS_PER_KIND; i++) {
        if (i < tally->with[POINT_IS_SILENT].n)
            add_point_metric(&unhealthy, tally->with[POINT_IS_SILENT].named[i].id, "silent");
        if (i < tally->with[POINT_CANNOT_SERVE].n)
            add_point_metric(&unhealthy, tally->with[POINT_CANNOT_SERVE].named[i].id, "not_serving");
        if (i < health->lost_points.n)
            add_point_metric(&unhealthy, health->lost_points.list[i].id, "lost");
    }
    member_metrics_set_points(&unhealthy);
}

void point_health_scan(struct node_health *health)
{
    struct point_states_input input;
    struct buf report;
    buf_init(&report, POINT_STATES_REPORT_BYTES);
    (void)node_health_describe_points(health, &input);
    update_lost_points(health, &input);
    if (point_states_scan(&health->points, &input, &report))
        publish_point_metrics(health);
    if (report.len > 0) { /* The Hello that carries the report also has this node's health. */
        health->sent_ms = input.now_ms;
        peers_send_points(health->context->peers, buf_slice(&report));
    }
    buf_free(&report);
}
