/* The audit's database consists of DIR/audit/catalog.db, DIR/audit/origin and one file per segment of records,
 * DIR/audit/FIRST-REVISION.db.
 *
 *   catalog ----> 000000000001.db   000000065537.db   000000131073.db
 *                 closed            closed            being written
 *
 * A handle belongs to one thread, and the writer and the reader have one each. An open segment may lack records, which
 * the catalog then lists as a gap. See sqlite_file.h for the errors. */
#ifndef LAPSE_NODE_AUDIT_DB_AUDIT_DB_H
#define LAPSE_NODE_AUDIT_DB_AUDIT_DB_H

#include "node/audit/db/audit_catalog.h"
#include "node/audit/db/audit_segment.h"

#define AUDIT_DB_DIR "audit"
#define AUDIT_DB_DIR_SIZE 560
#define AUDIT_DB_PATH_SIZE (AUDIT_DB_DIR_SIZE + 32)
/* Number of most recently used segments that one handle keeps open. */
#define AUDIT_DB_OPEN 32u

enum audit_db_use { AUDIT_DB_WRITE /* creates it if necessary */, AUDIT_DB_READ };

/* Where DATA_LOSS was found. */
struct audit_damage {
    uint64_t revision; /* A revision in the damaged segment, or 0 for the catalog. */
    enum audit_damage_kind {
        AUDIT_DAMAGE_FILE,
        AUDIT_DAMAGE_CHAIN,  /* The later records require another hash, so the earlier records may be wrong too. */
        AUDIT_DAMAGE_HISTORY /* The Raft log requires another hash, so the later records may be wrong too. */
    } kind;
    struct chain_head expected; /* The required hash of `revision`, except for AUDIT_DAMAGE_FILE. */
};

struct audit_db {
    struct audit_catalog catalog;
    struct sqlite_limit limit;
    struct audit_damage damage;
    /* Private. */
    char dir[AUDIT_DB_DIR_SIZE];
    enum audit_db_use use;
    struct audit_segment *open[AUDIT_DB_OPEN]; /* Most recently used first. */
    struct audit_segment *writing;             /* The segment with a transaction in progress. */
    uint64_t unsynced;                         /* First revision of the segment with unsynced writes, or 0. */
};

/* Opens the database in the data directory `dir`. `segment_records` applies only to a new database. */
lapse_result audit_db_open(const char *dir, enum audit_db_use use, uint64_t segment_records, struct audit_db **db,
                           struct lapse_error *error) LAPSE_MUST_USE;
void audit_db_close(struct audit_db *db); /* Accepts NULL. */

/* --- Segments ----------------------------------------------------------------------------------------------------- */

/* Return the first and the last revision of the segment that contains `revision`. */
uint64_t audit_db_first(const struct audit_db *db, uint64_t revision);
uint64_t audit_db_last(const struct audit_db *db, uint64_t revision);
/* Gets the segment that contains `revision`, or NULL if it does not exist. The segment stays open until AUDIT_DB_OPEN
 * other segments have been requested. */
