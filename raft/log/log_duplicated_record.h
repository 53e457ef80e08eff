/* A small value that a crash can neither lose nor roll back. The Raft vote and the watermark (the last acknowledged
 * index) are each stored in such a record.
 *
 * The value and a sequence number are stored in two files, NAME-0 and NAME-1. A new value is written and synced to copy
 * 0, then to copy 1, and only then acknowledged. After a crash, the sequence numbers therefore show one of these
 * states:
 *
 *   copy 0   copy 1   cause                                             value
 *   n        n        no write was in progress                          n
 *   n + 1    n        crash between the copies; not acknowledged yet    n + 1 (either is correct)
 *   bad      n        copy 0 was being written, or is damaged           n, the last acknowledged value
 *   n        bad      copy 1 was being written, or is damaged           n, acknowledged or about to be
 *   other             both are damaged, or the disk lost a write        corruption
 *
 * Two slots that are written alternately would need only one sync. However, damage to the newer slot would be
 * indistinguishable from a torn write, and falling back to the older slot would lose a vote, so the node could vote
 * twice in one term. With two copies, the intact one always holds the latest acknowledged value. The second sync is
 * affordable because votes are rare.
 *
 * A repair overwrites only the invalid or outdated copy, with the value and sequence number of the other. */
#ifndef LAPSE_RAFT_LOG_LOG_DUPLICATED_RECORD_H
#define LAPSE_RAFT_LOG_LOG_DUPLICATED_RECORD_H

#include "raft/log/disk.h"
#include "raft/log/log_frame.h"

/* Size of one copy, which is one sector. Most disks write a sector atomically, but this code does not rely on that. */
#define DUPLICATED_RECORD_SIZE 512u
#define DUPLICATED_RECORD_VALUE_MAX 256u

struct duplicated_record {
    const char *name; /* "vote" or "mark". */
    struct disk *disk;
    struct disk_file *copies[2];
    uint64_t sequence;
    int stale; /* The copy to repair, or -1. */
    uint8_t value[DUPLICATED_RECORD_VALUE_MAX];
    size_t value_len;
};

/* Creates and syncs both files with an initial value. Their names are durable after sync_directory. */
lapse_result duplicated_record_create(struct duplicated_record *record, struct disk *disk, const char *name,
                                      struct slice value, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the value without writing anything. Returns DATA_LOSS if both copies are invalid, or if they contradict each
 * other. */
lapse_result duplicated_record_open(struct duplicated_record *record, struct disk *disk, const char *name,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* Restores the stale copy, if any. Must be called before the first duplicated_record_write. */
lapse_result duplicated_record_repair(struct duplicated_record *record, struct lapse_error *error) LAPSE_MUST_USE;
/* Writes and syncs `value` to both copies. The record must not be used after a failure. */
lapse_result duplicated_record_write(struct duplicated_record *record, struct slice value,
                                     struct lapse_error *error) LAPSE_MUST_USE;
static inline struct slice duplicated_record_value(const struct duplicated_record *record)
{
    return slice_of(record->value, record->value_len);
}
/* Accepts a zeroed struct. */
void duplicated_record_close(struct duplicated_record *record);

#endif
