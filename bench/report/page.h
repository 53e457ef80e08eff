/* Presents the result of `lapse-bench report` (result.h) as a page, as Markdown tables, and on a terminal. */
#ifndef LAPSE_BENCH_REPORT_PAGE_H
#define LAPSE_BENCH_REPORT_PAGE_H

#include <jansson.h>
#include <stdio.h>

#include "base/result.h"

enum page_format {
    PAGE_HTML,     /* A self-contained page without scripts: the verdict, the plots, and the folded tables. */
    PAGE_SVG,      /* The plot of the rows. */
    PAGE_TIMELINE, /* The plot of every revocation against time. */
    PAGE_MARKDOWN  /* Summaries and tables, each between <!-- lapse-bench NAME --> and <!-- lapse-bench end -->. */
};

/* Writes a file. If the result has another result as its member "baseline", the page and the tables compare them.
 * Returns UNAVAILABLE with the path and the cause. */
lapse_result page_write(const json_t *result, enum page_format format, const char *path,
                        struct lapse_error *error) LAPSE_MUST_USE;

/* Prints one line about a row. */
void page_print_row(FILE *out, const json_t *row);
/* Prints the verdict, and the reason for each row that did not pass. */
void page_print_verdict(FILE *out, const json_t *result);
/* Prints the comparison of a result with its member "baseline". */
void page_print_comparison(FILE *out, const json_t *result);

#endif
