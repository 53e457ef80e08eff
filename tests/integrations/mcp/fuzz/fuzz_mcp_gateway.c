/* Fuzzes the state machines of the MCP gateway: the HTTP listener's sessions and the core's calls. The input plays the
 * network, the access decisions, the server and the clock (meson.build wraps their functions). The target checks these
 * properties:
 * - A call that needs a grant reaches the server only with a valid permit.
 * - A call that the server may still be running is never recorded as unsent or killed.
 * - Every permit is closed and freed, and the gateway can always stop.
 *
 * The first byte selects the kind of server. Each following line is an event: a letter, two digits and a message. See
 * run_event. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "client/integrations/mcp/core_internal.h"
#include "client/integrations/mcp/http_listener.h"
#include "net/tcp_stream.h"

#define CLIENTS 4
#define EVENTS_MAX 100
/* Bounds the authorizations, links and calls. An event can contain several pipelined requests. */
#define OBJECTS_MAX 4096
#define SESSION_ID_LEN 32

/* Declares the replacement of a function, with the function's own type. */
#define WRAP(name) __typeof__(name) __wrap_##name

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct mcp_authz {
    enum { DECIDING, LISTING, LOOKING_UP, REFUSED, VALID, LOST, CLOSED } state;
    bool is_admission;
    bool may_be_running; /* The server has received the call, and has neither responded nor stopped it. */
    mcp_authz_response_cb on_response;
    void (*on_listed)(void *arg);
    void *arg, *data;
    struct mcp_authz *next; /* In a list of retained authorizations. */
    struct mcp_authz_response response;
};

struct link {
    struct mcp_session *session; /* NULL if the link is closed. */
    struct mcp_call *calls[64];
    size_t n_calls;
};

struct client {
    struct stream stream;
    bool is_open, is_closing;
};

static struct enforcement_point point;
static struct mcp_authz *authzs[OBJECTS_MAX];
static struct link links[OBJECTS_MAX];

/* The state that is reset for each input. */
static struct world {
    struct mcp_core *core;
    struct http_listener *listener;
    int64_t elapsed_ms;
    bool can_kill, is_relayed, is_locked, is_out_of_time, is_stopped;
    size_t n_authzs, n_links, n_session_ids;
    struct client clients[CLIENTS];
    char session_ids[CLIENTS][SESSION_ID_LEN + 1];
    tcp_accept_cb accept;
    void *accept_arg;
} world;

WRAP(clock_boot_ms);
int64_t __wrap_clock_boot_ms(void)
{
    return 1000 + world.elapsed_ms;
}

/* --- Access decisions --------------------------------------------------------------------------------------------- */

static struct mcp_authz *add_authz(struct mcp_authz authz)
{
    CHECK(world.n_authzs < OBJECTS_MAX);
    struct mcp_authz *added = mem_alloc(sizeof *added);
    *added = authz;
    return authzs[world.n_authzs++] = added;
}

WRAP(mcp_access_authorize);
struct mcp_authz *__wrap_mcp_access_authorize(struct mcp_access *access, const struct mcp_authz_request *request,
                                              mcp_authz_response_cb callback, void *arg)
{
    (void)access;
    return add_authz((struct mcp_authz){.on_response = callback, .arg = arg, .data = request->data});
}

WRAP(mcp_access_admit);
struct mcp_authz *__wrap_mcp_access_admit(struct mcp_access *access, const struct mcp_agent *agent,
                                          mcp_authz_response_cb callback, void *arg)
{
    (void)access, (void)agent;
    return add_authz((struct mcp_authz){.is_admission = true, .on_response = callback, .arg = arg});
}

WRAP(mcp_access_list);
struct mcp_authz *__wrap_mcp_access_list(struct mcp_access *access, const struct mcp_agent *agent, json_t *result,
                                         void (*callback)(void *arg), void *arg)
{
    (void)access, (void)agent, (void)result;
    return add_authz((struct mcp_authz){.state = LISTING, .on_listed = callback, .arg = arg});
}

WRAP(mcp_access_identify);
lapse_result __wrap_mcp_access_identify(struct mcp_access *access, struct mcp_agent *agent, struct lapse_error *error)
{
    (void)access;
    (void)snprintf(agent->subject, sizeof agent->subject, "user:dev%u", (unsigned)agent->token_sha256[0]);
    return world.is_locked ? lapse_fail(error, LAPSE_PERMISSION_DENIED, "locked") : lapse_ok();
}

