#include "client/lib/guard/guard_handover.h"

#include "base/check.h"
#include "base/minmax.h"
#include "client/lib/guard/lifecycle/guard_owner.h"
#include "proto/model.h"

bool guard_has_deadline_within(struct lapse_guard *guard, uint32_t ms)
{
    const struct lapse_guard_session *session;
    bool has_deadline = false;
    guard_mutex_lock(guard);
    const int64_t horizon_ms = guard_session_time(guard).ms + ms;
    for (const struct session_group *group = guard->shared->sessions.groups; group != NULL && !has_deadline;
         group = group->hh.next) {
        has_deadline = !LIST_EMPTY(&group->links);
        if (group->due_ms <= horizon_ms) /* It may be only a warning. */
            TAILQ_FOREACH (session, &group->sessions, in_group)
                has_deadline |= session->phase == SESSION_OPEN && session->until_ms <= horizon_ms;
    }
    guard_mutex_unlock(guard);
    return has_deadline;
}

uint32_t guard_count_open_sessions(struct lapse_guard *guard)
{
    uint32_t n = 0;
    guard_mutex_lock(guard);
    for (const struct session_group *group = guard->shared->sessions.groups; group != NULL; group = group->hh.next)
        n += group->n_open;
    guard_mutex_unlock(guard);
    return n;
}

/* --- Leaving ------------------------------------------------------------------------------------------------------ */

static bool needs_own_exposure(void *arg, const struct lapse_guard_session *session)
{
    (void)arg;
    return session->unverified != NULL || session_is_uncovered(session);
}

void guard_leave(struct lapse_guard *guard, uint32_t horizon_ms, uint32_t timeout_ms)
{
    guard_mutex_lock(guard);
    struct guard_sessions *sessions = &guard->shared->sessions;
    guard->shared->is_leaving = true;
    struct session_time now = guard_session_time(guard);
    guard_sessions_end_due(sessions, &(struct session_time){now.us, now.ms + horizon_ms});
    while (!TAILQ_EMPTY(&sessions->deferred))
        session_report_deferred(sessions, TAILQ_FIRST(&sessions->deferred));
    const uint64_t needed_version = guard_sessions_expose_uncovered(sessions) ? sessions->exposures.version : 0;
    guard_mutex_unlock(guard);

    guard_flush(guard, timeout_ms);

    guard_mutex_lock(guard);
    if (sessions->exposures.committed.version < needed_version) {
        const struct session_end end = {
            .reason = "STALE", .detail = "the enforcement point restarted, and could not report the session before"};
        now = guard_session_time(guard);
        guard_sessions_end_matching(sessions, needs_own_exposure, NULL, &end, &now);
        guard->shared->omits_goodbye = true;
    }
    guard_mutex_unlock(guard);
    CHECK(guard_stop(guard, &guard->leave_task));
    guard->owner->has_left = true;
}

/* --- Saving ------------------------------------------------------------------------------------------------------- */

/* Removes this process's clock correction from a local time. The result for an unset time is in the past. */
static int64_t export_time_us(int64_t local_us)
{
    return max_i64(local_us - clock_correction_us(), 1);
}

/* Also sets the sequence number of each report to its position in the list. */
static void save_reports(struct guard_sessions *sessions, struct wire_writer *writer)
{
    const struct session_share *share;
    struct session_report *first;
    uint32_t n = 0;
    session_reports_requeue(sessions);
    TAILQ_FOREACH (share, &sessions->round_robin, in_round_robin)
        STAILQ_FOREACH (first, &share->ready, entry)
            for (struct session_report *report = first; report != NULL; report = report->successor) {
                struct handover_report saved = {.subject = slice_str(share->subject),
                                                .ended = report->ended,
                                                .started_ms = report->started_ms,
                                                .ended_ms = report->ended_ms,
                                                .description = slice_str(report->description),
                                                .failure = slice_str(report->failure)};
                memcpy(saved.session.bytes, report->session, sizeof report->session);
                CHECK(lapse_is_ok(grant_id_parse(slice_str(report->grant), &saved.grant)));
                handover_report_put(writer, HANDOVER_GUARD_REPORTS, &saved);
                report->sequence = ++n;
            }
}

GUARD_NEEDS_MUTEX
static void save_last_uses(const struct lapse_guard *guard, struct wire_writer *writer)
{
    for (const struct guard_retainer *retainer = guard->shared->retainers.by_grant; retainer != NULL;
         retainer = retainer->hh.next)
        if (retainer->has_last_use)
            handover_last_use_put(writer, HANDOVER_GUARD_LAST_USES,
                                  &(struct handover_last_use){retainer->grant, retainer->n_unstarted});
}

/* The application cannot save these sessions, because it has released them. */
GUARD_NEEDS_MUTEX
static void save_abandoned(struct lapse_guard *guard, struct buf *out)
{
    const struct unverified_entry *entry;
    enum session_call ignored;
    guard_end_abandoned(guard);
    while (guard_sessions_take_call(&guard->shared->sessions, &ignored) != NULL)
        continue;
    TAILQ_FOREACH (entry, &guard->shared->sessions.exposures.entries, in_set)
        if (entry->is_abandoned)
            CHECK(lapse_is_ok(buf_append(out, entry->encoded.data, entry->encoded.len)));
}

