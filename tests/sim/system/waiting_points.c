/* Implements the feature waiting-points and the defect "snapshot-slots". With that feature, any slice can make a
 * snapshot large, and its transfer then waits as if other points occupied the slots. */
#include "node/api/point_stream.h"
#include "tests/sim/system/breaks.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/runtime/wrap.h"

/* The slots are occupied in every other period of this length. */
#define PERIOD_US (2 * SECOND)

/* With slow-activation, a point that registers after a fault waits until the operators have finished. */
static bool are_slots_occupied(void)
{
    if (!feature_is_enabled(WITH_WAITING_POINTS) || world.n_faults == 0 || world.n_operators == 0)
        return false;
    return feature_is_enabled(WITH_SLOW_ACTIVATION) || sim_now_us() / PERIOD_US % 2 == 0;
}

WRAP(bool, snapshot_is_large, (size_t bytes))
{
    if (is_broken(BREAK_SNAPSHOT_SLOTS))
        return false;
    return __real_snapshot_is_large(bytes) || (feature_is_enabled(WITH_WAITING_POINTS) && sim_chance(60));
}

WRAP(bool, snapshot_transfer_may_send, (const struct snapshot_transfer *transfer))
{
    const bool may_send = !are_slots_occupied() && __real_snapshot_transfer_may_send(transfer);
    if (!may_send)
        oracle_count(COUNT_SNAPSHOT_PAUSES);
    return may_send;
}

/* Resumes a snapshot at its next periodic check after the slots have become free. */
WRAP(void, subscription_serve, (struct subscription * subscription, const struct subscription_progress *progress))
{
    if (subscription->transfer != NULL && subscription->stage == SUBSCRIPTION_SNAPSHOT) {
        CHECK(CONTAINER_OF(subscription, struct point_stream, subscription)->sync.state == POINT_SYNC_LOADING);
        if (feature_is_enabled(WITH_WAITING_POINTS) && !are_slots_occupied())
            subscription_scheduler_end_idle(subscription);
    }
    __real_subscription_serve(subscription, progress);
}
