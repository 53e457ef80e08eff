/* A backup is an ordinary snapshot file (log_snapshot_file.c) outside any data directory. It is therefore restored by
 * the same code that nodes use at every start. */
#ifndef LAPSE_RAFT_LOG_BACKUP_FILE_H
#define LAPSE_RAFT_LOG_BACKUP_FILE_H

#include "raft/log/disk.h"
#include "raft/log/storage.h"

/* Verifies the whole file and builds the store that it contains, without modifying the file. `meta` receives the
 * configuration at the time of the backup (see members_decode). The caller releases both with
 * blob_unref(meta->configuration) and store_free(store). Returns DATA_LOSS, with the offset, if the file is damaged or
 * is not a backup. Returns NOT_FOUND or UNAVAILABLE if it cannot be read. */
lapse_result backup_open(const char *path, struct snapshot_meta *meta, struct store **store,
                         struct lapse_error *error) LAPSE_MUST_USE;
/* Like backup_open, for the file `name` on `disk`. */
lapse_result backup_read(struct disk *disk, const char *name, struct snapshot_meta *meta, struct store **store,
                         struct lapse_error *error) LAPSE_MUST_USE;

#endif
