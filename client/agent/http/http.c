/* See http.h. This file routes requests, and http_response.c writes the responses.
 *
 *   headers read --> [body read] --> decided --------------------------> response
 *                                       \-- suspended --> worker --> resumed --'
 *
 * A request without a body allocates no memory unless it has to wait. */
#include "client/agent/http/http.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/hash_table.h"
#include "base/liveness.h"
#include "client/agent/handover/handover.h"
#include "client/agent/http/denial_page.h"
#include "client/agent/http/http_response.h"
#include "client/agent/http/program_events.h"
#include "client/agent/limits.h"
#include "client/agent/observe/observation.h"
#include "client/limits.h"
#include "net/http1/http1_server.h"
#include "net/listen.h"
#include "net/receive_mark.h"
#include "proto/api/authzen.h"

/* A connection to the listener. */
struct caller {
    UT_hash_handle hh;
    int fd;
    struct MHD_Connection *connection;
    bool has_request, is_streaming;
    bool is_paused; /* The connection is suspended between two requests. */
    bool has_mark;  /* `mark` is the end of the last request that has reached the handler. */
    uint64_t mark;
};

enum http_state { HTTP_SERVING, HTTP_INHERITED, HTTP_PAUSED };

struct agent_http {
    struct http1_server http;
    struct agent_http_options options;
    char address[AGENT_PATH_SIZE];
    uint16_t port;
    bool on_unix;
    int quiesced; /* The listening socket that MHD_quiesce_daemon returned, or -1. */
    _Atomic(enum http_state) state;
    atomic_bool is_idle;
    /* The remaining members belong to the server's thread. */
    struct program_events events;
    struct caller *callers;                /* A hash table by descriptor. */
    int inherited[LIMIT_HANDOVER_CALLERS]; /* A predecessor's connections that are not served yet. */
    uint32_t n_inherited;
};

/* The state of a request that has a body or waits for the cluster. */
struct exchange {
    struct worker_job job;
    struct agent_http *http;
    struct MHD_Connection *connection;
    struct agent_check_request check;
    struct agent_response response;
    struct buf body;
    enum request_kind { REQUEST_KIND_AUTH, REQUEST_KIND_CHECK, REQUEST_KIND_EVALUATION, REQUEST_KIND_ENDED } kind;
    bool oversize;
    bool waited;
};

/* The address of this variable marks a request whose headers have arrived and that needs no struct exchange. */
static char seen;

/* --- Callers ------------------------------------------------------------------------------------------------------ */

static struct caller *get_caller(const struct agent_http *http, struct MHD_Connection *connection)
{
    const int fd = http1_socket(connection);
    struct caller *caller;
    HASH_FIND_INT(http->callers, &fd, caller);
    CHECK(caller != NULL);
    return caller;
}

/* libmicrohttpd discards a request whose connection is closed, without any callback. While a resource is observed, the
 * proxy serves that request nevertheless, so a mark reveals it. */
static void mark_caller(const struct agent_http *http, struct caller *caller, bool is_wanted)
{
    caller->has_mark = is_wanted && observation_is_active(agent_decider_observation(http->options.decider));
    if (caller->has_mark)
        caller->mark = receive_mark_set(caller->fd, http->on_unix);
}

static void note_abandoned_check(const struct agent_http *http, const struct caller *caller)
{
    if (caller->has_mark && receive_mark_is_passed(caller->fd, http->on_unix, caller->mark))
        observation_note_abandoned(agent_decider_observation(http->options.decider));
}

static void on_connection(void *arg, struct MHD_Connection *connection, bool is_open)
{
    struct agent_http *http = arg;
    struct caller *caller = is_open ? mem_alloc(sizeof *caller) : get_caller(http, connection);
    if (is_open) {
        *caller = (struct caller){.fd = http1_socket(connection), .connection = connection};
        HASH_ADD_INT(http->callers, fd, caller);
        mark_caller(http, caller, true);
    } else {
        note_abandoned_check(http, caller);
        HASH_DEL(http->callers, caller);
        free(caller);
    }
}

