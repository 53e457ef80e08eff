#include "client/integrations/console/logout.h"

#include <jansson.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "client/integrations/console/sessions.h"
#include "proto/policy/login.h"

/* Timeout of an attempt. It is longer than a default lease, so that it covers an enforcement point that has failed. */
#define TIMEOUT_MS 15000
/* Minimum interval between the starts of two attempts. */
#define RETRY_MS 5000

/* One attempt. After logout_start has returned, only the thread of the user's client uses it. */
struct logout {
    /* Valid until the last callback returns, because user_client_end waits for callbacks. */
    struct console_session *session;
    struct console_exchange *exchange;
    bool is_retry;
    struct buf known_keys;  /* The keys of the user's logins at this console, LOGIN_KEY_BYTES each. */
    uint32_t n_pending;     /* Number of calls that must return before the session's own login is terminated. */
    struct lapse_error why; /* The error of such a call, if it requires a retry. */
    bool is_unconfirmed;    /* A login is terminated, but its sessions may still be open. */
    bool has_unknown_login; /* A login without an origin remains, which may be a console's. */
};

/* UNAUTHENTICATED is retried, because the certificate may have expired during an outage while the login is still valid.
 * If the login has ended, the next renewal of the certificate fails, which terminates the session. */
static bool should_retry(enum lapse_code code)
{
    return code != LAPSE_OK && code != LAPSE_ABORTED && code != LAPSE_NOT_FOUND;
}

/* Returns the warning for the user, or NULL if the cluster has confirmed the termination of all sessions. */
static const char *select_warning(const struct logout *logout, enum lapse_code code)
{
    const bool is_logged_out = code == LAPSE_OK || code == LAPSE_ABORTED;
    if (is_logged_out && !logout->is_unconfirmed && !logout->has_unknown_login)
        return NULL;
    if (is_logged_out && !logout->is_unconfirmed)
        return "You are logged out, but you have another login, which may belong to an earlier browser session. To be "
               "sure that its database passwords are invalid, log in and finish your grants.";
    if (is_logged_out)
        return "You are logged out, but an enforcement point has not confirmed that it terminated your sessions. Close "
               "your database connections, and inform an operator.";
    if (should_retry(code) && code != LAPSE_UNAUTHENTICATED)
        return "This browser is logged out, but the cluster has not confirmed the logout. Your database passwords and "
               "connections may still work. The console retries the logout in the background.";
    return "This browser is logged out, but the cluster no longer accepts its login and has not confirmed the logout. "
           "To be sure that your database passwords are invalid, log in and finish your grants.";
}

static void finish_attempt(struct logout *logout, const struct lapse_error *error)
{
    const char *warning = select_warning(logout, error->code);
    const bool is_repeated_failure = logout->is_retry && should_retry(error->code);
    if (warning != NULL && !is_repeated_failure)
        log_warn("a logout is not confirmed", LOG_STR("subject", logout->session->subject),
                 LOG_STR("error", error->code != LAPSE_OK  ? error->message
                                  : logout->is_unconfirmed ? "a session may still be open"
                                                           : "a login that was created below feature level 7 remains"));
    if (logout->exchange != NULL) {
        json_t *body = json_pack("{s:s*}", "warning", warning);
        exchange_respond_json(logout->exchange, body);
        exchange_resume(logout->exchange);
        json_decref(body);
    }
    atomic_store(&logout->session->logout, should_retry(error->code) ? LOGOUT_DUE : LOGOUT_DONE);
    buf_free(&logout->known_keys);
    free(logout);
}

static void note_barrier(struct logout *logout, const struct lapse_change *done, enum lapse_code code)
{
    logout->is_unconfirmed |=
        code == LAPSE_ABORTED || (code == LAPSE_OK && done->barrier.outcome != LAPSE_OUTCOME_ENFORCED);
}

static void on_logged_out(void *arg, const struct lapse_change *done, const struct lapse_error *error)
{
    note_barrier(arg, done, error->code);
    finish_attempt(arg, error);
}

/* Calls `callback` exactly once, also if the call cannot be sent. */
static void terminate_login(struct logout *logout, const char *name,
                            void (*callback)(void *, const struct lapse_change *, const struct lapse_error *))
{
    struct lapse_error error;
    const struct lapse_log_out_args args = {.login = name, .reason = "console logout", .wait = LAPSE_WAIT_ENFORCED};
    if (!lapse_is_ok(
            lapse_log_out_async(logout->session->user->client, &args, TIMEOUT_MS, callback, logout, NULL, &error)))
        callback(logout, NULL, &error);
}

