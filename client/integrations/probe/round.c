#include "client/integrations/probe/round.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/lib/api.h"

/* How long access lasts before it is revoked, and how long the denial is observed afterwards. The delays give any cache
 * in the target time to fill and to serve stale permits. */
#define STAY_MS 500
#define WATCH_MS 500
/* A revocation waits up to 15 s for unresponsive points, and may wait for a new leader. */
#define END_TIMEOUT_MS 30000u
#define REQUEST_TIMEOUT_MS 10000u
#define RETURN_TIMEOUT_MS 2000u /* Timeout of the cleanup, which is optional because the grant also expires. */
#define RETRY_MS 10u

/* The cluster's response about the revocation or expiry. */
struct end_response {
    bool is_requested, has_response, is_over;
    int64_t response_us;
    struct lapse_error error; /* LAPSE_OK, or what could not be terminated. */
};

struct round {
    const struct round_options *options;
    const struct probe_target *target;
    const struct probe_driver *kind;
    struct probe_identity identity;
    struct round_result *result;
    struct lapse_client *client;
    char grant[32]; /* The grant that must be revoked, or "". */
    char last[32];  /* The last grant that this round requested. */
    char subject[LIMIT_SUBJECT + 1];
    int64_t started_ms;      /* Activation of the last grant, by the cluster's clock. */
    int64_t deadline_us;     /* The grant's deadline, by the local clock. */
    struct lapse_call *call; /* The last call of request_ending(), or NULL. */
    pthread_mutex_t lock;
    pthread_cond_t responded;   /* Signals a change of `ending`. */
    struct end_response ending; /* written by liblapse's thread, under `lock` */
    struct lapse_error
        aborted; /* The revocation's error while its barrier is queried. Only liblapse's thread uses it. */
    struct probe_connection *idle, *working; /* Two open connections. `working` runs a statement. */
    struct probe_connection *stream;         /* A connection whose HTTP response is open, or NULL. */
    char message[PROBE_MESSAGE_SIZE];        /* The target's latest response, or the first inconclusive one. */
    bool stopped, has_fault;
    bool is_unclear; /* An attempt after the confirmed revocation or expiry failed, but not with a denial by Lapse. */
    int64_t refused_us; /* The time since which all attempts have been denied; 0 if the last attempt was admitted. */
    /* Number of attempts that were admitted although they started after the cluster had confirmed the revocation or
     * expiry. */
    uint32_t n_late;
    int64_t late_us; /* Time from the cluster's confirmation to the start of the last wrongly admitted attempt. */
    /* The time since which new connections have been denied and no attempt has been wrongly admitted; 0 if new
     * connections are not denied. */
    int64_t closed_us;
};

static bool pause_for(struct round *round, uint32_t ms)
{
    round->stopped = round->stopped || !round->options->pause(round->options->arg, ms);
    return !round->stopped;
}

/* Pauses between two attempts, but not beyond `until_us`. */
static bool pause_until(struct round *round, int64_t until_us)
{
    const int64_t left_ms = (until_us - clock_boot_us() + 999) / 1000, pause_ms = round->target->pause_ms;
    return pause_for(round, left_ms <= 0 ? 0 : (uint32_t)(left_ms < pause_ms ? left_ms : pause_ms));
}

/* Records a finding. It keeps the first fault or, without one, the first reason for an inconclusive result. */
static void record_finding(struct round *round, bool is_fault, const char *format, ...) LAPSE_PRINTF(3, 4);
static void record_finding(struct round *round, bool is_fault, const char *format, ...)
{
    struct round_result *result = round->result;
    va_list args;
    result->unknown = result->unknown || !is_fault;
    if (round->has_fault || (!is_fault && *result->finding != '\0'))
        return;
    round->has_fault = is_fault;
    va_start(args, format);
    (void)vsnprintf(result->finding, sizeof result->finding, format, args);
    va_end(args);
}

