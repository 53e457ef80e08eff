/* Iterates over the patterns that cover a resource, from the resource itself to "*". The iterator is used to look up
 * entries that are keyed by pattern. Internal to store/.
 *
 *    db/prod/orders --> "db/prod/orders", "db/prod/" and an asterisk, "db/" and an asterisk, "*"
 */
#ifndef LAPSE_PROTO_GRANT_PATTERNS_H
#define LAPSE_PROTO_GRANT_PATTERNS_H

#include "base/bytes.h"
#include "base/limits.h"

struct patterns {
    struct slice resource;
    size_t len; /* Length of the next prefix; SIZE_MAX at the end. */
    char text[LIMIT_PATH + 1];
};

/* Starts the iteration. `resource` must have at most LIMIT_PATH bytes. A subtree covers itself, so it is returned
 * twice. */
static inline void patterns_begin(struct patterns *patterns, struct slice resource)
{
    patterns->resource = resource;
    patterns->len = resource.len;
}

/* Stores the next pattern in `out`, or returns false at the end. The slice is valid until the next call. */
static inline bool patterns_next(struct patterns *patterns, struct slice *out)
{
    size_t len = patterns->len;
    if (len == SIZE_MAX)
        return false;
    if (len == patterns->resource.len) {
        *out = patterns->resource;
    } else {
        memcpy(patterns->text, patterns->resource.data, len);
        patterns->text[len] = '*';
        *out = slice_of(patterns->text, len + 1);
    }
    /* Move to the next shorter prefix that ends with a slash. The last prefix is empty, which yields "*". */
    size_t shorter = len;
    if (shorter == 0) {
        patterns->len = SIZE_MAX;
        return true;
    }
    do
        shorter--;
    while (shorter > 0 && patterns->resource.data[shorter - 1] != '/');
    patterns->len = shorter;
    return true;
}

#endif
