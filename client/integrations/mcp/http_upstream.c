/* See http_upstream.h. A *transfer* is one HTTP request. libcurl's callbacks only record what has arrived, and the
 * transfer's timer then advances it. The core is therefore never called from within libcurl or from within one of its
 * own ops.
 *
 * A call is stopped as follows:
 *
 *   not sent completely      the rest is withheld, so the server never receives it
 *   old, with a session      notifications/cancelled, repeated when the call's response starts, because the first
 *                            may have overtaken the call. Closing the connection would have no effect
 *   new, or no session       the connection is half-closed, which the server treats as a cancellation
 *
 * The outcome is reported only after the server has shown that it read the cancellation, by accepting the notification
 * or closing its half. The wait lasts at most STOP_MS once the call's response has started, and
 * LIMIT_MCP_STOP_UNREAD_MS before that. A revocation waits only for LIMIT_MCP_REPORT_MS of that time (core.c). */
#include "client/integrations/mcp/http_upstream.h"

#include <curl/curl.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/param.h>
#include <sys/queue.h>
#include <sys/socket.h>

#include "base/check.h"
#include "client/integrations/mcp/http_probe.h"
#include "client/integrations/mcp/http_text.h"
#include "client/integrations/mcp/limits.h"
#include "net/http_client.h"

#define SET(transfer, option, value) CHECK(curl_easy_setopt((transfer)->easy, option, value) == CURLE_OK)

#define STOP_MS (LIMIT_MCP_STOP_MS * 2 / 3)
#define CANCEL_RETRY_MS 500
#define CONNECT_MS 5000
/* Timeout for sending a message that has no JSON-RPC response, such as a notification. */
#define NOTE_MS 10000
/* Interval between attempts to open a session's stream. */
#define LISTEN_RETRY_MS 2000
/* Interval between attempts to deliver received data while the AI agent has exceeded its share. */
#define SHARE_POLL_MS 20

enum transfer_kind {
    TRANSFER_CALL,
    TRANSFER_NOTE,        /* A notification, or a response to the server. */
    TRANSFER_INITIALIZED, /* notifications/initialized. Some servers reject requests that overtake it. */
    TRANSFER_CANCEL,
    TRANSFER_LISTEN,
    TRANSFER_DELETE
};

struct transfer {
    struct link *link;
    TAILQ_ENTRY(transfer) entry;
    enum transfer_kind kind;
    struct mcp_call *call;  /* NULL if the transfer has no call, or the core has released the call. */
    struct transfer *other; /* Links a call and its cancellation to each other. */
    CURL *easy;
    struct curl_slist *headers, *addresses;
    uv_timer_t timer;
    uint64_t start_ms, end_ms; /* Earliest start and deadline (0: none), by the loop's clock. */
    uint64_t again_ms;         /* When to repeat the call's cancellation; 0 if not scheduled yet. */
    int fd;                    /* -1: not known */
    struct buf request, received;
    size_t sent;
    struct event_reader events;
    long status;   /* 0 until the response's head is complete. */
    CURLcode code; /* libcurl's result, valid once `done` is set. */
    bool in_session, started, done, is_stream;
    enum { STOP_NONE, STOP_WITHHELD, STOP_SHUT, STOP_SENT_EARLY, STOP_SENT_AGAIN, STOP_SENT } stop;
};

struct link {
    struct http_upstream *server;
    struct mcp_session *session; /* NULL if the session is closed. The link is then freed with its last transfer. */
    char id[LIMIT_MCP_NAME + 1]; /* The server's session ID, or "". */
    const char *version;
    TAILQ_HEAD(, transfer) transfers;
    uint32_t n_notes, n_initializing;
    struct transfer *listening;
};

struct http_upstream {
    uv_loop_t *loop;
    const struct mcp_config *config;
    CURLM *multi;
    uv_timer_t timer;
    struct buf secret;
    struct http_readiness *readiness;
    uint32_t n_links;
    bool has_logged_failure; /* The last failure was logged, and nothing has succeeded since. */
    void (*closed)(void *arg);
    void *closed_arg;
};

static void step_transfer(uv_timer_t *timer);

static void step_soon(struct transfer *transfer)
{
    CHECK(uv_timer_start(&transfer->timer, step_transfer, 0, 0) == 0);
}

