/* The contents of a report, for the files that present it, such as report_table.c and report_json.c. */
#ifndef LAPSE_BENCH_REPORT_REPORT_INTERNAL_H
#define LAPSE_BENCH_REPORT_REPORT_INTERNAL_H

#include <jansson.h>

#include "bench/report/report.h"

struct report_set {
    char *name, *what;
    struct samples samples;
};

struct report_figure {
    char *name, *what, *unit;
    double value;
};

struct report_part_entry {
    char *name, *what;
    uint64_t n;
    double p50, p99;
};

struct report_setting_entry {
    char *name;
    char *text; /* The setting's value; NULL if it is a number. */
    int64_t number;
};

struct report_moment_entry {
    int64_t at_ns;
    char *what;
};

struct report_series {
    char *name;
    int64_t *at_ns, *latency_ns;
    size_t n, capacity;
    struct report_moment_entry *moments;
    size_t n_moments;
};

struct report_machine {
    long cores;
    double load; /* The machine's load average over the last minute. */
    uint64_t memory_bytes;
    char processor[128], kernel[128], file_system[64];
};

struct bench_report {
    char *scenario;
    char *system, *version, *tuning, *flags; /* NULL in a report about the machine only. */
    uint32_t nodes;
    char time[32]; /* Start time, in UTC. */
    struct report_machine machine;
    struct report_setting_entry *settings;
    /* The sets of samples. Each is allocated separately, because scenarios keep pointers to the samples. */
    struct report_set **sets;
    struct report_figure *figures;
    struct report_part_entry *parts;
    struct report_series *series;
    char **notes;
    size_t n_settings, n_sets, n_figures, n_parts, n_series, n_notes;
    char *partial; /* Why the run is incomplete; NULL if it is complete. */
};

void report_machine_read(struct report_machine *machine);
json_t *report_machine_json(const struct report_machine *machine);
json_t *report_parts_json(const struct bench_report *report);
/* Writes `json` to `path` ("-": standard output) and releases it. */
lapse_result report_dump_json(json_t *json, const char *path, struct lapse_error *error) LAPSE_MUST_USE;
double report_ms(int64_t ns);
double samples_mean_ms(const struct samples *samples);

#endif
