#include "base/slew.h"

#include "base/minmax.h"

/* A difference of one part in this many is kept. NTP corrects a frequency by at most half as much. */
#define KEPT_PARTS 1000
/* The error of two differences between readings that are truncated to microseconds. */
#define ROUNDING_US 2
/* The kernel changes the rate by at most a tenth, so a larger difference within one interval is not extrapolated. */
#define RATE_MAX 0.125

struct slew_mark slew_mark_next(const struct slew_mark *mark, struct slew_reading now)
{
    const int64_t raw_us = now.raw_us - mark->at.raw_us, slewed_us = now.monotonic_us - mark->at.monotonic_us;
    const int64_t kept_us = raw_us / KEPT_PARTS + mark->at.took_us + now.took_us + ROUNDING_US;
    const int64_t lag_us = raw_us - slewed_us;
    const int64_t excess_us = lag_us - max_i64(-kept_us, min_i64(lag_us, kept_us));
    const double rate = slewed_us > 0 ? (double)excess_us / (double)slewed_us : 0;
    const int64_t returned_us = slew_correct_us(mark, mark->at.boot_us + SLEW_INTERVAL_US);
    return (struct slew_mark){.at = now,
                              .correction_us = max_i64(mark->correction_us + excess_us, returned_us - now.boot_us),
                              .rate = rate < -RATE_MAX || rate > RATE_MAX ? 0 : rate};
}
