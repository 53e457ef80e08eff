/* A lock-free histogram of durations. Any thread may update or read it, and an update costs a few nanoseconds.
 *
 * All histograms have the same bucket bounds, so that they can be compared and summed: 1, 2 and 5 times each power of
 * ten from 1 microsecond to 100 seconds. A zeroed histogram is empty. */
#ifndef LAPSE_BASE_HISTOGRAM_H
#define LAPSE_BASE_HISTOGRAM_H

#include <stdatomic.h>
#include <stdint.h>

#define HISTOGRAM_BOUNDS 25u

struct histogram {
    /* The counts are not cumulative. The last bucket counts durations above the highest bound. */
    _Atomic(uint64_t) buckets[HISTOGRAM_BOUNDS + 1];
    _Atomic(uint64_t) sum_us;
};

extern const uint32_t histogram_bounds_us[HISTOGRAM_BOUNDS];

/* Records a duration. A negative duration counts as 0, because the clocks of two machines may disagree. */
void histogram_add(struct histogram *histogram, int64_t took_us);

#endif
