/* How long an enforcement point waits for a node before it tries another one. It performs no I/O.
 *
 * A node can be alive and yet be of no use: cut off from the others, it admits nobody and makes no promises. So a point
 * leaves it while a part of its lease is left. But between far regions an admission takes several round trips, and more
 * than a short lease: who leaves too soon is admitted nowhere, and who leaves for a moment without promises has to wait
 * for longer than that moment. Times are microseconds. */
#ifndef LAPSE_CLIENT_LIB_GUARD_GUARD_PATIENCE_H
#define LAPSE_CLIENT_LIB_GUARD_GUARD_PATIENCE_H

#include <stdint.h>

#include "base/minmax.h"

/* For an admission, if the lease isn't longer: no more than with the usual lease, since the node may be useless. */
#define GUARD_PATIENCE_US_MAX (3 * 1000000ll)

/* Zero at first. */
struct guard_patience {
    uint32_t given_up; /* admissions in a row */
    int64_t took_us;   /* the last admission */
};

/* From the opening of a stream on. */
static inline int64_t guard_patience_admission_us(const struct guard_patience *patience, int64_t lease_us)
{
    int64_t wait_us = lease_us > 2 * patience->took_us ? lease_us : 2 * patience->took_us;
    for (uint32_t i = 0; i < patience->given_up && wait_us < GUARD_PATIENCE_US_MAX; i++)
        wait_us *= 2;
    wait_us = wait_us < GUARD_PATIENCE_US_MAX ? wait_us : GUARD_PATIENCE_US_MAX;
    return wait_us > lease_us ? wait_us : lease_us;
}

/* From the admission, or the newest ping that brought a promise, on. At most the lease: the last admission may have had
 * to wait for a new leader. */
static inline int64_t guard_patience_promise_us(const struct guard_patience *patience, int64_t lease_us)
{
    int64_t wait_us = patience->took_us < lease_us ? patience->took_us : lease_us;
    return wait_us > lease_us * 2 / 3 ? wait_us : lease_us * 2 / 3;
}

/* From the loss of a stream until the point connects again. All points of a node lose theirs at once, and share the
 * `window_us` that the node has told (docs/design/network.md#reconnecting-after-a-node-failure). A point pings three
 * times in a lease, so between two thirds and all of it is left: the less, the sooner its turn. A sixteenth is up to
 * `random`, since points may have pinged in step. For getting in it keeps a third of a short lease, a fifth of a long
 * one, or twice what that took last time. With less than two thirds left it has noticed late, at a moment of its own,
 * and doesn't wait. */
static inline int64_t guard_patience_return_us(const struct guard_patience *patience, int64_t lease_us, int64_t left_us,
                                               int64_t window_us, uint8_t random)
{
    int64_t third_us = lease_us / 3, part_us = max_i64(min_i64(third_us, GUARD_PATIENCE_US_MAX), lease_us / 5);
    int64_t kept_us = max_i64(part_us, 2 * patience->took_us);
    if (left_us < 2 * third_us || left_us < kept_us)
        return 0;
    int64_t rank = min_i64(255 * (left_us - 2 * third_us) / third_us, 255);
    return min_i64(min_i64(window_us, lease_us - kept_us) * (15 * rank + random) / (16 * 255), left_us - kept_us);
}

#endif
