/* A table of the refusals of a node and its enforcement points. Each distinct refusal has one row, with a count and its
 * first and last time. This module does no I/O.
 *
 *   denial_table_count --known refusal--> update the row's count and times
 *        |
 *        '--new refusal--> add a row; if the table is full, evict an eighth of a random sample of the rows
 *
 * A flood of identical refusals therefore costs one row, and a flood of distinct ones affects only its sender. Eviction
 * starts with the caller that has the most rows, then with that caller's subject that has the most, and then with the
 * least recent row. All callers without a role count as one caller, so together they cannot keep more rows than one
 * caller with a role. The evicted counts of an enforcement point move to its row with REASON_OVERFLOW.
 *
 * A row has its counts in intervals, so that a query can select a period. Older intervals are merged into longer
 * ones. */
#ifndef LAPSE_NODE_CALLS_DENIAL_TABLE_H
#define LAPSE_NODE_CALLS_DENIAL_TABLE_H

#include "node/limits.h"
#include "proto/responses.h"

struct denial_table;

struct denial_table *denial_table_new(uint32_t rows_max);
void denial_table_free(struct denial_table *table);
uint32_t denial_table_rows(const struct denial_table *table);

/* Adds `refusal->count` occurrences between `first_ms` and `last_ms`. The strings are limited to the lengths in
 * grants.options, and a longer resource or message is truncated. */
void denial_table_count(struct denial_table *table, const struct refusal *refusal);
/* Removes the refusals that last occurred before `before_ms`. */
void denial_table_forget(struct denial_table *table, int64_t before_ms);

struct denial_query {
    struct slice subject;  /* The refused principal. Matches the caller or the subject. */
    struct slice resource; /* A path or a subtree. Empty matches all refusals of the subject. */
    struct slice action;
    int64_t at_ms;
};
/* Finds the refusals nearest to `at_ms`, nearest first, and returns their number. It omits observed refusals and
 * terminations. A refusal for lack of any role matches every resource. The results point into the table and are valid
 * until it changes. */
uint32_t denial_table_find(const struct denial_table *table, const struct denial_query *query,
                           struct refusal found[LIMIT_REFUSALS_FOUND]);

/* As in lapse.v1.ListDenialsRequest, but `until_ms` is INT64_MAX if there is no limit. */
struct denial_filter {
    struct slice resource;
    int64_t since_ms, until_ms;
};
/* Appends at most `page_size` matching denials of enforcement points as ListDenialsResponse.denials. `cursor` is 0 or
 * the result for the previous page. Returns 0 after the last page. */
uint64_t denial_table_list(const struct denial_table *table, const struct denial_filter *filter, uint64_t cursor,
                           uint32_t page_size, struct wire_writer *out);

/* Maximum size of one saved row. */
#define DENIAL_ROW_BYTES_MAX (LIMIT_REFUSAL_BYTES + 24 * LIMIT_REFUSAL_INTERVALS + 64)
/* Appends one field for each row. With `is_plain`, the fields are ExplainResponse.refusals, which releases before
 * feature level 7 can read. That format has one interval for each row, and omits the rows that need level 7. */
void denial_table_save(const struct denial_table *table, bool is_plain, struct wire_writer *out);
/* Loads one field of denial_table_save. Returns false if it is malformed. */
bool denial_table_load(struct denial_table *table, const struct wire_field *field);

#endif
