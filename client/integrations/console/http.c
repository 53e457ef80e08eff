/* libmicrohttpd calls on_request after the headers, for each part of the body, when the body is complete, and once more
 * after a suspension. */
#include "client/integrations/console/http.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/base64.h"
#include "base/limits.h"
#include "base/sha256.h"
#include "client/integrations/console/internal.h"
#include "client/integrations/console/limits.h"
#include "client/integrations/console/routes.h"
#include "client/audit/reports/html_page.h"
#include "net/http1/http1_server.h"

#define POLICY_SIZE 512

struct console_http {
    struct console *console;
    struct http1_server server;
    char policy[POLICY_SIZE];
};

/* --- Responses ---------------------------------------------------------------------------------------------------- */

/* Builds the content security policy, which allows no inline code except the style sheet of reports. */
static void create_policy(char policy[POLICY_SIZE])
{
    uint8_t digest[SHA256_BYTES];
    char base64[BASE64_SIZE(SHA256_BYTES)];
    const struct slice style = slice_str(html_style());
    sha256_of(&style, 1, digest);
    base64_encode(slice_of(digest, sizeof digest), base64);
    (void)snprintf(policy, POLICY_SIZE,
                   "default-src 'none'; script-src 'self'; style-src 'self' 'sha256-%s'; img-src 'self' data:; "
                   "font-src 'self'; connect-src 'self'; manifest-src 'self'; frame-src 'self'; base-uri 'none'; "
                   "form-action 'none'; frame-ancestors 'none'",
                   base64);
}

static enum MHD_Result queue_response(const struct console_http *http, struct console_exchange *exchange)
{
    exchange_add_header(exchange, "Content-Security-Policy", http->policy);
    exchange_add_header(exchange, "X-Content-Type-Options", "nosniff");
    exchange_add_header(exchange, "Referrer-Policy", "no-referrer");
    exchange_add_header(exchange, "Cross-Origin-Opener-Policy", "same-origin");
    exchange_add_header(exchange, "Cross-Origin-Resource-Policy", "same-origin");
    if (exchange->status == MHD_HTTP_UNAUTHORIZED && http->console->sso != NULL)
        exchange_add_header(exchange, MHD_HTTP_HEADER_WWW_AUTHENTICATE, "Login");
    enum MHD_Result queued = MHD_queue_response(exchange->connection, exchange->status, exchange->response);
    MHD_destroy_response(exchange->response);
    exchange->response = NULL;
    return queued;
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

/* Charges a request and its body so far. Every route passes this function, so no handler has to limit its callers. */
static void charge_request(struct console_exchange *exchange)
{
    if (charge_set(&exchange->charge, CONSOLE_SLOTS, 1 + exchange->body.len / LIMIT_CONSOLE_SLOT_BYTES))
        return;
    (void)charge_set(&exchange->charge, CONSOLE_SLOTS, 0);
    exchange->is_excess = true;
    buf_wipe(&exchange->body);
}

static enum MHD_Result on_request(void *arg, struct MHD_Connection *connection, const char *url, const char *method,
                                  const char *version, const char *upload, size_t *upload_size, void **state)
{
    struct console_http *http = arg;
    struct console_exchange *exchange = *state;
    (void)version;
    if (exchange == NULL) {
        connection_limiter_record_activity(&http->server.limiter, http1_limited_connection(connection));
        exchange = *state = mem_calloc(1, sizeof *exchange);
        exchange->console = http->console;
        exchange->connection = connection;
        exchange->path = url;
        exchange->is_posted = strcmp(method, MHD_HTTP_METHOD_POST) == 0;
        buf_init(&exchange->body, routes_identify(exchange) ? LIMIT_JSON_IN : LIMIT_CONSOLE_SLOT_BYTES);
        charge_request(exchange);
        return MHD_YES;
    }
    if (*upload_size > 0) { /* Read the whole body, because a response can be sent only afterwards. */
        if (!exchange->oversize && !exchange->is_excess) {
            exchange->oversize = !lapse_is_ok(buf_append(&exchange->body, upload, *upload_size));
            charge_request(exchange);
        }
        *upload_size = 0;
        return MHD_YES;
    }
    if (!exchange->handled) {
        exchange->handled = true;
        /* A rejected request has no slot, so its connection stays evictable. */
        if (!exchange->is_excess &&
            !connection_limiter_protect(&http->server.limiter, http1_limited_connection(connection)))
            return MHD_NO;
        routes_serve(exchange, method);
        if (exchange->waits)
            return MHD_YES;
    }
    return queue_response(http, exchange);
}

/* Frees the exchange. It also runs if the browser has closed the connection early. */
static void on_completed(void *arg, struct MHD_Connection *connection, void **state,
                         enum MHD_RequestTerminationCode code)
{
    struct console_http *http = arg;
    struct console_exchange *exchange = *state;
    (void)code;
    connection_limiter_record_activity(&http->server.limiter, http1_limited_connection(connection));
    if (exchange == NULL)
        return;
    if (exchange->response != NULL)
        MHD_destroy_response(exchange->response);
    if (exchange->free_work != NULL)
        exchange->free_work(exchange->work);
    (void)charge_set(&exchange->charge, CONSOLE_SLOTS, 0);
    (void)charge_set(&exchange->charge, CONSOLE_OUTPUT, 0);
    user_client_unref(exchange->user);
    buf_wipe(&exchange->body); /* Erase the request body, because it may contain a login code or a token. */
    free(exchange);
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

lapse_result console_http_start(struct console *console, int fd, struct console_http **out, struct lapse_error *error)
{
    struct console_http *http = mem_calloc(1, sizeof *http);
    http->console = console;
    create_policy(http->policy);
    /* Accepted sockets inherit the size. */
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &(int){LIMIT_CONSOLE_SEND_BUFFER}, sizeof(int));
    const struct http1_options options = {
        .thread = "http",
        .on_request = on_request,
        .on_completed = on_completed,
        .arg = http,
        .connections = LIMIT_CONSOLE_UNAUTHENTICATED,
        /* Double the limit, because one client network may use only half of this number, and all requests through a
         * reverse proxy come from one network. */
        .working = 2 * LIMIT_CONSOLE_CONNECTIONS,
        .idle_s = LIMIT_CONSOLE_IDLE_S,
        .connection_bytes = LIMIT_CONSOLE_CONNECTION_BYTES};
    lapse_result result = http1_start(&http->server, fd, &options, error);
    if (lapse_is_ok(result))
        *out = http;
    else
        free(http);
    return result;
}

void console_http_stop(struct console_http *http)
{
    if (http == NULL)
        return;
    http1_stop(&http->server);
    free(http);
}
