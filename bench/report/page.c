#include "bench/report/page.h"

#include <errno.h>
#include <math.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/report/comparison.h"
#include "bench/report/page_plot.h"
#include "bench/report/result.h"
#include "bench/report/timeline_plot.h"
#include "client/audit/reports/html_page.h"

#define CELL_SIZE 256
#define COLUMNS_MAX 11
/* The widest cell to which a column is padded on a terminal. */
#define PADDING_MAX 48
#define TEXT_SIZE 1024
#define BLOCK_END "<!-- lapse-bench end -->\n"

/* --- Cells -------------------------------------------------------------------------------------------------------- */

/* Each of these functions writes the member of the row at `path`, which exists. */
typedef void (*cell_format)(const json_t *row, const char *path, char out[CELL_SIZE]);

static void format_text(const json_t *row, const char *path, char out[CELL_SIZE])
{
    snprintf(out, CELL_SIZE, "%s", result_text(row, path));
}

static void format_system(const json_t *row, const char *path, char out[CELL_SIZE])
{
    (void)path;
    result_format_system(row, out);
}

static void format_count(const json_t *row, const char *path, char out[CELL_SIZE])
{
    result_format_count(result_number(row, path), out);
}

static void format_ms(const json_t *row, const char *path, char out[CELL_SIZE])
{
    result_format_ms(result_number(row, path), out);
}

static void format_above_floor(const json_t *row, const char *path, char out[CELL_SIZE])
{
    const double ms = result_number(row, path) - result_number(row, "floor");
    char text[RESULT_TEXT_SIZE];
    snprintf(out, CELL_SIZE, "%c%s", ms < 0 ? '-' : '+', result_format_ms(fabs(ms), text));
}

/* Writes p50, p99 and the maximum of a set of samples. */
static void format_latency(const json_t *row, const char *path, char out[CELL_SIZE])
{
    const json_t *samples = result_get(row, path);
    char text[3][RESULT_TEXT_SIZE];
    snprintf(out, CELL_SIZE, "%s / %s / %s%s", result_format_ms(result_number(samples, "p50"), text[0]),
             result_format_ms(result_number(samples, "p99"), text[1]),
             result_format_ms(result_number(samples, "max"), text[2]),
             json_is_true(result_get(samples, "client_timeout")) ? " †" : "");
}

/* Writes the median and the maximum over the rounds. */
static void format_rounds(const json_t *row, const char *path, char out[CELL_SIZE])
{
    const json_t *rounds = result_get(row, path);
    char text[2][RESULT_TEXT_SIZE];
    snprintf(out, CELL_SIZE, "%s / %s%s", result_format_ms(result_number(rounds, "median"), text[0]),
             result_format_ms(result_number(rounds, "max"), text[1]),
             json_is_true(result_get(rounds, "client_timeout")) ? " †" : "");
}

static void format_targets(const json_t *row, const char *path, char out[CELL_SIZE])
{
    char text[RESULT_TEXT_SIZE];
    const char *statistic;
    json_t *ms;
    *out = '\0';
    json_object_foreach (result_get(row, path), statistic, ms)
        cstr_append(out, CELL_SIZE, "%s%s %s", *out != '\0' ? ", " : "", statistic,
                    result_format_ms(json_number_value(ms), text));
}

static void format_cost(const json_t *row, const char *path, char out[CELL_SIZE])
{
    static const char *const names[] = {"entries", "syncs", "cpu"};
    *out = '\0';
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        const json_t *value = result_get(result_get(row, path), names[i]);
        cstr_append(out, CELL_SIZE, "%s", i > 0 ? " / " : "");
        if (value != NULL)
            cstr_append(out, CELL_SIZE, "%.1f", json_number_value(value));
        else
            cstr_append(out, CELL_SIZE, "-");
    }
}

static void format_percent(const json_t *row, const char *path, char out[CELL_SIZE])
{
    snprintf(out, CELL_SIZE, "%.0f %%", 100 * result_number(row, path));
}

