/* The storage jobs that a replica submits, and their execution.
 *
 * A replica never blocks on the disk. It fills in a `struct storage_job`, passes it to its driver (the code that does
 * its I/O), and gets it back through replica_storage_done. In `lapsed`, the driver is a pair of threads
 * (raft/log/disk_thread.h). The simulator runs the same storage_execute on a virtual disk in virtual time.
 *
 *   queue LOG       VOTE, APPEND, SNAPSHOT_COMMIT, SNAPSHOT_INSTALL, LOAD    in order; one sync per run of appends
 *   queue SNAPSHOT  SAVE, READ, RECEIVE, RESTORE, BACKUP_*                   in order; may take seconds
 *
 * The queues use different files, so each can run on its own thread. Any failure in the LOG queue stops the node,
 * because the disk's state is then unknown. The driver owns a job while it is in progress, and the submitter frees it
 * afterwards. */
#ifndef LAPSE_RAFT_LOG_STORAGE_H
#define LAPSE_RAFT_LOG_STORAGE_H

#include "base/bytes.h"

struct store;
struct store_view;
struct store_options;

/* Entry types are libraft's (RAFT_COMMAND = 1, RAFT_BARRIER = 2, RAFT_CHANGE = 3). */
struct log_entry {
    uint64_t term;
    uint8_t type;
    uint32_t offset;   /* Offset of its record in the segment file, or 0 until it is written. */
    struct blob *data; /* Shared and immutable, or NULL if the entry is empty. */
};

struct snapshot_meta {
    uint64_t index; /* Index of the last entry that the snapshot includes. */
    uint64_t term;
    uint64_t configuration_index;
    struct blob *configuration; /* In libraft's encoding. */
};

/* Maximum number of bytes that one BACKUP_READ returns. It is large so that a distant client needs few round trips. */
#define STORAGE_BACKUP_PIECE (1024u * 1024)

enum storage_queue { STORAGE_QUEUE_LOG, STORAGE_QUEUE_SNAPSHOT };

enum storage_job_type {
    STORAGE_VOTE,             /* Persists `term` and `voted_for`. */
    STORAGE_APPEND,           /* Persists entries from `index` on, replacing existing ones. */
    STORAGE_SNAPSHOT_COMMIT,  /* Makes the saved file current. Entries before `keep_from` may be dropped. */
    STORAGE_SNAPSHOT_INSTALL, /* Makes the received file current, and restarts the log after meta.index. */
    /* Reads the entries from `index` on, at most up to `upto`, from the disk again. Returns none if they were
     * compacted. */
    STORAGE_LOAD,
    STORAGE_SAVE,        /* Writes `view` and `meta` to the file that COMMIT renames. */
    STORAGE_READ,        /* Reads up to `size` bytes of the snapshot at `offset`. */
    STORAGE_RECEIVE,     /* Writes `chunk` at `offset` (0 starts a new file). `last` verifies the file. */
    STORAGE_RESTORE,     /* Builds a store from the received, verified file. */
    STORAGE_BACKUP_SAVE, /* Writes `view` and `meta` to a file that later snapshots do not replace. */
    STORAGE_BACKUP_READ, /* Reads up to STORAGE_BACKUP_PIECE bytes of the backup at `offset`. */
    STORAGE_BACKUP_END   /* Deletes the backup. */
};

struct storage_job {
    enum storage_job_type type;
    /* For VOTE. */
    uint64_t term;
    uint64_t voted_for;
    /* For APPEND, the job owns one blob reference per entry, and the entries' offsets are set. For LOAD, `offset`
     * locates the entry `index`, and `entries` is the output. */
    uint64_t index, up_to;
    struct log_entry *entries;
    uint32_t n_entries;
    /* For snapshot and backup jobs. */
    /* Input, except for READ, which outputs the file's metadata so that the caller can detect a newer snapshot. */
    struct snapshot_meta meta;
    uint64_t keep_from;
    /* The frozen state of the store that SAVE and BACKUP_SAVE read on the disk thread. The submitter frees it. */
    struct store_view *view;
    uint64_t offset;
    struct blob *chunk; /* Bytes of a snapshot file: the output of READ, and the input of RECEIVE. */
    bool last;          /* `chunk` ends the file. Output of READ, and input of RECEIVE. */
    /* Output of READ and BACKUP_SAVE: the file's size. Input of BACKUP_SAVE and RECEIVE: an upper bound of that size.
     * Input of READ: the maximum size of the chunk, which is capped at LIMIT_SNAPSHOT_CHUNK; 0 selects the cap. */
    uint64_t size;
    uint32_t checksum;   /* Output of BACKUP_SAVE: the CRC-32 of the whole file. */
    struct store *store; /* Output of RESTORE. */
    /* Output of all jobs. */
    lapse_result result;
    struct lapse_error error;
    /* For use by the submitter, except for `next`, which links the jobs of a queue. */
    uint64_t tag;
    void *owner;
    struct storage_job *next;
};

enum storage_queue storage_job_queue(const struct storage_job *job);

struct log;

/* Runs the jobs of one disk queue in order and sets their results. `jobs` is a list that is linked by `next`, which is
 * not modified. Adjacent APPENDs or VOTEs share a sync. After a LOG job has failed, all later LOG jobs fail with
 * ABORTED. The function blocks, and must be called only on the queue's thread. */
void storage_execute(struct log *log, struct storage_job *jobs);

/* Frees a job with its entries, chunk and meta.configuration. The submitter frees the view and the store. Accepts
 * NULL. */
void storage_job_free(struct storage_job *job);

#endif
