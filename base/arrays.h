/* Sorts and searches arrays of numbers and of slices, and joins slices. */
#ifndef LAPSE_BASE_ARRAYS_H
#define LAPSE_BASE_ARRAYS_H

#include "base/bytes.h"

/* The compare_* functions are callbacks for qsort and bsearch. They define an ascending order. */
static inline int compare_i64(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
    return (x > y) - (x < y);
}

static inline int compare_u64(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static inline int compare_slices(const void *a, const void *b)
{
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

/* Returns true if one of the first `n` items equals `wanted`. The items need not be sorted. */
static inline bool slices_contain(const struct slice *items, size_t n, struct slice wanted)
{
    for (size_t i = 0; i < n; i++)
        if (slice_equal(items[i], wanted))
            return true;
    return false;
}

/* Writes `first`, `separator` and `second` to `out`, which must be large enough, and returns the result. It has no
 * terminating NUL. With an empty `second`, the result is the prefix of all results for that `first`. */
static inline struct slice slice_join(struct slice first, char separator, struct slice second, char *out)
{
    memcpy(out, first.data, first.len);
    out[first.len] = separator;
    if (second.len > 0)
        memcpy(out + first.len + 1, second.data, second.len);
    return slice_of(out, first.len + 1 + second.len);
}

#endif
