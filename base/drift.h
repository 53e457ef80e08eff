/* Durations between two machines' clocks, each of which may be wrong by 1 % (docs/decisions/0010-enforcement-leases.md). */
#ifndef LAPSE_BASE_DRIFT_H
#define LAPSE_BASE_DRIFT_H

#include <stdint.h>

/* Returns how much time has passed on any other clock, at most, when `us` have passed on one. So it is also how long to
 * wait until `us` have passed on any other. */
static inline int64_t drift_most_us(int64_t us)
{
    return us + us / 48 + 1;
}

/* Returns how much time has surely passed on any other clock when `us` have passed on one. */
static inline int64_t drift_least_us(int64_t us)
{
    return us - us / 48;
}

#endif
