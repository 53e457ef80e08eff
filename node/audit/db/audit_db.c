#include "node/audit/db/audit_db.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/replace_file.h"
#include "node/audit/db/audit_origin.h"
#include "node/audit/db/audit_summary.h"
#include "node/audit/limits.h"

#define CATALOG_NAME "catalog.db"
#define COPY_SUFFIX ".new"

void audit_db_path(const struct audit_db *db, uint64_t first, char path[AUDIT_DB_PATH_SIZE])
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

lapse_result audit_db_record_damage(struct audit_db *db, uint64_t revision, lapse_result result)
{
    if (result.code == LAPSE_DATA_LOSS)
        db->damage = (struct audit_damage){.revision = max_u64(revision, db->catalog.oldest)};
    return result;
}

lapse_result audit_db_contradict(struct audit_db *db, uint64_t revision, const struct chain_head *head,
                                 struct lapse_error *error)
{
    db->damage = (struct audit_damage){revision, AUDIT_DAMAGE_HISTORY, *head};
    return lapse_fail(error, LAPSE_DATA_LOSS, "audit record %" PRIu64 " does not match this node's Raft log", revision);
}

static lapse_result fail_unlisted(struct audit_db *db, uint64_t revision, struct lapse_error *error)
{
    return audit_db_record_damage(
        db, revision,
        lapse_fail(error, LAPSE_DATA_LOSS, "audit segment %" PRIu64 " is missing", audit_db_first(db, revision)));
}

/* Gets the catalog's entry of the segment of `revision`. Returns NOT_FOUND if there is none. */
static lapse_result find_entry(struct audit_db *db, uint64_t revision, struct audit_catalog_segment *known,
                               struct lapse_error *error)
{
    const uint64_t first = audit_db_first(db, revision);
    lapse_result result = audit_catalog_next(&db->catalog, first, known, error);
    return lapse_is_ok(result) && known->first != first ? lapse_failed(LAPSE_NOT_FOUND) : result;
}

lapse_result audit_db_check_file(struct audit_db *db, uint64_t revision, struct audit_catalog_segment *known,
                                 struct lapse_error *error)
{
    char path[AUDIT_DB_PATH_SIZE];
    lapse_result result = find_entry(db, revision, known, error);
    if (!lapse_is_ok(result))
        return result.code == LAPSE_NOT_FOUND ? fail_unlisted(db, revision, error) : result;
    audit_db_path(db, known->first, path);
    return audit_db_record_damage(db, revision, sqlite_file_check(path, error));
}

lapse_result audit_db_check_catalog(struct audit_db *db, struct lapse_error *error)
{
    char path[AUDIT_DB_PATH_SIZE];
    struct audit_catalog stored;
    (void)snprintf(path, sizeof path, "%s/" CATALOG_NAME, db->dir);
    (void)mkdir(db->dir, 0700);
    audit_origin_save(db->dir, &db->catalog);
    lapse_result result = audit_catalog_open(path, SQLITE_FILE_READ, 0, &stored, error);
    if (!lapse_is_ok(result))
        return result;
    result = audit_catalog_check(&stored, error);
    if (stored.segment_records != db->catalog.segment_records || stored.oldest != db->catalog.oldest ||
        !chain_head_equal(&stored.before, &db->catalog.before))
        result = lapse_fail(error, LAPSE_DATA_LOSS, CATALOG_NAME " was modified");
    audit_catalog_close(&stored);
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
    db->damage = (struct audit_damage){revision, AUDIT_DAMAGE_CHAIN, *head};
    return lapse_fail(error, LAPSE_DATA_LOSS,
                      "audit record %" PRIu64 " does not match the hash chain of the records after it", revision);
}

/* Removes a segment from the handle, and returns it. */
static struct audit_segment *detach_segment(struct audit_db *db, uint32_t at)
{
    struct audit_segment *segment = db->open[at];
    memmove(&db->open[at], &db->open[at + 1], (AUDIT_DB_OPEN - 1 - at) * sizeof db->open[0]);
    db->open[AUDIT_DB_OPEN - 1] = NULL;
    if (db->writing == segment)
        db->writing = NULL;
    return segment;
}

