/* A row (span, key, first) of the table `summaries` states that the key occurs in the block that starts at revision
 * `first`. The block of a grant or a link is a whole segment, which has indexes for them. A segment has no index of
 * event types, so their blocks are smaller.
 *
 * The rows are sorted by span, which is a run of consecutive segments. A new summary therefore changes only the pages
 * of one span, however large the table is, and a search needs one lookup per span. */
#include "node/audit/db/audit_summary.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/minmax.h"

#define SPAN_SEGMENTS 32u
#define TYPE_BLOCK_RECORDS 1024u

/* The highest byte of a key is its kind. The key of an event type is the type itself. */
#define KIND_LINK (UINT64_C(1) << 56)
#define KIND_GRANT (UINT64_C(2) << 56)

#define WITHOUT_SUMMARY " FROM segments INDEXED BY segments_without_summary WHERE NOT has_summary"

struct audit_summary_entry {
    uint64_t key, first;
};

/* --- Keys and blocks ---------------------------------------------------------------------------------------------- */

/* The key has the time in the ID, so that the rows of a new segment are adjacent, and one random byte. */
uint64_t audit_summary_grant_key(const uint8_t grant[16])
{
    uint64_t time_ms = 0;
    for (int i = 0; i < 6; i++)
        time_ms = time_ms << 8 | grant[i];
    return KIND_GRANT | time_ms << 8 | grant[15];
}

/* A barrier's ID is a revision. Adjacent barriers share a key, because their receipts are in the same segments. */
uint64_t audit_summary_link_key(uint64_t link)
{
    return KIND_LINK | link >> 8;
}

uint64_t audit_summary_type_key(uint32_t type)
{
    return type;
}

/* Returns the range of `size` revisions that contains `revision`, if the first such range starts at `origin`. */
static struct revision_range align_range(uint64_t revision, uint64_t origin, uint64_t size)
{
    const uint64_t first = revision - (revision - origin) % size;
    return (struct revision_range){first, first + size - 1};
}

static struct revision_range segment_of(const struct audit_catalog *catalog, uint64_t revision)
{
    return align_range(revision, 1, catalog->segment_records);
}

static struct revision_range span_of(const struct audit_catalog *catalog, uint64_t revision)
{
    return align_range(revision, 1, SPAN_SEGMENTS * catalog->segment_records);
}