static void format_elections(const json_t *row, const char *path, char out[CELL_SIZE])
{
    snprintf(out, CELL_SIZE, "%.0f in %.0f s", result_number(row, path), result_number(row, "seconds"));
}

static void format_cpu(const json_t *row, const char *path, char out[CELL_SIZE])
{
    const json_t *cpu = result_get(row, path);
    snprintf(out, CELL_SIZE, "%.2f / %.2f / %.2f / %.2f / %.2f", result_number(cpu, "nodes"),
             result_number(cpu, "points"), result_number(cpu, "generator"), result_number(cpu, "relay"),
             result_number(cpu, "other"));
}

/* Writes the row's verdict, followed by the circumstances that limit its meaning. */
static void format_result(const json_t *row, const char *path, char out[CELL_SIZE])
{
    const char *remarks[] = {json_is_true(result_get(row, "disturbed")) ? "disturbed by a disk pause" : "",
                             result_text(row, "bottleneck")};
    (void)path;
    snprintf(out, CELL_SIZE, "%s%s", result_text(row, "result"),
             json_is_true(result_get(row, "saturated")) ? ", saturated" : "");
    for (size_t i = 0; i < ARRAY_LEN(remarks); i++)
        if (*remarks[i] != '\0')
            cstr_append(out, CELL_SIZE, "%s%s", *out != '\0' ? "; " : "", remarks[i]);
}

/* --- Tables ------------------------------------------------------------------------------------------------------- */

struct column {
    const char *title, *path;
    cell_format format;
};

struct table {
    const char *name, *title;
    bool (*includes)(const struct table *table, const json_t *row);
    const char *explanation;
    struct column columns[COLUMNS_MAX + 1];
};

static bool is_of_profile(const struct table *table, const json_t *row)
{
    return result_is(row, "profile", table->name);
}

static bool is_production(const struct table *table, const json_t *row)
{
    (void)table;
    return result_is(row, "profile", "production");
}

/* The peers are compared with the idle profile, which has the same rate and the same distance to its clients. */
static bool is_compared(const struct table *table, const json_t *row)
{
    return is_of_profile(table, row) || (result_is(row, "profile", "idle") &&
                                         (result_is(row, "fault", "none") || result_is(row, "fault", "leader-frozen") ||
                                          result_is(row, "fault", "leader-killed")));
}

static bool is_measured(const struct table *table, const json_t *row)
{
    (void)table;
    return result_get(row, "rounds") != NULL;
}

static bool has_fault_on_lapse(const struct table *table, const json_t *row)
{
    return is_measured(table, row) && result_is(row, "system", "lapse") && !result_is(row, "fault", "none");
}

static bool has_parts(const struct table *table, const json_t *row)
{
    (void)table;
    return result_get(row, "parts.consensus") != NULL;
}

#define FAULT_COLUMN {"Fault", "label", format_text}
#define SYSTEM_COLUMN {"System", "system", format_system}
#define RATE_COLUMN {"Revocations per second", "rate", format_count}
#define ENFORCED_COLUMN {"Until enforced, ms: p50 / p99 / max", "enforced", format_latency}
#define SLOWEST_COLUMN {"Slowest of each round, ms: median / max", "slowest.enforced", format_rounds}
#define REPAIR_COLUMN {"Slowest during the repair, ms: median / max", "repair.enforced", format_rounds}
#define COST_COLUMN {"Per revocation: log entries / syncs / node CPU, ms", "cost", format_cost}
#define DISK_COLUMN {"Disk pause during the slowest, ms", "disk_pause", format_ms}
#define BYSTANDER_COLUMNS                                                                                              \
    {"Wrong denials", "wrong_denials", format_count},                                                                  \
    {                                                                                                                  \
        "Wrongly terminated sessions", "wrong_terminations", format_count                                              \
    }
#define CPU_COLUMN {"CPU cores: nodes / points / generator / relay / other", "cpu", format_cpu}
#define RESULT_COLUMN {"Result", "result", format_result}
#define LOOPBACK_COLUMNS                                                                                               \
    FAULT_COLUMN, ENFORCED_COLUMN, SLOWEST_COLUMN, {"Floor, ms", "floor", format_ms}, DISK_COLUMN, REPAIR_COLUMN,      \
        COST_COLUMN, BYSTANDER_COLUMNS, RESULT_COLUMN

