/* Determines how much memory this process may use, and how much of that is used, according to the tightest of these
 * limits:
 *
 *   limits.memory-bytes       this process's own pages
 *   RLIMIT_AS, RLIMIT_DATA    its address space, and its data
 *   memory cgroups            its cgroup and all ancestors, version 1 or 2, including the other processes in them
 *   the machine               all processes on it
 *
 * Memory that the kernel can reclaim (the file cache) counts as free. */
#ifndef LAPSE_NODE_SHARED_MEMORY_H
#define LAPSE_NODE_SHARED_MEMORY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define MEMORY_PATH 512

struct memory {
    char root[MEMORY_PATH]; /* Prefix for /proc. It is "" except in tests. */
    uint64_t setting;       /* limits.memory-bytes, or 0 if unset. */
    struct memory_cgroup {
        char path[MEMORY_PATH]; /* Path of this process's cgroup. */
        size_t top;             /* Length of the prefix of `path` that names the topmost visible cgroup. */
        bool unified;           /* The cgroup is version 2. */
    } cgroups[2];
    uint32_t n_cgroups;
};

struct memory_use {
    uint64_t max, used;
    char bound[MEMORY_PATH]; /* Human-readable name of the limit that sets `max`. */
};

/* Finds the cgroups. Call it before starting any thread. */
void memory_open(struct memory *memory, const char *root, uint64_t setting);
/* Finds the bound that leaves the least memory free. Takes 0.1 ms. */
void memory_measure(const struct memory *memory, struct memory_use *use);
/* Returns the size of this process's pages that are not backed by files. Takes some microseconds. */
uint64_t memory_of_process(const struct memory *memory);

static inline uint64_t memory_left(const struct memory_use *use)
{
    return use->max > use->used ? use->max - use->used : 0;
}

#endif