static void *on_request_line(void *arg, const char *uri, struct MHD_Connection *connection)
{
    (void)uri;
    get_caller(arg, connection)->has_request = true;
    return NULL;
}

enum route_kind { ROUTE_AUTH, ROUTE_PAGE, ROUTE_JSON };

/* Returns true if the caller is a program of an allowed user (callers.h) and not a web page (local_http.h). Otherwise
 * it queues a denial and stores the result in `*sent`.
 *
 * Proxies may forward the client's Origin header to /auth. That is safe, because /auth takes its query from headers
 * that a web page cannot set. */
static bool is_caller_allowed(struct agent_http *http, struct MHD_Connection *connection, enum route_kind route,
                              enum MHD_Result *sent)
{
    struct lapse_error error;
    struct agent_response refused;
    uid_t uid;
    const bool by_proxy = route == ROUTE_AUTH;
    const struct local_http_caller caller = {
        .host = http1_header(connection, MHD_HTTP_HEADER_HOST),
        .origin = by_proxy ? NULL : http1_header(connection, MHD_HTTP_HEADER_ORIGIN),
        .fetch_site = by_proxy ? NULL : http1_header(connection, "Sec-Fetch-Site")};
    const struct agent_config *config = http->options.config;
    if (http->on_unix ||
        (lapse_is_ok(local_http_check(&caller, config->hosts, &error)) &&
         lapse_is_ok(agent_callers_check(
             &config->http_callers,
             limited_connection_find_user(http1_limited_connection(connection), &uid) ? &uid : NULL, &error))))
        return true;
    agent_decide_foreign(http->options.decider, &error, by_proxy, &refused);
    *sent = http_respond_refused_caller(connection, &refused, route == ROUTE_JSON);
    return false;
}

/* --- Deciding ----------------------------------------------------------------------------------------------------- */

static enum MHD_Result add_header(void *arg, enum MHD_ValueKind kind, const char *name, size_t name_len,
                                  const char *value, size_t value_len)
{
    (void)kind;
    agent_request_add(arg, slice_of(name, name_len), slice_of(value, value_len));
    return MHD_YES;
}

static enum MHD_Result respond(const struct exchange *exchange)
{
    switch (exchange->kind) {
    case REQUEST_KIND_CHECK:
        return http_respond_json(exchange->connection, &exchange->response);
    case REQUEST_KIND_EVALUATION:
        return http_respond_evaluation(exchange->connection, &exchange->response);
    default:
        return http_respond_auth(exchange->connection, exchange->http->options.config, &exchange->check,
                                 &exchange->response);
    }
}

/* Runs on a worker. The last line returns the connection and the exchange to the HTTP thread. */
static void run_waiting(struct worker_job *job)
{
    struct exchange *exchange = CONTAINER_OF(job, struct exchange, job);
    agent_decide_waiting(exchange->http->options.decider, &exchange->check, &exchange->response);
    exchange->waited = true;
    http1_resume(&exchange->http->http, exchange->connection);
}

static enum MHD_Result wait_or_respond(struct exchange *exchange)
{
    if (!exchange->response.waits)
        return respond(exchange);
    const struct agent_http_options *options = &exchange->http->options;
    const struct backlog_channel program = {
        .name = exchange->check.program, .n_connections = LIMIT_PROGRAM_CHECK_CONNECTIONS, .allows_bursts = true};
    /* Suspend first, because the worker may finish before the submission returns. */
    MHD_suspend_connection(exchange->connection);
    if (agent_decide_submit(options->decider, options->pool, &exchange->job, *program.name != '\0' ? &program : NULL,
                            &exchange->check, &exchange->response))
        return MHD_YES;
    exchange->waited = true;
    http1_resume(&exchange->http->http, exchange->connection);
    return MHD_YES;
}

