#include "client/audit/reports/html_plot.h"

#include <inttypes.h>
#include <string.h>

#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/html_page.h"

#define WIDTH ((double)PLOT_WIDTH)
#define HEIGHT 190.0  /* Height of a bar chart. */
#define BAR_MAX 110.0 /* Maximum width of a bar and its gap. */
#define FOOT 24.0     /* Space for the labels below the bars. */
#define HEAD 20.0     /* Space for the values above the bars. */
#define LABEL 190.0   /* Space for the labels to the left of spans. */
#define ROW 24.0

/* Starts a plot with a height of `height` pixels. `title` is for screen readers. */
static void plot_begin(FILE *out, const char *title, double height)
{
    fprintf(out,
            "<div class=\"plot\" tabindex=\"0\"><svg viewBox=\"0 0 %.0f %.0f\" width=\"%.0f\" height=\"%.0f\" "
            "role=\"img\"><title>",
            WIDTH, height, WIDTH, height);
    html_text(out, title);
    fputs("</title>\n", out);
}

static void plot_end(FILE *out)
{
    fputs("</svg></div>\n", out);
}

/* Draws a label. `anchor` is "start", "middle" or "end". */
static void plot_text(FILE *out, double x, double y, const char *anchor, const char *text)
{
    fprintf(out, "<text x=\"%.1f\" y=\"%.1f\" text-anchor=\"%s\">", x, y, anchor);
    html_text(out, text);
    fputs("</text>\n", out);
}

void plot_bars(FILE *out, const char *title, const struct plot_bar *bars, size_t n)
{
    double even = n == 0 ? WIDTH : WIDTH / (double)n, step = even < BAR_MAX ? even : BAR_MAX,
           bar_area = HEIGHT - FOOT - HEAD;
    int64_t max_value = 1;
    size_t longest_label = 1;
    for (size_t i = 0; i < n; i++) {
        max_value = max_i64(max_value, bars[i].value);
        longest_label = max_u64(longest_label, strlen(bars[i].label));
    }
    double scale = bar_area / (double)max_value;
    size_t every = (size_t)((double)(longest_label * 7 + 8) / step) + 1;
    char number[32];
    plot_begin(out, title, HEIGHT);
    for (size_t i = 0; i < n; i++) {
        double height = (double)bars[i].value * scale, x = (double)i * step;
        fprintf(out, "<rect x=\"%.1f\" y=\"%.1f\" width=\"%.1f\" height=\"%.1f\"/>\n", x + step * .12,
                HEIGHT - FOOT - height, step * .76, height);
        snprintf(number, sizeof number, "%" PRId64, bars[i].value);
        if (bars[i].value > 0 && step > 7.0 * (double)strlen(number))
            plot_text(out, x + step / 2, HEIGHT - FOOT - height - 5, "middle", number);
        if (i % every == 0)
            plot_text(out, x + step / 2, HEIGHT - 7, "middle", bars[i].label);
    }
    fprintf(out, "<line x1=\"0\" x2=\"%.0f\" y1=\"%.1f\" y2=\"%.1f\"/>\n", WIDTH, HEIGHT - FOOT, HEIGHT - FOOT);
    plot_end(out);
}

/* --- Spans -------------------------------------------------------------------------------------------------------- */

static void draw_span(FILE *out, const struct plot_span *span, double y, int64_t from_ms, double scale)
{
    double x = LABEL + (double)(span->from_ms - from_ms) * scale, width = (double)(span->to_ms - span->from_ms) * scale;
    char duration[AUDIT_CLOCK_SIZE];
    if (width < 3)
        width = 3;
    if (x + width > WIDTH)
        x = WIDTH - width;
    plot_text(out, 0, y + 14, "start", span->label);
    fprintf(out, "<rect x=\"%.1f\" y=\"%.1f\" width=\"%.1f\" height=\"14\" rx=\"2\" class=\"%s\"/>\n", x, y + 3, width,
            span->tone);
    audit_duration(span->to_ms - span->from_ms, duration);
    if (span->to_ms > span->from_ms && x + width + 90 < WIDTH)
        plot_text(out, x + width + 6, y + 14, "start", duration);
    else if (span->to_ms > span->from_ms && x - LABEL > 90)
        plot_text(out, x - 6, y + 14, "end", duration);
}

void plot_spans(FILE *out, const char *title, const struct plot_span *spans, size_t n)
{
    int64_t from_ms = INT64_MAX, to_ms = 0;
    char clock[AUDIT_CLOCK_SIZE];
    for (size_t i = 0; i < n; i++) {
        from_ms = spans[i].from_ms < from_ms ? spans[i].from_ms : from_ms;
        to_ms = spans[i].to_ms > to_ms ? spans[i].to_ms : to_ms;
    }
    if (n == 0)
        return;
    double scale = (WIDTH - LABEL) / (double)(to_ms > from_ms ? to_ms - from_ms : 1), height = ROW * (double)n + FOOT;
    plot_begin(out, title, height);
    for (size_t i = 0; i < n; i++)
        draw_span(out, &spans[i], ROW * (double)i, from_ms, scale);
    fprintf(out, "<line x1=\"%.0f\" x2=\"%.0f\" y1=\"%.1f\" y2=\"%.1f\"/>\n", LABEL, WIDTH, ROW * (double)n,
            ROW * (double)n);
    plot_text(out, LABEL, height - 7, "start", audit_clock(from_ms, clock));
    plot_text(out, WIDTH, height - 7, "end", audit_clock(to_ms, clock));
    plot_end(out);
}
