/* The elements of the plots of `lapse-bench report`. A plot is a valid file by itself, and takes the colours of a page
 * that contains it. Positions and sizes are in pixels. */
#ifndef LAPSE_BENCH_REPORT_SVG_H
#define LAPSE_BENCH_REPORT_SVG_H

#include <jansson.h>
#include <stdio.h>

#define SVG_WIDTH 900
#define SVG_INK "var(--ink,#16181d)"
#define SVG_GRID "var(--line,#e4e6ea)"
/* A latency axis is logarithmic, and has this many decades from 1 ms on. */
#define SVG_DECADES 4
extern const char *const svg_decade_labels[SVG_DECADES + 1];

void svg_begin(FILE *out, const char *title, double height);
void svg_end(FILE *out);
/* Writes a label whose vertical centre is `y`. `anchor` is "start", "middle" or "end". */
void svg_draw_text(FILE *out, double x, double y, const char *anchor, const char *text);
/* Writes a bold label that starts at `x`. */
void svg_draw_heading(FILE *out, double x, double y, const char *text);
void svg_draw_line(FILE *out, double x1, double y1, double x2, double y2, const char *colour, int width);

/* Returns the position of a latency on its axis, from 0 to 1. A latency outside the axis is placed at its end. */
double svg_scale_latency(double ms);
/* Returns the colour of a row's system and profile. */
const char *svg_choose_colour(const json_t *row);

#endif
