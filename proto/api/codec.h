/* Encodes and decodes nanopb messages, and adds the validation that the generated code lacks. */
#ifndef LAPSE_PROTO_API_CODEC_H
#define LAPSE_PROTO_API_CODEC_H

#include <pb_decode.h>

#include "base/bytes.h"

/* Decodes exactly one message. All of its strings must be UTF-8 without control characters other than tab and newline.
 * After INVALID_ARGUMENT, the contents of `message` are unspecified. `type` must be the descriptor of `message`, as in
 * proto_decode(lapse_v1_GetRequest_fields, bytes, &request, error). The message need not be initialized unless it has
 * callbacks. */
#define proto_decode(type, bytes, message, error) proto_decode_as((type), #type, (bytes), (message), 0, (error))

/* Works like proto_decode() for a message that is already zeroed. It is faster because it does not clear a large
 * message again; all proto3 defaults are zero. */
#define proto_decode_zeroed(type, bytes, message, error)                                                               \
    proto_decode_as((type), #type, (bytes), (message), PB_DECODE_NOINIT, (error))

/* Implements the two macros above. `name` is the C name of `type`, which is used to look up field names for error
 * messages (decode_fault.h). */
lapse_result proto_decode_as(const pb_msgdesc_t *type, const char *name, struct slice bytes, void *message,
                             unsigned flags, struct lapse_error *error) LAPSE_MUST_USE;

/* Appends an encoded message. Returns RESOURCE_EXHAUSTED if the buffer is full, and then leaves `out` unchanged. */
lapse_result proto_encode(const pb_msgdesc_t *type, const void *message, struct buf *out) LAPSE_MUST_USE;

#endif
