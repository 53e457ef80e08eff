/* Sessions, their groups, and how they end. See guard_sessions.h. */
#include "client/guard/guard_sessions.h"

#include <openssl/rand.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "client/guard/limits.h"

#define FOLLOWERS_MAX 16 /* grants, each after the other, that a warning looks ahead */

void guard_sessions_init(struct guard_sessions *sessions, const struct session_options *options)
{
    memset(sessions, 0, sizeof *sessions);
    sessions->options = *options;
    TAILQ_INIT(&sessions->calls);
    TAILQ_INIT(&sessions->ending);
    TAILQ_INIT(&sessions->failed);
    TAILQ_INIT(&sessions->holding);
    TAILQ_INIT(&sessions->asked);
    session_reports_init(sessions);
}

static void forget_asked(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    TAILQ_REMOVE(&sessions->asked, session, in_ending);
    sessions->n_asked--;
    free(session);
}

void guard_sessions_free(struct guard_sessions *sessions)
{
    for (uint32_t i = 0; i < SESSION_BUCKETS; i++)
        while (sessions->buckets[i] != NULL) {
            /* One that is in it, or was. */
            struct lapse_guard_session *session = TAILQ_FIRST(&sessions->buckets[i]->sessions);
            guard_sessions_remove(
                sessions, session != NULL ? session : LIST_FIRST(&sessions->buckets[i]->ties)->session, NULL, 0);
        }
    while (!TAILQ_EMPTY(&sessions->asked))
        forget_asked(sessions, TAILQ_FIRST(&sessions->asked));
    session_reports_forget(sessions);
    free(sessions->heap);
}

/* ---- What the application is told */

static void call_for(struct guard_sessions *sessions, struct lapse_guard_session *session, enum session_call call)
{
    if (session->calls == 0)
        TAILQ_INSERT_TAIL(&sessions->calls, session, in_calls);
    session->calls |= call;
}

static void forget_calls(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    if (session->calls != 0)
        TAILQ_REMOVE(&sessions->calls, session, in_calls);
    session->calls = 0;
}

/* Takes the next session that the application has to hear of. One that has to end hears nothing else. */
struct lapse_guard_session *guard_sessions_take_call(struct guard_sessions *sessions, enum session_call *call)
{
    struct lapse_guard_session *session = TAILQ_FIRST(&sessions->calls);
    if (session == NULL)
        return NULL;
    unsigned calls = session->calls;
    forget_calls(sessions, session);
    *call = (calls & SESSION_CALL_END) != 0    ? SESSION_CALL_END
            : (calls & SESSION_CALL_MOVE) != 0 ? SESSION_CALL_MOVE
                                               : SESSION_CALL_WARN;
    if (*call == SESSION_CALL_MOVE && (calls & SESSION_CALL_WARN) != 0)
        call_for(sessions, session, SESSION_CALL_WARN);
    return session;
}

/* ---- Warnings */

/* How long before the end; none for whoever comes later than that. */
static const int64_t warnings_ms[] = {5 * 60 * 1000, 60 * 1000};

/* When the next warning after `time_ms` is due. */
static int64_t next_warning_ms(const struct guard_sessions *sessions, int64_t end_ms, int64_t time_ms)
{
    for (size_t i = 0; i < ARRAY_LEN(warnings_ms) && sessions->options.warned; i++)
        if (end_ms - warnings_ms[i] > time_ms)
            return end_ms - warnings_ms[i];
    return INT64_MAX;
}

static void warn_group(struct guard_sessions *sessions, struct session_group *group, int64_t time_ms)
{
    struct lapse_guard_session *session;
    int64_t due_ms = group->deadline_ms;
    for (session = TAILQ_FIRST(&group->sessions); session != NULL; session = TAILQ_NEXT(session, in_group)) {
        if (session->phase == SESSION_OPEN && session->warn_ms <= time_ms) {
            /* When it will have to end, as things are: grants that follow one another carry it on. */
            struct session_grant grant = {.deadline_ms = session->group->deadline_ms};
            for (int i = 0; i < FOLLOWERS_MAX && !session->stays; i++)
                if (!sessions->options.find(sessions->options.arg, &session->query, grant.deadline_ms, &grant))
                    break;
            session->end_ms = grant.deadline_ms;
            session->warn_ms = next_warning_ms(sessions, session->end_ms, time_ms);
            if (session->end_ms - time_ms <= warnings_ms[0])
                call_for(sessions, session, SESSION_CALL_WARN);
        }
        if (session->phase == SESSION_OPEN && session->warn_ms < due_ms)
            due_ms = session->warn_ms;
    }
    session_group_set_due(sessions, group, due_ms);
}

