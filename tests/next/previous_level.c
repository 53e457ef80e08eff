/* Makes `lapsed init` create a cluster at the feature level of the previous release, as an upgrade leaves it. */
#include "proto/command/levels.h"

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): The linker's --wrap requires this name. */
uint32_t __wrap_level_newest(void);

uint32_t __wrap_level_newest(void)
{
    return LEVEL_SIXTH;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
