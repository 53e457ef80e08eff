/* The result of `lapse-bench report`: several runs of `failover`, as one self-contained HTML page and as JSON. */
#ifndef LAPSE_BENCH_REPORT_PAGE_H
#define LAPSE_BENCH_REPORT_PAGE_H

#include "bench/report/report.h"

#define PAGE_RUNS_MAX 32
#define PAGE_OMISSIONS_MAX 32

struct page {
    /* The report is about a running cluster. It then has one run, in which the user caused the faults. */
    bool is_running_cluster;
    bool is_brief;
    struct report *runs[PAGE_RUNS_MAX];  /* The results of the runs, starting with those of Lapse. */
    char *omissions[PAGE_OMISSIONS_MAX]; /* Sentences about what was not measured, and why. */
    size_t n_runs, n_omissions;
};

void page_add_omission(struct page *page, const char *format, ...) LAPSE_PRINTF(2, 3);
/* Frees the runs and the omissions. */
void page_free(struct page *page);

/* Both functions need at least one run, and fail with UNAVAILABLE if the file cannot be written. */
lapse_result page_write_html(const struct page *page, const char *path, struct lapse_error *error) LAPSE_MUST_USE;
/* The schema is "lapse-bench-report/1". `path` "-" is standard output. */
lapse_result page_write_json(const struct page *page, const char *path, struct lapse_error *error) LAPSE_MUST_USE;

#endif