WRAP(mcp_access_charge);
void __wrap_mcp_access_charge(struct mcp_access *access, uint32_t owner, int64_t began_us)
{
    (void)access, (void)owner, (void)began_us;
}

WRAP(mcp_access_has_time);
bool __wrap_mcp_access_has_time(const struct mcp_access *access, uint32_t owner)
{
    (void)access, (void)owner;
    return !world.is_out_of_time;
}

WRAP(mcp_authz_free);
void __wrap_mcp_authz_free(struct mcp_authz *authz)
{
    if (authz == NULL)
        return;
    size_t i = 0;
    while (i < world.n_authzs && authzs[i] != authz)
        i++;
    CHECK(i < world.n_authzs && authz->state != VALID && authz->state != LOST);
    authzs[i] = authzs[--world.n_authzs];
    free(authz);
}

WRAP(mcp_authz_resume);
void __wrap_mcp_authz_resume(struct mcp_authz *authz, bool is_offered)
{
    (void)is_offered;
    CHECK(authz->state == LOOKING_UP);
    authz->state = DECIDING;
}

WRAP(mcp_authz_size);
size_t __wrap_mcp_authz_size(const struct mcp_authz *authz)
{
    return authz == NULL ? 0 : sizeof *authz;
}

WRAP(mcp_authz_may_pass);
bool __wrap_mcp_authz_may_pass(const struct mcp_authz *authz)
{
    while (authz != NULL && authz->state == VALID)
        authz = authz->next;
    return authz == NULL;
}

WRAP(mcp_authz_get_status);
struct lapse_guard_session_status __wrap_mcp_authz_get_status(const struct mcp_authz *authz)
{
    return (struct lapse_guard_session_status){.end_reason = __wrap_mcp_authz_may_pass(authz) ? NULL : "REVOKED"};
}

static bool has_sessions(const struct mcp_authz *authz)
{
    return authz->state == VALID || authz->state == LOST;
}

WRAP(mcp_authz_set_running);
void __wrap_mcp_authz_set_running(struct mcp_authz *authz, bool is_running)
{
    (void)is_running;
    CHECK(has_sessions(authz));
}

WRAP(mcp_authz_report_failure);
void __wrap_mcp_authz_report_failure(struct mcp_authz *authz, const char *reason)
{
    CHECK(has_sessions(authz) && reason != NULL);
}

WRAP(mcp_authz_report_unconfirmed);
void __wrap_mcp_authz_report_unconfirmed(struct mcp_authz *authz, const char *advisory)
{
    (void)advisory;
    CHECK(has_sessions(authz));
}

static void check_outcome(const struct mcp_authz *authz, enum lapse_tool_call_outcome outcome)
{
    CHECK(has_sessions(authz));
    CHECK(!authz->may_be_running || (outcome != LAPSE_TOOL_CALL_NOT_SENT && outcome != LAPSE_TOOL_CALL_KILLED));
}

WRAP(mcp_authz_close_sessions);
void __wrap_mcp_authz_close_sessions(struct mcp_authz *authz, enum lapse_tool_call_outcome outcome,
                                     const char *advisory)
{
    (void)advisory;
    check_outcome(authz, outcome);
    authz->state = CLOSED;
}

WRAP(mcp_retained_add);
void __wrap_mcp_retained_add(struct mcp_retained *retained, struct mcp_authz *authz,
                             enum lapse_tool_call_outcome outcome, const char *advisory)
{
    (void)advisory;
    check_outcome(authz, outcome);
    authz->next = retained->authorizations;
    retained->authorizations = authz;
    retained->n++;
}

WRAP(mcp_retained_close);
void __wrap_mcp_retained_close(struct mcp_retained *retained, enum lapse_tool_call_outcome outcome, const char *failure)
{
    CHECK(outcome != LAPSE_TOOL_CALL_KILLED || (failure == NULL && !world.is_relayed));
    for (struct mcp_authz *next, *authz = retained->authorizations; authz != NULL; authz = next) {
        next = authz->next;
        authz->state = CLOSED;
        __wrap_mcp_authz_free(authz);
    }
    *retained = (struct mcp_retained){0};
}

