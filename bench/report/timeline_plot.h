/* Draws every revocation of `lapse-bench report` against time. */
#ifndef LAPSE_BENCH_REPORT_TIMELINE_PLOT_H
#define LAPSE_BENCH_REPORT_TIMELINE_PLOT_H

#include <jansson.h>
#include <stdbool.h>
#include <stdio.h>

/* Returns whether a row of the result has a timeline. */
bool timeline_plot_has_rows(const json_t *result);
/* Writes an SVG element (svg.h) with one panel for each row that has a timeline, grouped by distance and then by
 * fault. A running cluster has one wide panel with its incidents. */
void timeline_plot(FILE *out, const json_t *result);

#endif
