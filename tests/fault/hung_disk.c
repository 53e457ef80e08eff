/* A library that tests preload into a node to simulate a faulty disk. While the file $HUNG_DISK exists, every sync call
 * blocks. While the file $SLOW_DISK exists, each sync call takes 0.3 s. */
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static int sync_when_it_works(const char *name, int fd)
{
    const struct timespec pause = {.tv_nsec = 10000000}, long_pause = {.tv_nsec = 300000000};
    const char *hangs = getenv("HUNG_DISK"), *is_slow = getenv("SLOW_DISK");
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