static struct revision_range block_of(const struct audit_catalog *catalog, uint64_t key, uint64_t revision)
{
    const struct revision_range segment = segment_of(catalog, revision);
    if (key >= KIND_LINK)
        return segment;
    const struct revision_range block = align_range(revision, segment.first, TYPE_BLOCK_RECORDS);
    return (struct revision_range){block.first, min_u64(block.last, segment.last)};
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static uint64_t read_grant_key(struct sqlite3_stmt *row)
{
    const struct slice grant = sqlite_column_slice(row, 0);
    return grant.len == 16 ? audit_summary_grant_key(grant.data) : 0; /* An allocation may have failed. */
}

static uint64_t read_link_key(struct sqlite3_stmt *row)
{
    return audit_summary_link_key(sqlite_column_number(row, 0));
}

static uint64_t read_type_key(struct sqlite3_stmt *row)
{
    return audit_summary_type_key((uint32_t)sqlite_column_number(row, 0));
}

/* Appends an entry for each row of `sql`, whose columns are a value and the number of its block in the segment. */
static lapse_result read_entries(struct audit_segment *segment, const char *sql,
                                 uint64_t (*read_key)(struct sqlite3_stmt *row), struct audit_summary *summary,
                                 struct lapse_error *error)
{
    struct sqlite3_stmt *rows = sqlite_prepare(&segment->file, sql, error);
    if (rows == NULL)
        return lapse_failed(error->code);
    while (sqlite_step(rows)) {
        const struct audit_summary_entry entry = {read_key(rows),
                                                  segment->first + sqlite_column_number(rows, 1) * TYPE_BLOCK_RECORDS};
        if (summary->n > 0 && memcmp(&summary->entries[summary->n - 1], &entry, sizeof entry) == 0)
            continue;
        ARRAY_GROW(summary->entries, summary->n, summary->capacity);
        summary->entries[summary->n++] = entry;
    }
    return sqlite_done(&segment->file, rows, error);
}

lapse_result audit_summary_read(struct audit_segment *segment, struct audit_summary *summary, struct lapse_error *error)
{
    char types[96];
    (void)snprintf(types, sizeof types, "SELECT DISTINCT type, (revision - %" PRIu64 ") / %u FROM records",
                   segment->first, TYPE_BLOCK_RECORDS);
    *summary = (struct audit_summary){.first = segment->first};
    lapse_result result = read_entries(segment, types, read_type_key, summary, error);
    if (lapse_is_ok(result))
        result = read_entries(segment, "SELECT id, 0 FROM links ORDER BY id", read_link_key, summary, error);
    if (lapse_is_ok(result))
        result = read_entries(
            segment, "SELECT grant_id, 0 FROM records WHERE grant_id IS NOT NULL AND length(grant_id) = 16 ORDER BY 1",
            read_grant_key, summary, error);
    return result;
}

void audit_summary_free(struct audit_summary *summary)
{
    free(summary->entries);
    *summary = (struct audit_summary){.first = 0};
}

lapse_result audit_summary_find_missing(struct audit_catalog *catalog, uint64_t *first, struct lapse_error *error)
{
    int64_t found = 0;
    lapse_result result =
        sqlite_number(&catalog->file, "SELECT coalesce(max(first), 0)" WITHOUT_SUMMARY " AND is_closed", &found, error);
    if (lapse_is_ok(result))
        *first = (uint64_t)found;
    return result;
}

static lapse_result put_entries(struct audit_catalog *catalog, const struct audit_summary *summary,
                                struct lapse_error *error)
{
    struct sqlite3_stmt *put =
        sqlite_prepare(&catalog->file, "INSERT OR IGNORE INTO summaries(span, key, first) VALUES(?, ?, ?)", error);
    if (put == NULL)
        return lapse_failed(error->code);
    lapse_result result = lapse_ok();
    sqlite_bind_number(put, 1, span_of(catalog, summary->first).first);
    for (size_t i = 0; i < summary->n && lapse_is_ok(result); i++) {
        sqlite_bind_number(put, 2, summary->entries[i].key);
        sqlite_bind_number(put, 3, summary->entries[i].first);
        result = sqlite_run(&catalog->file, put, error);
    }
    return sqlite_end(&catalog->file, put, result, error);
}

/* Retention does not delete the old summaries itself, because it must work on a full disk. */
lapse_result audit_summary_put(struct audit_catalog *catalog, const struct audit_summary *summary,
                               struct lapse_error *error)
{
    char sql[192];
    (void)snprintf(sql, sizeof sql,
                   "BEGIN IMMEDIATE; DELETE FROM summaries WHERE span < %" PRIu64
                   "; UPDATE segments SET has_summary = 1 WHERE first = %" PRIu64,
                   span_of(catalog, catalog->oldest).first, summary->first);
    lapse_result result = sqlite_execute(&catalog->file, sql, error);
    if (lapse_is_ok(result))
        result = put_entries(catalog, summary, error);
    return sqlite_end_transaction(&catalog->file, result, error);
}

lapse_result audit_summary_check(struct audit_catalog *catalog, const struct audit_summary *summary,
                                 struct lapse_error *error)
{
    struct sqlite_file *file = &catalog->file;
    struct sqlite3_stmt *row = sqlite_prepare(file,
                                              "SELECT 1 FROM summaries WHERE span = ? AND key = ? AND first = ?"
                                              " UNION ALL SELECT 1" WITHOUT_SUMMARY " AND first = ?",
                                              error);
    if (row == NULL)
        return lapse_failed(error->code);
    sqlite_bind_number(row, 1, span_of(catalog, summary->first).first);
    sqlite_bind_number(row, 4, summary->first);
    lapse_result result = sqlite_execute(file, "BEGIN", error);
    for (size_t i = 0; i < summary->n && lapse_is_ok(result); i++) {
        sqlite_bind_number(row, 2, summary->entries[i].key);
        sqlite_bind_number(row, 3, summary->entries[i].first);
        result = sqlite_step(row) ? sqlite_rewind(file, row, error)
                                  : lapse_fail(error, LAPSE_DATA_LOSS, "%s: a summary is damaged", file->name);
    }
    return sqlite_end_transaction(file, sqlite_end(file, row, result, error), error);
}

/* --- Searching ---------------------------------------------------------------------------------------------------- */

struct search {
    struct audit_catalog *catalog;
    bool descending;
    struct revision_range rest;    /* The revisions that are nearer than `nearest`. */
    struct revision_range nearest; /* The nearest part that may have a match. */
};

static bool is_empty(struct revision_range range)
{
    return range.first > range.last;
}

/* Makes `block` the nearest part. It must overlap `search->rest`. */
static void set_nearest(struct search *search, struct revision_range block)
{
    struct revision_range *rest = &search->rest;
    search->nearest = (struct revision_range){max_u64(block.first, rest->first), min_u64(block.last, rest->last)};
    if (search->descending)
        rest->first = search->nearest.last + 1;
    else
        rest->last = search->nearest.first - 1;
}

static lapse_result search_without_summary(struct search *search, struct lapse_error *error)
{
    char sql[224];
    int64_t first = 0;
    (void)snprintf(
        sql, sizeof sql,
        "SELECT first" WITHOUT_SUMMARY " AND first BETWEEN %" PRIu64 " AND %" PRIu64 " ORDER BY first %s LIMIT 1",
        segment_of(search->catalog, search->rest.first).first, search->rest.last, search->descending ? "DESC" : "ASC");
    lapse_result result = sqlite_number(&search->catalog->file, sql, &first, error);
    if (lapse_is_ok(result) && first > 0)
        set_nearest(search, segment_of(search->catalog, (uint64_t)first));
    return result;
}

static lapse_result search_key(struct search *search, struct sqlite3_stmt *row, uint64_t key, struct lapse_error *error)
{
    struct audit_catalog *catalog = search->catalog;
    sqlite_bind_number(row, 2, key);
    sqlite_bind_number(row, 3, block_of(catalog, key, search->rest.first).first);
    sqlite_bind_number(row, 4, search->rest.last);
    if (sqlite_step(row))
        set_nearest(search, block_of(catalog, key, sqlite_column_number(row, 0)));
    return sqlite_rewind(&catalog->file, row, error);
}

#define BLOCKS "SELECT first FROM summaries WHERE span = ?1 AND key = ?2 AND first BETWEEN ?3 AND ?4 ORDER BY first"

static lapse_result search_summaries(struct search *search, const uint64_t *keys, uint32_t n_keys,
                                     struct lapse_error *error)
{
    struct revision_range *rest = &search->rest;
    struct sqlite_file *file = &search->catalog->file;
    struct sqlite3_stmt *row =
        sqlite_prepare(file, search->descending ? BLOCKS " DESC LIMIT 1" : BLOCKS " LIMIT 1", error);
    if (row == NULL)
        return lapse_failed(error->code);
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && !is_empty(*rest)) {
        const struct revision_range span = span_of(search->catalog, search->descending ? rest->last : rest->first);
        sqlite_bind_number(row, 1, span.first);
        for (uint32_t i = 0; i < n_keys && lapse_is_ok(result) && !is_empty(*rest); i++)
            result = search_key(search, row, keys[i], error);
        if (search->descending)
            rest->last = span.first - 1;
        else
            rest->first = span.last + 1;
    }
    return sqlite_end(file, row, result, error);
}

lapse_result audit_summary_narrow(struct audit_catalog *catalog, const uint64_t *keys, uint32_t n_keys, bool descending,
                                  struct revision_range *range, struct lapse_error *error)
{
    struct search search = {.catalog = catalog, .descending = descending, .rest = *range, .nearest = {1, 0}};
    /* In this order, a segment is found even if the writer stores its summary between the two steps. */
    lapse_result result = search_without_summary(&search, error);
    if (lapse_is_ok(result) && !is_empty(search.rest))
        result = search_summaries(&search, keys, n_keys, error);
    if (result.code == LAPSE_DATA_LOSS) { /* Damaged summaries only slow the search down. */
        search.rest = *range;
        set_nearest(&search, segment_of(catalog, descending ? range->last : range->first));
        result = lapse_ok();
    }
    if (lapse_is_ok(result))
        *range = search.nearest;
    return result;
}
