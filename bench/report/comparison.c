#include "bench/report/comparison.h"

#include <math.h>

#include "base/check.h"
#include "bench/harness/loop.h"
#include "bench/report/report_internal.h"
#include "bench/report/result.h"

/* A row without a fault has only one round, so its spread is that of this number of periods. */
#define PERIODS 5

/* --- Latencies ---------------------------------------------------------------------------------------------------- */

static const struct statistic {
    const char *title, *member;
    double percent;
    bool has_fault;
} statistics[] = {{"p50", "p50", 50, false}, {"p99", "p99", 99, false}, {"Slowest, median", "median", 100, true}};

/* One statistic of a row, and its range over `n` rounds or periods. */
struct figure {
    bool is_known;
    double ms, min_ms, max_ms;
    unsigned n;
};

/* Extends the figure's range by the percentile of one round or period, and frees the samples. */
static void extend_range(struct figure *figure, struct samples *samples, double percent)
{
    if (samples->n > 0) {
        const double ms = report_ms(samples_percentile(samples, percent));
        figure->min_ms = fmin(figure->min_ms, ms);
        figure->max_ms = fmax(figure->max_ms, ms);
        figure->n++;
    }
    samples_free(samples);
}

/* Adds one element of a row's timeline. Of a fault, only the revocations in flight before its repair count. */
static void add_round(struct figure *figure, const json_t *round, double rate, const struct statistic *statistic)
{
    const json_t *latencies = result_get(round, "latencies");
    const size_t n = json_array_size(latencies), periods = statistic->has_fault ? 1 : PERIODS;
    const double start_ms = result_number(round, "start"), repair_ms = result_number(round, "repair");
    for (size_t period = 0; period < periods; period++) {
        struct samples samples = {0};
        for (size_t i = n * period / periods; i < n * (period + 1) / periods; i++) {
            const json_t *latency = json_array_get(latencies, i);
            const double ms = json_number_value(latency), due_ms = start_ms + (double)i * 1000 / rate;
            if (json_is_number(latency) && (!statistic->has_fault || (due_ms + ms >= 0 && due_ms < repair_ms)))
                samples_add(&samples, llround(ms * BENCH_NS_PER_MS));
        }
        extend_range(figure, &samples, statistic->percent);
    }
}

static struct figure compute_figure(const json_t *row, const struct statistic *statistic)
{
    const json_t *stages = statistic->has_fault ? result_get(row, "slowest") : row, *round;
    const json_t *value = result_get(result_get(stages, result_main_stage(row)), statistic->member);
    struct figure figure = {value != NULL, json_number_value(value), INFINITY, -INFINITY};
    RESULT_FOREACH (row, "timeline", round)
        add_round(&figure, round, result_number(row, "rate"), statistic);
    return figure;
}

static json_t *describe_figure(struct figure figure)
{
    char text[3][RESULT_TEXT_SIZE];
    result_format_ms(figure.ms, text[0]);
    if (!figure.is_known || figure.n < 2)
        return json_string(figure.is_known ? text[0] : "-");
    return json_sprintf("%s (%s to %s, n=%u)", text[0], result_format_ms(figure.min_ms, text[1]),
                        result_format_ms(figure.max_ms, text[2]), figure.n);
}

static json_t *describe_change(struct figure before, struct figure after)
{
    char text[RESULT_TEXT_SIZE];
    if (!before.is_known || !after.is_known)
        return json_string("-");
    const char *remark = before.n < 2 || after.n < 2    ? "spread unknown"
                         : after.min_ms > before.max_ms ? "slower"
                         : after.max_ms < before.min_ms ? "faster"
                                                        : "ranges overlap";
    return json_sprintf("%c%s, %s", after.ms < before.ms ? '-' : '+',
                        result_format_ms(fabs(after.ms - before.ms), text), remark);
}

static const char *describe_result(const json_t *row)
{
    return result_get(row, "result") != NULL ? result_text(row, "result") : "-";
}

/* Returns the row of `result` that measures the same as `wanted`, or NULL. */
static const json_t *find_row(const json_t *result, const json_t *wanted)
{
    static const char *const keys[] = {"profile", "system", "tuning", "fault"};
    const json_t *row;
    RESULT_FOREACH (result, "rows", row) {
        bool is_same =
            !result_is(row, "profile", "capacity") || result_number(row, "rate") == result_number(wanted, "rate");
        for (size_t i = 0; i < ARRAY_LEN(keys); i++)
            is_same &= result_is(row, keys[i], result_text(wanted, keys[i]));
        if (is_same)
            break;
    }
    return row;
}

