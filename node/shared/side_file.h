/* A small file beside the log, written whole by a thread that is started for each write: the disk may take its time,
 * and nobody waits for it. It is not synced: a power loss may lose its last seconds. It has a checksum
 * (raft/log/small_file.h). One thread, the owner's. */
#ifndef LAPSE_NODE_SHARED_SIDE_FILE_H
#define LAPSE_NODE_SHARED_SIDE_FILE_H

#include <pthread.h>
#include <stdatomic.h>

#include "raft/log/disk.h"

struct side_file {
    struct buf image; /* what is to be written, or was read; the owner's while side_file_is_free() */
    /* private */
    struct disk *disk;
    const char *name;
    pthread_t writer;
    bool has_writer;
    _Atomic(bool) written;
};

/* `disk` and `name` outlive it; `bytes_max` is the image's bound. */
void side_file_open(struct side_file *file, struct disk *disk, const char *name, size_t bytes_max);
/* Reads the file into `image`. NOT_FOUND: there is none; DATA_LOSS: it is damaged, which is logged; otherwise the
 * disk's errors, and `image` is empty. Blocking, for the start. */
lapse_result side_file_read(struct side_file *file, struct lapse_error *error) LAPSE_MUST_USE;
/* Whether no write is under way. */
bool side_file_is_free(const struct side_file *file);
/* Begins to write `image`, replacing the file. Failures are logged. */
void side_file_write(struct side_file *file);
/* Waits for a write that is under way; the owner may then use `image` again. */
void side_file_wait(struct side_file *file);
/* The same, and frees it. */
void side_file_close(struct side_file *file);

#endif
