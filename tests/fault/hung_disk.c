/* A library that tests preload into a node to simulate a faulty disk. While the file $HUNG_DISK exists, every sync call
 * blocks. While the file $SLOW_DISK exists, each sync call takes $SLOW_DISK_MS milliseconds, by default 300. */
#include <dlfcn.h>
#include <stdlib.h>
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