/* ---- Ending */

static void stop_waiting_for(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    if (session->phase == SESSION_ENDING)
        TAILQ_REMOVE(&sessions->ending, session, in_ending);
    else if (session->phase == SESSION_FAILED)
        TAILQ_REMOVE(&sessions->failed, session, in_ending);
    if (session->holds)
        TAILQ_REMOVE(&sessions->holding, session, in_holding);
    session->holds = false;
    forget_calls(sessions, session);
}

/* One open session fewer. When a group has none left, nothing waits for its deadline. */
static void count_out(struct guard_sessions *sessions, struct session_group *group)
{
    if (--group->n_open == 0)
        session_group_rest(sessions, group);
}

static void report_overdue(struct guard_sessions *sessions, const struct lapse_guard_session *session)
{
    char reason[LIMIT_SESSION_DESCRIPTION + 40];
    const char *description = session->description;
    (void)snprintf(reason, sizeof reason, "a session was not ended in time%s%s", *description == '\0' ? "" : ": ",
                   description);
    session_report_failure(sessions, session->revision, reason);
}

/* Another end concerns a FAILED session. What has ended it stays the same. */
static void report_again(struct guard_sessions *sessions, struct lapse_guard_session *session, uint64_t revision)
{
    if (revision <= session->revision)
        return;
    session->revision = revision;
    report_overdue(sessions, session);
}

/* `grant` has ended: the session's own, or the one above that. */
static void note_end(struct lapse_guard_session *session, struct grant_id grant, const struct session_end *end)
{
    if (!end->grant_ended)
        return;
    if (!session->grant_ended || grant_id_compare(session->above, grant) == 0)
        session->above = end->above;
    if (grant_id_compare(session_grant_of(session), grant) == 0 && !grant_id_is_zero(end->task))
        session->task = end->task;
    session->unseen |= end->unseen && (!session->grant_ended || !grant_id_is_zero(session->above));
    session->grant_ended = true;
}

static void end_session(struct guard_sessions *sessions, struct lapse_guard_session *session,
                        const struct session_end *end, struct grant_id grant, int64_t now_us)
{
    atomic_store(&session->until_ms, 0);
    if (grant_id_compare(grant, session->group->grant) == 0)
        note_end(session, grant, end);
    if (!sessions->options.awaited)
        return;
    if (session->phase == SESSION_OPEN) {
        count_out(sessions, session->group);
        session->reason = end->reason;
        session->detail = mem_strdup(end->detail);
        session->ended_grant = grant;
        session->ending_us = now_us;
        session->phase = SESSION_ENDING;
        TAILQ_INSERT_TAIL(&sessions->ending, session, in_ending);
        call_for(sessions, session, SESSION_CALL_END);
    }
    /* The cluster's word has come: what is still inside holds `enforced` back, or has failed already. A second word
     * (the grant is revoked after a lock has ended the session) is news only of one that has failed: it is still
     * inside. */
    bool failed = session->phase == SESSION_FAILED;
    if (end->revision == 0 || (failed ? session->revision >= end->revision : session->revision != 0))
        return;
    session->revision = end->revision;
    session->barrier = end->barrier;
    if (failed) {
        report_overdue(sessions, session);
    } else {
        session->holds = true;
        TAILQ_INSERT_TAIL(&sessions->holding, session, in_holding);
    }
}

/* ---- Calls that were only asked to stop */

static void report_asked(struct guard_sessions *sessions, uint64_t revision, const char *description)
{
    char reason[LIMIT_SESSION_DESCRIPTION + 40];
    (void)snprintf(reason, sizeof reason, "asked to stop: %s", description);
    session_report_failure(sessions, revision, reason);
}

