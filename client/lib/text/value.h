/* Parses and formats durations, times and hex for people. Pure. */
#ifndef LAPSE_CLIENT_LIB_TEXT_VALUE_H
#define LAPSE_CLIENT_LIB_TEXT_VALUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Parses "30s", "15m", "8h", "2d", "1w" or "250ms", or several in falling order: "1h30m". Positive, at most ten
 * years. */
bool value_parse_duration(const char *text, int64_t *ms);
/* Parses RFC 3339 ("2026-01-31T18:00:00Z", "2026-01-31T18:00:00.5+01:00"), also as printed by value_format_time, to
 * milliseconds since 1970. Or a relative time, "15m", with or without `sign`: '+' for the future, '-' for the past. It
 * becomes a negative number, which the cluster counts from its own clock, since this machine's may be wrong. */
bool value_parse_time(const char *text, char sign, int64_t *time_ms);
/* Parses exactly `size` bytes in hex; colons between bytes are allowed. */
bool value_parse_hex(const char *text, uint8_t *bytes, size_t size);

/* All times are printed in RFC 3339 with their zone, and can be entered again as printed. */
#define VALUE_TIME_SIZE 40
/* Writes "2026-01-31T19:00:00.123+01:00" in local time, or "Z" for UTC; "-" for 0. Returns `out`. */
const char *value_format_moment(int64_t unix_ms, bool utc, char out[VALUE_TIME_SIZE]);
/* Writes local time to the second, and its distance: "2026-01-31T19:00:00+01:00 (in 14m)", "... (3s ago)"; "-" for
 * 0. */
void value_format_time(int64_t unix_ms, int64_t now_ms, char *out, size_t size);

#endif
