/* Pure functions for the file names of a data directory and for encoding its messages (proto/lapse/disk/v1/log.proto)
 * into frames. */
#ifndef LAPSE_RAFT_LOG_LOG_FORMAT_H
#define LAPSE_RAFT_LOG_LOG_FORMAT_H

#include "base/check.h"
#include "raft/log/log.h"
#include "raft/log/log_frame.h"
#include "raft/log_codecs.h"

#define LOG_FORMAT_VERSION 2u

/* Size of a file name: two numbers of 20 digits, a suffix and a NUL. */
#define LOG_NAME_SIZE 64

#define NAME_IDENTITY "identity"
#define NAME_IDENTITY_TMP "identity.tmp"
#define NAME_FORMAT_TMP "format.tmp" /* Renamed to `identity` as the last step of log_format. */
#define NAME_UNSYNCED_WATERMARK "mark"
#define NAME_NEXT_TMP "next.tmp" /* A segment that is being created. */
#define NAME_SAVING_TMP "saving.tmp"
#define NAME_RECEIVING_TMP "receiving.tmp"
#define NAME_RESERVE_TMP "reserve.tmp"
#define NAME_BACKUP_TMP "backup.tmp"

void segment_name(uint64_t first, char name[LOG_NAME_SIZE]);
void snapshot_name(uint64_t index, uint64_t term, char name[LOG_NAME_SIZE]);
bool segment_name_parse(const char *name, uint64_t *first);
bool snapshot_name_parse(const char *name, uint64_t *index, uint64_t *term);

/* A multi-step change that recovery must complete after a crash. See log_watermark.c. */
enum log_intent { INTENT_NONE, INTENT_TRUNCATE, INTENT_INSTALL };

/* Encodes a frame's body with a codec from raft/log/codecs.ini: BODY_ENCODE(&out, disk_vote, &vote). It cannot fail,
 * because frame buffers are sized for the largest frame. */
#define BODY_ENCODE(out, codec, value)                                                                                 \
    do {                                                                                                               \
        struct wire_writer wire = wire_writer(out);                                                                    \
        codec##_write(&wire, value);                                                                                   \
        CHECK(!wire.failed);                                                                                           \
    } while (0)
/* Decodes a frame's body, from which slices are borrowed. Returns false, with `value` unspecified, if the body is
 * malformed or has another version. */
#define BODY_DECODE(body, codec, value) (memset((value), 0, sizeof *(value)), codec##_read(body, value))

void identity_encode(struct buf *out, const struct log_identity *identity);
bool identity_decode(struct slice body, struct log_identity *identity);
void snapshot_meta_encode(struct buf *out, const struct snapshot_meta *meta);
/* `meta->configuration` receives a new blob that the caller owns, or NULL if the configuration is empty. */
bool snapshot_meta_decode(struct slice body, struct snapshot_meta *meta);

/* Returns FAILED_PRECONDITION if `body`, a verified Identity or SnapshotMeta, has an older format version.
 * `what` names the directory or file in the message. */
lapse_result log_reject_old_format(struct slice body, const char *what, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns DATA_LOSS, with a message that names the file, the offset and what is wrong. */
lapse_result log_fault(struct lapse_error *error, const char *name, uint64_t offset, const char *what);
/* Returns DATA_LOSS for a fault in the node's own data, with the remedy appended to the message. */
lapse_result log_fault_of_node(struct lapse_error *error, const struct lapse_error *fault);
/* Combines log_fault and log_fault_of_node. */
lapse_result log_corrupt(struct lapse_error *error, const char *name, uint64_t offset, const char *format, ...)
    LAPSE_PRINTF(4, 5);

#endif
