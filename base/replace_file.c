#include "base/replace_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define PATH_SIZE 1024

static bool write_all(int fd, struct slice text)
{
    while (text.len > 0) {
        ssize_t n = write(fd, text.data, text.len);
        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return false;
        text = slice_of(text.data + n, text.len - (size_t)n);
    }
    return fsync(fd) == 0;
}

static bool sync_directory_of(char *path)
{
    char *slash = strrchr(path, '/');
    if (slash != NULL)
        slash[slash == path] = '\0';
    int fd = open(slash != NULL ? path : ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool done = fd >= 0 && fsync(fd) == 0;
    if (fd >= 0)
        (void)close(fd);
    return done;
}

lapse_result replace_file(const char *path, struct slice text, struct lapse_error *error)
{
    char temporary[PATH_SIZE];
    int len = snprintf(temporary, sizeof temporary, "%s.new", path);
    if (len < 0 || (size_t)len >= sizeof temporary)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%.100s...: the path is too long", path);
    int fd = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    bool done = fd >= 0 && write_all(fd, text);
    int cause = errno;
    if (fd >= 0)
        (void)close(fd);
    if (done && rename(temporary, path) == 0 && sync_directory_of(temporary))
        return lapse_ok();
    return lapse_fail(error, LAPSE_UNAVAILABLE, "%s: can't be written: %s", path, strerror(done ? errno : cause));
}
