/* Parses hexadecimal values and formats times. */
#ifndef LAPSE_CLIENT_LIB_TEXT_VALUE_H
#define LAPSE_CLIENT_LIB_TEXT_VALUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Parses exactly `size` bytes in hex; colons between bytes are allowed. */
bool value_parse_hex(const char *text, uint8_t *bytes, size_t size);

/* All times are printed in RFC 3339 with their zone, and can be entered again as printed. */
#define VALUE_TIME_SIZE 40
/* Writes the local time as "2026-01-31T19:00:00.123+01:00", or UTC with "Z", or "-" for 0. Returns `out`. */
const char *value_format_moment(int64_t unix_ms, bool utc, char out[VALUE_TIME_SIZE]);
/* Writes the local time in seconds, with its distance from `now_ms`: "2026-01-31T19:00:00+01:00 (in 14m)" or "... (3s
 * ago)". Writes "-" for 0. */
void value_format_time(int64_t unix_ms, int64_t now_ms, char *out, size_t size);

#endif