struct handover_guard guard_save(struct lapse_guard *guard)
{
    struct buf *lists = &guard->owner->lists;
    struct wire_writer writer = wire_writer(lists);
    buf_init(lists, INT32_MAX);
    buf_init(&guard->owner->links, INT32_MAX);
    guard_mutex_lock(guard);
    CHECK(guard->shared->closed);
    for (size_t i = 0; i < guard->settings.n_scope; i++)
        CHECK(scope_append(lists, slice_str(guard->settings.scope[i])));
    const size_t scope_end = lists->len;
    save_abandoned(guard, lists);
    const size_t abandoned_end = lists->len;
    save_reports(&guard->shared->sessions, &writer);
    const size_t reports_end = lists->len;
    save_last_uses(guard, &writer);
    CHECK(!writer.failed);
    const struct guard_position applied = guard_applied_position(guard);
    struct handover_guard saved = {.scope = slice_of(lists->data, scope_end),
                                   .time_us = guard->shared->current.clock.time_us,
                                   .time_at_us = export_time_us(guard->shared->current.clock.at_us),
                                   .lease_expiry_us = export_time_us(guard->writer->lease_expiry_us),
                                   .sessions_until_us = export_time_us(guard_view_sessions_until_us(guard_view(guard))),
                                   .epoch = applied.epoch,
                                   .revision = applied.revision,
                                   .abandoned = slice_of(lists->data + scope_end, abandoned_end - scope_end),
                                   .reports = slice_of(lists->data + abandoned_end, reports_end - abandoned_end),
                                   .last_uses = slice_of(lists->data + reports_end, lists->len - reports_end)};
    memcpy(saved.process_id.bytes, guard->process_id, sizeof guard->process_id);
    guard_mutex_unlock(guard);
    return saved;
}

struct handover_session guard_session_save(struct lapse_guard_session *session)
{
    struct buf *links = &session->guard->owner->links;
    const struct session_link *link;
    buf_clear(links);
    SLIST_FOREACH (link, &session->links, in_session)
        CHECK(lapse_is_ok(buf_append(links, &link->group->grant, sizeof link->group->grant)));
    /* An exposure of the session must also name the grant that has caused its termination. */
    if (session->phase != SESSION_OPEN && grant_id_compare(session->ended_grant, session->group->grant) != 0)
        CHECK(lapse_is_ok(buf_append(links, &session->ended_grant, sizeof session->ended_grant)));
    struct handover_session saved = {
        .grant = session->group->grant,
        .deadline_ms = session->group->deadline_ms,
        .token_until_ms = session->token_until_ms,
        .started_ms = session->started_ms,
        .query = session->query,
        .description = slice_str(session->description),
        .login_signer = session->login_signer,
        .pinned = session->pinned,
        .is_wide = session->is_wide,
        .unrecorded = session->unrecorded,
        .retains_grant = session->retainer != NULL,
        .links = buf_slice(links),
        .last_report = session->last_report == NULL ? 0 : (uint32_t)session->last_report->sequence,
        .reason = slice_str(session->reason),
        .detail = slice_str(session->detail),
        .failure = slice_str(session->phase == SESSION_UNVERIFIED ? session_failure(session) : "")};
    memcpy(saved.id.bytes, session->id, sizeof session->id);
    session_record_save(session, &saved);
    return saved;
}

/* --- Restoring ---------------------------------------------------------------------------------------------------- */

bool guard_can_inherit(const struct handover_guard *saved)
{
    struct exposure_report report = {0};
    struct unverified_session session;
    if (!exposure_report_read(saved->abandoned, &report) || report.sessions.len != saved->abandoned.len)
        return false;
    for (size_t len = report.sessions.len; unverified_session_next(&report.sessions, &session);
         len = report.sessions.len)
        if (!session.abandoned || len - report.sessions.len > LIMIT_EXPOSURE_REPORT_BYTES / 2)
            return false;
    return true;
}

GUARD_NEEDS_MUTEX
static void restore_reports(struct lapse_guard *guard, struct slice list)
{
    struct guard_owner *owner = guard->owner;
    struct session_report *previous = NULL;
    struct handover_report saved;
    uint32_t capacity = 0;
    while (handover_report_next(&list, &saved)) {
        const bool follows = previous != NULL && memcmp(previous->session, saved.session.bytes, SESSION_ID_SIZE) == 0;
        previous = session_report_restore(&guard->shared->sessions, &saved, follows ? previous : NULL);
        ARRAY_GROW(owner->reports, owner->n_reports, capacity);
        owner->reports[owner->n_reports++] = previous;
    }
}

