#include "bench/report/page_plot.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/minmax.h"
#include "bench/report/report_internal.h"
#include "bench/report/stages.h"
#include "client/audit/reports/html_plot.h"

#define NS_PER_S 1000000000LL
/* Sizes in pixels. */
#define LEGEND 30
#define LEGEND_ENTRY 130
#define FOOT 24
#define RIGHT (PLOT_WIDTH - 24)
#define ROW_LABEL 230
#define LANE 9
#define AXIS_LABEL 56
#define TIMELINE 130
/* Markers within the same square of this size are drawn once, which bounds the size of the page. */
#define CELL 3

/* The colours are distinguishable with colour vision deficiencies. A shape is a path that starts at its centre. */
static const struct {
    const char *colour, *shape;
} markers[STAGES] = {{"#3b8fd0", "m-2 0a2 2 0 104 0a2 2 0 10-4 0"},
                     {"#009e73", "m0-2.4l2.4 4h-4.8z"},
                     {"#e69f00", "m-1.8-1.8h3.6v3.6h-3.6z"},
                     {"#b4418e", "m0-2.6l2.6 2.6-2.6 2.6-2.6-2.6z"}};

static const char *const mark_styles[] = {[REPORT_FAULT] = "stroke:var(--bad);stroke-width:1.5",
                                          [REPORT_ELECTION] = "stroke:var(--ink);stroke-dasharray:3 3",
                                          [REPORT_OTHER] = ""};

void page_run_label(const struct page *page, const struct report *run, char label[PAGE_LABEL_SIZE])
{
    const struct report_series *series = report_find_series(run, stage_name(STAGE_COMMITTED));
    bool is_tuned = strcmp(run->tuning, "default") != 0;
    snprintf(label, PAGE_LABEL_SIZE, "%s%s: %s", run->system, is_tuned ? " (tuned)" : "",
             page->is_running_cluster ? "running cluster" : series->moments[0].what);
}

/* --- parts -------------------------------------------------------------------------------------------------------- */

/* A logarithmic axis from 10^low to 10^high nanoseconds. */
struct axis {
    int low, high;
    double from_px, to_px;
};

/* Returns an axis that covers the latencies of all runs, so that plots can be compared. It starts at 0.1 or 1 ms. */
static struct axis latency_axis(const struct page *page, const char *system, double from_px, double to_px)
{
    struct axis axis = {6, 7, from_px, to_px};
    for (size_t i = 0; i < page->n_runs; i++)
        for (size_t k = 0; k < page->runs[i]->n_sets; k++) {
            struct samples *samples = &page->runs[i]->sets[k]->samples;
            if (system != NULL && strcmp(page->runs[i]->system, system) != 0)
                continue;
            while (pow(10, axis.high) < (double)samples_percentile(samples, 100))
                axis.high++;
            if (samples_percentile(samples, 50) < 1000000)
                axis.low = 5;
        }
    return axis;
}

static double axis_position(const struct axis *axis, double ns)
{
    double exponent = fmax(log10(fmax(ns, 1)), axis->low);
    return axis->from_px + (axis->to_px - axis->from_px) * (exponent - axis->low) / (axis->high - axis->low);
}

static const char *tick_label(int exponent, char label[16])
{
    snprintf(label, 16, "%g %s", pow(10, exponent - (exponent < 9 ? 6 : 9)), exponent < 9 ? "ms" : "s");
    return label;
}

static void draw_line(FILE *out, double x1, double y1, double x2, double y2, const char *style)
{
    fprintf(out, "<line x1=\"%.1f\" y1=\"%.1f\" x2=\"%.1f\" y2=\"%.1f\" style=\"%s\"/>\n", x1, y1, x2, y2, style);
}

static void draw_large_marker(FILE *out, enum stage stage, double x, double y)
{
    fprintf(out, "<path transform=\"translate(%.1f %.1f) scale(2)\" fill=\"%s\" d=\"M0 0%s\"/>\n", x, y,
            markers[stage].colour, markers[stage].shape);
}

static void draw_legend(FILE *out, double x)
{
    for (enum stage stage = 0; stage < STAGES; stage++, x += LEGEND_ENTRY) {
        draw_large_marker(out, stage, x + 5, 12);
        plot_text(out, x + 16, 16, "start", stage_label(stage));
    }
}

/* --- stages ------------------------------------------------------------------------------------------------------- */

static double row_height(const struct report *run)
{
    bool is_enforced = report_find_samples(run, stage_name(STAGE_ENFORCED)) != NULL;
    return LANE * (is_enforced ? STAGES : STAGE_PERMIT) + 10;
}

static void draw_row(FILE *out, const struct report *run, const struct axis *axis, double top)
{
    char style[48];
    for (enum stage stage = 0; stage < STAGES; stage++) {
        struct samples *samples = report_find_samples(run, stage_name(stage));
        if (samples == NULL)
            continue;
        double x = axis_position(axis, (double)samples_percentile(samples, 50)), y = top + 5 + LANE * (stage + 0.5);
        snprintf(style, sizeof style, "stroke:%s;stroke-width:1.5", markers[stage].colour);
        draw_line(out, x, y, axis_position(axis, (double)samples_percentile(samples, 100)), y, style);
        draw_large_marker(out, stage, x, y);
    }
}

