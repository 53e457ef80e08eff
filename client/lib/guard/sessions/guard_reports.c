/* The start and end reports of sessions (docs/design/exposures.md, rule E8). See guard_sessions.h.
 *
 *   behind the session's previous report --that one is committed--> ready --sent--> in flight --committed--> freed
 *                                                                     ^                |
 *                                                                     '--a transient error, or a new stream
 *
 * A session has one report in flight at a time. Otherwise a retried start could follow the end into the log.
 *
 * Each subject has its own queue of ready reports, and the queues are served in turn. */
#include <stdlib.h>

#include "base/check.h"
#include "base/text.h"
#include "base/minmax.h"
#include "client/lib/guard/sessions/guard_sessions.h"
#include "proto/handover.h"

/* --- Deferred sessions -------------------------------------------------------------------------------------------- */

void session_report_defer(struct guard_sessions *sessions, struct lapse_guard_session *session, int64_t record_us)
{
    const struct lapse_guard_session *last = TAILQ_LAST(&sessions->deferred, deferred_sessions);
    session->unrecorded = true;
    session->record_us = last == NULL ? record_us : max_i64(last->record_us, record_us);
    TAILQ_INSERT_TAIL(&sessions->deferred, session, in_deferred);
    sessions->record_check_us = min_i64(sessions->record_check_us, record_us);
}

void session_report_deferred(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    if (session->record_us == 0)
        return;
    TAILQ_REMOVE(&sessions->deferred, session, in_deferred);
    session->record_us = 0;
    session->unrecorded = false;
    session_report_begin(sessions, session);
}

int64_t session_reports_record_due(struct guard_sessions *sessions, int64_t now_us)
{
    struct lapse_guard_session *oldest;
    if (now_us < sessions->record_check_us)
        return sessions->record_check_us;
    while ((oldest = TAILQ_FIRST(&sessions->deferred)) != NULL && oldest->record_us <= now_us)
        session_report_deferred(sessions, oldest);
    sessions->record_check_us = oldest == NULL ? INT64_MAX : oldest->record_us;
    return sessions->record_check_us;
}

/* --- Reports ------------------------------------------------------------------------------------------------------ */

static void queue_report(struct guard_sessions *sessions, struct session_report *report)
{
    if (STAILQ_EMPTY(&report->share->ready))
        TAILQ_INSERT_TAIL(&sessions->round_robin, report->share, in_round_robin);
    STAILQ_INSERT_TAIL(&report->share->ready, report, entry);
}

struct slice session_text(const char *text, size_t max, bool is_prose)
{
    struct slice valid = slice_of(text, text == NULL ? 0 : strnlen(text, max));
    while (valid.len > 0 && !slice_is_text(valid, is_prose))
        valid.len--;
    return text_is_blank(valid) ? (struct slice){0} : valid;
}

static const char *copy_text(char **at, struct slice text)
{
    char *copy = *at;
    CHECK(slice_to_cstr(text, copy, text.len + 1));
    *at += text.len + 1;
    return copy;
}

/* Allocates a report, and queues it after `previous`, which is the same session's preceding report or NULL. */
static struct session_report *new_report(struct guard_sessions *sessions, struct session_share *share,
                                         struct session_report *previous, struct slice description, struct slice record,
                                         struct slice advisory, struct slice failure)
{
    struct session_report *report =
        mem_calloc(1, sizeof *report + description.len + record.len + advisory.len + failure.len + 4);
    char *at = report->strings;
    report->description = copy_text(&at, description);
    report->record = copy_text(&at, record);
    report->advisory = copy_text(&at, advisory);
    report->failure = copy_text(&at, failure);
    report->share = share;
    report->sequence = ++sessions->last_sequence;
    if (previous != NULL)
        previous->successor = report;
    else
        queue_report(sessions, report);
    session_share_add_report(sessions, share);
    return report;
}

static struct session_report *add_report(struct guard_sessions *sessions, struct lapse_guard_session *session,
                                         struct slice record, struct slice advisory, struct slice failure)
{
    struct session_report *report = new_report(sessions, session->share, session->last_report,
                                               slice_str(session->description), record, advisory, failure);
    report->started_ms = session->started_ms;
    memcpy(report->session, session->id, sizeof report->session);
    grant_id_format(session->group->grant, report->grant);
    session_report_unlink(session);
    return report;
}

