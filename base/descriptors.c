#include "base/descriptors.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/check.h"
#include "base/minmax.h"

uint64_t descriptors_raise_limit(uint64_t wanted)
{
    struct rlimit limit;
    CHECK(getrlimit(RLIMIT_NOFILE, &limit) == 0);
    const struct rlimit raised = {.rlim_cur = min_u64(wanted, limit.rlim_max), .rlim_max = limit.rlim_max};
    return raised.rlim_cur > limit.rlim_cur && setrlimit(RLIMIT_NOFILE, &raised) == 0 ? raised.rlim_cur
                                                                                      : limit.rlim_cur;
}

void descriptors_occupy_standard(void)
{
    /* open returns the lowest free number. The root directory is the fallback for a file system without devices. */
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
        if (fcntl(fd, F_GETFD) < 0 && open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY) < 0)
            CHECK(open("/", O_PATH) == fd);
}
