/* Writes metrics in the Prometheus text format 0.0.4, for nodes and enforcement points.
 *
 * Units are seconds and bytes, and the names of counters end in _total, as `promtool check metrics` requires. If the
 * buffer reaches its limit, further output is discarded. exposition_end then returns the error and restores the
 * buffer's original length. */
#ifndef LAPSE_BASE_EXPOSITION_H
#define LAPSE_BASE_EXPOSITION_H

#include "base/bytes.h"
#include "base/histogram.h"

#define EXPOSITION_TYPE "text/plain; version=0.0.4; charset=utf-8"

struct exposition {
    struct buf *out;
    size_t start;
    lapse_result result;
};

struct exposition exposition_begin(struct buf *out);
lapse_result exposition_end(struct exposition *page) LAPSE_MUST_USE;

/* Writes the HELP and TYPE lines that precede a metric's samples. `type` is "counter", "gauge" or "histogram". The
 * metric is marked as changeable unless `help` starts with "[STABLE] " (docs/reference/compatibility.md). */
void exposition_metric(struct exposition *page, const char *name, const char *type, const char *help);
/* Writes one sample. `labels` is a list such as "reason=\"BUSY\"", or "" for no labels. */
void exposition_sample(struct exposition *page, const char *name, const char *labels, double value);
/* Formats name="value" for a list of labels. `label` needs EXPOSITION_LABEL_SIZE bytes for the two lengths. */
#define EXPOSITION_LABEL_SIZE(name_len, value_len) ((name_len) + 2 * (value_len) + sizeof "=\"\"")
void exposition_label(char *label, const char *name, const char *value);
/* Writes one histogram of the current metric. Buckets whose bound is below `from_us` are omitted. */
void exposition_histogram(struct exposition *page, const char *name, const char *labels,
                          const struct histogram *histogram, uint32_t from_us);
/* Writes a metric with one sample. */
void exposition_number(struct exposition *page, const char *name, const char *type, const char *help, double value);

/* Writes the metrics that all programs export: lapse_build_info, lapse_log_lines_dropped_total, and process_* with the
 * names that the Prometheus client libraries use. */
void exposition_process(struct exposition *page, const char *version);

#endif