static const struct table tables[] = {
    {"above_floor",
     "Time above the floor",
     is_production,
     "The time in ms that the revocations of the production profile took in addition to the floor.",
     {FAULT_COLUMN,
      {"Floor, ms", "floor", format_ms},
      {"Median", "enforced.p50", format_above_floor},
      {"p99", "enforced.p99", format_above_floor},
      {"Slowest", "enforced.max", format_above_floor},
      {"Slowest during the repair", "repair.enforced.max", format_above_floor}}},
    {"production",
     "Production profile",
     is_of_profile,
     "A fault's row describes the revocations that were in flight between the fault and the start of its repair. Its "
     "target applies to the median of the slowest. The floor is the farthest point's round trip plus two commits. "
     "The enforcement points are guards inside the benchmark.",
     {FAULT_COLUMN,
      ENFORCED_COLUMN,
      SLOWEST_COLUMN,
      {"Floor, ms", "floor", format_ms},
      {"Target, ms", "targets", format_targets},
      REPAIR_COLUMN,
      COST_COLUMN,
      BYSTANDER_COLUMNS,
      RESULT_COLUMN}},
    {RESULT_RUNNING_CLUSTER,
     "Running cluster",
     is_of_profile,
     "The benchmark injected no fault. An incident is a period in which revocations took at least 50 ms and four times "
     "their usual latency. Its label has the elections and the conditions that the nodes reported at that time.",
     {{"Period", "label", format_text},
      ENFORCED_COLUMN,
      {"Target, ms", "targets", format_targets},
      {"Samples", "enforced.n", format_count},
      BYSTANDER_COLUMNS,
      {"Elections", "needless_elections", format_elections},
      RESULT_COLUMN}},
    {"agents",
     "Agents profile",
     is_of_profile,
     "The cluster is nearly empty. Its enforcement points are agent processes on loopback, each with a subscriber.",
     {LOOPBACK_COLUMNS}},
    {"idle",
     "Idle profile",
     is_of_profile,
     "The cluster is nearly empty. Its enforcement points are guards inside the benchmark, on loopback.",
     {LOOPBACK_COLUMNS}},
    {"capacity",
     "Capacity curve",
     is_of_profile,
     "The production profile without a fault, at rising rates. A step is saturated if its p99 exceeds 1 s, if a "
     "revocation is not enforced, or if the backlog of unrecorded session reports grows by more than 5 % of them.",
     {RATE_COLUMN,
      ENFORCED_COLUMN,
      {"Not enforced", "incomplete", format_count},
      {"Growth of the report backlog", "backlog_growth", format_percent},
      COST_COLUMN,
      BYSTANDER_COLUMNS,
      CPU_COLUMN,
      RESULT_COLUMN}},
    {"peers",
     "Comparison with other systems",
     is_compared,
     "The first effect is a closed session for Lapse, and a commit for the other systems. The last effect is the last "
     "closed session, or the event at the last watcher. Lapse's enforcement points are guards inside the benchmark.",
     {FAULT_COLUMN,
      SYSTEM_COLUMN,
      {"First effect, ms: p50 / p99 / max", "first", format_latency},
      {"First effect, slowest of each round: median / max", "slowest.first", format_rounds},
      {"Last effect, ms: p50 / p99 / max", "last", format_latency},
      {"Last effect, slowest of each round: median / max", "slowest.last", format_rounds},
      DISK_COLUMN,
      COST_COLUMN,
      {"Needless elections", "needless_elections", format_elections},
      {"Incomplete", "incomplete", format_count},
      {"Remark", "disturbed", format_result}}},
    {"recovery",
     "Faults and recovery",
     has_fault_on_lapse,
     "The repair restarts or resumes the node, or reconnects its network. It has no latency target.",
     {SYSTEM_COLUMN,
      FAULT_COLUMN,
      {"Rounds", "rounds", format_count},
      {"Points at the failed node, mean", "points_at_failed_node", format_count},
      {"Last session closed, slowest of each round, ms: median / max", "slowest.last", format_rounds},
      REPAIR_COLUMN,
      {"Needless elections", "needless_elections", format_elections}}},
    {"parts",
     "Latency inside the nodes",
     has_parts,
     "These are medians in ms, estimated from the nodes' histograms. Consensus includes the network and the sync.",
     {SYSTEM_COLUMN,
      RATE_COLUMN,
      {"Round trip between nodes", "parts.network.p50", format_ms},
      {"Log sync", "parts.disk.p50", format_ms},
      {"Consensus", "parts.consensus.p50", format_ms},
      {"Fan-out", "parts.fan_out.p50", format_ms},
      {"Enforcement point", "parts.point.p50", format_ms}}},
    {"overhead",
     "Overhead of the benchmark",
     is_measured,
     "A lag is the time by which a revocation was sent, or data was forwarded, after its schedule. Lags are part of "
     "the measured latency. The disk probe syncs a file of its own, on the disk of the nodes.",
     {SYSTEM_COLUMN,
      FAULT_COLUMN,
      RATE_COLUMN,
      CPU_COLUMN,
      {"Generator's lag, ms: p50 / p99 / max", "generator_lag", format_latency},
      {"Relay's lag, ms: p50 / p99 / max", "relay_lag", format_latency},
      {"Disk probe, ms: p50 / p99 / max", "disk_probe", format_latency},
      DISK_COLUMN,
      {"Bottleneck", "bottleneck", format_text}}},
};