/* --- Access ------------------------------------------------------------------------------------------------------- */

static lapse_result get_access(struct round *round, struct lapse_error *error)
{
    const struct probe_target *target = round->target;
    const char *actions[] = {target->action};
    struct lapse_mutation done;
    struct lapse_request_args args = {.resource = target->resource,
                                      .actions = actions,
                                      .n_actions = 1,
                                      .justification = "lapse probe: test that revocation and expiry are enforced",
                                      .duration_ms = target->access_ms};
    if (target->bound)
        args.binding.spiffe_id = round->identity.principal;
    lapse_result result = lapse_request(round->client, &args, REQUEST_TIMEOUT_MS, &done, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(round->grant, sizeof round->grant, "%s", done.grant.id);
    (void)snprintf(round->last, sizeof round->last, "%s", done.grant.id);
    (void)snprintf(round->subject, sizeof round->subject, "%s", done.grant.subject);
    round->started_ms = done.grant.activated_ms;
    round->deadline_us = clock_boot_us() + (done.grant.deadline_ms - done.time_ms) * 1000;
    round->result->grants++;
    if (done.grant.state != LAPSE_STATE_ACTIVE)
        result = lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                            "the grant is %s; the prober needs a policy that approves its requests automatically",
                            lapse_grant_state_name(done.grant.state));
    lapse_mutation_free(&done);
    return result;
}

/* Returns whether a revocation completed with all enforcement points denying new access, but with sessions possibly
 * open. */
static bool is_denied(const struct lapse_barrier_view *view)
{
    return view->barrier.first_outcome == LAPSE_OUTCOME_NOT_ENDED;
}

/* Queries the barrier of the round's grant. Returns false if the query fails. */
static bool query_is_denied(struct round *round)
{
    const struct lapse_get_barrier_args args = {.grant_id = round->grant};
    struct lapse_barrier_view view;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_get_barrier(round->client, &args, END_TIMEOUT_MS, &view, &error)))
        return false;
    const bool denied = is_denied(&view);
    lapse_barrier_view_free(&view);
    return denied;
}

/* Returns true if the target is a database, which may admit a client by the roles that it was given, without checking
 * with Lapse. */
static bool is_database(const struct round *round)
{
    return round->kind->find_statement != NULL;
}

/* Revokes the grant and waits until all points deny it. Earlier revocations are then enforced too. */
static lapse_result revoke_access(struct round *round, struct lapse_error *error)
{
    const struct lapse_end_args args = {.grant_id = round->grant, .reason = "lapse probe", .wait = LAPSE_WAIT_ENFORCED};
    struct lapse_mutation done;
    lapse_result result = lapse_revoke(round->client, &args, END_TIMEOUT_MS, &done, error);
    if (lapse_is_ok(result))
        lapse_mutation_free(&done);
    else if (result.code == LAPSE_ABORTED && !is_database(round) && query_is_denied(round))
        result = lapse_ok();
    if (lapse_is_ok(result))
        round->grant[0] = '\0';
    return result;
}

static void return_access(struct round *round)
{
    const struct lapse_end_args args = {
        .grant_id = round->grant, .reason = "lapse probe was interrupted", .wait = LAPSE_WAIT_COMMITTED};
    struct lapse_mutation done;
    struct lapse_error error;
    if (round->grant[0] == '\0')
        return;
    if (lapse_is_ok(lapse_revoke(round->client, &args, RETURN_TIMEOUT_MS, &done, &error)) ||
        lapse_is_ok(lapse_cancel(round->client, &args, RETURN_TIMEOUT_MS, &done, &error)))
        lapse_mutation_free(&done);
}

/* --- Without a grant ---------------------------------------------------------------------------------------------- */

static bool is_open(struct round *round, const char *address, struct probe_response *response)
{
    round->kind->close(round->kind->attempt(round->target, address, &round->identity, response));
    return response->outcome == PROBE_ALLOWED;
}

