#include "base/rotated_file.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"

#define STAMP_DIGITS 14

static bool is_rotated_name(const char *name, const char *current)
{
    const size_t len = strlen(current);
    return strlen(name) == len + 1 + STAMP_DIGITS && strncmp(name, current, len) == 0 && name[len] == '.' &&
           strspn(name + len + 1, "0123456789") == STAMP_DIGITS;
}

bool rotated_file_each(const char *path, void (*each)(void *arg, const char *rotated), void *arg)
{
    char directory[PATH_MAX], rotated[PATH_MAX];
    const char *slash = strrchr(path, '/'), *current = slash == NULL ? path : slash + 1;
    struct dirent **entries;
    (void)snprintf(directory, sizeof directory, "%.*s.", (int)(current - path), path);
    const int n = scandir(directory, &entries, NULL, versionsort);
    if (n < 0)
        return false;
    for (int i = 0; i < n; i++) {
        const char *name = entries[i]->d_name;
        if (is_rotated_name(name, current) &&
            snprintf(rotated, sizeof rotated, "%s%s", path, name + strlen(current)) < (int)sizeof rotated)
            each(arg, rotated);
        free(entries[i]);
    }
    free(entries);
    return true;
}

static void raise_stamp(void *arg, const char *rotated)
{
    uint64_t *stamp = arg;
    *stamp = max_u64(*stamp, strtoull(rotated + strlen(rotated) - STAMP_DIGITS, NULL, 10) + 1);
}

bool rotated_file_rotate(const char *path)
{
    char now[STAMP_DIGITS + 1], rotated[PATH_MAX];
    const time_t seconds = (time_t)(clock_wall_ms() / 1000);
    struct tm utc;
    CHECK(gmtime_r(&seconds, &utc) != NULL && strftime(now, sizeof now, "%Y%m%d%H%M%S", &utc) == STAMP_DIGITS);
    uint64_t stamp = strtoull(now, NULL, 10);
    if (!rotated_file_each(path, raise_stamp, &stamp))
        return false;
    if (snprintf(rotated, sizeof rotated, "%s.%" PRIu64, path, stamp) >= (int)sizeof rotated) {
        errno = ENAMETOOLONG;
        return false;
    }
    /* The flag protects against another process that rotates at the same time. NFS does not support the flag. */
    return renameat2(AT_FDCWD, path, AT_FDCWD, rotated, RENAME_NOREPLACE) == 0 ||
           (errno == EINVAL && rename(path, rotated) == 0);
}
