/* What the files of the log share. Nobody outside raft/log/log*.c includes this.
 *
 *   log.c                 open, close, format, identity
 *   log_recovery.c        reading and verifying what is on the disk
 *   log_execute.c         jobs of the LOG queue
 *   log_append.c          records, segments, group commit
 *   log_truncate.c        removing a suffix that a new leader's entries replace
 *   log_watermark.c       how far the log was acknowledged, intents
 *   log_snapshot.c        jobs of the SNAPSHOT queue
 *   log_snapshot_file.c   the snapshot file's format
 *   log_backup.c          backups: snapshot files outside of a data directory
 *   log_duplicated_record.c, log_scan.c, log_format.c, log_frame.c   bytes
 *
 * Two threads work on one log: the SNAPSHOT queue owns `snapshot_queue`; both use `shared` under its mutex; some
 * members never change after log_open; the LOG queue owns the rest of struct log. The mutex is held over a rename and,
 * for INSTALL, over the write of its intent; never over the reading or writing of a snapshot. */
#ifndef LAPSE_RAFT_LOG_LOG_INTERNAL_H
#define LAPSE_RAFT_LOG_LOG_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "raft/log/log_duplicated_record.h"
#include "raft/log/log_format.h"
#include "raft/log/log_scan.h"
#include "store/store.h"

/* Free space is checked once per this many syncs, and at each rotation. */
#define LOG_SPACE_SAMPLE_SYNCS 64u
/* Encoded records are handed to the disk in pieces of about this size. */
#define LOG_WRITE_BYTES (1024u * 1024)
/* This many bytes after the records are filled with zeros at a time. The first write to space that is only reserved
 * changes the file's metadata, which the next sync has to write, too: docs/performance.md. */
#define LOG_ZEROS_BYTES (128u * 1024)

struct snapshot_id {
    uint64_t index; /* 0: none */
    uint64_t term;
};

struct log_shared {
    pthread_mutex_t lock;
    struct snapshot_id current;  /* the snapshot in force: COMMIT and INSTALL set it, READ opens it */
    struct snapshot_id saved;    /* saving.tmp is complete and synced: SAVE sets it, COMMIT takes it */
    struct snapshot_id received; /* likewise receiving.tmp: RECEIVE sets it, INSTALL takes it */
};

/* A snapshot file that is read piece by piece. It stays readable when its name is gone. */
struct snapshot_reading {
    struct disk_file *file;
    uint64_t size;
    struct snapshot_meta meta;
};

/* The SNAPSHOT queue's own files, kept open between jobs. */
struct snapshot_queue {
    struct disk_file *receiving; /* also after INSTALL renamed it, until the next transfer begins */
    uint64_t received_bytes;
    bool received_whole; /* verified up to its end */
    /* These two readers are independent. */
    struct snapshot_reading sending; /* what a follower gets: the snapshot that was in force when its reading began */
    struct snapshot_reading backup;
};

/* The log's end: the segment that is written to. */
struct log_tail {
    struct disk_file *file;
    char name[LOG_NAME_SIZE];
    uint64_t size;          /* reserved */
    uint64_t offset;        /* where the next record goes, counting what waits in `pending` */
    uint64_t written;       /* end of records and zeros: the rest is only reserved */
    struct log_position at; /* the last record, also counting `pending` */
    uint64_t synced;        /* entries up to here are durable */
    struct buf pending;     /* encoded, not yet written: ends at `offset` */
};

struct log {
    struct disk *disk;
    uint64_t segment_bytes;
    uint64_t reserve_bytes;
    uint64_t reserve_held; /* how much of the reserve is held in a file */
    _Atomic(bool) reserve_is_used;
    bool has_store_options;
    struct store_options store_options;
    struct log_identity identity;

    struct duplicated_record vote;
    struct duplicated_record watermark_record;
    struct disk_file *unsynced;
    unsigned unsynced_watermark_slot; /* the one to write next */

    uint64_t *segments; /* first indexes, ascending; the last is the tail's */
    size_t n_segments;
    size_t segments_capacity;
    struct log_tail tail;
    unsigned syncs;            /* since free space was last checked */
    struct lapse_error poison; /* code other than OK: a write or sync failed, and nothing is done any more */

    _Atomic(bool) low_on_space;
    _Atomic(uint64_t) free_bytes; /* at the last check */
    struct log_shared shared;
    struct snapshot_queue snapshot_queue;
};

/* log_reserve.c: on the log's thread. Refills the reserve if there is room. */
void log_reserve_hold(struct log *log);
/* Frees `bytes` of the reserve, or what is left of it. Returns false if it is empty. */
bool log_reserve_give(struct log *log, uint64_t bytes);

/* log_append.c */
/* Makes FIRST.segment, durable and empty, following `after`, with room for at least `room` bytes of records, and makes
 * it the tail. */
