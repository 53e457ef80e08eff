/* The timeouts after which an enforcement point tries another node, and its reconnect delay. It performs no I/O.
 *
 * A node that is partitioned from the others is reachable, but admits no points and renews no leases. A point therefore
 * leaves it before its lease expires. Between distant regions, however, an admission needs several round trips and can
 * take longer than a short lease. If the timeout is too short, no admission ever completes, and a brief gap in renewals
 * causes a longer reconnect. All times are in microseconds. */
#ifndef LAPSE_CLIENT_LIB_GUARD_GUARD_TIMEOUTS_H
#define LAPSE_CLIENT_LIB_GUARD_GUARD_TIMEOUTS_H

#include <stdint.h>

#include "base/minmax.h"

/* Maximum time to wait for a node to accept the registration, unless the lease is longer. It is no longer than the
 * default lease, because the node may be unusable. */
#define GUARD_TIMEOUT_US_MAX (3 * 1000000ll)

/* Initialize it with zeros. */
struct guard_timeouts {
    uint32_t given_up; /* Number of consecutive registrations that timed out. */
    int64_t took_us;   /* How long the last successful registration took. */
};

/* Returns how long to wait for a node to accept the registration, measured from the opening of the stream. */
static inline int64_t guard_admission_timeout_us(const struct guard_timeouts *timeouts, int64_t lease_us)
{
    int64_t wait_us = lease_us > 2 * timeouts->took_us ? lease_us : 2 * timeouts->took_us;
    for (uint32_t i = 0; i < timeouts->given_up && wait_us < GUARD_TIMEOUT_US_MAX; i++)
        wait_us *= 2;
    wait_us = wait_us < GUARD_TIMEOUT_US_MAX ? wait_us : GUARD_TIMEOUT_US_MAX;
    return wait_us > lease_us ? wait_us : lease_us;
}

/* Returns the renewal timeout, measured from the admission or from the latest ping that renewed the lease. It is capped
 * at the lease, because the last admission may have waited for a leader election. */
static inline int64_t guard_renewal_timeout_us(const struct guard_timeouts *timeouts, int64_t lease_us)
{
    int64_t wait_us = timeouts->took_us < lease_us ? timeouts->took_us : lease_us;
    return wait_us > lease_us * 2 / 3 ? wait_us : lease_us * 2 / 3;
}

/* Returns the delay between the loss of a stream and the reconnect. All points of a node lose their streams together,
 * and spread their reconnects over the `window_us` that the node has announced
 * (docs/design/network.md#reconnecting-after-a-node-failure).
 *
 * A point pings three times per lease, so at least two thirds of the lease remain. Points with less time left reconnect
 * first. `random` determines one sixteenth of the delay, because points may have pinged simultaneously. The point
 * reserves time for its admission: a third of a short lease, a fifth of a long lease, or twice the duration of the last
 * admission. If less than two thirds remain, the point has detected the failure late and independently of the others,
 * so it does not wait. */
static inline int64_t guard_reconnect_delay_us(const struct guard_timeouts *timeouts, int64_t lease_us, int64_t left_us,
                                               int64_t window_us, uint8_t random)
{
    int64_t third_us = lease_us / 3, part_us = max_i64(min_i64(third_us, GUARD_TIMEOUT_US_MAX), lease_us / 5);
    int64_t kept_us = max_i64(part_us, 2 * timeouts->took_us);
    if (left_us < 2 * third_us || left_us < kept_us)
        return 0;
    int64_t rank = min_i64(255 * (left_us - 2 * third_us) / third_us, 255);
    return min_i64(min_i64(window_us, lease_us - kept_us) * (15 * rank + random) / (16 * 255), left_us - kept_us);
}

#endif