void page_plot_stages(FILE *out, const struct page *page)
{
    const struct axis axis = latency_axis(page, NULL, ROW_LABEL, RIGHT);
    char label[PAGE_LABEL_SIZE];
    double bottom = LEGEND, top = LEGEND;
    for (size_t i = 0; i < page->n_runs; i++)
        bottom += row_height(page->runs[i]);
    plot_begin(out, "Time until each stage of a revocation: median and maximum", bottom + FOOT);
    draw_legend(out, ROW_LABEL);
    for (int exponent = axis.low; exponent <= axis.high; exponent++) {
        double x = axis_position(&axis, pow(10, exponent));
        draw_line(out, x, LEGEND, x, bottom, "");
        plot_text(out, x, bottom + 16, "middle", tick_label(exponent, label));
    }
    for (size_t i = 0; i < page->n_runs; top += row_height(page->runs[i++])) {
        page_run_label(page, page->runs[i], label);
        draw_line(out, 0, top, RIGHT, top, "stroke:var(--line)");
        plot_text(out, 0, top + row_height(page->runs[i]) / 2 + 4, "start", label);
        draw_row(out, page->runs[i], &axis, top);
    }
    plot_end(out);
}

/* --- timeline ----------------------------------------------------------------------------------------------------- */

struct timeline {
    struct axis latency;
    int64_t from_s, to_s;
};

static double time_position(const struct timeline *timeline, int64_t at_ns)
{
    double share = ((double)at_ns / NS_PER_S - (double)timeline->from_s) / (double)(timeline->to_s - timeline->from_s);
    return AXIS_LABEL + (RIGHT - AXIS_LABEL) * share;
}

static void extend_to(struct timeline *timeline, int64_t at_ns)
{
    timeline->from_s = min_i64(timeline->from_s, (int64_t)floor((double)at_ns / NS_PER_S));
    timeline->to_s = max_i64(timeline->to_s, (int64_t)ceil((double)at_ns / NS_PER_S));
}

static struct timeline timeline_of(const struct page *page, const struct report *run)
{
    struct timeline timeline = {latency_axis(page, run->system, LEGEND + TIMELINE, LEGEND), 0, 1};
    for (const struct report_series *series = run->series; series < run->series + run->n_series; series++) {
        for (size_t i = 0; i < series->n; i++)
            extend_to(&timeline, series->at_ns[i]);
        for (size_t i = 0; i < series->n_moments; i++)
            extend_to(&timeline, series->moments[i].at_ns);
    }
    return timeline;
}

static void draw_axes(FILE *out, const struct timeline *timeline)
{
    char label[24];
    int64_t step_s = 1;
    for (int exponent = timeline->latency.low; exponent <= timeline->latency.high; exponent++) {
        double y = axis_position(&timeline->latency, pow(10, exponent));
        draw_line(out, AXIS_LABEL, y, RIGHT, y, "stroke:var(--line)");
        plot_text(out, AXIS_LABEL - 8, y + 4, "end", tick_label(exponent, label));
    }
    for (int i = 0; (timeline->to_s - timeline->from_s) / step_s > 12; i++)
        step_s *= i % 2 == 0 ? 5 : 2;
    for (int64_t s = timeline->from_s / step_s * step_s; s <= timeline->to_s; s += step_s) {
        snprintf(label, sizeof label, "%lld s", (long long)s);
        plot_text(out, time_position(timeline, s * NS_PER_S), LEGEND + TIMELINE + 18, "middle", label);
    }
}

static void draw_series(FILE *out, const struct timeline *timeline, const struct report_series *series,
                        enum stage stage)
{
    enum { COLUMNS = PLOT_WIDTH / CELL + 1, ROWS = (LEGEND + TIMELINE) / CELL + 1 };
    bool *is_drawn = mem_calloc((size_t)COLUMNS * ROWS, sizeof *is_drawn);
    fprintf(out, "<path fill=\"%s\" opacity=\".8\" d=\"", markers[stage].colour);
    for (size_t i = 0; i < series->n; i++) {
        int x = (int)lround(time_position(timeline, series->at_ns[i]));
        int y = (int)lround(axis_position(&timeline->latency, (double)series->latency_ns[i]));
        bool *cell = &is_drawn[y / CELL * COLUMNS + x / CELL];
        if (!*cell)
            fprintf(out, "M%d %d%s", x, y, markers[stage].shape);
        *cell = true;
    }
    fputs("\"/>\n", out);
    free(is_drawn);
}

static void draw_marks(FILE *out, const struct page *page, const struct timeline *timeline,
                       const struct report_series *series)
{
    double x = AXIS_LABEL + STAGES * LEGEND_ENTRY;
    draw_line(out, x, 5, x, 19, mark_styles[REPORT_FAULT]);
    plot_text(out, x + 8, 16, "start", page->is_running_cluster ? "start of an incident" : "fault");
    x += LEGEND_ENTRY + 20;
    draw_line(out, x, 5, x, 19, mark_styles[REPORT_ELECTION]);
    plot_text(out, x + 8, 16, "start", "new leader observed");
    for (size_t i = 0; i < series->n_moments; i++) {
        x = time_position(timeline, series->moments[i].at_ns);
        draw_line(out, x, LEGEND - 4, x, LEGEND + TIMELINE + 4, mark_styles[series->moments[i].mark]);
    }
}

void page_plot_timeline(FILE *out, const struct page *page, const struct report *run)
{
    const struct timeline timeline = timeline_of(page, run);
    plot_begin(out, "Latency of each revocation by its scheduled start time", LEGEND + TIMELINE + FOOT);
    draw_legend(out, AXIS_LABEL);
    draw_axes(out, &timeline);
    for (enum stage stage = 0; stage < STAGES; stage++) {
        const struct report_series *series = report_find_series(run, stage_name(stage));
        if (series != NULL)
            draw_series(out, &timeline, series, stage);
        if (series != NULL && stage == STAGE_COMMITTED)
            draw_marks(out, page, &timeline, series);
    }
    plot_end(out);
}