#define TIMEOUT_NOTE "† A timeout of the client, and not the recovery of the servers, determines these values."

static int count_columns(const struct table *table)
{
    int n = 0;
    while (table->columns[n].title != NULL)
        n++;
    return n;
}

/* Returns a copy of the table without the columns for which none of its rows has a value. */
static struct table omit_empty_columns(const struct table *table, const json_t *result)
{
    struct table copy = *table;
    const json_t *row;
    int n = 0;
    for (const struct column *column = table->columns; column->title != NULL; column++) {
        bool has_value = false;
        RESULT_FOREACH (result, "rows", row)
            has_value |= table->includes(table, row) && result_get(row, column->path) != NULL;
        if (has_value)
            copy.columns[n++] = *column;
    }
    copy.columns[n] = (struct column){0};
    return copy;
}

static void write_cells(FILE *out, enum page_format format, int n, const char *const *cells)
{
    if (format == PAGE_HTML) {
        html_cells(out, n, cells);
        return;
    }
    for (int i = 0; i < n; i++)
        fprintf(out, "| %s ", cells[i]);
    fputs("|\n", out);
}

static void write_titles(FILE *out, enum page_format format, const struct table *table)
{
    const int n = count_columns(table);
    const char *titles[COLUMNS_MAX];
    for (int i = 0; i < n; i++)
        titles[i] = table->columns[i].title;
    if (format == PAGE_HTML) {
        html_table(out, n, titles);
        return;
    }
    write_cells(out, format, n, titles);
    for (int i = 0; i < n; i++)
        fputs(i + 1 < n ? "|---" : "|---|\n", out);
}

/* Returns whether the row has a value that needs TIMEOUT_NOTE. */
static bool write_row(FILE *out, enum page_format format, const struct table *table, const json_t *row)
{
    const int n = count_columns(table);
    char text[COLUMNS_MAX][CELL_SIZE];
    const char *cells[COLUMNS_MAX];
    bool is_marked = false;
    for (int i = 0; i < n; i++) {
        const struct column *column = &table->columns[i];
        snprintf(text[i], CELL_SIZE, "-");
        if (result_get(row, column->path) != NULL)
            column->format(row, column->path, text[i]);
        cells[i] = text[i];
        is_marked |= strstr(text[i], "†") != NULL;
    }
    write_cells(out, format, n, cells);
    return is_marked;
}

