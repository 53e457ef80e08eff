#include "bench/profiles/verdict.h"

#include <math.h>

#include "base/check.h"
#include "bench/report/result.h"

/* The generator and the relay each have one thread. A thread is saturated when it uses this share of a core. */
#define THREAD_SATURATED 0.8
/* A lag of the benchmark matters if its p99 exceeds both this time and this share of the measured p99. */
#define LAG_MS_MIN 5.0
#define LAG_SHARE 0.1
/* At this mean usage, the machine is saturated for part of a row. A consumer with COMPETITOR_SHARE of all cores then
 * deprives the nodes of CPU time. */
#define MACHINE_SATURATED 0.7
#define COMPETITOR_SHARE 0.25
/* At this mean usage, the machine is overloaded, whichever processes use it. */
#define MACHINE_OVERLOADED 0.9
/* A sync of the disk probe is a pause if it lasts this long, and this multiple of the probe's median. */
#define DISK_PAUSE_MS_MIN 20.0
#define DISK_PAUSE_FACTOR 10.0
/* A step of the capacity curve is saturated if its p99 exceeds this time, or if the backlog of unrecorded session
 * reports grows by more than this share of the reports. */
#define SATURATED_MS 1000.0
#define SATURATED_BACKLOG_GROWTH 0.05

static const char *const verdict_names[] = {"pass", "error", "fail", "inconclusive"};

/* --- One row ------------------------------------------------------------------------------------------------------ */

static double sum_busy_cores(const json_t *row)
{
    const char *name;
    const json_t *cores;
    double sum = 0;
    json_object_foreach (result_get(row, "cpu"), name, cores)
        sum += json_number_value(cores);
    return sum;
}

/* Returns why the row does not show the limits of the system under test, or NULL. */
static const char *find_bottleneck(const json_t *row, long cores)
{
    const double generator = result_number(row, "cpu.generator"), relay = result_number(row, "cpu.relay");
    const double other = result_number(row, "cpu.other");
    const double p99 = result_number(row, result_get(row, "enforced") != NULL ? "enforced.p99" : "first.p99");
    const double lag_ms_max = fmax(LAG_MS_MIN, LAG_SHARE * p99);
    if (result_number(row, "omitted_sessions") > 0)
        return "the benchmark ran out of file descriptors";
    if (generator >= THREAD_SATURATED || result_number(row, "generator_lag.p99") > lag_ms_max)
        return "the generator sent revocations late";
    if (relay >= THREAD_SATURATED || result_number(row, "relay_lag.p99") > lag_ms_max)
        return "the relay forwarded data late";
    if (sum_busy_cores(row) < MACHINE_SATURATED * (double)cores)
        return NULL;
    if (other >= COMPETITOR_SHARE * (double)cores)
        return "other processes competed for the CPU";
    return generator + relay >= COMPETITOR_SHARE * (double)cores ? "the benchmark competed for the CPU" : NULL;
}

static bool has_disk_pause(const json_t *row)
{
    return result_number(row, "disk_probe.max") >=
           fmax(DISK_PAUSE_MS_MIN, DISK_PAUSE_FACTOR * result_number(row, "disk_probe.p50"));
}

static void check_count(json_t *reasons, double count, double limit, const char *what)
{
    char number[RESULT_TEXT_SIZE];
    if (count > limit)
        json_array_append_new(reasons, json_sprintf("%s %s", result_format_count(count, number), what));
}

static void check_counts(const json_t *row, const struct bench_targets *targets, json_t *reasons)
{
    /* Beyond its capacity, a cluster may reject new requests. */
    const double excused = result_is(row, "profile", "capacity") ? result_number(row, "rejected") : 0;
    check_count(reasons, result_number(row, "false_successes"), 0, "revocations returned ENFORCED while access lasted");
    check_count(reasons, result_number(row, "incomplete") - excused, 0, "revocations did not return ENFORCED");
    check_count(reasons, result_number(row, "wrong_denials"), targets->denials, "wrong denials");
    check_count(reasons, result_number(row, "wrong_terminations"), targets->terminations,
                "wrongly terminated sessions");
}

