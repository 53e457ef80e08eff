/* Reads a segment's records through a small buffer, so that a node with little memory can still start.
 *
 * An invalid record is either the end of the log (never written), a torn tail (written but not synced before a crash)
 * or corruption. The record's bytes cannot distinguish a torn tail from corruption, because the sectors of an unsynced
 * write reach the disk in any order, so a valid record may follow a torn one. Each record therefore stores the index up
 * to which the log was synced when it was written. A later valid record whose synced index covers the invalid record is
 * a *witness*: it proves that the invalid record had been synced and acknowledged, and is thus corrupt. */
#ifndef LAPSE_RAFT_LOG_LOG_SCAN_H
#define LAPSE_RAFT_LOG_LOG_SCAN_H

#include "raft/log/disk.h"
#include "raft/log/log_format.h"
#include "raft/log/storage.h"

/* The position after a record, which the next record must continue. */
struct log_scan_position {
    uint64_t index; /* Index of the last entry. */
    uint64_t term;
    uint32_t chain; /* Checksum of the last frame. */
};

struct segment_scan {
    bool header_ok;
    struct segment_header header;
    uint32_t previous;           /* The preceding frame's checksum according to the header. */
    struct log_scan_position at; /* Position after the last valid record. */
    uint64_t end;                /* File offset after the last valid record. */
    bool stopped;                /* The scan reached `stop_at` and did not read the rest. */
    bool clean;                  /* Only zeros follow `end`. */
    const char *fault;           /* Describes definite corruption at `end`, or is NULL. */
    uint64_t witness; /* Offset of a later record that proves that the invalid record at `end` had been synced, or 0. */
};

/* `entry` is valid only during the callback. */
typedef void (*segment_visit_cb)(void *arg, uint64_t offset, const struct entry_record *entry);

/* Scans a segment up to, but excluding, the entry `stop_at`. Pass UINT64_MAX to scan all of it. `visit` may be NULL.
 * The function fails only if the file cannot be read, and reports invalid contents in `scan`. */
lapse_result segment_scan(struct disk *disk, const char *name, uint64_t stop_at, segment_visit_cb visit, void *arg,
                          struct segment_scan *scan, struct lapse_error *error) LAPSE_MUST_USE;

/* Reads `n` synced entries, starting with the entry `index`, whose record is at `offset`. The caller releases the
 * references of `*n_read` entries, even on failure. Returns DATA_LOSS if a record is invalid. */
lapse_result segment_read(struct disk *disk, const char *name, uint64_t offset, uint64_t index, uint32_t n,
                          struct log_entry *entries, uint32_t *n_read, struct lapse_error *error) LAPSE_MUST_USE;
/* Converts the record at `offset` to an entry with a copy of its data. */
struct log_entry segment_entry(uint64_t offset, const struct entry_record *record);

#endif
