#include "bench/report/page_plot.h"

#include <math.h>

#include "bench/report/result.h"
#include "bench/report/svg.h"

/* Positions and sizes in pixels. */
#define SYSTEM_LEFT 176
#define AXIS_LEFT 330
#define AXIS_RIGHT 780
#define HEAD 61
#define FOOT 26
#define LINE_HEIGHT 17
#define GROUP_GAP 8

static bool is_plotted(const json_t *row)
{
    return !result_is(row, "profile", "capacity");
}

static double position(double ms)
{
    return AXIS_LEFT + (AXIS_RIGHT - AXIS_LEFT) * svg_scale_latency(ms);
}

static void draw_row(FILE *out, const json_t *row, double y)
{
    const json_t *slowest = result_get(result_get(row, "slowest"), result_main_stage(row));
    const json_t *samples = slowest != NULL ? slowest : result_get(row, result_main_stage(row));
    const double median = result_number(samples, slowest != NULL ? "median" : "p50"),
                 max = result_number(samples, "max");
    const char *colour = svg_choose_colour(row);
    char text[3 * RESULT_TEXT_SIZE], numbers[2][RESULT_TEXT_SIZE];
    if (!result_is(row, "profile", RESULT_RUNNING_CLUSTER)) /* The label of an incident needs this column too. */
        svg_draw_text(out, SYSTEM_LEFT, y, "start", result_format_system(row, text));
    if (samples == NULL)
        return;
    if (result_number(row, "floor") >= 1)
        svg_draw_line(out, position(result_number(row, "floor")), y - 7, position(result_number(row, "floor")), y + 7,
                      SVG_INK, 1);
    svg_draw_line(out, position(median), y, position(max), y, colour, 3);
    fprintf(out, "<circle cx=\"%.1f\" cy=\"%.1f\" r=\"4\" fill=\"%s\"/>\n", position(median), y, colour);
    snprintf(text, sizeof text, "%s to %s%s%s", result_format_ms(median, numbers[0]), result_format_ms(max, numbers[1]),
             json_is_true(result_get(samples, "client_timeout")) ? " †" : "",
             result_is(row, "result", "fail") ? ", fail" : "");
    svg_draw_text(out, SVG_WIDTH - 8, y, "end", text);
}

/* Draws the groups of rows, or only measures them if `out` is NULL. Returns the position of their lower edge. */
static double draw_groups(FILE *out, const json_t *result)
{
    const json_t *group, *row;
    double y = HEAD;
    RESULT_FOREACH (result, "rows", group) {
        const double top = y;
        if (!result_starts_group(result, group))
            continue;
        RESULT_FOREACH (result, "rows", row) {
            if (!is_plotted(row) || !result_is(row, "label", result_text(group, "label")))
                continue;
            if (out != NULL)
                draw_row(out, row, y + (GROUP_GAP + LINE_HEIGHT) / 2.0);
            y += LINE_HEIGHT;
        }
        if (y > top && out != NULL) {
            svg_draw_line(out, 0, top, SVG_WIDTH, top, SVG_GRID, 1);
            svg_draw_text(out, 8, top + (GROUP_GAP + LINE_HEIGHT) / 2.0, "start", result_text(group, "label"));
        }
        y += y > top ? GROUP_GAP : 0;
    }
    return y;
}

void page_plot(FILE *out, const json_t *result)
{
    const double bottom = draw_groups(NULL, result);
    svg_begin(out, "Revocation latency by fault", bottom + FOOT);
    svg_draw_text(out, 8, 12, "start",
                  "Time until a revocation is enforced (Lapse), or until a deletion is committed (other systems).");
    svg_draw_text(out, 8, 29, "start",
                  "A marker is the median, and its line extends to the maximum. A vertical bar is the physical floor.");
    svg_draw_text(out, 8, 46, "start",
                  result_is(result, "schema", RESULT_SCHEMA)
                      ? "The samples of a fault are the slowest revocation of each round."
                      : "The samples of a fault are the revocations between the fault and the recovery.");
    svg_draw_text(out, SVG_WIDTH - 8, 46, "end", "median to maximum, ms");
    for (int i = 0; i <= SVG_DECADES; i++) {
        svg_draw_line(out, position(pow(10, i)), HEAD, position(pow(10, i)), bottom, SVG_GRID, 1);
        svg_draw_text(out, position(pow(10, i)), bottom + FOOT / 2.0, "middle", svg_decade_labels[i]);
    }
    draw_groups(out, result);
    svg_end(out);
}
