/* Writes messages as JSON text without building a tree, for output that is written or compared millions of times. It
 * accepts only the canonical encoding that Lapse writes. */
#ifndef LAPSE_PROTO_API_JSON_TEXT_H
#define LAPSE_PROTO_API_JSON_TEXT_H

#include "proto/api/schema_index.h"

/* Appends the same text that json_write.c would produce. Returns false and leaves `out` unchanged if the buffer is full
 * or the encoding is not canonical, because a field is unknown, out of order or has its default value. */
bool json_text_put(const struct schema_message *message, struct slice bytes, struct buf *out);

#endif
