#include "bench/report/svg.h"

#include <math.h>

#include "base/html.h"
#include "bench/report/result.h"

const char *const svg_decade_labels[SVG_DECADES + 1] = {"1 ms", "10 ms", "100 ms", "1 s", "10 s"};

void svg_begin(FILE *out, const char *title, double height)
{
    fprintf(
        out,
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 %d %.0f\" width=\"%d\" height=\"%.0f\" role=\"img\" "
        "font-family=\"system-ui,sans-serif\" font-size=\"12\">\n<title>%s</title>\n"
        "<rect width=\"100%%\" height=\"100%%\" style=\"fill:var(--card,#fff)\"/>\n",
        SVG_WIDTH, height, SVG_WIDTH, height, title);
}

void svg_end(FILE *out)
{
    fputs("</svg>\n", out);
}

void svg_draw_text(FILE *out, double x, double y, const char *anchor, const char *text)
{
    fprintf(out, "<text x=\"%.0f\" y=\"%.0f\" text-anchor=\"%s\" style=\"fill:" SVG_INK "\">", x, y + 4, anchor);
    html_text(out, text);
    fputs("</text>\n", out);
}

void svg_draw_heading(FILE *out, double x, double y, const char *text)
{
    fputs("<g font-weight=\"bold\">", out);
    svg_draw_text(out, x, y, "start", text);
    fputs("</g>\n", out);
}

void svg_draw_line(FILE *out, double x1, double y1, double x2, double y2, const char *colour, int width)
{
    fprintf(out, "<line x1=\"%.1f\" y1=\"%.1f\" x2=\"%.1f\" y2=\"%.1f\" style=\"stroke:%s;stroke-width:%d\"/>\n", x1,
            y1, x2, y2, colour, width);
}

double svg_scale_latency(double ms)
{
    return fmin(log10(fmax(ms, 1)), SVG_DECADES) / SVG_DECADES;
}

const char *svg_choose_colour(const json_t *row)
{
    /* These colours are distinguishable with colour vision deficiencies. */
    return !result_is(row, "system", "lapse")                                         ? "#8a8f98"
           : result_is(row, "profile", "idle") || result_is(row, "profile", "agents") ? "#56b4e9"
                                                                                      : "#0072b2";
}
