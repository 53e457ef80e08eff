/* A data directory as a small set of blocking file operations, which the log and snapshots use.
 *
 * disk_posix.c implements a real directory. The simulator implements a virtual disk that loses and tears unsynced
 * writes in a crash. Names are plain file names within the directory. All operations return UNAVAILABLE for an I/O
 * error, RESOURCE_EXHAUSTED for a full disk and NOT_FOUND for a missing file, with a message that names the file and
 * the cause. */
#ifndef LAPSE_RAFT_LOG_DISK_H
#define LAPSE_RAFT_LOG_DISK_H

#include "base/bytes.h"

struct disk;
struct disk_file;

struct disk_ops {
    /* Opens a file for reading and writing. With `create`, a missing file is created with mode 0600. The new name is
     * durable only after sync_directory. */
    lapse_result (*open)(struct disk *disk, const char *name, bool create, struct disk_file **file,
                         struct lapse_error *error);
    void (*close)(struct disk *disk, struct disk_file *file);
    lapse_result (*size)(struct disk *disk, struct disk_file *file, uint64_t *size, struct lapse_error *error);
    /* Returns the file's birth (creation) time in nanoseconds, or 0 if the file system does not report it. A copy has a
     * different birth time. */
    lapse_result (*birth_time)(struct disk *disk, struct disk_file *file, uint64_t *birth_time,
                               struct lapse_error *error);
    /* Reads exactly `len` bytes. Returns OUT_OF_RANGE if the file is too short. */
    lapse_result (*read)(struct disk *disk, struct disk_file *file, uint64_t offset, void *data, size_t len,
                         struct lapse_error *error);
    lapse_result (*write)(struct disk *disk, struct disk_file *file, uint64_t offset, const void *data, size_t len,
                          struct lapse_error *error);
    lapse_result (*truncate)(struct disk *disk, struct disk_file *file, uint64_t size, struct lapse_error *error);
    /* Makes the file's data durable (fdatasync). */
    lapse_result (*sync)(struct disk *disk, struct disk_file *file, struct lapse_error *error);
    /* Preallocates space (posix_fallocate), so that later writes below `size` do not grow the file. The new space reads
     * as zeros. */
    lapse_result (*reserve)(struct disk *disk, struct disk_file *file, uint64_t size, struct lapse_error *error);
    lapse_result (*rename)(struct disk *disk, const char *from, const char *to, struct lapse_error *error);
    /* Removes the name immediately. The space is freed shortly afterwards. */
    lapse_result (*unlink)(struct disk *disk, const char *name, struct lapse_error *error);
    /* Makes created, renamed and unlinked names durable. */
    lapse_result (*sync_directory)(struct disk *disk, struct lapse_error *error);
    lapse_result (*list)(struct disk *disk, void (*each)(void *arg, const char *name), void *arg,
                         struct lapse_error *error);
    /* Gets the space that new files can use, which is 0 if the inodes are exhausted. */
    lapse_result (*free_bytes)(struct disk *disk, uint64_t *bytes, struct lapse_error *error);
    void (*destroy)(struct disk *disk);
};

struct disk {
    const struct disk_ops *ops;
};

/* Opens an existing directory and holds an exclusive lock on it until `destroy`. Returns UNAVAILABLE if another process
 * holds the lock, and PERMISSION_DENIED unless this user owns the directory and no other user has access. */
lapse_result disk_posix_open(const char *path, struct disk **disk, struct lapse_error *error) LAPSE_MUST_USE;
/* Opens a directory read-only, without a lock and regardless of its owner. This also works on a read-only file
 * system. */
lapse_result disk_posix_open_readonly(const char *path, struct disk **disk, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if the disk is a directory on btrfs, ZFS or bcachefs. An overwrite needs new space there, so neither
 * preallocated segments nor the reserve keep the log writable on a full disk. */
bool disk_is_copy_on_write(struct disk *disk);

#endif