static struct exchange *exchange_new(struct agent_http *http, struct MHD_Connection *connection)
{
    struct exchange *exchange = mem_calloc(1, sizeof *exchange);
    exchange->job.run = run_waiting;
    exchange->http = http;
    exchange->connection = connection;
    buf_init(&exchange->body, LIMIT_AGENT_BODY);
    return exchange;
}

static enum MHD_Result serve_auth(struct agent_http *http, struct MHD_Connection *connection, bool is_marked,
                                  void **state)
{
    struct agent_request request;
    struct agent_check_request check;
    struct agent_response decided;
    enum MHD_Result refused = MHD_NO;
    if (!is_caller_allowed(http, connection, ROUTE_AUTH, &refused))
        return refused;
    request.n_headers = 0;
    request.fault = NULL;
    request.is_marked = is_marked;
    (void)MHD_get_connection_values_n(connection, MHD_HEADER_KIND, add_header, &request);
    agent_proxy_read_request(&http->options.config->proxy, &request);
    agent_decide(http->options.decider, &request, &check, &decided);
    if (!decided.waits)
        return http_respond_auth(connection, http->options.config, &check, &decided);
    struct exchange *exchange = exchange_new(http, connection);
    exchange->check = check;
    exchange->response = decided;
    *state = exchange;
    return wait_or_respond(exchange);
}

/* Serves a request whose query is in the body. */
static enum MHD_Result serve_body(struct exchange *exchange)
{
    struct lapse_error error;
    struct slice body = buf_slice(&exchange->body);
    bool evaluates = exchange->kind == REQUEST_KIND_EVALUATION;
    enum MHD_Result refused = MHD_NO;
    if (!is_caller_allowed(exchange->http, exchange->connection, ROUTE_JSON, &refused))
        return refused;
    _Static_assert(LIMIT_AGENT_BODY == 16 * 1024, "the next message states the limit");
    if (exchange->oversize)
        return http_respond_error(exchange->connection, MHD_HTTP_CONTENT_TOO_LARGE, LAPSE_RESOURCE_EXHAUSTED,
                                  "the request body is too long; the limit is 16 KiB");
    if (!authzen_is_json(http1_header(exchange->connection, MHD_HTTP_HEADER_CONTENT_TYPE)))
        return http_respond_error(exchange->connection, MHD_HTTP_UNSUPPORTED_MEDIA_TYPE, LAPSE_INVALID_ARGUMENT,
                                  "the Content-Type must be application/json");
    if (exchange->kind == REQUEST_KIND_ENDED)
        return program_events_update(exchange->connection, agent_decider_programs(exchange->http->options.decider),
                                     body);
    if (!lapse_is_ok(evaluates ? evaluation_parse(body, &exchange->check, &error)
                               : http_check_parse(body, &exchange->check, &error)))
        return http_respond_error(exchange->connection, MHD_HTTP_BAD_REQUEST, LAPSE_INVALID_ARGUMENT, error.message);
    agent_decide_check(exchange->http->options.decider, &exchange->check, &exchange->response);
    return wait_or_respond(exchange);
}

/* --- Routes ------------------------------------------------------------------------------------------------------- */

static enum MHD_Result serve_health(struct MHD_Connection *connection)
{
    char line[LIVENESS_LINE_SIZE];
    bool is_healthy = liveness_check(clock_boot_ms(), line);
    return http_respond_text(connection, is_healthy ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE, line);
}

static enum MHD_Result serve_dropped(struct agent_http *http, struct MHD_Connection *connection)
{
    enum MHD_Result refused = MHD_NO;
    if (!is_caller_allowed(http, connection, ROUTE_AUTH, &refused))
        return refused;
    observation_note_loss(agent_decider_observation(http->options.decider), "the proxy has dropped a check");
    return http_respond_text(connection, MHD_HTTP_OK, "recorded\n");
}

