/* Private declarations of the raft/log/log*.c files.
 *
 *   log.c                 open, close, format, identity
 *   log_recovery.c        reading and verifying the directory
 *   log_execute.c         jobs of the LOG queue
 *   log_append.c          records, segments, group commit
 *   log_truncate.c        removing a suffix that a new leader's entries replace
 *   log_files.c           files that are deleted while the log is open
 *   log_watermark.c       the acknowledged index and intents
 *   log_snapshot.c        jobs of the SNAPSHOT queue
 *   log_snapshot_file.c   the snapshot file format
 *   log_backup.c          backups, which are snapshot files outside a data directory
 *   log_duplicated_record.c, log_scan.c, log_format.c, log_frame.c   encodings
 *
 * Two threads use one log. The SNAPSHOT queue owns `snapshot_queue`, and both use `shared` under its mutex. The other
 * members of struct log are atomic, are constant after log_open, or belong to the LOG queue. The mutex is held during a
 * rename and while an INSTALL job records its intent in the watermark, but never while a snapshot is read or
 * written. */
#ifndef LAPSE_RAFT_LOG_LOG_INTERNAL_H
#define LAPSE_RAFT_LOG_LOG_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "raft/log/log_duplicated_record.h"
#include "raft/log/log_format.h"
#include "raft/log/log_scan.h"
#include "store/store.h"

/* Free space is checked once per this many syncs, and whenever a new segment is started. */
#define LOG_SPACE_SAMPLE_SYNCS 64u
/* Encoded records are written to the disk in pieces of about this size. */
#define LOG_WRITE_BYTES (1024u * 1024)
/* Number of zeros that are written ahead of the records at a time. The first write to preallocated space changes the
 * file's metadata, which the next sync must also write (see lapse-bench floor). */
#define LOG_ZEROS_BYTES (128u * 1024)

struct snapshot_id {
    uint64_t index; /* 0 if there is no snapshot. */
    uint64_t term;
};

struct log_shared {
    pthread_mutex_t lock;
    struct snapshot_id current;  /* The current snapshot. COMMIT and INSTALL set it, and READ opens it. */
    struct snapshot_id saved;    /* Set by SAVE when saving.tmp is complete and synced. COMMIT clears it. */
    struct snapshot_id received; /* Set by RECEIVE when receiving.tmp is complete and synced. INSTALL clears it. */
};

/* A snapshot file that is read in chunks. It stays readable after it has been unlinked. */
struct snapshot_reading {
    struct disk_file *file;
    uint64_t size;
    struct snapshot_meta meta;
};

/* The files that the SNAPSHOT queue keeps open between jobs. */
struct snapshot_queue {
    struct disk_file *receiving; /* Stays open after INSTALL has renamed it, until the next transfer. */
    uint64_t received_bytes;
    bool received_whole; /* The whole file has been verified. */
    /* The snapshot for a follower and the backup are read independently. */
    struct snapshot_reading sending; /* For a follower: the snapshot that was current when reading began. */
    struct snapshot_reading backup;
};

/* The last segment, to which records are appended. */
struct log_tail {
    struct disk_file *file;
    char name[LOG_NAME_SIZE];
    uint64_t size;               /* Preallocated size. */
    uint64_t offset;             /* Offset of the next record, including `pending`. */
    uint64_t written;            /* End of the written records and zeros. The rest is only preallocated. */
    struct log_scan_position at; /* Position after the last record, including the records in `pending`. */
    uint64_t synced;             /* Index of the last durable entry. */
    struct buf pending;          /* Records that are encoded but not yet written. They end at `offset`. */
};

struct log {
    struct disk *disk;
    uint64_t segment_bytes;
    uint64_t reserve_bytes;
    uint64_t reserve_held; /* Current size of the file that reserves disk space (log_reserve.c). */
    _Atomic(bool) reserve_is_used;
    bool has_store_options;
    struct store_options store_options;
    struct log_identity identity;

