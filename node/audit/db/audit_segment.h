/* A segment is one file with the records of a range of revisions.
 *
 *   being written ---------------------------> closed
 *   WAL mode, only the primary key             all indexes, a single file, never changed again
 *
 * Adding a record to a table without indexes is five times cheaper, and building the indexes when the segment is closed
 * costs less than maintaining them (docs/design/audit.md#the-database). See sqlite_file.h for the errors. */
#ifndef LAPSE_NODE_AUDIT_DB_AUDIT_SEGMENT_H
#define LAPSE_NODE_AUDIT_DB_AUDIT_SEGMENT_H

#include "node/audit/db/audit_fields.h"
#include "node/audit/db/sqlite_file.h"

struct audit_record {
    uint64_t epoch, revision;
    struct slice event; /* Borrowed. */
    struct chain_head head;
};
/* Returns whether the record's hash follows from its event and from `before`, the hash of its predecessor. */
bool audit_record_follows(const struct audit_record *record, const struct chain_head *before);
/* The columns of a record, and the function that reads them from a row. The event is valid until the next step. Returns
 * DATA_LOSS if the row is malformed, or if a column differs from the event. The hash is not checked. */
#define AUDIT_ROW "epoch, revision, event, hash, time_ms, type, actor, grant_id, subject, resource"
lapse_result audit_row_read(struct sqlite3_stmt *row, struct audit_record *record, struct audit_fields *fields,
                            struct lapse_error *error) LAPSE_MUST_USE;

/* Checksums of the index entries that the records from `first` to `last` must have. They do not depend on the order of
 * the entries, and are valid only in this process. */
struct audit_index_sums {
    uint64_t first, last;
    uint64_t links, columns;
};
/* Adds the entries of the record after `last`. */
void audit_index_sums_add(struct audit_index_sums *sums, const struct audit_fields *fields);

struct audit_segment {
    struct sqlite_file file;
    uint64_t first; /* First revision of the segment's range. */
    bool is_closed;
    /* Private. */
    struct sqlite3_stmt *begin, *commit, *add, *link, *hash, *read;
    struct blob *event; /* The event that audit_segment_read() has returned. */
    bool is_written;    /* A transaction is in progress. */
    bool has_grants;    /* audit_segment_grants() has created its table. */
    uint64_t n_grants;  /* Number of records from which audit_segment_grants() has built its table. */
    uint64_t in_grants; /* The last revision that the table of audit_segment_grants() covers. */
};

/* Opens a segment. Use SQLITE_FILE_FIXED for a closed one. */
lapse_result audit_segment_open(const char *path, uint64_t first, enum sqlite_use use, struct sqlite_limit *limit,
                                struct audit_segment *segment, struct lapse_error *error) LAPSE_MUST_USE;
void audit_segment_close(struct audit_segment *segment); /* Discards uncommitted records. */

/* Adds a record, and starts a transaction if none is in progress. If the record already exists, compares it instead,
 * and returns ALREADY_EXISTS if it differs. */
lapse_result audit_segment_add(struct audit_segment *segment, const struct audit_record *record,
                               const struct audit_fields *fields, struct lapse_error *error) LAPSE_MUST_USE;
/* Commits the transaction. With `durable`, it and all earlier commits are on disk when this returns. */
lapse_result audit_segment_commit(struct audit_segment *segment, bool durable,
                                  struct lapse_error *error) LAPSE_MUST_USE;
void audit_segment_rollback(struct audit_segment *segment);

/* Builds the next missing index, and sets `*left` to the number still missing. */
lapse_result audit_segment_index(struct audit_segment *segment, uint32_t *left,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Leaves WAL mode, so that the segment is a single file, and syncs it. The segment must have all its indexes, and no
 * other connection may have it open. */
lapse_result audit_segment_fix(struct audit_segment *segment, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns DATA_LOSS unless the links, and the indexes of a closed segment, have exactly the entries of `sums`. */
lapse_result audit_segment_check_indexes(struct audit_segment *segment, const struct audit_index_sums *sums,
                                         struct lapse_error *error) LAPSE_MUST_USE;

/* Gets the revision of the newest record, or 0 if there is none. */
lapse_result audit_segment_newest(struct audit_segment *segment, uint64_t *revision,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Gets a record's hash. Returns NOT_FOUND if there is no such record. */
lapse_result audit_segment_hash(struct audit_segment *segment, uint64_t revision, struct chain_head *head,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Reads a record without checking it. The event is valid until the next call for this segment. Returns DATA_LOSS if the
 * record is missing. */
lapse_result audit_segment_read(struct audit_segment *segment, uint64_t revision, struct audit_record *record,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Sets `*table` to a table with (grant_id, revision, type) for looking up grants. For a closed segment, `*table` is the
 * records table. For an open segment, it is an in-memory table of this connection, which each call updates. */
lapse_result audit_segment_grants(struct audit_segment *segment, const char **table,
                                  struct lapse_error *error) LAPSE_MUST_USE;

#endif