static void check_latency(json_t *row, const char *statistic, const char *what, double ms, double above_floor_ms,
                          json_t *reasons)
{
    char measured[RESULT_TEXT_SIZE], target[RESULT_TEXT_SIZE];
    const double target_ms = result_number(row, "floor") + above_floor_ms;
    json_object_set_new(json_object_get(row, "targets"), statistic, json_real(target_ms));
    if (ms > target_ms)
        json_array_append_new(reasons,
                              json_sprintf("%s is %s ms, above the target of %s ms", what,
                                           result_format_ms(ms, measured), result_format_ms(target_ms, target)));
}

static void check_latencies(json_t *row, const struct fault *fault, const struct bench_targets *targets,
                            json_t *reasons)
{
    json_object_set_new(row, "targets", json_object());
    if (fault->target == TARGET_NO_FAULT) {
        check_latency(row, "p50", "p50", result_number(row, "enforced.p50"), targets->p50_ms, reasons);
        check_latency(row, "p99", "p99", result_number(row, "enforced.p99"), targets->p99_ms, reasons);
        return;
    }
    const uint32_t given_ms = fault->target == TARGET_KILL ? targets->kill_ms : targets->freeze_ms;
    check_latency(row, "median", "the median of the slowest revocations", result_number(row, "slowest.enforced.median"),
                  given_ms != 0 ? given_ms : fault->margin_ms, reasons);
}

/* Checks an absolute target of a running cluster. Returns true if the target was missed by more than the generator's
 * own lag. */
static bool check_absolute_latency(json_t *row, const char *statistic, double target_ms, json_t *reasons)
{
    const double ms = result_number(result_get(row, "enforced"), statistic);
    if (result_get(row, "targets") == NULL)
        json_object_set_new(row, "targets", json_object());
    check_latency(row, statistic, statistic, ms, target_ms, reasons); /* The row has no floor. */
    return ms - result_number(result_get(row, "generator_lag"), statistic) > target_ms;
}

static bool is_saturated(const json_t *row)
{
    return result_number(row, "incomplete") > 0 || result_number(row, "enforced.p99") > SATURATED_MS ||
           result_number(row, "backlog_growth") > SATURATED_BACKLOG_GROWTH;
}

void verdict_judge_row(json_t *row, const struct fault *fault, const struct bench_targets *targets, long cores)
{
    const char *bottleneck = find_bottleneck(row, cores);
    const bool has_error = result_get(row, "error") != NULL;
    if (bottleneck != NULL)
        json_object_set_new(row, "bottleneck", json_string(bottleneck));
    if (has_disk_pause(row))
        json_object_set_new(row, "disturbed", json_true());
    if (!has_error && !result_is(row, "system", "lapse"))
        return;
    json_t *reasons = json_array();
    check_counts(row, targets, reasons);
    enum verdict verdict = json_array_size(reasons) > 0 ? VERDICT_FAIL : VERDICT_PASS;
    if (fault != NULL && fault->target != TARGET_NONE)
        check_latencies(row, fault, targets, reasons);
    if (result_is(row, "profile", RESULT_RUNNING_CLUSTER)) {
        if (targets->has_p50 && check_absolute_latency(row, "p50", targets->p50_ms, reasons))
            verdict = VERDICT_FAIL;
        if (targets->has_p99 && check_absolute_latency(row, "p99", targets->p99_ms, reasons))
            verdict = VERDICT_FAIL;
    }
    /* Without its sessions, a revocation could not be verified. */
    if (verdict == VERDICT_PASS && (json_array_size(reasons) > 0 || result_number(row, "omitted_sessions") > 0))
        verdict = bottleneck != NULL ? VERDICT_INCONCLUSIVE : VERDICT_FAIL;
    if (result_is(row, "profile", "capacity"))
        json_object_set_new(row, "saturated", json_boolean(is_saturated(row)));
    json_object_set_new(row, "result", json_string(verdict_names[has_error ? VERDICT_ERROR : verdict]));
    json_object_set_new(row, "reasons", reasons);
}

/* --- The whole report --------------------------------------------------------------------------------------------- */

