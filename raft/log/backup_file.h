/* A backup: a snapshot file as nodes keep it (log_snapshot_file.c), outside of any data directory. So it is restored by
 * the same code that restores nodes every day. */
#ifndef LAPSE_RAFT_LOG_BACKUP_FILE_H
#define LAPSE_RAFT_LOG_BACKUP_FILE_H

#include "raft/log/disk.h"
#include "raft/log/storage.h"

/* Verifies every byte of the file and builds the store that it holds. `meta` has the configuration of that time
 * (members_decode). The caller owns both: blob_unref(meta->configuration), store_free(store). DATA_LOSS: it is damaged
 * or not a backup (the message says where); NOT_FOUND, UNAVAILABLE: it can't be read. The file is never written to. */
lapse_result backup_open(const char *path, struct snapshot_meta *meta, struct store **store,
                         struct lapse_error *error) LAPSE_MUST_USE;
/* Only verifies the bytes, and reads the metadata. */
lapse_result backup_check(struct disk *disk, const char *name, struct snapshot_meta *meta,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* backup_open() for a file of a disk. */
lapse_result backup_read(struct disk *disk, const char *name, struct snapshot_meta *meta, struct store **store,
                         struct lapse_error *error) LAPSE_MUST_USE;

#endif