/* Takes over a session that has left its group. One of each grant and question is enough. */
static void keep_asked(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    const struct lapse_guard_session *kept;
    TAILQ_FOREACH (kept, &sessions->asked, in_ending) {
        if (grant_id_compare(kept->ended_grant, session->ended_grant) == 0 &&
            slice_equal(kept->query.resource, session->query.resource) &&
            slice_equal(kept->query.key, session->query.key)) {
            free(session);
            return;
        }
    }
    if (sessions->n_asked == LIMIT_GUARD_ASKED_CALLS) {
        sessions->asked_until_ms = max_i64(sessions->asked_until_ms, session->end_ms + LIMIT_GUARD_ASKED_MS);
        free(session);
        return;
    }
    session->phase = SESSION_ASKED;
    session->group = NULL;
    TAILQ_INSERT_TAIL(&sessions->asked, session, in_ending);
    sessions->n_asked++;
}

/* `grant`: the one that has ended; zero if the end is not about one grant. */
static void end_asked(struct guard_sessions *sessions,
                      bool (*ends)(void *arg, const struct lapse_guard_session *session), void *arg,
                      struct grant_id grant, const struct session_end *end, int64_t time_ms)
{
    /* No barrier waits for a grant that has expired. */
    const bool is_awaited = end->barrier != 0 || (end->revision != 0 && strcmp(end->reason, "EXPIRED") != 0);
    for (struct lapse_guard_session *next, *session = TAILQ_FIRST(&sessions->asked); session != NULL; session = next) {
        next = TAILQ_NEXT(session, in_ending);
        if (time_ms >= session->end_ms + LIMIT_GUARD_ASKED_MS) {
            forget_asked(sessions, session);
            continue;
        }
        const bool is_meant = ends(arg, session);
        if (is_awaited && (is_meant || (session->unseen && end->barrier != 0)))
            report_asked(sessions, end->revision, session->description);
        if (is_meant && end->grant_ended) {
            session->end_ms = min_i64(session->end_ms, time_ms);
            note_end(session, grant, end);
        }
    }
    if (is_awaited && time_ms < sessions->asked_until_ms)
        report_asked(sessions, end->revision, "more calls than this point can remember");
}

static bool is_under(void *arg, const struct lapse_guard_session *session)
{
    const struct grant_id *grant = arg;
    return grant_id_compare(session_grant_of(session), *grant) == 0 || grant_id_compare(session->above, *grant) == 0;
}

struct ended_task {
    struct grant_id id;
    int64_t time_ms;
};

/* Only the event of a grant's end names its task. After a deadline that event may be still to come. */
static bool may_be_in(void *arg, const struct lapse_guard_session *session)
{
    const struct ended_task *task = arg;
    return session->grant_ended ? grant_id_compare(session->task, task->id) == 0 : session->end_ms <= task->time_ms;
}

void guard_sessions_end_task(struct guard_sessions *sessions, struct grant_id task, uint64_t revision,
                             const struct session_time *now)
{
    const struct session_end end = {.reason = "REVOKED", .detail = "", .revision = revision, .barrier = revision};
    struct lapse_guard_session *session;
    end_asked(sessions, may_be_in, &(struct ended_task){task, now->ms}, (struct grant_id){{0}}, &end, now->ms);
    TAILQ_FOREACH (session, &sessions->ending, in_ending)
        if (session->group->deadline_ms <= now->ms)
            end_session(sessions, session, &(struct session_end){.revision = revision}, session->group->grant, now->us);
    TAILQ_FOREACH (session, &sessions->failed, in_ending)
        if (session->grant_ended ? grant_id_compare(session->task, task) == 0 : session->group->deadline_ms <= now->ms)
            report_again(sessions, session, revision);
}

bool guard_sessions_any_asked(const struct guard_sessions *sessions, int64_t time_ms)
{
    const struct lapse_guard_session *session;
    TAILQ_FOREACH (session, &sessions->asked, in_ending)
        if (time_ms < session->end_ms + LIMIT_GUARD_ASKED_MS)
            return true;
    return time_ms < sessions->asked_until_ms;
}

/* ---- Moving */

static bool move(struct guard_sessions *sessions, struct lapse_guard_session *session, const struct session_end *end,
                 int64_t time_ms)
{
    struct session_group *left = session->group;
    struct session_grant grant;
    if (!end->moves || session->stays || session->phase != SESSION_OPEN || atomic_load(&session->until_ms) == 0 ||
        !sessions->options.find(sessions->options.arg, &session->query, time_ms, &grant))
        return false;
    CHECK(grant_id_compare(grant.id, left->grant) != 0);
    if (end->revision == 0)
        session_tie_add(session, left);
    count_out(sessions, left);
    TAILQ_REMOVE(&left->sessions, session, in_group);
    if (session->warn_ms == INT64_MAX)
        session->warn_ms = next_warning_ms(sessions, grant.deadline_ms, time_ms);
    session_group_enter(sessions, &grant, session);
    session->began_ms = time_ms;
    if (sessions->options.moved != NULL)
        sessions->options.moved(sessions->options.arg, grant.id, time_ms);
    atomic_store(&session->until_ms, grant.deadline_ms);
    session_report_begin(sessions, session);
    call_for(sessions, session, SESSION_CALL_MOVE);
    return true;
}

