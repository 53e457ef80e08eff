#include "bench/report/page_plot.h"

#include <math.h>

#include "bench/report/result.h"
#include "bench/report/svg.h"

/* Positions and sizes in pixels. */
#define SYSTEM_LEFT 176
#define AXIS_LEFT 330
#define AXIS_RIGHT 780
#define HEAD 54
#define FOOT 26
#define LINE_HEIGHT 17
#define GROUP_GAP 8
#define HEADING_HEIGHT 34

static bool is_plotted(const json_t *row, bool has_distance)
{
    return !result_is(row, "profile", "capacity") && result_has_distance(row) == has_distance;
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

static void draw_grid(FILE *out, double top, double bottom)
{
    svg_draw_line(out, 0, top, SVG_WIDTH, top, SVG_GRID, 1);
    for (int i = 0; i <= SVG_DECADES; i++)
        svg_draw_line(out, position(pow(10, i)), top, position(pow(10, i)), bottom, SVG_GRID, 1);
}

/* Draws the rows of one fault from `top` on, or only measures them if `out` is NULL. Returns their height. */
static double draw_group(FILE *out, const json_t *result, const char *label, bool has_distance, double top)
{
    const json_t *row;
    int n = 0;
    RESULT_FOREACH (result, "rows", row) {
        if (!is_plotted(row, has_distance) || !result_is(row, "label", label))
            continue;
        if (out != NULL)
            draw_row(out, row, top + n * LINE_HEIGHT + (GROUP_GAP + LINE_HEIGHT) / 2.0);
        n++;
    }
    return n > 0 ? n * LINE_HEIGHT + GROUP_GAP : 0;
}

/* Draws the groups of rows with or without a distance from `top` on, or only measures them if `out` is NULL. Returns
 * the position of their lower edge. */
static double draw_groups(FILE *out, const json_t *result, bool has_distance, double top)
{
    const json_t *group;
    double y = top;
    RESULT_FOREACH (result, "rows", group) {
        const char *label = result_text(group, "label");
        const double height = result_starts_group(result, group) ? draw_group(NULL, result, label, has_distance, y) : 0;
        if (height > 0 && out != NULL) {
            draw_grid(out, y, y + height);
            svg_draw_text(out, 8, y + (GROUP_GAP + LINE_HEIGHT) / 2.0, "start", label);
            draw_group(out, result, label, has_distance, y);
        }
        y += height;
    }
    return y;
}

/* Like draw_groups, but adds a heading and an axis if there are rows. */
static double draw_section(FILE *out, const json_t *result, bool has_distance, double top)
{
    const double rows_top = top + HEADING_HEIGHT, bottom = draw_groups(NULL, result, has_distance, rows_top);
    if (bottom == rows_top)
        return top;
    if (out != NULL) {
        svg_draw_heading(out, 8, rows_top - 12,
                         has_distance ? "With a simulated distance to the enforcement points" : "On loopback");
        svg_draw_text(out, SVG_WIDTH - 8, rows_top - 12, "end", "median to maximum, ms");
        draw_groups(out, result, has_distance, rows_top);
        for (int i = 0; i <= SVG_DECADES; i++)
            svg_draw_text(out, position(pow(10, i)), bottom + FOOT / 2.0, "middle", svg_decade_labels[i]);
    }
    return bottom + FOOT;
}

static double draw_sections(FILE *out, const json_t *result)
{
    return draw_section(out, result, true, draw_section(out, result, false, HEAD));
}

void page_plot(FILE *out, const json_t *result)
{
    svg_begin(out, "Revocation latency by fault", draw_sections(NULL, result));
    svg_draw_text(out, 8, 12, "start",
                  "Time until a revocation is enforced (Lapse), or until a deletion is committed (other systems).");
    svg_draw_text(out, 8, 29, "start",
                  "A marker is the median, and its line extends to the maximum. A vertical bar is the physical floor.");
    svg_draw_text(out, 8, 46, "start", "The samples of a fault are the slowest revocation of each round.");
    draw_sections(out, result);
    svg_end(out);
}
