/* One file of records: those of one stretch of revisions.
 *
 *   written ---------------------------------> closed
 *   in WAL mode, by its primary key only       all its indexes, one file, never changed again
 *
 * Adding a record to a table without indexes is five times cheaper, and building them at the end costs less than
 * keeping them (docs/design/audit.md#the-database). Errors: sqlite_file.h. */
#ifndef LAPSE_NODE_AUDIT_DB_AUDIT_SEGMENT_H
#define LAPSE_NODE_AUDIT_DB_AUDIT_SEGMENT_H

#include "node/audit/db/audit_fields.h"
#include "node/audit/db/sqlite_file.h"

struct audit_record {
    uint64_t epoch, revision;
    struct slice event; /* borrowed */
    struct chain_head head;
};
/* Columns of a record, and a row of them. Borrowed until the next step. DATA_LOSS for anything malformed. */
#define AUDIT_ROW "epoch, revision, event, hash"
lapse_result audit_row_read(struct sqlite3_stmt *statement, int column, struct audit_record *record,
                            struct lapse_error *error) LAPSE_MUST_USE;

struct audit_segment {
    struct sqlite_file file;
    uint64_t first; /* revision of its first record, if that is there */
    bool is_closed;
    /* private */
    struct sqlite3_stmt *begin, *commit, *add, *link, *hash;
    bool is_written;    /* a transaction is under way */
    bool has_grants;    /* audit_segment_grants() has made its table */
    uint64_t n_grants;  /* how many records that table was made from */
    uint64_t in_grants; /* the last revision in it */
};

/* `use`: SQLITE_FILE_FIXED for a closed one. */
lapse_result audit_segment_open(const char *path, uint64_t first, enum sqlite_use use, struct sqlite_limit *limit,
                                struct audit_segment *segment, struct lapse_error *error) LAPSE_MUST_USE;
void audit_segment_close(struct audit_segment *segment); /* uncommitted records are lost */

/* A record that is there already is compared instead: DATA_LOSS if it differs. Begins a transaction if none is under
 * way. */
lapse_result audit_segment_add(struct audit_segment *segment, const struct audit_record *record,
                               const struct audit_fields *fields, struct lapse_error *error) LAPSE_MUST_USE;
/* `durable`: it and everything committed before is on the disk when this returns. */
lapse_result audit_segment_commit(struct audit_segment *segment, bool durable,
                                  struct lapse_error *error) LAPSE_MUST_USE;
void audit_segment_rollback(struct audit_segment *segment);

/* Makes the next index that is missing; `*left` says how many still are. */
lapse_result audit_segment_index(struct audit_segment *segment, uint32_t *left,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* For a segment that has all its indexes and that nobody else has open: leaves WAL mode, so that it is one file, and
 * syncs it. */
lapse_result audit_segment_fix(struct audit_segment *segment, struct lapse_error *error) LAPSE_MUST_USE;
/* DATA_LOSS unless all its pages are sound and each index has all records. */
lapse_result audit_segment_check(struct audit_segment *segment, struct lapse_error *error) LAPSE_MUST_USE;

/* 0: there is none. */
lapse_result audit_segment_newest(struct audit_segment *segment, uint64_t *revision,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* NOT_FOUND when there is no such record. */
lapse_result audit_segment_hash(struct audit_segment *segment, uint64_t revision, struct chain_head *head,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Names a table with (grant_id, revision, type) in which to look up grants: the records table, or, while that has no
 * indexes, a table in this connection's memory, which each call brings up to date. */
lapse_result audit_segment_grants(struct audit_segment *segment, const char **table,
                                  struct lapse_error *error) LAPSE_MUST_USE;

#endif
