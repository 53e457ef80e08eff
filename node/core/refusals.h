/* What a node and its enforcement points have refused, each refusal once, with how often and since when. Pure.
 *
 *   refusals_count --the same was refused before--> its row: one more, and when
 *        |
 *        '--a new one--> a row of its own; when there is no more room, an eighth of all rows goes first
 *
 * So a flood of one refusal costs one row. A flood of different ones hurts only its sender: eviction starts with the
 * caller that has the most rows, within those with the subject that has the most, and within those with the least
 * recent row. All callers without a role count as one: they may be many, but they fill only a single share. */
#ifndef LAPSE_NODE_CORE_REFUSALS_H
#define LAPSE_NODE_CORE_REFUSALS_H

#include "node/limits.h"
#include "proto/answers.h"

struct refusals;

struct refusals *refusals_new(uint32_t rows_max);
void refusals_free(struct refusals *refusals);
uint32_t refusals_rows(const struct refusals *refusals);

/* Adds `refusal->count` of them, from `first_ms` to `last_ms`. Its texts have the lengths that grants.options says; a
 * longer one is cut. */
void refusals_count(struct refusals *refusals, const struct refusal *refusal);
/* Forgets the refusals that were last seen before `before_ms`. */
void refusals_forget(struct refusals *refusals, int64_t before_ms);

struct refusals_question {
    struct slice subject;  /* who was refused, as the caller or the subject */
    struct slice resource; /* a path or a subtree; empty: all that was refused to the subject */
    struct slice action;
    int64_t at_ms;
};
/* The refusals nearest to `at_ms`, the nearest first; those that say that the subject has no role answer questions
 * about every resource. Returns how many. They borrow from the table until it changes. */
uint32_t refusals_find(const struct refusals *refusals, const struct refusals_question *question,
                       struct refusal found[LIMIT_REFUSALS_FOUND]);

/* Appends all of them: a lapse.v1.ExplainResponse that has nothing else. */
lapse_result refusals_save(const struct refusals *refusals, struct buf *out) LAPSE_MUST_USE;
/* Counts what refusals_save has written. False when the bytes end in the middle of a refusal, or are something else;
 * what came before that is counted. */
bool refusals_load(struct refusals *refusals, struct slice bytes);

#endif
