/* Cancels fast slews of the boot clock.
 *
 * A time service corrects an offset by changing the rate of all clocks except CLOCK_MONOTONIC_RAW. chrony changes it by
 * up to 8.3 %, whereas leases and deadlines allow for an error of 1 % (base/drift.h). This module compares
 * CLOCK_MONOTONIC with the raw clock since a *mark*, a moment at which they were read together. Neither of the two
 * counts a suspension of the machine.
 *
 *    raw clock   ===|====================>
 *    boot clock  ===|==================>      the difference beyond 0.1 % is added to later readings
 *                  mark
 *
 * Smaller differences are kept, because they correct the frequency of the hardware. Between two marks, the correction
 * continues at the rate of the previous interval, so that a reading needs only the boot clock and never decreases. Each
 * start or end of a slew leaves an error of about one millisecond.
 *
 * The functions are pure. clock.c reads the clocks. All times are microseconds. */
#ifndef LAPSE_BASE_SLEW_H
#define LAPSE_BASE_SLEW_H

#include <stdbool.h>
#include <stdint.h>

#define SLEW_INTERVAL_US 10000

struct slew_reading {
    int64_t boot_us, monotonic_us, raw_us;
    int64_t took_us; /* Time in which the three clocks were read. */
};

struct slew_mark {
    struct slew_reading at;
    int64_t correction_us; /* Total correction at this reading. It is negative if the boot clock has been too fast. */
    double rate;           /* Change of the correction per microsecond of the boot clock. */
};

/* Returns true if `mark` no longer applies at `boot_us`, so that the caller needs slew_mark_next. */
static inline bool slew_mark_is_old(const struct slew_mark *mark, int64_t boot_us)
{
    return boot_us - mark->at.boot_us >= SLEW_INTERVAL_US;
}

/* Returns the corrected time for a reading of the boot clock at which `mark` is not old. */
static inline int64_t slew_correct_us(const struct slew_mark *mark, int64_t boot_us)
{
    return boot_us + mark->correction_us + (int64_t)((double)(boot_us - mark->at.boot_us) * mark->rate);
}

/* Returns the mark for `now`, at which `mark` must be old. Its corrected time is not below any time from `mark`. */
struct slew_mark slew_mark_next(const struct slew_mark *mark, struct slew_reading now);

#endif
