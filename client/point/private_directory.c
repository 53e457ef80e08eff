#include "client/point/private_directory.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

bool private_directory_create(const char *path)
{
    if (mkdir(path, 0700) != 0)
        return errno == EEXIST;
    (void)chmod(path, 0700);
    return true;
}

lapse_result private_directory_lock(const char *path, int *lock, struct lapse_error *error)
{
    if (!private_directory_create(path))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "point.state-directory: cannot create %s: %s", path,
                          strerror(errno));
    const int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) == 0) {
        *lock = fd;
        return lapse_ok();
    }
    const int cause = errno;
    if (fd >= 0)
        (void)close(fd);
    if (cause != EWOULDBLOCK)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "point.state-directory: cannot lock %s: %s", path, strerror(cause));
    return lapse_fail(
        error, LAPSE_UNAVAILABLE,
        "point.state-directory: cannot lock %s: another agent is using it. Stop that agent, or use another "
        "directory and another point.id",
        path);
}
