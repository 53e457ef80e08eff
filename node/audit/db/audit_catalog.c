#include "node/audit/db/audit_catalog.h"

#include <inttypes.h>

#include "node/audit/limits.h"

#define VERSION 3

static const char schema[] =
    "CREATE TABLE about(id INTEGER PRIMARY KEY, segment_records INTEGER NOT NULL, oldest INTEGER NOT NULL,"
    " before BLOB NOT NULL);"
    "CREATE TABLE segments(first INTEGER PRIMARY KEY, is_closed INTEGER NOT NULL, is_verified INTEGER NOT NULL,"
    " hash BLOB NOT NULL);"
    "CREATE TABLE gaps(first INTEGER PRIMARY KEY, last INTEGER NOT NULL, hash BLOB NOT NULL);"
    "CREATE TABLE keys(node_id INTEGER NOT NULL, key BLOB NOT NULL, PRIMARY KEY(node_id, key)) WITHOUT ROWID;"
    "PRAGMA user_version = 3";

/* The additions for audit_summary.c. An existing catalog of the same VERSION may lack them. */
static const char summary_schema[] =
    "ALTER TABLE segments ADD COLUMN has_summary INTEGER NOT NULL DEFAULT 0;"
    "CREATE INDEX segments_without_summary ON segments(first) WHERE NOT has_summary;"
    "CREATE TABLE summaries(span INTEGER NOT NULL, key INTEGER NOT NULL, first INTEGER NOT NULL,"
    " PRIMARY KEY(span, key, first)) WITHOUT ROWID";

/* --- File --------------------------------------------------------------------------------------------------------- */

static lapse_result put_about(struct audit_catalog *catalog, struct lapse_error *error)
{
    struct sqlite3_stmt *put = sqlite_prepare(
        &catalog->file, "INSERT OR REPLACE INTO about(id, segment_records, oldest, before) VALUES(1, ?, ?, ?)", error);
    if (put == NULL)
        return lapse_failed(error->code);
    sqlite_bind_number(put, 1, catalog->segment_records);
    sqlite_bind_number(put, 2, catalog->oldest);
    sqlite_bind_head(put, 3, &catalog->before);
    return sqlite_run_once(&catalog->file, put, error);
}

/* Sets `*found` to false if the creation of the catalog was not completed. */
static lapse_result read_about(struct audit_catalog *catalog, bool *found, struct lapse_error *error)
{
    struct sqlite3_stmt *row = sqlite_prepare(
        &catalog->file, "SELECT segment_records, oldest, before FROM about WHERE segment_records > 0", error);
    if (row == NULL)
        return lapse_failed(error->code);
    *found = sqlite_step(row);
    bool sound = !*found || sqlite_column_head(row, 2, &catalog->before);
    if (*found) {
        catalog->segment_records = sqlite_column_number(row, 0);
        catalog->oldest = sqlite_column_number(row, 1);
    }
    lapse_result result = sqlite_done(&catalog->file, row, error);
    return lapse_is_ok(result) && !sound ? lapse_fail(error, LAPSE_DATA_LOSS, "%s is damaged", catalog->file.name)
                                         : result;
}

static lapse_result create_summaries(struct sqlite_file *file, struct lapse_error *error)
{
    int64_t n_tables = 0;
    lapse_result result =
        sqlite_number(file, "SELECT count(*) FROM sqlite_master WHERE name = 'summaries'", &n_tables, error);
    return lapse_is_ok(result) && n_tables == 0 ? sqlite_execute_transaction(file, summary_schema, error) : result;
}

static lapse_result set_up(struct audit_catalog *catalog, enum sqlite_use use, struct lapse_error *error)
{
    struct sqlite_file *file = &catalog->file;
    int64_t version = 0;
    bool found = false;
    lapse_result result = sqlite_number(file, "PRAGMA user_version", &version, error);
    if (lapse_is_ok(result) && version == 0 && use == SQLITE_FILE_WRITE)
        result = sqlite_execute_transaction(file, schema, error);
    else if (lapse_is_ok(result) && version != VERSION)
        result = lapse_fail(error, version == 0 ? LAPSE_UNAVAILABLE : LAPSE_DATA_LOSS, "%s: version %" PRId64,
                            file->name, version);
    if (lapse_is_ok(result) && use == SQLITE_FILE_WRITE)
        result = sqlite_execute(file, "PRAGMA synchronous = FULL", error);
    if (lapse_is_ok(result) && use == SQLITE_FILE_WRITE)
        result = create_summaries(file, error);
    if (lapse_is_ok(result))
        result = read_about(catalog, &found, error);
    if (!lapse_is_ok(result) || found)
        return result;
    return use == SQLITE_FILE_WRITE ? put_about(catalog, error)
                                    : lapse_fail(error, LAPSE_UNAVAILABLE, "%s is still being created", file->name);
}