static enum MHD_Result serve_simple(struct agent_http *http, struct MHD_Connection *connection, const char *path,
                                    const char *method, const char *version, void **state)
{
    const bool is_marked = strcmp(path, "/observe") == 0;
    if (is_marked || strcmp(path, "/auth") == 0)
        return serve_auth(http, connection, is_marked, state);
    if (strcmp(path, "/observe/dropped") == 0)
        return serve_dropped(http, connection);
    if (strcmp(path, "/v1/check") == 0 || strcmp(path, AUTHZEN_PATH) == 0)
        return http_respond_wrong_method(connection, "POST");
    if (strcmp(path, PROGRAM_EVENTS_PATH) == 0) {
        enum MHD_Result refused = MHD_NO;
        struct caller *caller = get_caller(http, connection);
        if (caller->is_streaming) /* The stream has ended. */
            return MHD_NO;
        if (strcmp(method, MHD_HTTP_METHOD_GET) != 0)
            return http_respond_wrong_method(connection, "GET, POST");
        if (!is_caller_allowed(http, connection, ROUTE_JSON, &refused))
            return refused;
        return program_events_serve(&http->events, connection, agent_decider_programs(http->options.decider), version,
                                    &caller->is_streaming);
    }
    if (strcmp(method, MHD_HTTP_METHOD_GET) != 0 && strcmp(method, MHD_HTTP_METHOD_HEAD) != 0)
        return http_respond_wrong_method(connection, "GET, HEAD");
    if (strcmp(path, DENIAL_PAGE_PATH) == 0) {
        enum MHD_Result refused = MHD_NO;
        if (!is_caller_allowed(http, connection, ROUTE_PAGE, &refused))
            return refused;
        return denial_page_serve(connection, http->options.config->console_url);
    }
    if (strcmp(path, "/healthz") == 0)
        return serve_health(connection);
    if (strcmp(path, "/readyz") == 0)
        return http_respond_readiness(connection, http->options.point);
    return http_respond_error(connection, MHD_HTTP_NOT_FOUND, LAPSE_UNIMPLEMENTED,
                              "not found; the available paths are /auth, /observe, /observe/dropped, " DENIAL_PAGE_PATH
                              ", /v1/check, " PROGRAM_EVENTS_PATH ", " AUTHZEN_PATH ", /healthz and /readyz");
}

/* Returns the kind of query in the body, or REQUEST_KIND_AUTH if the route has no body. */
static enum request_kind kind_of_body(const char *path, const char *method)
{
    if (strcmp(method, MHD_HTTP_METHOD_POST) != 0)
        return REQUEST_KIND_AUTH;
    if (strcmp(path, AUTHZEN_PATH) == 0)
        return REQUEST_KIND_EVALUATION;
    if (strcmp(path, PROGRAM_EVENTS_PATH) == 0)
        return REQUEST_KIND_ENDED;
    return strcmp(path, "/v1/check") == 0 ? REQUEST_KIND_CHECK : REQUEST_KIND_AUTH;
}

/* Appends the next part of a body. An oversized body is read to its end, because no response can be sent earlier. */
static enum MHD_Result append_body(struct exchange *exchange, const char *bytes, size_t *len)
{
    exchange->oversize = exchange->oversize || !lapse_is_ok(buf_append(&exchange->body, bytes, *len));
    *len = 0;
    return MHD_YES;
}

/* Called when the headers have arrived, for each part of a body, when the request is complete, and after a
 * resumption. */
