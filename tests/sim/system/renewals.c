/* Checks rule P3 at every guard: a renewal extends the lease at most until the sending of its ping plus its duration.
 * The times of the pings are recorded here, independently of the guard, which carries the ping of a registration over
 * to a new stream. A lease that counts from any later time can outlast the leader's wait for it. */
#include <inttypes.h>

#include "base/minmax.h"
#include "client/lib/guard/view/guard_state.h"
#include "tests/sim/system/breaks.h"
#include "tests/sim/system/deadlines.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/runtime/wrap.h"

/* The latest pings of all guards. Times are on the clock of the guard's host. */
static struct ping {
    const struct guard_state *state;
    uint64_t sequence;
    int64_t sent_us;
} pings[4096];
static uint64_t n_pings;

static int64_t read_clock_us(void)
{
    return host_clock_us(process_current()->host);
}

static const struct ping *find_ping(const struct guard_state *state, uint64_t sequence)
{
    for (uint64_t age = 1; age <= n_pings && age <= ARRAY_LEN(pings); age++) {
        const struct ping *ping = &pings[(n_pings - age) % ARRAY_LEN(pings)];
        if (ping->state == state && ping->sequence == sequence)
            return ping;
    }
    return NULL;
}

WRAP(uint64_t, guard_state_ping, (struct guard_state * state, int64_t now_us))
{
    const uint64_t sequence = __real_guard_state_ping(state, now_us);
    pings[n_pings++ % ARRAY_LEN(pings)] = (struct ping){state, sequence, read_clock_us()};
    return sequence;
}

WRAP(void, guard_state_restore_ping, (struct guard_state * state, uint64_t sequence, int64_t sent_us))
{
    __real_guard_state_restore_ping(state, sequence, is_broken(BREAK_FIRST_LEASE) ? read_clock_us() : sent_us);
}

WRAP(void, guard_state_pong, (struct guard_state * state, uint64_t sequence, uint32_t ttl_ms, int64_t time_us))
{
    const struct ping *ping = find_ping(state, sequence);
    const int64_t allowed_us = max_i64(state->valid_until_us, ping != NULL ? ping->sent_us + ttl_ms * MILLISECOND : 0);
    if (ping != NULL && time_us > 0)
        deadlines_record_pong(ping->sent_us, time_us, ttl_ms > 0);
    __real_guard_state_pong(state, sequence, ttl_ms, time_us);
    if (state->valid_until_us > allowed_us)
        oracle_report(FAIL_CLOSED, "the lease of %s counts from %" PRId64 " us after its ping", process_current()->name,
                      state->valid_until_us - allowed_us);
}
