/* `synchronous` is NORMAL. In WAL mode, commits are then atomic and ordered, but durable only after the next
 * checkpoint. A caller that needs a durable commit requests a sync (audit_segment.c). */
#include "node/audit/db/sqlite_file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file_system.h"

/* Virtual machine steps between two checks of the clock (50 us). */
#define STEPS_PER_CHECK 10000
#define BUSY_MS 5000
/* Free space below which a file is closed without a checkpoint. */
#define CHECKPOINT_SPACE_BYTES (2u * 1024 * 1024)
#define PATH_SIZE 640

static const char *const parts[] = {"", "-wal", "-shm", "-journal"};

/* --- Errors ------------------------------------------------------------------------------------------------------- */

/* Returns whether an errno value of opening or reading a file is caused by that file, and not by the process. */
static bool is_unreadable(int cause)
{
    return cause == EIO || cause == EACCES || cause == EISDIR || cause == EBADMSG || cause == EUCLEAN;
}

static enum lapse_code code_of(sqlite3 *sqlite, int status)
{
    if (status == SQLITE_IOERR_CORRUPTFS || status == SQLITE_IOERR_SHORT_READ ||
        ((status == SQLITE_IOERR_READ || (status & 0xff) == SQLITE_CANTOPEN) &&
         is_unreadable(sqlite3_system_errno(sqlite))))
        return LAPSE_DATA_LOSS;
    if (status == SQLITE_READONLY && sqlite3_db_readonly(sqlite, "main") == 1)
        return LAPSE_DATA_LOSS; /* The file was opened for writing, so its header has a damaged version number. */
    switch (status & 0xff) {
    case SQLITE_FULL:
        return LAPSE_RESOURCE_EXHAUSTED;
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB:
    case SQLITE_ERROR: /* The SQL statements are correct, so the file must lack the schema. */
    case SQLITE_CONSTRAINT:
    case SQLITE_MISMATCH:
    case SQLITE_TOOBIG:
        return LAPSE_DATA_LOSS;
    case SQLITE_INTERRUPT:
        return LAPSE_DEADLINE_EXCEEDED;
    case SQLITE_NOMEM:
        return LAPSE_UNAVAILABLE;
    default:
        return sqlite3_system_errno(sqlite) == ENOSPC || sqlite3_system_errno(sqlite) == EDQUOT
                   ? LAPSE_RESOURCE_EXHAUSTED
                   : LAPSE_UNAVAILABLE;
    }
}

lapse_result sqlite_failed(const struct sqlite_file *file, struct lapse_error *error)
{
    int status = sqlite3_extended_errcode(file->sqlite);
    return lapse_fail(error, code_of(file->sqlite, status), "%s: %s (%d)", file->name, sqlite3_errmsg(file->sqlite),
                      status);
}

/* --- File --------------------------------------------------------------------------------------------------------- */

static int on_progress(void *arg)
{
    const struct sqlite_limit *limit = arg;
    return (limit->until_us != 0 && clock_boot_us() > limit->until_us) ||
           (limit->stop != NULL && atomic_load_explicit(limit->stop, memory_order_relaxed));
}

/* Disables SQLite's memory statistics, which cost a lock per allocation. This must run before SQLite is first used. */
static void tune_sqlite(void)
{
    (void)sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0);
}

static int flags_of(enum sqlite_use use)
{
    int mode = use == SQLITE_FILE_FIXED || use == SQLITE_FILE_DAMAGED ? SQLITE_OPEN_READONLY : SQLITE_OPEN_READWRITE;
    return SQLITE_OPEN_NOMUTEX | mode | (use == SQLITE_FILE_WRITE ? SQLITE_OPEN_CREATE : 0);
}

/* Records are written and read sequentially. Large pages need a quarter as many system calls as SQLite's default pages.
 * SQLite's page cache is kept small, because if it exceeded the CPU's cache, every page would come from main memory. */
static lapse_result set_up(struct sqlite_file *file, enum sqlite_use use, struct lapse_error *error)
{
    (void)sqlite3_busy_timeout(file->sqlite, BUSY_MS);
    return use == SQLITE_FILE_WRITE
               ? sqlite_execute(file,
                                "PRAGMA page_size = 16384; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;"
                                "PRAGMA wal_autocheckpoint = 64; PRAGMA journal_size_limit = 67108864;"
                                "PRAGMA cache_size = -1024;"
                                "PRAGMA temp_store = MEMORY; PRAGMA trusted_schema = OFF",
                                error)
               : sqlite_execute(file, "PRAGMA temp_store = MEMORY; PRAGMA trusted_schema = OFF", error);
}

