/* Most defects are planted by wrapping a function of the product. The rest are in points.c and cluster.c. */
#include "tests/sim/system/breaks.h"

#include "client/guard/guard_internal.h"
#include "net/grpc/grpc_server.h"
#include "node/leases/lease_leader.h"
#include "node/shared/promise_gate.h"
#include "tests/sim/system/runtime/scheduler.h"
#include "tests/sim/system/runtime/wrap.h"

static enum planted_break planted = BREAK_NOTHING;

void breaks_plant(enum planted_break chosen)
{
    planted = chosen;
}

bool is_broken(enum planted_break asked)
{
    return planted == asked;
}

/* --- Nodes --- */

WRAP(bool, grpc_call_send, (struct grpc_call * call, struct blob *message))
{
    if (is_broken(BREAK_RING) && strcmp(grpc_call_method(call)->path, "/lapse.v1.Grants/Watch") == 0 && sim_chance(1))
        return true;
    return __real_grpc_call_send(call, message);
}

static const struct lease_leader_io *real_leader_io;

static void propose_unless_far_nodes(void *arg, const struct command *command)
{
    if (command->type != COMMAND_ALLOW_FAR_NODES)
        real_leader_io->propose(arg, command);
}

WRAP(struct lease_leader *, lease_leader_new,
     (const struct store *store, int64_t now_us, enum lease_broken broken, const struct lease_leader_io *io, void *arg))
{
    static struct lease_leader_io broken_io;
    real_leader_io = io;
    broken_io = *io;
    broken_io.propose = propose_unless_far_nodes;
    broken = is_broken(BREAK_LEASE_POINT)  ? LEASE_BROKEN_POINT
             : is_broken(BREAK_LEASE_NODE) ? LEASE_BROKEN_NODE
             : is_broken(BREAK_LEASE_TERM) ? LEASE_BROKEN_TERM
             : is_broken(BREAK_LEASE_LIFE) ? LEASE_BROKEN_LIFE
             : is_broken(BREAK_ADMISSION)  ? LEASE_BROKEN_ADMISSION
                                           : broken;
    return __real_lease_leader_new(store, now_us, broken, is_broken(BREAK_FAR) ? &broken_io : io, arg);
}

WRAP(struct promise, promise_gate_make, (struct promise_gate * gate))
{
    if (!is_broken(BREAK_GATE))
        return __real_promise_gate_make(gate);
    struct promise_gate copy = *gate;
    return __real_promise_gate_make(&copy);
}

/* --- Guards --- */

WRAP(bool, guard_cache_put,
     (struct guard_cache * cache, const struct lapse_grant *grant, guard_ended_cb ended, void *arg))
{
    static struct lapse_grant earlier;
    const bool is_revoked = grant->state == LAPSE_STATE_REVOKED;
    if (is_broken(BREAK_ACK) && is_revoked && sim_chance(30))
        return true;
    if (is_broken(BREAK_CACHE_BACK) && earlier.id != NULL && !is_revoked && sim_chance(10))
        (void)__real_guard_cache_put(cache, &earlier, ended, arg);
    if (is_broken(BREAK_CACHE_BACK) && is_revoked) {
        lapse_grant_copy(grant, &earlier);
        earlier.state = LAPSE_STATE_ACTIVE;
    }
    return __real_guard_cache_put(cache, grant, ended, arg);
}

/* The guard's own thread evaluates locks to end sessions; all other threads evaluate them in checks. */
static bool is_ending_sessions;

WRAP(void, guard_sessions_end_those,
     (struct guard_sessions * sessions, bool (*ends)(void *arg, const struct lapse_guard_session *session), void *arg,
      const struct session_end *end, const struct session_time *now))
{
    is_ending_sessions = true;
    __real_guard_sessions_end_those(sessions, ends, arg, end, now);
    is_ending_sessions = false;
}

WRAP(bool, guard_lock_set_denies, (const struct guard_lock_set *set, const struct grant_query *query))
{
    struct grant_query changed = *query;
    if (is_broken(is_ending_sessions ? BREAK_KEY_SESSION : BREAK_KEY))
        changed.key = (struct slice){0};
    return !(is_broken(BREAK_LOCK) && !is_ending_sessions) && __real_guard_lock_set_denies(set, &changed);
}

WRAP(void, guard_registration, (struct lapse_guard * guard, struct buf *out))
{
    const uint32_t session_end_ms = guard->settings.session_end_ms;
    guard->settings.session_end_ms = is_broken(BREAK_GRACE) ? 0 : session_end_ms;
    __real_guard_registration(guard, out);
    guard->settings.session_end_ms = session_end_ms;
}

WRAP(void, guard_deregister, (struct lapse_guard * guard, bool has_failed))
{
    const uint32_t n_sessions = guard->sessions.n;
    guard->sessions.n = is_broken(BREAK_GOODBYE) ? 0 : n_sessions;
    __real_guard_deregister(guard, has_failed);
    guard->sessions.n = n_sessions;
}
