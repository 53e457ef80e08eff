#include "bench/report/page.h"

#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/report/page_plot.h"
#include "bench/report/report_internal.h"
#include "bench/report/stages.h"
#include "client/audit/reports/html_page.h"
#include "client/rpc.h"

#define TEXT_SIZE 1024
#define NUMBER_SIZE 32

void page_add_omission(struct page *page, const char *format, ...)
{
    char text[TEXT_SIZE];
    va_list args;
    CHECK(page->n_omissions < PAGE_OMISSIONS_MAX);
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    page->omissions[page->n_omissions++] = mem_strdup(text);
}

void page_free(struct page *page)
{
    for (size_t i = 0; i < page->n_runs; i++)
        report_free(page->runs[i]);
    for (size_t i = 0; i < page->n_omissions; i++)
        free(page->omissions[i]);
    *page = (struct page){0};
}

lapse_result page_write_json(const struct page *page, const char *path, struct lapse_error *error)
{
    json_t *runs = json_array(), *omissions = json_array();
    for (size_t i = 0; i < page->n_runs; i++)
        json_array_append_new(runs, report_json(page->runs[i]));
    for (size_t i = 0; i < page->n_omissions; i++)
        json_array_append_new(omissions, json_string(page->omissions[i]));
    return report_dump_json(json_pack("{s:s,s:b,s:o,s:o}", "schema", "lapse-bench-report/1", "brief", page->is_brief,
                                      "runs", runs, "omissions", omissions),
                            path, error);
}

/* --- formatting --------------------------------------------------------------------------------------------------- */

static const char *format_ms(double ms, char out[NUMBER_SIZE])
{
    snprintf(out, NUMBER_SIZE, "%.*f", ms < 1 ? 2 : ms < 100 ? 1 : 0, ms);
    return out;
}

static const char *format_percentile(struct samples *samples, double percent, char out[NUMBER_SIZE])
{
    return format_ms(report_ms(samples_percentile(samples, percent)), out);
}

static struct samples *find_stage(const struct report *run, enum stage stage, const char *suffix)
{
    char name[32];
    snprintf(name, sizeof name, "%s%s", stage_name(stage), suffix);
    return report_find_samples(run, name);
}

static bool is_lapse(const struct report *run)
{
    return strcmp(run->system, "lapse") == 0;
}

/* --- summary ------------------------------------------------------------------------------------------------------ */

static void write_warning(FILE *out, const char *subject, const char *text)
{
    fputs("<div class=\"verdict bad\"><b>", out);
    html_text(out, subject);
    fputs("</b>", out);
    html_paragraph(out, text);
    fputs("</div>\n", out);
}

static void write_warnings(FILE *out, const struct page *page)
{
    char label[PAGE_LABEL_SIZE], text[TEXT_SIZE];
    const struct report_machine *machine = &page->runs[0]->machine;
    if (page->is_brief)
        write_warning(out, "Not a measurement", "This report was run with --brief, which only tests the benchmark.");
    if (machine->load > (double)machine->cores) {
        snprintf(
            text, sizeof text,
            "At the start, the load average was %.1f on %ld cores. The figures include time spent waiting for a CPU.",
            machine->load, machine->cores);
        write_warning(out, "The machine was busy", text);
    }
    for (size_t i = 0; i < page->n_runs; i++) {
        const struct report *run = page->runs[i];
        double incomplete = report_value_of(run, "incomplete");
        page_run_label(page, run, label);
        if (run->partial != NULL)
            snprintf(text, sizeof text, "The run failed, so its figures are partial: %s", run->partial);
        else
            snprintf(text, sizeof text, "%.0f revocations did not reach every stage, so the run's figures are too low.",
                     incomplete);
        if (run->partial != NULL || incomplete > 0)
            write_warning(out, label, text);
    }
}

static void write_figure(FILE *out, struct samples *samples, double percent, const char *what)
{
    char number[NUMBER_SIZE];
    fprintf(out, "<div class=\"figure\"><b>%s ms</b><span>", format_percentile(samples, percent, number));
    html_text(out, what);
    fputs("</span></div>\n", out);
}