lapse_result sqlite_file_open(const char *path, enum sqlite_use use, struct sqlite_limit *limit,
                              struct sqlite_file *file, struct lapse_error *error)
{
    static pthread_once_t tuned = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&tuned, tune_sqlite) == 0);
    const char *slash = strrchr(path, '/');
    *file = (struct sqlite_file){.sqlite = NULL};
    (void)snprintf(file->name, sizeof file->name, "%s", slash == NULL ? path : slash + 1);
    lapse_result result = use == SQLITE_FILE_WRITE ? lapse_ok() : sqlite_file_check(path, error);
    if (lapse_is_ok(result) && sqlite3_open_v2(path, &file->sqlite, flags_of(use), NULL) != SQLITE_OK)
        result = file->sqlite == NULL ? lapse_fail(error, LAPSE_UNAVAILABLE, "cannot open %s: out of memory", path)
                                      : sqlite_failed(file, error);
    /* SQLite falls back to reading if its first attempt fails, even for a lack of descriptors. */
    if (lapse_is_ok(result) && use == SQLITE_FILE_WRITE && sqlite3_db_readonly(file->sqlite, "main") == 1)
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot open %s for writing", path);
    if (lapse_is_ok(result) && use == SQLITE_FILE_DAMAGED) /* SQLite then ignores the size in the file's header. */
        result = sqlite_execute(file, "PRAGMA writable_schema = ON", error);
    if (lapse_is_ok(result))
        result = set_up(file, use, error);
    if (!lapse_is_ok(result)) {
        sqlite_file_close(file);
        return result;
    }
    if (limit != NULL)
        sqlite3_progress_handler(file->sqlite, STEPS_PER_CHECK, on_progress, limit);
    if (use == SQLITE_FILE_WRITE)
        (void)chmod(path, 0600);
    return lapse_ok();
}

/* On a full disk, a checkpoint would use the space that retention needs. It would also delete the WAL's index, which
 * could then not be created again. */
void sqlite_file_close(struct sqlite_file *file)
{
    const char *path = file->sqlite != NULL ? sqlite3_db_filename(file->sqlite, "main") : NULL;
    struct statvfs space;
    if (path != NULL && statvfs(path, &space) == 0 && file_system_free_bytes(&space) < CHECKPOINT_SPACE_BYTES)
        (void)sqlite3_db_config(file->sqlite, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, (int *)NULL);
    CHECK(sqlite3_close(file->sqlite) == SQLITE_OK);
    file->sqlite = NULL;
}

lapse_result sqlite_file_quarantine(const char *path, int64_t stamp, struct lapse_error *error)
{
    for (size_t i = 0; i < ARRAY_LEN(parts); i++) {
        char from[PATH_SIZE], to[PATH_SIZE + 32];
        (void)snprintf(from, sizeof from, "%s%s", path, parts[i]);
        (void)snprintf(to, sizeof to, "%s.bad-%" PRId64 "%s", path, stamp, parts[i]);
        if (rename(from, to) != 0 && errno != ENOENT)
            return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot move %s aside: %s", from, strerror(errno));
    }
    return lapse_ok();
}

void sqlite_file_delete(const char *path)
{
    for (size_t i = 0; i < ARRAY_LEN(parts); i++) {
        char part[PATH_SIZE];
        (void)snprintf(part, sizeof part, "%s%s", path, parts[i]);
        (void)unlink(part);
    }
}

lapse_result sqlite_file_check(const char *path, struct lapse_error *error)
{
    struct stat about;
    if (stat(path, &about) != 0 || faccessat(AT_FDCWD, path, R_OK, AT_EACCESS) != 0)
        return lapse_fail(error, errno == ENOENT || is_unreadable(errno) ? LAPSE_DATA_LOSS : LAPSE_UNAVAILABLE,
                          "cannot read %s: %s", path, strerror(errno));
    if (!S_ISREG(about.st_mode) || about.st_size == 0)
        return lapse_fail(error, LAPSE_DATA_LOSS, "%s is empty or is not a regular file", path);
    return lapse_ok();
}

lapse_result sqlite_check_integrity(struct sqlite_file *file, const char *table, struct lapse_error *error)
{
    char sql[64];
    (void)snprintf(sql, sizeof sql, "PRAGMA integrity_check(%s)", table != NULL ? table : "1");
    struct sqlite3_stmt *row = sqlite_prepare(file, sql, error);
    if (row == NULL)
        return lapse_failed(error->code);
    bool is_sound = sqlite_step(row) && slice_equal(sqlite_column_slice(row, 0), slice_str("ok"));
    lapse_result result = sqlite_done(file, row, error);
    return lapse_is_ok(result) && !is_sound ? lapse_fail(error, LAPSE_DATA_LOSS, "%s is damaged", file->name) : result;
}

/* --- Statements --------------------------------------------------------------------------------------------------- */

lapse_result sqlite_execute(struct sqlite_file *file, const char *sql, struct lapse_error *error)
{
    return sqlite3_exec(file->sqlite, sql, NULL, NULL, NULL) == SQLITE_OK ? lapse_ok() : sqlite_failed(file, error);
}

lapse_result sqlite_execute_transaction(struct sqlite_file *file, const char *sql, struct lapse_error *error)
{
    lapse_result result = sqlite_execute(file, "BEGIN IMMEDIATE", error);
    if (lapse_is_ok(result))
        result = sqlite_execute(file, sql, error);
    return sqlite_end_transaction(file, result, error);
}