struct totals {
    unsigned judged, with_targets, by_verdict[ARRAY_LEN(verdict_names)];
    double revocations, unenforced, checks, wrong_denials, wrong_terminations;
    const json_t *baseline; /* The first row of Lapse, which has no fault unless --faults omits "none". */
    const json_t *slowest;  /* The fault or incident of the baseline's profile with the highest maximum. */
};

static void add_row(struct totals *totals, const json_t *row)
{
    for (size_t i = 0; i < ARRAY_LEN(verdict_names); i++) {
        totals->by_verdict[i] += result_is(row, "result", verdict_names[i]);
        totals->judged += result_is(row, "result", verdict_names[i]);
    }
    if (!result_is(row, "system", "lapse"))
        return;
    totals->with_targets += result_get(row, "targets") != NULL;
    totals->revocations += result_number(row, "revocations");
    totals->unenforced += result_number(row, "incomplete") + result_number(row, "false_successes");
    totals->checks += result_number(row, "checks");
    totals->wrong_denials += result_number(row, "wrong_denials");
    totals->wrong_terminations += result_number(row, "wrong_terminations");
    if (totals->baseline == NULL && result_get(row, "enforced") != NULL)
        totals->baseline = row;
    if (!result_is(row, "fault", "none") && result_is(row, "profile", result_text(totals->baseline, "profile")) &&
        (result_get(row, "targets") != NULL || result_is(row, "fault", "incident")) &&
        result_number(row, "enforced.max") > result_number(totals->slowest, "enforced.max"))
        totals->slowest = row;
}

static json_t *describe_verdict(const struct totals *totals, enum verdict verdict, size_t n_errors)
{
    const unsigned *n = totals->by_verdict;
    if (verdict == VERDICT_FAIL)
        return json_sprintf("Lapse missed a target in %u of %u rows.", n[VERDICT_FAIL], totals->judged);
    if (verdict == VERDICT_ERROR)
        return json_sprintf("The report is incomplete, because %zu of its steps failed.", n_errors);
    if (verdict == VERDICT_INCONCLUSIVE)
        return json_sprintf("Lapse passed %u of %u rows, and the rest is inconclusive, because the benchmark or the "
                            "machine was the bottleneck.",
                            n[VERDICT_PASS], totals->judged);
    return totals->judged == 0 ? json_string("Lapse was not measured, so no target applies.")
                               : json_sprintf("Lapse passed %u of %u rows.", n[verdict], totals->judged);
}

static json_t *describe_latency(const struct totals *totals)
{
    char p50[RESULT_TEXT_SIZE], other[RESULT_TEXT_SIZE], floor_text[2 * RESULT_TEXT_SIZE] = "";
    const json_t *row = totals->baseline;
    if (result_get(row, "floor") != NULL)
        snprintf(floor_text, sizeof floor_text, ", against a floor of %s ms",
                 result_format_ms(result_number(row, "floor"), other));
    result_format_ms(result_number(row, "enforced.p50"), p50);
    if (totals->slowest == NULL)
        return json_sprintf("A revocation was enforced after a median of %s ms%s.", p50, floor_text);
    result_format_ms(result_number(totals->slowest, "enforced.max"), other);
    return json_sprintf("A revocation was enforced after a median of %s ms%s, and after at most %s ms during the "
                        "faults that have a target (%s).",
                        p50, floor_text, other, result_text(totals->slowest, "label"));
}

/* Describes the latency of a running cluster. Only the cluster's own reports can show that a node has failed. */
static void describe_running_cluster(const struct totals *totals, json_t *summary)
{
    const json_t *row = totals->baseline;
    char text[3][RESULT_TEXT_SIZE];
    json_array_append_new(
        summary, json_sprintf("A revocation was enforced after a median of %s ms, a p99 of %s ms, and at most %s ms.",
                              result_format_ms(result_number(row, "enforced.p50"), text[0]),
                              result_format_ms(result_number(row, "enforced.p99"), text[1]),
                              result_format_ms(result_number(row, "enforced.max"), text[2])));
    json_array_append_new(summary, json_sprintf("Cluster status during the run: %s.", result_text(row, "observation")));
    if (totals->slowest != NULL)
        json_array_append_new(summary, json_sprintf("The slowest incident started at %.1f s (%s).",
                                                    result_number(totals->slowest, "start") / 1000,
                                                    result_text(totals->slowest, "observation")));
}