/* Writes the table's rows, grouped by fault. */
static void write_table(FILE *out, enum page_format format, const struct table *table, const json_t *result)
{
    const struct table shown = omit_empty_columns(table, result);
    const json_t *group, *row;
    bool is_marked = false;
    write_titles(out, format, &shown);
    RESULT_FOREACH (result, "rows", group) {
        if (!result_starts_group(result, group))
            continue;
        RESULT_FOREACH (result, "rows", row)
            if (table->includes(table, row) && result_is(row, "label", result_text(group, "label")))
                is_marked |= write_row(out, format, &shown, row);
    }
    if (format == PAGE_HTML)
        html_table_end(out);
    if (is_marked)
        fprintf(out, format == PAGE_HTML ? "<p class=\"note\">%s</p>\n" : "\n%s\n", TIMEOUT_NOTE);
}

static bool has_rows(const struct table *table, const json_t *result)
{
    const json_t *row;
    RESULT_FOREACH (result, "rows", row)
        if (table->includes == is_compared ? is_of_profile(table, row) : table->includes(table, row))
            return true;
    return false;
}

/* --- The verdict and the environment ------------------------------------------------------------------------------ */

/* Calls `write_line` for each error, and for each reason why a row did not pass. */
static void write_problems(FILE *out, const json_t *result, void (*write_line)(FILE *out, const char *text))
{
    const json_t *row, *reason;
    char text[TEXT_SIZE], system[RESULT_TEXT_SIZE];
    RESULT_FOREACH (result, "rows", row) {
        const char *bottleneck = result_text(row, "bottleneck"), *failure = result_text(row, "first_failure");
        RESULT_FOREACH (row, "reasons", reason) {
            snprintf(text, sizeof text, "%s, %s, %.0f per second: %s%s%s", result_format_system(row, system),
                     result_text(row, "fault"), result_number(row, "rate"), result_string(reason),
                     *bottleneck != '\0' ? "; " : "", bottleneck);
            write_line(out, text);
        }
        if (*failure != '\0') {
            snprintf(text, sizeof text, "%s, %s, first error: %s", result_format_system(row, system),
                     result_text(row, "fault"), failure);
            write_line(out, text);
        }
    }
    RESULT_FOREACH (result, "errors", reason)
        write_line(out, result_string(reason));
}

static void print_text(FILE *out, const char *text)
{
    fputs(text, out);
}

static void write_summary(FILE *out, const json_t *result, void (*write_text)(FILE *out, const char *text))
{
    const json_t *sentence;
    write_text(out, json_is_true(result_get(result, "brief")) ? "Not a measurement (--brief). " : "");
    RESULT_FOREACH (result, "verdict.summary", sentence) {
        write_text(out, sentence_index > 0 ? " " : "");
        write_text(out, result_string(sentence));
    }
}

static const char *format_machine(const json_t *result, char out[TEXT_SIZE])
{
    const json_t *machine = result_get(result, "machine");
    snprintf(out, TEXT_SIZE, "%.0f cores (%s), %.0f GiB of memory, %s, %s, load average %.1f at the start",
             result_number(machine, "cores"), result_text(machine, "processor"),
             result_number(machine, "memory_bytes") / (1 << 30), result_text(machine, "kernel"),
             result_text(machine, "file_system"), result_number(result, "load"));
    return out;
}

static void print_indented(FILE *out, const char *text)
{
    fprintf(out, "  %s\n", text);
}

void page_print_verdict(FILE *out, const json_t *result)
{
    fprintf(out, "Verdict: %s. ", result_text(result, "verdict.result"));
    write_summary(out, result, print_text);
    fputc('\n', out);
    write_problems(out, result, print_indented);
    fflush(out);
}

void page_print_row(FILE *out, const json_t *row)
{
    const char *stage = result_main_stage(row);
    const json_t *slowest = result_get(row, "slowest");
    const bool has_rounds = result_get(slowest, stage) != NULL;
    char system[RESULT_TEXT_SIZE], latency[CELL_SIZE], result[CELL_SIZE];
    if (has_rounds)
        format_rounds(slowest, stage, latency);
    else
        format_latency(row, stage, latency);
    format_result(row, "result", result);
    fprintf(out, "%-22s %-25s %5.0f/s  %-21s %21s ms  %s\n", result_format_system(row, system),
            result_text(row, "label"), result_number(row, "rate"),
            has_rounds ? "slowest: median / max" : "p50 / p99 / max", latency, result);
}