static enum MHD_Result route_request(struct agent_http *http, struct MHD_Connection *connection, const char *url,
                                     const char *method, const char *version, const char *upload, size_t *upload_size,
                                     void **state)
{
    if (*state == NULL)
        connection_limiter_record_activity(&http->http.limiter, http1_limited_connection(connection));
    enum request_kind kind = kind_of_body(url, method);
    if (*state == NULL && kind != REQUEST_KIND_AUTH) {
        struct exchange *exchange = exchange_new(http, connection);
        exchange->kind = kind;
        *state = exchange;
        return MHD_YES;
    }
    /* Responding in the first call makes libmicrohttpd close the connection. Do that only if a body will not be
     * read. */
    if (*state == NULL && !http1_announces_body(connection)) {
        *state = &seen;
        return MHD_YES;
    }
    if (*state == NULL || *state == &seen)
        return serve_simple(http, connection, url, method, version, state);
    struct exchange *exchange = *state;
    if (exchange->waited)
        return respond(exchange);
    return *upload_size > 0 ? append_body(exchange, upload, upload_size) : serve_body(exchange);
}

static enum MHD_Result on_request(void *arg, struct MHD_Connection *connection, const char *url, const char *method,
                                  const char *version, const char *upload, size_t *upload_size, void **state)
{
    struct agent_http *http = arg;
    const bool is_first_call = *state == NULL;
    const enum MHD_Result result = route_request(http, connection, url, method, version, upload, upload_size, state);
    if (!is_first_call || *state != &seen)
        mark_caller(http, get_caller(http, connection), !http1_announces_body(connection));
    return result;
}

static void on_completed(void *arg, struct MHD_Connection *connection, void **state,
                         enum MHD_RequestTerminationCode code)
{
    struct exchange *exchange = *state;
    (void)code;
    get_caller(arg, connection)->has_request = false;
    if (*state == NULL || *state == &seen)
        return;
    buf_free(&exchange->body);
    free(exchange);
    *state = NULL;
}

/* --- Handover ----------------------------------------------------------------------------------------------------- */

static void pause_callers(struct agent_http *http)
{
    bool is_idle = true;
    if (http->quiesced < 0)
        http->quiesced = MHD_quiesce_daemon(http->http.daemon);
    for (struct caller *caller = http->callers; caller != NULL; caller = caller->hh.next) {
        if (caller->is_streaming || caller->is_paused)
            continue;
        is_idle = is_idle && !caller->has_request;
        caller->is_paused = !caller->has_request;
        if (caller->is_paused)
            MHD_suspend_connection(caller->connection);
    }
    http->is_idle = is_idle;
}

static void serve_inherited_callers(struct agent_http *http)
{
    while (http->n_inherited > 0) {
        const int fd = http->inherited[--http->n_inherited];
        struct sockaddr_storage peer = {0};
        socklen_t len = sizeof peer;
        if (getpeername(fd, (struct sockaddr *)&peer, &len) == 0) {
            (void)MHD_add_connection(http->http.daemon, fd, (struct sockaddr *)&peer,
                                     len); /* It owns the socket now. */
        } else {
            struct caller closed = {.fd = fd};
            mark_caller(http, &closed, true);
            note_abandoned_check(http, &closed);
            (void)close(fd);
        }
        http1_wake(&http->http);
    }
}

static int on_turn(void *arg, bool *is_paused)
{
    struct agent_http *http = arg;
    const enum http_state state = http->state;
    *is_paused = state == HTTP_INHERITED;
    if (state != HTTP_INHERITED)
        serve_inherited_callers(http);
    if (state == HTTP_PAUSED)
        pause_callers(http);
    return program_events_flush(&http->events);
}

static void set_state(struct agent_http *http, enum http_state state)
{
    if (http == NULL)
        return;
    http->state = state;
    http1_wake(&http->http);
}

void agent_http_pause(struct agent_http *http)
{
    set_state(http, HTTP_PAUSED);
}

void agent_http_resume(struct agent_http *http)
{
    set_state(http, HTTP_SERVING);
}

bool agent_http_is_idle(const struct agent_http *http)
{
    return http == NULL || http->is_idle;
}

void agent_http_halt(struct agent_http *http)
{
    bool ignored;
    if (http == NULL)
        return;
    http1_stop_thread(&http->http);
    (void)on_turn(http, &ignored);
}

