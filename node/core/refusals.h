/* A table of the refusals of a node and its enforcement points. Each distinct refusal has one row, with a count and its
 * first and last time. This module does no I/O.
 *
 *   refusals_count --known refusal--> update the row's count and times
 *        |
 *        '--new refusal--> add a row; if the table is full, first evict an eighth of all rows
 *
 * A flood of identical refusals therefore costs one row, and a flood of distinct ones affects only its sender. Eviction
 * starts with the caller that has the most rows, then with that caller's subject that has the most, and then with the
 * least recent row. All callers without a role count as one caller, so together they cannot keep more rows than one
 * caller with a role. */
#ifndef LAPSE_NODE_CORE_REFUSALS_H
#define LAPSE_NODE_CORE_REFUSALS_H

#include "node/limits.h"
#include "proto/responses.h"

struct refusals;

struct refusals *refusals_new(uint32_t rows_max);
void refusals_free(struct refusals *refusals);
uint32_t refusals_rows(const struct refusals *refusals);

/* Adds `refusal->count` occurrences between `first_ms` and `last_ms`. The strings are limited to the lengths in
 * grants.options, and a longer resource or message is truncated. */
void refusals_count(struct refusals *refusals, const struct refusal *refusal);
/* Removes the refusals that last occurred before `before_ms`. */
void refusals_forget(struct refusals *refusals, int64_t before_ms);

struct refusals_query {
    struct slice subject;  /* The refused principal. Matches the caller or the subject. */
    struct slice resource; /* A path or a subtree. Empty matches all refusals of the subject. */
    struct slice action;
    int64_t at_ms;
};
/* Finds the refusals nearest to `at_ms`, nearest first, and returns their number. A refusal for lack of any role
 * matches every resource. The results point into the table and are valid until it changes. */
uint32_t refusals_find(const struct refusals *refusals, const struct refusals_query *query,
                       struct refusal found[LIMIT_REFUSALS_FOUND]);

/* Appends all rows as a lapse.v1.ExplainResponse that contains only refusals. */
lapse_result refusals_save(const struct refusals *refusals, struct buf *out) LAPSE_MUST_USE;
/* Loads the output of refusals_save. Returns false if the input is truncated or malformed. The refusals that precede
 * the defect are still loaded. */
bool refusals_load(struct refusals *refusals, struct slice bytes);

#endif
