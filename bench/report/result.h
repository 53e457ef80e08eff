/* Reads the result of `lapse-bench report`, which is a JSON object with the schema in
 * docs/reference/benchmark.md. The verdict, the page and the documents are all derived from that object.
 *
 * A path names a nested member, as in "enforced.p50". The accessors accept any JSON, including NULL. */
#ifndef LAPSE_BENCH_REPORT_RESULT_H
#define LAPSE_BENCH_REPORT_RESULT_H

#include <jansson.h>
#include <stdbool.h>

#define RESULT_SCHEMA "lapse-bench-report/3"
#define RESULT_TEXT_SIZE 64
/* The profile of a measurement with --endpoints. */
#define RESULT_RUNNING_CLUSTER "running cluster"

/* These return NULL, 0 and "" if the member is absent or null. */
json_t *result_get(const json_t *json, const char *path);
double result_number(const json_t *json, const char *path);
const char *result_text(const json_t *json, const char *path);
/* Returns the value of a string, or "" for any other value. */
const char *result_string(const json_t *value);
/* Returns whether the member is the string `text`. */
bool result_is(const json_t *json, const char *path, const char *text);
/* Returns the member that names the main stage of a row: "enforced" for Lapse, and "first" for a peer. */
const char *result_main_stage(const json_t *row);
/* Returns whether the result is that of a running cluster. Its first row then has all revocations, and each further
 * row is an incident. */
bool result_is_running_cluster(const json_t *result);
/* Returns whether the row's enforcement points are at a simulated distance. Its latencies are then not comparable with
 * those of a row on loopback. */
bool result_has_distance(const json_t *row);
/* Returns whether no earlier row of the result has the label of this row. */
bool result_starts_group(const json_t *result, const json_t *row);

/* Iterates over the array at `path`, with each element in the variable `item`. */
#define RESULT_FOREACH(json, path, item)                                                                               \
    for (size_t item##_index = 0; (item = json_array_get(result_get(json, path), item##_index)) != NULL; item##_index++)

/* These write to `out` and return it. A count has thousands separators, and a latency has a precision that suits its
 * magnitude and no unit. */
const char *result_format_count(double count, char out[RESULT_TEXT_SIZE]);
const char *result_format_ms(double ms, char out[RESULT_TEXT_SIZE]);
/* Writes the name of a row's system with its configuration, as in "etcd 3.5.16, tuned". */
const char *result_format_system(const json_t *row, char out[RESULT_TEXT_SIZE]);

#endif