/* Completes a pending call. The session's own login is terminated last, because it authenticates all calls. */
static void complete_call(struct logout *logout, const struct lapse_error *error)
{
    const struct console_session *session = logout->session;
    char name[LOGIN_NAME_SIZE + 1] = ""; /* login_name writes no NUL. */
    if (should_retry(error->code))
        logout->why = *error;
    if (--logout->n_pending > 0)
        return;
    (void)login_name(slice_str(session->subject), slice_of(session->key, sizeof session->key), name);
    if (logout->why.code != LAPSE_OK)
        finish_attempt(logout, &logout->why);
    else
        terminate_login(logout, name, on_logged_out);
}

/* --- The user's other logins -------------------------------------------------------------------------------------- */

static void on_other_logged_out(void *arg, const struct lapse_change *done, const struct lapse_error *error)
{
    note_barrier(arg, done, error->code);
    complete_call(arg, error);
}

static bool is_known_key(const struct logout *logout, struct slice key)
{
    for (size_t i = 0; i < logout->known_keys.len; i += LOGIN_KEY_BYTES)
        if (slice_equal(key, slice_of(logout->known_keys.data + i, LOGIN_KEY_BYTES)))
            return true;
    return false;
}

static void terminate_other_logins(struct logout *logout, const struct lapse_login_list *list)
{
    const struct console_session *session = logout->session;
    /* A retry spares the logins that the user has created since the logout. The node's time is not earlier than the
     * start of this attempt, so `latest_ms` is not earlier than the logout. */
    const int64_t latest_ms =
        logout->is_retry ? list->time_ms - (session->logout_ms - session->user_logout_ms) : INT64_MAX;
    for (size_t i = 0; i < list->n_logins; i++) {
        const struct lapse_login *login = &list->logins[i];
        const struct slice key = slice_of(login->key.data, login->key.len);
        if (login->started_ms > latest_ms || slice_equal(key, slice_of(session->key, sizeof session->key)))
            continue;
        if (login->origin == LAPSE_LOGIN_ORIGIN_CONSOLE || is_known_key(logout, key)) {
            logout->n_pending++;
            terminate_login(logout, login->name, on_other_logged_out);
        } else if (login->origin != LAPSE_LOGIN_ORIGIN_COMMAND_LINE) {
            logout->has_unknown_login = true;
        }
    }
}

static void list_logins(struct logout *logout, const char *page_token);

static void on_listed(void *arg, const struct lapse_login_list *list, const struct lapse_error *error)
{
    if (error->code == LAPSE_OK)
        terminate_other_logins(arg, list);
    if (error->code == LAPSE_OK && list->next_page_token[0] != '\0')
        list_logins(arg, list->next_page_token);
    else
        complete_call(arg, error);
}

static void list_logins(struct logout *logout, const char *page_token)
{
    struct lapse_error error;
    const struct lapse_list_objects_args args = {.page_token = page_token, .mine = true};
    if (!lapse_is_ok(
            lapse_list_logins_async(logout->session->user->client, &args, TIMEOUT_MS, on_listed, logout, NULL, &error)))
        complete_call(logout, &error);
}

/* Finds the user's logins at this console, which have no origin if they were created below feature level 7. */
static void collect_known_keys(struct logout *logout)
{
    const struct console_session *other;
    TAILQ_FOREACH (other, &logout->session->sessions->all, entry)
        if (other->user != NULL && strcmp(other->subject, logout->session->subject) == 0)
            CHECK(lapse_is_ok(buf_append(&logout->known_keys, other->key, sizeof other->key)));
}

/* --- Attempts ----------------------------------------------------------------------------------------------------- */

void logout_start(struct console_session *session, struct console_exchange *exchange)
{
    struct logout *logout = mem_calloc(1, sizeof *logout);
    *logout = (struct logout){.session = session,
                              .exchange = exchange,
                              .is_retry = atomic_load(&session->logout) == LOGOUT_DUE,
                              .n_pending = 1};
    buf_init(&logout->known_keys, (size_t)atomic_load(&session->sessions->n) * LOGIN_KEY_BYTES);
    session->logout_ms = clock_boot_ms();
    atomic_store(&session->logout, LOGOUT_RUNNING);
    if (exchange != NULL) {
        session->user_logout_ms = session->logout_ms;
        exchange_wait(exchange);
    }
    if (session->user_logout_ms == 0) {
        complete_call(logout, &(struct lapse_error){.code = LAPSE_OK});
    } else {
        collect_known_keys(logout);
        list_logins(logout, NULL);
    }
}

bool logout_is_due(const struct console_session *session)
{
    return atomic_load(&session->logout) == LOGOUT_DUE && clock_boot_ms() - session->logout_ms >= RETRY_MS;
}