static void limit_deadline(struct transfer *transfer, uint64_t ms)
{
    uint64_t end_ms = uv_now(transfer->link->server->loop) + ms;
    if (transfer->end_ms == 0 || end_ms < transfer->end_ms)
        transfer->end_ms = end_ms;
    step_soon(transfer);
}

/* --- libcurl on the loop ------------------------------------------------------------------------------------------ */

struct watched {
    uv_poll_t poll;
    struct http_upstream *server;
    int fd;
};

static void run_curl(struct http_upstream *server, curl_socket_t fd, int events)
{
    int n;
    (void)curl_multi_socket_action(server->multi, fd, events, &n);
    for (const CURLMsg *message; (message = curl_multi_info_read(server->multi, &n)) != NULL;) {
        char *private = NULL;
        CHECK(curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, &private) == CURLE_OK);
        struct transfer *transfer = (void *)private;
        transfer->done = true;
        transfer->code = message->data.result;
        step_soon(transfer);
    }
}

static void on_poll(uv_poll_t *poll, int status, int events)
{
    const struct watched *watched = CONTAINER_OF(poll, struct watched, poll);
    run_curl(watched->server, watched->fd,
             status < 0 ? CURL_CSELECT_IN | CURL_CSELECT_OUT | CURL_CSELECT_ERR
                        : (events & UV_READABLE ? CURL_CSELECT_IN : 0) | (events & UV_WRITABLE ? CURL_CSELECT_OUT : 0));
}

static void free_watched(uv_handle_t *poll)
{
    free(CONTAINER_OF(poll, struct watched, poll));
}

static int on_socket(CURL *easy, curl_socket_t fd, int what, void *arg, void *assigned)
{
    struct http_upstream *server = arg;
    struct watched *watched = assigned;
    char *private = NULL;
    (void)curl_easy_getinfo(easy, CURLINFO_PRIVATE, &private);
    struct transfer *transfer = (void *)private; /* NULL for libcurl's own handle, which closes connections */
    if (transfer != NULL && (what != CURL_POLL_REMOVE || transfer->fd == fd))
        transfer->fd = what == CURL_POLL_REMOVE ? -1 : fd;
    if (what == CURL_POLL_REMOVE) {
        if (watched != NULL)
            uv_close((uv_handle_t *)&watched->poll, free_watched);
        return 0;
    }
    if (watched == NULL) {
        watched = mem_alloc(sizeof *watched);
        watched->server = server;
        watched->fd = fd;
        CHECK(uv_poll_init(server->loop, &watched->poll, fd) == 0);
        CHECK(curl_multi_assign(server->multi, fd, watched) == CURLM_OK);
    }
    CHECK(uv_poll_start(&watched->poll,
                        (what & CURL_POLL_IN ? UV_READABLE : 0) | (what & CURL_POLL_OUT ? UV_WRITABLE : 0),
                        on_poll) == 0);
    return 0;
}

static void on_curl_timeout(uv_timer_t *timer)
{
    run_curl(CONTAINER_OF(timer, struct http_upstream, timer), CURL_SOCKET_TIMEOUT, 0);
}

static int on_curl_timer(CURLM *multi, long ms, void *arg)
{
    struct http_upstream *server = arg;
    (void)multi;
    if (ms < 0)
        (void)uv_timer_stop(&server->timer);
    else
        (void)uv_timer_start(&server->timer, on_curl_timeout, (uint64_t)ms, 0);
    return 0;
}

/* Checks access once more as the request is sent, because connecting may have taken long. */
static size_t on_read(char *out, size_t size, size_t n, void *arg)
{
    struct transfer *transfer = arg;
    size_t len = MIN(size * n, transfer->request.len - transfer->sent);
    if (len > 0 && transfer->kind == TRANSFER_CALL && (transfer->call == NULL || !mcp_call_may_pass(transfer->call))) {
        transfer->stop = STOP_WITHHELD;
        return CURL_READFUNC_ABORT;
    }
    memcpy(out, transfer->request.data + transfer->sent, len);
    transfer->sent += len;
    return len;
}

/* Prevents libcurl from resending a request when a reused connection closes without a response. The tool may have
 * run. */
static int refuse_to_rewind(void *arg, curl_off_t offset, int origin)
{
    (void)arg, (void)offset, (void)origin;
    return CURL_SEEKFUNC_FAIL;
}

