#include "node/shared/heap.h"

#if defined LAPSE_JEMALLOC

#include <jemalloc/jemalloc.h>
#include <stdio.h>

#include "base/check.h"

#define NAME_SIZE 48

/* jemalloc reads these options before main().
 *
 * There is one arena, because more arenas would leave more huge pages half empty. Threads rarely contend for it, since
 * each has its own cache.
 *
 * Freed memory is retained, because returning it page by page, as jemalloc does after ten seconds, would split the huge
 * pages. The retained memory must therefore be reusable for grants, which are allocated in blocks of one page. By
 * default, jemalloc takes such a block neither from a free extent 64 times as large nor from a freed block of 8 MiB.
 * The last two options remove these restrictions. */
const char *malloc_conf = "thp:always,metadata_thp:auto,narenas:1,dirty_decay_ms:-1,muzzy_decay_ms:-1,"
                          "lg_extent_max_active_fit:63,oversize_threshold:0";

static uint64_t read_statistic(const char *name)
{
    size_t value = 0, size = sizeof value;
    int failed = mallctl(name, &value, &size, NULL, 0);
    CHECK(failed == 0);
    return value;
}

/* Builds the mallctl name of a per-arena value for all arenas. */
static void name_of_all(const char *before, const char *behind, char name[NAME_SIZE])
{
    (void)snprintf(name, NAME_SIZE, "%s.%d.%s", before, MALLCTL_ARENAS_ALL, behind);
}

/* Returns the size of the freed pages that are retained for reuse. */
static uint64_t retained_bytes(void)
{
    char dirty[NAME_SIZE], muzzy[NAME_SIZE];
    name_of_all("stats.arenas", "pdirty", dirty);
    name_of_all("stats.arenas", "pmuzzy", muzzy);
    return (read_statistic(dirty) + read_statistic(muzzy)) * read_statistic("arenas.page");
}

/* Refreshes jemalloc's statistics, which are cached until its "epoch" control is written. */
static void refresh_statistics(void)
{
    uint64_t epoch = 1; /* The value is ignored. */
    int failed = mallctl("epoch", NULL, NULL, &epoch, sizeof epoch);
    CHECK(failed == 0);
}

uint64_t heap_unused(void)
{
    refresh_statistics();
    return read_statistic("stats.mapped") - read_statistic("stats.allocated") + read_statistic("stats.retained") +
           retained_bytes();
}

uint64_t heap_used(void)
{
    refresh_statistics();
    return read_statistic("stats.active") + read_statistic("stats.metadata");
}

void heap_trim(void)
{
    char purge[NAME_SIZE];
    name_of_all("arena", "purge", purge);
    (void)mallctl("thread.tcache.flush", NULL, NULL, NULL, 0); /* Fails if the thread has no cache. */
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