static void close_segment(struct audit_db *db, uint32_t at)
{
    struct audit_segment *segment = detach_segment(db, at);
    if (segment != NULL)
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
    audit_db_path(db, first, path);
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

lapse_result audit_db_quarantine_rest(struct audit_db *db, uint64_t first, int64_t stamp, struct lapse_error *error)
{
    struct audit_catalog_segment segment;
    close_all(db);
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

lapse_result audit_db_quarantine_catalog(const char *dir, bool is_origin_wrong, int64_t stamp,
                                         struct lapse_error *error)
{
    char path[AUDIT_DB_PATH_SIZE];
    (void)snprintf(path, sizeof path, "%s/" AUDIT_DB_DIR "/" AUDIT_ORIGIN_NAME, dir);
    if (is_origin_wrong)
        (void)unlink(path);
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
    audit_db_path(db, known->first, path);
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
    lapse_result result = find_entry(db, first, &known, error);
    if (!lapse_is_ok(result))
        return result.code == LAPSE_NOT_FOUND ? lapse_ok() : result;
    return audit_db_record_damage(db, revision, open_segment(db, &known, segment, error));
}

lapse_result audit_db_require_segment(struct audit_db *db, uint64_t revision, struct audit_segment **segment,
                                      struct lapse_error *error)
{
    lapse_result result = audit_db_segment(db, revision, segment, error);
    return lapse_is_ok(result) && *segment == NULL ? fail_unlisted(db, revision, error) : result;
}

void audit_db_release(struct audit_db *db, uint64_t first)
{
    if (use_again(db, first) != NULL)
        close_segment(db, 0);
}

lapse_result audit_db_closing_hash(struct audit_db *db, uint64_t revision, struct chain_head *head,
                                   struct lapse_error *error)
{
    struct audit_catalog_segment known;
    if (revision < db->catalog.oldest || revision != audit_db_last(db, revision))
        return lapse_failed(LAPSE_NOT_FOUND);
    lapse_result result = find_entry(db, revision, &known, error);
    if (lapse_is_ok(result) && !known.is_closed)
        return lapse_failed(LAPSE_NOT_FOUND);
    if (lapse_is_ok(result))
        *head = known.head;
    return result;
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
        result = audit_db_require_segment(db, last.first, &segment, error);
    if (lapse_is_ok(result))
        result = audit_db_record_damage(db, last.first, audit_segment_newest(segment, &newest, error));
    if (lapse_is_ok(result) && newest != 0 && audit_db_first(db, newest) != last.first)
        return audit_db_record_damage(
            db, last.first,
            lapse_fail(error, LAPSE_DATA_LOSS, "%s has a record of another segment", segment->file.name));
    if (lapse_is_ok(result))
        *revision = max_u64(newest, max_u64(last.first, db->catalog.oldest) - 1);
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
    return audit_db_record_damage(db, revision, audit_segment_hash(segment, revision, head, error));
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
        result = audit_db_record_damage(db, db->unsynced, audit_segment_commit(segment, true, error));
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
    result = audit_segment_add(db->writing, record, fields, error);
    return result.code == LAPSE_ALREADY_EXISTS ? audit_db_contradict(db, record->revision, &record->head, error)
                                               : audit_db_record_damage(db, record->revision, result);
}

lapse_result audit_db_commit(struct audit_db *db, bool durable, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    if (db->writing != NULL)
        result = audit_db_record_damage(db, db->writing->first, audit_segment_commit(db->writing, false, error));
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

lapse_result audit_db_index_segment(struct audit_db *db, uint64_t first, uint32_t *left, struct lapse_error *error)
{
    struct audit_segment *segment = NULL;
    lapse_result result = audit_db_require_segment(db, first, &segment, error);
    return lapse_is_ok(result) ? audit_db_record_damage(db, first, audit_segment_index(segment, left, error)) : result;
}

lapse_result audit_db_close_segment(struct audit_db *db, uint64_t first, struct lapse_error *error)
{
    struct audit_catalog_segment known = {.first = first, .is_closed = true};
    struct audit_record last;
    struct audit_segment *segment = NULL;
    lapse_result result = audit_db_require_segment(db, first, &segment, error);
    if (lapse_is_ok(result))
        result = audit_segment_read(segment, audit_db_last(db, first), &last, error);
    if (lapse_is_ok(result)) {
        known.head = last.head;
        result = audit_segment_fix(segment, error);
    }
    if (!lapse_is_ok(result))
        return audit_db_record_damage(db, first, result);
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
        result = audit_db_require_segment(db, first, &segment, error);
    if (!lapse_is_ok(result) || first == 0)
        return result;
    result = audit_db_record_damage(db, first, audit_summary_read(segment, &summary, error));
    close_segment(db, 0); /* Release the page cache that the scan has filled. */
    if (lapse_is_ok(result))
        result = audit_summary_put(&db->catalog, &summary, error);
    audit_summary_free(&summary);
    return result;
}

typedef void (*file_cb)(const struct audit_db *db, uint64_t first, const char *path, void *arg);

/* Returns false and sets errno if the directory cannot be opened. */
static bool for_each_file(const struct audit_db *db, file_cb each, void *arg)
{
    DIR *dir = opendir(db->dir);
    const struct dirent *entry;
    if (dir == NULL)
        return false;
    while ((entry = readdir(dir)) != NULL) {
        char path[AUDIT_DB_PATH_SIZE + sizeof entry->d_name];
        (void)snprintf(path, sizeof path, "%s/%s", db->dir, entry->d_name);
        each(db, strtoull(entry->d_name, NULL, 10), path, arg);
    }
    (void)closedir(dir);
    return true;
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
        audit_db_path(db, segment.first, path);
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
    if (lapse_is_ok(result)) {
        for_each_file(db, remove_if_forgotten, NULL);
        audit_origin_save(db->dir, &db->catalog);
    }
    return result;
}

/* --- Replacing a segment ------------------------------------------------------------------------------------------ */

static void format_copy_path(const struct audit_db *db, uint64_t revision, char path[AUDIT_DB_PATH_SIZE])
{
    audit_db_path(db, audit_db_first(db, revision), path);
    CHECK(cstr_append(path, AUDIT_DB_PATH_SIZE, COPY_SUFFIX));
}

lapse_result audit_db_take_damaged(struct audit_db *db, uint64_t revision, struct audit_segment **out,
                                   struct lapse_error *error)
{
    char path[AUDIT_DB_PATH_SIZE];
    const uint64_t first = audit_db_first(db, revision);
    audit_db_path(db, first, path);
    if (!lapse_is_ok(sqlite_file_check(path, error)) && use_again(db, first) != NULL) {
        *out = detach_segment(db, 0);
        return lapse_ok();
    }
    audit_db_release(db, first);
    struct audit_segment *segment = mem_calloc(1, sizeof *segment);
    lapse_result result = audit_segment_open(path, first, SQLITE_FILE_DAMAGED, NULL, segment, error);
    if (lapse_is_ok(result))
        *out = segment;
    else
        free(segment);
    return result;
}

void audit_db_delete_copy(const struct audit_db *db, uint64_t revision)
{
    char path[AUDIT_DB_PATH_SIZE];
    format_copy_path(db, revision, path);
    sqlite_file_delete(path);
}

lapse_result audit_db_create_copy(struct audit_db *db, uint64_t revision, struct audit_segment *copy,
                                  struct lapse_error *error)
{
    char path[AUDIT_DB_PATH_SIZE];
    format_copy_path(db, revision, path);
    sqlite_file_delete(path);
    return audit_segment_open(path, audit_db_first(db, revision), SQLITE_FILE_WRITE, NULL, copy, error);
}

/* After a crash between the two renames, list_file completes the replacement. */
lapse_result audit_db_install_copy(struct audit_db *db, uint64_t revision, int64_t stamp, struct lapse_error *error)
{
    char path[AUDIT_DB_PATH_SIZE], copy[AUDIT_DB_PATH_SIZE];
    const struct audit_catalog_segment entry = {.first = audit_db_first(db, revision)};
    audit_db_path(db, entry.first, path);
    format_copy_path(db, revision, copy);
    close_all(db);
    const int fd = open(copy, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return errno == ENOENT ? quarantine_segment(db, entry.first, stamp, error)
                               : lapse_fail(error, LAPSE_UNAVAILABLE, "cannot open %s: %s", copy, strerror(errno));
    lapse_result result = audit_catalog_put(&db->catalog, &entry, error);
    if (lapse_is_ok(result))
        result = sqlite_file_quarantine(path, stamp, error);
    if (lapse_is_ok(result) && !replace_file_commit(fd, copy, path))
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot rename %s: %s", copy, strerror(errno));
    (void)close(fd);
    return result;
}

/* --- Opening for writing ------------------------------------------------------------------------------------------ */

struct listing {
    struct audit_db *db;
    uint64_t last_listed; /* First revision of the catalog's last segment, or 0. */
    lapse_result result;
    struct lapse_error *error;
};

static void list_file(const struct audit_db *db, uint64_t first, const char *path, void *arg)
{
    struct listing *listing = arg;
    const struct audit_catalog_segment segment = {.first = first};
    char expected[AUDIT_DB_PATH_SIZE], copy[AUDIT_DB_PATH_SIZE];
    if (first == 0 || first != audit_db_first(db, first) || audit_db_last(db, first) < db->catalog.oldest ||
        !lapse_is_ok(listing->result))
        return;
    audit_db_path(db, first, expected);
    format_copy_path(db, first, copy);
    if (strcmp(path, copy) == 0) {
        if (access(expected, F_OK) != 0 && errno == ENOENT && rename(copy, expected) == 0)
            path = expected;
        sqlite_file_delete(copy);
    }
    if (strcmp(path, expected) == 0 && first > listing->last_listed)
        listing->result = audit_catalog_put(&listing->db->catalog, &segment, listing->error);
}

/* Deletes the rollback journal of a closed segment, because a read-only connection rejects a file that has a journal.
 * Release 1.0.0-rc.2 did not sync that deletion, so a power cut could undo it. The journal is obsolete, because the
 * catalog lists a segment as closed only after the segment's last commit. */
static void remove_obsolete_journal(const struct audit_db *db, uint64_t first, const char *path, void *writable_db)
{
    char journal[AUDIT_DB_PATH_SIZE];
    struct audit_catalog_segment known;
    struct lapse_error ignored;
    audit_db_path(db, first, journal);
    if (first != 0 && cstr_append(journal, sizeof journal, "-journal") && strcmp(path, journal) == 0 &&
        lapse_is_ok(find_entry(writable_db, first, &known, &ignored)) && known.is_closed)
        (void)unlink(path);
}

/* Adds the segments that a new or outdated catalog lacks. They are trusted only if their hash chain leads to the
 * hash from the Raft log, so all of them are verified and closed again. */
static lapse_result list_again(struct audit_db *db, uint64_t last_listed, struct lapse_error *error)
{
    struct listing listing = {db, last_listed, sqlite_execute(&db->catalog.file, "BEGIN", error), error};
    if (!for_each_file(db, list_file, &listing))
        listing.result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot list %s: %s", db->dir, strerror(errno));
    return sqlite_end_transaction(&db->catalog.file, listing.result, error);
}

/* Retention changes `oldest` and `before` together, so a difference in only one of them is damage. */
static lapse_result apply_origin(struct audit_catalog *catalog, const struct audit_origin *origin, bool has_segments,
                                 struct lapse_error *error)
{
    if ((catalog->oldest == origin->oldest) != chain_head_equal(&catalog->before, &origin->before) ||
        (has_segments && catalog->segment_records != origin->segment_records))
        return lapse_fail(error, LAPSE_DATA_LOSS, CATALOG_NAME " does not match the file " AUDIT_ORIGIN_NAME);
    return origin->oldest > catalog->oldest ? audit_catalog_forget(catalog, origin->oldest, &origin->before, error)
                                            : lapse_ok();
}

/* The catalog is checked first, because a damaged `oldest` would delete segments. `origin` may be NULL. The commits of
 * an earlier process may not be on disk yet, so the last segment counts as unsynced. */
static lapse_result begin_writing(struct audit_db *db, const struct audit_origin *origin, struct lapse_error *error)
{
    struct audit_catalog_segment last = {.first = 0};
    lapse_result result = audit_catalog_check(&db->catalog, error);
    if (lapse_is_ok(result))
        result = audit_catalog_last(&db->catalog, &last, error);
    if (lapse_is_ok(result) || result.code == LAPSE_NOT_FOUND)
        result = origin != NULL ? apply_origin(&db->catalog, origin, last.first != 0, error) : lapse_ok();
    if (!lapse_is_ok(result))
        return result;
    for_each_file(db, remove_if_forgotten, NULL);
    for_each_file(db, remove_obsolete_journal, db);
    audit_origin_save(db->dir, &db->catalog);
    result = list_again(db, last.first, error);
    if (!lapse_is_ok(result))
        return result;
    result = audit_catalog_last(&db->catalog, &last, error);
    if (lapse_is_ok(result) && !last.is_closed)
        db->unsynced = last.first;
    return result.code == LAPSE_NOT_FOUND ? lapse_ok() : result;
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

/* A new catalog that appears damaged indicates a failing disk. A repair would move new catalogs aside indefinitely. */
static lapse_result fail_new_catalog(const char *path, lapse_result result, struct lapse_error *error)
{
    if (result.code != LAPSE_DATA_LOSS)
        return result;
    sqlite_file_delete(path);
    error->code = LAPSE_UNAVAILABLE;
    return lapse_failed(error->code);
}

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
    const bool is_new = use == AUDIT_DB_WRITE && access(path, F_OK) != 0 && errno == ENOENT;
    struct audit_origin origin = {.segment_records = segment_records};
    lapse_result result = use == AUDIT_DB_WRITE ? audit_origin_read(db->dir, &origin, error) : lapse_ok();
    if (lapse_is_ok(result) || result.code == LAPSE_NOT_FOUND)
        result = audit_catalog_open(path, use == AUDIT_DB_WRITE ? SQLITE_FILE_WRITE : SQLITE_FILE_READ,
                                    origin.segment_records, &db->catalog, error);
    if (!lapse_is_ok(result)) {
        free(db);
        return is_new ? fail_new_catalog(path, result, error) : result;
    }
    if (use == AUDIT_DB_WRITE)
        result = begin_writing(db, origin.oldest != 0 ? &origin : NULL, error);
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
