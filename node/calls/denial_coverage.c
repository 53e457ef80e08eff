#include "node/calls/denial_coverage.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash_table.h"
#include "base/minmax.h"

/* Identifies the item that a report continues. The struct has no padding. */
struct item_key {
    int64_t started_ms;
    uint64_t refusals_sent;
    char point[(LIMIT_POINT_ID + 8) / 8 * 8];
};

struct item {
    struct item_key key;
    UT_hash_handle hh;
    uint64_t serial;                 /* Increases in the order of the hash table. */
    struct denial_progress progress; /* Its `point` refers to the key. */
};

struct denial_coverage {
    struct item *items; /* A hash table, with the most recently advanced item last. */
    uint32_t max;
    uint64_t last_serial;
};

struct denial_coverage *denial_coverage_new(uint32_t items_max)
{
    struct denial_coverage *coverage = mem_calloc(1, sizeof *coverage);
    CHECK(items_max > 0);
    coverage->max = items_max;
    return coverage;
}

static void remove_item(struct denial_coverage *coverage, struct item *item)
{
    /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): the analyzer misses that uthash updates the first item */
    HASH_DEL(coverage->items, item);
    free(item);
}

void denial_coverage_free(struct denial_coverage *coverage)
{
    if (coverage != NULL)
        denial_coverage_forget(coverage, INT64_MAX);
    free(coverage);
}

bool denial_coverage_add(struct denial_coverage *coverage, const struct denial_progress *progress)
{
    struct item *item = mem_calloc(1, sizeof *item), *previous;
    item->key.started_ms = progress->started_ms;
    item->key.refusals_sent = progress->refusals_before;
    CHECK(slice_to_cstr(progress->point, item->key.point, sizeof item->key.point));
    item->progress = *progress;
    item->progress.point = slice_str(item->key.point);
    item->serial = ++coverage->last_serial;
    HASH_FIND(hh, coverage->items, &item->key, sizeof item->key, previous);
    const bool is_significant =
        previous == NULL || progress->last || progress->refusals_sent != progress->refusals_before;
    if (previous != NULL) {
        item->progress.from_ms = previous->progress.from_ms;
        item->progress.refusals_before = previous->progress.refusals_before;
        item->progress.through_ms = max_i64(progress->through_ms, previous->progress.through_ms);
        remove_item(coverage, previous);
    } else if (HASH_COUNT(coverage->items) == coverage->max) {
        remove_item(coverage, coverage->items);
    }
    item->key.refusals_sent = progress->refusals_sent;
    /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): the analyzer misses that uthash updates the first item */
    HASH_ADD(hh, coverage->items, key, sizeof item->key, item);
    return is_significant;
}

void denial_coverage_forget(struct denial_coverage *coverage, int64_t before_ms)
{
    for (struct item *next, *item = coverage->items; item != NULL; item = next) {
        next = item->hh.next;
        if (item->progress.through_ms < before_ms)
            remove_item(coverage, item);
    }
}

uint64_t denial_coverage_list(const struct denial_coverage *coverage, uint64_t cursor, uint32_t page_size,
                              struct wire_writer *out)
{
    uint32_t n = 0;
    for (const struct item *item = coverage->items; item != NULL; item = item->hh.next) {
        if (item->serial < cursor)
            continue;
        if (n++ == page_size)
            return item->serial;
        denial_progress_put(out, API_FIELD_LIST_DENIALS_RESPONSE_PROGRESS, &item->progress);
    }
    return 0;
}
