/* An in-memory data directory that behaves like a disk in a crash: unsynced data may be kept, lost or torn.
 *
 * Each file has its current content, its durable content, and a list of the writes between the two. A crash treats
 * these writes independently. Each survives completely, not at all, or in some of its 512-byte sectors. Likewise, each
 * creation, rename and removal that sync_directory has not yet covered may or may not survive. Synced data always
 * survives. An open file remains usable after it is removed. The disk is not thread-safe. */
#ifndef LAPSE_TESTS_SIM_VIRTUAL_DISK_H
#define LAPSE_TESTS_SIM_VIRTUAL_DISK_H

#include "raft/log/disk.h"
#include "tests/sim/prng.h"

#define VIRTUAL_SECTOR 512u

struct virtual_disk_counts {
    uint64_t operations; /* Modifying operations: writes, truncations, reservations, syncs and name changes. */
    uint64_t writes;
    uint64_t bytes_written;
    uint64_t syncs;
    uint64_t directory_syncs;
};

struct disk *virtual_disk_new(void);
/* Frees the disk and any files that are still open, like the corresponding function of disk_ops. */
void virtual_disk_free(struct disk *disk);
/* Copies a disk's current contents, which are durable in the copy. Open files and faults are not copied. */
struct disk *virtual_disk_clone(const struct disk *disk);

/* Simulates a power loss, in which a random part of the unsynced writes survives. Open files must be closed before or
 * after the call (log_close does that), and must not be used otherwise. */
void virtual_disk_crash(struct disk *disk, struct prng *prng);
/* Makes all operations fail with UNAVAILABLE from the n-th modifying operation on (1: the next; 0: never). The n-th
 * operation still takes effect in memory. */
void virtual_disk_stop_at(struct disk *disk, uint64_t n);
/* Makes the n-th write or sync from now (1: the next; 0: none) fail once with UNAVAILABLE. */
void virtual_disk_fail_write(struct disk *disk, uint64_t n);
void virtual_disk_fail_sync(struct disk *disk, uint64_t n);
/* Limits the total size of all files, including reserved space; 0 means unlimited. */
void virtual_disk_set_capacity(struct disk *disk, uint64_t bytes);
/* Removes all faults. */
void virtual_disk_heal(struct disk *disk);

/* The following three functions damage a file, including its durable content. They return false if there is no such
 * file or byte. */
bool virtual_disk_flip(struct disk *disk, const char *name, uint64_t offset, uint8_t mask);
bool virtual_disk_shorten(struct disk *disk, const char *name, uint64_t size);
bool virtual_disk_remove(struct disk *disk, const char *name);
/* Durably replaces the content of `name` with `bytes`. */
void virtual_disk_put(struct disk *disk, const char *name, struct slice bytes);

/* Returns the file's current size, or UINT64_MAX if there is no such file. */
uint64_t virtual_disk_size(const struct disk *disk, const char *name);
/* Returns the i-th file name in order of creation, or NULL if `i` is out of range. */
const char *virtual_disk_name(const struct disk *disk, size_t i);
struct virtual_disk_counts virtual_disk_counts(const struct disk *disk);
/* Returns whether both disks have the same file names and current contents. */
bool virtual_disk_equal(const struct disk *a, const struct disk *b);

#endif
