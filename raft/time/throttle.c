#include "raft/time/throttle.h"

#include "base/check.h"
#include "base/limits.h"
#include "base/minmax.h"

/* Target time for applying one batch (slice) of expired deadlines: BUSY_SLICE_US while clients are writing, and
 * otherwise IDLE_SLICE_US. */
#define BUSY_SLICE_US 1000
#define IDLE_SLICE_US 3000
/* Clients count as writing for this long after their last write. */
#define BUSY_US (100ll * 1000)
/* Minimum number of expired deadlines per batch. Below this number, the fixed cost of a log entry outweighs that of its
 * content. */
#define SLICE_MIN 100u
/* Number of urgent timers that may be processed during one pause. It is small compared to a batch, so a mass activation
 * is paced like a mass expiry. */
#define URGENT_PER_PAUSE 64u

#define ADVANCE_PRESSURE 25u
#define ADVANCE_PAUSE_US 5000ll
#define ADVANCE_PAUSE_US_MAX (200ll * 1000)
#define COMMANDS_PRESSURE 50u
#define COMMANDS_PAUSE_US 1000ll
#define REVOCATIONS_PRESSURE 75u

void throttle_init(struct throttle *throttle)
{
    *throttle = (struct throttle){.slice = LIMIT_ADVANCE_BATCH, .written_us = INT64_MIN};
}

static int64_t pause_us(uint32_t pressure, uint32_t from, int64_t each_us, int64_t max_us)
{
    int64_t pause = pressure > from ? (pressure - from) * each_us : 0;
    return pause < max_us ? pause : max_us;
}

void throttle_set_pressure(struct throttle *throttle, uint32_t percent)
{
    CHECK(percent <= 100);
    throttle->pressure = percent;
}

void throttle_set_paused(struct throttle *throttle, bool is_paused)
{
    if (is_paused && !throttle->is_paused)
        throttle->urgent_left = URGENT_PER_PAUSE;
    throttle->is_paused = is_paused;
}

void throttle_took_urgent(struct throttle *throttle, uint32_t n_events)
{
    /* A command without events also counts, because it occupies the log. */
    throttle->urgent_left -= (uint32_t)min_i64(throttle->urgent_left, max_i64(n_events, 1));
}

void throttle_took_commands(struct throttle *throttle, int64_t now_us)
{
    throttle->written_us = now_us;
    throttle->commands_us = now_us + pause_us(throttle->pressure, COMMANDS_PRESSURE, COMMANDS_PAUSE_US, INT64_MAX);
    throttle->ends_us = now_us + pause_us(throttle->pressure, REVOCATIONS_PRESSURE, COMMANDS_PAUSE_US, INT64_MAX);
}

/* Returns the number of expired deadlines for the next batch. It changes by at most a factor of two, because one
 * measurement may be noise. */
static uint32_t next_slice(uint32_t slice, int64_t took_us, int64_t goal_us)
{
    int64_t next = took_us > 0 ? slice * goal_us / took_us : INT64_MAX;
    next = next > 2 * slice ? 2 * slice : next < slice / 2 ? slice / 2 : next;
    return next < SLICE_MIN ? SLICE_MIN : next > LIMIT_ADVANCE_BATCH ? LIMIT_ADVANCE_BATCH : (uint32_t)next;
}

void throttle_advanced(struct throttle *throttle, int64_t now_us, int64_t took_us, bool full)
{
    bool busy = throttle->written_us != INT64_MIN && now_us - throttle->written_us < BUSY_US;
    if (full)
        throttle->slice = next_slice(throttle->slice, took_us, busy ? BUSY_SLICE_US : IDLE_SLICE_US);
    throttle->advance_us =
        now_us + pause_us(throttle->pressure, ADVANCE_PRESSURE, ADVANCE_PAUSE_US, ADVANCE_PAUSE_US_MAX);
}
