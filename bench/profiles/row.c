#include "bench/profiles/row.h"

#include <math.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/check.h"
#include "base/minmax.h"
#include "bench/harness/disk_probe.h"
#include "bench/harness/progress.h"
#include "bench/harness/stall.h"
#include "bench/lapse/backlog.h"
#include "bench/lapse/parts.h"
#include "bench/profiles/incidents.h"
#include "bench/relay/relay.h"
#include "bench/report/report_internal.h"
#include "bench/report/result.h"

/* Duration of the workload before the fault, and after its repair. */
#define CALM_MS 1000
#define CALM_BRIEF_MS 200
/* A round with a fault has enough items for this time. */
#define ROUND_S_MAX 120
#define STANDBY_TIMEOUT_MS 10000
#define POLL_MS 100
#define REVOKE_CALLS_METRIC "grpc_server_started_total{grpc_service=\"lapse.v1.Grants\",grpc_method=\"Revoke\"}"

enum cpu_user { CPU_NODES, CPU_POINTS, CPU_GENERATOR, CPU_RELAY, CPU_OTHER, CPU_USERS };

static const char *const stage_names[STAGES] = {"first", "last", "enforced"};

/* Counters of the cluster. A counter that the system does not report is NAN, and so is every sum that includes it. */
struct counters {
    double term, entries, syncs, revoke_calls;
};

struct row {
    const struct row_options *options;
    struct workload *workload;
    struct system *system;
    char step[48]; /* The progress message. A log file gets only one line for each finished row. */
    uint32_t rounds;
    uint64_t revocations;
    struct samples latencies[STAGES], generator_lags, relay_lags, probe_syncs;
    struct samples slowest[STAGES], slowest_in_repair[STAGES]; /* One sample for each round. */
    /* The row's slowest revocation, and how much of that time the disk probe spent waiting for its syncs. */
    int64_t longest_ns, disk_pause_ns;
    json_t *timeline;
    struct monitor *monitor; /* Set only for a running cluster, whose row has one round. */
    struct workload_counts counts;
    int64_t duration_ns, cpu_ns[CPU_USERS];
    double needless_elections, entries, syncs, revoke_calls, backlog_growth; /* NAN if unknown. */
    double second_streams;     /* The smallest number before a fault; NAN if unknown. */
    uint32_t points_at_victim; /* The sum over the rounds. */
};

/* --- CPU time ----------------------------------------------------------------------------------------------------- */

