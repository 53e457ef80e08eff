/* One SQLite file: one connection, used by one thread at a time, with SQLite's errors translated into ours.
 *
 * Codes of all functions: DATA_LOSS: the file is not a database, is damaged, or holds something other than it should;
 * RESOURCE_EXHAUSTED: the disk is full; DEADLINE_EXCEEDED: stopped by its limit; UNAVAILABLE: any other failure of the
 * disk. */
#ifndef LAPSE_NODE_AUDIT_DB_SQLITE_FILE_H
#define LAPSE_NODE_AUDIT_DB_SQLITE_FILE_H

#include <stdatomic.h>

#include "base/bytes.h"
#include "proto/grant/chain.h"

struct sqlite3;
struct sqlite3_stmt;

/* Statements end at that boot time, or when `*stop` is true; 0 and NULL: never. May change between statements. */
struct sqlite_limit {
    int64_t until_us;
    const _Atomic(bool) *stop;
};

struct sqlite_file {
    struct sqlite3 *sqlite; /* NULL: closed */
    char name[48];          /* in messages */
    int stepped;            /* what the last sqlite_step() said */
};

enum sqlite_use {
    SQLITE_FILE_WRITE, /* made if it isn't there, 0600; in WAL mode */
    SQLITE_FILE_READ,  /* beside a writer */
    SQLITE_FILE_FIXED  /* nobody writes it any more */
};

/* `limit` is borrowed as long as the file is open; NULL: none. On failure the file is closed. */
lapse_result sqlite_file_open(const char *path, enum sqlite_use use, struct sqlite_limit *limit,
                              struct sqlite_file *file, struct lapse_error *error) LAPSE_MUST_USE;
/* All its statements must be finished. Accepts a closed one. */
void sqlite_file_close(struct sqlite_file *file);
/* Moves a file that nobody has open, with its auxiliary files, to PATH.bad-`stamp`. A missing file is not an error. */
lapse_result sqlite_file_set_aside(const char *path, int64_t stamp, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes the file, with its auxiliary files. */
void sqlite_file_remove(const char *path);

/* One or more statements without parameters and rows. */
lapse_result sqlite_execute(struct sqlite_file *file, const char *sql, struct lapse_error *error) LAPSE_MUST_USE;
/* Runs `sql` in one transaction. */
lapse_result sqlite_execute_whole(struct sqlite_file *file, const char *sql, struct lapse_error *error) LAPSE_MUST_USE;
/* The value of a PRAGMA or of one column of one row; -1: there is none. */
lapse_result sqlite_number(struct sqlite_file *file, const char *sql, int64_t *number,
                           struct lapse_error *error) LAPSE_MUST_USE;
lapse_result sqlite_failed(const struct sqlite_file *file, struct lapse_error *error); /* of the last call */

/* Returns NULL with an error, or a statement that must be finished with sqlite_done(), which reports any error that it
 * met. */
struct sqlite3_stmt *sqlite_prepare(struct sqlite_file *file, const char *sql, struct lapse_error *error);
/* True: there is a row. */
bool sqlite_step(struct sqlite_file *file, struct sqlite3_stmt *statement);
/* After a step without a row: it was the end, not an error. */
bool sqlite_was_last(const struct sqlite_file *file);
lapse_result sqlite_done(struct sqlite_file *file, struct sqlite3_stmt *statement,
                         struct lapse_error *error) LAPSE_MUST_USE;
/* The same, but keeps `result` (of processing the rows) if that has already failed. */
lapse_result sqlite_end(struct sqlite_file *file, struct sqlite3_stmt *statement, lapse_result result,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* As sqlite_done(), but the statement can be used again. */
lapse_result sqlite_rewind(struct sqlite_file *file, struct sqlite3_stmt *statement,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Runs a statement without rows to its end and makes it ready for the next time. */
lapse_result sqlite_run(struct sqlite_file *file, struct sqlite3_stmt *statement,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* The same, once. */
lapse_result sqlite_run_once(struct sqlite_file *file, struct sqlite3_stmt *statement,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* Parameters; text and blobs are borrowed until the statement is reset. Empty ones are NULL. */
void sqlite_bind_number(struct sqlite3_stmt *statement, int at, uint64_t number);
void sqlite_bind_text(struct sqlite3_stmt *statement, int at, struct slice text);
void sqlite_bind_blob(struct sqlite3_stmt *statement, int at, struct slice bytes);
void sqlite_bind_head(struct sqlite3_stmt *statement, int at, const struct chain_head *head);
/* Columns; borrowed until the next step. */
uint64_t sqlite_column_number(struct sqlite3_stmt *statement, int column);
struct slice sqlite_column_slice(struct sqlite3_stmt *statement, int column);
/* False: it is not a hash. */
bool sqlite_column_head(struct sqlite3_stmt *statement, int column, struct chain_head *head);

#endif
