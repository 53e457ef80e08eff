#include "client/cli/login/browser.h"

#include <errno.h>
#include <fcntl.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "client/audit/reports/html_page.h"
#include "net/http1/http1_server.h"
#include "net/listen.h"
#include "net/peer_user.h"
#include "proto/api/local_http.h"

#define REGISTERED_PORT 7404
#define ENTRANCE "login"

struct browser {
    int fd;        /* The listening socket; -1 once the HTTP daemon owns it. */
    bool is_other; /* The port that is registered with the issuers was in use, so another port was chosen. */
    char redirect_uri[40];
    struct MHD_Daemon *daemon;
    char *state, *url;
    sem_t responded;
    /* Owned by the server's thread until `responded` is posted. */
    char *code, *refusal;
};

struct page {
    const char *title, *html;
};

/* The page for the browser after the redirect. It is sent before the cluster is contacted, so only the terminal shows
 * the result of the login. */
static const struct page page_done = {
    "Go back to the terminal",
    "Your identity provider has authenticated you. <code>lapse login</code> now completes the login."};
static const struct page page_refused = {"Login failed",
                                         "The terminal shows the reason. To try again, run <code>lapse login</code>."};
static const struct page page_foreign = {"Open the address that the terminal shows",
                                         "This browser runs as a different system user than <code>lapse login</code>, "
                                         "so it is not redirected to your identity provider."};

/* Sends a response with `page` as its body and `to` as its redirect location. Either may be NULL. */
static enum MHD_Result send_page(struct MHD_Connection *connection, unsigned status, const struct page *page,
                                 const char *to)
{
    const char *const headers[][2] = {
        {"Referrer-Policy", "no-referrer"},
        {"Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'"},
        {to != NULL ? MHD_HTTP_HEADER_LOCATION : NULL, to},
    };
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);
    CHECK(out != NULL);
    if (page != NULL) {
        html_begin(out, page->title);
        fprintf(out, "<p class=\"message\">%s</p>\n", page->html);
        html_end(out, "You can close this page.");
    }
    CHECK(fclose(out) == 0);
    enum MHD_Result queued =
        http1_respond(connection, status, "text/html; charset=utf-8", headers, ARRAY_LEN(headers), slice_str(text));
    free(text);
    return queued;
}

/* Redirects the browser to the issuer, but only if it runs as the same local user. Otherwise another user could read
 * the issuer's URL here, and log in first. */
static enum MHD_Result send_to_issuer(const struct browser *browser, struct MHD_Connection *connection)
{
    const struct local_http_caller caller = {
        .host = MHD_lookup_connection_value(connection, MHD_HEADER_KIND, MHD_HTTP_HEADER_HOST)};
    int fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    uid_t uid;
    if (!lapse_is_ok(local_http_check(&caller, "", NULL)) || !peer_user_find(fd, &uid) || uid != geteuid())
        return send_page(connection, MHD_HTTP_FORBIDDEN, &page_foreign, NULL);
    return send_page(connection, MHD_HTTP_FOUND, NULL, browser->url);
}

/* Handles a request. Any web page can send a browser here, so only the first request with the `state` value that was
 * given to the issuer is accepted. */
static enum MHD_Result on_request(void *arg, struct MHD_Connection *connection, const char *url, const char *method,
                                  const char *version, const char *upload, size_t *upload_size, void **seen)
{
    struct browser *browser = arg;
    (void)version, (void)upload, (void)upload_size, (void)seen;
    const char *state = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "state");
    const char *code = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "code");
    const char *fault = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "error");
    const char *detail = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "error_description");
    if (strcmp(method, MHD_HTTP_METHOD_GET) == 0 && strcmp(url, "/" ENTRANCE) == 0)
        return send_to_issuer(browser, connection);
    if (strcmp(method, MHD_HTTP_METHOD_GET) != 0 || strcmp(url, "/") != 0 || state == NULL ||
        strcmp(state, browser->state) != 0)
        return send_page(connection, MHD_HTTP_NOT_FOUND, &page_refused, NULL);
    if (browser->code != NULL || browser->refusal != NULL)
        return send_page(connection, MHD_HTTP_OK, browser->code != NULL ? &page_done : &page_refused, NULL);
    if (code != NULL)
        browser->code = mem_strdup(code);
    else
        browser->refusal = mem_strdup(detail != NULL  ? detail
                                      : fault != NULL ? fault
                                                      : "it returned no authorization code");
    enum MHD_Result done = send_page(connection, MHD_HTTP_OK, code != NULL ? &page_done : &page_refused, NULL);
    CHECK(sem_post(&browser->responded) == 0);
    return done;
}