/* An authorization also stands for its guard session. */
WRAP(lapse_guard_session_data);
void *__wrap_lapse_guard_session_data(const struct lapse_guard_session *session)
{
    return ((const struct mcp_authz *)(const void *)session)->data;
}

/* Completes a pending decision, or revokes a permit. `choice` 1 refuses the call, and 2 requires a lookup first. */
static void advance_authz(struct mcp_authz *authz, unsigned choice)
{
    if (authz->state == LISTING) {
        authz->state = CLOSED;
        authz->on_listed(authz->arg);
    } else if (authz->state == VALID) {
        const struct lapse_guard_termination termination = {.grant = "G", .reason = "REVOKED", .detail = ""};
        authz->state = LOST;
        mcp_core_on_end_session(world.core, (void *)authz, &termination);
    } else if (authz->state == DECIDING) {
        const bool looks_up = choice == 2 && !authz->is_admission && authz->response.outcome != MCP_UNLESS_UNKNOWN;
        authz->response = (struct mcp_authz_response){.outcome = MCP_PERMITTED, .verdict = "", .text = "refused"};
        if (looks_up || choice == 1)
            authz->response.outcome = looks_up ? MCP_UNLESS_UNKNOWN : MCP_NOT_PERMITTED;
        authz->state = looks_up ? LOOKING_UP : choice == 1 || authz->is_admission ? REFUSED : VALID;
        authz->on_response(authz->arg, &authz->response);
    }
}

/* --- The server --------------------------------------------------------------------------------------------------- */

static void *open_link(void *server, struct mcp_session *session)
{
    (void)server;
    CHECK(world.n_links < OBJECTS_MAX);
    links[world.n_links] = (struct link){.session = session};
    return &links[world.n_links++];
}

static bool needs_grant(const json_t *message)
{
    const char *method = json_string_value(json_object_get(message, "method"));
    return method != NULL && (strcmp(method, "tools/call") == 0 || strcmp(method, "resources/read") == 0 ||
                              strcmp(method, "prompts/get") == 0);
}

static void send_message(void *arg, struct mcp_call *call, const json_t *message)
{
    struct link *link = arg;
    struct buf text;
    buf_init(&text, SIZE_MAX / 2);
    const bool fits = json_exact_write(message, &text);
    CHECK(fits && memchr(text.data, '\n', text.len) == NULL);
    buf_free(&text);
    if (needs_grant(message)) {
        CHECK(call != NULL && call->has_permit && call->authz->state == VALID);
        call->authz->may_be_running = true;
    }
    CHECK(link->n_calls < ARRAY_LEN(link->calls));
    if (call != NULL)
        link->calls[link->n_calls++] = call;
}

static bool stop_call(void *link, struct mcp_call *call, bool enforce)
{
    (void)link, (void)enforce;
    json_decref(mcp_call_cancellation(call));
    return world.can_kill;
}

static void forget_call(void *arg, struct mcp_call *call)
{
    struct link *link = arg;
    size_t i = 0;
    while (i < link->n_calls && link->calls[i] != call)
        i++;
    CHECK(i < link->n_calls);
    link->calls[i] = link->calls[--link->n_calls];
}

static void close_link(void *arg)
{
    struct link *link = arg;
    CHECK(link->n_calls == 0 && link->session != NULL);
    link->session = NULL;
}

/* The input decides when the server exits. */
static void kill_server(void *link, const char *reason)
{
    CHECK(link != NULL && reason != NULL);
}

static void report_stopped(struct mcp_call *call, enum mcp_stop_outcome outcome)
{
    if (call->has_permit && outcome != MCP_STOP_UNKNOWN)
        call->authz->may_be_running = false;
    mcp_server_stopped(call, outcome, "stopped");
}

static void exit_server(struct link *link, enum mcp_stop_outcome outcome)
{
    if (world.can_kill)
        mcp_server_exited(link->session, outcome, "exited");
    while (link->n_calls > 0)
        report_stopped(link->calls[0], world.is_relayed ? MCP_STOP_UNKNOWN : outcome);
}

/* --- The network -------------------------------------------------------------------------------------------------- */

