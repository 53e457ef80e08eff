/* Draws bar charts and timelines as inline SVG for html_page.h, without scripts or libraries. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_HTML_PLOT_H
#define LAPSE_CLIENT_AUDIT_REPORTS_HTML_PLOT_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#define PLOT_WIDTH 900

struct plot_bar {
    const char *label;
    int64_t value;
};

/* Draws bars with their values above and their labels below, and omits labels that would overlap. `title` is for screen
 * readers. */
void plot_bars(FILE *out, const char *title, const struct plot_bar *bars, size_t n);

struct plot_span {
    const char *label;
    int64_t from_ms, to_ms; /* Start and end of the span; they are equal for a point in time. */
    const char *tone;       /* The span's colour: "wait", "open", "use" or "end". */
};

/* Draws a timeline with one row for each span. */
void plot_spans(FILE *out, const char *title, const struct plot_span *spans, size_t n);

#endif
