/* The feature levels of the next release, as tests need it: this release's, and one more with one more command and field.
 * Linked before the archives, it takes the place of proto/command/levels_table.c. */
#define levels released_levels
#define level_newest released_level_newest
#include "proto/command/levels_table.c"
#undef levels
#undef level_newest

#include "tests/next/next.h"

#define IN_NEXT(what, schemas, in_last)                                                                                \
    [what] = (what) == LEVEL_TYPE || (what) == LEVEL_COMMAND ? NEXT_NUMBER : (in_last),

extern const struct level levels[];
const struct level levels[] = {[LEVEL_FIRST] = {{LEVELS(IN_1)}}, [NEXT_LEVEL] = {{LEVELS(IN_NEXT)}}};

uint32_t level_newest(void);
uint32_t level_newest(void)
{
    return next_level_known;
}

_Thread_local uint32_t next_level_known = NEXT_LEVEL;