static json_t *describe_row(const json_t *row)
{
    if (result_is(row, "profile", "capacity"))
        return json_sprintf("%.0f per second", result_number(row, "rate"));
    return json_string(result_text(row, "label"));
}

/* Adds the lines of a pair of rows, one of which may be NULL. The incidents of two runs are unrelated. */
static void add_latencies(json_t *table, const json_t *old_row, const json_t *new_row)
{
    const json_t *row = new_row != NULL ? new_row : old_row;
    char system[RESULT_TEXT_SIZE];
    for (const struct statistic *statistic = statistics; statistic < statistics + ARRAY_LEN(statistics); statistic++) {
        if (statistic->has_fault == result_is(row, "fault", "none") || result_is(row, "fault", "incident"))
            continue;
        const struct figure before = compute_figure(old_row, statistic), after = compute_figure(new_row, statistic);
        json_array_append_new(table, json_pack("[s,o,s,o,o,o,s++]", result_format_system(row, system),
                                               describe_row(row), statistic->title, describe_figure(before),
                                               describe_figure(after), describe_change(before, after),
                                               describe_result(old_row), " / ", describe_result(new_row)));
    }
}

json_t *comparison_list_latencies(const json_t *baseline, const json_t *result)
{
    json_t *table = json_pack("[[s,s,s,s,s,s,s]]", "System", "Row", "Statistic", "Baseline, ms", "This run, ms",
                              "Change, ms", "Results");
    const json_t *row;
    RESULT_FOREACH (result, "rows", row)
        add_latencies(table, find_row(baseline, row), row);
    RESULT_FOREACH (baseline, "rows", row)
        if (find_row(result, row) == NULL)
            add_latencies(table, row, NULL);
    return table;
}

/* --- Conditions --------------------------------------------------------------------------------------------------- */

static json_t *describe_value(const json_t *value)
{
    if (json_is_number(value))
        return json_sprintf("%.*f", json_is_real(value) ? 2 : 0, json_number_value(value));
    if (json_is_boolean(value))
        return json_string(json_is_true(value) ? "yes" : "no");
    return json_string(json_is_string(value) ? json_string_value(value) : "-");
}

/* Adds a line if two values differ, or for each member in which two objects differ. Releases `name`. */
static void add_differences(json_t *table, json_t *name, json_t *before, json_t *after)
{
    if (json_is_object(before) || json_is_object(after)) {
        json_t *members = json_object(), *value;
        const char *key;
        json_object_update(members, before);
        json_object_update(members, after);
        json_object_foreach (members, key, value)
            add_differences(table, json_sprintf("%s, %s", result_string(name), key), json_object_get(before, key),
                            json_object_get(after, key));
        json_decref(members);
    } else if (before != after && !json_equal(before, after)) {
        json_array_append_new(table, json_pack("[O,o,o]", name, describe_value(before), describe_value(after)));
    }
    json_decref(name);
}

json_t *comparison_list_conditions(const json_t *baseline, const json_t *result)
{
    static const struct {
        const char *path, *title;
    } conditions[] = {{"time", "Start"},
                      {"command", "Command"},
                      {"benchmark", "Version of lapse-bench"},
                      {"brief", "Brief run"},
                      {"machine", "Machine"},
                      {"load", "Load average at the start"},
                      {"commit", "Time for one commit, ms"},
                      {"systems", "Cluster"},
                      {"profiles", "Profile"}};
    static const char *const row_conditions[] = {"rate", "bottleneck", "disturbed", "observation"};
    json_t *table = json_pack("[[s,s,s]]", "Condition that differs", "Baseline", "This run");
    const json_t *row;
    char system[RESULT_TEXT_SIZE];
    for (size_t i = 0; i < ARRAY_LEN(conditions); i++)
        add_differences(table, json_string(conditions[i].title), result_get(baseline, conditions[i].path),
                        result_get(result, conditions[i].path));
    RESULT_FOREACH (result, "rows", row) {
        const json_t *old_row = result_is(row, "fault", "incident") ? NULL : find_row(baseline, row);
        json_t *label = describe_row(row);
        for (size_t i = 0; i < ARRAY_LEN(row_conditions) && old_row != NULL; i++)
            add_differences(
                table,
                json_sprintf("%s, %s, %s", result_format_system(row, system), result_string(label), row_conditions[i]),
                result_get(old_row, row_conditions[i]), result_get(row, row_conditions[i]));
        json_decref(label);
    }
    return table;
}
