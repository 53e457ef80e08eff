/* Rewrites a caller's message in the canonical encoding, which is the only one that the store's decoders accept.
 *
 * Protobuf libraries may write fields in any order, write default values, and leave lists unpacked. If a singular field
 * occurs twice, the last value applies, and two messages are merged. */
#ifndef LAPSE_PROTO_API_NORMALIZE_H
#define LAPSE_PROTO_API_NORMALIZE_H

#include "proto/api/schema_index.h"

enum normalize_mode {
    /* Omits unknown fields. */
    NORMALIZE_LENIENT,
    /* Rejects all input that a decoder could skip: unknown fields, unknown enum values, and strings with a NUL. */
    NORMALIZE_STRICT,
};

/* Initializes `out` with the canonical encoding of `bytes`. The caller frees `out`, also after an error. An empty
 * message inside a nested message is omitted unless it is in a list or a oneof, because the store treats it as absent.
 * Returns INVALID_ARGUMENT for malformed or rejected input. Thread-safe. */
lapse_result proto_normalize(const struct schema_message *message, struct slice bytes, enum normalize_mode mode,
                             struct buf *out, struct lapse_error *error) LAPSE_MUST_USE;

#endif
