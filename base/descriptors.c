#include "base/descriptors.h"

#include <sys/resource.h>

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
