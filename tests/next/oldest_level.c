/* Makes `lapsed init` create a cluster at the oldest supported feature level, for tests of that level's rules. */
#include "proto/command/levels.h"

uint32_t __wrap_level_newest(void);
uint32_t __wrap_level_newest(void)
{
    return LEVEL_OLDEST;
}
