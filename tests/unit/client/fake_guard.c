#include "tests/unit/client/fake_guard.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "client/lib/guard/deferred_sessions.h"
#include "client/lib/guard/guard_handover.h"
#include "client/lib/guard/guard_thread.h"
#include "client/lib/guard/shared_records.h"
#include "client/lib/guard/wide_sessions.h"

struct lapse_guard *fake_guard_next;

lapse_result lapse_guard_open(const struct lapse_guard_options *options, const struct lapse_guard_callbacks *callbacks,
                              void *arg, struct lapse_guard **guard, struct lapse_error *error)
{
    (void)options, (void)error;
    *guard = fake_guard_next;
    (*guard)->callbacks = *callbacks;
    (*guard)->arg = arg;
    return lapse_ok();
}

lapse_result guard_open_with_traits(const struct lapse_guard_options *options, struct guard_traits traits,
                                    const struct lapse_guard_callbacks *callbacks, void *arg,
                                    struct lapse_guard **guard, struct lapse_error *error)
{
    (void)traits;
    return lapse_guard_open(options, callbacks, arg, guard, error);
}

void guard_record_denial(struct lapse_guard *guard, const struct lapse_guard_query *query,
                         const struct lapse_guard_decision *decision, const char *reason, bool is_observed)
{
    (void)guard, (void)query, (void)decision, (void)reason, (void)is_observed;
}

void guard_record_termination(struct lapse_guard_session *session, const char *reason, bool is_observed)
{
    (void)session, (void)reason, (void)is_observed;
}

void guard_record_gap(struct lapse_guard *guard, const char *reason, int64_t since_us)
{
    (void)guard, (void)reason, (void)since_us;
}

void guard_withhold_reports_from(struct lapse_guard *guard, int64_t time_us)
{
    (void)guard, (void)time_us;
}

void guard_register(struct lapse_guard *guard)
{
    (void)guard;
}

/* Like the real guard, reports its position in the history when it is closed. */
void lapse_guard_close(struct lapse_guard *guard)
{
    if (guard == NULL)
        return;
    guard->callbacks.on_history(guard->arg, &(struct lapse_guard_history){.epoch = 3, .revision = guard->revision});
    guard->closed = true;
}

void fake_guard_init(struct lapse_guard *guard)
{
    memset(guard, 0, sizeof *guard);
    guard->state = LAPSE_GUARD_DECIDING;
    guard->revision = 7;
}

struct fake_grant *fake_guard_grant(struct lapse_guard *guard, const char *subject, const char *resource,
                                    const char *action)
{
    CHECK(guard->n_grants < FAKE_GUARD_GRANTS);
    struct fake_grant *grant = &guard->grants[guard->n_grants++];
    *grant = (struct fake_grant){subject, resource, action, "01M0000000000000000000TEST", .counts = false};
    return grant;
}

static struct fake_grant *find_grant(struct lapse_guard *guard, const struct lapse_guard_query *query)
{
    for (uint32_t i = 0; i < guard->n_grants; i++) {
        struct fake_grant *grant = &guard->grants[i];
        bool by_token = query->token_sha256.len > 0;
        if (by_token && (grant->token == NULL || memcmp(grant->token, query->token_sha256.data, 32) != 0))
            continue;
        if (by_token && *query->subject == '\0')
            return grant;
        if (strcmp(grant->subject, query->subject) == 0 && strcmp(grant->resource, query->resource) == 0 &&
            strcmp(grant->action, query->action) == 0)
            return grant;
    }
    return NULL;
}

static bool bound_elsewhere(const struct fake_grant *grant, const struct lapse_guard_query *query)
{
    const struct lapse_bytes *shown = &query->certificate_sha256;
    return (grant->spiffe_id != NULL && strcmp(grant->spiffe_id, query->spiffe_id) != 0) ||
           (grant->address != NULL && strcmp(grant->address, query->address) != 0) ||
           (grant->certificate_sha256 != NULL &&
            (shown->len != 32 || memcmp(grant->certificate_sha256, shown->data, 32) != 0));
}

