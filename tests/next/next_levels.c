/* The feature levels of the next release: those of this release, and one more level with one more command. This file is
 * linked before the archives, so it replaces proto/command/levels_table.c. */
#include "proto/command/command.h"
#include "proto/command/levels.h"
#include "tests/next/next.h"

const struct level_field level_fields[] = {
    {&layout_disk_command, NEXT_NUMBER, NEXT_LEVEL},
    {NULL, 0, 0},
};

uint32_t level_newest(void)
{
    return next_level_known;
}

_Thread_local uint32_t next_level_known = NEXT_LEVEL;
