#include "node/audit/db/audit_db.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "node/audit/db/audit_summary.h"
#include "node/audit/limits.h"

#define CATALOG_NAME "catalog.db"

static void path_of(const struct audit_db *db, uint64_t first, char path[AUDIT_DB_PATH_SIZE])
{
    (void)snprintf(path, AUDIT_DB_PATH_SIZE, "%s/%012" PRIu64 ".db", db->dir, first);
}

uint64_t audit_db_first(const struct audit_db *db, uint64_t revision)
{
    uint64_t size = db->catalog.segment_records;
    CHECK(revision > 0);
    return (revision - 1) / size * size + 1;
}

uint64_t audit_db_last(const struct audit_db *db, uint64_t revision)
{
    return audit_db_first(db, revision) + db->catalog.segment_records - 1;
}

/* --- Damage ------------------------------------------------------------------------------------------------------- */

lapse_result audit_db_record_damage(struct audit_db *db, uint64_t revision, bool affects_later, lapse_result result)
{
    if (result.code == LAPSE_DATA_LOSS)
        db->damage = (struct audit_damage){revision, affects_later};
    return result;
}

uint64_t audit_db_suspect(const struct audit_db *db)
{
    if (db->damage.revision != 0)
        return db->damage.revision;
    return db->open[0] != NULL ? db->open[0]->first : 0; /* The most recently used segment. */
}

lapse_result audit_db_expect(struct audit_db *db, uint64_t revision, const struct chain_head *head,
                             struct lapse_error *error)
{
    struct audit_catalog_segment segment;
    uint64_t first = audit_db_first(db, revision);
    lapse_result result = audit_catalog_next(&db->catalog, first, &segment, error);
    /* Store the expected hash of a closed segment's last record, so that the segment can be fetched again and verified
     * against that hash. */
    if (lapse_is_ok(result) && segment.first == first && segment.is_closed && revision == audit_db_last(db, revision)) {
        segment.head = *head;
        segment.is_verified = false;
        result = audit_catalog_put(&db->catalog, &segment, error);
    }
    if (!lapse_is_ok(result) && result.code != LAPSE_NOT_FOUND)
        return result;
    return audit_db_record_damage(
        db, revision, false,
        lapse_fail(error, LAPSE_DATA_LOSS,
                   "audit record %" PRIu64 " does not match the hash chain of the records after it", revision));
}

static void close_segment(struct audit_db *db, uint32_t at)
{
    struct audit_segment *segment = db->open[at];
    if (segment == NULL)
        return;
    memmove(&db->open[at], &db->open[at + 1], (AUDIT_DB_OPEN - 1 - at) * sizeof db->open[0]);
    db->open[AUDIT_DB_OPEN - 1] = NULL;
    if (db->writing == segment)
        db->writing = NULL;
    audit_segment_close(segment);
    free(segment);
}

static void close_all(struct audit_db *db)
{
    while (db->open[0] != NULL)
        close_segment(db, 0);
}

static lapse_result quarantine_segment(struct audit_db *db, uint64_t first, int64_t stamp, struct lapse_error *error)
{
    char path[AUDIT_DB_PATH_SIZE];
    path_of(db, first, path);
    lapse_result result = sqlite_file_quarantine(path, stamp, error);
    return lapse_is_ok(result) ? audit_catalog_remove(&db->catalog, first, error) : result;
}

/* Removes the gaps that reach `first` or beyond, because their last hash is no longer known. */
static lapse_result truncate_gaps(struct audit_db *db, uint64_t first, struct lapse_error *error)
{
    struct audit_gap gaps[LIMIT_AUDIT_GAPS];
    uint32_t n = 0;
    lapse_result result = audit_catalog_gaps(&db->catalog, gaps, &n, error);
    while (n > 0 && gaps[n - 1].last >= first)
        n--;
    return lapse_is_ok(result) ? audit_catalog_set_gaps(&db->catalog, gaps, n, error) : result;
}

static lapse_result quarantine_rest(struct audit_db *db, uint64_t first, int64_t stamp, struct lapse_error *error)
{
    struct audit_catalog_segment segment;
    lapse_result result = truncate_gaps(db, first, error);
    while (lapse_is_ok(result)) {
        result = audit_catalog_next(&db->catalog, first, &segment, error);
        if (result.code == LAPSE_NOT_FOUND)
            return lapse_ok();
        if (lapse_is_ok(result))
            result = quarantine_segment(db, segment.first, stamp, error);
    }
    return result;
}

