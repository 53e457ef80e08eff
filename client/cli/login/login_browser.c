/* A login through the browser of this machine. It is separate from login.c, so that a program that only renews a login
 * does not link an HTTP server. */
#include <stdlib.h>

#include "client/cli/login/browser.h"
#include "client/cli/login/login.h"

#define BROWSER_TIMEOUT_MS (5u * 60 * 1000)

lapse_result login_with_browser(const struct login_options *options, struct login_done *done, struct lapse_error *error)
{
    struct browser *browser = NULL;
    struct login_attempt *attempt = NULL;
    const char *redirect_uri;
    char *code = NULL;
    lapse_result result = browser_listen(options->port, &browser, &redirect_uri, error);
    if (lapse_is_ok(result))
        result = login_open(options, redirect_uri, &attempt, error);
    if (lapse_is_ok(result))
        result = browser_authorize(browser, login_state(attempt), login_url(attempt), BROWSER_TIMEOUT_MS, &code, error);
    if (lapse_is_ok(result))
        result = login_finish(attempt, code, done, error);
    browser_close(browser);
    login_close(attempt);
    free(code);
    return result;
}
