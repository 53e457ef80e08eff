/* The names and messages of a data directory (proto/lapse/disk/v1/log.proto), and how they are put into frames. Pure.
 */
#ifndef LAPSE_RAFT_LOG_LOG_FORMAT_H
#define LAPSE_RAFT_LOG_LOG_FORMAT_H

#include "base/check.h"
#include "raft/log/log.h"
#include "raft/log/log_frame.h"
#include "raft/log_codecs.h"

#define LOG_FORMAT_VERSION 2u
#define LOG_FORMAT_VERSION_PREVIEW 1u /* releases 0.1 to 0.4 */

/* A file's name with its NUL: two numbers of 20 digits and a suffix. */
#define LOG_NAME_SIZE 64

#define NAME_IDENTITY "identity"
#define NAME_IDENTITY_TMP "identity.tmp"
#define NAME_FORMAT_TMP "format.tmp" /* becomes `identity` as the last step of log_format */
#define NAME_UNSYNCED_WATERMARK "mark"
#define NAME_NEXT_TMP "next.tmp" /* a segment being made */
#define NAME_SAVING_TMP "saving.tmp"
#define NAME_RECEIVING_TMP "receiving.tmp"
#define NAME_RESERVE_TMP "reserve.tmp"
#define NAME_BACKUP_TMP "backup.tmp"

void segment_name(uint64_t first, char name[LOG_NAME_SIZE]);
void snapshot_name(uint64_t index, uint64_t term, char name[LOG_NAME_SIZE]);
bool segment_name_parse(const char *name, uint64_t *first);
bool snapshot_name_parse(const char *name, uint64_t *index, uint64_t *term);
bool name_is_temporary(const char *name);

/* What a crash must not make us forget about the log as a whole. See log_watermark.c. */
enum intent { INTENT_NONE, INTENT_TRUNCATE, INTENT_INSTALL };

/* The body of a frame, by the codecs of raft/log/codecs.ini: BODY_ENCODE(&out, disk_vote, &vote). The buffers frames
 * are built in are sized for the largest one. */
#define BODY_ENCODE(out, codec, value)                                                                                 \
    do {                                                                                                               \
        struct wire_writer wire = wire_writer(out);                                                                    \
        codec##_write(&wire, value);                                                                                   \
        CHECK(!wire.failed);                                                                                           \
    } while (0)
/* False (`value` unspecified) when it is malformed or of another version. Slices borrow from `body`. */
#define BODY_DECODE(body, codec, value) (memset((value), 0, sizeof *(value)), codec##_read(body, value))

void identity_encode(struct buf *out, const struct log_identity *identity);
bool identity_decode(struct slice body, struct log_identity *identity);
void snapshot_meta_encode(struct buf *out, const struct snapshot_meta *meta);
/* `meta->configuration` is a new blob that the caller owns; NULL when empty. */
bool snapshot_meta_decode(struct slice body, struct snapshot_meta *meta);

/* Returns FAILED_PRECONDITION if `body`, a verified Identity or SnapshotMeta, was written by a preview release. `what`
 * names the directory or file in the message. */
lapse_result log_reject_preview(struct slice body, const char *what, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns DATA_LOSS, with a message that names the file, the offset and what is wrong. */
lapse_result log_fault(struct lapse_error *error, const char *name, uint64_t offset, const char *what);
/* The same for a fault in a node's own data: adds the remedy to the message. */
lapse_result log_fault_of_node(struct lapse_error *error, const struct lapse_error *fault);
/* log_fault and log_fault_of_node in one call. */
lapse_result log_corrupt(struct lapse_error *error, const char *name, uint64_t offset, const char *format, ...)
    LAPSE_PRINTF(4, 5);

#endif
