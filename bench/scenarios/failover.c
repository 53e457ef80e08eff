/* Measures how long revocations take when a node is killed, frozen or partitioned. One round:
 *
 *   connect clients at all nodes --> revoke for 1 s --> fault --> revoke for --duration --> repair the node
 *                                                             ^ the first revocation is due at this moment
 *
 * Revocations are an open loop: each one starts when it is due, and its latency counts from then. They are sent to a
 * follower that does not fail, so the figures do not depend on a caller's timeout. Subscribers and enforcement points
 * start at all nodes, and those at the failed node must move by themselves. See revocations.h for the stages.
 *
 * failover_others.c measures a running cluster, where the user causes the faults. */
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/minmax.h"
#include "bench/harness/progress.h"
#include "bench/harness/standstill.h"
#include "bench/lapse/cluster.h"
#include "bench/lapse/partition.h"
#include "bench/lapse/parts.h"
#include "bench/scenarios/failover_others.h"
#include "bench/scenarios/revocations.h"

#define NS_PER_S 1000000000LL
#define ROUNDS 10
#define RATE 50
#define RATE_BRIEF 20
#define RATE_MAX 10000
/* Maximum rate of revocations that wait for enforcement. It keeps the waiting calls within the default of
 * limits.calls-per-principal. */
#define RATE_ENFORCED_MAX 500
#define REVOCATIONS_MAX 2000000
#define POINTS 9
#define SECONDS_AFTER_FAULT 4
#define SECONDS_RUNNING_CLUSTER 60
/* Duration of the revocations before the fault, and of the pause after the repair. */
#define CALM_MS 1000
#define CALM_BRIEF_MS 200
#define ELECTION_POLL_MS 10
/* A node spreads the opening of its points' standby connections over a period of this length per point. */
#define STANDBY_MS_PER_POINT 10

enum fault { FAULT_KILL, FAULT_FREEZE, FAULT_PARTITION, FAULT_NONE, FAULTS };

static const struct {
    const char *name, *of_follower, *of_leader;
} faults[FAULTS] = {{"kill", "follower killed", "leader killed"},
                    {"freeze", "follower frozen", "leader frozen"},
                    {"partition", "follower partitioned", "leader partitioned"},
                    {"none", "no fault", "no fault"}};

struct failover {
    struct bench *bench;
    enum fault fault;
    bool hits_leader;
    /* Duration before the fault, and the numbers of revocations in a round before and after the fault. */
    uint32_t calm_ms, n_before, n_after;
    uint32_t victim; /* The node that fails in the current round. `fault_ns` also refers to the current round. */
    int64_t fault_ns;
};

static enum fault find_fault(const char *name)
{
    enum fault fault = 0;
    while (fault < FAULTS && strcmp(faults[fault].name, name) != 0)
        fault++;
    return fault;
}

/* --- the fault ---------------------------------------------------------------------------------------------------- */

static lapse_result inject_fault(struct failover *f, struct lapse_error *error)
{
    struct system *system = f->bench->system;
    struct process *process = &system->nodes[f->victim - 1];
    lapse_result result = system_check(system, error);
    if (!lapse_is_ok(result))
        return result;
    CHECK(process->pid != 0);
    if (f->fault == FAULT_PARTITION)
        return system->kind->cut(system, f->victim, true, error);
    if (f->fault == FAULT_FREEZE)
        process_freeze(process);
    else if (f->fault == FAULT_KILL)
        /* Do not wait for the process to exit, because that wait would hide part of the failover. */
        (void)kill(process->pid, SIGKILL);
    return lapse_ok();
}

static lapse_result repair_fault(struct failover *f, struct lapse_error *error)
{
    struct system *system = f->bench->system;
    if (f->fault == FAULT_PARTITION)
        return system->kind->cut(system, f->victim, false, error);
    if (f->fault == FAULT_KILL)
        return system->kind->restart(system, f->victim, error);
    if (f->fault == FAULT_FREEZE)
        process_thaw(&system->nodes[f->victim - 1]);
    return lapse_ok();
}