lapse_result segment_start(struct log *log, const struct log_position *after, uint64_t room,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Opens an existing segment as the tail, its good bytes ending where `scan` says. */
lapse_result segment_resume(struct log *log, const struct segment_scan *scan, struct lapse_error *error) LAPSE_MUST_USE;
/* Writes entries at `index` (1 .. last + 1), first removing durably the entries that are there. Durable only after
 * log_sync. Sets their offsets. */
lapse_result log_append(struct log *log, uint64_t index, struct log_entry *entries, uint32_t n,
                        struct lapse_error *error) LAPSE_MUST_USE;
lapse_result log_sync(struct log *log, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes the segments that hold only entries below `keep_from`, but never the tail. */
lapse_result log_drop_prefix(struct log *log, uint64_t keep_from, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes every segment and starts an empty one after the snapshot. Can be repeated; an intent must have been written
 * first. */
lapse_result log_restart_behind(struct log *log, struct snapshot_id snapshot, struct lapse_error *error) LAPSE_MUST_USE;
/* Removes everything after `keep` in the tail's file and fills it with zeros. */
lapse_result tail_cut(struct log *log, uint64_t keep, struct lapse_error *error) LAPSE_MUST_USE;
void segments_push(struct log *log, uint64_t first);
void log_sample_space(struct log *log);

/* log_truncate.c */
/* Removes entries >= `index` durably; the log must hold entry `index`. */
lapse_result log_truncate(struct log *log, uint64_t index, struct lapse_error *error) LAPSE_MUST_USE;

/* log_watermark.c */
lapse_result watermark_write(struct log *log, const struct watermark *watermark,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* The watermark of the log as it stands, without an intent. */
struct watermark watermark_now(const struct log *log);
lapse_result unsynced_watermark_write(struct log *log, struct lapse_error *error) LAPSE_MUST_USE;
/* The best unsynced watermark that belongs to the watermark with `sequence`; false when there is none. */
bool unsynced_watermark_read(struct disk *disk, struct disk_file *file, uint64_t sequence,
                             struct unsynced_watermark *unsynced);

/* log_snapshot_file.c */
/* `checksum` (may be NULL): CRC-32 of the whole file. */
lapse_result snapshot_file_write(struct disk *disk, const char *name, const struct snapshot_meta *meta,
                                 struct store_view *view, uint32_t *checksum, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads a snapshot file from front to end and verifies every byte. `feed` gets the store's bytes and may be NULL.
 * `meta` (may be NULL) is set on success only; the caller owns its configuration. */
typedef lapse_result (*snapshot_feed_cb)(void *arg, struct slice bytes, struct lapse_error *error);
lapse_result snapshot_file_read(struct disk *disk, struct disk_file *file, const char *name, struct snapshot_meta *meta,
                                snapshot_feed_cb feed, void *arg, struct lapse_error *error) LAPSE_MUST_USE;
/* Only the metadata, from the file's first frame. */
lapse_result snapshot_file_meta(struct disk *disk, struct disk_file *file, const char *name, struct snapshot_meta *meta,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Verifies the file and builds the store it holds. */
lapse_result snapshot_file_restore(struct disk *disk, struct disk_file *file, const char *name,
                                   const struct store_options *options, struct snapshot_meta *meta,
                                   struct store **store, struct lapse_error *error) LAPSE_MUST_USE;

/* log_snapshot.c: one job of the SNAPSHOT queue */
void snapshot_queue_execute(struct log *log, struct storage_job *job);
void snapshot_queue_close(struct log *log);

/* log_recovery.c */
struct name_list {
    uint64_t *segments; /* ascending */
    size_t n_segments, segments_capacity;
    struct snapshot_id *snapshots; /* ascending */
    size_t n_snapshots, snapshots_capacity;
    bool identity, format_tmp, any; /* any: some file of ours */
    bool temporaries[8];
};

struct recovery {
    struct disk *disk;
    const struct store_options *store_options;
    struct name_list names;
    struct duplicated_record vote, watermark_record;
    struct watermark watermark;
    struct disk_file *unsynced;
    uint64_t acked_index, acked_term;
    struct log_state state;
    bool install_finish;      /* the snapshot of an INSTALL intent is in place: the old log must be removed */
    size_t keep_segments;     /* names.segments[0 .. keep) stay */
    struct segment_scan tail; /* of the last one kept */
    bool cut;                 /* something follows the tail's end that must be zeroed */
};

lapse_result names_list(struct disk *disk, struct name_list *names, struct lapse_error *error) LAPSE_MUST_USE;
void name_list_free(struct name_list *names);
/* A file's whole contents, released with free(). */
lapse_result file_load(struct disk *disk, const char *name, uint8_t **bytes, size_t *len,
                       struct lapse_error *error) LAPSE_MUST_USE;
/* Reads and verifies everything; writes nothing. */
lapse_result recovery_run(struct recovery *recovery, struct lapse_error *error) LAPSE_MUST_USE;
void recovery_free(struct recovery *recovery);

#endif
