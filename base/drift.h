/* Converts durations between the clocks of two machines, each of which may drift by 1 %
 * (docs/design/time.md#clock-assumptions). */
#ifndef LAPSE_BASE_DRIFT_H
#define LAPSE_BASE_DRIFT_H

#include <stdint.h>

/* Returns the maximum time that can elapse on any other clock while `us` elapse on this one. This is also how long to
 * wait to be certain that `us` have elapsed on any other clock. */
static inline int64_t drift_most_us(int64_t us)
{
    return us + us / 48 + 1;
}

/* Returns the minimum time that elapses on any other clock while `us` elapse on this one. */
static inline int64_t drift_least_us(int64_t us)
{
    return us - us / 48;
}

#endif