/* Returns whether the first record after the segment follows from the catalog's hash of the segment's last record. That
 * hash must be correct, because a refetched segment is verified against it. */
static bool is_followed(struct audit_db *db, const struct audit_catalog_segment *segment)
{
    struct audit_segment *next = NULL;
    struct audit_record record;
    struct lapse_error error;
    struct chain_head head = segment->head;
    uint64_t revision = audit_db_last(db, segment->first) + 1;
    if (!lapse_is_ok(audit_db_segment(db, revision, &next, &error)) || next == NULL)
        return true; /* Nothing contradicts the hash. */
    struct sqlite3_stmt *row =
        sqlite_prepare(&next->file, "SELECT " AUDIT_ROW " FROM records WHERE revision = ?", &error);
    if (row == NULL)
        return true;
    sqlite_bind_number(row, 1, revision);
    bool follows = true;
    if (sqlite_step(&next->file, row) && lapse_is_ok(audit_row_read(row, 0, &record, &error))) {
        chain_extend(&head, record.epoch, record.event);
        follows = chain_head_equal(&head, &record.head);
    }
    return lapse_is_ok(sqlite_done(&next->file, row, &error)) && follows;
}

lapse_result audit_db_quarantine(struct audit_db *db, int64_t stamp, struct lapse_error *error)
{
    struct audit_catalog_segment segment;
    uint64_t first = audit_db_first(db, db->damage.revision);
    close_all(db);
    db->unsynced = 0;
    lapse_result result = audit_catalog_next(&db->catalog, first, &segment, error);
    if (result.code == LAPSE_NOT_FOUND || (lapse_is_ok(result) && segment.first != first))
        return quarantine_rest(db, first, stamp, error);
    if (!lapse_is_ok(result))
        return result;
    bool is_alone = !db->damage.affects_later && segment.is_closed && is_followed(db, &segment);
    close_all(db);
    if (!is_alone)
        return quarantine_rest(db, first, stamp, error);
    const struct audit_gap gap = {.first = first > db->catalog.oldest ? first : db->catalog.oldest,
                                  .last = audit_db_last(db, first),
                                  .head = segment.head};
    result = audit_catalog_add_gap(&db->catalog, &gap, error);
    return lapse_is_ok(result) ? quarantine_segment(db, first, stamp, error) : result;
}

lapse_result audit_db_quarantine_catalog(const char *dir, int64_t stamp, struct lapse_error *error)
{
    char path[AUDIT_DB_PATH_SIZE];
    (void)snprintf(path, sizeof path, "%s/" AUDIT_DB_DIR "/" CATALOG_NAME, dir);
    return sqlite_file_quarantine(path, stamp, error);
}

/* --- Segments ----------------------------------------------------------------------------------------------------- */

static struct audit_segment *use_again(struct audit_db *db, uint64_t first)
{
    for (uint32_t i = 0; i < AUDIT_DB_OPEN && db->open[i] != NULL; i++) {
        struct audit_segment *segment = db->open[i];
        if (segment->first != first)
            continue;
        memmove(&db->open[1], &db->open[0], i * sizeof db->open[0]);
        db->open[0] = segment;
        return segment;
    }
    return NULL;
}

static lapse_result open_segment(struct audit_db *db, const struct audit_catalog_segment *known,
                                 struct audit_segment **out, struct lapse_error *error)
{
    char path[AUDIT_DB_PATH_SIZE];
    enum sqlite_use use = known->is_closed            ? SQLITE_FILE_FIXED
                          : db->use == AUDIT_DB_WRITE ? SQLITE_FILE_WRITE
                                                      : SQLITE_FILE_READ;
    path_of(db, known->first, path);
    if (known->is_closed && access(path, F_OK) != 0)
        return lapse_fail(error, LAPSE_DATA_LOSS, "%s is missing: %s", path, strerror(errno));
    struct audit_segment *segment = mem_calloc(1, sizeof *segment);
    struct sqlite_limit *limit = db->use == AUDIT_DB_READ ? &db->limit : NULL;
    lapse_result result = audit_segment_open(path, known->first, use, limit, segment, error);
    if (!lapse_is_ok(result)) {
        free(segment);
        return result;
    }
    /* Never evict the segment that is being written. */
    uint32_t last = AUDIT_DB_OPEN - 1;
    if (db->open[last] != NULL)
        close_segment(db, db->open[last] == db->writing ? last - 1 : last);
    memmove(&db->open[1], &db->open[0], (AUDIT_DB_OPEN - 1) * sizeof db->open[0]);
    db->open[0] = segment;
    *out = segment;
    return lapse_ok();
}

