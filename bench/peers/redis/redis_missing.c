/* Replaces redis.c in a build without hiredis, and reports that the library is missing. */
#include "bench/peers/kinds.h"

static const char *const tunings[] = {"default", "tuned", "nowait", NULL};

static bool is_installed(void)
{
    return false;
}

const struct system_kind kind_redis = {.name = "redis",
                                       .package = "redis-server and libhiredis-dev, and build again",
                                       .tunings = tunings,
                                       .can = SYSTEM_CAN_EXPIRE,
                                       .is_installed = is_installed};
