/* An archive is a directory of compressed exports. Each file contains a range of records, and can be verified by
 * itself.
 *
 *   000000000001-000000065536.jsonl.gz
 *   000000065537-000000131072.jsonl.gz      each file continues the previous one
 *   latest.jsonl.gz                         optional: the later records, which do not fill a file yet
 *
 * The file names determine only the reading order. The headers and hashes establish what the files contain. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_ARCHIVE_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_ARCHIVE_H

#include "client/audit/auditor/audit_verify.h"

#define AUDIT_ARCHIVE_NAME_SIZE 64
#define AUDIT_ARCHIVE_LATEST "latest.jsonl.gz"
#define AUDIT_ARCHIVE_EPOCH_PREFIX "epoch-"

/* An audit backup is a directory with the archive epoch-N for each epoch. An archive has no gaps, so the records that
 * follow lost ones are in another archive, epoch-N-from-REVISION. That archive is empty until such a record exists. */
struct audit_archive_id {
    uint64_t epoch;
    uint64_t from; /* REVISION, or 0 for the epoch's first archive. */
};

/* Returns the number of archives in an audit backup, which is 0 if `backup` is not a readable directory. Sets
 * `*archives` to their IDs in ascending order. The caller frees that array. */
size_t audit_backup_list(const char *backup, struct audit_archive_id **archives);
/* Writes the path of an archive. It needs up to AUDIT_ARCHIVE_NAME_SIZE bytes more than `backup`. */
void audit_backup_path(const char *backup, struct audit_archive_id archive, char *path, size_t size);

/* Writes the file name for the revisions from `first` to `last`, and returns `name`. */
const char *audit_archive_name(uint64_t first, uint64_t last, char name[AUDIT_ARCHIVE_NAME_SIZE]);

/* Passes an export (plain or compressed; "-" is standard input) or an archive directory to `verify`. Call it repeatedly
 * for several sources, oldest first. Errors name the file and line. Returns NOT_FOUND if the directory contains no
 * archive file. */
lapse_result audit_archive_read(struct audit_verify *verify, const char *path,
                                struct lapse_error *error) LAPSE_MUST_USE;

struct audit_archive_file {
    char *path;
    uint64_t first, last; /* The revisions in the file's name. */
};
struct audit_archive_list {
    struct audit_archive_file *files; /* Oldest first. */
    size_t n;
};

/* Lists the full files of an archive directory, which are all except AUDIT_ARCHIVE_LATEST. Returns INVALID_ARGUMENT and
 * an empty list if the directory cannot be read. The caller frees the list. */
lapse_result audit_archive_list(const char *path, struct audit_archive_list *list,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if `path` is a readable directory without an archive file. */
bool audit_archive_is_empty(const char *path);
/* Frees the contents of `list`. Accepts a zeroed struct. */
void audit_archive_list_free(struct audit_archive_list *list);

/* A period within an archive. */
struct audit_span {
    int64_t from_ms, to_ms;
};

/* Like audit_archive_read, but reads only the files of a directory that have records in `span`. Sets `*is_whole` if the
 * last file was read, so that another source may follow. A file with a false time cannot hide records, because the
 * files at both boundaries are verified too. */
lapse_result audit_archive_read_span(struct audit_verify *verify, const char *path, struct audit_span span,
                                     bool *is_whole, struct lapse_error *error) LAPSE_MUST_USE;

#endif