lapse_result audit_db_segment(struct audit_db *db, uint64_t revision, struct audit_segment **segment,
                              struct lapse_error *error)
{
    struct audit_catalog_segment known;
    uint64_t first = audit_db_first(db, revision);
    *segment = use_again(db, first);
    if (*segment != NULL)
        return lapse_ok();
    lapse_result result = audit_catalog_next(&db->catalog, first, &known, error);
    if (result.code == LAPSE_NOT_FOUND || (lapse_is_ok(result) && known.first != first))
        return lapse_ok();
    if (lapse_is_ok(result))
        result = open_segment(db, &known, segment, error);
    return audit_db_record_damage(db, revision, false, result);
}

lapse_result audit_db_newest(struct audit_db *db, uint64_t *revision, struct lapse_error *error)
{
    struct audit_catalog_segment last;
    struct audit_segment *segment = NULL;
    uint64_t newest = 0;
    lapse_result result = audit_catalog_last(&db->catalog, &last, error);
    if (result.code == LAPSE_NOT_FOUND) {
        *revision = db->catalog.oldest - 1;
        return lapse_ok();
    }
    if (lapse_is_ok(result))
        result = audit_db_segment(db, last.first, &segment, error);
    if (lapse_is_ok(result))
        result = audit_db_record_damage(db, last.first, false, audit_segment_newest(segment, &newest, error));
    if (lapse_is_ok(result))
        *revision = newest == 0 ? last.first - 1 : newest;
    return result;
}

