/* Parses and serializes JSON without changing any number. jansson alone would round fractions, and reject or round
 * integers that do not fit in 64 bits.
 *
 * An integer that fits in 64 bits is an ordinary jansson integer. Any other number is stored as a string that consists
 * of the byte 0xFF and the number's original characters. That byte is invalid in UTF-8, so no input can imitate such a
 * string, and every check for a valid string rejects it. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_JSON_EXACT_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_JSON_EXACT_H

#include <jansson.h>

#include "base/bytes.h"

/* Works like json_loadb. */
json_t *json_exact_parse(struct slice text, size_t flags, json_error_t *fault);
/* Appends `value` without whitespace, so it is a single line. Returns false if it does not fit, in which case `out`
 * holds part of it. */
bool json_exact_write(const json_t *value, struct buf *out);
/* Returns true if `value` is a number that equals `number`, such as 7 or 7.0. Accepts NULL. */
bool json_exact_equals(const json_t *value, json_int_t number);
/* Returns true for a JSON string. json_is_string is also true for a stored number. */
bool json_exact_is_string(const json_t *value);

#endif
