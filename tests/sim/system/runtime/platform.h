/* Clocks, randomness, disks, logging and process-wide variables as the product sees them in the simulation.
 *
 * The Raft log and the snapshots are on a virtual disk, which loses unsynced writes in a power failure. The audit
 * database is a real SQLite database below the working directory. Its I/O takes no virtual time and is never lost. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_RUNTIME_PLATFORM_H
#define LAPSE_TESTS_SIM_SYSTEM_RUNTIME_PLATFORM_H

#include "raft/log/disk.h"

/* Must be called after sim_init and before the first process starts. */
void platform_init(void);
/* Returns the virtual disk of the directory `path`, and creates it on first use. disk_posix_open returns the same. */
struct disk *platform_get_disk(const char *path);
/* Replaces the virtual disk of `path` with `disk`, which came from virtual_disk_clone. */
void platform_replace_disk(const char *path, struct disk *disk);

#endif
