/* Measures the cost of thousands of enforcement points with leases, and their failover when their node dies.
 *
 *   all register --> idle --> revocations that every point confirms --> a node fails --> all move to other nodes
 *
 * The points are real guards. They share the machine with the nodes, so the nodes' CPU time is reported separately. */
#include <math.h>
#include <string.h>

#include "bench/lapse/cluster.h"
#include "bench/lapse/points.h"
#include "bench/scenarios/scenario.h"
#include "bench/scenarios/propagation.h"

#define POINTS 1000u
#define POINTS_BRIEF 10u
#define BACK_MS 60000
#define STOP_MS 30000
#define POLL_INTERVAL_MS 250
#define STANDBY_QUIET_MS 500

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    (void)error;
    if (settings->points == 0)
        settings->points = settings->brief ? POINTS_BRIEF : POINTS;
    if (settings->lease == 0)
        settings->lease = 3000;
    if (settings->writes == 0)
        settings->writes = settings->brief ? 5 : 50;
    if (settings->seconds == 0)
        settings->seconds = settings->brief ? 1 : 10;
    return lapse_ok();
}

static uint64_t resident_of_all(const struct system *system)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < system->n_nodes; i++)
        bytes += process_resident(&system->nodes[i]);
    return bytes;
}

static lapse_result register_all(struct bench *bench, struct lapse_points **points, struct lapse_error *error)
{
    int64_t began_ns = bench_now_ns();
    uint64_t cpu_us = system_cpu_us(bench->system), resident = resident_of_all(bench->system);
    const struct lapse_points_options options = {.n = bench->settings.points,
                                                 .lease_ms = bench->settings.lease,
                                                 .each_process_max = bench->settings.brief ? POINTS_BRIEF / 2 : 0};
    lapse_result result = lapse_points_open(bench->system, &options, points, error);
    if (!lapse_is_ok(result))
        return result;
    report_value(bench->report, "registered_after", "time until all points were ready", "s",
                 (double)(bench_now_ns() - began_ns) / 1e9);
    report_value(bench->report, "register_cpu", "CPU time of the nodes per point", "us",
                 (double)(system_cpu_us(bench->system) - cpu_us) / bench->settings.points);
    report_value(bench->report, "point_memory", "memory of the nodes per point (connection and all stores)", "KB",
                 ((double)resident_of_all(bench->system) - (double)resident) / 1e3 / bench->settings.points);
    return result;
}

/* Waits until the points have stopped opening standby connections. They spread these handshakes over several seconds
 * after they are ready, which would otherwise count as the cost of idle points. */
static void await_standby_connections(struct system *system)
{
    const int64_t until_ns = bench_now_ns() + BACK_MS * BENCH_NS_PER_MS;
    for (double before = -1, sum = 0; sum > before && bench_now_ns() < until_ns && !bench_interrupted();) {
        bench_pause_ms(STANDBY_QUIET_MS);
        before = sum;
        sum = 0;
        for (uint32_t node = 1; node <= system->n_nodes; node++) {
            double value = 0;
            if (lapse_is_ok(system->kind->metric(system, node, "lapse_standby_connections", &value, NULL)))
                sum += value;
        }
    }
}

/* The elapsed time, and the CPU time that the nodes and the points used in it. */
struct cpu_usage {
    double elapsed_ms, nodes_ms, points_ms;
};

/* Returns the current counters minus `since`. */
static struct cpu_usage read_usage(const struct bench *bench, const struct lapse_points *points, struct cpu_usage since)
{
    return (struct cpu_usage){.elapsed_ms = (double)bench_now_ns() / 1e6 - since.elapsed_ms,
                              .nodes_ms = (double)system_cpu_us(bench->system) / 1e3 - since.nodes_ms,
                              .points_ms = (double)lapse_points_cpu_us(points) / 1e3 - since.points_ms};
}

/* Measures the nodes and the points while the points only renew their leases, and returns their usage. */
static struct cpu_usage measure_idle(struct bench *bench, const struct lapse_points *points)
{
    const struct cpu_usage start = read_usage(bench, points, (struct cpu_usage){0});
    bench_pause_ms(bench->settings.seconds * 1000);
    const struct cpu_usage idle = read_usage(bench, points, start);
    report_value(bench->report, "rest_cpu", "CPU cores that the nodes use while the points are idle", "cores",
                 idle.nodes_ms / idle.elapsed_ms);
    report_value(bench->report, "rest_points_cpu", "CPU cores that the idle points use", "cores",
                 idle.points_ms / idle.elapsed_ms);
    uint64_t resident = 0;
    for (uint32_t i = 0; i < bench->system->n_nodes; i++) {
        uint64_t one = process_resident(&bench->system->nodes[i]);
        resident = one > resident ? one : resident;
    }
    report_value(bench->report, "resident", "resident memory of the largest node", "MB", (double)resident / 1e6);
    return idle;
}

