/* The user causes the faults, at times that the benchmark does not know. It therefore revokes at a fixed rate, polls
 * for the leader, and finds the incidents afterwards: the periods in which revocations were much slower than usual. */
#include "bench/scenarios/failover_others.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "base/minmax.h"
#include "bench/harness/progress.h"
#include "bench/harness/standstill.h"
#include "bench/scenarios/revocations.h"

#define NS_PER_S 1000000000LL
/* A revocation counts as slow if it takes this many times the usual latency, and also longer than the pauses of a busy
 * disk. */
#define SLOW_FACTOR 4
#define SLOW_NS_MIN (50 * 1000000LL)
#define LEADER_POLL_MS 100
/* Maximum number of notes about leaders, and about incidents. */
#define NOTES_MAX 20

static void observe_leaders(struct bench *bench, int64_t begin_ns)
{
    struct system *system = bench->system;
    uint32_t previous = 0, leader = 0, changes = 0;
    /* Ignore a failure to find the leader: the revocations then fail too, and record the outage. */
    struct lapse_error ignored;
    while (bench_now_ns() < begin_ns + bench->settings.seconds * NS_PER_S && !bench_interrupted()) {
        progress("failover: seconds", (uint64_t)((bench_now_ns() - begin_ns) / NS_PER_S), bench->settings.seconds);
        if (lapse_is_ok(system->kind->leader(system, &leader, &ignored)) && leader != previous) {
            int64_t at_ns = bench_now_ns() - begin_ns;
            char what[40];
            (void)snprintf(what, sizeof what, "endpoint %u is the leader", leader);
            if (previous != 0) {
                revocations_mark(bench, REPORT_ELECTION, at_ns, what);
                changes++;
            }
            if (changes < NOTES_MAX)
                report_note(bench->report, "%.1f s: %s", (double)at_ns / NS_PER_S, what);
            previous = leader;
        }
        bench_pause_ms(LEADER_POLL_MS);
    }
    report_count(bench->report, "leader_changes", "observed changes of the leader", changes);
}

static void record_incident(struct bench *bench, const struct revocation_times *times, size_t n, int64_t begin_ns)
{
    int64_t longest_ns = 0;
    for (enum stage stage = 0; stage < STAGES; stage++) {
        int64_t slowest_ns = 0;
        for (size_t i = 0; i < n; i++)
            slowest_ns = max_i64(slowest_ns, times[i].stage_ns[stage] - times[i].due_ns);
        if (slowest_ns > 0)
            revocations_sample(bench->report, stage, "_incident", "slowest of an incident", slowest_ns);
        longest_ns = max_i64(longest_ns, slowest_ns);
    }
    revocations_mark(bench, REPORT_FAULT, times->due_ns - begin_ns, "incident");
    report_count(bench->report, "incidents", "incidents: periods of slow revocations", 1);
    if (report_value_of(bench->report, "incidents") <= NOTES_MAX)
        report_note(bench->report, "%.1f s: an incident affected %zu revocations, of which the slowest took %.0f ms",
                    (double)(times->due_ns - begin_ns) / NS_PER_S, n, (double)longest_ns / 1e6);
}

static void record_all(struct bench *bench, const struct revocation_times *times, uint32_t n, int64_t begin_ns)
{
    struct standstill_item *items = mem_calloc(n, sizeof *items);
    struct samples latencies = {0};
    for (uint32_t i = 0; i < n; i++) {
        revocations_record(bench->report, &times[i], "", "all revocations", begin_ns);
        items[i].due_ns = times[i].due_ns;
        for (enum stage stage = 0; stage < STAGES; stage++)
            items[i].done_ns = max_i64(items[i].done_ns, times[i].stage_ns[stage]);
        if (items[i].done_ns != 0)
            samples_add(&latencies, items[i].done_ns - items[i].due_ns);
    }
    /* The lower quartile stands for the usual latency, because an incident may last for most of a short run. */
    int64_t slow_ns = max_i64(SLOW_FACTOR * samples_percentile(&latencies, 25), SLOW_NS_MIN);
    report_count(bench->report, "incidents", "incidents: periods of slow revocations", 0);
    for (size_t first = 0, count; (count = standstill_next_incident(items, n, slow_ns, &first)) > 0; first += count)
        record_incident(bench, &times[first], count, begin_ns);
    samples_free(&latencies);
    free(items);
}

lapse_result failover_others_run(struct bench *bench, struct lapse_error *error)
{
    const struct bench_settings *settings = &bench->settings;
    struct revocations *revocations = NULL;
    uint32_t n = settings->rate * settings->seconds;
    lapse_result result = revocations_open(bench, n, &revocations, error);
    if (lapse_is_ok(result)) {
        progress_end();
        fprintf(stderr,
                "lapse-bench: measuring %u revocations per second for %u s from now on: you can now kill, freeze or "
                "partition nodes\n",
                settings->rate, settings->seconds);
        int64_t begin_ns = revocations_start(revocations, n);
        observe_leaders(bench, begin_ns);
        result = revocations_wait(revocations, error);
        record_all(bench, revocations_finish(revocations), n, begin_ns);
    }
    revocations_close(revocations);
    return result;
}
