/* A connection to one SQLite file, used by one thread at a time. All functions translate SQLite's errors into these
 * codes:
 * - DATA_LOSS: the file is missing, unreadable or damaged, or has unexpected content.
 * - RESOURCE_EXHAUSTED: the disk is full.
 * - DEADLINE_EXCEEDED: the statement was interrupted by its limit.
 * - UNAVAILABLE: any other failure, such as a failed write or a lack of descriptors or memory. */
#ifndef LAPSE_NODE_AUDIT_DB_SQLITE_FILE_H
#define LAPSE_NODE_AUDIT_DB_SQLITE_FILE_H

#include <stdatomic.h>

#include "base/bytes.h"
#include "proto/grant/chain.h"

struct sqlite3;
struct sqlite3_stmt;

/* Interrupts statements at boot time `until_us`, or when `*stop` is true. An `until_us` of 0 and a NULL `stop` disable
 * the respective condition. The limit may be changed between statements. */
struct sqlite_limit {
    int64_t until_us;
    const _Atomic(bool) *stop;
};

struct sqlite_file {
    struct sqlite3 *sqlite; /* NULL if closed. */
    char name[48];          /* The file's name, for messages. */
};

enum sqlite_use {
    SQLITE_FILE_WRITE,  /* In WAL mode. Created with mode 0600 if necessary. */
    SQLITE_FILE_READ,   /* Read-only, while another connection may be writing. */
    SQLITE_FILE_FIXED,  /* The file is no longer written. */
    SQLITE_FILE_DAMAGED /* Read-only. A truncated file can be read as far as it reaches. */
};

/* Opens a file. `limit` may be NULL, and is borrowed while the file is open. On failure the file is closed. */
lapse_result sqlite_file_open(const char *path, enum sqlite_use use, struct sqlite_limit *limit,
                              struct sqlite_file *file, struct lapse_error *error) LAPSE_MUST_USE;
/* Closes the file, whose statements must all be finalized. Accepts a closed file. */
void sqlite_file_close(struct sqlite_file *file);
/* Renames a file that is not open, and its auxiliary files, to PATH.bad-`stamp`. A missing file is not an error. */
lapse_result sqlite_file_quarantine(const char *path, int64_t stamp, struct lapse_error *error) LAPSE_MUST_USE;
/* Deletes a file that is not open, and its auxiliary files. */
void sqlite_file_delete(const char *path);
/* Returns DATA_LOSS if the file is missing or empty, or if this process may not read it. Needs no descriptor. */
lapse_result sqlite_file_check(const char *path, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns DATA_LOSS unless the pages and the indexes of `table` are intact. NULL selects the whole file, which takes a
 * second for a full segment. */
lapse_result sqlite_check_integrity(struct sqlite_file *file, const char *table,
                                    struct lapse_error *error) LAPSE_MUST_USE;

/* Runs one or more statements that have no parameters and return no rows. */
lapse_result sqlite_execute(struct sqlite_file *file, const char *sql, struct lapse_error *error) LAPSE_MUST_USE;
/* Runs `sql` in one transaction. */
lapse_result sqlite_execute_transaction(struct sqlite_file *file, const char *sql,
                                        struct lapse_error *error) LAPSE_MUST_USE;
/* Commits if `result`, the outcome of BEGIN and of the later steps, is OK. Otherwise rolls back, and returns
 * `result`. */
lapse_result sqlite_end_transaction(struct sqlite_file *file, lapse_result result,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* Gets the value of a PRAGMA, or the first column of a query's first row. It is -1 if there is no row. */
lapse_result sqlite_number(struct sqlite_file *file, const char *sql, int64_t *number,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the last call's error. */
lapse_result sqlite_failed(const struct sqlite_file *file, struct lapse_error *error);

/* Returns a statement, or NULL with an error. Finish the statement with sqlite_done(), which reports any error of its
 * steps. */
struct sqlite3_stmt *sqlite_prepare(struct sqlite_file *file, const char *sql, struct lapse_error *error);
/* Returns true if there is a row. */
bool sqlite_step(struct sqlite3_stmt *statement);
lapse_result sqlite_done(struct sqlite_file *file, struct sqlite3_stmt *statement,
                         struct lapse_error *error) LAPSE_MUST_USE;
/* Like sqlite_done(), but keeps `result`, the outcome of processing the rows, if that is already an error. The
 * statement's error replaces DATA_LOSS, because a failed step or allocation makes a row appear missing or empty. */
lapse_result sqlite_end(struct sqlite_file *file, struct sqlite3_stmt *statement, lapse_result result,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* Like sqlite_done(), but the statement can be reused. */
lapse_result sqlite_rewind(struct sqlite_file *file, struct sqlite3_stmt *statement,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Runs a statement without rows, and resets it for reuse. */
lapse_result sqlite_run(struct sqlite_file *file, struct sqlite3_stmt *statement,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* Runs a statement without rows, and finalizes it. */
lapse_result sqlite_run_once(struct sqlite_file *file, struct sqlite3_stmt *statement,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* Bind parameters. Strings and blobs are borrowed until the statement is reset, and empty ones are bound as NULL. */
void sqlite_bind_number(struct sqlite3_stmt *statement, int at, uint64_t number);
void sqlite_bind_text(struct sqlite3_stmt *statement, int at, struct slice text);
void sqlite_bind_blob(struct sqlite3_stmt *statement, int at, struct slice bytes);
void sqlite_bind_head(struct sqlite3_stmt *statement, int at, const struct chain_head *head);
/* Read columns. Slices are valid until the next step. */
uint64_t sqlite_column_number(struct sqlite3_stmt *statement, int column);
struct slice sqlite_column_slice(struct sqlite3_stmt *statement, int column);
/* Returns false if the column is not a hash. */
bool sqlite_column_head(struct sqlite3_stmt *statement, int column, struct chain_head *head);

#endif
