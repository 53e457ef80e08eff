/* An enforcement point's Prometheus metrics. See point.h. */
#include "base/check.h"
#include "base/clock.h"
#include "client/lib/guard/ending_times.h"
#include "client/lib/guard/guard_thread.h"
#include "client/point/point.h"
#include "net/tls/tls.h"

/* --- The page ----------------------------------------------------------------------------------------------------- */

static double certificate_left_s(const struct enforcement_point *point)
{
    const double left_s = (double)point->certificate_expiry_s - (double)tls_time_ms() / 1000;
    return left_s > 0 ? left_s : 0;
}

static double to_seconds(int64_t ms)
{
    return ms < 0 ? -1 : (double)ms / 1000;
}

static struct point_problems copy_problems(struct enforcement_point *point)
{
    CHECK(pthread_mutex_lock(&point->problems_lock) == 0);
    const struct point_problems problems = point->problems;
    CHECK(pthread_mutex_unlock(&point->problems_lock) == 0);
    return problems;
}

static lapse_result render_metrics(void *arg, struct buf *out)
{
    struct enforcement_point *point = arg;
    struct lapse_guard_status status;
    lapse_guard_get_status(point->guard, &status);
    const struct point_problems problems = copy_problems(point);
    const struct guard_outages outages = guard_get_outages(point->guard);
    const struct {
        const char *name, *type, *help;
        double value;
    } rows[] = {
        {"lapse_guard_ready", "gauge",
         "[STABLE] 1 if this enforcement point can check access and serve at a resource; 0 if it denies all access",
         status.state == LAPSE_GUARD_DECIDING && !point_problems_prevent_service(&problems)},
        {"lapse_guard_state", "gauge",
         "State of this enforcement point: 1 starting, 2 deciding (normal), 3 stale (lease expired), 4 fenced, 5 "
         "failed",
         status.state},
        {"lapse_guard_outages_total", "counter",
         "Times that this enforcement point has denied all access for lack of a lease, not counting its startup",
         (double)outages.n},
        {"lapse_guard_outage_seconds_total", "counter", "Total duration of the outages in lapse_guard_outages_total",
         (double)outages.total_us / 1e6},
        {"lapse_guard_history_mismatch", "gauge",
         "1 if all access is denied because the cluster's history differs from the history that this point has "
         "recorded",
         status.history_rejected},
        {"lapse_guard_staleness_seconds", "gauge",
         "Time since the last message from the cluster; -1 if there has been none", to_seconds(status.staleness_ms)},
        {"lapse_guard_lease_remaining_seconds", "gauge", "Time until this enforcement point's lease expires",
         to_seconds(status.valid_for_ms)},
        {"lapse_guard_revision", "gauge", "Cluster revision that the grant cache has reached", (double)status.revision},
        {"lapse_guard_grants", "gauge", "Grants in the cache", (double)status.grants},
        {"lapse_guard_grants_max", "gauge", "Capacity of the grant cache", point->config->grants_max},
        {"lapse_guard_sessions", "gauge", "[STABLE] Open sessions", (double)status.sessions},
        {"lapse_guard_resyncs_total", "counter", "Times that the grant cache was reloaded from a snapshot",
         (double)status.resyncs},
        {"lapse_guard_reconnects_total", "counter", "Times that the connection to the cluster was lost",
         (double)status.reconnects},
        {"lapse_guard_registrations_total", "counter", "Times that this enforcement point registered with the cluster",
         (double)status.registrations},
        {"lapse_guard_certificate_remaining_seconds", "gauge",
         "[STABLE] Time until the certificate that this enforcement point uses expires; 0 if it has expired",
         certificate_left_s(point)},
        {"lapse_certificate_rejected", "gauge",
         "1 if the certificate files were rejected, and the previous certificate remains in use",
         point->is_certificate_rejected},
        {"lapse_guard_machine_paused_seconds_total", "counter",
         "Total detected time for which a hypervisor paused this machine and its clock",
         (double)clock_paused_us() / 1e6},
    };
    struct exposition page = exposition_begin(out);
    counters_write(&point->counters, &page);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        exposition_number(&page, rows[i].name, rows[i].type, rows[i].help, rows[i].value);
    if (point->callbacks.metrics != NULL)
        point->callbacks.metrics(point, &page);
    exposition_metric(
        &page, "lapse_guard_session_termination_seconds", "histogram",
        "Time from detecting that a session's access is no longer valid to the termination of the session");
    exposition_histogram(&page, "lapse_guard_session_termination_seconds", "", &guard_termination_times, 10);
    exposition_metric(&page, "lapse_guard_confirmation_seconds", "histogram",
                      "Time from receiving a change to confirming it to the cluster, including session termination");
    exposition_histogram(&page, "lapse_guard_confirmation_seconds", "", &guard_confirmation_times, 10);
    exposition_process(&page, lapse_version());
    return exposition_end(&page);
}

bool point_is_ready(struct enforcement_point *point, char line[METRICS_READINESS_SIZE])
{
    const struct point_problems problems = copy_problems(point);
    struct lapse_guard_status status;
    lapse_guard_get_status(point->guard, &status);
    line[0] = '\0';
    const bool needs_lease = point->ready_without_lease_ms == 0 || clock_boot_ms() < point->ready_without_lease_ms;
    if (status.state != LAPSE_GUARD_DECIDING && needs_lease) {
        const char *reason = status.message == NULL ? "" : status.message;
        cstr_append(line, METRICS_READINESS_SIZE, "not ready: %s%s%s", lapse_guard_state_name(status.state),
                    *reason == '\0' ? "" : ": ", reason);
        return false;
    }
    if (point->is_stopping || point_problems_prevent_service(&problems)) {
        cstr_append(line, METRICS_READINESS_SIZE, "not ready: %s",
                    point->is_stopping ? "the program is stopping" : problems.text);
        return false;
    }
    cstr_append(line, METRICS_READINESS_SIZE, "ready%s%s",
                problems.worst == POINT_SERVES ? "" : ", with a problem: ", problems.text);
    return true;
}

static bool is_ready(void *point, char line[METRICS_READINESS_SIZE])
{
    return point_is_ready(point, line);
}

lapse_result point_metrics_start(struct enforcement_point *point, int listener, struct lapse_error *error)
{
    point->metrics = (struct metrics_port){.config = point->config,
                                           .render = render_metrics,
                                           .is_ready = is_ready,
                                           .arg = point,
                                           .inherited_listener = listener};
    return metrics_port_start(&point->metrics, error);
}