/* Moves the group's sessions to other grants, or ends them. The group may be gone afterwards. */
static void end_group(struct guard_sessions *sessions, struct session_group *group, const struct session_end *end,
                      const struct session_time *now)
{
    struct lapse_guard_session *session, *next;
    for (session = TAILQ_FIRST(&group->sessions); session != NULL; session = next) {
        next = TAILQ_NEXT(session, in_group);
        if (!move(sessions, session, end, now->ms))
            end_session(sessions, session, end, group->grant, now->us);
    }
    session_group_rest(sessions, group);
    session_group_drop(sessions, group);
}

void guard_sessions_end_grant(struct guard_sessions *sessions, struct grant_id grant, const struct session_end *end,
                              const struct session_time *now)
{
    struct session_group *group = session_group_find(sessions, grant);
    struct lapse_guard_session *session;
    end_asked(sessions, is_under, &grant, grant, end, now->ms);
    /* Those that are ending may become ASKED or FAILED. */
    if (sessions->options.calls || !grant_id_is_zero(end->above)) {
        TAILQ_FOREACH (session, &sessions->ending, in_ending)
            if (grant_id_compare(session->above, grant) == 0)
                note_end(session, grant, end);
    }
    /* Their own grant has left the cache, so this end would not find them. */
    TAILQ_FOREACH (session, &sessions->failed, in_ending) {
        const bool is_above = grant_id_compare(session->above, grant) == 0;
        if (is_above)
            note_end(session, grant, end);
        if (is_above || (session->unseen && end->barrier != 0))
            report_again(sessions, session, end->revision);
    }
    if (group == NULL)
        return;
    /* The event of the grant's end has come: it decides about those that have moved away from it. */
    struct session_tie *tie;
    while ((tie = LIST_FIRST(&group->ties)) != NULL) {
        if (!end->moves)
            end_session(sessions, tie->session, end, group->grant, now->us);
        session_tie_drop(tie);
    }
    end_group(sessions, group, end, now);
}

void guard_sessions_end_those(struct guard_sessions *sessions,
                              bool (*ends)(void *arg, const struct lapse_guard_session *session), void *arg,
                              const struct session_end *end, const struct session_time *now)
{
    end_asked(sessions, ends, arg, (struct grant_id){{0}}, end, now->ms);
    for (uint32_t i = 0; i < SESSION_BUCKETS; i++)
        for (struct session_group *group = sessions->buckets[i]; group != NULL; group = group->next) {
            struct lapse_guard_session *session;
            for (session = TAILQ_FIRST(&group->sessions); session != NULL; session = TAILQ_NEXT(session, in_group))
                if (ends(arg, session))
                    end_session(sessions, session, end, group->grant, now->us);
        }
}

void guard_sessions_end_all(struct guard_sessions *sessions, const struct session_end *end,
                            const struct session_time *now)
{
    while (sessions->heap_n > 0)
        end_group(sessions, sessions->heap[1], end, now);
}

void guard_sessions_end_due(struct guard_sessions *sessions, const struct session_time *now)
{
    const struct session_end end = {.reason = "EXPIRED", .detail = "", .moves = true};
    while (sessions->heap_n > 0 && sessions->heap[1]->due_ms <= now->ms) {
        struct session_group *group = sessions->heap[1];
        if (group->deadline_ms <= now->ms)
            end_group(sessions, group, &end, now);
        else
            warn_group(sessions, group, now->ms);
    }
}

int64_t guard_sessions_look(struct guard_sessions *sessions, int64_t now_us)
{
    struct lapse_guard_session *session;
    while ((session = TAILQ_FIRST(&sessions->ending)) != NULL) {
        if (now_us < session->ending_us + sessions->options.end_us)
            return session->ending_us + sessions->options.end_us;
        stop_waiting_for(sessions, session);
        session->phase = SESSION_FAILED;
        TAILQ_INSERT_TAIL(&sessions->failed, session, in_ending);
        if (session->revision != 0)
            report_overdue(sessions, session);
    }
    return INT64_MAX;
}

