#include "bench/report/timeline_plot.h"

#include <math.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "bench/report/result.h"
#include "bench/report/svg.h"

/* Positions and sizes in pixels. A panel consists of its title, the labels of its axes, and the area with the dots. */
#define HEAD 38
#define HEADING_HEIGHT 26
#define COLUMNS 3
#define PANEL_WIDTH 300
#define PANEL_HEIGHT 190
#define AREA_LEFT 54
#define AREA_TOP 42
#define AREA_WIDTH 230
#define AREA_HEIGHT 120
#define PIXELS_PER_TICK 46
/* A running cluster has one wide area, followed by one line for each incident. */
#define WIDE_AREA_TOP 68
#define WIDE_AREA_WIDTH 820
#define WIDE_AREA_HEIGHT 240
#define LEGEND_GAP 40
#define LINE_HEIGHT 17

#define TITLE "Every revocation against time"
#define FAULT_COLOUR "#d55e00"
/* The opacity of a time at which the fault lasted in all rounds. */
#define FAULT_OPACITY 0.16

struct panel {
    FILE *out;
    const json_t *row;
    double left, top;      /* The upper left corner of the area. */
    int width, height;     /* The size of the area. */
    double from_ms, to_ms; /* The range of the time axis. */
};

static double due_ms(const json_t *row, const json_t *round, size_t i)
{
    return result_number(round, "start") + (double)i * 1000 / fmax(result_number(row, "rate"), 1);
}

static double time_position(const struct panel *panel, double ms)
{
    return panel->left + panel->width * fmin(fmax((ms - panel->from_ms) / (panel->to_ms - panel->from_ms), 0), 1);
}

static double latency_position(const struct panel *panel, double ms)
{
    return panel->top + panel->height * (1 - svg_scale_latency(ms));
}

static void find_time_range(struct panel *panel)
{
    const json_t *round;
    panel->from_ms = 0;
    panel->to_ms = 1;
    RESULT_FOREACH (panel->row, "timeline", round) {
        panel->from_ms = fmin(panel->from_ms, due_ms(panel->row, round, 0));
        panel->to_ms = fmax(panel->to_ms, due_ms(panel->row, round, json_array_size(result_get(round, "latencies"))));
    }
}

static void draw_axes(const struct panel *panel)
{
    const double bottom = panel->top + panel->height;
    char text[RESULT_TEXT_SIZE];
    for (int i = 0; i <= SVG_DECADES; i++) {
        const double y = latency_position(panel, pow(10, i));
        svg_draw_line(panel->out, panel->left, y, panel->left + panel->width, y, SVG_GRID, 1);
        svg_draw_text(panel->out, panel->left - 5, y, "end", svg_decade_labels[i]);
    }
    /* The step is 1, 2 or 5 times a power of ten. */
    double step_ms = 1000;
    for (int i = 0; panel->to_ms / step_ms > panel->width / PIXELS_PER_TICK; i++)
        step_ms *= i % 3 == 1 ? 2.5 : 2;
    for (int i = 0; i * step_ms <= panel->to_ms; i++) {
        const double x = time_position(panel, i * step_ms);
        snprintf(text, sizeof text, "%.0f s", i * step_ms / 1000);
        svg_draw_line(panel->out, x, bottom, x, bottom + 4, SVG_INK, 1);
        svg_draw_text(panel->out, x, bottom + 13, "middle", text);
    }
}

/* Shades each round from the fault to the start of its repair, and draws a line at the fault. */
static void draw_fault(const struct panel *panel)
{
    const double x = time_position(panel, 0);
    const json_t *rounds = result_get(panel->row, "timeline"), *round;
    if (result_get(json_array_get(rounds, 0), "repair") == NULL)
        return;
    RESULT_FOREACH (panel->row, "timeline", round)
        fprintf(panel->out,
                "<rect x=\"%.1f\" y=\"%.0f\" width=\"%.1f\" height=\"%d\" fill=\"" FAULT_COLOUR
                "\" opacity=\"%.3f\"/>\n",
                x, panel->top, time_position(panel, result_number(round, "repair")) - x, panel->height,
                FAULT_OPACITY / (double)json_array_size(rounds));
    svg_draw_line(panel->out, x, panel->top, x, panel->top + panel->height, FAULT_COLOUR, 1);
}

/* Draws one dot for all revocations at the same pixel, which limits the size of the file. A revocation that never
 * completed is drawn at the upper edge. A simulated distance would hide the effect of a fault, so the floor of such a
 * row is subtracted. */
static void draw_revocations(const struct panel *panel)
{
    const double floor_ms = result_has_distance(panel->row) ? result_number(panel->row, "floor") : 0;
    const long stride = panel->height + 1;
    bool *is_drawn = mem_calloc((size_t)((panel->width + 1) * stride), sizeof *is_drawn);
    const json_t *round, *latency;
    fprintf(panel->out, "<path stroke=\"%s\" stroke-width=\"2.5\" stroke-linecap=\"round\" d=\"",
            svg_choose_colour(panel->row));
    RESULT_FOREACH (panel->row, "timeline", round) {
        size_t i = 0;
        RESULT_FOREACH (round, "latencies", latency) {
            const double ms = json_is_number(latency) ? json_number_value(latency) - floor_ms : INFINITY;
            const long x = lround(time_position(panel, due_ms(panel->row, round, i++)) - panel->left);
            const long y = lround(latency_position(panel, ms) - panel->top);
            if (!is_drawn[x * stride + y])
                fprintf(panel->out, "M%.0f %.0fh.1", panel->left + (double)x, panel->top + (double)y);
            is_drawn[x * stride + y] = true;
        }
    }
    fputs("\"/>\n", panel->out);
    free(is_drawn);
}