/* Returns the node's Raft term, or 0 if the system does not report it. */
static double read_term(struct system *system, uint32_t node)
{
    double value = 0;
    struct lapse_error ignored;
    if (system->kind->metric == NULL || !lapse_is_ok(system->kind->metric(system, node, "elections", &value, &ignored)))
        return 0;
    return value;
}

/* Polls until a node other than the victim leads, and marks that time. */
static lapse_result await_election(struct failover *f, struct lapse_error *error)
{
    struct system *system = f->bench->system;
    uint32_t leader = f->victim;
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && leader == f->victim) {
        if (bench_interrupted())
            return lapse_fail(error, LAPSE_CANCELLED, "interrupted");
        if (bench_now_ns() - f->fault_ns > 60 * NS_PER_S)
            return lapse_fail(error, LAPSE_UNAVAILABLE, "no new leader was elected within 60 s");
        bench_pause_ms(ELECTION_POLL_MS);
        result = system->kind->leader(system, &leader, error);
    }
    if (lapse_is_ok(result))
        revocations_mark(f->bench, REPORT_ELECTION, bench_now_ns() - f->fault_ns, "new leader observed");
    return result;
}

/* --- one round ---------------------------------------------------------------------------------------------------- */

static void record_round(struct failover *f, const struct revocation_times *times)
{
    struct report *report = f->bench->report;
    const struct revocation_times *after = times + f->n_before;
    struct standstill_item *commits = mem_calloc(f->n_after, sizeof *commits);
    for (enum stage stage = 0; stage < STAGES; stage++)
        if (after->stage_ns[stage] != 0)
            revocations_sample(report, stage, "", "due at the fault", after->stage_ns[stage] - after->due_ns);
    for (uint32_t i = 0; i < f->n_before; i++)
        revocations_record(report, &times[i], "_before", "before the fault", f->fault_ns);
    for (uint32_t i = 0; i < f->n_after; i++) {
        revocations_record(report, &after[i], "_after", "after the fault", f->fault_ns);
        commits[i] = (struct standstill_item){after[i].due_ns, after[i].stage_ns[STAGE_COMMITTED]};
    }
    int64_t gap_ns = standstill_longest(commits, f->n_after, 0, INT64_MAX);
    if (gap_ns > 0)
        samples_add(report_samples(report, "gap", "longest wait without any commit"), gap_ns);
    free(commits);
}

static lapse_result revoke_around_fault(struct failover *f, struct revocations *revocations, struct lapse_error *error)
{
    bench_pause_ms(STANDBY_MS_PER_POINT * f->bench->settings.points / f->bench->system->n_nodes);
    revocations_pin(revocations, f->victim % f->bench->system->n_nodes + 1);
    revocations_start(revocations, f->n_before);
    lapse_result result = revocations_wait(revocations, error);
    if (lapse_is_ok(result))
        result = inject_fault(f, error);
    if (!lapse_is_ok(result))
        return result;
    f->fault_ns = revocations_start(revocations, f->n_after);
    if (f->fault == FAULT_KILL)
        process_kill(&f->bench->system->nodes[f->victim - 1]);
    if (f->hits_leader)
        result = await_election(f, error);
    if (lapse_is_ok(result))
        result = revocations_wait(revocations, error);
    record_round(f, revocations_finish(revocations));
    if (f->fault != FAULT_NONE && f->bench->settings.points > 0)
        report_value(f->bench->report, "points_at_victim", "enforcement points at the failed node", "",
                     revocations_points_at(revocations, f->victim));
    return result;
}