lapse_result sqlite_end_transaction(struct sqlite_file *file, lapse_result result, struct lapse_error *error)
{
    if (lapse_is_ok(result))
        result = sqlite_execute(file, "COMMIT", error);
    if (!lapse_is_ok(result) && !sqlite3_get_autocommit(file->sqlite))
        (void)sqlite3_exec(file->sqlite, "ROLLBACK", NULL, NULL, NULL);
    return result;
}

lapse_result sqlite_number(struct sqlite_file *file, const char *sql, int64_t *number, struct lapse_error *error)
{
    struct sqlite3_stmt *statement = sqlite_prepare(file, sql, error);
    if (statement == NULL)
        return lapse_failed(error->code);
    int64_t found = sqlite_step(statement) ? sqlite3_column_int64(statement, 0) : -1;
    lapse_result result = sqlite_done(file, statement, error);
    if (lapse_is_ok(result))
        *number = found;
    return result;
}

struct sqlite3_stmt *sqlite_prepare(struct sqlite_file *file, const char *sql, struct lapse_error *error)
{
    sqlite3_stmt *statement = NULL;
    if (sqlite3_prepare_v2(file->sqlite, sql, -1, &statement, NULL) == SQLITE_OK)
        return statement;
    (void)sqlite_failed(file, error);
    return NULL;
}

bool sqlite_step(struct sqlite3_stmt *statement)
{
    return sqlite3_step(statement) == SQLITE_ROW;
}

lapse_result sqlite_rewind(struct sqlite_file *file, struct sqlite3_stmt *statement, struct lapse_error *error)
{
    return sqlite3_reset(statement) == SQLITE_OK ? lapse_ok() : sqlite_failed(file, error);
}

lapse_result sqlite_done(struct sqlite_file *file, struct sqlite3_stmt *statement, struct lapse_error *error)
{
    lapse_result result = sqlite_rewind(file, statement, error);
    (void)sqlite3_finalize(statement);
    return result;
}

lapse_result sqlite_run(struct sqlite_file *file, struct sqlite3_stmt *statement, struct lapse_error *error)
{
    int status = sqlite3_step(statement);
    lapse_result result = status == SQLITE_DONE || status == SQLITE_ROW ? lapse_ok() : sqlite_failed(file, error);
    (void)sqlite3_reset(statement);
    return result;
}

lapse_result sqlite_run_once(struct sqlite_file *file, struct sqlite3_stmt *statement, struct lapse_error *error)
{
    lapse_result result = sqlite_run(file, statement, error);
    (void)sqlite3_finalize(statement);
    return result;
}

lapse_result sqlite_end(struct sqlite_file *file, struct sqlite3_stmt *statement, lapse_result result,
                        struct lapse_error *error)
{
    struct lapse_error at_end;
    lapse_result done = sqlite_done(file, statement, &at_end);
    if (lapse_is_ok(done) || (!lapse_is_ok(result) && result.code != LAPSE_DATA_LOSS))
        return result;
    *error = at_end;
    return done;
}

/* --- Values ------------------------------------------------------------------------------------------------------- */

void sqlite_bind_number(struct sqlite3_stmt *statement, int at, uint64_t number)
{
    CHECK(sqlite3_bind_int64(statement, at, (int64_t)number) == SQLITE_OK);
}

void sqlite_bind_text(struct sqlite3_stmt *statement, int at, struct slice text)
{
    CHECK((text.len == 0
               ? sqlite3_bind_null(statement, at)
               : sqlite3_bind_text(statement, at, (const char *)text.data, (int)text.len, SQLITE_STATIC)) == SQLITE_OK);
}

void sqlite_bind_blob(struct sqlite3_stmt *statement, int at, struct slice bytes)
{
    CHECK((bytes.len == 0 ? sqlite3_bind_null(statement, at)
                          : sqlite3_bind_blob(statement, at, bytes.data, (int)bytes.len, SQLITE_STATIC)) == SQLITE_OK);
}

void sqlite_bind_head(struct sqlite3_stmt *statement, int at, const struct chain_head *head)
{
    sqlite_bind_blob(statement, at, slice_of(head->hash, sizeof head->hash));
}

uint64_t sqlite_column_number(struct sqlite3_stmt *statement, int column)
{
    return (uint64_t)sqlite3_column_int64(statement, column);
}

struct slice sqlite_column_slice(struct sqlite3_stmt *statement, int column)
{
    const void *data = sqlite3_column_blob(statement, column);
    return slice_of(data, data == NULL ? 0 : (size_t)sqlite3_column_bytes(statement, column));
}

bool sqlite_column_head(struct sqlite3_stmt *statement, int column, struct chain_head *head)
{
    struct slice hash = sqlite_column_slice(statement, column);
    if (hash.len != sizeof head->hash)
        return false;
    memcpy(head->hash, hash.data, sizeof head->hash);
    return true;
}
