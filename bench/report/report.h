/* The results of a run: sets of samples, values, and time series. They can be written as a table and as JSON
 * (docs/reference/benchmark.md has the schema, "lapse-bench/1").
 *
 * A report can be written at any time. The results of a failed run are marked "partial", with the reason. Times are
 * nanoseconds of bench_now_ns(). Samples are durations in nanoseconds unless they have another unit. */
#ifndef LAPSE_BENCH_REPORT_REPORT_H
#define LAPSE_BENCH_REPORT_REPORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "base/histogram.h"
#include "base/result.h"

struct bench_report;
struct system;

struct samples {
    int64_t *ns;
    size_t n, capacity;
};
void samples_add(struct samples *samples, int64_t ns);
void samples_free(struct samples *samples);
/* Returns the nearest-rank percentile in ns: the smallest sample that at least `percent` of all samples do not exceed.
 * Returns 0 if there are no samples. Sorts the samples. */
int64_t samples_percentile(struct samples *samples, double percent);

/* Creates a report, and records the version, tuning, flags, machine (cores, CPU, kernel, memory, file system) and time.
 * `system` is NULL for a report about the machine only. */
struct bench_report *report_new(const char *scenario, const struct system *system);
void report_free(struct bench_report *report);

void report_setting(struct bench_report *report, const char *name, int64_t value);
void report_setting_text(struct bench_report *report, const char *name, const char *value);
/* Returns the report's set of samples with this name, and creates it if necessary. Samples are shown in ms. `what` is a
 * description, such as "event at the last subscriber". Only one thread at a time may use the set. */
struct samples *report_samples(struct bench_report *report, const char *name, const char *what);
/* Sets a single figure, for example report_value(r, "acknowledged_per_s", "acknowledged writes", "1/s", 21000). */
void report_value(struct bench_report *report, const char *name, const char *what, const char *unit, double value);
/* report_part adds a component of the latency for which only a histogram is available, with the buckets of
 * base/histogram.h. Its percentiles are therefore estimates. An empty histogram is ignored. */
#define REPORT_BUCKETS (HISTOGRAM_BOUNDS + 1)
void report_part(struct bench_report *report, const char *name, const char *what,
                 const uint64_t buckets[REPORT_BUCKETS]);
/* Adds a point to a time series. `at_ns` is relative to the series' reference event, and is negative before
 * it. */
void report_point(struct bench_report *report, const char *series, int64_t at_ns, int64_t latency_ns);
/* Marks an event in a series, such as "first deadline". */
void report_moment(struct bench_report *report, const char *series, int64_t at_ns, const char *what);
/* Adds a note for the reader, such as "3 watchers were disconnected". */
void report_note(struct bench_report *report, const char *format, ...) LAPSE_PRINTF(2, 3);
/* Marks the run as incomplete, with the reason. */
void report_partial(struct bench_report *report, const char *why);

/* The warning about a file system in memory, whose type is the argument. */
#define REPORT_IN_MEMORY_FORMAT                                                                                        \
    "The data directory is on a %s, so syncs reach no disk and the latencies are too low. Set TMPDIR to a directory "  \
    "on a disk."
/* Returns whether a file system of this type, such as "tmpfs", keeps its data only in memory. */
bool report_is_in_memory(const char *file_system);
/* Prints that warning on standard error if it applies to the benchmark's temporary directories. */
void report_warn_if_in_memory(void);

void report_print(struct bench_report *report, FILE *out);
/* Writes the report as JSON to `path` ("-": standard output). Returns UNAVAILABLE with the path and the cause. */
lapse_result report_write_json(struct bench_report *report, const char *path, struct lapse_error *error) LAPSE_MUST_USE;

#endif