static int64_t read_rusage_ns(int who)
{
    struct rusage usage;
    CHECK(getrusage(who, &usage) == 0);
    return (usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * BENCH_NS_PER_S +
           (usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) * 1000;
}

/* Returns the time for which the machine's CPUs were busy or taken by the hypervisor, or 0 if it is unknown. */
static int64_t read_machine_cpu_ns(void)
{
    long long ticks[6] = {0}, sum = 0;
    FILE *file = fopen("/proc/stat", "re");
    if (file == NULL)
        return 0;
    const int n = fscanf(file, "cpu %lld %lld %lld %*d %*d %lld %lld %lld", &ticks[0], &ticks[1], &ticks[2], &ticks[3],
                         &ticks[4], &ticks[5]);
    fclose(file);
    for (int i = 0; i < n; i++)
        sum += ticks[i];
    return sum * (BENCH_NS_PER_S / sysconf(_SC_CLK_TCK));
}

/* Adds the current counters to the row's sums, multiplied by `sign`: -1 at the start of a round, and 1 at its end. */
static void add_usage(struct row *row, int sign)
{
    const struct bench *bench = row->workload->bench;
    const int64_t own_ns = read_rusage_ns(RUSAGE_SELF) + fleet_agents_cpu_ns(row->workload->fleet);
    int64_t ns[CPU_USERS];
    ns[CPU_NODES] = (int64_t)system_cpu_us(row->system) * 1000 + read_rusage_ns(RUSAGE_CHILDREN);
    ns[CPU_GENERATOR] = bench_loop_cpu_ns(bench->writers) + bench_loop_cpu_ns(bench->watchers);
    ns[CPU_RELAY] = row->system->relay == NULL ? 0 : relay_cpu_ns(row->system->relay);
    ns[CPU_POINTS] = own_ns - ns[CPU_GENERATOR] - ns[CPU_RELAY];
    ns[CPU_OTHER] = read_machine_cpu_ns() - own_ns - ns[CPU_NODES];
    for (int i = 0; i < CPU_USERS; i++)
        row->cpu_ns[i] += sign * ns[i];
    row->duration_ns += sign * bench_now_ns();
    if (row->system->relay != NULL)
        relay_collect_lags(row->system->relay, sign > 0 ? &row->relay_lags : NULL);
}

/* --- Before a round ----------------------------------------------------------------------------------------------- */

static double read_metric(struct system *system, uint32_t node, const char *name)
{
    double value;
    const bool is_known =
        system->kind->metric != NULL && lapse_is_ok(system->kind->metric(system, node, name, &value, NULL));
    return is_known ? value : NAN;
}

/* Returns the sum of a metric over the nodes, or NAN if one of them does not report it. */
static double sum_metric(struct system *system, const char *name)
{
    double sum = 0;
    for (uint32_t node = 1; node <= system->n_nodes; node++)
        sum += read_metric(system, node, name);
    return sum;
}

/* Waits until the points have replaced the standby connections and the second streams that the previous fault has used
 * up. In production, faults are much further apart than these rounds. After a timeout, the round is measured without
 * them. */
static void await_standby_connections(struct row *row)
{
    const int64_t until_ns = bench_now_ns() + STANDBY_TIMEOUT_MS * BENCH_NS_PER_MS;
    const uint32_t points = row->options->points;
    double second_streams = NAN;
    for (; bench_now_ns() < until_ns && !bench_interrupted(); bench_pause_ms(POLL_MS)) {
        second_streams = sum_metric(row->system, "lapse_second_streams");
        row->workload->has_second_streams |= second_streams > 0;
        /* The metric of the standby connections also counts the revoking clients, so it could hide a distant point that
         * still has none. */
        if (sum_metric(row->system, "lapse_standby_connections") >= points &&
            relay_count_clients(row->system->relay) >= 2 * row->options->distant_points &&
            (!row->workload->has_second_streams || second_streams >= points))
            break;
    }
    row->second_streams = fmin(row->second_streams, second_streams);
}

/* Selects the node with the most enforcement points, and moves the leadership to or from it. Points do not return to a
 * repaired node, so any other choice could fail a node that no point depends on. */
static lapse_result select_busiest_node(struct row *row, uint32_t leader, uint32_t *victim, struct lapse_error *error)
{
    uint32_t most = 0;
    await_standby_connections(row);
    for (uint32_t node = 1; node <= row->system->n_nodes; node++) {
        const uint32_t n = fleet_count_points(row->workload->fleet, node, row->options->fault->victim == VICTIM_PATH);
        if (n < most)
            continue;
        *victim = node;
        most = n;
    }
    row->points_at_victim += most;
    const bool must_lead = row->options->fault->victim == VICTIM_LEADER;
    if (must_lead == (leader == *victim))
        return lapse_ok();
    return cluster_transfer_leadership(row->system, must_lead ? *victim : *victim % row->system->n_nodes + 1, error);
}

static lapse_result select_victim(struct row *row, struct round *round, struct lapse_error *error)
{
    const enum fault_victim victim = row->options->fault->victim;
    uint32_t leader = 0;
    if (victim == VICTIM_NONE)
        return lapse_ok();
    round->required_elections = victim == VICTIM_LEADER;
    const lapse_result result = row->system->kind->leader(row->system, &leader, error);
    round->victim = victim == VICTIM_LEADER ? leader : leader % row->system->n_nodes + 1;
    if (!lapse_is_ok(result) || row->workload->fleet == NULL)
        return result;
    return select_busiest_node(row, leader, &round->victim, error);
}

static lapse_result read_counters(struct system *system, struct counters *counters, struct lapse_error *error)
{
    uint32_t leader = 0;
    const lapse_result result = system->kind->leader(system, &leader, error);
    if (!lapse_is_ok(result))
        return result;
    *counters = (struct counters){read_metric(system, leader, "elections"), read_metric(system, leader, "entries"),
                                  sum_metric(system, "syncs"), sum_metric(system, REVOKE_CALLS_METRIC)};
    return result;
}

/* --- One round ---------------------------------------------------------------------------------------------------- */

static double round_ms(double ms)
{
    return round(ms * 1000) / 1000;
}

static void add_latency(struct samples *samples, struct stall_item item)
{
    if (item.done_ns != 0)
        samples_add(samples, item.done_ns - item.due_ns);
}

static void record_stage(struct row *row, const struct round *round, enum stage stage)
{
    const uint32_t n = row->workload->n_revocations;
    struct stall_item *items = workload_stage_items(row->workload, stage);
    /* A session that was wrongly terminated before its revocation overlaps no period, so it has no latency. */
    for (const struct stall_item *item = items; item < items + n; item++)
        if (stall_overlaps(item, round->fault_ns, round->repair_ns))
            add_latency(&row->latencies[stage], *item);
    if (row->options->fault->run != NULL) {
        add_latency(&row->slowest[stage], stall_find_slowest(items, n, round->fault_ns, round->repair_ns));
        add_latency(&row->slowest_in_repair[stage], stall_find_slowest(items, n, round->repair_ns, INT64_MAX));
    }
    free(items);
}

static void record_timeline(struct row *row, const struct round *round, const struct stall_item *items)
{
    const struct workload *workload = row->workload;
    const int64_t origin_ns = round->fault_ns != 0 ? round->fault_ns : workload->start_ns;
    json_t *latencies = json_array();
    for (const struct stall_item *item = items; item < items + workload->n_revocations; item++)
        json_array_append_new(latencies, item->done_ns == 0
                                             ? json_null()
                                             : json_real(rint(10 * report_ms(item->done_ns - item->due_ns)) / 10));
    json_t *repair = round->fault_ns != 0 ? json_real(round_ms(report_ms(round->repair_ns - origin_ns))) : NULL;
    json_array_append_new(row->timeline,
                          json_pack("{s:f,s:o*,s:o}", "start", round_ms(report_ms(workload->start_ns - origin_ns)),
                                    "repair", repair, "latencies", latencies));
}

/* Stops the probe, and records whether the disk paused while the revocation `slowest` was in flight. */
static void record_disk_probe(struct row *row, struct disk_probe *probe, struct stall_item slowest)
{
    size_t n;
    struct stall_item *syncs = disk_probe_stop(probe, &n);
    for (size_t i = 0; i < n; i++)
        add_latency(&row->probe_syncs, syncs[i]);
    if (slowest.done_ns - slowest.due_ns > row->longest_ns) {
        row->longest_ns = slowest.done_ns - slowest.due_ns;
        row->disk_pause_ns = stall_sum_overlaps(syncs, n, slowest.due_ns, slowest.done_ns);
    }
    free(syncs);
}

static void record_round(struct row *row, const struct round *round, struct disk_probe *probe)
{
    const struct workload *workload = row->workload;
    struct stall_item *items = workload_stage_items(workload, workload->fleet != NULL ? STAGE_ENFORCED : STAGE_FIRST);
    row->rounds++;
    row->revocations += workload->n_revocations;
    for (uint32_t i = 0; i < workload->n_revocations; i++)
        samples_add(&row->generator_lags, workload->revocations[i].sent_ns - workload->revocations[i].due_ns);
    for (enum stage stage = 0; stage < STAGES; stage++)
        record_stage(row, round, stage);
    if (row->options->has_timeline)
        record_timeline(row, round, items);
    if (probe != NULL)
        record_disk_probe(row, probe,
                          stall_find_slowest(items, workload->n_revocations, round->fault_ns, round->repair_ns));
    free(items);
}

static void record_counters(struct row *row, const struct round *round, const struct counters *before,
                            const struct counters *after)
{
    const double needless = after->term - before->term - round->required_elections;
    row->needless_elections += needless < 0 ? 0 : needless;
    row->entries += after->entries - before->entries;
    row->syncs += after->syncs + round->exited_syncs - before->syncs;
    row->revoke_calls += after->revoke_calls - before->revoke_calls;
}

static lapse_result run_workload(struct row *row, struct round *round, struct lapse_error *error)
{
    const uint32_t calm_ms = round->is_brief ? CALM_BRIEF_MS : CALM_MS;
    if (row->options->fault->run == NULL) {
        round->repair_ns = INT64_MAX;
        return faults_await_revocations(row->workload, INT64_MAX, error);
    }
    bench_pause_ms(calm_ms);
    lapse_result result = system_check(row->system, error);
    if (lapse_is_ok(result))
        result = row->options->fault->run(round, error);
    bench_pause_ms(calm_ms);
    if (lapse_is_ok(result) && bench_now_ns() > workload_due_ns(row->workload, row->workload->n_revocations))
        return lapse_fail(error, LAPSE_DEADLINE_EXCEEDED, "the fault outlasted the %d s of its workload", ROUND_S_MAX);
    return lapse_is_ok(result) ? bench_check_interrupted(error) : result;
}

static lapse_result run_round(struct row *row, struct lapse_error *error)
{
    struct workload *workload = row->workload;
    const uint32_t seconds = row->options->fault->run == NULL ? row->options->seconds : ROUND_S_MAX;
    struct round round = {.workload = workload, .is_brief = workload->bench->settings.brief};
    const bool is_own_cluster = workload->bench->options.endpoints == NULL;
    const bool has_backlog =
        is_own_cluster && workload->fleet != NULL && !row->options->has_agents && row->options->fault->run == NULL;
    struct counters before, after = {NAN, NAN, NAN, NAN};
    struct backlog_start start;
    struct disk_probe *probe = NULL;
    lapse_result result = workload->ops->prepare(workload, workload->rate * seconds, error);
    if (lapse_is_ok(result))
        result = select_victim(row, &round, error);
    /* The reports of the sessions that were opened before the round are not part of its cost. */
    if (lapse_is_ok(result) && has_backlog)
        bench_pause_ms(round.is_brief ? CALM_BRIEF_MS : CALM_MS);
    if (lapse_is_ok(result))
        result = read_counters(row->system, &before, error);
    if (lapse_is_ok(result) && has_backlog)
        result = backlog_read_start(row->system, &start, error);
    if (lapse_is_ok(result) && is_own_cluster)
        result = disk_probe_start(row->system->dir, &probe, error);
    if (!lapse_is_ok(result))
        return result;
    if (!is_own_cluster) {
        row->monitor = monitor_start(row->system, isnan(before.term) ? 0 : (uint64_t)before.term);
        fprintf(stderr, "lapse-bench: measuring for %u s from now on: you can kill, freeze or partition nodes\n",
                seconds);
    }
    if (isatty(STDERR_FILENO) == 1)
        progress(row->step, row->rounds + 1, row->options->rounds);
    add_usage(row, -1);
    workload->ops->start(workload);
    result = run_workload(row, &round, error);
    workload->ops->finish(workload, &row->counts);
    add_usage(row, 1);
    record_round(row, &round, probe);
    if (!is_own_cluster) {
        bench_pause_ms(MONITOR_DELAY_MS);
        monitor_stop(row->monitor);
    }
    if (lapse_is_ok(result))
        result = read_counters(row->system, &after, error);
    record_counters(row, &round, &before, &after);
    if (lapse_is_ok(result) && has_backlog)
        result = backlog_measure_growth(row->system, &start, &row->backlog_growth, error);
    return result;
}

/* --- The result --------------------------------------------------------------------------------------------------- */

static double percentile_ms(struct samples *samples, double percent)
{
    return round_ms(report_ms(samples_percentile(samples, percent)));
}

/* Returns the summary of the samples, or null if there are none. Frees the samples. */
static json_t *consume_samples(struct samples *samples, bool has_timed_out)
{
    json_t *json = samples->n == 0 ? json_null()
                                   : json_pack("{s:I,s:f,s:f,s:f,s:b}", "n", (json_int_t)samples->n, "p50",
                                               percentile_ms(samples, 50), "p99", percentile_ms(samples, 99), "max",
                                               percentile_ms(samples, 100), "client_timeout", has_timed_out);
    samples_free(samples);
    return json;
}

/* Returns the summary of one sample for each round, or null if there are none. Frees the samples. The median of an even
 * number is the mean of the two middle samples, because the nearest rank would favour the faster half of a few
 * rounds. */
static json_t *consume_rounds(struct samples *samples, bool has_timed_out)
{
    const size_t n = samples->n;
    if (n == 0)
        return json_null();
    const double max_ms = percentile_ms(samples, 100); /* This sorts the samples. */
    const double median_ms = round_ms(report_ms(samples->ns[(n - 1) / 2] + samples->ns[n / 2]) / 2);
    samples_free(samples);
    return json_pack("{s:f,s:f,s:b}", "median", median_ms, "max", max_ms, "client_timeout", has_timed_out);
}

static json_t *consume_stages(struct samples samples[STAGES], const struct workload_counts *counts)
{
    json_t *json = json_object();
    for (enum stage stage = 0; stage < STAGES; stage++)
        json_object_set_new(json, stage_names[stage], consume_rounds(&samples[stage], counts->has_timed_out[stage]));
    return json;
}

/* Sets the member, unless its value is unknown. */
static void set_real(json_t *json, const char *name, double value)
{
    if (isfinite(value))
        json_object_set_new(json, name, json_real(round_ms(value)));
}

static void set_count(json_t *json, const char *name, uint64_t count)
{
    json_object_set_new(json, name, json_integer((json_int_t)count));
}

static json_t *describe_row(const struct row *row, const char *fault, const char *label)
{
    return json_pack("{s:s,s:s,s:s,s:s,s:s,s:s,s:i}", "profile", row->options->profile, "system",
                     row->system->kind->name, "version", row->system->version, "tuning", row->system->tuning, "fault",
                     fault, "label", label, "rate", row->options->rate);
}

static void add_latencies(struct row *row, json_t *json)
{
    const struct row_options *options = row->options;
    if (options->floor_ms > 0)
        json_object_set_new(json, "floor", json_real(round_ms(options->floor_ms + 2 * options->fault->sync_delay_ms)));
    for (enum stage stage = 0; stage < STAGES; stage++)
        json_object_set_new(json, stage_names[stage],
                            consume_samples(&row->latencies[stage], row->counts.has_timed_out[stage]));
    if (options->fault->run != NULL) {
        json_object_set_new(json, "slowest", consume_stages(row->slowest, &row->counts));
        json_object_set_new(json, "repair", consume_stages(row->slowest_in_repair, &row->counts));
    }
    if (row->probe_syncs.n > 0)
        set_real(json, "disk_pause", report_ms(row->disk_pause_ns));
    json_object_set_new(json, "disk_probe", consume_samples(&row->probe_syncs, false));
    json_object_set_new(json, "generator_lag", consume_samples(&row->generator_lags, false));
    json_object_set_new(json, "relay_lag", consume_samples(&row->relay_lags, false));
}

static void add_counts(const struct row *row, json_t *json)
{
    set_count(json, "rounds", row->rounds);
    set_count(json, "seconds", (uint64_t)((row->duration_ns + BENCH_NS_PER_S / 2) / BENCH_NS_PER_S));
    set_count(json, "revocations", row->revocations);
    set_count(json, "incomplete", row->counts.incomplete);
    if (row->counts.failure.code != LAPSE_OK)
        json_object_set_new(json, "first_failure", json_string(row->counts.failure.message));
    if (!isnan(row->needless_elections))
        set_count(json, "needless_elections", (uint64_t)row->needless_elections);
    if (row->workload->fleet == NULL)
        return;
    const struct fleet_counts counts = fleet_collect_counts(row->workload->fleet);
    set_count(json, "rejected", row->counts.rejected);
    set_count(json, "false_successes", row->counts.false_successes);
    set_count(json, "checks", counts.checks);
    set_count(json, "wrong_denials", counts.wrong_denials);
    set_count(json, "wrong_terminations", counts.wrong_terminations);
    set_count(json, "omitted_sessions", counts.omitted_sessions);
    set_real(json, "backlog_growth", row->backlog_growth);
    if (!isnan(row->second_streams))
        set_count(json, "second_streams", (uint64_t)row->second_streams);
    if (row->points_at_victim > 0 && row->rounds > 0)
        set_count(json, "points_at_failed_node", (row->points_at_victim + row->rounds / 2) / row->rounds);
}

static void add_cpu(const struct row *row, json_t *json)
{
    static const char *const names[CPU_USERS] = {"nodes", "points", "generator", "relay", "other"};
    json_t *cpu = json_object();
    for (int i = 0; i < CPU_USERS && row->duration_ns > 0; i++)
        json_object_set_new(cpu, names[i],
                            json_real(round_ms((double)max_i64(row->cpu_ns[i], 0) / (double)row->duration_ns)));
    json_object_set_new(json, "cpu", cpu);
}

/* Adds the nodes' whole work during the rounds, divided by the number of revocations. */
static void add_cost(const struct row *row, json_t *json)
{
    const double n = (double)row->revocations;
    json_t *cost = json_object();
    set_real(cost, "entries", row->entries / n);
    set_real(cost, "syncs", row->syncs / n);
    set_real(cost, "cpu", report_ms(row->cpu_ns[CPU_NODES]) / n);
    /* A node that restarts loses its counter, so only a row without a fault has all calls. */
    if (row->options->fault->run == NULL)
        set_real(cost, "calls", row->revoke_calls / n);
    json_object_set_new(json, "cost", cost);
}

/* Appends a row for each period in which the revocations were much slower than usual. */
static void add_incidents(const struct row *row, int64_t usual_ns, json_t *rows)
{
    const struct workload *workload = row->workload;
    struct stall_item *items = workload_stage_items(workload, STAGE_ENFORCED);
    struct incident incidents[INCIDENTS_MAX];
    const size_t n = incidents_find(workload, usual_ns, incidents);
    for (const struct incident *incident = incidents; incident < incidents + n; incident++) {
        const double start_ms = report_ms(incident->from_ns - workload->start_ns);
        json_t *json = describe_row(row, "incident", "");
        struct samples samples = {0};
        for (size_t i = 0; i < incident->n; i++)
            add_latency(&samples, items[incident->first + i]);
        incidents_describe(row->monitor, incident, json);
        json_object_set_new(json, "label",
                            json_sprintf("Incident at %.1f s: %s", start_ms / 1000, result_text(json, "observation")));
        set_real(json, "start", start_ms);
        set_real(json, "end", report_ms(incident->until_ns - workload->start_ns));
        json_object_set_new(json, "enforced", consume_samples(&samples, false));
        json_array_append_new(rows, json);
    }
    free(items);
}

static void add_parts(struct parts *parts, json_t *json)
{
    struct bench_report *report = report_new("parts", NULL);
    parts_end(parts, report);
    json_object_set_new(json, "parts", report_parts_json(report));
    report_free(report);
}

lapse_result row_measure(struct workload *workload, const struct row_options *options, json_t *rows,
                         struct lapse_error *error)
{
    const struct fault *fault = options->fault;
    struct system *system = workload->bench->system;
    const bool is_running_cluster = workload->bench->options.endpoints != NULL;
    struct row row = {.options = options,
                      .workload = workload,
                      .system = system,
                      .timeline = json_array(),
                      .backlog_growth = NAN,
                      .second_streams = NAN};
    struct parts *parts = fault->run == NULL ? parts_begin(system) : NULL;
    workload->rate = options->rate;
    snprintf(row.step, sizeof row.step, "%s: round", fault->label);
    lapse_result result = fault->prepare == NULL ? lapse_ok() : fault->prepare(workload, error);
    while (row.rounds < options->rounds && lapse_is_ok(result)) {
        result = run_round(&row, error);
    }
    progress_end();
    json_t *json = describe_row(&row, fault->name, is_running_cluster ? "All revocations" : fault->label);
    json_array_append_new(rows, json);
    if (row.monitor != NULL) {
        incidents_describe(row.monitor, NULL, json);
        /* The lower quartile is the usual latency, because an incident may last for most of a short run. */
        add_incidents(&row, samples_percentile(&row.latencies[STAGE_ENFORCED], 25), rows);
        monitor_free(row.monitor);
    }
    add_latencies(&row, json);
    add_counts(&row, json);
    add_cpu(&row, json);
    /* The work of a running cluster includes that of its other users. */
    if (!is_running_cluster && row.revocations > 0)
        add_cost(&row, json);
    if (json_array_size(row.timeline) > 0)
        json_object_set(json, "timeline", row.timeline);
    json_decref(row.timeline);
    if (parts != NULL)
        add_parts(parts, json);
    if (!lapse_is_ok(result))
        json_object_set_new(json, "error", json_string(error->message));
    return result;
}
