/* Sessions that outlast their grants: some end quickly, some slowly, and some can't be ended at all. The point doesn't
 * confirm an end while one of its sessions is still open. */
#include <string.h>

#include "tests/sim/oracle/oracle_points.h"
#include "tests/sim/workload/workload_logins.h"

/* The first revision with a session that is still being ended. Everything before it is enforced. */
uint64_t sessions_enforced_to(const struct sim_point *point)
{
    uint64_t to = point->state.received;
    for (uint32_t i = 0; i < point->n_sessions; i++) {
        const struct point_session *session = &point->sessions[i];
        if (session->ending && session->revision != 0 && session->revision <= to) {
            to = session->revision - 1;
        }
    }
    return to;
}

struct slice session_key(const struct point_session *session)
{
    return slice_of(session->key_bytes, session->has_key ? sizeof(session->key_bytes) : 0);
}

/* The subject may show the key of a login. */
static void draw_key(const struct sim_point *point, const struct point_grant *grant, struct point_session *session)
{
    const uint8_t *key = logins_are_there(point->sim) ? logins_draw_key(point->sim->logins, grant->subject) : NULL;
    session->has_key = key != NULL;
    if (key != NULL) {
        memcpy(session->key_bytes, key, sizeof(session->key_bytes));
    }
}

void sessions_begin(struct sim_point *point, struct grant_id grant)
{
    struct point_session session = {.grant = grant};
    const struct point_grant *known = cache_find(&point->cache, grant);
    if (known == NULL) {
        return;
    }
    draw_key(point, known, &session);
    if (point_locks_deny(&point->locks, known, session_key(&session)) ||
        !point_permits(point, known, session_key(&session))) {
        return;
    }
    if (point->n_sessions < POINT_SESSIONS_MAX && sim_chance(point->sim, 300000)) {
        session.lapses_in_us = sim_between(point->sim, 0, point->grace_ms * SIM_MILLISECOND);
        point->sessions[point->n_sessions++] = session;
    }
}

/* Ending the session takes a while, or is impossible. */
static void end_session(struct sim_point *point, struct point_session *session, uint64_t revision)
{
    struct sim *sim = point->sim;
    session->ending = true;
    session->revision = session->last = revision;
    session->stuck = point->slow_sessions && sim_chance(sim, 300000);
    int64_t mean_us = point->slow_sessions ? SIM_SECOND : 5 * SIM_MILLISECOND;
    session->ends_at_us = sim->now_us + sim_around(sim, mean_us);
}

void sessions_end(struct sim_point *point, struct grant_id grant, uint64_t revision)
{
    for (uint32_t i = 0; i < point->n_sessions && point->ends != POINT_ENDS_NOTHING; i++) {
        struct point_session *session = &point->sessions[i];
        if (grant_id_compare(session->grant, grant) != 0) {
            continue;
        }
        session->by_lock = false; /* whatever the reason was before, now its grant is over */
        if (!session->ending) {
            end_session(point, session, revision);
        } else if (session->revision == 0) {
            session->revision = session->last = revision;
        }
    }
}

void sessions_end_locked(struct sim_point *point, uint64_t revision, uint64_t last)
{
    for (uint32_t i = 0; i < point->n_sessions && point->ends != POINT_ENDS_NOTHING; i++) {
        struct point_session *session = &point->sessions[i];
        const struct point_grant *grant = cache_find(&point->cache, session->grant);
        struct slice key = point->sim->broken == BREAK_KEY_SESSION ? (struct slice){0} : session_key(session);
        bool waits = session->ending && session->revision != 0;
        if (waits || grant == NULL || !point_locks_deny(&point->locks, grant, key)) {
            continue;
        }
        if (session->ending) { /* since the lease ran out */
            session->revision = revision;
        } else {
            end_session(point, session, revision);
        }
        session->by_lock = true;
        session->last = last;
    }
}

static void drop_session(struct sim_point *point, uint32_t i)
{
    point->sessions[i] = point->sessions[--point->n_sessions];
}

void sessions_say_failures(struct sim_point *point, uint32_t from)
{
    for (uint32_t i = from; point->stage == POINT_STREAMING && i < point->n_failures; i++) {
        const struct point_failure *failure = &point->failures[i];
        point_tell(point, (struct point_message){
                              .kind = MESSAGE_FAILURE, .revision = failure->revision, .received = failure->last});
    }
}

static void fail_session(struct sim_point *point, const struct point_session *session)
{
    if (point->n_failures == POINT_FAILURES_MAX) {
        memmove(point->failures, point->failures + 1, (POINT_FAILURES_MAX - 1) * sizeof(point->failures[0]));
        point->n_failures--;
    }
    point->failures[point->n_failures++] =
        (struct point_failure){session->grant, session->revision, point->state.revision};
    points_model_failed(point->sim->points_oracle, point->instance, session);
    sessions_say_failures(point, point->n_failures - 1);
}

bool session_is_open(const struct sim_point *point, const struct point_session *session)
{
    int64_t now_us = point->sim->now_us;
    if (session->ending && now_us >= session->ends_at_us) {
        return false;
    }
    if (point->ends != POINT_ENDS_ALWAYS || guard_state_phase(&point->state, point_boot_us(point)) == GUARD_DECIDING) {
        return true;
    }
    /* The session is closed within the grace. A stopped process passes no traffic, and has no sessions when it wakes
     * up. */
    return !point->paused && now_us < point_true_us(point, point->state.valid_until_us) + session->lapses_in_us;
}

void sessions_outlive(struct sim_point *point)
{
    if (point->ends == POINT_ENDS_ALWAYS) {
        point->n_sessions = 0;
    }
}

/* When the lease runs out, a point that always ends its sessions ends them all. */
static void tend_lapsed(struct sim_point *point)
{
    int64_t over_us = point_true_us(point, point->state.valid_until_us);
    if (point->ends != POINT_ENDS_ALWAYS || point->state.valid_until_us == 0 ||
        guard_state_phase(&point->state, point_boot_us(point)) == GUARD_DECIDING) {
        return;
    }
    for (uint32_t i = 0; i < point->n_sessions; i++) {
        struct point_session *session = &point->sessions[i];
        if (!session->ending || session->ends_at_us > over_us + session->lapses_in_us) {
            session->ending = true;
            session->stuck = false;
            session->ends_at_us = over_us + session->lapses_in_us;
        }
    }
}

/* People also leave by themselves. */
static void tend_leaving(struct sim_point *point)
{
    if (point->n_sessions > 0 && sim_chance(point->sim, 5000)) {
        drop_session(point, (uint32_t)sim_below(point->sim, point->n_sessions));
    }
}

void sessions_tend(struct sim_point *point)
{
    tend_lapsed(point);
    tend_leaving(point);
    for (uint32_t i = 0; i < point->n_sessions;) {
        struct point_session *session = &point->sessions[i];
        if (!session->ending || point->sim->now_us < session->ends_at_us) {
            i++;
            continue;
        }
        if (session->stuck) {
            fail_session(point, session);
        }
        drop_session(point, i);
    }
}

void sessions_end_missing(struct sim_point *point, uint64_t revision)
{
    for (uint32_t i = 0; i < point->n_sessions; i++) {
        if (cache_find(&point->cache, point->sessions[i].grant) == NULL) {
            sessions_end(point, point->sessions[i].grant, revision);
        }
    }
}
