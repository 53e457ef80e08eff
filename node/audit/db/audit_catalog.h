/* DIR/audit/catalog.db lists the segments, the gaps, the lost records, and the public keys of all nodes. It also has
 * the summaries of closed segments (audit_summary.h).
 *
 * A gap is a range of revisions whose records may be missing. Every record outside the gaps exists and is durable. A
 * gap is written and synced before the records that follow it, and is shortened only after its records have been
 * synced. Every change is on disk when its function returns. See sqlite_file.h for the errors. */
#ifndef LAPSE_NODE_AUDIT_DB_AUDIT_CATALOG_H
#define LAPSE_NODE_AUDIT_DB_AUDIT_CATALOG_H

#include "node/audit/db/sqlite_file.h"
#include "node/audit/limits.h"
#include "raft/peers/audit_inventory.h"

#define AUDIT_KEY_BYTES 32

/* A range of missing records. `head` is the hash of the last one. */
struct audit_gap {
    uint64_t first, last;
    struct chain_head head;
};

struct audit_catalog_segment {
    uint64_t first;
    bool is_closed;
    bool is_verified;       /* The segment was verified after it was closed. */
    struct chain_head head; /* If closed, the hash of its last record. */
};

struct audit_catalog_key {
    uint64_t node_id;
    uint8_t key[AUDIT_KEY_BYTES];
};

struct audit_catalog {
    struct sqlite_file file;
    uint64_t segment_records; /* Number of revisions per segment. */
    uint64_t oldest;          /* Revision of the oldest retained record. */
    struct chain_head before; /* The hash of the record before `oldest`. */
};

/* `segment_records` applies to a new catalog; an existing one keeps its own. */
lapse_result audit_catalog_open(const char *path, enum sqlite_use use, uint64_t segment_records,
                                struct audit_catalog *catalog, struct lapse_error *error) LAPSE_MUST_USE;
void audit_catalog_close(struct audit_catalog *catalog);
/* Returns DATA_LOSS if the list of segments is damaged, or contradicts `segment_records` or `oldest`. */
lapse_result audit_catalog_check(struct audit_catalog *catalog, struct lapse_error *error) LAPSE_MUST_USE;

/* The next four functions find a segment, and return NOT_FOUND if there is none. */
lapse_result audit_catalog_next(struct audit_catalog *catalog, uint64_t min_revision,
                                struct audit_catalog_segment *segment, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_catalog_last(struct audit_catalog *catalog, struct audit_catalog_segment *segment,
                                struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_catalog_next_open(struct audit_catalog *catalog, uint64_t min_revision,
                                     struct audit_catalog_segment *segment, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_catalog_first_closed(struct audit_catalog *catalog, struct audit_catalog_segment *segment,
                                        struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_catalog_put(struct audit_catalog *catalog, const struct audit_catalog_segment *segment,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_catalog_remove(struct audit_catalog *catalog, uint64_t first,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Removes everything before `oldest` from the catalog, including segments and gaps. */
lapse_result audit_catalog_forget(struct audit_catalog *catalog, uint64_t oldest, const struct chain_head *before,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* Reads the gaps, in order. */
lapse_result audit_catalog_gaps(struct audit_catalog *catalog, struct audit_gap gaps[LIMIT_AUDIT_GAPS], uint32_t *n,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Adds one gap. */
lapse_result audit_catalog_add_gap(struct audit_catalog *catalog, const struct audit_gap *gap,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Replaces all gaps in the catalog with the `n` gaps in `gaps`. */
lapse_result audit_catalog_set_gaps(struct audit_catalog *catalog, const struct audit_gap *gaps, uint32_t n,
                                    struct lapse_error *error) LAPSE_MUST_USE;

/* Reads the ranges of records that no member of the cluster stores, in order. */
lapse_result audit_catalog_lost(struct audit_catalog *catalog, struct revision_range ranges[LIMIT_AUDIT_GAPS],
                                uint32_t *n, struct lapse_error *error) LAPSE_MUST_USE;
/* Replaces all lost ranges in the catalog with the `n` ranges in `ranges`. */
lapse_result audit_catalog_set_lost(struct audit_catalog *catalog, const struct revision_range *ranges, uint32_t n,
                                    struct lapse_error *error) LAPSE_MUST_USE;

/* Stores a node's key. The number of keys is limited per node, so one node cannot displace the keys of others. */
lapse_result audit_catalog_put_key(struct audit_catalog *catalog, uint64_t node_id, const uint8_t key[AUDIT_KEY_BYTES],
                                   struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_catalog_keys(struct audit_catalog *catalog, struct audit_catalog_key keys[LIMIT_AUDIT_KEYS],
                                uint32_t *n, struct lapse_error *error) LAPSE_MUST_USE;

#endif