/* Returns the evidence that the machine was overloaded during a row, or NULL. The capacity curve does so on purpose. */
static const char *find_overload(const json_t *row, double cores)
{
    if (result_is(row, "profile", "capacity"))
        return NULL;
    if (result_get(row, "bottleneck") != NULL && result_number(row, "omitted_sessions") == 0)
        return result_text(row, "bottleneck");
    return sum_busy_cores(row) > MACHINE_OVERLOADED * cores ? "all CPU cores were busy" : NULL;
}

/* Adds a sentence for each circumstance that limits the meaning of the verdict. */
static void describe_limits(const json_t *result, const struct totals *totals, json_t *summary)
{
    const char *file_system = result_text(result, "machine.file_system"), *first_overload = NULL;
    const json_t *row;
    unsigned overloaded = 0, disturbed = 0;
    if (totals->with_targets < totals->judged)
        json_array_append_new(summary, totals->with_targets == 0
                                           ? json_string("No latency target applied, so only correctness was judged.")
                                           : json_sprintf("No latency target applied to %u of the rows.",
                                                          totals->judged - totals->with_targets));
    RESULT_FOREACH (result, "rows", row) {
        const char *overload = find_overload(row, result_number(result, "machine.cores"));
        if (overload != NULL && overloaded++ == 0)
            first_overload = overload;
        disturbed += json_is_true(result_get(row, "disturbed"));
    }
    if (overloaded > 0)
        json_array_append_new(
            summary, json_sprintf("The machine was overloaded during %u %s (%s), so those latencies may be too high.",
                                  overloaded, overloaded == 1 ? "row" : "rows", first_overload));
    if (disturbed > 0)
        json_array_append_new(
            summary, json_sprintf("A pause of the disk disturbed %u %s.", disturbed, disturbed == 1 ? "row" : "rows"));
    if (report_is_in_memory(file_system) && !result_is_running_cluster(result))
        json_array_append_new(summary, json_sprintf(REPORT_IN_MEMORY_FORMAT, file_system));
}

static json_t *describe_counts(const struct totals *totals)
{
    char text[5][RESULT_TEXT_SIZE];
    return json_sprintf(
        "In the whole run, %s of %s revocations were not enforced, %s of %s checks were wrongly denied, and "
        "%s sessions were wrongly terminated.",
        result_format_count(totals->unenforced, text[0]), result_format_count(totals->revocations, text[1]),
        result_format_count(totals->wrong_denials, text[2]), result_format_count(totals->checks, text[3]),
        result_format_count(totals->wrong_terminations, text[4]));
}

enum verdict verdict_conclude(json_t *result)
{
    const size_t n_errors = json_array_size(result_get(result, "errors"));
    struct totals totals = {0};
    const json_t *rows = result_get(result, "rows");
    for (size_t i = 0; i < json_array_size(rows); i++)
        add_row(&totals, json_array_get(rows, i));
    /* A missed target is certain even if another step has failed. */
    const enum verdict verdict = totals.by_verdict[VERDICT_FAIL] > 0           ? VERDICT_FAIL
                                 : n_errors > 0                                ? VERDICT_ERROR
                                 : totals.by_verdict[VERDICT_INCONCLUSIVE] > 0 ? VERDICT_INCONCLUSIVE
                                                                               : VERDICT_PASS;
    json_t *summary = json_pack("[o]", describe_verdict(&totals, verdict, n_errors));
    describe_limits(result, &totals, summary);
    if (totals.baseline != NULL) {
        if (result_is(totals.baseline, "profile", RESULT_RUNNING_CLUSTER))
            describe_running_cluster(&totals, summary);
        else
            json_array_append_new(summary, describe_latency(&totals));
        json_array_append_new(summary, describe_counts(&totals));
    }
    json_object_set_new(result, "verdict",
                        json_pack("{s:s,s:o}", "result", verdict_names[verdict], "summary", summary));
    return verdict;
}