static void draw_panel(FILE *out, const json_t *row, double section_top, int index)
{
    const int column = index % COLUMNS, line = index / COLUMNS;
    struct panel panel = {
        out,        row,        column * PANEL_WIDTH + AREA_LEFT, section_top + line * PANEL_HEIGHT + AREA_TOP,
        AREA_WIDTH, AREA_HEIGHT};
    char subtitle[2 * RESULT_TEXT_SIZE], floor_ms[RESULT_TEXT_SIZE];
    if (result_has_distance(row))
        snprintf(subtitle, sizeof subtitle, "Time above the floor of %s ms",
                 result_format_ms(result_number(row, "floor"), floor_ms));
    else
        result_format_system(row, subtitle);
    find_time_range(&panel);
    svg_draw_heading(out, panel.left, panel.top - 28, result_text(row, "label"));
    svg_draw_text(out, panel.left, panel.top - 13, "start", subtitle);
    draw_axes(&panel);
    draw_fault(&panel);
    draw_revocations(&panel);
}

/* Draws the panels with or without a distance from `top` on, or only counts them if `out` is NULL. Returns their
 * number. */
static int draw_panels(FILE *out, const json_t *result, bool has_distance, double top)
{
    const json_t *group, *row;
    int n = 0;
    RESULT_FOREACH (result, "rows", group) {
        if (!result_starts_group(result, group))
            continue;
        RESULT_FOREACH (result, "rows", row) {
            if (result_get(row, "timeline") == NULL || result_has_distance(row) != has_distance ||
                !result_is(row, "label", result_text(group, "label")))
                continue;
            if (out != NULL)
                draw_panel(out, row, top, n);
            n++;
        }
    }
    return n;
}

/* Draws a heading and the panels, or only measures them if `out` is NULL. Returns the position of their lower edge. */
static double draw_section(FILE *out, const json_t *result, bool has_distance, double top)
{
    const int n_lines = (draw_panels(NULL, result, has_distance, top) + COLUMNS - 1) / COLUMNS;
    if (n_lines == 0)
        return top;
    if (out != NULL) {
        svg_draw_heading(out, 8, top + HEADING_HEIGHT / 2.0,
                         has_distance ? "With a simulated distance to the enforcement points: time until a revocation "
                                        "is enforced, above the floor"
                                      : "On loopback: time until a revocation is enforced (Lapse), or until a deletion "
                                        "is committed (other systems)");
        draw_panels(out, result, has_distance, top + HEADING_HEIGHT);
    }
    return top + HEADING_HEIGHT + n_lines * PANEL_HEIGHT;
}

static double draw_sections(FILE *out, const json_t *result)
{
    return draw_section(out, result, true, draw_section(out, result, false, HEAD));
}

bool timeline_plot_has_rows(const json_t *result)
{
    return draw_sections(NULL, result) > HEAD;
}

/* Shades an incident, writes its number above the area, and its label in line `number` below the area. */
static void draw_incident(const struct panel *panel, const json_t *incident, size_t number)
{
    const double left = time_position(panel, result_number(incident, "start"));
    const double width = fmax(time_position(panel, result_number(incident, "end")) - left, 3);
    const double y = panel->top + panel->height + LEGEND_GAP + (double)(number - 1) * LINE_HEIGHT;
    char text[RESULT_TEXT_SIZE];
    fprintf(panel->out,
            "<rect x=\"%.1f\" y=\"%.0f\" width=\"%.1f\" height=\"%d\" fill=\"" FAULT_COLOUR "\" opacity=\"%.3f\"/>\n",
            left, panel->top, width, panel->height, FAULT_OPACITY);
    snprintf(text, sizeof text, "%zu", number);
    svg_draw_text(panel->out, left + width / 2, panel->top - 10, "middle", text);
    svg_draw_text(panel->out, panel->left - 8, y, "end", text);
    svg_draw_text(panel->out, panel->left, y, "start", result_text(incident, "label"));
}

static void draw_running_cluster(FILE *out, const json_t *rows)
{
    const size_t n_incidents = json_array_size(rows) - 1;
    struct panel panel = {out, json_array_get(rows, 0), AREA_LEFT, WIDE_AREA_TOP, WIDE_AREA_WIDTH, WIDE_AREA_HEIGHT};
    find_time_range(&panel);
    svg_begin(out, TITLE, WIDE_AREA_TOP + WIDE_AREA_HEIGHT + LEGEND_GAP + (double)n_incidents * LINE_HEIGHT);
    svg_draw_text(out, 8, 12, "start",
                  "A dot is the time until one revocation is enforced. Its horizontal position is the time at which it "
                  "was due.");
    svg_draw_text(out, 8, 29, "start",
                  "A shaded period is an incident. Its label has the elections and the conditions that the nodes "
                  "reported at that time.");
    draw_axes(&panel);
    for (size_t i = 1; i <= n_incidents; i++)
        draw_incident(&panel, json_array_get(rows, i), i);
    draw_revocations(&panel);
    svg_end(out);
}

void timeline_plot(FILE *out, const json_t *result)
{
    if (result_is_running_cluster(result)) {
        draw_running_cluster(out, result_get(result, "rows"));
        return;
    }
    svg_begin(out, TITLE, draw_sections(NULL, result));
    svg_draw_text(out, 8, 12, "start",
                  "A dot is one revocation, at the time when it was due. All rounds are overlaid, and each panel has "
                  "its own time scale.");
    svg_draw_text(out, 8, 29, "start", "The fault starts at the orange line. The shading ends when its repair starts.");
    draw_sections(out, result);
    svg_end(out);
}
