/* Reads and writes the line of a record without building a JSON tree, because an export has millions of records.
 *
 * The reader accepts only the exact bytes that audit_record_write produces. That proves that the readable form matches
 * the event, and that this build knows all its fields. audit_line_parse handles all other lines, and reports errors. */
#ifndef LAPSE_CLIENT_LIB_TEXT_AUDIT_RECORD_H
#define LAPSE_CLIENT_LIB_TEXT_AUDIT_RECORD_H

#include "base/bytes.h"
#include "client/rpc.h"

/* Appends the line without a newline. Returns INVALID_ARGUMENT if the encoded event is invalid, and RESOURCE_EXHAUSTED
 * if the buffer is full. After an error, `out` contains a fragment that the caller must discard. */
lapse_result audit_record_write(const struct lapse_audit_record *record, struct buf *out) LAPSE_MUST_USE;

struct audit_record_reader {
    struct buf bytes, text;
};

void audit_record_reader_init(struct audit_record_reader *reader);
void audit_record_reader_free(struct audit_record_reader *reader);
/* Parses a record's line into `record`, which is valid until the next call. Returns false and leaves `record` unchanged
 * for any other line. */
bool audit_record_read(struct audit_record_reader *reader, struct slice line, struct lapse_audit_record *record);

#endif
