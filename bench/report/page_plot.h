/* The inline SVG plots of page.h. Latencies are on a logarithmic axis, and each stage has a colour and a shape. */
#ifndef LAPSE_BENCH_REPORT_PAGE_PLOT_H
#define LAPSE_BENCH_REPORT_PAGE_PLOT_H

#include "bench/report/page.h"

#define PAGE_LABEL_SIZE 128

/* Writes the run's system and fault, such as "etcd (tuned): leader frozen". */
void page_run_label(const struct page *page, const struct report *run, char label[PAGE_LABEL_SIZE]);

/* Draws a row for each run, with the median and the maximum of each stage. */
void page_plot_stages(FILE *out, const struct page *page);
/* Draws the latency of each revocation of `run` over time, with faults and elections. */
void page_plot_timeline(FILE *out, const struct page *page, const struct report *run);

#endif
