#include "bench/report/page_plot.h"

#include <math.h>

#include "base/html.h"
#include "bench/report/result.h"

/* Positions and sizes in pixels. */
#define WIDTH 900
#define SYSTEM_LEFT 176
#define AXIS_LEFT 330
#define AXIS_RIGHT 780
#define HEAD 44
#define FOOT 26
#define LINE_HEIGHT 17
#define GROUP_GAP 8
/* The logarithmic axis has this many decades, from 1 ms on. */
#define DECADES 4

#define INK "var(--ink,#16181d)"
#define GRID "var(--line,#e4e6ea)"

static bool is_plotted(const json_t *row)
{
    return !result_is(row, "profile", "capacity");
}

static double position(double ms)
{
    return AXIS_LEFT + (AXIS_RIGHT - AXIS_LEFT) * fmin(log10(fmax(ms, 1)), DECADES) / DECADES;
}

static void draw_text(FILE *out, double x, double y, const char *anchor, const char *text)
{
    fprintf(out, "<text x=\"%.0f\" y=\"%.0f\" text-anchor=\"%s\" style=\"fill:" INK "\">", x, y + 4, anchor);
    html_text(out, text);
    fputs("</text>\n", out);
}

static void draw_line(FILE *out, double x1, double y1, double x2, double y2, const char *colour, int width)
{
    fprintf(out, "<line x1=\"%.1f\" y1=\"%.1f\" x2=\"%.1f\" y2=\"%.1f\" style=\"stroke:%s;stroke-width:%d\"/>\n", x1,
            y1, x2, y2, colour, width);
}

static void draw_row(FILE *out, const json_t *row, double y)
{
    const bool is_lapse = result_is(row, "system", "lapse");
    const json_t *samples = result_get(row, is_lapse ? "enforced" : "first");
    const double p50 = result_number(samples, "p50"), max = result_number(samples, "max");
    /* These colours are distinguishable with colour vision deficiencies. */
    const char *colour = !is_lapse ? "#8a8f98" : result_is(row, "profile", "idle") ? "#56b4e9" : "#0072b2";
    char text[3 * RESULT_TEXT_SIZE], numbers[2][RESULT_TEXT_SIZE];
    draw_text(out, SYSTEM_LEFT, y, "start", result_format_system(row, text));
    if (samples == NULL)
        return;
    if (result_number(row, "floor") >= 1)
        draw_line(out, position(result_number(row, "floor")), y - 7, position(result_number(row, "floor")), y + 7, INK,
                  1);
    draw_line(out, position(p50), y, position(max), y, colour, 3);
    fprintf(out, "<circle cx=\"%.1f\" cy=\"%.1f\" r=\"4\" fill=\"%s\"/>\n", position(p50), y, colour);
    snprintf(text, sizeof text, "%s to %s%s%s", result_format_ms(p50, numbers[0]), result_format_ms(max, numbers[1]),
             json_is_true(result_get(samples, "client_timeout")) ? " †" : "",
             result_is(row, "result", "fail") ? ", fail" : "");
    draw_text(out, WIDTH - 8, y, "end", text);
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
            draw_line(out, 0, top, WIDTH, top, GRID, 1);
            draw_text(out, 8, top + (GROUP_GAP + LINE_HEIGHT) / 2.0, "start", result_text(group, "label"));
        }
        y += y > top ? GROUP_GAP : 0;
    }
    return y;
}

void page_plot(FILE *out, const json_t *result)
{
    static const char *const ticks[DECADES + 1] = {"1 ms", "10 ms", "100 ms", "1 s", "10 s"};
    const double bottom = draw_groups(NULL, result);
    fprintf(
        out,
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 %d %.0f\" width=\"%d\" height=\"%.0f\" role=\"img\" "
        "font-family=\"system-ui,sans-serif\" font-size=\"12\">\n<title>Revocation latency by fault</title>\n"
        "<rect width=\"100%%\" height=\"100%%\" style=\"fill:var(--card,#fff)\"/>\n",
        WIDTH, bottom + FOOT, WIDTH, bottom + FOOT);
    draw_text(out, 8, 12, "start",
              "Time until a revocation is enforced (Lapse), or until a deletion is committed (other systems).");
    draw_text(out, 8, 29, "start",
              "A marker is the median, and its line extends to the maximum. A vertical bar is the physical floor.");
    draw_text(out, WIDTH - 8, 29, "end", "median to maximum, ms");
    for (int i = 0; i <= DECADES; i++) {
        draw_line(out, position(pow(10, i)), HEAD, position(pow(10, i)), bottom, GRID, 1);
        draw_text(out, position(pow(10, i)), bottom + FOOT / 2.0, "middle", ticks[i]);
    }
    draw_groups(out, result);
    fputs("</svg>\n", out);
}