lapse_result audit_catalog_open(const char *path, enum sqlite_use use, uint64_t segment_records,
                                struct audit_catalog *out, struct lapse_error *error)
{
    struct audit_catalog catalog = {.segment_records = segment_records, .oldest = 1};
    lapse_result result = sqlite_file_open(path, use, NULL, &catalog.file, error);
    if (!lapse_is_ok(result))
        return result;
    result = set_up(&catalog, use, error);
    if (lapse_is_ok(result))
        *out = catalog;
    else
        audit_catalog_close(&catalog);
    return result;
}

void audit_catalog_close(struct audit_catalog *catalog)
{
    sqlite_file_close(&catalog->file);
}

lapse_result audit_catalog_check(struct audit_catalog *catalog, struct lapse_error *error)
{
    int64_t n_invalid = 0;
    lapse_result result = sqlite_check_integrity(&catalog->file, "segments", error);
    if (lapse_is_ok(result))
        result = sqlite_number(&catalog->file,
                               "SELECT count(*) FROM segments, about WHERE (first - 1) % segment_records != 0"
                               " OR first + segment_records <= oldest OR length(hash) != 32"
                               " OR (is_closed AND hash = zeroblob(32))",
                               &n_invalid, error);
    if (lapse_is_ok(result) &&
        (n_invalid > 0 || catalog->oldest == 0 || catalog->oldest > INT64_MAX || catalog->segment_records == 0))
        return lapse_fail(error, LAPSE_DATA_LOSS, "%s: its list of segments is damaged", catalog->file.name);
    return result;
}

/* --- Segments ----------------------------------------------------------------------------------------------------- */

static lapse_result read_segment(struct audit_catalog *catalog, struct sqlite3_stmt *row,
                                 struct audit_catalog_segment *segment, struct lapse_error *error)
{
    struct audit_catalog_segment read;
    bool found = sqlite_step(row);
    bool sound = !found || sqlite_column_head(row, 3, &read.head);
    if (found) {
        read.first = sqlite_column_number(row, 0);
        read.is_closed = sqlite_column_number(row, 1) != 0;
        read.is_verified = sqlite_column_number(row, 2) != 0;
    }
    lapse_result result = sqlite_done(&catalog->file, row, error);
    if (lapse_is_ok(result) && !found)
        return lapse_fail(error, LAPSE_NOT_FOUND, "%s: segment not found", catalog->file.name);
    if (lapse_is_ok(result) && !sound)
        return lapse_fail(error, LAPSE_DATA_LOSS, "%s: its list of segments is damaged", catalog->file.name);
    if (lapse_is_ok(result))
        *segment = read;
    return result;
}

#define SEGMENT "SELECT first, is_closed, is_verified, hash FROM segments "

lapse_result audit_catalog_next(struct audit_catalog *catalog, uint64_t min_revision,
                                struct audit_catalog_segment *segment, struct lapse_error *error)
{
    struct sqlite3_stmt *row = sqlite_prepare(&catalog->file, SEGMENT "WHERE first >= ? ORDER BY first LIMIT 1", error);
    if (row == NULL)
        return lapse_failed(error->code);
    sqlite_bind_number(row, 1, min_revision);
    return read_segment(catalog, row, segment, error);
}

lapse_result audit_catalog_last(struct audit_catalog *catalog, struct audit_catalog_segment *segment,
                                struct lapse_error *error)
{
    struct sqlite3_stmt *row = sqlite_prepare(&catalog->file, SEGMENT "ORDER BY first DESC LIMIT 1", error);
    return row == NULL ? lapse_failed(error->code) : read_segment(catalog, row, segment, error);
}

lapse_result audit_catalog_next_open(struct audit_catalog *catalog, uint64_t min_revision,
                                     struct audit_catalog_segment *segment, struct lapse_error *error)
{
    struct sqlite3_stmt *row =
        sqlite_prepare(&catalog->file, SEGMENT "WHERE first >= ? AND NOT is_closed ORDER BY first LIMIT 1", error);
    if (row == NULL)
        return lapse_failed(error->code);
    sqlite_bind_number(row, 1, min_revision);
    return read_segment(catalog, row, segment, error);
}

lapse_result audit_catalog_first_closed(struct audit_catalog *catalog, struct audit_catalog_segment *segment,
                                        struct lapse_error *error)
{
    struct sqlite3_stmt *row = sqlite_prepare(&catalog->file, SEGMENT "WHERE is_closed ORDER BY first LIMIT 1", error);
    return row == NULL ? lapse_failed(error->code) : read_segment(catalog, row, segment, error);
}

