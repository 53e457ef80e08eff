/* The audit's database: DIR/audit/catalog.db, and a file for each segment of records, DIR/audit/FIRST-REVISION.db.
 *
 *   catalog ----> 000000000001.db   000000065537.db   000000131073.db
 *                 closed            closed            written
 *
 * A handle belongs to one thread; the writer and the reader have one each. A segment that is not closed may lack
 * records, which a gap of the catalog then names. Errors: sqlite_file.h. */
#ifndef LAPSE_NODE_AUDIT_DB_AUDIT_DB_H
#define LAPSE_NODE_AUDIT_DB_AUDIT_DB_H

#include "node/audit/db/audit_catalog.h"
#include "node/audit/db/audit_segment.h"

#define AUDIT_DB_DIR "audit"
#define AUDIT_DB_DIR_SIZE 560
#define AUDIT_DB_PATH_SIZE (AUDIT_DB_DIR_SIZE + 32)
/* How many segments one handle keeps open: the most recently used ones. */
#define AUDIT_DB_OPEN 32u

enum audit_db_use { AUDIT_DB_WRITE /* made if it isn't there */, AUDIT_DB_READ };

struct audit_db {
    struct audit_catalog catalog;
    struct sqlite_limit limit;
    /* Where DATA_LOSS was last found: only in this record's segment, or also in all that follow. 0: in the catalog. */
    struct audit_damage {
        uint64_t revision;
        bool goes_on;
    } damage;
    /* private */
    char dir[AUDIT_DB_DIR_SIZE];
    enum audit_db_use use;
    struct audit_segment *open[AUDIT_DB_OPEN]; /* most recently used first */
    struct audit_segment *writing;             /* has a transaction under way */
    uint64_t unsynced;                         /* of the segment that was written last; 0: none was */
};

/* `dir`: the node's data directory. `segment_records` applies to a new database. */
lapse_result audit_db_open(const char *dir, enum audit_db_use use, uint64_t segment_records, struct audit_db **db,
                           struct lapse_error *error) LAPSE_MUST_USE;
void audit_db_close(struct audit_db *db); /* accepts NULL */

/* --- segments ----------------------------------------------------------------------------------------------------- */

/* The first and last revision of the segment that contains `revision`. */
uint64_t audit_db_first(const struct audit_db *db, uint64_t revision);
uint64_t audit_db_last(const struct audit_db *db, uint64_t revision);
/* Stays open until AUDIT_DB_OPEN others were asked for. NULL: none of its records is there. */
lapse_result audit_db_segment(struct audit_db *db, uint64_t revision, struct audit_segment **segment,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* 0: there is none. */
lapse_result audit_db_newest(struct audit_db *db, uint64_t *revision, struct lapse_error *error) LAPSE_MUST_USE;
/* Gets a record's hash; works also for the record before the oldest that is kept. NOT_FOUND when there is no such
 * record. */
lapse_result audit_db_hash(struct audit_db *db, uint64_t revision, struct chain_head *head,
                           struct lapse_error *error) LAPSE_MUST_USE;

/* --- writing ------------------------------------------------------------------------------------------------------ */

/* Whether a record of this revision can be added before the next commit: one transaction is about one segment. */
bool audit_db_takes(const struct audit_db *db, uint64_t revision);
/* A record that is there already is compared instead: DATA_LOSS if it differs. */
lapse_result audit_db_add(struct audit_db *db, const struct audit_record *record, const struct audit_fields *fields,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* `durable`: all records that were ever committed are on the disk when this returns. */
lapse_result audit_db_commit(struct audit_db *db, bool durable, struct lapse_error *error) LAPSE_MUST_USE;
void audit_db_rollback(struct audit_db *db);

/* To close the segment that begins at `first`, whose records must all be there: each call of the first function builds
 * one of its indexes, and sets `*left` to the number still missing. When none is missing, and nobody else has the
 * segment open, it can be closed. */
lapse_result audit_db_index_segment(struct audit_db *db, uint64_t first, uint32_t *left,
                                    struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_db_close_segment(struct audit_db *db, uint64_t first, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes the records before `oldest`; `before` is the hash of the last of them. */
lapse_result audit_db_forget(struct audit_db *db, uint64_t oldest, const struct chain_head *before,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Moves the segments that hold only records before `oldest` to FILE.bad-`stamp`, before they are forgotten. */
lapse_result audit_db_set_old_aside(struct audit_db *db, uint64_t oldest, int64_t stamp,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the size on disk, without files that were put aside. */
uint64_t audit_db_bytes(const struct audit_db *db);

/* --- damage ------------------------------------------------------------------------------------------------------- */

/* Records that DATA_LOSS was found at `revision`. */
lapse_result audit_db_blame(struct audit_db *db, uint64_t revision, bool goes_on, lapse_result result);
/* A record of the segment in which a reader has just met DATA_LOSS; 0: it was in the catalog. */
uint64_t audit_db_suspect(const struct audit_db *db);
/* Reports that record `revision` should have this hash, according to the records after it. Returns DATA_LOSS. If the
 * record is the last of a closed segment, stores the hash, by which the segment can be fetched again. */
lapse_result audit_db_expect(struct audit_db *db, uint64_t revision, const struct chain_head *head,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Moves what `damage` names to FILE.bad-`stamp`. A closed segment's last hash is known, so it becomes a gap and all
 * other segments stay. Otherwise the database ends where the damage begins. */
lapse_result audit_db_set_aside(struct audit_db *db, int64_t stamp, struct lapse_error *error) LAPSE_MUST_USE;
/* Puts the catalog aside; it must be closed. It is rebuilt from the existing segments. */
lapse_result audit_db_set_catalog_aside(const char *dir, int64_t stamp, struct lapse_error *error) LAPSE_MUST_USE;

#endif
