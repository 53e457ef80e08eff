/* DIR/audit/origin is a copy of the catalog's values that cannot be derived from the segments. Without it, a rebuilt
 * catalog could not distinguish records that retention has deleted from records that are missing.
 *
 * The copy can be older than the catalog, because it is written afterwards. */
#ifndef LAPSE_NODE_AUDIT_DB_AUDIT_ORIGIN_H
#define LAPSE_NODE_AUDIT_DB_AUDIT_ORIGIN_H

#include "node/audit/db/audit_catalog.h"

#define AUDIT_ORIGIN_NAME "origin"

/* See struct audit_catalog. */
struct audit_origin {
    uint64_t segment_records, oldest;
    struct chain_head before;
};

/* Reads the file in the directory `dir`. Returns NOT_FOUND if it is missing, damaged or unreadable, and UNAVAILABLE if
 * the process lacks descriptors or memory. */
lapse_result audit_origin_read(const char *dir, struct audit_origin *origin, struct lapse_error *error) LAPSE_MUST_USE;
/* Writes the catalog's values unless the file has them. A failure is ignored, because retention and startup must work
 * on a full disk. The scrub repeats the call. */
void audit_origin_save(const char *dir, const struct audit_catalog *catalog);

#endif
