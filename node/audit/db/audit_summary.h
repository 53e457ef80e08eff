/* The catalog has a summary of each closed segment, which lists the grants, links and event types that occur in it. A
 * search therefore opens only the segments that may have a match (docs/design/audit.md#summaries).
 *
 * A summary can name too many revisions, but never too few. A segment without a summary may have any match. See
 * sqlite_file.h for the errors. */
#ifndef LAPSE_NODE_AUDIT_DB_AUDIT_SUMMARY_H
#define LAPSE_NODE_AUDIT_DB_AUDIT_SUMMARY_H

#include "node/audit/db/audit_catalog.h"
#include "node/audit/db/audit_segment.h"

/* These three functions return the key under which a summary lists a value. Two values may have the same key. */
uint64_t audit_summary_grant_key(const uint8_t grant[16]);
uint64_t audit_summary_link_key(uint64_t link);
uint64_t audit_summary_type_key(uint32_t type);

struct audit_summary {
    uint64_t first; /* First revision of the segment. */
    struct audit_summary_entry *entries;
    size_t n, capacity;
};

/* Reads the summary of a closed segment from its records. Call audit_summary_free afterwards, also after an error. */
lapse_result audit_summary_read(struct audit_segment *segment, struct audit_summary *summary,
                                struct lapse_error *error) LAPSE_MUST_USE;
void audit_summary_free(struct audit_summary *summary);

/* Sets `*first` to the first revision of the newest closed segment that has no summary, or to 0 if there is none. */
lapse_result audit_summary_find_missing(struct audit_catalog *catalog, uint64_t *first,
                                        struct lapse_error *error) LAPSE_MUST_USE;
/* Stores a summary, and deletes those of removed segments. */
lapse_result audit_summary_put(struct audit_catalog *catalog, const struct audit_summary *summary,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Returns DATA_LOSS if the catalog has a summary of the segment that lacks an entry of `summary`. */
lapse_result audit_summary_check(struct audit_catalog *catalog, const struct audit_summary *summary,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Narrows `range`, which must not be empty, to its first part that may have a record with one of the `n_keys` keys, or
 * to its last such part if `descending`. The part is within one segment. If there is none, `range` becomes {1, 0}. */
lapse_result audit_summary_narrow(struct audit_catalog *catalog, const uint64_t *keys, uint32_t n_keys, bool descending,
                                  struct revision_range *range, struct lapse_error *error) LAPSE_MUST_USE;

#endif
