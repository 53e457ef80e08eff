/* The feature "busy-loops". Computation takes no simulated time, so a node's scheduler (base/turns.h) would rarely
 * delay a turn. This feature adds another principal, whose long turns often use up the time of an iteration. */
#include "base/check.h"
#include "base/turns.h"
#include "tests/sim/system/features.h"
#include "tests/sim/system/runtime/scheduler.h"
#include "tests/sim/system/runtime/wrap.h"

WRAP(void, turns_run, (struct turns * turns, uint32_t owner, struct turn *turn))
{
    if (feature_is_enabled(WITH_BUSY_LOOPS) && owner != TURN_EXEMPT && turns_have_time(turns) && sim_chance(50) &&
        turns_begin(turns, turns_owner("busy"))) {
        thread_sleep(sim_spread(2 * MILLISECOND, 10 * MILLISECOND));
        turns_end(turns);
        CHECK(!turns_have_time(turns) || turns->is_closed);
    }
    __real_turns_run(turns, owner, turn);
}
