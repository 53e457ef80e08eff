/* Detects time that the boot clock has missed because the whole machine was paused.
 *
 * A hypervisor that pauses a virtual machine stops its clocks, including CLOCK_BOOTTIME, so no time appears to have
 * passed when the machine resumes. The CPU's time stamp counter keeps running. This module compares the progress of
 * both since a *mark*, a moment at which they were read together:
 *
 *    counter     ===|==========================>
 *    boot clock  ===|=====     paused     =====>   the difference was missed and is added to later readings
 *                  mark
 *
 * A new mark is set ten times per second, so that errors in the counter's measured rate and small NTP corrections of
 * the boot clock do not accumulate. A permanent change of the rate, as after migration to another host, is adopted once
 * two consecutive intervals agree.
 *
 * Two kinds of pause are not detected:
 * - a pause shorter than PAUSE_UNSEEN_US plus 1/256 of an interval, which amounts to less than 1 % of any period
 * - a pause during which the counter also stopped
 *
 * The functions are pure. clock.c reads the clocks. */
#ifndef LAPSE_BASE_PAUSE_H
#define LAPSE_BASE_PAUSE_H

#include <stdbool.h>
#include <stdint.h>

#define PAUSE_UNSEEN_US 200

/* A reading of both clocks. `count` is always read first, so that preemption between the reads does not appear as a
 * pause. */
struct pause_reading {
    uint64_t count;
    int64_t boot_us;
};

struct pause_mark {
    struct pause_reading at;
    int64_t missed_us;   /* Total time that the boot clock had missed at this reading. It never decreases. */
    double us_per_count; /* Calibrated rate of the counter, or 0 if it is not known yet. */
    double measured;     /* Rate measured in the last interval alone, or 0 if it is unknown. */
};

/* Returns the time that the boot clock has missed since the reference reading `mark`, or 0 if that time is too small to
 * measure. */
int64_t pause_since_us(const struct pause_mark *mark, struct pause_reading now);
/* Returns true if a new reference reading is due, because the interval since `mark` has elapsed or a pause was
 * detected. */
bool pause_mark_is_old(const struct pause_mark *mark, struct pause_reading now);
struct pause_mark pause_mark_next(const struct pause_mark *mark, struct pause_reading now);
/* Returns true if the counter has decreased, because it was reset or differs between CPUs. The counter must then no
 * longer be used. */
bool pause_counter_went_back(const struct pause_mark *mark, struct pause_reading now);

#endif
