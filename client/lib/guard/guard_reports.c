/* The start and end reports of sessions (docs/design/exposures.md, rule E8). See guard_sessions.h.
 *
 *   behind the session's previous report --that one is committed--> ready --sent--> in flight --committed--> freed
 *                                                                     ^                |
 *                                                                     '--a transient error, or a new stream
 *
 * A session has one report in flight at a time. Otherwise a retried start could follow the end into the log. */
#include <stdlib.h>

#include "base/check.h"
#include "base/text.h"
#include "client/lib/guard/guard_sessions.h"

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

static struct session_report *add_report(struct guard_sessions *sessions, struct lapse_guard_session *session,
                                         struct slice record, struct slice advisory, struct slice failure)
{
    const struct slice description = slice_str(session->description);
    struct session_report *report =
        mem_calloc(1, sizeof *report + description.len + record.len + advisory.len + failure.len + 4);
    char *at = report->strings;
    report->description = copy_text(&at, description);
    report->record = copy_text(&at, record);
    report->advisory = copy_text(&at, advisory);
    report->failure = copy_text(&at, failure);
    report->sequence = ++sessions->last_sequence;
    report->started_ms = session->started_ms;
    memcpy(report->session, session->id, sizeof report->session);
    grant_id_format(session->group->grant, report->grant);
    if (session->last_report != NULL)
        session->last_report->successor = report;
    else
        STAILQ_INSERT_TAIL(&sessions->reports, report, entry);
    session_report_unlink(session);
    sessions->n_reports++;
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
    struct session_report *report = STAILQ_FIRST(&sessions->reports);
    STAILQ_REMOVE_HEAD(&sessions->reports, entry);
    STAILQ_INSERT_TAIL(&sessions->reports_in_flight, report, entry);
    sessions->n_in_flight++;
    return report;
}

/* Frees a report that is in no list, and queues its successor. */
static void free_report(struct guard_sessions *sessions, struct session_report *report)
{
    if (report->successor != NULL)
        STAILQ_INSERT_TAIL(&sessions->reports, report->successor, entry);
    if (report->owner != NULL)
        session_report_unlink(report->owner);
    sessions->n_reports--;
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
        STAILQ_INSERT_TAIL(&sessions->reports, report, entry);
    else
        free_report(sessions, report);
}

void session_reports_requeue(struct guard_sessions *sessions)
{
    STAILQ_CONCAT(&sessions->reports_in_flight, &sessions->reports);
    STAILQ_CONCAT(&sessions->reports, &sessions->reports_in_flight);
    sessions->n_in_flight = 0;
}

void session_reports_resend_starts(struct guard_sessions *sessions)
{
    for (uint32_t i = 0; i < SESSION_BUCKETS; i++)
        for (struct session_group *group = sessions->buckets[i]; group != NULL; group = group->next) {
            struct lapse_guard_session *session;
            TAILQ_FOREACH (session, &group->sessions, in_group)
                if (session->last_report == NULL && session->phase != SESSION_ENDING)
                    session_report_begin(sessions, session);
        }
}

void session_reports_free(struct guard_sessions *sessions)
{
    struct session_report *report;
    session_reports_requeue(sessions);
    while ((report = STAILQ_FIRST(&sessions->reports)) != NULL) {
        STAILQ_REMOVE_HEAD(&sessions->reports, entry);
        free_report(sessions, report);
    }
}
