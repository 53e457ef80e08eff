/* A library that tests preload into a node to simulate a faulty disk. While the file $HUNG_DISK exists, every sync call
 * blocks. While the file $SLOW_DISK exists, each sync call takes $SLOW_DISK_MS milliseconds, by default 300.
 *
 * Further switches affect only the thread that writes the audit database. While the file $FAILING_AUDIT exists,
 * every write fails with EIO. While the file $HUNG_AUDIT exists, every write blocks. While the file
 * $UNREADABLE_AUDIT exists, every read fails with EIO. */
#include <dlfcn.h>
#include <errno.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

static int sync_when_it_works(const char *name, int fd)
{
    const char *hangs = getenv("HUNG_DISK"), *is_slow = getenv("SLOW_DISK"), *slow_ms = getenv("SLOW_DISK_MS");
    const long delay_ms = slow_ms == NULL ? 300 : strtol(slow_ms, NULL, 10);
    const struct timespec pause = {.tv_nsec = 10000000}, long_pause = {delay_ms / 1000, delay_ms % 1000 * 1000000};
    int (*sync)(int fd) = (int (*)(int))dlsym(RTLD_NEXT, name);
    while (hangs != NULL && access(hangs, F_OK) == 0)
        (void)nanosleep(&pause, NULL);
    if (is_slow != NULL && access(is_slow, F_OK) == 0)
        (void)nanosleep(&long_pause, NULL);
    return sync(fd);
}

int fsync(int fd)
{
    return sync_when_it_works("fsync", fd);
}

int fdatasync(int fd)
{
    return sync_when_it_works("fdatasync", fd);
}

static bool applies_to_audit(const char *variable)
{
    char thread[16];
    const char *path = getenv(variable);
    return path != NULL && prctl(PR_GET_NAME, thread) == 0 && strcmp(thread, "audit-write") == 0 &&
           access(path, F_OK) == 0;
}

ssize_t pread64(int fd, void *data, size_t len, off64_t offset)
{
    if (applies_to_audit("UNREADABLE_AUDIT")) {
        errno = EIO;
        return -1;
    }
    return ((ssize_t(*)(int, void *, size_t, off64_t))dlsym(RTLD_NEXT, "pread64"))(fd, data, len, offset);
}

ssize_t pwrite64(int fd, const void *data, size_t len, off64_t offset)
{
    if (applies_to_audit("FAILING_AUDIT")) {
        errno = EIO;
        return -1;
    }
    while (applies_to_audit("HUNG_AUDIT"))
        (void)usleep(10000);
    return ((ssize_t(*)(int, const void *, size_t, off64_t))dlsym(RTLD_NEXT, "pwrite64"))(fd, data, len, offset);
}