lapse_result audit_db_hash(struct audit_db *db, uint64_t revision, struct chain_head *head, struct lapse_error *error)
{
    struct audit_segment *segment = NULL;
    lapse_result result = lapse_ok();
    /* For revision 0, which precedes the first record, the hash is all zeros. */
    if (revision + 1 == db->catalog.oldest) {
        *head = db->catalog.before;
        return result;
    }
    if (revision >= db->catalog.oldest)
        result = audit_db_segment(db, revision, &segment, error);
    if (!lapse_is_ok(result))
        return result;
    if (segment == NULL)
        return lapse_fail(error, LAPSE_NOT_FOUND, "audit record %" PRIu64 " not found", revision);
    return audit_db_record_damage(db, revision, false, audit_segment_hash(segment, revision, head, error));
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

bool audit_db_takes(const struct audit_db *db, uint64_t revision)
{
    return db->writing == NULL || db->writing->first == audit_db_first(db, revision);
}

/* A synced commit makes earlier commits durable only within the same file. */
static lapse_result sync_last_written(struct audit_db *db, struct lapse_error *error)
{
    struct audit_segment *segment = NULL;
    if (db->unsynced == 0)
        return lapse_ok();
    lapse_result result = audit_db_segment(db, db->unsynced, &segment, error);
    if (lapse_is_ok(result) && segment != NULL)
        result = audit_db_record_damage(db, db->unsynced, true, audit_segment_commit(segment, true, error));
    if (lapse_is_ok(result))
        db->unsynced = 0;
    return result;
}

static lapse_result begin_transaction(struct audit_db *db, uint64_t revision, struct lapse_error *error)
{
    const struct audit_catalog_segment new = {.first = audit_db_first(db, revision)};
    struct audit_segment *segment = NULL;
    lapse_result result = db->unsynced == new.first ? lapse_ok() : sync_last_written(db, error);
    if (lapse_is_ok(result))
        result = audit_db_segment(db, revision, &segment, error);
    if (lapse_is_ok(result) && segment == NULL)
        result = audit_catalog_put(&db->catalog, &new, error);
    if (lapse_is_ok(result) && segment == NULL)
        result = audit_db_segment(db, revision, &segment, error);
    if (lapse_is_ok(result)) {
        db->writing = segment;
        db->unsynced = segment->is_closed ? 0 : new.first;
    }
    return result;
}

lapse_result audit_db_add(struct audit_db *db, const struct audit_record *record, const struct audit_fields *fields,
                          struct lapse_error *error)
{
    CHECK(audit_db_takes(db, record->revision));
    lapse_result result = db->writing != NULL ? lapse_ok() : begin_transaction(db, record->revision, error);
    if (!lapse_is_ok(result))
        return result;
    return audit_db_record_damage(db, record->revision, true, audit_segment_add(db->writing, record, fields, error));
}

lapse_result audit_db_commit(struct audit_db *db, bool durable, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    if (db->writing != NULL)
        result = audit_db_record_damage(db, db->writing->first, true, audit_segment_commit(db->writing, false, error));
    if (!lapse_is_ok(result))
        return result;
    db->writing = NULL;
    return durable ? sync_last_written(db, error) : result;
}

void audit_db_rollback(struct audit_db *db)
{
    if (db->writing != NULL)
        audit_segment_rollback(db->writing);
    db->writing = NULL;
}

/* --- Closing and removal ------------------------------------------------------------------------------------------ */

/* A segment that is being closed must exist, because the caller has seen its records. */
static lapse_result find_written(struct audit_db *db, uint64_t first, struct audit_segment **segment,
                                 struct lapse_error *error)
{
    lapse_result result = audit_db_segment(db, first, segment, error);
    if (lapse_is_ok(result) && *segment == NULL)
        result = lapse_fail(error, LAPSE_DATA_LOSS, "audit segment %" PRIu64 " is missing", first);
    return audit_db_record_damage(db, first, false, result);
}

lapse_result audit_db_index_segment(struct audit_db *db, uint64_t first, uint32_t *left, struct lapse_error *error)
{
    struct audit_segment *segment = NULL;
    lapse_result result = find_written(db, first, &segment, error);
    return lapse_is_ok(result) ? audit_db_record_damage(db, first, false, audit_segment_index(segment, left, error))
                               : result;
}

lapse_result audit_db_close_segment(struct audit_db *db, uint64_t first, struct lapse_error *error)
{
    struct audit_catalog_segment known = {.first = first, .is_closed = true};
    struct audit_segment *segment = NULL;
    lapse_result result = find_written(db, first, &segment, error);
    if (lapse_is_ok(result))
        result = audit_segment_hash(segment, audit_db_last(db, first), &known.head, error);
    if (lapse_is_ok(result))
        result = audit_segment_fix(segment, error);
    if (!lapse_is_ok(result))
        return audit_db_record_damage(db, first, false, result);
    close_segment(db, 0); /* The segment to close is at index 0, because it was used most recently. */
    if (db->unsynced == first)
        db->unsynced = 0;
    return audit_catalog_put(&db->catalog, &known, error);
}

lapse_result audit_db_summarize(struct audit_db *db, bool *is_complete, struct lapse_error *error)
{
    struct audit_segment *segment = NULL;
    struct audit_summary summary;
    uint64_t first = 0;
    lapse_result result = audit_summary_find_missing(&db->catalog, &first, error);
    *is_complete = lapse_is_ok(result) && first == 0;
    if (lapse_is_ok(result) && first != 0)
        result = find_written(db, first, &segment, error);
    if (!lapse_is_ok(result) || first == 0)
        return result;
    result = audit_db_record_damage(db, first, false, audit_summary_read(segment, &summary, error));
    close_segment(db, 0); /* Release the page cache that the scan has filled. */
    if (lapse_is_ok(result))
        result = audit_summary_put(&db->catalog, &summary, error);
    audit_summary_free(&summary);
    return result;
}

typedef void (*file_cb)(const struct audit_db *db, uint64_t first, const char *path, void *arg);

static void for_each_file(const struct audit_db *db, file_cb each, void *arg)
{
    DIR *dir = opendir(db->dir);
    const struct dirent *entry;
    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        char path[AUDIT_DB_PATH_SIZE + sizeof entry->d_name];
        (void)snprintf(path, sizeof path, "%s/%s", db->dir, entry->d_name);
        each(db, strtoull(entry->d_name, NULL, 10), path, arg);
    }
    if (dir != NULL)
        (void)closedir(dir);
}

static bool is_quarantined(const char *path)
{
    return strstr(strrchr(path, '/'), ".bad-") != NULL;
}

static void remove_if_forgotten(const struct audit_db *db, uint64_t first, const char *path, void *arg)
{
    (void)arg;
    if (first != 0 && first + db->catalog.segment_records <= db->catalog.oldest && !is_quarantined(path))
        (void)unlink(path);
}

static void add_size(const struct audit_db *db, uint64_t first, const char *path, void *arg)
{
    struct stat about;
    (void)db, (void)first;
    if (!is_quarantined(path) && stat(path, &about) == 0 && S_ISREG(about.st_mode))
        *(uint64_t *)arg += (uint64_t)about.st_size;
}

uint64_t audit_db_bytes(const struct audit_db *db)
{
    uint64_t bytes = 0;
    for_each_file(db, add_size, &bytes);
    return bytes;
}