/* --- The comparison with a baseline ------------------------------------------------------------------------------- */

/* Prints a table of comparison.h as Markdown with aligned columns, and releases it. */
static void print_aligned_table(FILE *out, json_t *table)
{
    size_t widths[COMPARISON_COLUMNS] = {0}, i, column;
    const json_t *line, *cell;
    json_array_foreach (table, i, line)
        json_array_foreach (line, column, cell)
            if (json_string_length(cell) > widths[column] && json_string_length(cell) <= PADDING_MAX)
                widths[column] = json_string_length(cell);
    json_array_foreach (table, i, line) {
        json_array_foreach (line, column, cell)
            fprintf(out, "| %-*s ", (int)widths[column], result_string(cell));
        fputs("|\n", out);
        if (i > 0)
            continue;
        json_array_foreach (line, column, cell)
            fprintf(out, "| %-*s ", (int)widths[column], "---");
        fputs("|\n", out);
    }
    fputc('\n', out);
    json_decref(table);
}

void page_print_comparison(FILE *out, const json_t *result)
{
    const json_t *baseline = result_get(result, "baseline");
    fputs("Baseline: ", out);
    write_summary(out, baseline, print_text);
    fputs("\n\nThis run: ", out);
    write_summary(out, result, print_text);
    fputs("\n\n", out);
    print_aligned_table(out, comparison_list_conditions(baseline, result));
    print_aligned_table(out, comparison_list_latencies(baseline, result));
    fputs(COMPARISON_EXPLANATION "\n", out);
}

/* Writes a table of comparison.h, and releases it. */
static void write_html_table(FILE *out, json_t *table)
{
    const char *cells[COMPARISON_COLUMNS] = {0};
    const json_t *line, *cell;
    size_t i, column;
    json_array_foreach (table, i, line) {
        json_array_foreach (line, column, cell)
            cells[column] = result_string(cell);
        (i == 0 ? html_table : html_cells)(out, (int)json_array_size(line), cells);
    }
    html_table_end(out);
    json_decref(table);
}

static void write_html_comparison(FILE *out, const json_t *result)
{
    const json_t *baseline = result_get(result, "baseline");
    fputs("<h2>Comparison with the baseline</h2>\n<p>Baseline: ", out);
    write_summary(out, baseline, html_text);
    fputs("</p>\n", out);
    write_html_table(out, comparison_list_conditions(baseline, result));
    write_html_table(out, comparison_list_latencies(baseline, result));
    html_paragraph(out, COMPARISON_EXPLANATION);
    fputs("<h2>This run</h2>\n", out);
}

/* --- Documents ---------------------------------------------------------------------------------------------------- */

static void write_environment(FILE *out, const json_t *result)
{
    char text[TEXT_SIZE], grants[RESULT_TEXT_SIZE];
    const char *name;
    json_t *value;
    html_facts(out);
    html_fact(out, "Command", result_text(result, "command"));
    html_fact(out, "Machine", format_machine(result, text));
    json_object_foreach (result_get(result, "profiles"), name, value) {
        snprintf(text, sizeof text, "%s grants in addition to those being revoked; %.0f enforcement points, version %s",
                 result_format_count(result_number(value, "grants"), grants), result_number(value, "points"),
                 result_text(value, "guard"));
        html_fact(out, name, text);
    }
    json_object_foreach (result_get(result, "systems"), name, value)
        html_fact(out, name, result_string(value));
    RESULT_FOREACH (result, "omissions", value)
        html_fact(out, "Not measured", result_string(value));
    html_facts_end(out);
}

static void write_plot(FILE *out, void (*draw)(FILE *out, const json_t *result), const json_t *result)
{
    fputs("<div class=\"plot\" tabindex=\"0\">", out);
    draw(out, result);
    fputs("</div>\n", out);
}