lapse_result audit_db_segment(struct audit_db *db, uint64_t revision, struct audit_segment **segment,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Like audit_db_segment, for a segment that must exist. Returns DATA_LOSS if it does not. */
lapse_result audit_db_require_segment(struct audit_db *db, uint64_t revision, struct audit_segment **segment,
                                      struct lapse_error *error) LAPSE_MUST_USE;
/* Closes this handle's connection to the segment that starts at `first`, which must have no transaction. */
void audit_db_release(struct audit_db *db, uint64_t first);
/* Writes the path of the segment that starts at `first`. */
void audit_db_path(const struct audit_db *db, uint64_t first, char path[AUDIT_DB_PATH_SIZE]);
/* Gets the catalog's hash of the last record of a closed segment. Returns NOT_FOUND, without a message, for any other
 * revision. */
lapse_result audit_db_closing_hash(struct audit_db *db, uint64_t revision, struct chain_head *head,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Gets the revision of the newest record, or 0 if there has never been one. */
lapse_result audit_db_newest(struct audit_db *db, uint64_t *revision, struct lapse_error *error) LAPSE_MUST_USE;
/* Gets the hash of a record, or of the one before the oldest that is retained. Returns NOT_FOUND if there is no such
 * record. */
lapse_result audit_db_hash(struct audit_db *db, uint64_t revision, struct chain_head *head,
                           struct lapse_error *error) LAPSE_MUST_USE;

/* --- Writing ------------------------------------------------------------------------------------------------------ */

/* Returns whether a record of this revision can be added before the next commit. A transaction covers only one
 * segment. */
bool audit_db_takes(const struct audit_db *db, uint64_t revision);
/* Adds a record. If it already exists, compares it instead, and returns DATA_LOSS if it differs. */
lapse_result audit_db_add(struct audit_db *db, const struct audit_record *record, const struct audit_fields *fields,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Commits the added records. With `durable`, all records ever committed are on disk when this returns. */
lapse_result audit_db_commit(struct audit_db *db, bool durable, struct lapse_error *error) LAPSE_MUST_USE;
void audit_db_rollback(struct audit_db *db);

/* These two functions close the segment that starts at `first`, which must be complete. Each call of
 * audit_db_index_segment builds one index, and sets `*left` to the number still missing. Call audit_db_close_segment
 * when no index is missing and no other connection has the segment open. */
lapse_result audit_db_index_segment(struct audit_db *db, uint64_t first, uint32_t *left,
                                    struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_db_close_segment(struct audit_db *db, uint64_t first, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores the summary (audit_summary.h) of the newest closed segment that lacks one. Sets `*is_complete` instead if all
 * closed segments have a summary. */
lapse_result audit_db_summarize(struct audit_db *db, bool *is_complete, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes the records before `oldest`. `before` is the hash of the last of them. */
lapse_result audit_db_forget(struct audit_db *db, uint64_t oldest, const struct chain_head *before,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Renames the segments that hold only records before `oldest` to FILE.bad-`stamp`. Call it before audit_db_forget. */
lapse_result audit_db_quarantine_old(struct audit_db *db, uint64_t oldest, int64_t stamp,
                                     struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the size on disk, excluding files that were set aside. */
uint64_t audit_db_bytes(const struct audit_db *db);

/* --- Damage ------------------------------------------------------------------------------------------------------- */

/* Records the damage at `revision` if `result` is DATA_LOSS. Returns `result`. */
lapse_result audit_db_record_damage(struct audit_db *db, uint64_t revision, lapse_result result);
/* Records that the Raft log requires the hash `head` for `revision`, which the database lacks. Returns DATA_LOSS. */
lapse_result audit_db_contradict(struct audit_db *db, uint64_t revision, const struct chain_head *head,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Gets the catalog's entry of the segment of `revision`. Returns DATA_LOSS if the entry or the file is missing. */
lapse_result audit_db_check_file(struct audit_db *db, uint64_t revision, struct audit_catalog_segment *known,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Checks the catalog on a new connection, and restores the file `origin` if necessary. Only for the writer. */
lapse_result audit_db_check_catalog(struct audit_db *db, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns a revision in the segment in which a reader has just got DATA_LOSS, or 0 if it was in the catalog. */
uint64_t audit_db_suspect(const struct audit_db *db);
/* Reports that record `revision` is damaged, because the later records require it to have the hash `head`. Returns
 * DATA_LOSS. If the record is the last of a closed segment, stores `head`, against which the segment is verified when
 * it is fetched again. */
lapse_result audit_db_expect(struct audit_db *db, uint64_t revision, const struct chain_head *head,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* The next four functions replace the segment of `revision`, which no other handle may have open. */

/* Opens the damaged file, or takes over this handle's connection if the file was deleted or has become unreadable. The
 * caller closes and frees `*segment`. */
lapse_result audit_db_take_damaged(struct audit_db *db, uint64_t revision, struct audit_segment **segment,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Creates the empty segment FILE.new. The caller fills it, and calls audit_segment_fix and audit_segment_close. */
lapse_result audit_db_create_copy(struct audit_db *db, uint64_t revision, struct audit_segment *copy,
                                  struct lapse_error *error) LAPSE_MUST_USE;
void audit_db_delete_copy(const struct audit_db *db, uint64_t revision);
/* Renames the damaged file to FILE.bad-`stamp`. The copy, if there is one, becomes an open segment. */
lapse_result audit_db_install_copy(struct audit_db *db, uint64_t revision, int64_t stamp,
                                   struct lapse_error *error) LAPSE_MUST_USE;

/* Truncates the database before the segment that starts at `first`. The files are renamed to FILE.bad-`stamp`. */
lapse_result audit_db_quarantine_rest(struct audit_db *db, uint64_t first, int64_t stamp,
                                      struct lapse_error *error) LAPSE_MUST_USE;
/* Renames the catalog, which must be closed, to FILE.bad-`stamp`. A new catalog is then built from the existing
 * segments, and from the file `origin` unless `is_origin_wrong`. */
lapse_result audit_db_quarantine_catalog(const char *dir, bool is_origin_wrong, int64_t stamp,
                                         struct lapse_error *error) LAPSE_MUST_USE;

#endif
