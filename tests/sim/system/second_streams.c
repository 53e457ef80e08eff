/* Counts the revisions that a second stream delivers first, and plants the defects of --break that concern rule P11. */
#include "client/lib/guard/stream/guard_loop.h"
#include "net/http2/h2_budget.h"
#include "node/api/limits.h"
#include "node/edge/event_filter.h"
#include "node/leases/lease_leader_internal.h"
#include "tests/sim/system/breaks.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/runtime/wrap.h"

/* The linker wraps only the calls from other files, which here are those of the second stream. */
WRAP(void, guard_advance, (struct lapse_guard * guard, const struct guard_message *message, uint64_t revision))
{
    oracle_count(COUNT_SECOND_DELIVERIES);
    __real_guard_advance(guard, message, revision);
}

WRAP(struct point_filter, point_filter_build, (const struct core_call *call))
{
    struct point_filter filter = __real_point_filter_build(call);
    struct slice patterns = filter.scope;
    if (is_broken(BREAK_SECOND_SCOPE) && call->op == CORE_SECOND_STREAM_OPEN)
        CHECK(scope_next(&patterns, &filter.scope));
    return filter;
}

WRAP(void, guard_second_stream_update, (struct lapse_guard * guard, int64_t now_us))
{
    const uint64_t enforced = guard->writer->state.enforced;
    guard->writer->state.enforced = is_broken(BREAK_SECOND_CONFIRM) ? guard->writer->state.received : enforced;
    __real_guard_second_stream_update(guard, now_us);
    guard->writer->state.enforced = enforced;
}

WRAP(bool, lease_settle_confirmed, (struct lease_leader * leader, struct lease_point *point, int64_t now_us))
{
    /* Only a second stream can confirm more than the first stream has received. */
    for (uint32_t i = 0; i < LIMIT_PEERS && is_broken(BREAK_SECOND_BOUND) && point->enforced > point->received; i++) {
        point->admitted = 0;
        point->bound_us[i] = NEVER;
    }
    return __real_lease_settle_confirmed(leader, point, now_us);
}

WRAP(bool, h2_budget_take, (struct h2_budget * budget, int64_t now_ms))
{
    return __real_h2_budget_take(budget, now_ms) ||
           (is_broken(BREAK_SECOND_BANDWIDTH) && budget->burst == LIMIT_SECOND_STREAM_KIB);
}

WRAP(void, guard_second_stream_on_pong, (struct lapse_guard * guard, bool is_offered, int64_t trip_us))
{
    __real_guard_second_stream_on_pong(guard, is_offered, is_broken(BREAK_SECOND_BANDWIDTH) ? 0 : trip_us);
}