static const char *verdict_of(const struct lapse_guard *guard, const struct fake_grant *grant,
                              const struct lapse_guard_query *query)
{
    if (guard->state != LAPSE_GUARD_DECIDING)
        return lapse_guard_state_name(guard->state);
    if (guard->locked)
        return "LOCKED";
    if (grant == NULL)
        return query->token_sha256.len > 0 ? "UNKNOWN_TOKEN" : "NO_GRANT";
    return bound_elsewhere(grant, query) ? "BINDING_MISSING" : "ALLOWS";
}

static bool decide_query(struct lapse_guard *guard, const struct lapse_guard_query *query, bool use,
                         struct lapse_guard_decision *decision)
{
    struct fake_grant *grant = find_grant(guard, query);
    const char *verdict = verdict_of(guard, grant, query);
    if (strcmp(verdict, "ALLOWS") == 0 && grant->counts && (!use || grant->uses == 0))
        verdict = use ? "USED_UP" : "USE_REQUIRED";
    bool permit = strcmp(verdict, "ALLOWS") == 0;
    if (permit && grant->counts)
        grant->uses--;
    *decision = (struct lapse_guard_decision){.permit = permit,
                                              .verdict = verdict,
                                              .epoch = 1,
                                              .revision = guard->revision,
                                              .staleness_ms = 12,
                                              .valid_for_ms = permit ? 2900 : 0,
                                              .deadline_ms = permit ? 1799582400000 : 0};
    if (grant != NULL)
        (void)snprintf(decision->grant, sizeof decision->grant, "%s", grant->id);
    if (grant != NULL && query->token_sha256.len > 0)
        (void)snprintf(decision->subject, sizeof decision->subject, "%s", grant->subject);
    return permit;
}

bool lapse_guard_check(struct lapse_guard *guard, const struct lapse_guard_query *query,
                       struct lapse_guard_decision *decision)
{
    if (guard->check_us > 0)
        (void)usleep(guard->check_us);
    return decide_query(guard, query, false, decision);
}

lapse_result lapse_guard_use(struct lapse_guard *guard, const struct lapse_guard_query *query, uint32_t timeout_ms,
                             struct lapse_guard_decision *decision, struct lapse_error *error)
{
    (void)timeout_ms;
    atomic_fetch_add(&guard->holding, 1);
    while (atomic_load(&guard->hold))
        (void)usleep(1000);
    if (guard->use_fails)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "no node answers");
    (void)decide_query(guard, query, true, decision);
    return lapse_ok();
}

lapse_result lapse_guard_wait_revision(struct lapse_guard *guard, uint64_t revision, uint32_t timeout_ms,
                                       struct lapse_error *error)
{
    (void)timeout_ms;
    if (revision > 1000)
        return lapse_fail(error, LAPSE_DEADLINE_EXCEEDED, "revision %llu was not seen", (unsigned long long)revision);
    guard->revision = revision > guard->revision ? revision : guard->revision;
    return lapse_ok();
}

void lapse_guard_set_problem(struct lapse_guard *guard, const char *problem)
{
    (void)guard;
    (void)problem;
}

enum guard_name_member guard_classify_name(struct lapse_guard *guard, const struct lapse_guard_query *query)
{
    struct lapse_guard_query unnamed = *query;
    unnamed.subject = "";
    const struct fake_grant *grant = find_grant(guard, &unnamed);
    const bool is_presenter = grant != NULL && strcmp(grant->subject, query->subject) != 0;
    return is_presenter ? GUARD_NAME_IN_SPIFFE_ID : GUARD_NAME_IN_SUBJECT;
}

void guard_note_overload(struct lapse_guard *guard, const char *capacity)
{
    (void)guard;
    (void)capacity;
}

bool guard_take_excess_subject(struct lapse_guard *guard, char subject[LIMIT_SUBJECT + 1])
{
    (void)guard;
    (void)subject;
    return false;
}

lapse_result lapse_guard_reload(struct lapse_guard *guard, struct lapse_error *error)
{
    atomic_fetch_add(&guard->reloads, 1);
    return guard->reload_fails ? lapse_fail(error, LAPSE_UNAUTHENTICATED, "as the test says") : lapse_ok();
}

lapse_result lapse_guard_session_begin(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                       struct lapse_guard_decision *decision, struct lapse_guard_session **session,
                                       struct lapse_error *error)
{
    (void)error;
    *session = NULL;
    if (!decide_query(guard, &options->query, false, decision) && strcmp(decision->verdict, "USE_REQUIRED") != 0)
        return lapse_ok();
    CHECK(guard->n_sessions < FAKE_GUARD_SESSIONS);
    *session = &guard->sessions[guard->n_sessions++];
    **session = (struct lapse_guard_session){.guard = guard, .data = options->data};
    (void)snprintf((*session)->grant, sizeof(*session)->grant, "%s", options->grant == NULL ? "" : options->grant);
    guard->n_open++;
    return lapse_ok();
}