    struct duplicated_record vote;
    struct duplicated_record watermark_record;
    struct disk_file *unsynced;
    unsigned unsynced_watermark_slot; /* Which of the two sectors of the file `mark` to write next (log_watermark.c). */

    uint64_t *segments; /* First index of each segment, ascending. The last segment is the tail. */
    size_t n_segments;
    size_t segments_capacity;
    struct log_tail tail;
    unsigned syncs;            /* Number of syncs since free space was last checked. */
    struct lapse_error poison; /* The first failure. Once it is set, all LOG jobs are aborted. */

    _Atomic(uint64_t) total_syncs, total_sync_us; /* See log_get_sync_totals. */
    _Atomic(bool) has_missing_files;
    _Atomic(bool) low_on_space;
    _Atomic(uint64_t) free_bytes; /* Free space at the last check. */
    struct log_shared shared;
    struct snapshot_queue snapshot_queue;
};

/* log_reserve.c: grows the file that reserves disk space back to its full size, if enough space is free. Call it on the
 * log's thread. */
void log_reserve_refill(struct log *log);
/* Takes over the reserve that the previous process has left, up to the configured size. */
void log_reserve_adopt(struct log *log);
/* Frees up to `bytes` of the reserved disk space. Returns false if none is reserved or the reserve file cannot be
 * resized. */
bool log_reserve_release(struct log *log, uint64_t bytes);
/* Gives up the whole reserve by renaming its file, which needs no free inode. Returns false if there is no file. */
bool log_reserve_rename(struct log *log, const char *name);

/* log_files.c: removes a file. It succeeds if the file is already missing. */
lapse_result file_remove(struct disk *disk, const char *name, struct lapse_error *error) LAPSE_MUST_USE;

/* log_append.c */
/* Creates a durable, empty segment that follows `after` and has space for at least `capacity` bytes of records. It
 * becomes the tail. */
