#include "tests/sim/system/small_store.h"

#include <inttypes.h>

#include "store/state/internal.h"
#include "tests/sim/system/runtime/wrap.h"

/* An upper bound of the size of a simulated grant, as store/state/requesters.h counts it. */
#define GRANT_BYTES_MAX 1000

static struct store_options limits;

/* Returns a limit between `low` and `high`, or 0 for the product's default. */
static uint32_t draw_limit(uint32_t percent, int64_t low, int64_t high)
{
    return sim_chance(percent) ? (uint32_t)sim_spread(low, high) : 0;
}

void small_store_draw(void)
{
    if (!feature_is_enabled(WITH_SMALL_STORE))
        return;
    limits.ended_retention_ms = draw_limit(60, 1000, 20000);
    limits.ended_grants_max = draw_limit(50, 1, 32);
    limits.ended_bytes_max = draw_limit(15, GRANT_BYTES_MAX, 32 * GRANT_BYTES_MAX);
    limits.live_grants_max = draw_limit(20, 4, 64);
    limits.requester_bytes_max = draw_limit(20, GRANT_BYTES_MAX, 32 * GRANT_BYTES_MAX);
    limits.request_ids_max = draw_limit(20, 4, 256);
    sim_trace("limits (0 is the default): a retention of %" PRId64 " ms, %u ended grants of %" PRIu64
              " bytes, %u live grants, %" PRIu64 " bytes for each requester, %u request IDs",
              limits.ended_retention_ms, limits.ended_grants_max, limits.ended_bytes_max, limits.live_grants_max,
              limits.requester_bytes_max, limits.request_ids_max);
}

uint32_t small_store_get_ended_grants_max(void)
{
    return limits.ended_grants_max;
}

WRAP(struct store *, store_new, (const struct store_options *given))
{
    return __real_store_new(feature_is_enabled(WITH_SMALL_STORE) ? &limits : given);
}

static uint32_t count_ended_grants(int64_t since_us)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < world.n_grants; i++)
        n += world.grants[i]->ended_us != FOREVER && world.grants[i]->ended_us >= since_us;
    return n;
}

bool small_store_is_full(void)
{
    return limits.live_grants_max != 0 && world.n_grants - count_ended_grants(0) >= limits.live_grants_max;
}

bool small_store_must_trim(const struct store *store)
{
    return (limits.ended_grants_max != 0 && store_ended(store) > limits.ended_grants_max) ||
           (limits.ended_bytes_max != 0 && store->requesters.ended_bytes > limits.ended_bytes_max);
}

/* The store assumes from half of a capacity that it may have trimmed (store_may_have_trimmed_after). */
bool small_store_may_have_trimmed(int64_t since_us)
{
    const uint32_t n = 2 * count_ended_grants(since_us) + 1;
    return (limits.ended_grants_max != 0 && n >= limits.ended_grants_max) ||
           (limits.ended_bytes_max != 0 && n * GRANT_BYTES_MAX >= limits.ended_bytes_max);
}

bool small_store_may_have_removed(int64_t ended_us)
{
    return small_store_may_have_trimmed(0) ||
           (limits.ended_retention_ms != 0 &&
            (sim_now_us() - ended_us) * 102 / 100 >= limits.ended_retention_ms * MILLISECOND);
}

/* The store assumes a loss after half of its retention (store/enforcement/exposure_evidence.c). */
bool small_store_may_lack_grants(void)
{
    return small_store_may_have_removed(-limits.ended_retention_ms * MILLISECOND / 2);
}

bool small_store_may_have_evicted_key(uint64_t revision, uint64_t later_revision)
{
    return limits.request_ids_max != 0 && later_revision > revision + limits.request_ids_max;
}