GUARD_NEEDS_MUTEX
static void restore_last_uses(struct lapse_guard *guard, struct slice list)
{
    for (struct handover_last_use saved; handover_last_use_next(&list, &saved);) {
        struct guard_retainer *retainer = guard_retainers_acquire(&guard->shared->retainers, saved.grant);
        guard_retainer_expect_session(retainer, guard_now_us(guard));
        retainer->n_unstarted = saved.unstarted;
        retainer->has_last_use = true;
        guard_retainers_release(&guard->shared->retainers, retainer, true, guard_now_us(guard));
    }
}

GUARD_UNSHARED
void guard_inherit(struct lapse_guard *guard, const struct handover_guard *saved)
{
    struct unverified_session abandoned;
    memcpy(guard->process_id, saved->process_id.bytes, sizeof guard->process_id);
    /* The local times need no conversion. A pause that this process has detected belongs to the time after them. */
    guard->shared->current.clock.time_us = saved->time_us;
    guard->shared->current.clock.at_us = saved->time_at_us;
    guard->writer->lease_expiry_us = saved->lease_expiry_us;
    guard->writer->inherited_until_us = saved->sessions_until_us;
    guard->writer->inherited_position = (struct guard_position){saved->epoch, saved->revision};
    restore_reports(guard, saved->reports);
    restore_last_uses(guard, saved->last_uses);
    for (struct slice rest = saved->abandoned; unverified_session_next(&rest, &abandoned);) {
        abandoned.cause = EXPOSURE_CAUSE_NOT_TERMINATED;
        (void)guard_exposures_put(&guard->shared->sessions.exposures, NULL, &abandoned, 0);
    }
}

/* Returns the static string for the reason of a termination. */
static const char *find_reason(struct slice reason)
{
    static const char *const reasons[] = {"REVOKED", "EXPIRED", "COMPLETED", "EXHAUSTED",
                                          "LOCKED",  "STALE",   "FAILED",    "SIGNER_REMOVED"};
    for (size_t i = 0; i < ARRAY_LEN(reasons); i++)
        if (slice_equal(reason, slice_str(reasons[i])))
            return reasons[i];
    return "ENDED";
}

GUARD_NEEDS_MUTEX
static void resume_termination(struct lapse_guard_session *session, const struct handover_session *saved)
{
    struct guard_sessions *sessions = &session->guard->shared->sessions;
    const struct session_time now = guard_session_time(session->guard);
    char detail[LIMIT_REASON + 1], failure[LIMIT_RECEIPT_REASON + 1];
    const struct session_end end = {.reason = find_reason(saved->reason),
                                    .detail = slice_to_cstr(saved->detail, detail, sizeof detail) ? detail : ""};
    session->is_leftover = true; /* The revision at which its grant ended is unknown. */
    guard_sessions_end_by_id(sessions, slice_of(session->id, sizeof session->id), &end, &now);
    if (saved->failure.len > 0 && slice_to_cstr(saved->failure, failure, sizeof failure))
        session->failure = mem_strdup(failure); /* See guard_sessions_mark_failed. */
}

struct lapse_guard_session *guard_session_restore(struct lapse_guard *guard, const struct handover_session *saved,
                                                  void *data)
{
    char description[LIMIT_SESSION_DESCRIPTION + 1];
    struct session_grant linked = {.deadline_ms = 0};
    CHECK(guard->owner->awaits_register_call && slice_to_cstr(saved->description, description, sizeof description));
    /* Release 1.0.0-rc.4 omits the expiry of a token's login unless it precedes the grant's deadline. */
    const bool lacks_expiry = saved->query.token_login_key.len > 0 && saved->token_until_ms == 0;
    const struct session_terms terms = {.restored_id = saved->id.bytes,
                                        .token_until_ms = lacks_expiry ? saved->deadline_ms : saved->token_until_ms,
                                        .query = &saved->query,
                                        .description = description,
                                        .data = data,
                                        .login_signer = saved->login_signer,
                                        .pinned = saved->pinned,
                                        .is_wide = saved->is_wide,
                                        .unrecorded = saved->unrecorded};
    guard_mutex_lock(guard);
    struct guard_sessions *sessions = &guard->shared->sessions;
    struct lapse_guard_session *session = guard_sessions_begin(
        sessions, &(struct session_grant){saved->grant, saved->deadline_ms}, &terms, guard_session_time(guard).ms);
    CHECK(session != NULL);
    session->guard = guard;
    session->started_ms = saved->started_ms;
    for (size_t at = 0; at + sizeof linked.id <= saved->links.len; at += sizeof linked.id) {
        memcpy(&linked.id, saved->links.data + at, sizeof linked.id);
        session_link_add(session, session_group_get(sessions, &linked));
    }
    if (saved->retains_grant)
        session->retainer = guard_retainers_acquire(&guard->shared->retainers, saved->grant);
    if (saved->last_report > 0 && saved->last_report <= guard->owner->n_reports) {
        session->last_report = guard->owner->reports[saved->last_report - 1];
        session->last_report->owner = session;
    }
    if (saved->reason.len > 0)
        resume_termination(session, saved);
    guard_mutex_unlock(guard);
    return session;
}