static void write_figures(FILE *out, const struct page *page)
{
    char label[PAGE_LABEL_SIZE];
    if (find_stage(page->runs[0], STAGE_ENFORCED, "") == NULL)
        return;
    html_section(out, page->is_running_cluster ? "Time until enforced" : "Lapse: median time until enforced");
    fputs("<div class=\"figures\">\n", out);
    for (size_t i = 0; i < page->n_runs; i++) {
        struct samples *samples = find_stage(page->runs[i], STAGE_ENFORCED, "");
        if (samples == NULL)
            continue;
        page_run_label(page, page->runs[i], label);
        write_figure(out, samples, 50, page->is_running_cluster ? "median" : strchr(label, ':') + 2);
        if (page->is_running_cluster) {
            write_figure(out, samples, 99, "99th percentile");
            write_figure(out, samples, 100, "maximum");
        }
    }
    fputs("</div>\n", out);
    html_section_end(out);
}

/* --- tables ------------------------------------------------------------------------------------------------------- */

static void write_stage_row(FILE *out, const char *label, const struct report *run, const char *suffix)
{
    char cells[STAGES][5 * NUMBER_SIZE] = {0}, p50[NUMBER_SIZE], p99[NUMBER_SIZE], max[NUMBER_SIZE];
    for (enum stage stage = 0; stage < STAGES; stage++) {
        struct samples *samples = find_stage(run, stage, suffix);
        if (samples == NULL)
            snprintf(cells[stage], sizeof cells[stage], "%s",
                     report_find_series(run, stage_name(stage)) != NULL ? "no samples" : "-");
        else
            snprintf(cells[stage], sizeof cells[stage], "%s / %s / %s (%zu)", format_percentile(samples, 50, p50),
                     format_percentile(samples, 99, p99), format_percentile(samples, 100, max), samples->n);
    }
    html_cells(out, 1 + STAGES, (const char *const[]){label, cells[0], cells[1], cells[2], cells[3]});
}

static void write_stage_table(FILE *out, const struct page *page, const char *suffix, const char *description)
{
    char label[PAGE_LABEL_SIZE];
    html_paragraph(out, description);
    html_table(out, 1 + STAGES,
               (const char *const[]){"ms: p50 / p99 / maximum (samples)", stage_label(0), stage_label(1),
                                     stage_label(2), stage_label(3)});
    for (size_t i = 0; i < page->n_runs; i++) {
        page_run_label(page, page->runs[i], label);
        write_stage_row(out, label, page->runs[i], suffix);
    }
    html_table_end(out);
}

static void write_stages(FILE *out, const struct page *page)
{
    html_section(out, "Time until each stage");
    html_paragraph(out,
                   page->is_running_cluster
                       ? "A marker is the median of all revocations, and its line extends to the maximum."
                       : "Each round starts one revocation at the moment of the fault. A marker is the median over "
                         "the rounds, and its line extends to the maximum.");
    page_plot_stages(out, page);
    if (page->is_running_cluster) {
        write_stage_table(out, page, "", "All revocations:");
        if (report_value_of(page->runs[0], "incidents") > 0)
            write_stage_table(out, page, "_incident", "The slowest revocation of each incident:");
    } else {
        write_stage_table(out, page, "",
                          "These figures describe the revocation that starts at the moment of the fault. With fewer "
                          "than 100 samples, p99 equals the maximum.");
        write_stage_table(out, page, "_after", "All revocations that started while the node was down:");
    }
    html_section_end(out);
}

static void write_timelines(FILE *out, const struct page *page)
{
    char label[PAGE_LABEL_SIZE];
    html_section(out, "Timeline");
    html_paragraph(out,
                   page->is_running_cluster
                       ? "The plot shows the latency of each revocation against its scheduled start time. An incident "
                         "is a period in which revocations took at least 50 ms and four times their usual latency."
                       : "The plot shows the latency of each revocation against its scheduled start time. All rounds "
                         "are overlaid. A falling curve means that the revocations waited for the same event.");
    for (size_t i = 0; i < page->n_runs && is_lapse(page->runs[i]); i++) {
        page_run_label(page, page->runs[i], label);
        fputs("<h3>", out);
        html_text(out, label);
        fputs("</h3>\n", out);
        page_plot_timeline(out, page, page->runs[i]);
    }
    html_section_end(out);
}

static const char *format_part(const struct report *run, const char *name, char out[4 * NUMBER_SIZE])
{
    char p50[NUMBER_SIZE], p99[NUMBER_SIZE];
    for (const struct report_part_entry *part = run->parts; part < run->parts + run->n_parts; part++)
        if (strcmp(part->name, name) == 0) {
            snprintf(out, 4 * NUMBER_SIZE, "%s / %s (%llu)", format_ms(part->p50, p50), format_ms(part->p99, p99),
                     (unsigned long long)part->n);
            return out;
        }
    return "-";
}