lapse_result audit_db_quarantine_old(struct audit_db *db, uint64_t oldest, int64_t stamp, struct lapse_error *error)
{
    struct audit_catalog_segment segment;
    char path[AUDIT_DB_PATH_SIZE];
    close_all(db);
    lapse_result result = audit_catalog_next(&db->catalog, 0, &segment, error);
    while (lapse_is_ok(result) && audit_db_last(db, segment.first) < oldest) {
        path_of(db, segment.first, path);
        result = sqlite_file_quarantine(path, stamp, error);
        if (lapse_is_ok(result))
            result = audit_catalog_next(&db->catalog, segment.first + 1, &segment, error);
    }
    return result.code == LAPSE_NOT_FOUND ? lapse_ok() : result;
}

/* The segment files are deleted after the catalog is updated. Files that a crash leaves behind are deleted at the next
 * start. */
lapse_result audit_db_forget(struct audit_db *db, uint64_t oldest, const struct chain_head *before,
                             struct lapse_error *error)
{
    CHECK(oldest > db->catalog.oldest);
    close_all(db);
    lapse_result result = audit_catalog_forget(&db->catalog, oldest, before, error);
    if (lapse_is_ok(result))
        for_each_file(db, remove_if_forgotten, NULL);
    return result;
}

/* --- Opening for writing ------------------------------------------------------------------------------------------ */

struct listing {
    struct audit_db *db;
    lapse_result result;
    struct lapse_error *error;
};

static void list_file(const struct audit_db *db, uint64_t first, const char *path, void *arg)
{
    struct listing *listing = arg;
    const struct audit_catalog_segment segment = {.first = first};
    char expected[AUDIT_DB_PATH_SIZE];
    path_of(db, first, expected);
    if (first != 0 && first == audit_db_first(db, first) && strcmp(path, expected) == 0 && lapse_is_ok(listing->result))
        listing->result = audit_catalog_put(&listing->db->catalog, &segment, listing->error);
}

/* Rebuilds a lost catalog from the existing segments. The segments are trusted only if their hash chain leads to the
 * hash from the Raft log, so all of them are verified and closed again. */
static lapse_result list_again(struct audit_db *db, struct lapse_error *error)
{
    struct listing listing = {.db = db, .result = lapse_ok(), .error = error};
    for_each_file(db, list_file, &listing);
    return listing.result;
}

/* The commits of an earlier process may not be on disk yet, so the last segment counts as unsynced. */
static lapse_result begin_writing(struct audit_db *db, struct lapse_error *error)
{
    struct audit_catalog_segment last;
    for_each_file(db, remove_if_forgotten, NULL);
    lapse_result result = lapse_ok();
    if (audit_catalog_last(&db->catalog, &last, error).code == LAPSE_NOT_FOUND)
        result = list_again(db, error);
    if (!lapse_is_ok(result))
        return result;
    result = audit_catalog_last(&db->catalog, &last, error);
    if (lapse_is_ok(result) && !last.is_closed)
        db->unsynced = last.first;
    return result.code == LAPSE_NOT_FOUND ? lapse_ok() : result;
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

lapse_result audit_db_open(const char *dir, enum audit_db_use use, uint64_t segment_records, struct audit_db **out,
                           struct lapse_error *error)
{
    char path[AUDIT_DB_PATH_SIZE + 16];
    struct audit_db *db = mem_calloc(1, sizeof *db);
    db->use = use;
    (void)snprintf(db->dir, sizeof db->dir, "%s/" AUDIT_DB_DIR, dir);
    (void)snprintf(path, sizeof path, "%s/" CATALOG_NAME, db->dir);
    if (use == AUDIT_DB_WRITE && mkdir(db->dir, 0700) != 0 && errno != EEXIST) {
        lapse_result failed = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot create %s: %s", db->dir, strerror(errno));
        free(db);
        return failed;
    }
    lapse_result result = audit_catalog_open(path, use == AUDIT_DB_WRITE ? SQLITE_FILE_WRITE : SQLITE_FILE_READ,
                                             segment_records, &db->catalog, error);
    if (!lapse_is_ok(result)) {
        free(db);
        return result;
    }
    if (use == AUDIT_DB_WRITE)
        result = begin_writing(db, error);
    if (lapse_is_ok(result))
        *out = db;
    else
        audit_db_close(db);
    return result;
}

void audit_db_close(struct audit_db *db)
{
    if (db == NULL)
        return;
    close_all(db);
    audit_catalog_close(&db->catalog);
    free(db);
}