WRAP(tcp_listen);
lapse_result __wrap_tcp_listen(uv_loop_t *loop, const char *address, const struct tcp_options *options,
                               tcp_accept_cb accept, void *arg, struct tcp_listener **listener,
                               struct lapse_error *error)
{
    (void)loop, (void)address, (void)options, (void)error;
    world.accept = accept;
    world.accept_arg = arg;
    *listener = NULL;
    return lapse_ok();
}

WRAP(tcp_listener_port);
uint16_t __wrap_tcp_listener_port(const struct tcp_listener *listener)
{
    (void)listener;
    return 0;
}

/* Collects the session IDs that the gateway assigns, because the input cannot guess them. */
static lapse_result write_bytes(struct stream *stream, struct slice bytes)
{
    static const char header[] = "\nMcp-Session-Id: ";
    const size_t len = sizeof header - 1;
    const uint8_t *found = bytes.len == 0 ? NULL : memmem(bytes.data, bytes.len, header, len);
    (void)stream;
    if (found != NULL && (size_t)(found - bytes.data) + len + SESSION_ID_LEN <= bytes.len)
        memcpy(world.session_ids[world.n_session_ids++ % CLIENTS], found + len, SESSION_ID_LEN);
    return lapse_ok();
}

static size_t count_pending(const struct stream *stream)
{
    (void)stream;
    return 0;
}

static void pause_reading(struct stream *stream, bool is_paused)
{
    (void)stream, (void)is_paused;
}

static void close_stream(struct stream *stream, const struct lapse_error *cause)
{
    (void)cause;
    CONTAINER_OF(stream, struct client, stream)->is_closing = true;
}

static const char *get_string(const json_t *object, const char *key)
{
    const char *string = json_string_value(json_object_get(object, key));
    return string != NULL ? string : "";
}

/* The lowest two bits of `form` select the session, the next bit the AI agent, and the next the new protocol version,
 * which has no sessions. */
static void send_request(struct client *client, const char *method, unsigned form, struct slice body)
{
    static const struct stream_ops ops = {write_bytes, count_pending, pause_reading, close_stream};
    char head[1024] = "";
    cstr_append(head, sizeof head,
                "%s /mcp HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer %u\r\nContent-Type: application/json\r\n"
                "Content-Length: %zu\r\n",
                method, form & 4, body.len);
    if (form & 8) {
        json_t *json = json_loadb((const char *)body.data, body.len, 0, NULL);
        cstr_append(head, sizeof head, "MCP-Protocol-Version: %s\r\nMcp-Method: %.99s\r\nMcp-Name: %.99s\r\n",
                    MCP_VERSION_NEW, get_string(json, "method"), get_string(json_object_get(json, "params"), "name"));
        json_decref(json);
    } else if (world.session_ids[form % CLIENTS][0] != '\0') {
        cstr_append(head, sizeof head, "Mcp-Session-Id: %s\r\n", world.session_ids[form % CLIENTS]);
    }
    cstr_append(head, sizeof head, "\r\n");
    if (!client->is_open) {
        *client = (struct client){.stream.ops = &ops, .is_open = true};
        const bool is_accepted = world.accept(world.accept_arg, &client->stream);
        CHECK(is_accepted);
        client->stream.handler.on_open(&client->stream, &(struct stream_peer){.address = "127.0.0.1:1"});
    }
    if (!client->is_closing)
        client->stream.handler.on_data(&client->stream, slice_str(head));
    if (!client->is_closing && body.len > 0)
        client->stream.handler.on_data(&client->stream, body);
}

/* --- Events ------------------------------------------------------------------------------------------------------- */

static void run_loop(void)
{
    for (size_t i = 0; i < CLIENTS; i++) {
        struct client *client = &world.clients[i];
        if (client->is_open && client->is_closing) {
            client->is_open = false;
            client->stream.handler.on_close(&client->stream, &(struct lapse_error){0});
        }
    }
    (void)uv_run(&point.loop, UV_RUN_NOWAIT);
}

