/* Explains why a message of the API could not be decoded. nanopb reports only "string overflow", but users need the
 * name of the field. */
#ifndef LAPSE_PROTO_API_DECODE_FAULT_H
#define LAPSE_PROTO_API_DECODE_FAULT_H

#include <pb.h>

#include "base/bytes.h"

/* Returns INVALID_ARGUMENT with a message about the first field that has too many bytes or elements, or is not valid
 * text. An example is "justification has 1025 bytes; shorten it to at most 1024". `name` is the C name of `type`, such
 * as "lapse_v1_RequestRequest_fields". If no such field is found, the message includes `otherwise`. */
lapse_result decode_fault(const pb_msgdesc_t *type, const char *name, struct slice bytes, const char *otherwise,
                          struct lapse_error *error) LAPSE_MUST_USE;

#endif