struct session_report *session_report_restore(struct guard_sessions *sessions, const struct handover_report *saved,
                                              struct session_report *previous)
{
    const struct slice none = {0};
    struct session_report *report = new_report(sessions, session_share_get(sessions, saved->subject), previous,
                                               saved->description, none, none, saved->failure);
    report->ended = saved->ended;
    report->started_ms = saved->started_ms;
    report->ended_ms = saved->ended_ms;
    memcpy(report->session, saved->session.bytes, sizeof report->session);
    grant_id_format(saved->grant, report->grant);
    return report;
}

void session_report_unlink(struct lapse_guard_session *session)
{
    if (session->last_report != NULL)
        session->last_report->owner = NULL;
    session->last_report = NULL;
}

void session_report_begin(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    const struct slice none = {0};
    if (session->unrecorded)
        return;
    session->last_report = add_report(sessions, session, none, none, none);
    session->last_report->owner = session;
}

void session_report_end(struct guard_sessions *sessions, struct lapse_guard_session *session,
                        const struct lapse_guard_session_result *end, struct slice failure, int64_t time_ms)
{
    if (session->unrecorded)
        return;
    const bool is_call = end->tool_call_outcome != 0;
    const char *advisory = !is_call ? "" : end->advisory != NULL ? end->advisory : sessions->options.advisory;
    struct session_report *report = add_report(sessions, session, session_text(end->record, LIMIT_SESSION_RECORD, true),
                                               session_text(advisory, LIMIT_ADVISORY, false), failure);
    report->ended = true;
    report->ended_ms = time_ms;
    report->tool_call_outcome = end->tool_call_outcome;
    report->barrier = is_call ? session->barrier : 0;
}

const struct session_report *session_reports_take(struct guard_sessions *sessions)
{
    struct session_share *share = TAILQ_FIRST(&sessions->round_robin);
    struct session_report *report = STAILQ_FIRST(&share->ready);
    STAILQ_REMOVE_HEAD(&share->ready, entry);
    TAILQ_REMOVE(&sessions->round_robin, share, in_round_robin);
    if (!STAILQ_EMPTY(&share->ready))
        TAILQ_INSERT_TAIL(&sessions->round_robin, share, in_round_robin);
    STAILQ_INSERT_TAIL(&sessions->reports_in_flight, report, entry);
    sessions->n_in_flight++;
    return report;
}

/* Frees a report that is in no list, and queues its successor. */
static void free_report(struct guard_sessions *sessions, struct session_report *report)
{
    if (report->successor != NULL)
        queue_report(sessions, report->successor);
    if (report->owner != NULL)
        session_report_unlink(report->owner);
    session_share_remove_report(sessions, report->share);
    free(report);
}

void session_reports_conclude(struct guard_sessions *sessions, uint64_t sequence, bool must_retry)
{
    struct session_report *report = STAILQ_FIRST(&sessions->reports_in_flight);
    while (report != NULL && report->sequence != sequence)
        report = STAILQ_NEXT(report, entry);
    if (report == NULL)
        return;
    STAILQ_REMOVE(&sessions->reports_in_flight, report, session_report, entry);
    sessions->n_in_flight--;
    if (must_retry)
        queue_report(sessions, report);
    else
        free_report(sessions, report);
}

void session_reports_requeue(struct guard_sessions *sessions)
{
    while (!STAILQ_EMPTY(&sessions->reports_in_flight))
        session_reports_conclude(sessions, STAILQ_FIRST(&sessions->reports_in_flight)->sequence, true);
}

void session_reports_resend_starts(struct guard_sessions *sessions)
{
    for (struct session_group *group = sessions->groups; group != NULL; group = group->hh.next) {
        struct lapse_guard_session *session;
        TAILQ_FOREACH (session, &group->sessions, in_group)
            if (session->last_report == NULL && session->phase != SESSION_ENDING)
                session_report_begin(sessions, session);
    }
    session_records_resend_starts(sessions);
}

void session_reports_free(struct guard_sessions *sessions)
{
    session_reports_requeue(sessions);
    while (!TAILQ_EMPTY(&sessions->round_robin))
        session_reports_conclude(sessions, session_reports_take(sessions)->sequence, false);
}