static size_t on_header(char *line, size_t size, size_t n, void *arg)
{
    struct transfer *transfer = arg;
    long status = 0;
    char *type = NULL;
    if (line[0] != '\r' && line[0] != '\n')
        return size * n;
    (void)curl_easy_getinfo(transfer->easy, CURLINFO_RESPONSE_CODE, &status);
    (void)curl_easy_getinfo(transfer->easy, CURLINFO_CONTENT_TYPE, &type);
    transfer->status = status >= 200 ? status : 0;
    transfer->is_stream = status == 200 && type != NULL && strncasecmp(type, "text/event-stream", 17) == 0;
    step_soon(transfer);
    return size * n;
}

static size_t on_write(char *bytes, size_t size, size_t n, void *arg)
{
    struct transfer *transfer = arg;
    step_soon(transfer);
    return lapse_is_ok(buf_append(&transfer->received, bytes, size * n)) ? size * n : 0;
}

/* --- Starting transfers ------------------------------------------------------------------------------------------- */

static void add_header(struct transfer *transfer, const char *name, const char *value)
{
    char *line = NULL;
    /* libcurl omits "Name:", and sends "Name;" as an empty header. */
    CHECK(asprintf(&line, "%s%s%s", name,
                   value == NULL    ? ":"
                   : *value == '\0' ? ";"
                                    : ": ",
                   value == NULL ? "" : value) > 0);
    transfer->headers = curl_slist_append(transfer->headers, line);
    CHECK(transfer->headers != NULL);
    free(line);
}

static void add_headers(struct transfer *transfer, const json_t *message)
{
    struct link *link = transfer->link;
    const char *key;
    json_t *value, *given = transfer->call == NULL ? NULL : mcp_call_headers(transfer->call);
    json_object_foreach (given, key, value)
        add_header(transfer, key, json_string_value(value));
    if (link->session != NULL)
        link->version = mcp_session_version(link->session);
    if (link->version != NULL && json_object_get(given, "mcp-protocol-version") == NULL)
        add_header(transfer, "mcp-protocol-version", link->version);
    transfer->in_session = link->id[0] != '\0';
    if (transfer->in_session)
        add_header(transfer, "mcp-session-id", link->id);
    add_header(transfer, "accept", message == NULL ? "text/event-stream" : "application/json, text/event-stream");
    add_header(transfer, "content-type", message == NULL ? NULL : "application/json");
    add_header(transfer, "expect", NULL);
    if (link->server->secret.len > 0)
        CHECK(curl_slist_append(transfer->headers, (const char *)link->server->secret.data) != NULL);
}

