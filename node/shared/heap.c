#include "node/shared/heap.h"

#if defined LAPSE_JEMALLOC

#include <jemalloc/jemalloc.h>
#include <stdio.h>

#include "base/check.h"

#define NAME_SIZE 48

/* Read by jemalloc before main(). One arena: with more of them more huge pages are half empty, and threads seldom meet
 * there, since each has a cache of its own. Freed memory is kept: giving it back page by page, as jemalloc does after
 * ten seconds, would break up the huge pages. So it must be used again: grants come in blocks of one page, and by
 * default jemalloc takes these neither from a free piece that is 64 times as large, nor from where blocks of 8 MiB were. */
const char *malloc_conf = "thp:always,metadata_thp:auto,narenas:1,dirty_decay_ms:-1,muzzy_decay_ms:-1,"
                          "lg_extent_max_active_fit:63,oversize_threshold:0";

static uint64_t statistic(const char *name)
{
    size_t value = 0, size = sizeof value;
    int failed = mallctl(name, &value, &size, NULL, 0);
    CHECK(failed == 0);
    return value;
}

/* `name` is about one arena, here all of them. */
static void name_of_all(const char *before, const char *behind, char name[NAME_SIZE])
{
    (void)snprintf(name, NAME_SIZE, "%s.%d.%s", before, MALLCTL_ARENAS_ALL, behind);
}

/* Pages that were used and may be again. */
static uint64_t kept_bytes(void)
{
    char dirty[NAME_SIZE], muzzy[NAME_SIZE];
    name_of_all("stats.arenas", "pdirty", dirty);
    name_of_all("stats.arenas", "pmuzzy", muzzy);
    return (statistic(dirty) + statistic(muzzy)) * statistic("arenas.page");
}

/* What the statistics say is as old as their last epoch. */
static void make_statistics(void)
{
    uint64_t epoch = 1; /* of any value */
    int failed = mallctl("epoch", NULL, NULL, &epoch, sizeof epoch);
    CHECK(failed == 0);
}

uint64_t heap_unused(void)
{
    make_statistics();
    return statistic("stats.mapped") - statistic("stats.allocated") + statistic("stats.retained") + kept_bytes();
}

uint64_t heap_used(void)
{
    make_statistics();
    return statistic("stats.active") + statistic("stats.metadata");
}

void heap_trim(void)
{
    char purge[NAME_SIZE];
    name_of_all("arena", "purge", purge);
    (void)mallctl("thread.tcache.flush", NULL, NULL, NULL, 0); /* if it has one */
    int failed = mallctl(purge, NULL, NULL, NULL, 0);
    CHECK(failed == 0);
}

#else

#include <malloc.h>

uint64_t heap_unused(void)
{
    return mallinfo2().fordblks;
}

uint64_t heap_used(void)
{
    return UINT64_MAX;
}

void heap_trim(void)
{
    (void)malloc_trim(0);
}

#endif
