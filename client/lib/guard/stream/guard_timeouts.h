/* When an enforcement point pings, tries other nodes and reconnects. This module performs no I/O, and its times are in
 * microseconds. docs/design/network.md#surviving-a-network-interruption derives the values. */
#ifndef LAPSE_CLIENT_LIB_GUARD_STREAM_GUARD_TIMEOUTS_H
#define LAPSE_CLIENT_LIB_GUARD_STREAM_GUARD_TIMEOUTS_H

#include <stdint.h>

#include "base/minmax.h"

/* Maximum time to wait for a node to accept the registration, unless the lease is longer. It is no longer than the
 * default lease, because the node may be unusable. */
#define GUARD_TIMEOUT_US_MAX (3 * 1000000ll)

/* The part of a lease that should remain when the next ping is due: a network interruption of 1.5 s, and 2 s for the
 * election and the reconnect that follow it. */
#define GUARD_RESERVE_US 3500000
#define GUARD_PING_INTERVAL_US_MIN 250000
#define GUARD_PING_RETRY_US_MIN 100000
#define GUARD_PROMPT_RETRIES 2u
/* Bounds of the interval between attempts at further nodes. */
#define GUARD_HEDGE_INTERVAL_US_MIN 100000
#define GUARD_HEDGE_INTERVAL_US_MAX 1000000

/* Initialize it with zeros. */
struct guard_timeouts {
    uint32_t given_up;    /* Number of consecutive registrations that timed out. */
    int64_t took_us;      /* How long the last successful registration took. */
    uint32_t slow_starts; /* How often the instance has changed its node before its first pong. */
};

/* Returns the mean interval between pings: a third of a lease, or less if that keeps GUARD_RESERVE_US. */
static inline int64_t guard_ping_interval_us(int64_t lease_us)
{
    return min_i64(lease_us / 3, max_i64(lease_us - GUARD_RESERVE_US, GUARD_PING_INTERVAL_US_MIN));
}

/* Returns the interval between pings while the node refuses renewals. A busy node refuses all its points at the same
 * time. To reduce its load, points with a long remaining lease retry less often. A point without a lease has none to
 * save, and pings at twice its usual rate. Its first `retries` are prompt, because a node often refuses the ping that
 * precedes an activation or an acknowledgement. */
static inline int64_t guard_ping_retry_us(int64_t lease_us, int64_t left_us, uint32_t retries)
{
    if (left_us <= 0 && retries >= GUARD_PROMPT_RETRIES)
        return guard_ping_interval_us(lease_us) / 2;
    return max_i64(left_us / 12, GUARD_PING_RETRY_US_MIN);
}

/* Returns how long to wait for a node to accept the registration, measured from the opening of the stream. */
static inline int64_t guard_admission_timeout_us(const struct guard_timeouts *timeouts, int64_t lease_us)
{
    int64_t wait_us = lease_us > 2 * timeouts->took_us ? lease_us : 2 * timeouts->took_us;
    for (uint32_t i = 0; i < timeouts->given_up && wait_us < GUARD_TIMEOUT_US_MAX; i++)
        wait_us *= 2;
    wait_us = wait_us < GUARD_TIMEOUT_US_MAX ? wait_us : GUARD_TIMEOUT_US_MAX;
    return wait_us > lease_us ? wait_us : lease_us;
}

/* Returns how long a point waits for its next step (a connection, an admission or a renewal) before it also tries other
 * nodes. `left_us` is the lease that remained after the previous step.
 *
 * The point waits for one ping interval and a quarter of the remaining time. The points of a node with a reconnect
 * window of `window_us` wait for up to another half, in the order of `rank` (0 to 255). Without a lease there is no
 * urgency. The last admission's duration is capped, because that admission may have waited for a leader election. */
static inline int64_t guard_hedge_delay_us(const struct guard_timeouts *timeouts, int64_t lease_us, int64_t left_us,
                                           int64_t window_us, uint8_t rank)
{
    if (left_us <= 0)
        return max_i64(min_i64(timeouts->took_us, lease_us), lease_us * 2 / 3);
    left_us = min_i64(left_us, lease_us);
    const int64_t ping_us = min_i64(guard_ping_interval_us(lease_us), left_us / 3), spare_us = left_us - ping_us;
    return max_i64(ping_us + spare_us / 4 + min_i64(window_us, spare_us / 2) * rank / 255,
                   GUARD_PING_INTERVAL_US_MIN + min_i64(timeouts->took_us, lease_us / 3));
}

/* Returns the interval between attempts at further nodes, which leaves time for several of them within the lease. */
static inline int64_t guard_hedge_interval_us(int64_t left_us)
{
    if (left_us <= 0)
        return GUARD_HEDGE_INTERVAL_US_MAX;
    return min_i64(max_i64(left_us / 8, GUARD_HEDGE_INTERVAL_US_MIN), GUARD_HEDGE_INTERVAL_US_MAX);
}

/* Returns the delay between the loss of a stream and the reconnect. All points of a node lose their streams together,
 * and spread their reconnects over the `window_us` that the node has announced
 * (docs/design/network.md#reconnecting-after-a-node-failure).
 *
 * A point pings at least three times per lease, so two thirds of the lease remain. Points with less time left reconnect
 * first. `random` determines one sixteenth of the delay, because points may have pinged simultaneously, and all of it
 * if points ping more often and thus have similar times left. The point
 * reserves time for its admission: a third of a short lease, a fifth of a long lease, or twice the duration of the last
 * admission. If less than two thirds remain, the point has detected the failure late and independently of the others,
 * so it does not wait. */
static inline int64_t guard_reconnect_delay_us(const struct guard_timeouts *timeouts, int64_t lease_us, int64_t left_us,
                                               int64_t window_us, uint8_t random)
{
    int64_t third_us = lease_us / 3, part_us = max_i64(min_i64(third_us, GUARD_TIMEOUT_US_MAX), lease_us / 5);
    int64_t reserved_us = max_i64(part_us, 2 * timeouts->took_us);
    if (left_us < 2 * third_us || left_us < reserved_us)
        return 0;
    int64_t rank =
        guard_ping_interval_us(lease_us) < third_us ? random : min_i64(255 * (left_us - 2 * third_us) / third_us, 255);
    return min_i64(min_i64(window_us, lease_us - reserved_us) * (15 * rank + random) / (16 * 255),
                   left_us - reserved_us);
}

#endif
