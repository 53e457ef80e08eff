#include "base/replace_file.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

static void close_preserving_errno(int fd)
{
    const int cause = errno;
    if (fd >= 0)
        (void)close(fd);
    errno = cause;
}

/* --- Replacing ---------------------------------------------------------------------------------------------------- */

bool file_write_all(int fd, struct slice bytes)
{
    while (bytes.len > 0) {
        const ssize_t n = write(fd, bytes.data, bytes.len);
        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return false;
        bytes = slice_of(bytes.data + n, bytes.len - (size_t)n);
    }
    return true;
}

static bool sync_parent(const char *path)
{
    char copy[PATH_MAX];
    (void)snprintf(copy, sizeof copy, "%s", path);
    const int fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const bool is_synced = fd >= 0 && fsync(fd) == 0;
    close_preserving_errno(fd);
    return is_synced;
}

bool replace_file_commit(int fd, const char *temporary, const char *path)
{
    return fsync(fd) == 0 && rename(temporary, path) == 0 && sync_parent(path);
}

static lapse_result fail_write(const char *path, struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", path, strerror(errno));
}

lapse_result replace_file(const char *path, struct slice content, struct replace_options options,
                          struct lapse_error *error)
{
    char target[PATH_MAX], temporary[PATH_MAX];
    if (options.follows_link && realpath(path, target) != NULL)
        path = target;
    if (snprintf(temporary, sizeof temporary, "%s.XXXXXX", path) >= (int)sizeof temporary)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot write %.100s...: the path is too long", path);
    const int fd = mkostemp(temporary, O_CLOEXEC); /* The mode is 0600. */
    if (fd < 0)
        return fail_write(path, error);
    lapse_result result = lapse_ok();
    if (!file_write_all(fd, content) || (options.mode != 0 && fchmod(fd, options.mode) != 0))
        result = fail_write(path, error);
    if (lapse_is_ok(result) && options.validate != NULL)
        result = options.validate(temporary, error);
    if (lapse_is_ok(result) &&
        !(options.skips_sync ? rename(temporary, path) == 0 : replace_file_commit(fd, temporary, path)))
        result = fail_write(path, error);
    (void)close(fd);
    if (!lapse_is_ok(result))
        (void)unlink(temporary);
    return result;
}

/* --- Locking ------------------------------------------------------------------------------------------------------ */

static int open_for_lock(const char *path, bool should_create)
{
    /* NFS grants an exclusive lock only on a file that is open for writing. */
    int fd = open(path, O_RDWR | O_CLOEXEC | (should_create ? O_CREAT | O_NOFOLLOW : 0), 0600);
    if (fd < 0 && !should_create)
        fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd != 0)
        return fd;
    fd = fcntl(0, F_DUPFD_CLOEXEC, 1); /* Callers use 0 for "not locked". */
    close_preserving_errno(0);
    return fd;
}

int file_lock(const char *path, bool should_create)
{
    for (;;) {
        struct stat locked, current;
        int status;
        const int fd = open_for_lock(path, should_create);
        if (fd < 0)
            return -1;
        while ((status = flock(fd, LOCK_EX)) != 0 && errno == EINTR)
            ;
        if (status != 0 || fstat(fd, &locked) != 0) {
            close_preserving_errno(fd);
            return -1;
        }
        if (stat(path, &current) == 0 && current.st_dev == locked.st_dev && current.st_ino == locked.st_ino)
            return fd;
        file_unlock(fd); /* The previous holder has replaced or removed the file. */
    }
}

void file_unlock(int lock)
{
    if (lock <= 0)
        return;
    (void)flock(lock, LOCK_UN); /* Closing is not enough, because a forked child may share the descriptor. */
    (void)close(lock);
}
