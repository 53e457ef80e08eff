/* An archive is a directory of exports. Each file has a range of records, is compressed, and can be verified alone.
 *
 *   000000000001-000000065536.jsonl.gz
 *   000000065537-000000131072.jsonl.gz      each begins where the one before it ended
 *
 * The names give the order of reading. Headers and hashes tell what is in the files. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_ARCHIVE_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_ARCHIVE_H

#include "client/audit/auditor/audit_verify.h"

#define AUDIT_ARCHIVE_NAME_SIZE 64

/* Returns `name`. */
const char *audit_archive_name(uint64_t first, uint64_t last, char name[AUDIT_ARCHIVE_NAME_SIZE]);

/* Passes a whole export (plain or compressed; "-": standard input) or directory of archives to `verify`. More may
 * follow, the oldest first. Failures name file and line; NOT_FOUND: no archives in the directory. */
lapse_result audit_archive_read(struct audit_verify *verify, const char *path,
                                struct lapse_error *error) LAPSE_MUST_USE;

/* A part of an archive's time. */
struct audit_span {
    int64_t from_ms, to_ms;
};

/* The same, but reads only the files of a directory with records of that time. `*is_whole`: the last file was read, so
 * others may follow. A file with a false time hides nothing: the files at both ends are verified, too. */
lapse_result audit_archive_read_span(struct audit_verify *verify, const char *path, struct audit_span span,
                                     bool *is_whole, struct lapse_error *error) LAPSE_MUST_USE;

#endif