/* Fails if a point denies all access although no node has failed. A revocation does not wait for a point whose lease
 * has expired, so its latency would describe a smaller fleet. */
static lapse_result require_all_leases(const struct bench *bench, const struct lapse_points *points,
                                       struct lapse_error *error)
{
    const uint32_t n = bench->settings.points, deciding = lapse_points_read_counts(points).deciding;
    if (deciding >= n)
        return lapse_ok();
    return lapse_fail(error, LAPSE_UNAVAILABLE,
                      "%u of %u points have lost their leases without a node failure, probably because this machine is "
                      "overloaded: use fewer --points or a longer --lease",
                      n - deciding, n);
}

/* Reports the CPU time per revocation, and divides it between lease renewals and the revocation itself. Both run in the
 * same threads, so the renewals are estimated from the idle usage. That estimate is limited to the measured total. */
static void report_revocation_cpu(struct bench *bench, struct cpu_usage idle, struct cpu_usage total)
{
    struct bench_report *report = bench->report;
    const double n = bench->settings.writes, scale = total.elapsed_ms / idle.elapsed_ms;
    const double nodes_renewal_ms = fmin(idle.nodes_ms * scale, total.nodes_ms);
    const double points_renewal_ms = fmin(idle.points_ms * scale, total.points_ms);
    report_value(report, "revoke_cpu", "CPU time of the nodes during a revocation", "ms", total.nodes_ms / n);
    report_value(report, "revoke_cpu_renewals", "the nodes' part for lease renewals, at the idle rate", "ms",
                 nodes_renewal_ms / n);
    report_value(report, "revoke_cpu_net", "the nodes' part for the revocation itself", "ms",
                 (total.nodes_ms - nodes_renewal_ms) / n);
    report_value(report, "revoke_points_cpu", "CPU time of the points during a revocation", "ms", total.points_ms / n);
    report_value(report, "revoke_points_cpu_renewals", "the points' part for lease renewals, at the idle rate", "ms",
                 points_renewal_ms / n);
    report_value(report, "revoke_points_cpu_net", "the points' part for the revocation itself", "ms",
                 (total.points_ms - points_renewal_ms) / n);
}

static lapse_result revoke_all(struct bench *bench, const struct lapse_points *points, uint32_t leader,
                               struct cpu_usage idle, struct lapse_error *error)
{
    const struct propagation_options options = {.node = leader, .writes = bench->settings.writes};
    struct propagation *propagation = NULL;
    lapse_result result = propagation_open(bench, &options, &propagation, error);
    const struct cpu_usage start = read_usage(bench, points, (struct cpu_usage){0});
    if (lapse_is_ok(result))
        result = propagation_run(propagation, error);
    if (lapse_is_ok(result))
        report_revocation_cpu(bench, idle, read_usage(bench, points, start));
    propagation_close(propagation);
    return result;
}

/* Sums the points served and the CPU time over all nodes except `victim`. */
static lapse_result sum_other_nodes(struct system *system, uint32_t victim, uint32_t *served, uint64_t *cpu_us,
                                    struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    *served = 0;
    *cpu_us = 0;
    for (uint32_t node = 1; node <= system->n_nodes && lapse_is_ok(result); node++) {
        double streams = 0;
        if (node == victim)
            continue;
        result = system->kind->metric(system, node, "lapse_point_streams", &streams, error);
        *served += (uint32_t)streams;
        *cpu_us += process_cpu_us(&system->nodes[node - 1]);
    }
    return result;
}