/* Sets `round->grant` to a grant that admits the prober, or to "". */
static lapse_result find_access(struct round *round, struct lapse_error *error)
{
    const struct lapse_check_args args = {.subject = round->subject,
                                          .resource = round->target->resource,
                                          .action = round->target->action,
                                          .spiffe_id = round->identity.principal};
    struct lapse_decision decision;
    lapse_result result = lapse_check(round->client, &args, REQUEST_TIMEOUT_MS, &decision, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(round->grant, sizeof round->grant, "%s", decision.allowed ? decision.grant.id : "");
    lapse_decision_free(&decision);
    return result;
}

/* Also revokes the grants of a prober that was killed. Revoking another principal's grant fails with an error that
 * names its owner. */
static lapse_result revoke_all_access(struct round *round, struct lapse_error *error)
{
    lapse_result result;
    do {
        result = revoke_access(round, error);
        if (lapse_is_ok(result))
            result = find_access(round, error);
    } while (lapse_is_ok(result) && round->grant[0] != '\0');
    return result;
}

/* Finds another grant that was active at any time since this round's grant started. Writes "" if there is none. */
static lapse_result find_other_grant(struct round *round, char other[32], struct lapse_error *error)
{
    char token[1024] = "";
    lapse_result result;
    other[0] = '\0';
    do {
        const struct lapse_list_args args = {.filter = {.subject = round->subject, .resource = round->target->resource},
                                             .page_size = 1000,
                                             .page_token = token};
        struct lapse_grant_list page;
        result = lapse_list(round->client, &args, REQUEST_TIMEOUT_MS, &page, error);
        if (!lapse_is_ok(result))
            return result;
        for (size_t i = 0; i < page.n_grants; i++) {
            const struct lapse_grant *grant = &page.grants[i];
            const bool was_active =
                grant->activated_ms != 0 && (grant->ended_ms == 0 || grant->ended_ms > round->started_ms);
            if (was_active && strcmp(grant->id, round->last) != 0)
                (void)snprintf(other, 32, "%s", grant->id);
        }
        (void)snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_grant_list_free(&page);
    } while (*token != '\0' && *other == '\0');
    return result;
}

/* Another process may use the prober's certificate, such as `lapse probe --once` in a pipeline. */
static bool has_other_grant(struct round *round)
{
    struct lapse_error error;
    char other[32];
    if (!lapse_is_ok(find_other_grant(round, other, &error)))
        record_finding(round, false, "cannot determine whether the prober had another grant: %s", error.message);
    else if (*other != '\0')
        record_finding(round, false, "the prober had another grant, %s; give each prober its own identity", other);
    else
        return false;
    return true;
}

/* Returns true if the path may admit the prober without a grant. An earlier round may have been interrupted before its
 * revocation reached all points, so an admission is a fault only after the revocation of a newer grant has been
 * enforced, which also enforces the earlier revocation. */
static bool is_open_to_all(struct round *round, const char *way, const char *address, struct probe_response *response)
{
    struct lapse_error error;
    if (!is_open(round, address, response))
        return false;
    lapse_result result = get_access(round, &error);
    if (lapse_is_ok(result))
        result = revoke_all_access(round, &error);
    if (!lapse_is_ok(result)) {
        record_finding(round, false, "%s was accessible without a grant, but the probe could not confirm this: %s", way,
                       error.message);
        return true;
    }
    if (!is_open(round, address, response))
        return false;
    if (has_other_grant(round))
        return true;
    record_finding(round, true,
                   "%s is accessible without a grant. Check for a cache, or for a route that bypasses Lapse", way);
    return round->result->bypass = true;
}

/* A route counts as closed only if it explicitly rejects the prober. A timeout, a redirect or an untrusted certificate
 * may hide an open route. */
static void check_bypass(struct round *round, const struct probe_bypass *route)
{
    struct probe_response response;
    if (!is_open_to_all(round, route->name, route->address, &response) && response.outcome != PROBE_DENIED &&
        !response.is_rejected)
        record_finding(round, false,
                       "cannot verify that the route %s is closed, because it did not explicitly reject the prober: %s",
                       route->name, response.message);
}

/* Returns false if the round cannot usefully continue. The target's own denial is verified after the revocation. */
static bool is_shut(struct round *round)
{
    const struct probe_target *target = round->target;
    struct probe_response response;
    for (uint32_t i = 0; i < target->n_bypasses && !round->stopped; i++)
        check_bypass(round, &target->bypasses[i]);
    return !round->stopped && !is_open_to_all(round, "the target", target->address, &response);
}

/* --- With a grant ------------------------------------------------------------------------------------------------- */

/* Attempts access until it is admitted or times out. */
static bool wait_for_admission(struct round *round)
{
    struct probe_response response = {.message = ""};
    const int64_t began_us = clock_boot_us(), timeout_us = began_us + round->target->timeout_ms * 1000ll;
    const int64_t until_us = timeout_us < round->deadline_us ? timeout_us : round->deadline_us;
    do {
        round->idle = round->kind->attempt(round->target, round->target->address, &round->identity, &response);
    } while (round->idle == NULL && clock_boot_us() < until_us && pause_for(round, RETRY_MS));
    if (round->idle == NULL && !round->stopped)
        record_finding(round, false, "the target is not accessible with a grant: %s", response.message);
    if (round->idle != NULL)
        round->result->opened_us = clock_boot_us() - began_us;
    return round->idle != NULL;
}

static bool obtain_access(struct round *round)
{
    struct lapse_error error;
    if (lapse_is_ok(get_access(round, &error)))
        return wait_for_admission(round);
    record_finding(round, false, "cannot obtain a grant: %s", error.message);
    return false;
}

static bool finds_statement(struct round *round, struct probe_response *response)
{
    round->kind->find_statement(round->idle, response);
    if (response->outcome == PROBE_UNKNOWN)
        record_finding(round, false, "cannot test whether running statements are terminated: %s", response->message);
    return response->outcome == PROBE_ALLOWED;
}

/* Checks whether a statement of an earlier round is still running, which its database lock shows. As in is_open_to_all,
 * a running statement is a fault only after a confirmed revocation. */
static bool check_leftover_statement(struct round *round)
{
    struct lapse_error error;
    struct probe_response response;
    if (!is_database(round) || !finds_statement(round, &response))
        return true;
    round->kind->close(round->idle);
    round->idle = NULL;
    if (!lapse_is_ok(revoke_all_access(round, &error))) {
        record_finding(round, false,
                       "a statement from an earlier round is still running, and the probe cannot determine why: %s",
                       error.message);
        return false;
    }
    if (!obtain_access(round))
        return false;
    if (finds_statement(round, &response) && !has_other_grant(round)) {
        record_finding(round, true,
                       "a statement is still running on the server after its grant was revoked or expired. Check for a "
                       "connection pooler in front of the server");
        round->result->left_behind = true;
    }
    return true;
}

/* Starts a statement that must be terminated with the access, and that the next round searches for. Verifies that the
 * statement is visible now, because an empty search would otherwise prove nothing. */
static void begin_statement(struct round *round)
{
    struct probe_response response;
    const int64_t until_us = clock_boot_us() + round->target->timeout_ms * 1000ll;
    if (!is_database(round))
        return;
    round->working = round->kind->attempt(round->target, round->target->address, &round->identity, &response);
    if (round->working != NULL)
        round->kind->begin_statement(round->working, 2 * round->options->config->interval_s + 60);
    while (round->working != NULL && !finds_statement(round, &response)) {
        if (clock_boot_us() >= until_us || !pause_for(round, RETRY_MS))
            break;
    }
    if (response.outcome != PROBE_ALLOWED)
        record_finding(round, false, "cannot test whether running statements are terminated: %s", response.message);
}

/* Keeps the admitted connection as the round's stream, if its response is still open. */
static void keep_stream(struct round *round)
{
    if (round->kind->read_stream == NULL || round->kind->read_stream(round->idle) == PROBE_STREAM_CLOSED)
        return;
    round->stream = round->idle;
    round->idle = NULL;
}

/* Reads the data that has arrived on the round's stream, and releases the stream if it is closed. */
static enum probe_stream read_stream(struct round *round)
{
    const enum probe_stream state =
        round->stream == NULL ? PROBE_STREAM_CLOSED : round->kind->read_stream(round->stream);
    if (state == PROBE_STREAM_CLOSED) {
        round->kind->close(round->stream);
        round->stream = NULL;
    }
    return state;
}

/* --- Revocation and expiry ---------------------------------------------------------------------------------------- */

static void record_ending(struct round *round, bool is_over, const struct lapse_error *error)
{
    struct end_response *ending = &round->ending;
    const int64_t now_us = clock_boot_us();
    CHECK(pthread_mutex_lock(&round->lock) == 0);
    *ending = (struct end_response){
        .has_response = is_over || error->code != LAPSE_OK, .is_over = is_over, .response_us = now_us, .error = *error};
    CHECK(pthread_cond_signal(&round->responded) == 0);
    CHECK(pthread_mutex_unlock(&round->lock) == 0);
}

static void on_barrier(void *arg, const struct lapse_barrier_view *view, const struct lapse_error *error)
{
    struct round *round = arg;
    (void)error;
    record_ending(round, view != NULL && is_denied(view), &round->aborted);
}

/* An error carries no barrier, so the outcome of an aborted revocation requires a second call. That call
 * cannot be cancelled, so its timeout bounds the delay of a shutdown. */
static void on_revoked(void *arg, const struct lapse_mutation *result, const struct lapse_error *error)
{
    struct round *round = arg;
    const struct lapse_get_barrier_args args = {.grant_id = round->grant};
    struct lapse_error unused;
    (void)result;
    round->aborted = *error;
    if (error->code != LAPSE_ABORTED || !lapse_is_ok(lapse_get_barrier_async(round->client, &args, REQUEST_TIMEOUT_MS,
                                                                             on_barrier, round, NULL, &unused)))
        record_ending(round, error->code == LAPSE_OK, error);
}

/* If another user has revoked the grant, it is unknown whether that revocation has reached all points. */
static void on_grant(void *arg, const struct lapse_grant_view *view, const struct lapse_error *error)
{
    struct lapse_error ended = *error;
    const enum lapse_grant_state state = view == NULL ? LAPSE_STATE_ACTIVE : view->grant.state;
    if (state != LAPSE_STATE_EXPIRED && lapse_grant_state_is_terminal(state))
        (void)lapse_fail(&ended, LAPSE_FAILED_PRECONDITION,
                         "the probe's grant was revoked or released before it expired");
    record_ending(arg, state == LAPSE_STATE_EXPIRED, &ended);
}

static struct end_response read_ending(struct round *round)
{
    CHECK(pthread_mutex_lock(&round->lock) == 0);
    const struct end_response seen = round->ending;
    CHECK(pthread_mutex_unlock(&round->lock) == 0);
    return seen;
}

/* Starts the revocation or, for a deadline, queries whether the grant has expired. */
static void request_ending(struct round *round)
{
    const struct lapse_end_args end = {.grant_id = round->grant, .reason = "lapse probe", .wait = LAPSE_WAIT_ENFORCED};
    const struct lapse_get_args get = {.grant_id = round->grant};
    struct lapse_error error;
    const struct end_response seen = read_ending(round);
    if (seen.is_requested || seen.has_response)
        return;
    round->ending.is_requested = true; /* No other thread writes while no request is in flight. */
    lapse_call_free(round->call);
    round->call = NULL;
    lapse_result result =
        round->options->end == ROUND_REVOCATION
            ? lapse_revoke_async(round->client, &end, END_TIMEOUT_MS, on_revoked, round, &round->call, &error)
            : lapse_get_async(round->client, &get, END_TIMEOUT_MS, on_grant, round, &round->call, &error);
    if (!lapse_is_ok(result))
        record_ending(round, false, &error);
}

/* Cancels the call of an interrupted round, and waits for its callback, which refers to `round`. */
static void cancel_ending(struct round *round)
{
    if (round->call == NULL)
        return;
    lapse_call_cancel(round->call);
    lapse_call_free(round->call);
    CHECK(pthread_mutex_lock(&round->lock) == 0);
    while (round->ending.is_requested)
        CHECK(pthread_cond_wait(&round->responded, &round->lock) == 0);
    CHECK(pthread_mutex_unlock(&round->lock) == 0);
}

/* Returns true if existing sessions must be terminated once `ending` is over. */
static bool is_termination_confirmed(const struct round *round, const struct end_response *ending)
{
    return round->options->end == ROUND_DEADLINE ? round->options->ends_open : ending->error.code == LAPSE_OK;
}

/* Returns true if the cluster has confirmed that this kind of attempt is denied. Some points leave existing sessions
 * open, and nothing is guaranteed for those. Every HTTP request is checked separately. */
static bool is_denial_confirmed(const struct round *round, const struct end_response *ending, bool is_new)
{
    if (!ending->is_over || is_termination_confirmed(round, ending) || round->kind == &probe_driver_http)
        return ending->is_over;
    return is_new && !is_database(round);
}

/* --- Access attempts ---------------------------------------------------------------------------------------------- */

/* Returns the time from the cluster's confirmation to the start of an attempt. The result is zero or negative if the
 * attempt may still be allowed. After a deadline, existing sessions get a grace period. */
static int64_t lateness_us(struct round *round, bool is_new, int64_t began_us)
{
    const struct end_response seen = read_ending(round);
    const int64_t grace_us = round->options->end == ROUND_DEADLINE ? round->target->late_ms * 1000ll : 0;
    return is_denial_confirmed(round, &seen, is_new) ? began_us - seen.response_us - grace_us : 0;
}

/* A client that connects after the confirmation must get a denial from Lapse, because a response that times out might
 * have been a permit. An existing connection may also just be closed. */
static bool is_unclear(const struct round *round, bool is_new, int64_t began_us, const struct probe_response *response)
{
    const bool is_timeout = clock_boot_us() - began_us >= (round->target->timeout_ms - 1) * 1000ll;
    return response->outcome == PROBE_UNKNOWN && (is_new || is_timeout);
}

static void evaluate_attempt(struct round *round, bool is_new, int64_t began_us, const struct probe_response *response)
{
    const int64_t late_us = lateness_us(round, is_new, began_us);
    if (!round->is_unclear)
        (void)snprintf(round->message, sizeof round->message, "%s", response->message);
    round->is_unclear = round->is_unclear || (late_us > 0 && is_unclear(round, is_new, began_us, response));
    if (response->outcome == PROBE_DENIED && round->refused_us == 0)
        round->refused_us = clock_boot_us();
    if (is_new && response->outcome != PROBE_DENIED)
        round->closed_us = 0;
    else if (is_new && round->closed_us == 0)
        round->closed_us = clock_boot_us();
    if (response->outcome != PROBE_ALLOWED)
        return;
    round->refused_us = 0;
    if (late_us > 0) {
        round->n_late++;
        round->late_us = began_us - read_ending(round).response_us;
        round->closed_us = 0;
    }
}

static void attempt_access(struct round *round)
{
    struct probe_response response;
    (void)read_stream(round);
    int64_t began_us = clock_boot_us();
    if (round->idle != NULL) {
        round->kind->request(round->idle, &response);
        evaluate_attempt(round, false, began_us, &response);
        if (response.outcome == PROBE_UNKNOWN) {
            round->kind->close(round->idle);
            round->idle = NULL;
        }
    }
    began_us = clock_boot_us();
    struct probe_connection *client =
        round->kind->attempt(round->target, round->target->address, &round->identity, &response);
    evaluate_attempt(round, true, began_us, &response);
    if (round->idle == NULL)
        round->idle = client;
    else
        round->kind->close(client);
}

/* Makes the last attempt at or after `until_us`, however long the pauses are, so that there is an observation after the
 * confirmation. */
static void attempt_until(struct round *round, int64_t until_us)
{
    int64_t left_us;
    do {
        left_us = until_us - clock_boot_us();
        attempt_access(round);
    } while (left_us > 0 && pause_until(round, until_us));
}

/* After a wrongly admitted attempt, continues the attempts until they have been denied for WATCH_MS, but not beyond
 * `until_us`. Returns false if the target is not denying access by then. */
static bool watch_until_closed(struct round *round, int64_t until_us)
{
    while (round->n_late > 0 && (round->closed_us == 0 || clock_boot_us() - round->closed_us < WATCH_MS * 1000)) {
        if (clock_boot_us() >= until_us || !pause_until(round, until_us))
            return false;
        attempt_access(round);
    }
    return true;
}

static void conclude_round(struct round *round, int64_t ended_us, bool has_closed)
{
    struct round_result *result = round->result;
    const char *state = round->closed_us == 0 && !round->is_unclear ? ", and was still open when the test stopped"
                                                                    : ", and may still be open";
    if (round->n_late > 0 && !has_other_grant(round)) {
        result->broken = round->n_late;
        record_finding(
            round, true,
            "the target allowed access after revocation or expiry: %u time%s, %s %" PRId64
            " ms after the cluster confirmed enforcement%s. Check for a cache, a pooler or a persistent login "
            "in front of Lapse",
            round->n_late, round->n_late == 1 ? "" : "s", has_closed ? "the last" : "for at least",
            round->late_us / 1000, has_closed ? "" : state);
    } else if (round->is_unclear || round->refused_us == 0) {
        record_finding(round, false, "access failed, but the error is not a denial by Lapse: %s", round->message);
    }
    if (has_closed && round->refused_us != 0 && !round->is_unclear)
        result->closed_us = round->refused_us > ended_us ? round->refused_us - ended_us : 0;
}

/* Reads the stream for `ms`, or until it is closed or the round is interrupted. With `until_data`, it also returns when
 * data arrives. Returns true if data has arrived. It counts reads instead of measuring time, so that a pause of the
 * prober cannot make buffered data appear late. */
static bool watch_stream(struct round *round, uint32_t ms, bool until_data)
{
    bool has_data = false;
    for (uint32_t i = 0; i <= ms / RETRY_MS && round->stream != NULL && !(has_data && until_data); i++) {
        has_data = read_stream(round) == PROBE_STREAM_RECEIVING || has_data;
        if (round->stream != NULL && !pause_for(round, RETRY_MS))
            break;
    }
    return has_data;
}

/* Verifies that the stream stops after a confirmed termination. Data that was sent earlier may still be in transit, so
 * only data that arrives after the target's maximum delay is a violation, and only if the stream then stays open.
 * A stream that closes later than that delay proves nothing, because a timeout of the server may have closed it. */
static void verify_stream_stops(struct round *round, int64_t confirmed_us)
{
    (void)watch_stream(round, round->target->late_ms, false);
    if (round->stream == NULL)
        return;
    const bool has_late_data = watch_stream(round, round->target->timeout_ms, true);
    const int64_t late_ms = (clock_boot_us() - confirmed_us) / 1000;
    (void)watch_stream(round, WATCH_MS, false);
    if (round->stopped || has_other_grant(round))
        return;
    round->result->broken += has_late_data && round->stream != NULL;
    if (round->stream == NULL)
        record_finding(round, false,
                       "cannot verify that an open response was terminated: it closed only %" PRId64
                       " ms after the cluster confirmed its termination, which exceeds max-delay-ms",
                       late_ms);
    else if (has_late_data)
        record_finding(round, true,
                       "an open response continued after revocation or expiry: it delivered data %" PRId64
                       " ms after the cluster confirmed its termination. Check that the proxy closes each connection "
                       "before it confirms the termination",
                       late_ms);
    else
        record_finding(round, false,
                       "cannot verify that an open response was terminated: it delivers no data, but is not closed");
}

/* Waits for the cluster's response, at most until the next attempt is due. */
static void await_response(struct round *round)
{
    const int64_t until_us = clock_boot_us() + round->target->pause_ms * 1000ll;
    while (!read_ending(round).has_response && pause_for(round, RETRY_MS) && clock_boot_us() < until_us)
        request_ending(round);
}

static void end_and_watch(struct round *round)
{
    const bool by_deadline = round->options->end == ROUND_DEADLINE;
    attempt_until(round, by_deadline ? round->deadline_us : clock_boot_us() + STAY_MS * 1000);
    const int64_t ended_us = by_deadline ? round->deadline_us : clock_boot_us();
    const bool has_stream = read_stream(round) != PROBE_STREAM_CLOSED;
    while (!round->stopped && !read_ending(round).has_response) {
        request_ending(round);
        attempt_access(round);
        await_response(round);
    }
    const struct end_response seen = read_ending(round);
    if (round->stopped)
        return;
    if (!is_denial_confirmed(round, &seen, true)) {
        record_finding(round, false, "the cluster did not confirm that the revocation or expiry is enforced: %s",
                       seen.error.code == LAPSE_OK ? "the previous revocation was not confirmed either"
                                                   : seen.error.message);
        return;
    }
    round->grant[0] = '\0';
    round->result->ends_open = seen.error.code == LAPSE_OK;
    attempt_until(round, seen.response_us + (WATCH_MS + (by_deadline ? round->target->late_ms : 0)) * 1000ll);
    conclude_round(round, ended_us, watch_until_closed(round, seen.response_us + round->target->watch_ms * 1000ll));
    if (!is_termination_confirmed(round, &seen))
        return;
    round->result->termination =
        has_stream || round->kind->read_stream == NULL ? TERMINATION_TESTED : TERMINATION_NO_STREAM;
    verify_stream_stops(round, seen.response_us);
}

/* --- The whole round ---------------------------------------------------------------------------------------------- */

static void run_steps(struct round *round)
{
    /* The program may have been stopped while this target waited for its turn. */
    if (!pause_for(round, 0) || !is_shut(round) || !obtain_access(round) || !check_leftover_statement(round))
        return;
    begin_statement(round);
    keep_stream(round);
    end_and_watch(round);
}

void round_run(const struct round_options *options, struct round_result *result)
{
    const struct point_config *cluster = &options->config->cluster;
    struct round round = {
        .options = options,
        .target = options->target,
        .kind = probe_driver_of(options->target->kind),
        .identity = {cluster->certificate, cluster->key, cluster->ca_file, ""},
        .result = result,
        .client = options->client,
        .lock = PTHREAD_MUTEX_INITIALIZER,
        .responded = PTHREAD_COND_INITIALIZER,
    };
    *result = (struct round_result){.opened_us = -1, .closed_us = -1};
    (void)snprintf(round.identity.principal, sizeof round.identity.principal, "%s", options->principal);
    run_steps(&round);
    /* An interrupted round is no evidence about the target. */
    result->unknown = result->unknown && !round.stopped;
    round.kind->close(round.idle);
    round.kind->close(round.working);
    round.kind->close(round.stream);
    cancel_ending(&round);
    return_access(&round);
}
