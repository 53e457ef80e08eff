/* Operations on the shared state that both the API and the guard's thread need. See guard_shared.h. */
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "client/lib/guard/sessions/guard_shared.h"
#include "proto/command/levels.h"

void guard_set_message(struct lapse_guard *guard, const char *message)
{
    guard_mutex_lock(guard);
    (void)snprintf(guard->shared->message, sizeof guard->shared->message, "%s", message);
    guard_mutex_unlock(guard);
}

struct session_time guard_current_time(const struct guard_current *current, int64_t now_us)
{
    struct guard_state clock = {
        .time_us = current->clock.time_us, .time_at_us = current->clock.at_us, .reached_ms = current->clock.reached_ms};
    return (struct session_time){now_us, clock.time_us == 0 ? 0 : guard_state_time_ms(&clock, now_us)};
}

struct session_time guard_session_time(const struct lapse_guard *guard)
{
    return guard_current_time(&guard->shared->current, guard_now_us(guard));
}

void guard_end_overdue(struct lapse_guard *guard)
{
    const struct session_time now = guard_session_time(guard);
    guard_read_begin();
    const struct session_end end = {.reason = guard_view_end_reason(guard_view(guard), now.us), .detail = ""};
    guard_read_end();
    if (end.reason != NULL)
        guard_sessions_end_all(&guard->shared->sessions, &end, &now);
    guard_sessions_end_due(&guard->shared->sessions, &now);
}

static bool is_abandoned(void *arg, const struct lapse_guard_session *session)
{
    (void)arg;
    return session->is_abandoned;
}

void guard_end_abandoned(struct lapse_guard *guard)
{
    const struct session_time now = guard_session_time(guard);
    const struct session_end end = {.reason = "STALE", .detail = ""};
    guard_sessions_end_matching(&guard->shared->sessions, is_abandoned, NULL, &end, &now);
}

/* --- Outages ------------------------------------------------------------------------------------------------------ */

GUARD_NEEDS_MUTEX
static struct guard_outages count_outages(const struct lapse_guard *guard, int64_t now_us)
{
    struct guard_outages outages = guard->shared->past_outages;
    if (guard->shared->deciding_until_us != 0 && now_us >= guard->shared->deciding_until_us) {
        outages.n++;
        outages.total_us += now_us - guard->shared->deciding_until_us;
    }
    return outages;
}

struct guard_outages guard_get_outages(struct lapse_guard *guard)
{
    guard_mutex_lock(guard);
    const struct guard_outages outages = count_outages(guard, guard_now_us(guard));
    guard_mutex_unlock(guard);
    return outages;
}

/* An outage starts at the lease's expiry, so it also counts if the guard's thread did not run until the next
 * renewal. */
void guard_track_outages(struct lapse_guard *guard, const struct guard_state *state)
{
    const int64_t now_us = guard_now_us(guard);
    if (guard_state_phase(state, now_us) == GUARD_DECIDING) {
        guard->shared->past_outages = count_outages(guard, now_us);
        guard->shared->deciding_until_us = state->valid_until_us;
    } else {
        guard->shared->deciding_until_us = min_i64(guard->shared->deciding_until_us, now_us);
    }
}

/* --- Moving sessions to another grant ----------------------------------------------------------------------------- */

bool guard_has_unlisted_presenter(const struct lapse_guard *guard, const struct lapse_guard_session *session)
{
    const struct guard_exposures *exposures = &guard->shared->sessions.exposures;
    return query_has_other_presenter(&session->query) &&
           (!guard->settings.lists_presenters || exposures->level < LEVEL_SEVENTH);
}

/* Finds another cached grant under which the session can continue. The search needs no contact with the cluster, just
 * as a session continues under its own grant without contact. Only an extension is certain to allow all accesses of a
 * wide session. */
GUARD_NEEDS_MUTEX
static bool find_grant(void *arg, const struct lapse_guard_session *session, int64_t time_ms, bool may_be_slow,
                       struct session_grant *grant)
{
    const struct lapse_guard *guard = arg;
    const bool is_identity_only = session->grant_resource.len > 0;
    struct grant_query query = session->query;
    if (token_deadline_ms(INT64_MAX, session->token_until_ms) <= time_ms)
        return false;
    if (is_identity_only) {
        query.resource = session->grant_resource;
        query.action = session->grant_action;
    }
    const struct guard_search search = {.query = &query,
                                        .time_ms = time_ms,
                                        .earlier = grant->id,
                                        .likely = session->group->successor,
                                        .needs_extension = !guard->shared->sessions.has_had_lease || session->is_wide,
                                        .has_unlisted_presenter = guard_has_unlisted_presenter(guard, session),
                                        .is_wide = session->is_wide || is_identity_only,
                                        .may_be_slow = may_be_slow};
    const struct guard_entry *entry = guard_cache_find_successor(guard->shared->current.cache, &search);
    if (entry == NULL)
        return false;
    grant->deadline_ms = entry->deadline_ms;
    CHECK(lapse_is_ok(grant_id_parse(slice_str(entry->id), &grant->id)));
    return true;
}

/* Counts a session's move as a use of its new grant, unless this point's usage data is incomplete. */
static void on_moved(void *arg, struct grant_id grant, int64_t time_ms)
{
    const struct lapse_guard *guard = arg;
    if (!guard->settings.incomplete_usage)
        guard_tally_add(guard->tally, grant, time_ms);
}

/* --- Creating and freeing ----------------------------------------------------------------------------------------- */

GUARD_UNSHARED
void guard_shared_init(struct lapse_guard *guard)
{
    guard->shared = mem_calloc(1, sizeof *guard->shared);
    guard_sessions_init(
        &guard->shared->sessions,
        &(struct session_options){.awaited = guard->callbacks.on_terminate_session != NULL,
                                  .warned = guard->callbacks.on_warn_session != NULL,
                                  .reports_exposures = guard->settings.termination != LAPSE_TERMINATION_NONE,
                                  .lists_presenters = guard->settings.lists_presenters,
                                  .advisory = guard->settings.advisory,
                                  .end_us = guard->settings.terminate_timeout_ms * 1000LL,
                                  .find = find_grant,
                                  .moved = on_moved,
                                  .arg = guard});
    TAILQ_INIT(&guard->shared->uses);
    guard_retainers_init(&guard->shared->retainers);
}

GUARD_UNSHARED
void guard_shared_free(struct lapse_guard *guard)
{
    guard_cache_free(guard->shared->current.cache);
    guard_lock_set_free(guard->shared->current.lock_set);
    guard_locks_free(guard->shared->current.missed.lifted);
    guard_sessions_free(&guard->shared->sessions);
    free(guard->shared);
}