/* Fails a node. Its points should move to the other nodes before their leases expire. */
static lapse_result lose_node(struct bench *bench, struct lapse_points *points, uint32_t victim,
                              struct lapse_error *error)
{
    struct system *system = bench->system;
    const char *fault = bench->settings.fault != NULL ? bench->settings.fault : "kill";
    uint32_t n = bench->settings.points, denials = lapse_points_read_counts(points).denials, served;
    uint64_t began_cpu_us, cpu_us;
    lapse_result result = sum_other_nodes(system, victim, &served, &began_cpu_us, error);
    if (!lapse_is_ok(result))
        return result;
    uint32_t moving = n - served;
    report_setting_text(bench->report, "fault", fault);
    report_value(bench->report, "denied_before", "times that a point denied all access before the node failure", "",
                 denials);
    report_value(bench->report, "moved", "points at the node that failed", "", moving);
    int64_t began_ns = bench_now_ns(), until_ns = began_ns + BACK_MS * 1000000ll;
    if (strcmp(fault, "kill") == 0)
        process_kill(&system->nodes[victim - 1]);
    else if (strcmp(fault, "freeze") == 0)
        process_freeze(&system->nodes[victim - 1]);
    else
        process_end(&system->nodes[victim - 1], STOP_MS);
    do {
        bench_pause_ms(POLL_INTERVAL_MS);
        result = sum_other_nodes(system, victim, &served, &cpu_us, error);
        if (bench_interrupted())
            result = lapse_fail(error, LAPSE_CANCELLED, "interrupted");
        if (bench_now_ns() > until_ns)
            result =
                lapse_fail(error, LAPSE_DEADLINE_EXCEEDED,
                           "only %u of %u points are connected %d s after the node failure", served, n, BACK_MS / 1000);
    } while (lapse_is_ok(result) && (served < n || lapse_points_read_counts(points).deciding < n));
    if (!lapse_is_ok(result))
        return result;
    report_value(bench->report, "moved_after", "time until the failed node's points had reconnected", "s",
                 (double)(bench_now_ns() - began_ns) / 1e9);
    report_value(bench->report, "move_cpu", "CPU time of the other nodes per moved point", "us",
                 (double)(cpu_us - began_cpu_us) / (moving > 0 ? moving : 1));
    /* Wait until the last points have received their first lease renewal. */
    bench_pause_ms(bench->settings.brief ? 0 : 1000);
    report_value(bench->report, "denied", "times that a point denied all access during the failover", "",
                 lapse_points_read_counts(points).denials - denials);
    return result;
}

static lapse_result run_points(struct bench *bench, struct lapse_error *error)
{
    struct lapse_points *points = NULL;
    struct cpu_usage idle = {0};
    uint32_t leader = 1, writes = bench->settings.writes;
    report_setting(bench->report, "points", bench->settings.points);
    report_setting(bench->report, "lease", bench->settings.lease);
    report_setting(bench->report, "writes", writes);
    lapse_result result = system_reserve(bench->system, writes, error);
    if (lapse_is_ok(result))
        result = system_make_items(bench->system, bench->writers, 0, writes, 0, error);
    if (lapse_is_ok(result))
        result = register_all(bench, &points, error);
    if (lapse_is_ok(result))
        result = bench->system->kind->leader(bench->system, &leader, error);
    if (lapse_is_ok(result)) {
        await_standby_connections(bench->system);
        idle = measure_idle(bench, points);
        cluster_set_wait(bench->system, LAPSE_WAIT_ENFORCED);
        result = require_all_leases(bench, points, error);
    }
    if (lapse_is_ok(result))
        result = revoke_all(bench, points, leader, idle, error);
    if (lapse_is_ok(result))
        result = require_all_leases(bench, points, error);
    bool is_leader = bench->settings.victim != NULL && strcmp(bench->settings.victim, "leader") == 0;
    if (lapse_is_ok(result))
        result = bench->system->kind->leader(bench->system, &leader, error);
    if (lapse_is_ok(result) && bench->system->nodes[0].pid != 0)
        result = lose_node(bench, points, is_leader ? leader : leader % bench->system->n_nodes + 1, error);
    /* Do not close the points after a failure, because thousands of points that cannot deregister would prevent the run
     * from ending. */
    if (lapse_is_ok(result))
        lapse_points_close(points);
    return result;
}

const struct scenario scenario_points = {
    .name = "points",
    .summary = "CPU and memory cost of enforcement points with leases, and their recovery from a node failure",
    .flags = "--points --lease --writes --duration --fault --victim",
    .endpoint_flags = "--points --lease --writes --duration",
    .needs = NEEDS_LAPSE | NEEDS_THREE_NODES,
    .check = validate_settings,
    .run = run_points,
};