/* Returns a socket that listens on `port` (0: any port), or -1 if the port is in use. */
static int listen_at(uint16_t port)
{
    char address[32];
    int fd = -1;
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", (unsigned)port);
    return lapse_is_ok(listen_open(address, &fd, NULL)) ? fd : -1;
}

lapse_result browser_listen(uint16_t port, struct browser **out, const char **redirect_uri, struct lapse_error *error)
{
    int fd = listen_at(port == 0 ? REGISTERED_PORT : port);
    bool is_other = fd < 0 && port == 0;
    if (is_other)
        fd = listen_at(0);
    if (fd < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "port %u on this machine is in use, perhaps by another `lapse login`; retry later, or use "
                          "--port PORT with another port that is registered at the provider",
                          port);
    struct browser *browser = mem_calloc(1, sizeof *browser);
    browser->fd = fd;
    browser->is_other = is_other;
    (void)snprintf(browser->redirect_uri, sizeof browser->redirect_uri, "http://127.0.0.1:%u/",
                   (unsigned)listen_port(fd));
    CHECK(sem_init(&browser->responded, 0, 0) == 0);
    *out = browser;
    *redirect_uri = browser->redirect_uri;
    return lapse_ok();
}

/* Runs $BROWSER or xdg-open, and discards its output. The child is not awaited, because it may be the browser
 * itself. */
void browser_open(const char *url)
{
    const char *chosen = getenv("BROWSER");
    if (fork() != 0)
        return;
    (void)setsid();
    int nowhere = open("/dev/null", O_RDWR | O_CLOEXEC);
    if (nowhere >= 0 && dup2(nowhere, 0) == 0 && dup2(nowhere, 1) == 1 && dup2(nowhere, 2) == 2)
        (void)execlp(chosen != NULL && *chosen != '\0' ? chosen : "xdg-open", "xdg-open", url, (char *)NULL);
    _exit(127);
}

lapse_result browser_authorize(struct browser *browser, const char *state, const char *url, uint32_t timeout_ms,
                               char **code, struct lapse_error *error)
{
    char entrance[64];
    struct timespec until;
    int waited;
    browser->state = mem_strdup(state);
    browser->url = mem_strdup(url);
    browser->daemon = MHD_start_daemon(MHD_USE_AUTO_INTERNAL_THREAD, 0, NULL, NULL, on_request, browser,
                                       MHD_OPTION_LISTEN_SOCKET, browser->fd, MHD_OPTION_CONNECTION_LIMIT, 16u,
                                       MHD_OPTION_CONNECTION_TIMEOUT, 10u, MHD_OPTION_END);
    if (browser->daemon == NULL)
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "cannot start the local HTTP server that receives the browser's redirect; try again");
    browser->fd = -1;
    (void)snprintf(entrance, sizeof entrance, "%s" ENTRANCE, browser->redirect_uri);
    if (browser->is_other)
        fprintf(stderr,
                "Another login is in progress on this machine (port %d), so your browser will be redirected to %s. If "
                "the provider rejects that address, log in again when the other login has finished.\n",
                REGISTERED_PORT, browser->redirect_uri);
    fprintf(stderr, "Log in with your browser. If none opens, open this address:\n\n    %s\n\n", browser->url);
    browser_open(entrance);
    CHECK(clock_gettime(CLOCK_REALTIME, &until) == 0);
    until.tv_sec += timeout_ms / 1000;
    while ((waited = sem_timedwait(&browser->responded, &until)) != 0 && errno == EINTR)
        ;
    if (waited != 0)
        return lapse_fail(error, LAPSE_DEADLINE_EXCEEDED, "timed out waiting for the login in the browser; try again");
    if (browser->refusal != NULL)
        return lapse_fail(error, LAPSE_PERMISSION_DENIED, "the identity provider rejected the login: %.200s",
                          browser->refusal);
    *code = mem_strdup(browser->code);
    return lapse_ok();
}

void browser_close(struct browser *browser)
{
    if (browser == NULL)
        return;
    if (browser->daemon != NULL)
        MHD_stop_daemon(browser->daemon);
    if (browser->fd >= 0)
        (void)close(browser->fd);
    CHECK(sem_destroy(&browser->responded) == 0);
    free(browser->state);
    free(browser->url);
    free(browser->code);
    free(browser->refusal);
    free(browser);
}
