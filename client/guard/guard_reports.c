/* What the cluster is to be told about sessions. See guard_sessions.h.
 *
 *   reports --sent--> reports_sent --a later ping is answered--> gone
 *      ^                   |
 *      '---- new stream ---'
 *
 * Reports have no answers of their own. A stream keeps its order, so the answer to a ping proves that the node has read
 * what was sent before it. What the node loses when it dies is told anew on the next stream: all sessions that are
 * open. */
#include <stdlib.h>

#include "base/check.h"
#include "base/text.h"
#include "client/guard/guard_sessions.h"

#define FAILURE_KEPT_US 10000000

void session_reports_init(struct guard_sessions *sessions)
{
    STAILQ_INIT(&sessions->reports);
    STAILQ_INIT(&sessions->reports_sent);
    STAILQ_INIT(&sessions->failures);
    STAILQ_INIT(&sessions->failures_sent);
}

static void report_drop(struct guard_sessions *sessions, struct session_reports *list)
{
    struct session_report *report = STAILQ_FIRST(list);
    STAILQ_REMOVE_HEAD(list, entry);
    sessions->n_reports--;
    free(report);
}

static void failure_drop(struct guard_sessions *sessions, struct session_failures *list)
{
    struct session_failure *failure = STAILQ_FIRST(list);
    STAILQ_REMOVE_HEAD(list, entry);
    sessions->n_failures--;
    free(failure);
}

void session_reports_forget(struct guard_sessions *sessions)
{
    while (!STAILQ_EMPTY(&sessions->reports))
        report_drop(sessions, &sessions->reports);
    while (!STAILQ_EMPTY(&sessions->reports_sent))
        report_drop(sessions, &sessions->reports_sent);
    while (!STAILQ_EMPTY(&sessions->failures))
        failure_drop(sessions, &sessions->failures);
    while (!STAILQ_EMPTY(&sessions->failures_sent))
        failure_drop(sessions, &sessions->failures_sent);
    sessions->failed_revision = sessions->said_revision = 0;
}

/* So much of it as a node takes: text that fits and isn't blank. */
static size_t text_len(const char *text, size_t max, bool prose)
{
    size_t len = strnlen(text, max);
    while (len > 0 && !slice_is_text(slice_of(text, len), prose))
        len--;
    return text_is_blank(slice_of(text, len)) ? 0 : len;
}

static struct session_report *report_add(struct guard_sessions *sessions, const uint8_t *session,
                                         const char *description, struct slice record, struct slice advisory)
{
    const size_t size = strlen(description) + record.len + advisory.len + 3;
    struct session_report *report = mem_calloc(1, sizeof *report + size);
    char *record_text = stpcpy(report->description, description) + 1, *advisory_text = record_text + record.len + 1;
    CHECK(slice_to_cstr(record, record_text, record.len + 1) &&
          slice_to_cstr(advisory, advisory_text, advisory.len + 1));
    report->record = record_text;
    report->advisory = advisory_text;
    memcpy(report->session, session, sizeof report->session);
    STAILQ_INSERT_TAIL(&sessions->reports, report, entry);
    sessions->n_reports++;
    return report;
}

void session_report_begin(struct guard_sessions *sessions, const struct lapse_guard_session *session)
{
    if (session->unrecorded)
        return;
    struct session_report *report =
        report_add(sessions, session->id, session->description, slice_str(""), slice_str(""));
    grant_id_format(session->group->grant, report->grant);
    report->began_ms = session->began_ms;
}

void session_report_end(struct guard_sessions *sessions, const struct lapse_guard_session *session,
                        const struct lapse_guard_session_end *end, int64_t time_ms)
{
    if (session->unrecorded)
        return;
    const bool is_call = sessions->options.calls;
    const char *record = end->record == NULL ? "" : end->record;
    const char *advisory = !is_call ? "" : end->advisory != NULL ? end->advisory : sessions->options.advisory;
    struct session_report *report = report_add(sessions, session->id, session->description,
                                               slice_of(record, text_len(record, LIMIT_SESSION_RECORD, true)),
                                               slice_of(advisory, text_len(advisory, LIMIT_ADVISORY, false)));
    grant_id_format(session->group->grant, report->grant);
    report->ended = true;
    report->began_ms = session->began_ms;
    report->ended_ms = time_ms;
    report->call_end = is_call ? end->call_end : 0;
    report->barrier = is_call ? session->barrier : 0;
}

