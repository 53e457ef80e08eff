#include "client/audit/auditor/audit_archive.h"

#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/bytes.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/auditor/audit_file.h"

#define PATH_SIZE 4096
#define PATTERN "[0-9]*-[0-9]*.jsonl.gz"

const char *audit_archive_name(uint64_t first, uint64_t last, char name[AUDIT_ARCHIVE_NAME_SIZE])
{
    (void)snprintf(name, AUDIT_ARCHIVE_NAME_SIZE, "%012" PRIu64 "-%012" PRIu64 ".jsonl.gz", first, last);
    return name;
}

static int is_archive(const struct dirent *entry)
{
    return fnmatch(PATTERN, entry->d_name, 0) == 0 || strcmp(entry->d_name, AUDIT_ARCHIVE_LATEST) == 0;
}

/* --- Audit backups ------------------------------------------------------------------------------------------------ */

#define FROM_INFIX "-from-"

/* Returns false unless `name` is exactly as audit_backup_path writes it. */
static bool parse_archive_name(const char *name, struct audit_archive_id *archive)
{
    char path[AUDIT_ARCHIVE_NAME_SIZE];
    const char *infix = strstr(name, FROM_INFIX);
    *archive = (struct audit_archive_id){strtoull(name + strcspn(name, "0123456789"), NULL, 10),
                                         infix != NULL ? strtoull(infix + strlen(FROM_INFIX), NULL, 10) : 0};
    audit_backup_path("", *archive, path, sizeof path);
    return strcmp(path + 1, name) == 0;
}

size_t audit_backup_list(const char *backup, struct audit_archive_id **archives)
{
    struct dirent **entries = NULL;
    const int n_entries = scandir(backup, &entries, NULL, versionsort);
    size_t n = 0;
    *archives = mem_calloc(n_entries > 0 ? (size_t)n_entries : 1, sizeof **archives);
    for (int i = 0; i < n_entries; i++) {
        n += parse_archive_name(entries[i]->d_name, &(*archives)[n]);
        free(entries[i]);
    }
    free(entries);
    return n;
}

void audit_backup_path(const char *backup, struct audit_archive_id archive, char *path, size_t size)
{
    (void)snprintf(path, size, "%s/" AUDIT_ARCHIVE_EPOCH_PREFIX "%" PRIu64, backup, archive.epoch);
    if (archive.from != 0)
        cstr_append(path, size, FROM_INFIX "%" PRIu64, archive.from);
}

/* --- Directories -------------------------------------------------------------------------------------------------- */

struct directory {
    const char *path;
    struct dirent **files; /* The archive's files, oldest first. */
    int n;
};

static const char *path_of(const struct directory *directory, int i, char path[PATH_SIZE])
{
    (void)snprintf(path, PATH_SIZE, "%s/%s", directory->path, directory->files[i]->d_name);
    return path;
}

