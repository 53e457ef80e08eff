/* Reads the integers of protobuf's JSON mapping exactly. The mapping allows a fraction and an exponent, as in 9e5 or
 * "900000.0", and numbers up to 2^64 - 1, all of which jansson would round or reject. Thread-safe. */
#ifndef LAPSE_PROTO_API_JSON_NUMBER_H
#define LAPSE_PROTO_API_JSON_NUMBER_H

#include "base/bytes.h"

/* The start of a string that json_number_quote has created. It is the noncharacter U+FFFF. */
#define JSON_NUMBER_MARK "\xEF\xBF\xBF"

struct json_integer {
    bool is_negative; /* False for -0. */
    uint64_t magnitude;
};

/* Parses a number in JSON's notation, in which leading zeros are allowed too. Returns false if `text` is malformed, or
 * if the number is not whole or its magnitude exceeds 64 bits. */
bool json_number_parse(struct slice text, struct json_integer *integer);

/* Copies `json` to `out`, and converts each whole number that jansson cannot read exactly into a string that starts
 * with JSON_NUMBER_MARK. Returns false and leaves `out` empty if there is no such number. The caller frees `out`. */
bool json_number_quote(struct slice json, struct buf *out);

#endif