/* One for each revision is enough: the receipt has one reason. */
void session_report_failure(struct guard_sessions *sessions, uint64_t revision, const char *reason)
{
    if (sessions->failed_revision == revision)
        return;
    struct session_failure *failure = mem_calloc(1, sizeof *failure);
    memcpy(failure->reason, reason, text_len(reason, LIMIT_RECEIPT_REASON, false));
    failure->revision = sessions->failed_revision = revision;
    STAILQ_INSERT_TAIL(&sessions->failures, failure, entry);
    sessions->n_failures++;
}

/* Another session's failure speaks for this one only as far as it went. An end that came after it was said waits for this
 * session, and must hear of it. */
struct session_failure *session_failures_next(struct guard_sessions *sessions, uint64_t received)
{
    struct session_failure *failure;
    while ((failure = STAILQ_FIRST(&sessions->failures)) != NULL && failure->last == 0 &&
           failure->revision == sessions->said_revision && received == sessions->said_last) {
        sessions->failed_revision = 0;
        failure_drop(sessions, &sessions->failures);
    }
    return failure;
}

void session_reports_sent(struct guard_sessions *sessions, uint64_t next_ping)
{
    struct session_report *report = STAILQ_FIRST(&sessions->reports);
    CHECK(report != NULL);
    STAILQ_REMOVE_HEAD(&sessions->reports, entry);
    report->ping = next_ping;
    STAILQ_INSERT_TAIL(&sessions->reports_sent, report, entry);
}

void session_failures_sent(struct guard_sessions *sessions, uint64_t last, uint64_t next_ping, int64_t now_us)
{
    struct session_failure *failure = STAILQ_FIRST(&sessions->failures);
    CHECK(failure != NULL);
    STAILQ_REMOVE_HEAD(&sessions->failures, entry);
    sessions->failed_revision = 0;
    sessions->said_revision = failure->revision;
    sessions->said_last = failure->last = last;
    failure->ping = next_ping;
    failure->said_us = now_us;
    failure->held_us = 0;
    STAILQ_INSERT_TAIL(&sessions->failures_sent, failure, entry);
}

/* A node that dies right after it has read a failure has not told the leader: it is kept, and said again, for a while.
 */
static bool is_known(const struct session_failure *failure, uint64_t ping, int64_t now_us)
{
    return failure->ping <= ping && now_us - failure->said_us >= FAILURE_KEPT_US;
}

void session_reports_confirm(struct guard_sessions *sessions, uint64_t ping, int64_t now_us)
{
    while (!STAILQ_EMPTY(&sessions->reports_sent) && STAILQ_FIRST(&sessions->reports_sent)->ping <= ping)
        report_drop(sessions, &sessions->reports_sent);
    while (!STAILQ_EMPTY(&sessions->failures_sent) && is_known(STAILQ_FIRST(&sessions->failures_sent), ping, now_us))
        failure_drop(sessions, &sessions->failures_sent);
}

void session_reports_again(struct guard_sessions *sessions)
{
    /* That a session began is told by the sessions themselves; that it ended is known only by its report. */
    struct session_reports all = STAILQ_HEAD_INITIALIZER(all);
    struct session_report *report;
    STAILQ_CONCAT(&all, &sessions->reports_sent);
    STAILQ_CONCAT(&all, &sessions->reports);
    while ((report = STAILQ_FIRST(&all)) != NULL)
        if (report->ended) {
            STAILQ_REMOVE_HEAD(&all, entry);
            if (sessions->options.calls) { /* many are shorter than a change of nodes, and none may be missing */
                struct session_report *begin =
                    report_add(sessions, report->session, report->description, slice_str(""), slice_str(""));
                memcpy(begin->grant, report->grant, sizeof begin->grant);
                begin->began_ms = report->began_ms;
            }
            STAILQ_INSERT_TAIL(&sessions->reports, report, entry);
        } else {
            report_drop(sessions, &all);
        }
    STAILQ_CONCAT(&sessions->failures_sent, &sessions->failures);
    STAILQ_CONCAT(&sessions->failures, &sessions->failures_sent);
    for (uint32_t i = 0; i < SESSION_BUCKETS; i++)
        for (struct session_group *group = sessions->buckets[i]; group != NULL; group = group->next) {
            struct lapse_guard_session *session;
            for (session = TAILQ_FIRST(&group->sessions); session != NULL; session = TAILQ_NEXT(session, in_group))
                session_report_begin(sessions, session);
        }
}