static lapse_result directory_open(struct directory *directory, const char *path, struct lapse_error *error)
{
    directory->path = path;
    /* versionsort orders numbers of any length, and puts AUDIT_ARCHIVE_LATEST last. */
    directory->n = scandir(path, &directory->files, is_archive, versionsort);
    if (directory->n < 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot read %s: %s", path, strerror(errno));
    if (directory->n > 0)
        return lapse_ok();
    free(directory->files);
    return lapse_fail(error, LAPSE_NOT_FOUND,
                      "there are no archives in %s; specify a directory of `lapse audit archive`, or a "
                      "subdirectory " AUDIT_ARCHIVE_EPOCH_PREFIX "N of `lapse audit backup`",
                      path);
}

static void directory_close(struct directory *directory)
{
    for (int i = 0; i < directory->n; i++)
        free(directory->files[i]);
    free(directory->files);
}

/* --- Finding the files of a period -------------------------------------------------------------------------------- */

/* Stores the time of the first record, and then stops the reading with CANCELLED. */
static lapse_result on_beginning(void *time_ms, const char *text, size_t len, struct lapse_error *error)
{
    struct audit_line line;
    lapse_result result = audit_line_parse(text, len, &line, error);
    if (!lapse_is_ok(result))
        return result;
    if (line.kind == AUDIT_LINE_RECORD) {
        *(int64_t *)time_ms = audit_number(line.readable, "time_ms");
        result = lapse_fail(error, LAPSE_CANCELLED, "stopped reading after the first record");
    }
    audit_line_release(&line);
    return result;
}

/* Returns the latest time at which file `i` can start. An unreadable file gets the time of the next readable one, so
 * that it is read, and its error reported, whenever it may have records of the period. */
static int64_t find_start_ms(const struct directory *directory, int i)
{
    int64_t start_ms = INT64_MAX;
    for (; i < directory->n && start_ms == INT64_MAX; i++) {
        char path[PATH_SIZE];
        struct lapse_error enough;
        (void)audit_file_read(path_of(directory, i, path), on_beginning, &start_ms, &enough).code;
    }
    return start_ms;
}

/* Returns the number of files that start at or before `time_ms`. */
static int count_begun(const struct directory *directory, int64_t time_ms)
{
    int low = 0, high = directory->n;
    while (low < high) {
        int middle = low + (high - low) / 2;
        if (find_start_ms(directory, middle) <= time_ms)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* --- Reading ------------------------------------------------------------------------------------------------------ */

static lapse_result read_export(struct audit_verify *verify, const char *path, struct lapse_error *error)
{
    struct lapse_error cause;
    lapse_result result = audit_file_read(path, audit_verify_line, verify, error);
    if (!lapse_is_ok(result))
        return result;
    result = audit_verify_next(verify, &cause);
    return lapse_is_ok(result) ? result : lapse_fail(error, cause.code, "%s: %s", path, cause.message);
}

static bool is_directory(const char *path)
{
    struct stat about;
    return stat(path, &about) == 0 && S_ISDIR(about.st_mode);
}

static lapse_result read_files(struct audit_verify *verify, const struct directory *directory, int from, int to,
                               struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    char path[PATH_SIZE];
    for (int i = from; i < to && lapse_is_ok(result); i++)
        result = read_export(verify, path_of(directory, i, path), error);
    return result;
}

lapse_result audit_archive_read(struct audit_verify *verify, const char *path, struct lapse_error *error)
{
    struct directory directory;
    if (!is_directory(path))
        return read_export(verify, path, error);
    lapse_result result = directory_open(&directory, path, error);
    if (!lapse_is_ok(result))
        return result;
    result = read_files(verify, &directory, 0, directory.n, error);
    directory_close(&directory);
    return result;
}

lapse_result audit_archive_list(const char *path, struct audit_archive_list *list, struct lapse_error *error)
{
    struct directory directory;
    lapse_result result = directory_open(&directory, path, error);
    *list = (struct audit_archive_list){.n = 0};
    if (!lapse_is_ok(result))
        return result.code == LAPSE_NOT_FOUND ? lapse_ok() : result;
    list->files = mem_calloc((size_t)directory.n, sizeof *list->files);
    for (int i = 0; i < directory.n; i++) {
        char file[PATH_SIZE];
        const char *name = directory.files[i]->d_name;
        if (strcmp(name, AUDIT_ARCHIVE_LATEST) != 0)
            list->files[list->n++] = (struct audit_archive_file){.path = mem_strdup(path_of(&directory, i, file)),
                                                                 .first = strtoull(name, NULL, 10),
                                                                 .last = strtoull(strchr(name, '-') + 1, NULL, 10)};
    }
    directory_close(&directory);
    return result;
}

bool audit_archive_is_empty(const char *path)
{
    struct directory directory;
    const lapse_result result = directory_open(&directory, path, NULL);
    if (lapse_is_ok(result))
        directory_close(&directory);
    return result.code == LAPSE_NOT_FOUND;
}

void audit_archive_list_free(struct audit_archive_list *list)
{
    for (size_t i = 0; i < list->n; i++)
        free(list->files[i].path);
    free(list->files);
    *list = (struct audit_archive_list){.n = 0};
}

/* Reads from the last file that starts before the span through the first file that starts after it. */
lapse_result audit_archive_read_span(struct audit_verify *verify, const char *path, struct audit_span span,
                                     bool *is_whole, struct lapse_error *error)
{
    struct directory directory;
    if (!is_directory(path)) {
        *is_whole = true;
        return read_export(verify, path, error);
    }
    lapse_result result = directory_open(&directory, path, error);
    if (!lapse_is_ok(result))
        return result;
    int from = count_begun(&directory, span.from_ms - 1), to = count_begun(&directory, span.to_ms);
    to += to < directory.n;
    result = read_files(verify, &directory, from == 0 ? 0 : from - 1, to, error);
    *is_whole = to == directory.n;
    directory_close(&directory);
    return result;
}
