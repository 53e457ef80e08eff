/* Starts a system and runs a scenario on it. */
#include "bench/scenarios/scenario.h"

#include "bench/harness/progress.h"

/* Maximum time until a node's exit is detected. */
#define DEATH_NS 1000000000

lapse_result bench_start_system(struct bench *bench, struct lapse_error *error)
{
    const struct system_kind *kind = bench->kind;
    if (!kind->is_installed())
        return lapse_fail(error, LAPSE_NOT_FOUND, "%s is not installed: install %s", kind->name, kind->package);
    progress("starting nodes", 0, 0);
    lapse_result result = kind->start(&bench->options, &bench->system, error);
    progress_end();
    return result;
}

void bench_stop_system(struct bench *bench)
{
    if (bench->system != NULL)
        bench->system->kind->stop(bench->system);
    bench->system = NULL;
}

/* Returns whether a node has died, which explains a failure better than the error of the affected call. It waits
 * briefly, because a node's connections close just before its process can be reaped. */
static bool has_died(struct bench *bench, struct lapse_error *death)
{
    for (int64_t until_ns = bench_now_ns() + DEATH_NS; bench_now_ns() < until_ns; uv_sleep(10))
        if (!lapse_is_ok(system_check(bench->system, death)))
            return true;
    return false;
}

/* Adds a note if the cluster's limits affected the run, so that the figures are not mistaken for its capacity. */
static void note_limits(struct bench_report *report, const struct system *system)
{
    const struct system_limited *limited = system == NULL ? &(struct system_limited){0} : &system->limited;
    if (limited->waited > 0)
        report_note(report,
                    "the result reflects a rate limit, not the cluster's capacity: %llu writes were throttled for %.0f "
                    "ms on average (limits.writes-per-second, per principal)",
                    (unsigned long long)limited->waited, (double)limited->waited_ms / (double)limited->waited);
    if (limited->refused > 0)
        report_note(report,
                    "the result reflects a configured limit, not the cluster's capacity: %llu calls were rejected, the "
                    "first with: %s",
                    (unsigned long long)limited->refused, limited->refusal);
}

lapse_result bench_run_scenario(struct bench *bench, const struct scenario *scenario, struct lapse_error *error)
{
    struct lapse_error death;
    bench->report = report_new(scenario->name, bench->system);
    if (bench->system != NULL) { /* `floor` forks, so it must run without other threads. */
        bench->writers = bench_loop_start("writers");
        bench->watchers = bench_loop_start("watchers");
    }
    lapse_result result = scenario->run(bench, error);
    progress_end();
    bench_loop_stop(bench->writers);
    bench_loop_stop(bench->watchers);
    note_limits(bench->report, bench->system);
    if (!lapse_is_ok(result) && result.code != LAPSE_CANCELLED && bench->system != NULL && has_died(bench, &death))
        *error = death;
    if (!lapse_is_ok(result))
        report_partial(bench->report, error->message);
    return result;
}