/* `message` is NULL for a request without a body. */
static struct transfer *transfer_new(struct link *link, enum transfer_kind kind, struct mcp_call *call,
                                     const json_t *message)
{
    const struct mcp_config *config = link->server->config;
    struct transfer *transfer = mem_alloc(sizeof *transfer);
    *transfer = (struct transfer){.link = link, .kind = kind, .call = call, .easy = curl_easy_init(), .fd = -1};
    CHECK(transfer->easy != NULL && uv_timer_init(link->server->loop, &transfer->timer) == 0);
    TAILQ_INSERT_TAIL(&link->transfers, transfer, entry);
    buf_init(&transfer->request, LIMIT_MCP_AGENT_BYTES);
    buf_init(&transfer->received, LIMIT_MCP_RESULT_BYTES);
    event_reader_init(&transfer->events, LIMIT_MCP_RESULT_BYTES);
    add_headers(transfer, message);
    SET(transfer, CURLOPT_URL, config->url);
    /* If no address is cached yet, libcurl resolves the name, and later transfers use the result of our lookup. */
    (void)http_resolve_url(config->url, 0, &transfer->addresses);
    SET(transfer, CURLOPT_RESOLVE, transfer->addresses);
    SET(transfer, CURLOPT_PROTOCOLS_STR, "http,https");
    SET(transfer, CURLOPT_PROXY, "");
    /* A call needs its own connection, because closing the connection cancels it. */
    SET(transfer, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    /* Servers close an idle connection after 2 s or more, and a request that coincides with that would fail. */
    SET(transfer, CURLOPT_MAXAGE_CONN, 1L);
    SET(transfer, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    SET(transfer, CURLOPT_CONNECTTIMEOUT_MS, (long)CONNECT_MS);
    SET(transfer, CURLOPT_TCP_KEEPALIVE, 1L);
    SET(transfer, CURLOPT_NOSIGNAL, 1L);
    SET(transfer, CURLOPT_QUICK_EXIT, 1L); /* An unresponsive name server must not block the loop. */
    SET(transfer, CURLOPT_USERAGENT, "lapse-mcp");
    SET(transfer, CURLOPT_HTTPHEADER, transfer->headers);
    SET(transfer, CURLOPT_PRIVATE, transfer);
    SET(transfer, CURLOPT_HEADERFUNCTION, on_header);
    SET(transfer, CURLOPT_HEADERDATA, transfer);
    SET(transfer, CURLOPT_WRITEFUNCTION, on_write);
    SET(transfer, CURLOPT_WRITEDATA, transfer);
    http_set_ca_file(transfer->easy, config->ca_file);
    if (message != NULL) {
        /* The message fits, because its estimated memory use (`weight`) has already been limited. */
        CHECK(json_exact_write(message, &transfer->request));
        SET(transfer, CURLOPT_POST, 1L);
        SET(transfer, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)transfer->request.len);
        SET(transfer, CURLOPT_READFUNCTION, on_read);
        SET(transfer, CURLOPT_READDATA, transfer);
        SET(transfer, CURLOPT_SEEKFUNCTION, refuse_to_rewind);
    }
    if (kind != TRANSFER_CALL && kind != TRANSFER_LISTEN)
        limit_deadline(transfer, NOTE_MS);
    step_soon(transfer);
    return transfer;
}

static void send_cancellation(struct transfer *transfer)
{
    json_t *message = mcp_call_cancellation(transfer->call);
    if (transfer->other != NULL)
        transfer->other->other = NULL;
    transfer->other = transfer_new(transfer->link, TRANSFER_CANCEL, NULL, message);
    transfer->other->other = transfer;
    transfer->stop = transfer->status == 0 ? STOP_SENT_EARLY : STOP_SENT;
    json_decref(message);
}

/* --- Finishing transfers ------------------------------------------------------------------------------------------ */

static void on_server_closed(uv_handle_t *timer)
{
    struct http_upstream *server = CONTAINER_OF(timer, struct http_upstream, timer);
    server->closed(server->closed_arg);
}

static void close_when_idle(struct http_upstream *server)
{
    if (server->closed == NULL || server->n_links > 0)
        return;
    CHECK(curl_multi_cleanup(server->multi) == CURLM_OK);
    uv_close((uv_handle_t *)&server->timer, on_server_closed);
}

static void free_link_when_idle(struct link *link)
{
    struct http_upstream *server = link->server;
    if (link->session != NULL || !TAILQ_EMPTY(&link->transfers))
        return;
    free(link);
    server->n_links--;
    close_when_idle(server);
}

static void on_transfer_closed(uv_handle_t *timer)
{
    free(CONTAINER_OF(timer, struct transfer, timer));
}

static void transfer_free(struct transfer *transfer)
{
    struct link *link = transfer->link;
    struct transfer *each;
    CHECK(transfer->call == NULL);
    (void)curl_multi_remove_handle(link->server->multi, transfer->easy);
    curl_easy_cleanup(transfer->easy);
    curl_slist_free_all(transfer->headers);
    curl_slist_free_all(transfer->addresses);
    buf_free(&transfer->request);
    buf_free(&transfer->received);
    buf_free(&transfer->events.data);
    TAILQ_REMOVE(&link->transfers, transfer, entry);
    if (transfer->other != NULL) {
        transfer->other->other = NULL;
        step_soon(transfer->other);
    }
    link->n_notes -= transfer->kind == TRANSFER_NOTE || transfer->kind == TRANSFER_INITIALIZED;
    if (transfer->kind == TRANSFER_INITIALIZED && --link->n_initializing == 0)
        TAILQ_FOREACH (each, &link->transfers, entry)
            step_soon(each);
    uv_close((uv_handle_t *)&transfer->timer, on_transfer_closed);
    free_link_when_idle(link);
}

/* Returns true if the HTTP status asserts that the server has not run the call, as a redirect or a 4xx status normally
 * does. One exception is 303, which follows a completed action. A proxy may also return 408, 499, or any status after
 * the gateway's half-close, while the tool behind it keeps running. */
static bool is_rejected(const struct transfer *transfer)
{
    const long status = transfer->status;
    return transfer->stop == STOP_NONE && status > 299 && status < 499 && status != 303 && status != 408;
}

/* Reports a call whose transfer has finished without delivering a response to the core. */
static void report_loss(struct transfer *transfer)
{
    char reason[200];
    struct http_upstream *server = transfer->link->server;
    const bool unsent = transfer->sent < transfer->request.len || is_rejected(transfer);
    if (transfer->stop != STOP_NONE)
        (void)snprintf(reason, sizeof reason, "Lapse has stopped the call");
    else if (transfer->status == 401 || transfer->status == 403)
        (void)snprintf(reason, sizeof reason,
                       "the server rejected the gateway with HTTP %ld; an operator must check server.secret-file",
                       transfer->status);
    else if (transfer->code == CURLE_WRITE_ERROR)
        (void)snprintf(reason, sizeof reason,
                       "the response exceeds %u bytes or %u values, or too many large responses arrived at once",
                       LIMIT_MCP_RESULT_BYTES, LIMIT_MCP_RESULT_VALUES);
    else if (transfer->code != CURLE_OK && transfer->code != CURLE_SEND_FAIL_REWIND)
        (void)snprintf(reason, sizeof reason, "%s", curl_easy_strerror(transfer->code));
    else if (transfer->status > 200)
        (void)snprintf(reason, sizeof reason, "the server returned HTTP %ld", transfer->status);
    else
        (void)snprintf(reason, sizeof reason, "the connection closed without a valid result");
    if (transfer->stop == STOP_NONE && !server->has_logged_failure)
        log_warn("a call to the MCP server failed without a result", LOG_STR("error", reason));
    server->has_logged_failure |= transfer->stop == STOP_NONE;
    if (transfer->stop == STOP_NONE)
        http_readiness_note_failed_call(server->readiness);
    if (transfer->stop == STOP_NONE && transfer->in_session && !unsent)
        send_cancellation(transfer);
    mcp_server_stopped(transfer->call, unsent ? MCP_STOP_UNSENT : MCP_STOP_UNKNOWN, reason);
}

static void finish_transfer(struct transfer *transfer)
{
    struct link *link = transfer->link;
    if (transfer->call != NULL)
        report_loss(transfer);
    /* Some servers return 404 for a GET that they do not support. */
    if (transfer->status == 404 && transfer->in_session && transfer->kind == TRANSFER_CALL && link->session != NULL)
        mcp_server_gone(link->session, MCP_STOP_UNKNOWN, "the server no longer recognizes this session");
    if (link->listening == transfer) {
        link->listening = transfer->status / 100 == 4 && transfer->status != 409
                              ? NULL
                              : transfer_new(link, TRANSFER_LISTEN, NULL, NULL);
        if (link->listening != NULL)
            link->listening->start_ms = uv_now(link->server->loop) + LISTEN_RETRY_MS;
    }
    transfer_free(transfer);
}

/* --- Steps -------------------------------------------------------------------------------------------------------- */

/* Passes the received data to the core within the AI agent's share. Returns the number of bytes passed or dropped. */
static size_t deliver_received(struct transfer *transfer)
{
    struct link *link = transfer->link;
    struct curl_header *named;
    struct slice bytes = buf_slice(&transfer->received), data;
    if (transfer->call != NULL && transfer->status == 200) {
        link->server->has_logged_failure = false;
        /* Only the response to `initialize` starts a session. `initialize` is the only request for which
         * mcp_call_headers returns NULL. */
        if (link->id[0] == '\0' && mcp_call_headers(transfer->call) == NULL &&
            curl_easy_header(transfer->easy, "mcp-session-id", 0, CURLH_HEADER, -1, &named) == CURLHE_OK &&
            slice_is_text(slice_str(named->value), false))
            (void)slice_to_cstr(slice_str(named->value), link->id, sizeof link->id);
    }
    if (!transfer->is_stream && (!transfer->done || (transfer->call != NULL && !mcp_session_has_time(link->session))))
        return 0;
    /* A protocol error may arrive with status 400 or 404. Responses about the gateway's secret must not reach the AI
     * agent. */
    if (!transfer->is_stream && transfer->code == CURLE_OK && transfer->call != NULL &&
        (transfer->status == 200 || transfer->status == 400 || (transfer->status == 404 && !transfer->in_session)) &&
        !mcp_server_message(link->session, transfer->call, bytes))
        transfer->code = CURLE_WRITE_ERROR;
    while (transfer->is_stream && bytes.len > 0 && (transfer->call != NULL || link->listening == transfer)) {
        if (!mcp_session_has_time(link->session))
            return transfer->received.len - bytes.len;
        if (!lapse_is_ok(event_reader_next(&transfer->events, &bytes, &data)) ||
            (data.len > 0 && !mcp_server_message(link->session, transfer->call, data))) {
            transfer->done = true;
            transfer->code = CURLE_WRITE_ERROR;
            break;
        }
    }
    return transfer->received.len;
}

static void continue_stopping(struct transfer *transfer, uint64_t now_ms)
{
    bool has_begun = transfer->status != 0 || transfer->done;
    if (has_begun)
        transfer->end_ms = MIN(transfer->end_ms, now_ms + STOP_MS);
    if (has_begun && (transfer->stop == STOP_SENT_EARLY || transfer->stop == STOP_SENT_AGAIN)) {
        send_cancellation(transfer);
    } else if (transfer->stop == STOP_SENT_EARLY && transfer->other == NULL) {
        /* The server has accepted the cancellation but not responded to the call. The server may respond in plain JSON,
         * in which case it sends nothing until the result is ready. */
        if (transfer->again_ms == 0)
            transfer->again_ms = now_ms + CANCEL_RETRY_MS;
        if (now_ms < transfer->again_ms)
            return;
        send_cancellation(transfer);
        transfer->stop = STOP_SENT_AGAIN;
    }
}

static void step_transfer(uv_timer_t *timer)
{
    struct transfer *transfer = CONTAINER_OF(timer, struct transfer, timer);
    struct link *link = transfer->link;
    uint64_t now_ms = uv_now(timer->loop), due_ms;
    buf_consume(&transfer->received, deliver_received(transfer));
    if (transfer->call != NULL && !mcp_call_hold(transfer->call, transfer->received.len + transfer->events.data.len)) {
        transfer->done = true;
        transfer->code = CURLE_WRITE_ERROR;
    }
    if (transfer->call != NULL && transfer->stop != STOP_NONE)
        continue_stopping(transfer, now_ms);
    bool is_cancelled = (transfer->stop == STOP_SENT || transfer->stop == STOP_SENT_AGAIN) && transfer->other == NULL;
    /* Only a call with access waits for its data to be delivered, so the share never delays a termination. */
    const bool is_delayed = transfer->received.len > 0 && transfer->code != CURLE_WRITE_ERROR &&
                            (transfer->call != NULL ? mcp_call_may_pass(transfer->call) : link->listening == transfer);
    if ((transfer->done && !is_delayed) || is_cancelled || transfer->stop == STOP_WITHHELD ||
        (transfer->end_ms != 0 && now_ms >= transfer->end_ms)) {
        finish_transfer(transfer);
        return;
    }
    due_ms = transfer->again_ms > now_ms ? MIN(transfer->again_ms, transfer->end_ms) : transfer->end_ms;
    if (due_ms == 0 && transfer->received.len > 0)
        due_ms = now_ms + SHARE_POLL_MS;
    if (now_ms < transfer->start_ms) {
        due_ms = transfer->start_ms;
    } else if (!transfer->started && (transfer->kind != TRANSFER_CALL || link->n_initializing == 0)) {
        transfer->started = true;
        CHECK(curl_multi_add_handle(link->server->multi, transfer->easy) == CURLM_OK);
    }
    if (due_ms != 0)
        CHECK(uv_timer_start(timer, step_transfer, due_ms - now_ms, 0) == 0);
}

/* --- Operations for the core -------------------------------------------------------------------------------------- */

static void *link_open(void *arg, struct mcp_session *session)
{
    struct link *link = mem_calloc(1, sizeof *link);
    link->server = arg;
    link->session = session;
    link->server->n_links++;
    TAILQ_INIT(&link->transfers);
    return link;
}

static void link_send(void *arg, struct mcp_call *call, const json_t *message)
{
    struct link *link = arg;
    const char *method = json_string_value(json_object_get(message, "method"));
    if (call != NULL) {
        *mcp_call_data(call) = transfer_new(link, TRANSFER_CALL, call, message);
    } else if (link->n_notes < 2 * LIMIT_MCP_SERVER_REQUESTS) {
        bool initializes = method != NULL && strcmp(method, "notifications/initialized") == 0;
        (void)transfer_new(link, initializes ? TRANSFER_INITIALIZED : TRANSFER_NOTE, NULL, message);
        link->n_notes++;
        link->n_initializing += initializes;
    }
}

static bool link_stop(void *link, struct mcp_call *call, bool enforce)
{
    struct transfer *transfer = *mcp_call_data(call);
    (void)link, (void)enforce;
    if (transfer->stop != STOP_NONE || (transfer->done && is_rejected(transfer)))
        return false;
    limit_deadline(transfer, LIMIT_MCP_STOP_UNREAD_MS);
    if (transfer->sent < transfer->request.len) {
        transfer->stop = STOP_WITHHELD;
    } else if (transfer->in_session) {
        send_cancellation(transfer);
    } else {
        transfer->stop = STOP_SHUT;
        SET(transfer, CURLOPT_FORBID_REUSE, 1L);
        if (transfer->fd >= 0 && !transfer->done)
            (void)shutdown(transfer->fd, SHUT_WR);
    }
    return false;
}

/* Let the transfer finish, because a stream closes just after its result, and its connection can then be reused. */
static void link_forget(void *link, struct mcp_call *call)
{
    struct transfer *transfer = *mcp_call_data(call);
    (void)link;
    transfer->call = NULL;
    limit_deadline(transfer, STOP_MS);
}

static void link_listen(void *arg, bool listens)
{
    struct link *link = arg;
    if (listens && link->listening == NULL && link->id[0] != '\0')
        link->listening = transfer_new(link, TRANSFER_LISTEN, NULL, NULL);
    if (!listens && link->listening != NULL) {
        limit_deadline(link->listening, 0);
        link->listening = NULL;
    }
}

static void link_close(void *arg)
{
    struct link *link = arg;
    link_listen(link, false);
    if (link->id[0] != '\0')
        SET(transfer_new(link, TRANSFER_DELETE, NULL, NULL), CURLOPT_CUSTOMREQUEST, "DELETE");
    link->session = NULL;
    free_link_when_idle(link);
}

const struct mcp_server_ops http_upstream_ops = {.open = link_open,
                                                 .send = link_send,
                                                 .stop = link_stop,
                                                 .forget = link_forget,
                                                 .close = link_close,
                                                 .listen = link_listen};

/* --- Startup and shutdown ----------------------------------------------------------------------------------------- */

lapse_result http_upstream_read_secret(struct http_upstream *server, const struct mcp_config *config,
                                       struct lapse_error *error)
{
    struct buf secret;
    lapse_result result = mcp_config_read_secret(config, &secret, error);
    buf_wipe(lapse_is_ok(result) ? &server->secret : &secret);
    if (lapse_is_ok(result))
        server->secret = secret;
    return result;
}

lapse_result http_upstream_new(uv_loop_t *loop, const struct mcp_config *config, struct http_upstream **server,
                               struct lapse_error *error)
{
    struct http_upstream *created = mem_calloc(1, sizeof *created);
    lapse_result result = http_upstream_read_secret(created, config, error);
    if (!lapse_is_ok(result)) {
        free(created);
        return result;
    }
    struct curl_slist *addresses;
    (void)http_resolve_url(config->url, 0, &addresses); /* Starts the DNS lookup before the first call needs it. */
    curl_slist_free_all(addresses);
    created->loop = loop;
    created->config = config;
    created->multi = curl_multi_init();
    CHECK(created->multi != NULL && uv_timer_init(loop, &created->timer) == 0);
    CHECK(curl_multi_setopt(created->multi, CURLMOPT_SOCKETFUNCTION, on_socket) == CURLM_OK &&
          curl_multi_setopt(created->multi, CURLMOPT_SOCKETDATA, created) == CURLM_OK &&
          curl_multi_setopt(created->multi, CURLMOPT_TIMERFUNCTION, on_curl_timer) == CURLM_OK &&
          curl_multi_setopt(created->multi, CURLMOPT_TIMERDATA, created) == CURLM_OK);
    created->readiness = http_readiness_new(loop, config);
    http_upstream_tick(created);
    *server = created;
    return lapse_ok();
}

void http_upstream_tick(struct http_upstream *server)
{
    http_readiness_tick(server->readiness, &server->secret);
}

void http_upstream_add_problems(const struct http_upstream *server, struct point_problems *problems)
{
    http_readiness_add_problems(server->readiness, problems);
}

void http_upstream_close(struct http_upstream *server, void (*closed)(void *arg), void *arg)
{
    server->closed = closed;
    server->closed_arg = arg;
    close_when_idle(server);
}

void http_upstream_free(struct http_upstream *server)
{
    if (server == NULL)
        return;
    http_readiness_free(server->readiness);
    buf_wipe(&server->secret);
    free(server);
}
