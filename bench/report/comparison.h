/* Compares two results of `lapse-bench report` (result.h). Each function returns a new table, which is an array of
 * lines. A line is an array of at most COMPARISON_COLUMNS strings, and the first line has the titles. */
#ifndef LAPSE_BENCH_REPORT_COMPARISON_H
#define LAPSE_BENCH_REPORT_COMPARISON_H

#include <jansson.h>

#define COMPARISON_COLUMNS 7
#define COMPARISON_EXPLANATION                                                                                         \
    "A range in parentheses covers the rounds of a fault, or five equal periods of a row without a fault. "            \
    "If the ranges overlap, the change may be noise."

/* Lists the latencies of every row that either result has, with their spread. */
json_t *comparison_list_latencies(const json_t *baseline, const json_t *result);
/* Lists the start times, and the commands, versions, settings and properties of the machine that differ. */
json_t *comparison_list_conditions(const json_t *baseline, const json_t *result);

#endif