static lapse_result run_round(struct failover *f, struct lapse_error *error)
{
    struct system *system = f->bench->system;
    struct revocations *revocations = NULL;
    uint32_t leader = 0;
    double term = 0;
    lapse_result result = revocations_open(f->bench, f->n_before + f->n_after, &revocations, error);
    if (lapse_is_ok(result))
        result = system->kind->leader(system, &leader, error);
    if (lapse_is_ok(result)) {
        term = read_term(system, leader);
        f->victim = f->hits_leader ? leader : leader % system->n_nodes + 1;
        result = revoke_around_fault(f, revocations, error);
    }
    revocations_close(revocations);
    if (lapse_is_ok(result))
        result = repair_fault(f, error);
    if (lapse_is_ok(result)) {
        bench_pause_ms(f->calm_ms);
        result = system->kind->leader(system, &leader, error);
    }
    if (lapse_is_ok(result) && term > 0)
        report_count(f->bench->report, "needless_elections", "elections that the fault did not require",
                     (uint64_t)max_i64((int64_t)(read_term(system, leader) - term) - f->hits_leader, 0));
    return result;
}

/* --- all rounds --------------------------------------------------------------------------------------------------- */

/* Waits until Lapse's followers detect a silent leader as quickly as in a cluster that has run for a long time. */
static void await_settled(const struct failover *f)
{
    const struct bench *bench = f->bench;
    if (bench->settings.brief || bench->kind != &kind_lapse || f->fault == FAULT_KILL || f->fault == FAULT_NONE)
        return;
    for (int64_t s; (s = (bench_now_ns() - bench->started_ns) / NS_PER_S) < CLUSTER_SETTLE_S && !bench_interrupted();) {
        progress("failover: warming up the cluster, seconds", (uint64_t)s, CLUSTER_SETTLE_S);
        bench_pause_ms(1000);
    }
}

/* Counts the failover hints that the nodes have sent on standby connections. In a run without a fault, every hint was a
 * false alarm. */
static lapse_result count_needless_moves(struct bench *bench, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t node = 1; node <= bench->system->n_nodes && lapse_is_ok(result); node++) {
        double hints = 0;
        result = bench->system->kind->metric(bench->system, node, "hints", &hints, error);
        report_count(bench->report, "needless_moves", "failover hints without a fault", (uint64_t)hints);
    }
    return result;
}

static lapse_result run_rounds(struct bench *bench, struct lapse_error *error)
{
    const struct bench_settings *settings = &bench->settings;
    struct failover f = {.bench = bench, .fault = find_fault(settings->fault)};
    f.hits_leader = f.fault != FAULT_NONE && strcmp(settings->victim, "leader") == 0;
    f.calm_ms = settings->brief ? CALM_BRIEF_MS : CALM_MS;
    f.n_before = (settings->rate * f.calm_ms + 999) / 1000;
    f.n_after = settings->rate * settings->seconds;
    report_setting_text(bench->report, "fault", settings->fault);
    if (f.fault != FAULT_NONE)
        report_setting_text(bench->report, "victim", settings->victim);
    revocations_mark(bench, f.fault == FAULT_NONE ? REPORT_OTHER : REPORT_FAULT, 0,
                     f.hits_leader ? faults[f.fault].of_leader : faults[f.fault].of_follower);
    await_settled(&f);
    lapse_result result = lapse_ok();
    int64_t began_ns = bench_now_ns();
    for (uint32_t done = 0; done < settings->rounds && lapse_is_ok(result);) {
        progress("failover: rounds", done, settings->rounds);
        result = bench_interrupted() ? lapse_fail(error, LAPSE_CANCELLED, "interrupted") : run_round(&f, error);
        done += lapse_is_ok(result);
        report_setting(bench->report, "rounds", done);
        int64_t now_ns = bench_now_ns();
        if (done > 0 && bench->deadline_ns != 0 && now_ns + (now_ns - began_ns) / done > bench->deadline_ns)
            break;
    }
    if (lapse_is_ok(result) && f.fault == FAULT_NONE && bench->kind == &kind_lapse)
        result = count_needless_moves(bench, error);
    return result;
}