static void write_parts(FILE *out, const struct page *page)
{
    static const char *const names[] = {"network", "disk", "consensus", "fan_out", "point"};
    static const char *const titles[] = {
        "ms: p50 / p99 (samples)", "network round trip", "log sync", "consensus", "fan-out", "enforcement point"};
    char label[PAGE_LABEL_SIZE], strings[ARRAY_LEN(names)][4 * NUMBER_SIZE];
    html_section(out, "Where the time goes");
    html_paragraph(out, "These are estimates from histograms, and they cover all traffic during the run. The parts "
                        "overlap: consensus includes the network and the log sync. No part includes the time that a "
                        "client spends at a failed node.");
    html_table(out, ARRAY_LEN(titles), titles);
    for (size_t i = 0; i < page->n_runs && is_lapse(page->runs[i]); i++) {
        const char *cells[ARRAY_LEN(titles)] = {label};
        page_run_label(page, page->runs[i], label);
        for (size_t k = 0; k < ARRAY_LEN(names); k++)
            cells[k + 1] = format_part(page->runs[i], names[k], strings[k]);
        html_cells(out, ARRAY_LEN(cells), cells);
    }
    html_table_end(out);
    html_section_end(out);
}

static const char *format_count(const struct report *run, const char *name, char out[NUMBER_SIZE])
{
    for (const struct report_figure *figure = run->figures; figure < run->figures + run->n_figures; figure++)
        if (strcmp(figure->name, name) == 0) {
            snprintf(out, NUMBER_SIZE, "%.0f", figure->value);
            return out;
        }
    return "-";
}

static void write_counts(FILE *out, const struct page *page)
{
    bool is_running = page->is_running_cluster;
    const char *const names[] = {"permits_after_enforced", "incomplete", "expired_leases",
                                 is_running ? "leader_changes" : "needless_elections",
                                 is_running ? "incidents" : "points_at_victim"};
    const char *const titles[] = {"run",
                                  "permits after enforced",
                                  "incomplete revocations",
                                  "expired leases",
                                  is_running ? "leader changes" : "unnecessary elections",
                                  is_running ? "incidents" : "points at the failed node"};
    char label[PAGE_LABEL_SIZE], strings[ARRAY_LEN(names)][NUMBER_SIZE];
    html_section(out, "Correctness and availability");
    html_paragraph(out,
                   "The counts \"permits after enforced\" and \"incomplete revocations\" must be zero in a correct "
                   "run. An enforcement point whose lease has expired denies all access until it reconnects.");
    html_table(out, ARRAY_LEN(titles), titles);
    for (size_t i = 0; i < page->n_runs; i++) {
        const char *cells[ARRAY_LEN(titles)] = {label};
        page_run_label(page, page->runs[i], label);
        for (size_t k = 0; k < ARRAY_LEN(names); k++)
            cells[k + 1] = format_count(page->runs[i], names[k], strings[k]);
        html_cells(out, ARRAY_LEN(cells), cells);
    }
    html_table_end(out);
    html_section_end(out);
}

/* --- method and environment --------------------------------------------------------------------------------------- */

static void write_method(FILE *out, const struct page *page)
{
    html_section(out, "Method");
    html_paragraph(out,
                   "Revocations start at a fixed rate, and each one is timed from its scheduled start. Subscribers and "
                   "enforcement points are spread over all nodes, and reconnect automatically when their node fails.");
    html_paragraph(out, page->is_running_cluster
                            ? "The benchmark injected no faults. If a call has no response after 100 ms, the benchmark "
                              "also sends it to a second node."
                            : "Calls go to a follower that does not fail. A killed node receives SIGKILL, and a frozen "
                              "node receives SIGSTOP. A partitioned node loses its packets to and from other nodes, "
                              "while clients still reach it. All nodes and clients share the machine below.");
    html_facts(out);
    html_fact(out, stage_label(STAGE_COMMITTED),
              "The call has returned, or the first subscriber has the event. Vault returns after it has dropped the "
              "database role.");
    html_fact(out, stage_label(STAGE_SUBSCRIBER),
              "All subscribers have received the event. They switch away from an unresponsive node after a hint from "
              "another node (Lapse), or after 8 s (etcd) or 10 s (NATS). A revocation does not wait for subscribers.");
    html_fact(out, stage_label(STAGE_PERMIT),
              "Every enforcement point denies the grant and has terminated its sessions. These sessions are simulated, "
              "so a real resource adds its own termination time.");
    html_fact(out, stage_label(STAGE_ENFORCED),
              "The Revoke call has returned with the outcome ENFORCED. Other systems have no equivalent.");
    html_facts_end(out);
    html_section_end(out);
}

