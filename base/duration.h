/* Formats durations and expiry times for display. */
#ifndef LAPSE_BASE_DURATION_H
#define LAPSE_BASE_DURATION_H

#include <stddef.h>
#include <stdint.h>

/* Formats a duration with at most two units: "2h05m", "14m", "1m20s", "32s" or "450ms". */
void duration_format(int64_t ms, char *out, size_t size);

#define DURATION_END_SIZE 32
/* Formats the local time `ms` from now, such as "14:31 UTC", for messages that may be read later. The date is included
 * if the time is at least a day away. Any thread may call this function. */
void duration_format_end(int64_t ms, char out[DURATION_END_SIZE]);

#endif
