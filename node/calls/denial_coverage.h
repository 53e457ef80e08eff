/* The periods for which a node has all denials of an enforcement point. A point ends each report with a
 * lapse.v1.DenialProgress, and consecutive reports of one process merge into one item:
 *
 *   refusals 0..5, refusals 5..9, (9..12 went to another node, or were lost), refusals 12..12   -->   0..9, 12..12
 *
 * A full table evicts the item that has not advanced for the longest time. A missing item is a gap for the reader, so
 * no eviction goes unnoticed. This module performs no I/O, and is not thread-safe. */
#ifndef LAPSE_NODE_CALLS_DENIAL_COVERAGE_H
#define LAPSE_NODE_CALLS_DENIAL_COVERAGE_H

#include "proto/responses.h"

/* Maximum size of one item in the output of denial_coverage_list. */
#define DENIAL_COVERAGE_BYTES_MAX (LIMIT_POINT_ID + 96)

struct denial_coverage;

struct denial_coverage *denial_coverage_new(uint32_t items_max);
/* Accepts NULL. */
void denial_coverage_free(struct denial_coverage *coverage);

/* Adds a report. Returns false if it has only advanced the time of an item. */
bool denial_coverage_add(struct denial_coverage *coverage, const struct denial_progress *progress);
/* Removes the items that end before the cluster time `before_ms`. */
void denial_coverage_forget(struct denial_coverage *coverage, int64_t before_ms);
/* Appends at most `page_size` items as ListDenialsResponse.progress. `cursor` is 0 or the result for the previous page.
 * Returns 0 after the last page. An item that advances between two pages appears again. */
uint64_t denial_coverage_list(const struct denial_coverage *coverage, uint64_t cursor, uint32_t page_size,
                              struct wire_writer *out);

#endif