lapse_result audit_catalog_put(struct audit_catalog *catalog, const struct audit_catalog_segment *segment,
                               struct lapse_error *error)
{
    struct sqlite3_stmt *put =
        sqlite_prepare(&catalog->file,
                       "INSERT INTO segments(first, is_closed, is_verified, hash) VALUES(?1, ?2, ?3, ?4)"
                       " ON CONFLICT(first) DO UPDATE SET is_closed = ?2, is_verified = ?3, hash = ?4,"
                       " has_summary = has_summary AND ?2 AND hash = ?4",
                       error);
    if (put == NULL)
        return lapse_failed(error->code);
    sqlite_bind_number(put, 1, segment->first);
    sqlite_bind_number(put, 2, segment->is_closed);
    sqlite_bind_number(put, 3, segment->is_verified);
    sqlite_bind_head(put, 4, &segment->head);
    return sqlite_run_once(&catalog->file, put, error);
}

static lapse_result run_with(struct audit_catalog *catalog, const char *sql, uint64_t number, struct lapse_error *error)
{
    struct sqlite3_stmt *statement = sqlite_prepare(&catalog->file, sql, error);
    if (statement == NULL)
        return lapse_failed(error->code);
    sqlite_bind_number(statement, 1, number);
    return sqlite_run_once(&catalog->file, statement, error);
}

lapse_result audit_catalog_remove(struct audit_catalog *catalog, uint64_t first, struct lapse_error *error)
{
    return run_with(catalog, "DELETE FROM segments WHERE first = ?", first, error);
}

lapse_result audit_catalog_forget(struct audit_catalog *catalog, uint64_t oldest, const struct chain_head *before,
                                  struct lapse_error *error)
{
    struct audit_catalog changed = *catalog;
    changed.oldest = oldest;
    changed.before = *before;
    lapse_result result = sqlite_execute(&catalog->file, "BEGIN IMMEDIATE", error);
    if (lapse_is_ok(result))
        result = put_about(&changed, error);
    if (lapse_is_ok(result))
        result = run_with(catalog, "DELETE FROM segments WHERE first + (SELECT segment_records FROM about) <= ?",
                          oldest, error);
    if (lapse_is_ok(result))
        result = run_with(catalog, "DELETE FROM gaps WHERE last < ?", oldest, error);
    result = sqlite_end_transaction(&catalog->file, result, error);
    if (lapse_is_ok(result))
        *catalog = changed;
    return result;
}

/* --- Gaps --------------------------------------------------------------------------------------------------------- */

lapse_result audit_catalog_gaps(struct audit_catalog *catalog, struct audit_gap gaps[LIMIT_AUDIT_GAPS], uint32_t *n,
                                struct lapse_error *error)
{
    struct sqlite3_stmt *row =
        sqlite_prepare(&catalog->file, "SELECT first, last, hash FROM gaps ORDER BY first", error);
    uint32_t found = 0;
    bool sound = true;
    if (row == NULL)
        return lapse_failed(error->code);
    while (sound && sqlite_step(row)) {
        struct audit_gap gap = {.first = sqlite_column_number(row, 0), .last = sqlite_column_number(row, 1)};
        sound = found < LIMIT_AUDIT_GAPS && sqlite_column_head(row, 2, &gap.head) && gap.first >= 1 &&
                gap.first <= gap.last && (found == 0 || gap.first > gaps[found - 1].last);
        if (sound)
            gaps[found++] = gap;
    }
    lapse_result result = sqlite_done(&catalog->file, row, error);
    if (lapse_is_ok(result) && !sound)
        result = lapse_fail(error, LAPSE_DATA_LOSS, "%s: its list of gaps is damaged", catalog->file.name);
    if (lapse_is_ok(result))
        *n = found;
    return result;
}

lapse_result audit_catalog_add_gap(struct audit_catalog *catalog, const struct audit_gap *gap,
                                   struct lapse_error *error)
{
    struct sqlite3_stmt *put =
        sqlite_prepare(&catalog->file, "INSERT OR REPLACE INTO gaps(first, last, hash) VALUES(?, ?, ?)", error);
    if (put == NULL)
        return lapse_failed(error->code);
    sqlite_bind_number(put, 1, gap->first);
    sqlite_bind_number(put, 2, gap->last);
    sqlite_bind_head(put, 3, &gap->head);
    return sqlite_run_once(&catalog->file, put, error);
}

lapse_result audit_catalog_set_gaps(struct audit_catalog *catalog, const struct audit_gap *gaps, uint32_t n,
                                    struct lapse_error *error)
{
    lapse_result result = sqlite_execute(&catalog->file, "BEGIN IMMEDIATE; DELETE FROM gaps", error);
    for (uint32_t i = 0; i < n && lapse_is_ok(result); i++)
        result = audit_catalog_add_gap(catalog, &gaps[i], error);
    return sqlite_end_transaction(&catalog->file, result, error);
}

