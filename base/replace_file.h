/* Atomic file replacement, and the lock that a read-modify-write of a file needs. Any thread may call these functions.
 * They block. */
#ifndef LAPSE_BASE_REPLACE_FILE_H
#define LAPSE_BASE_REPLACE_FILE_H

#include <sys/types.h>

#include "base/bytes.h"

struct replace_options {
    mode_t mode;     /* The new file's permissions, regardless of the umask. 0 selects 0600. */
    bool skips_sync; /* The content need not survive a crash of the machine, so the call does not wait for the disk. */
    bool follows_link; /* If the path is a symbolic link, its target is replaced instead of the link. */
    /* Optionally checks the new file under its temporary name. An error cancels the replacement. */
    lapse_result (*validate)(const char *temporary, struct lapse_error *error);
};

/* Creates or replaces the file at `path`. Readers see either the old or the new content, and the last of several
 * concurrent calls wins. The content is written to PATH.XXXXXX, which remains only if the process is killed. Returns
 * UNAVAILABLE on an I/O error, INVALID_ARGUMENT if the path is too long, or the error of `validate`. */
lapse_result replace_file(const char *path, struct slice content, struct replace_options options,
                          struct lapse_error *error) LAPSE_MUST_USE;

/* Performs the last steps of replace_file for a caller that streams a large file: syncs `fd`, which is open on
 * `temporary`, renames it to `path`, and syncs the directory. The caller closes `fd`. Returns false and sets errno on
 * failure. */
bool replace_file_commit(int fd, const char *temporary, const char *path) LAPSE_MUST_USE;

/* Writes all of `bytes`. Returns false and sets errno on failure. */
bool file_write_all(int fd, struct slice bytes) LAPSE_MUST_USE;

/* Waits for an exclusive lock (flock) on a file or directory. The lock excludes other threads and other processes. A
 * lock on a file lasts only until the holder replaces that file, so replace it last. With `should_create`, a missing
 * file is created empty, with mode 0600, and `path` must not be a symbolic link.
 *
 * Returns a positive descriptor for file_unlock, or -1 with errno set. */
int file_lock(const char *path, bool should_create) LAPSE_MUST_USE;
/* Releases the lock and closes its descriptor. Does nothing if `lock` is 0 or negative. */
void file_unlock(int lock);

#endif
