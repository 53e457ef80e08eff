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

struct logout {
    /* Valid until the callback returns, because user_client_end waits for callbacks. */
    struct console_session *session;
    struct console_exchange *exchange;
    bool is_retry;
};

/* UNAUTHENTICATED is retried, because the certificate may have expired during an outage while the login is still valid.
 * If the login has ended, the next renewal of the certificate fails, which terminates the session. */
static bool should_retry(enum lapse_code code)
{
    return code != LAPSE_OK && code != LAPSE_ABORTED && code != LAPSE_NOT_FOUND;
}

/* Returns the warning for the user, or NULL if the cluster has confirmed the termination of all sessions. */
static const char *select_warning(const struct lapse_change *done, enum lapse_code code)
{
    if (code == LAPSE_OK && done->barrier.outcome == LAPSE_OUTCOME_ENFORCED)
        return NULL;
    if (code == LAPSE_OK || code == LAPSE_ABORTED)
        return "You are logged out, but an enforcement point has not confirmed that it terminated your sessions. Close "
               "your database connections, and inform an operator.";
    if (should_retry(code) && code != LAPSE_UNAUTHENTICATED)
        return "This browser is logged out, but the cluster has not confirmed the logout. Your database passwords and "
               "connections may still work. The console retries the logout in the background.";
    return "This browser is logged out, but the cluster no longer accepts its login and has not confirmed the logout. "
           "To be sure that your database passwords are invalid, log in and finish your grants.";
}

static void on_logged_out(void *arg, const struct lapse_change *done, const struct lapse_error *error)
{
    struct logout *logout = arg;
    const char *warning = select_warning(done, error->code);
    const bool is_repeated_failure = logout->is_retry && should_retry(error->code);
    if (warning != NULL && !is_repeated_failure)
        log_warn("a logout is not confirmed", LOG_STR("subject", logout->session->subject),
                 LOG_STR("error", error->code == LAPSE_OK ? "a session may still be open" : error->message));
    if (logout->exchange != NULL) {
        json_t *body = json_pack("{s:s*}", "warning", warning);
        exchange_respond_json(logout->exchange, body);
        exchange_resume(logout->exchange);
        json_decref(body);
    }
    atomic_store(&logout->session->logout, should_retry(error->code) ? LOGOUT_DUE : LOGOUT_DONE);
    free(logout);
}

static lapse_result send_logout(struct logout *logout, struct lapse_error *error)
{
    const struct console_session *session = logout->session;
    char name[LOGIN_NAME_SIZE + 1] = ""; /* login_name writes no NUL. */
    uint8_t key[LOGIN_KEY_BYTES];
    if (!user_client_key_sha256(session->user, key))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot read the login's certificate");
    (void)login_name(slice_str(session->subject), slice_of(key, sizeof key), name);
    const struct lapse_log_out_args args = {.login = name, .reason = "console logout", .wait = LAPSE_WAIT_ENFORCED};
    return lapse_log_out_async(session->user->client, &args, TIMEOUT_MS, on_logged_out, logout, NULL, error);
}

void logout_start(struct console_session *session, struct console_exchange *exchange)
{
    struct lapse_error error;
    struct logout *logout = mem_calloc(1, sizeof *logout);
    *logout = (struct logout){session, exchange, atomic_load(&session->logout) == LOGOUT_DUE};
    session->logout_ms = clock_boot_ms();
    atomic_store(&session->logout, LOGOUT_RUNNING);
    if (exchange != NULL)
        exchange_wait(exchange);
    if (!lapse_is_ok(send_logout(logout, &error)))
        on_logged_out(logout, NULL, &error);
}

bool logout_is_due(const struct console_session *session)
{
    return atomic_load(&session->logout) == LOGOUT_DUE && clock_boot_ms() - session->logout_ms >= RETRY_MS;
}