lapse_result segment_start(struct log *log, const struct log_scan_position *after, uint64_t capacity,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Opens an existing segment as the tail, positioned after the last valid record that `scan` has found. */
lapse_result segment_resume(struct log *log, const struct segment_scan *scan, struct lapse_error *error) LAPSE_MUST_USE;
/* Writes entries at `index` (1 to last + 1) and sets their offsets. Existing entries from `index` on are first removed
 * durably. The new entries are durable only after log_sync. */
lapse_result log_append(struct log *log, uint64_t index, struct log_entry *entries, uint32_t n,
                        struct lapse_error *error) LAPSE_MUST_USE;
lapse_result log_sync(struct log *log, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes the segments that hold only entries below `keep_from`, but never the tail. */
lapse_result log_drop_prefix(struct log *log, uint64_t keep_from, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes every segment and starts an empty one after the snapshot. The function is idempotent. The intent
 * INTENT_INSTALL must be durable before it is called. */
lapse_result log_restart_after(struct log *log, struct snapshot_id snapshot, struct lapse_error *error) LAPSE_MUST_USE;
/* Durably replaces everything after the offset `keep` in the tail's file with zeros. */
lapse_result log_tail_truncate(struct log *log, uint64_t keep, struct lapse_error *error) LAPSE_MUST_USE;
void segments_push(struct log *log, uint64_t first);
void log_sample_space(struct log *log);

/* log_truncate.c */
/* Durably removes the entries from `index` on. The log must contain the entry `index`. */
lapse_result log_truncate(struct log *log, uint64_t index, struct lapse_error *error) LAPSE_MUST_USE;

/* log_watermark.c */
lapse_result watermark_write(struct log *log, const struct watermark *watermark,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the watermark (the record of the last acknowledged index) for the log's current state, with no multi-step
 * change in progress. */
struct watermark watermark_now(const struct log *log);
lapse_result unsynced_watermark_write(struct log *log, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the highest acknowledged index that was written without a sync after the durable watermark with `sequence`
 * (log_watermark.c). Returns false if there is none. */
bool unsynced_watermark_read(struct disk *disk, struct disk_file *file, uint64_t sequence,
                             struct unsynced_watermark *unsynced);

/* disk_posix.c: creates a file in memory, for use with the operations of `disk`. `name` appears only in messages.
 * Returns NOT_FOUND if `disk` is not a real directory. */
lapse_result disk_posix_create_in_memory(struct disk *disk, const char *name, struct disk_file **file,
                                         struct lapse_error *error) LAPSE_MUST_USE;

/* log_snapshot_file.c */
/* Writes and syncs a snapshot file. `checksum`, which may be NULL, receives the CRC-32 of the whole file. */
lapse_result snapshot_file_write(struct disk *disk, const char *name, const struct snapshot_meta *meta,
                                 struct store_view *view, uint32_t *checksum, struct lapse_error *error) LAPSE_MUST_USE;
/* Works like snapshot_file_write, but on an open file, which stays open. */
lapse_result snapshot_file_overwrite(struct disk *disk, struct disk_file *file, const struct snapshot_meta *meta,
                                     struct store_view *view, uint32_t *checksum,
                                     struct lapse_error *error) LAPSE_MUST_USE;
/* snapshot_file_read reads and verifies a whole snapshot file. `feed` receives the store's bytes and may be NULL.
 * `meta`, which may also be NULL, is set only on success, and the caller then owns its configuration. */
typedef lapse_result (*snapshot_feed_cb)(void *arg, struct slice bytes, struct lapse_error *error);
lapse_result snapshot_file_read(struct disk *disk, struct disk_file *file, const char *name, struct snapshot_meta *meta,
                                snapshot_feed_cb feed, void *arg, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads only the metadata from the file's first frame. */
lapse_result snapshot_file_meta(struct disk *disk, struct disk_file *file, const char *name, struct snapshot_meta *meta,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Verifies the file and builds the store it holds. */
lapse_result snapshot_file_restore(struct disk *disk, struct disk_file *file, const char *name,
                                   const struct store_options *options, struct snapshot_meta *meta,
                                   struct store **store, struct lapse_error *error) LAPSE_MUST_USE;

/* log_snapshot.c: runs one job of the SNAPSHOT queue. */
void snapshot_queue_execute(struct log *log, struct storage_job *job);
void snapshot_queue_close(struct log *log);

/* log_recovery.c */
struct name_list {
    uint64_t *segments; /* In ascending order. */
    size_t n_segments, segments_capacity;
    struct snapshot_id *snapshots; /* In ascending order. */
    size_t n_snapshots, snapshots_capacity;
    bool identity, format_tmp, any; /* `any` is set if any file of a log exists. */
};

struct log_recovery_state {
    struct disk *disk;
    const struct store_options *store_options;
    struct name_list names;
    struct duplicated_record vote, watermark_record;
    struct watermark watermark;
    struct disk_file *unsynced;
    uint64_t acked_index, acked_term;
    struct log_state state;
    bool install_finish;      /* An INSTALL was interrupted after its rename, so the old log must be removed. */
    size_t keep_segments;     /* Number of leading names.segments that are kept. */
    struct segment_scan tail; /* Scan of the last segment that is kept. */
    bool needs_truncation;    /* Bytes after the tail's last valid record must be zeroed. */
};

lapse_result names_list(struct disk *disk, struct name_list *names, struct lapse_error *error) LAPSE_MUST_USE;
void name_list_free(struct name_list *names);
/* Reads a whole file. The caller releases `*bytes` with free. */
lapse_result file_load(struct disk *disk, const char *name, uint8_t **bytes, size_t *len,
                       struct lapse_error *error) LAPSE_MUST_USE;
/* Reads and verifies the whole directory without writing anything. */
lapse_result recovery_run(struct log_recovery_state *recovery, struct lapse_error *error) LAPSE_MUST_USE;
void recovery_free(struct log_recovery_state *recovery);

#endif