static void run_server_event(uint8_t kind, struct link *link, unsigned choice, struct slice text)
{
    struct mcp_call *call = link->n_calls > 0 ? link->calls[choice % link->n_calls] : NULL;
    if (kind == 'S') /* The server sends a message. */
        mcp_server_message(link->session, world.can_kill ? NULL : call, text);
    else if (kind == 'E' && world.can_kill) /* Its processes exit. */
        exit_server(link, choice & 1 ? MCP_STOP_DEAD : MCP_STOP_UNKNOWN);
    else if (kind == 'E') /* It discards the session. */
        mcp_server_gone(link->session, MCP_STOP_UNKNOWN, "gone");
    else if (kind == 'U' && call != NULL) /* One call stops. */
        report_stopped(call, choice & 1 ? MCP_STOP_UNSENT : MCP_STOP_UNKNOWN);
    else if (kind == 'W' && call != NULL && world.can_kill) /* One call cannot be terminated. */
        mcp_server_stalled(call, "stalled");
}

/* `which` selects a client, an authorization or a link. */
static void run_event(uint8_t kind, unsigned which, unsigned choice, struct slice text)
{
    struct client *client = &world.clients[which % CLIENTS];
    if (kind == 'P' || kind == 'G' || kind == 'D') {
        send_request(client, kind == 'P' ? "POST" : kind == 'G' ? "GET" : "DELETE", choice, text);
    } else if (kind == 'X') { /* The client disconnects. */
        client->is_closing = true;
    } else if (kind == 'A' && world.n_authzs > 0) {
        advance_authz(authzs[which % world.n_authzs], choice);
    } else if (kind == 'L') {
        world.is_locked = choice & 1;
        world.is_out_of_time = choice & 2;
    } else if (kind == 'T') {
        world.elapsed_ms += 1000LL << choice;
        mcp_core_tick(world.core);
        http_listener_tick(world.listener);
    } else if (world.n_links > 0 && links[which % world.n_links].session != NULL) {
        run_server_event(kind, &links[which % world.n_links], choice, text);
    }
    run_loop();
}

static void on_stopped(void *arg)
{
    (void)arg;
    world.is_stopped = true;
}

static void stop_gateway(void)
{
    mcp_core_stop(world.core, on_stopped, NULL);
    http_listener_close(world.listener);
    for (size_t i = 0; i < world.n_links; i++)
        if (links[i].session != NULL)
            exit_server(&links[i], MCP_STOP_DEAD);
    for (int round = 0; round < 4; round++)
        run_loop();
    CHECK(world.is_stopped && world.n_authzs == 0);
    mcp_core_free(world.core);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct mcp_config config = {
        .listen = "http://127.0.0.1:1", .url = "http://a", .calls_max = 6, .sessions_max = 3};
    static const char *const advisory;
    static struct call_record no_record;
    struct lapse_error error;
    if (size == 0)
        return 0;
    log_setup(LOG_ERROR, 0, STDERR_FILENO);
    const int status = uv_loop_init(&point.loop);
    CHECK(status == 0);
    world = (struct world){.can_kill = data[0] % 3 != 0, .is_relayed = data[0] % 3 == 2};
    const struct mcp_server_ops ops = {.open = open_link,
                                       .send = send_message,
                                       .stop = stop_call,
                                       .forget = forget_call,
                                       .close = close_link,
                                       .kill = world.can_kill ? kill_server : NULL};
    world.core = mcp_core_new(&(struct mcp_core_options){.point = &point,
                                                         .server_ops = &ops,
                                                         .advisory = &advisory,
                                                         .call_record = &no_record,
                                                         .is_relayed = world.is_relayed,
                                                         .calls_per_agent = config.calls_max,
                                                         .sessions_per_agent = config.sessions_max});
    const lapse_result result = http_listener_open(&point.loop, &config, world.core, NULL, &world.listener, &error);
    CHECK(lapse_is_ok(result));
    const uint8_t *line = data + 1, *end;
    for (int n = 0; n < EVENTS_MAX && (end = memchr(line, '\n', size - (size_t)(line - data))) != NULL; n++) {
        if (end - line >= 3)
            run_event(line[0], line[1] % 16u, line[2] % 16u, slice_of(line + 3, (size_t)(end - line - 3)));
        line = end + 1;
    }
    stop_gateway();
    const int close_status = uv_loop_close(&point.loop); /* Fails if a handle is still open. */
    CHECK(close_status == 0);
    return 0;
}