void agent_http_save(const struct agent_http *http, struct handover *handover)
{
    uint32_t n = 0;
    if (http == NULL)
        return;
    handover->table.http_listener = handover_add_descriptor(handover, http->quiesced);
    for (const struct caller *caller = http->callers; caller != NULL; caller = caller->hh.next)
        if (caller->is_paused && n++ < LIMIT_HANDOVER_CALLERS) {
            const struct handover_file file = handover_add_descriptor(handover, caller->fd);
            handover_file_put(&handover->lists, HANDOVER_TABLE_HTTP_CALLERS, &file);
        }
    program_events_save(&http->events, handover);
}

static void restore_sockets(struct agent_http *http, struct handover *handover)
{
    struct handover_file file;
    http->state = HTTP_INHERITED;
    for (struct slice rest = handover->table.http_callers;
         http->n_inherited < LIMIT_HANDOVER_CALLERS && handover_file_next(&rest, &file);)
        if ((http->inherited[http->n_inherited] = handover_take_descriptor(handover, file)) >= 0)
            http->n_inherited++;
    program_events_restore(&http->events, agent_decider_programs(http->options.decider), handover);
}

/* --- Starting and stopping ---------------------------------------------------------------------------------------- */

/* Closes the sockets that libmicrohttpd does not serve. The server's thread must not be running. */
static void close_own_sockets(struct agent_http *http)
{
    program_events_close(&http->events);
    while (http->n_inherited > 0)
        (void)close(http->inherited[--http->n_inherited]);
}

lapse_result agent_http_start(const struct agent_http_options *options, struct agent_http **http,
                              struct lapse_error *error)
{
    struct handover *inherited = options->inherited;
    int fd = inherited == NULL ? -1 : handover_take_descriptor(inherited, inherited->table.http_listener);
    lapse_result result = fd >= 0 ? lapse_ok() : listen_open(options->address, &fd, error);
    if (!lapse_is_ok(result))
        return result;
    struct agent_http *made = mem_calloc(1, sizeof *made);
    made->options = *options;
    made->quiesced = -1;
    made->port = listen_port(fd);
    made->on_unix = made->port == 0;
    CHECK(slice_to_cstr(slice_str(options->address), made->address, sizeof made->address));
    made->events.server = &made->http;
    if (inherited != NULL)
        restore_sockets(made, inherited);
    const struct MHD_OptionItem more[] = {{MHD_OPTION_URI_LOG_CALLBACK, (intptr_t)on_request_line, made},
                                          {.option = MHD_OPTION_END}};
    const struct http1_options server = {.thread = "http",
                                         .on_request = on_request,
                                         .on_completed = on_completed,
                                         .on_connection = on_connection,
                                         .on_turn = on_turn,
                                         .more = more,
                                         .arg = made,
                                         .connections = LIMIT_AGENT_CONNECTIONS,
                                         .idle_s = LIMIT_AGENT_IDLE_S,
                                         .connection_bytes = LIMIT_AGENT_CONNECTION_BYTES,
                                         .uses_epoll = true};
    result = http1_start(&made->http, fd, &server, error);
    if (!lapse_is_ok(result)) {
        listen_remove(options->address);
        close_own_sockets(made);
        free(made);
        return result;
    }
    *http = made;
    return lapse_ok();
}

uint16_t agent_http_port(const struct agent_http *http)
{
    return http->port;
}

void agent_http_quiesce(struct agent_http *http)
{
    if (http == NULL || http->quiesced >= 0)
        return;
    listen_remove(http->address);
    http->quiesced = MHD_quiesce_daemon(http->http.daemon);
}

void agent_http_stop(struct agent_http *http)
{
    if (http == NULL)
        return;
    agent_http_quiesce(http);
    http1_stop_thread(&http->http);
    close_own_sockets(http);
    http1_stop(&http->http);
    if (http->quiesced >= 0)
        (void)close(http->quiesced);
    free(http);
}
