/* Draws the plot of the rows of `lapse-bench report`. */
#ifndef LAPSE_BENCH_REPORT_PAGE_PLOT_H
#define LAPSE_BENCH_REPORT_PAGE_PLOT_H

#include <jansson.h>
#include <stdio.h>

/* Writes an SVG element (svg.h) with one line for each row except those of the capacity curve. The rows are grouped by
 * distance, and then by fault. */
void page_plot(FILE *out, const json_t *result);

#endif