/* --- Lost records ------------------------------------------------------------------------------------------------- */

lapse_result audit_catalog_lost(struct audit_catalog *catalog, struct revision_range ranges[LIMIT_AUDIT_GAPS],
                                uint32_t *n, struct lapse_error *error)
{
    int64_t n_tables = 0;
    bool is_sound = true;
    *n = 0;
    lapse_result result =
        sqlite_number(&catalog->file, "SELECT count(*) FROM sqlite_master WHERE name = 'lost'", &n_tables, error);
    if (!lapse_is_ok(result) || n_tables == 0)
        return result;
    struct sqlite3_stmt *row = sqlite_prepare(&catalog->file, "SELECT first, last FROM lost ORDER BY first", error);
    if (row == NULL)
        return lapse_failed(error->code);
    while (is_sound && sqlite_step(row)) {
        const struct revision_range range = {sqlite_column_number(row, 0), sqlite_column_number(row, 1)};
        is_sound = *n < LIMIT_AUDIT_GAPS && range.first > (*n == 0 ? 0 : ranges[*n - 1].last) &&
                   range.first <= range.last && range.last < INT64_MAX;
        if (is_sound)
            ranges[(*n)++] = range;
    }
    result = sqlite_done(&catalog->file, row, error);
    if (lapse_is_ok(result) && !is_sound)
        return lapse_fail(error, LAPSE_DATA_LOSS, "%s: its list of lost records is damaged", catalog->file.name);
    return result;
}

static lapse_result add_lost(struct audit_catalog *catalog, struct revision_range range, struct lapse_error *error)
{
    struct sqlite3_stmt *put = sqlite_prepare(&catalog->file, "INSERT INTO lost(first, last) VALUES(?, ?)", error);
    if (put == NULL)
        return lapse_failed(error->code);
    sqlite_bind_number(put, 1, range.first);
    sqlite_bind_number(put, 2, range.last);
    return sqlite_run_once(&catalog->file, put, error);
}

/* The first loss creates the table. */
lapse_result audit_catalog_set_lost(struct audit_catalog *catalog, const struct revision_range *ranges, uint32_t n,
                                    struct lapse_error *error)
{
    lapse_result result =
        sqlite_execute(&catalog->file,
                       "BEGIN IMMEDIATE;"
                       "CREATE TABLE IF NOT EXISTS lost(first INTEGER PRIMARY KEY, last INTEGER NOT NULL);"
                       "DELETE FROM lost",
                       error);
    for (uint32_t i = 0; i < n && lapse_is_ok(result); i++)
        result = add_lost(catalog, ranges[i], error);
    return sqlite_end_transaction(&catalog->file, result, error);
}

/* --- Keys --------------------------------------------------------------------------------------------------------- */

lapse_result audit_catalog_put_key(struct audit_catalog *catalog, uint64_t node_id, const uint8_t key[AUDIT_KEY_BYTES],
                                   struct lapse_error *error)
{
    struct sqlite3_stmt *put = sqlite_prepare(&catalog->file,
                                              "INSERT OR IGNORE INTO keys(node_id, key) SELECT ?1, ?2"
                                              " WHERE (SELECT count(*) FROM keys WHERE node_id = ?1) < ?3",
                                              error);
    if (put == NULL)
        return lapse_failed(error->code);
    sqlite_bind_number(put, 1, node_id);
    sqlite_bind_blob(put, 2, slice_of(key, AUDIT_KEY_BYTES));
    sqlite_bind_number(put, 3, LIMIT_AUDIT_KEYS_PER_NODE);
    return sqlite_run_once(&catalog->file, put, error);
}

lapse_result audit_catalog_keys(struct audit_catalog *catalog, struct audit_catalog_key keys[LIMIT_AUDIT_KEYS],
                                uint32_t *n, struct lapse_error *error)
{
    struct sqlite3_stmt *row =
        sqlite_prepare(&catalog->file, "SELECT node_id, key FROM keys ORDER BY node_id, key", error);
    uint32_t found = 0;
    if (row == NULL)
        return lapse_failed(error->code);
    while (found < LIMIT_AUDIT_KEYS && sqlite_step(row)) {
        struct slice key = sqlite_column_slice(row, 1);
        if (key.len != AUDIT_KEY_BYTES)
            continue;
        keys[found].node_id = sqlite_column_number(row, 0);
        memcpy(keys[found++].key, key.data, AUDIT_KEY_BYTES);
    }
    lapse_result result = sqlite_done(&catalog->file, row, error);
    if (lapse_is_ok(result))
        *n = found;
    return result;
}
