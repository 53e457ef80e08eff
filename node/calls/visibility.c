/* The visibility rules, which are the same for Get, List, Check, snapshots and events.
 *
 * The caller's permissions are looked up in the store when a call runs, and are saved in the call, where its edge can
 * read them later. A watch filters each event with the saved permissions, and repeats the lookup when roles have
 * changed. */
#include "base/check.h"
#include "base/clock.h"
#include "base/drift.h"
#include "base/minmax.h"
#include "node/calls/call_path_internal.h"

static bool matches_member(struct slice member, struct slice principal)
{
    if (member.len == 0 || member.data[member.len - 1] != '*')
        return slice_equal(member, principal);
    return principal.len >= member.len - 1 && memcmp(principal.data, member.data, member.len - 1) == 0;
}

/* Collects the resources that an enforcer may guard. Needed only if no other role lets the caller see everything. */
static void collect_guards(struct core_call *call)
{
    struct slice me = slice_str(call->principal);
    struct role_binding binding;
    for (uint32_t i = 0; store_role_at(core_call_store(call), i, &binding); i++) {
        if ((binding.roles & ROLE_ENFORCER) == 0 || !matches_member(binding.member, me))
            continue;
        call->guards_all = call->guards_all || binding.scope.len == 0;
        lapse_result added = buf_append(&call->guards, " ", call->guards.len > 0 ? 1 : 0);
        if (lapse_is_ok(added))
            added = buf_append(&call->guards, binding.scope.data, binding.scope.len);
        CHECK(lapse_is_ok(added)); /* CORE_GUARDS_BYTES_MAX fits the scopes of all role assignments. */
    }
}

/* Returns the caller's current roles. The store's time is that of its last command, and the core's time is extrapolated
 * from its last iteration. Both may lag, so if a role has a deadline, cluster time is read from the replica (guarantee
 * G3). */
static uint32_t roles_now(const struct core_call *call, int64_t *until_us)
{
    const struct store *store = core_call_store(call);
    const struct slice me = slice_str(call->principal), login = core_call_login(call);
    int64_t now_ms = max_i64(context_time_ms(call->context), store_time_ms(store)), until_ms;
    uint32_t roles = store_roles_at(store, me, login, now_ms, &until_ms);
    *until_us = 0;
    if (until_ms == 0)
        return roles;
    const int64_t now_us = clock_boot_us();
    const struct replica_status status = context_get_status(call->context);
    if (status.time_ms == 0) /* This node has no cluster time. */
        return store_standing_roles(store, me, login, now_ms);
    now_ms = max_i64(now_ms, status.time_ms);
    roles = store_roles_at(store, me, login, now_ms, &until_ms);
    *until_us = until_ms == 0 ? 0 : now_us + drift_least_us((until_ms - now_ms) * 1000);
    return roles;
}

uint32_t core_call_roles(const struct core_call *call)
{
    int64_t until_us;
    return roles_now(call, &until_us);
}

void core_call_look_up_caller(struct core_call *call)
{
    call->roles = roles_now(call, &call->roles_until_us);
    call->guards_all = false;
    buf_clear(&call->guards);
    if ((call->roles & ROLE_ENFORCER) != 0 && !core_call_sees_all(call))
        collect_guards(call);
}

bool core_call_sees_all(const struct core_call *call)
{
    return (call->roles & (ROLE_OPERATOR | ROLE_AUDITOR | ROLE_APPROVER)) != 0 ||
           ((call->roles & ROLE_ENFORCER) != 0 && call->guards_all);
}

bool core_call_may_see(const struct core_call *call, const struct grant *grant)
{
    struct slice me = slice_str(call->principal);
    return core_call_sees_all(call) || slice_equal(me, grant->subject) || slice_equal(me, grant->requester) ||
           slice_equal(me, grant->responsible) || scope_overlaps(buf_slice(&call->guards), grant->resource);
}

bool core_call_watches_lock(const struct core_call *call, struct slice resource)
{
    if (!core_call_sees_all(call) && (call->roles & ROLE_ENFORCER) == 0)
        return false;
    const struct slice scope = call->state.subscription.scope;
    return resource.len == 0 || scope.len == 0 || scope_overlaps(scope, resource);
}
