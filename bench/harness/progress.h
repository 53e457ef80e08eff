/* Shows the user the progress of a run. */
#ifndef LAPSE_BENCH_HARNESS_PROGRESS_H
#define LAPSE_BENCH_HARNESS_PROGRESS_H

#include <stdint.h>

/* Prints a progress line on standard error, which replaces the previous line on a terminal. `total` is 0 if unknown. A
 * step is updated at most ten times per second. */
void progress(const char *what, uint64_t done, uint64_t total);
void progress_end(void);

#endif
