/* A small file that is replaced as a whole, and that shows whether it was damaged or copied.
 *
 *   lapse-sealed CHECKSUM BORN \n | the caller's bytes          two hexadecimal numbers, of 8 and 16 digits
 *
 * The checksum is CRC-32 over all that follows it. BORN is the file's birth time, which no program can choose: a copy
 * of the file, or an older version that is put back in its place, has a different birth time. So a copy can be
 * detected. If the file system doesn't report birth times (NFS, mostly), BORN is 0 and copies go unnoticed. */
#ifndef LAPSE_RAFT_LOG_SMALL_FILE_H
#define LAPSE_RAFT_LOG_SMALL_FILE_H

#include "raft/log/disk.h"

#define SMALL_FILE_SEAL_SIZE 39u

enum small_file_state {
    SMALL_FILE_OWN,    /* intact, and the original file */
    SMALL_FILE_COPIED, /* intact, but a copy */
};

/* Reads the file into `bytes`, replacing its contents; its bound must leave room for the seal. NOT_FOUND: there is no
 * such file; DATA_LOSS: it is damaged, or longer than the bound; otherwise the disk's errors. */
lapse_result small_file_read(struct disk *disk, const char *name, struct buf *bytes, enum small_file_state *state,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Writes NAME.tmp, then renames it to NAME. `durable`: also syncs the file; its name is durable after
 * sync_directory. */
lapse_result small_file_write(struct disk *disk, const char *name, struct slice bytes, bool durable,
                              struct lapse_error *error) LAPSE_MUST_USE;

#endif