static void write_html(FILE *out, const json_t *result)
{
    const char *verdict = result_text(result, "verdict.result");
    const bool is_running_cluster = result_is_running_cluster(result);
    char text[TEXT_SIZE];
    html_begin(out, is_running_cluster ? "Revocation latency of a running cluster"
                                       : "Revocation latency under node failure");
    fprintf(out, "<div class=\"verdict %s\"><b>Verdict: ", strcmp(verdict, "pass") == 0 ? "good" : "bad");
    html_text(out, verdict);
    fputs("</b><p>", out);
    write_summary(out, result, html_text);
    fputs("</p>\n", out);
    write_problems(out, result, html_paragraph);
    fputs("</div>\n", out);
    if (result_get(result, "baseline") != NULL)
        write_html_comparison(out, result);
    /* A running cluster has no faults to compare. */
    if (!is_running_cluster)
        write_plot(out, page_plot, result);
    if (timeline_plot_has_rows(result))
        write_plot(out, timeline_plot, result);
    for (const struct table *table = tables; table < tables + ARRAY_LEN(tables); table++) {
        if (!has_rows(table, result))
            continue;
        fprintf(out, "<details><summary><b>%s</b></summary>\n", table->title);
        html_paragraph(out, table->explanation);
        write_table(out, PAGE_HTML, table, result);
        fputs("</details>\n", out);
    }
    fputs("<details><summary><b>Machine, versions and settings</b></summary>\n", out);
    write_environment(out, result);
    fputs("</details>\n", out);
    snprintf(text, sizeof text, "Measured at %s by lapse-bench %s. lapse-bench(1) describes the method.",
             result_text(result, "time"), result_text(result, "benchmark"));
    html_end(out, text);
}

/* Writes the last sentence of the summary, which counts the errors. A verdict other than "pass" precedes it. */
static void write_correctness(FILE *out, const json_t *result)
{
    const json_t *summary = result_get(result, "verdict.summary");
    fputs("<!-- lapse-bench correctness -->\n", out);
    if (!result_is(result, "verdict.result", "pass") && json_array_size(summary) > 1)
        fprintf(out, "%s ", result_string(json_array_get(summary, 0)));
    fprintf(out, "%s\n" BLOCK_END, result_string(json_array_get(summary, json_array_size(summary) - 1)));
}

static void write_markdown(FILE *out, const json_t *result)
{
    char text[TEXT_SIZE];
    write_correctness(out, result);
    fputs("<!-- lapse-bench verdict -->\n", out);
    write_summary(out, result, print_text);
    fputs("\n" BLOCK_END, out);
    if (result_get(result, "baseline") != NULL) {
        fputs("<!-- lapse-bench comparison -->\n", out);
        page_print_comparison(out, result);
        fputs(BLOCK_END, out);
    }
    fprintf(out, "<!-- lapse-bench environment -->\n`%s`, version %s, on %.10s. The machine had %s.\n" BLOCK_END,
            result_text(result, "command"), result_text(result, "benchmark"), result_text(result, "time"),
            format_machine(result, text));
    for (const struct table *table = tables; table < tables + ARRAY_LEN(tables); table++) {
        if (!has_rows(table, result))
            continue;
        fprintf(out, "<!-- lapse-bench %s -->\n\n", table->name);
        write_table(out, PAGE_MARKDOWN, table, result);
        fputs("\n" BLOCK_END, out);
    }
}

lapse_result page_write(const json_t *result, enum page_format format, const char *path, struct lapse_error *error)
{
    static void (*const writers[])(FILE *, const json_t *) = {[PAGE_HTML] = write_html,
                                                              [PAGE_SVG] = page_plot,
                                                              [PAGE_TIMELINE] = timeline_plot,
                                                              [PAGE_MARKDOWN] = write_markdown};
    FILE *out = fopen(path, "we");
    if (out == NULL)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", path, strerror(errno));
    writers[format](out, result);
    const bool has_failed = ferror(out) != 0;
    if (fclose(out) != 0 || has_failed)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", path, strerror(errno));
    return lapse_ok();
}