uint64_t guard_sessions_enforced(const struct guard_sessions *sessions, uint64_t received)
{
    const struct lapse_guard_session *first = TAILQ_FIRST(&sessions->holding);
    return first == NULL || first->revision > received ? received : first->revision - 1;
}

/* ---- Beginning and leaving */

static size_t texts_size(const struct session_terms *terms)
{
    const struct grant_query *query = terms->query;
    return strlen(terms->description) + 1 + query->subject.len + query->resource.len + query->action.len +
           query->spiffe_id.len + query->certificate_sha256.len + query->address.len + query->token_sha256.len +
           query->key.len + query->requester.len;
}

static struct slice keep_text(char **at, struct slice text)
{
    struct slice kept = slice_of(*at, text.len);
    if (text.len > 0)
        memcpy(*at, text.data, text.len);
    *at += text.len;
    return kept;
}

static void keep_texts(struct lapse_guard_session *session, const struct session_terms *terms)
{
    const struct grant_query *query = terms->query;
    char *at = session->texts;
    session->query = (struct grant_query){.subject = keep_text(&at, query->subject),
                                          .resource = keep_text(&at, query->resource),
                                          .action = keep_text(&at, query->action),
                                          .spiffe_id = keep_text(&at, query->spiffe_id),
                                          .certificate_sha256 = keep_text(&at, query->certificate_sha256),
                                          .address = keep_text(&at, query->address),
                                          .token_sha256 = keep_text(&at, query->token_sha256),
                                          .key = keep_text(&at, query->key),
                                          .requester = keep_text(&at, query->requester)};
    session->description = strcpy(at, terms->description);
}

struct lapse_guard_session *guard_sessions_begin(struct guard_sessions *sessions, const struct session_grant *grant,
                                                 const struct session_terms *terms, int64_t time_ms)
{
    if (sessions->n >= LIMIT_GUARD_SESSIONS ||
        (!terms->unrecorded &&
         (sessions->n_recorded >= LIMIT_SESSIONS_PER_POINT || sessions->n_reports >= LIMIT_SESSIONS_PER_POINT)))
        return NULL;
    struct lapse_guard_session *session = mem_calloc(1, sizeof *session + texts_size(terms));
    CHECK(RAND_bytes(session->id, sizeof session->id) == 1);
    keep_texts(session, terms);
    session->data = terms->data;
    session->stays = terms->stays;
    session->began_ms = sessions->options.calls ? time_ms : 0;
    session->unrecorded = terms->unrecorded;
    session->warn_ms = next_warning_ms(sessions, grant->deadline_ms, time_ms);
    SLIST_INIT(&session->ties);
    atomic_init(&session->until_ms, grant->deadline_ms);
    session_group_enter(sessions, grant, session);
    sessions->n++;
    sessions->n_recorded += !session->unrecorded;
    session_report_begin(sessions, session);
    return session;
}

void guard_sessions_remove(struct guard_sessions *sessions, struct lapse_guard_session *session,
                           const struct lapse_guard_session_end *end, int64_t time_ms)
{
    struct session_group *group = session->group;
    static const struct lapse_guard_session_end no_more;
    end = end == NULL ? &no_more : end;
    const bool asked = sessions->options.calls && end->call_end == LAPSE_CALL_ASKED;
    if (session->holds && end->failure != NULL)
        session_report_failure(sessions, session->revision, end->failure);
    else if (session->holds && asked)
        report_asked(sessions, session->revision, session->description);
    session->ended_grant = group->grant;
    session->end_ms = session->grant_ended && time_ms != 0 ? time_ms : group->deadline_ms;
    stop_waiting_for(sessions, session);
    if (session->phase == SESSION_OPEN)
        count_out(sessions, group);
    session_report_end(sessions, session, end, time_ms);
    session_ties_drop(sessions, session);
    TAILQ_REMOVE(&group->sessions, session, in_group);
    session_group_drop(sessions, group);
    sessions->n--;
    sessions->n_recorded -= !session->unrecorded;
    free(session->detail);
    if (asked)
        keep_asked(sessions, session);
    else
        free(session);
}