static lapse_result run_failover(struct bench *bench, struct lapse_error *error)
{
    const struct bench_settings *settings = &bench->settings;
    report_setting(bench->report, "rate", settings->rate);
    report_setting(bench->report, "seconds", settings->seconds);
    report_setting_text(bench->report, "wait", settings->wait);
    if (settings->points > 0)
        report_setting(bench->report, "points", settings->points);
    if (settings->lease > 0)
        report_setting(bench->report, "lease", settings->lease);
    struct parts *parts = parts_begin(bench->system);
    lapse_result result =
        bench->options.endpoints != NULL ? failover_others_run(bench, error) : run_rounds(bench, error);
    parts_end(parts, bench->report);
    double late = report_value_of(bench->report, "permits_after_enforced");
    if (lapse_is_ok(result) && late > 0)
        return lapse_fail(error, LAPSE_INTERNAL,
                          "%.0f revocations were reported as enforced although access was still allowed afterwards, "
                          "which violates guarantee G5: please report this",
                          late);
    return result;
}

/* --- settings ----------------------------------------------------------------------------------------------------- */

static lapse_result check_enforcement(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    if (settings->wait == NULL)
        settings->wait = bench->kind == &kind_lapse ? "enforced" : "committed";
    if (strcmp(settings->wait, "received") == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--until must be committed or enforced for this scenario, not received");
    if (strcmp(settings->wait, "committed") == 0)
        return settings->points == 0 && settings->lease == 0
                   ? lapse_ok()
                   : lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--points and --lease require --until enforced");
    if (settings->points == 0)
        settings->points = POINTS;
    if (settings->points < settings->nodes || settings->points > CLUSTER_POINTS_EACH)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--points must be from %u (one for each node) to %u for this scenario, not %u",
                          settings->nodes, CLUSTER_POINTS_EACH, settings->points);
    return lapse_ok();
}

static lapse_result check_load(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    bool is_running = bench->options.endpoints != NULL;
    uint32_t rate_max = settings->points > 0 ? RATE_ENFORCED_MAX : RATE_MAX;
    if (bench->kind->rate_max != 0)
        rate_max = bench->kind->rate_max;
    if (settings->rounds == 0)
        settings->rounds = settings->brief || is_running ? 1 : ROUNDS;
    if (settings->rate == 0)
        settings->rate = (uint32_t)min_i64(settings->brief ? RATE_BRIEF : RATE, rate_max);
    if (settings->seconds == 0)
        settings->seconds = settings->brief ? 1 : is_running ? SECONDS_RUNNING_CLUSTER : SECONDS_AFTER_FAULT;
    if (settings->rate > rate_max)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--rate must be at most %u for %s with --until %s, not %u",
                          rate_max, bench->kind->name, settings->wait, settings->rate);
    if ((uint64_t)settings->rate * (settings->seconds + 1) * settings->rounds > REVOCATIONS_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the run would exceed the limit of %u revocations: lower --rate, --duration or --rounds",
                          REVOCATIONS_MAX);
    return lapse_ok();
}

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    settings->fault = settings->fault != NULL ? settings->fault : "kill";
    enum fault fault = find_fault(settings->fault);
    if (fault == FAULTS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--fault must be kill, freeze, partition or none for this scenario, not %s", settings->fault);
    if (fault == FAULT_NONE && settings->victim != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--victim has no effect with --fault none");
    if (fault == FAULT_PARTITION && (bench->kind->can & SYSTEM_CAN_PARTITION) == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot partition %s: use --fault freeze", bench->kind->name);
    settings->victim = settings->victim != NULL ? settings->victim : "leader";
    lapse_result result = check_enforcement(bench, error);
    if (lapse_is_ok(result))
        result = check_load(bench, error);
    /* The process must enter its network namespace before it has other threads. */
    return lapse_is_ok(result) && fault == FAULT_PARTITION ? partition_isolate(error) : result;
}

const struct scenario scenario_failover = {
    .name = "failover",
    .summary = "kills, freezes or partitions a node, and times each stage of a revocation from commit to enforcement",
    .flags = "--rounds --rate --duration --fault --victim --until --points --lease --plots",
    .endpoint_flags = "--rate --duration --until --points --lease --metrics --plots",
    .needs = NEEDS_FAIL_OVER | NEEDS_THREE_NODES,
    .check = validate_settings,
    .run = run_failover,
};
