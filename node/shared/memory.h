/* How much memory this process may use, and how much of that is used: by whatever bounds it most closely.
 *
 *   limits.memory-bytes       this process' own pages
 *   RLIMIT_AS, RLIMIT_DATA    its address space, its data
 *   memory cgroups            its own and every one above it, version 1 or 2, with all others in them
 *   the machine               all that runs there
 *
 * What the kernel can take back (the file cache) counts as free. */
#ifndef LAPSE_NODE_SHARED_MEMORY_H
#define LAPSE_NODE_SHARED_MEMORY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define MEMORY_PATH 512

struct memory {
    char root[MEMORY_PATH]; /* prefix for /proc: "" except in tests */
    uint64_t setting;       /* 0: none */
    struct memory_cgroup {
        char path[MEMORY_PATH]; /* this process' */
        size_t top;             /* the length of the topmost cgroup's path */
        bool unified;           /* version 2 */
    } cgroups[2];
    uint32_t n_cgroups;
};

struct memory_use {
    uint64_t max, used;
    char bound[MEMORY_PATH]; /* what sets `max`, for people */
};

/* Finds the cgroups. Before there are threads. */
void memory_open(struct memory *memory, const char *root, uint64_t setting);
/* Finds the bound that leaves the least memory free. Takes 0.1 ms. */
void memory_look(const struct memory *memory, struct memory_use *use);
/* Returns the size of this process's pages that are not backed by files. Takes some microseconds. */
uint64_t memory_of_process(const struct memory *memory);

static inline uint64_t memory_left(const struct memory_use *use)
{
    return use->max > use->used ? use->max - use->used : 0;
}

#endif
