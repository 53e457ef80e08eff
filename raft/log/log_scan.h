/* Reads a segment's records, one piece of the file at a time, so that a node that is short of memory can start, too.
 *
 * A record that does not verify may be the end of the log (space never written), a torn tail (written, not yet synced
 * when the machine stopped), or damage. The bytes alone can't tell the last two apart, since sectors of one unsynced
 * write reach the disk in any order: a good record may follow a torn one. So each record says up to which index the log
 * was already synced when it was written. A later record that verifies and says so is the witness that the bad one had
 * been synced, that is, acknowledged: then it is damage. */
#ifndef LAPSE_RAFT_LOG_LOG_SCAN_H
#define LAPSE_RAFT_LOG_LOG_SCAN_H

#include "raft/log/disk.h"
#include "raft/log/log_format.h"
#include "raft/log/storage.h"

/* The log's position after some record: the next record must follow it. */
struct log_position {
    uint64_t index; /* of the last entry; the next has index + 1 */
    uint64_t term;
    uint32_t chain; /* checksum of the last frame */
};

struct segment_scan {
    bool header_ok;
    struct segment_header header;
    uint32_t previous;      /* the checksum that the header says came before */
    struct log_position at; /* after the last good record */
    uint64_t end;           /* offset after that record */
    bool stopped;           /* stopped at `stop_at`; the rest was not read */
    bool clean;             /* there are only zeros after `end` */
    const char *fault;      /* damage for certain, at `end`; NULL if only the record there does not verify */
    uint64_t witness;       /* offset of a later record that proves the one at `end` was synced; 0: none */
};

/* `entry` is valid until it returns. */
typedef void (*segment_visit_cb)(void *arg, uint64_t offset, const struct entry_record *entry);

/* Scans a whole segment. Entries with index >= `stop_at` are not looked at (UINT64_MAX: all are). `visit` may be NULL.
 * Fails only if the file can't be read: faults in its bytes are reported in `scan`. */
lapse_result segment_scan(struct disk *disk, const char *name, uint64_t stop_at, segment_visit_cb visit, void *arg,
                          struct segment_scan *scan, struct lapse_error *error) LAPSE_MUST_USE;

/* Reads `n` entries that were synced, from `index` on, whose record is at `offset`. The caller drops their references,
 * also after a failure: `*n_read` says how many there are. DATA_LOSS: a record does not verify. */
lapse_result segment_read(struct disk *disk, const char *name, uint64_t offset, uint64_t index, uint32_t n,
                          struct log_entry *entries, uint32_t *n_read, struct lapse_error *error) LAPSE_MUST_USE;
/* The entry of the record at `offset`, with a copy of its data. */
struct log_entry segment_entry(uint64_t offset, const struct entry_record *record);

#endif