lapse_result guard_session_begin_deferred(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                          uint32_t delay_ms, struct lapse_guard_decision *decision,
                                          struct lapse_guard_session **session, struct lapse_error *error)
{
    lapse_result result = lapse_guard_session_begin(guard, options, decision, session, error);
    if (*session != NULL)
        (*session)->delay_ms = delay_ms;
    return result;
}

lapse_result guard_session_begin_wide(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                      struct lapse_guard_decision *decision, struct lapse_guard_session **session,
                                      struct lapse_error *error)
{
    return lapse_guard_session_begin(guard, options, decision, session, error);
}

void guard_session_retain_grant(struct lapse_guard_session *session)
{
    (void)session;
}

void guard_session_record(struct lapse_guard_session *session)
{
    session->delay_ms = 0;
}

void guard_session_list(struct lapse_guard_session *session)
{
    (void)session;
}

void *lapse_guard_session_data(const struct lapse_guard_session *session)
{
    return session->data;
}

static void *end_session(void *arg)
{
    struct lapse_guard_session *session = arg;
    session->guard->on_terminate_session(session, &(struct lapse_guard_termination){.reason = "REVOKED", .detail = ""});
    return NULL;
}

/* Like the real guard, waits for a callback that is in progress. */
void lapse_guard_session_close(struct lapse_guard_session *session, const struct lapse_guard_session_result *end)
{
    const char *failure = end == NULL || end->failure == NULL ? "" : end->failure;
    pthread_t thread;
    CHECK(session->data != NULL);
    if (session->guard->on_terminate_session != NULL)
        CHECK(pthread_create(&thread, NULL, end_session, session) == 0 && pthread_join(thread, NULL) == 0);
    (void)snprintf(session->failure, sizeof session->failure, "%s", failure);
    session->guard->n_open--;
    session->data = NULL;
}

void lapse_guard_session_failed(struct lapse_guard_session *session, const char *reason)
{
    CHECK(session->data != NULL);
    if (session->n_failures == 0)
        (void)snprintf(session->failure, sizeof session->failure, "%s", reason);
    session->n_failures++;
}

void lapse_guard_scan_complete(struct lapse_guard *guard)
{
    guard->n_scans++;
}

const char *lapse_guard_state_name(enum lapse_guard_state state)
{
    static const char *const names[] = {"", "STARTING", "DECIDING", "STALE", "FENCED", "FAILED"};
    return names[state];
}

void lapse_guard_get_status(struct lapse_guard *guard, struct lapse_guard_status *status)
{
    *status = (struct lapse_guard_status){.state = guard->state,
                                          .message = "as the test says",
                                          .endpoint = "",
                                          .revision = guard->revision,
                                          .grants = guard->n_grants};
}

struct guard_outages guard_get_outages(struct lapse_guard *guard)
{
    (void)guard;
    return (struct guard_outages){0};
}

bool guard_reaches_only_one_node(const struct lapse_guard *guard)
{
    (void)guard;
    return false;
}

void guard_defer(struct lapse_guard *guard, struct client_deferred *turn)
{
    (void)guard;
    turn->run(turn);
}

/* The tests of a handover use the real guard. These definitions only keep the linker from adding it. */

bool guard_can_inherit(const struct handover_guard *saved)
{
    (void)saved;
    abort();
}

struct handover_session guard_session_save(struct lapse_guard_session *session)
{
    (void)session;
    abort();
}

struct lapse_guard_session *guard_session_restore(struct lapse_guard *guard, const struct handover_session *saved,
                                                  void *data)
{
    (void)guard, (void)saved, (void)data;
    abort();
}

void guard_set_observation(struct lapse_guard *guard, const struct exposure_report *report)
{
    (void)guard, (void)report;
}

bool guard_list_presenter(struct lapse_guard *guard, const struct lapse_guard_query *query, uint32_t timeout_ms)
{
    (void)guard, (void)query, (void)timeout_ms;
    return true;
}
