/* Reads and writes the line of a record without a tree of JSON, since exports have millions of them.
 *
 * Reads exactly the bytes that audit_record_write writes. So the readable form matches the event, and this build
 * knows all of it. audit_line_parse takes all other lines, and reports faults. */
#ifndef LAPSE_CLIENT_LIB_TEXT_AUDIT_RECORD_H
#define LAPSE_CLIENT_LIB_TEXT_AUDIT_RECORD_H

#include "base/bytes.h"
#include "client/rpc.h"

/* Appends the line without its end. INVALID_ARGUMENT: the event's bytes are invalid; RESOURCE_EXHAUSTED: the buffer is
 * full. Then `out` has a fragment: drop it. */
lapse_result audit_record_write(const struct lapse_audit_record *record, struct buf *out) LAPSE_MUST_USE;

struct audit_record_reader {
    struct buf bytes, text;
};

void audit_record_reader_init(struct audit_record_reader *reader);
void audit_record_reader_free(struct audit_record_reader *reader);
/* Fills `record`, borrowed until the next call. Returns false for any other line; `record` is unchanged then. */
bool audit_record_read(struct audit_record_reader *reader, struct slice line, struct lapse_audit_record *record);

#endif
