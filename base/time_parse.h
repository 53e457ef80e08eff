/* Parses the durations and times of command lines and policy files. */
#ifndef LAPSE_BASE_TIME_PARSE_H
#define LAPSE_BASE_TIME_PARSE_H

#include <stdbool.h>
#include <stdint.h>

/* Parses "30s", "15m", "8h", "2d", "1w" or "250ms", or several units in descending order: "1h30m". The duration must be
 * positive and at most ten years. */
bool time_parse_duration(const char *text, int64_t *ms);
/* Parses RFC 3339 ("2026-01-31T18:00:00Z", "2026-01-31T18:00:00.5+01:00") to Unix milliseconds. It also parses a
 * relative time such as "15m", optionally preceded by `sign` ('+' for the future, '-' for the past). A relative time
 * yields a negative number, which the cluster resolves with its own clock, because the local clock may be wrong. */
bool time_parse_moment(const char *text, char sign, int64_t *time_ms);

#endif
