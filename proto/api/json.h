/* Converts lapse.v1 messages to and from JSON, using the embedded descriptors. There is no code for individual
 * messages, so the JSON names always match the .proto files.
 *
 * The format is protobuf's JSON mapping (https://protobuf.dev/programming-guides/json/), which the protobuf libraries
 * support. The output uses the field names of the .proto files and omits unset fields. It has full names for enum
 * values, base64 for bytes, and strings for 64-bit numbers.
 *
 * The parser accepts field names as in the .proto files or in lowerCamelCase, integers as strings or numbers in any
 * notation, enums as names or numbers, and base64 in both alphabets, with or without padding. null means that a field
 * is absent. It rejects:
 * - an unknown or repeated field, which the error names;
 * - a value of the wrong type;
 * - a number that is out of range or not whole;
 * - two members of one `oneof`.
 *
 * This is a separate library, so that liblapse does not depend on JSON. All functions are thread-safe. */
#ifndef LAPSE_PROTO_API_JSON_H
#define LAPSE_PROTO_API_JSON_H

#include <jansson.h>

#include "base/bytes.h"

/* Maximum nesting depth of messages, for both reading and writing. */
#define JSON_DEPTH_MAX 16u

/* --- From a message to JSON --------------------------------------------------------------------------------------- */

/* Returns a new JSON object for an encoded message of the type `name`, such as "lapse.v1.Event". Returns NULL if the
 * bytes are not such a message. Unknown fields are skipped. If `newer` is not NULL, it is set to whether the message
 * had fields or enum values that are unknown to this build. */
json_t *json_value_of_message(const char *name, struct slice bytes, bool *newer);

/* Appends a message as JSON text. Returns INVALID_ARGUMENT if the bytes are not such a message. Returns
 * RESOURCE_EXHAUSTED if the buffer is full; `out` then holds a fragment that the caller must discard. */
lapse_result json_of_message(const char *name, struct slice bytes, struct buf *out) LAPSE_MUST_USE;

/* Appends a quoted and escaped JSON string. Invalid UTF-8 is replaced with U+FFFD. */
lapse_result json_of_text(struct slice text, struct buf *out) LAPSE_MUST_USE;
/* Appends a JSON value as text, and releases the value. Returns INVALID_ARGUMENT if `value` is NULL, which jansson
 * returns on failure, or RESOURCE_EXHAUSTED if the buffer is full. */
lapse_result json_of_value(json_t *value, struct buf *out) LAPSE_MUST_USE;

/* --- From JSON to a message --------------------------------------------------------------------------------------- */

/* Parses `text` as a message of the type `name`, and appends its canonical encoding. Returns INVALID_ARGUMENT for
 * invalid input, or RESOURCE_EXHAUSTED if the buffer is full or `text` is longer than LIMIT_JSON_IN. After an error,
 * `out` may hold a fragment that the caller must discard. */
lapse_result json_to_message(const char *name, struct slice text, struct buf *out,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Works like json_to_message() for parsed JSON that Lapse has written. It accepts only padded standard base64, and no
 * number that jansson has read as a real. */
lapse_result json_value_to_message(const char *name, const json_t *value, struct buf *out,
                                   struct lapse_error *error) LAPSE_MUST_USE;

#endif
