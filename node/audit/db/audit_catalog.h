/* DIR/audit/catalog.db: which segments there are, what is missing, and the public keys of all nodes.
 *
 * Records that it lists as missing may be there; all others are there, and durable. A gap is written here and synced
 * before the records that follow it, and is shortened only after its records have been synced. All changes are on the
 * disk when their function returns. Errors: sqlite_file.h. */
#ifndef LAPSE_NODE_AUDIT_DB_AUDIT_CATALOG_H
#define LAPSE_NODE_AUDIT_DB_AUDIT_CATALOG_H

#include "node/audit/db/sqlite_file.h"
#include "node/audit/limits.h"

#define AUDIT_KEY_BYTES 32

/* A stretch of records that are missing; `head` is the last one's hash. */
struct audit_gap {
    uint64_t first, last;
    struct chain_head head;
};

struct audit_catalog_segment {
    uint64_t first;
    bool is_closed;
    bool is_verified;       /* hashed since it was closed */
    struct chain_head head; /* closed: of its last record */
};

struct audit_catalog_key {
    uint64_t node_id;
    uint8_t key[AUDIT_KEY_BYTES];
};

struct audit_catalog {
    struct sqlite_file file;
    uint64_t segment_records; /* how many revisions a segment has */
    uint64_t oldest;          /* records before it are not kept any more */
    struct chain_head before; /* its predecessor's hash */
};

/* `segment_records` applies to a new catalog; an existing one keeps its own. */
lapse_result audit_catalog_open(const char *path, enum sqlite_use use, uint64_t segment_records,
                                struct audit_catalog *catalog, struct lapse_error *error) LAPSE_MUST_USE;
void audit_catalog_close(struct audit_catalog *catalog);

/* NOT_FOUND: there is none. */
lapse_result audit_catalog_next(struct audit_catalog *catalog, uint64_t at_or_behind,
                                struct audit_catalog_segment *segment, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_catalog_last(struct audit_catalog *catalog, struct audit_catalog_segment *segment,
                                struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_catalog_first_open(struct audit_catalog *catalog, struct audit_catalog_segment *segment,
                                      struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_catalog_put(struct audit_catalog *catalog, const struct audit_catalog_segment *segment,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_catalog_remove(struct audit_catalog *catalog, uint64_t first,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Forgets everything before `oldest`, segments included. */
lapse_result audit_catalog_forget(struct audit_catalog *catalog, uint64_t oldest, const struct chain_head *before,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* Reads the gaps, in order. */
lapse_result audit_catalog_gaps(struct audit_catalog *catalog, struct audit_gap gaps[LIMIT_AUDIT_GAPS], uint32_t *n,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Adds one gap. */
lapse_result audit_catalog_add_gap(struct audit_catalog *catalog, const struct audit_gap *gap,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Replaces all gaps with these. */
lapse_result audit_catalog_set_gaps(struct audit_catalog *catalog, const struct audit_gap *gaps, uint32_t n,
                                    struct lapse_error *error) LAPSE_MUST_USE;

/* A node that keeps making new keys doesn't evict the keys of other nodes. */
lapse_result audit_catalog_put_key(struct audit_catalog *catalog, uint64_t node_id, const uint8_t key[AUDIT_KEY_BYTES],
                                   struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_catalog_keys(struct audit_catalog *catalog, struct audit_catalog_key keys[LIMIT_AUDIT_KEYS],
                                uint32_t *n, struct lapse_error *error) LAPSE_MUST_USE;

#endif