/* Writes the settings that all runs of a system share. */
static void write_system(FILE *out, const struct report *run)
{
    char name[PAGE_LABEL_SIZE], text[TEXT_SIZE];
    snprintf(name, sizeof name, "%s %s (%s)", run->system, run->version, run->tuning);
    snprintf(text, sizeof text, "%u nodes; %s\n", run->nodes,
             strcmp(run->flags, "none") == 0 ? "default settings" : run->flags);
    for (const struct report_setting_entry *entry = run->settings; entry < run->settings + run->n_settings; entry++) {
        size_t len = strlen(text);
        if (strcmp(entry->name, "fault") == 0 || strcmp(entry->name, "victim") == 0 ||
            strcmp(entry->name, "rounds") == 0)
            continue;
        if (entry->text != NULL)
            snprintf(text + len, sizeof text - len, "--%s %s ", entry->name, entry->text);
        else
            snprintf(text + len, sizeof text - len, "--%s %lld ", entry->name, (long long)entry->number);
    }
    html_fact(out, name, text);
}

static void write_environment(FILE *out, const struct page *page)
{
    const struct report_machine *machine = &page->runs[0]->machine;
    char text[TEXT_SIZE];
    html_section(out, "Machine, versions and settings");
    html_facts(out);
    snprintf(text, sizeof text, "%ld cores of %s, %.1f GiB of memory", machine->cores, machine->processor,
             (double)machine->memory_bytes / (1 << 30));
    html_fact(out, page->is_running_cluster ? "Machine of the clients" : "Machine", text);
    html_fact(out, "Kernel", machine->kernel);
    html_fact(out, "File system of the nodes", page->is_running_cluster ? "" : machine->file_system);
    snprintf(text, sizeof text, "%.1f", machine->load);
    html_fact(out, "Load average at the start", text);
    for (size_t i = 0; i < page->n_runs; i++) {
        const struct report *run = page->runs[i], *previous = i == 0 ? NULL : page->runs[i - 1];
        if (previous == NULL || strcmp(previous->system, run->system) != 0 ||
            strcmp(previous->tuning, run->tuning) != 0)
            write_system(out, run);
    }
    html_facts_end(out);
    html_section_end(out);
}

static void write_notes(FILE *out, const struct page *page)
{
    char label[PAGE_LABEL_SIZE];
    size_t n = page->n_omissions;
    for (size_t i = 0; i < page->n_runs; i++)
        n += page->runs[i]->n_notes;
    if (n == 0)
        return;
    html_section(out, "Notes");
    html_facts(out);
    for (size_t i = 0; i < page->n_omissions; i++)
        html_fact(out, "Not measured", page->omissions[i]);
    for (size_t i = 0; i < page->n_runs; i++) {
        page_run_label(page, page->runs[i], label);
        for (size_t k = 0; k < page->runs[i]->n_notes; k++)
            html_fact(out, label, page->runs[i]->notes[k]);
    }
    html_facts_end(out);
    html_section_end(out);
}

lapse_result page_write_html(const struct page *page, const char *path, struct lapse_error *error)
{
    char footer[TEXT_SIZE];
    CHECK(page->n_runs > 0);
    FILE *out = fopen(path, "we");
    if (out == NULL)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", path, strerror(errno));
    html_begin(out, page->is_running_cluster ? "Revocation latency of a running cluster"
                                             : "Revocation latency under node failure");
    fprintf(out, "<p class=\"lead\">Measured from %s</p>\n", page->runs[0]->time);
    write_warnings(out, page);
    write_figures(out, page);
    write_stages(out, page);
    write_timelines(out, page);
    write_parts(out, page);
    write_counts(out, page);
    write_method(out, page);
    write_environment(out, page);
    write_notes(out, page);
    snprintf(footer, sizeof footer, "Written by lapse-bench report %s. Percentiles use the nearest-rank method.",
             lapse_version());
    html_end(out, footer);
    bool has_failed = ferror(out) != 0;
    if (fclose(out) != 0 || has_failed)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", path, strerror(errno));
    return lapse_ok();
}
