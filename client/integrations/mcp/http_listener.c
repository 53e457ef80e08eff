/* See http_listener.h.
 *
 * A *client* is a connection, and the route of the call that it waits for. A *tenant* is a subject with its clients and
 * HTTP sessions. An HTTP session wraps a session of the core, and has an ID if `initialize` started it. Messages
 * without an ID share one HTTP session for each token and kind of version (old or new).
 *
 * A complete request waits while its subject has exceeded its share of the loop's time (mcp_access_has_time).
 *
 * A response is plain JSON. It becomes an event stream if another message precedes it or if it takes long. */
#include "client/integrations/mcp/http_listener.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/param.h>
#include <sys/queue.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/fair_queue.h"
#include "base/random.h"
#include "base/sha256.h"
#include "client/integrations/mcp/advisory.h"
#include "client/integrations/mcp/http_connection.h"
#include "client/integrations/mcp/http_text.h"
#include "client/integrations/mcp/limits.h"
#include "net/host_port.h"
#include "net/listen.h"
#include "net/peer_user.h"
#include "net/tcp_stream.h"
#include "net/tls/tls.h"

#define ID_BYTES 16
/* Interval between keepalives, because proxies and clients close an idle connection after a minute. */
#define KEEP_ALIVE_MS 15000
/* Time that a client has to read its final response. */
#define FINAL_RESPONSE_MS 3000
/* Maximum certificates reverified per tick. Each costs two signature checks. */
#define VERIFIED_PER_TICK 256

struct http_session {
    struct tenant *tenant;
    TAILQ_ENTRY(http_session) entry;
    struct mcp_session *session;
    struct mcp_agent agent;
    char id[2 * ID_BYTES + 1]; /* The MCP session ID, or "" if the HTTP session has none. */
    bool is_new;               /* The HTTP session uses MCP_VERSION_NEW. */
    bool over;                 /* Lookups no longer find the HTTP session, and the next tick closes it. */
    int64_t used_ms;
    uint32_t n_waiting;
    struct client *listener; /* The client that holds the HTTP session's GET stream. */
};

struct tenant {
    struct http_listener *front;
    LIST_ENTRY(tenant) entry;
    char subject[LIMIT_PRINCIPAL + 1];
    TAILQ_HEAD(, client) clients;
    uint32_t n_clients;
    TAILQ_HEAD(, http_session) http_sessions; /* Least recently used first. */
};

struct client {
    struct http_connection http;
    struct http_listener *front;
    struct tenant *tenant; /* NULL until the client is authenticated. */
    TAILQ_ENTRY(client) in_front, in_tenant, in_pending;
    bool is_pending;
    const char *advisory; /* How the client can bypass the gateway, as in struct mcp_agent. */
    uint32_t verified;    /* The value of `identity_number` when the client's certificate was last verified. */
    /* State of the request that is being read or served. */
    struct mcp_agent agent;
    lapse_result admitted;
    struct lapse_error reason;
    struct fair_entry in_delayed;
    struct http_session *http_session; /* Set while the client waits for a response or holds a GET stream. */
    struct mcp_call *call;
    bool is_handshake, accepts_events, is_subscription;
};

struct http_listener {
    const struct mcp_config *config;
    struct mcp_core *core;
    struct mcp_access *access;
    struct tcp_listener *plain;
    struct tls_listener *tls;
    struct tls_identity *identity;
    uint32_t identity_number;
    TAILQ_HEAD(, client) clients, pending; /* the oldest first */
    uint32_t n_clients, n_pending;
    LIST_HEAD(, tenant) tenants;
    struct fair_queue delayed; /* The clients whose admitted request is complete and not served yet, by subject. */
    bool draining, closed;
};

/* --- Responses ---------------------------------------------------------------------------------------------------- */

static void send_message(struct client *client, unsigned status, const char *headers, const json_t *message, bool last)
{
    struct http_connection *http = &client->http;
    struct client *each;
    struct buf text;
    size_t unread = 0;
    buf_init(&text, 2 * LIMIT_MCP_RESULT_BYTES);
    bool fits = json_exact_write(message, &text);
    if (client->tenant != NULL && text.len + stream_pending(http->stream) > LIMIT_STREAM_LOW_WATER)
        TAILQ_FOREACH (each, &client->tenant->clients, in_tenant)
            unread += stream_pending(each->http.stream);
    if (!fits || unread + text.len > LIMIT_MCP_AGENT_BYTES) {
        http_connection_close(http, false);
    } else if (last && http->state == HTTP_WAITING) {
        http_respond(http, status, headers, "application/json", buf_slice(&text));
    } else {
        if (http->state == HTTP_WAITING)
            http_begin_events(http, headers);
        http_send_event(http, buf_slice(&text));
        if (last)
            http_end_events(http);
    }
    buf_free(&text);
}

/* Takes ownership of `error`. */
static void refuse_with(struct client *client, unsigned status, json_t *error)
{
    send_message(client, status,
                 status == 401   ? "WWW-Authenticate: Bearer realm=\"lapse\"\r\n"
                 : status == 405 ? "Allow: GET, POST, DELETE\r\n"
                                 : "",
                 error, true);
    json_decref(error);
}

static void refuse_request(struct client *client, unsigned status, const char *text)
{
    refuse_with(client, status, mcp_error_new(NULL, MCP_REFUSED, "%s", text));
}

/* Detaches the client from its HTTP session, so that it neither waits for a response nor holds the GET stream. */
static void detach_client(struct client *client)
{
    struct http_session *http_session = client->http_session;
    if (http_session->listener == client) {
        http_session->listener = NULL;
        mcp_session_listen(http_session->session, false);
    } else {
        http_session->n_waiting--;
    }
    http_session->used_ms = clock_boot_ms();
    client->http_session = NULL;
    client->call = NULL;
}

/* Completes the client's response without a message. */
static void dismiss_route(struct client *client)
{
    detach_client(client);
    if (client->http.state == HTTP_WAITING)
        http_begin_events(&client->http, "");
    http_end_events(&client->http);
}

/* --- Callbacks of the core ---------------------------------------------------------------------------------------- */

static void on_send(void *owner, void *route, const json_t *message, bool last)
{
    struct http_session *http_session = owner;
    struct client *client = route != NULL ? route : http_session->listener;
    char headers[64] = "";
    /* The response to `initialize` is plain JSON and never an event stream, because only the result determines whether
     * the HTTP headers must contain a session ID. */
    if (client == NULL || (!last && (client->is_handshake || !client->accepts_events)))
        return;
    json_t *error = json_object_get(message, "error");
    json_int_t code = json_integer_value(json_object_get(error, "code"));
    if (client->is_handshake && error == NULL)
        (void)snprintf(headers, sizeof headers, "Mcp-Session-Id: %s\r\n", http_session->id);
    http_session->over |= client->is_handshake && error != NULL;
    if (last)
        detach_client(client);
    send_message(client,
                 http_session->is_new && code <= MCP_HEADER_MISMATCH && code >= MCP_UNSUPPORTED_VERSION ? 400 : 200,
                 headers, message, last);
}

static void on_dismiss(void *owner, void *route)
{
    (void)owner;
    dismiss_route(route);
}

static void on_gone(void *owner)
{
    ((struct http_session *)owner)->over = true;
}

/* --- HTTP sessions ------------------------------------------------------------------------------------------------ */

static void http_session_close(struct http_session *http_session)
{
    struct tenant *tenant = http_session->tenant;
    struct client *client;
    TAILQ_FOREACH (client, &tenant->clients, in_tenant)
        if (client->http_session == http_session)
            dismiss_route(client);
    mcp_session_close(http_session->session);
    TAILQ_REMOVE(&tenant->http_sessions, http_session, entry);
    free(http_session);
}

/* Opens a session of the core, or returns NULL if there are too many. The official MCP clients never close their
 * sessions, so an idle session is evicted at the limit. */
static struct http_session *http_session_open(struct client *client, bool is_new, bool named)
{
    static const struct mcp_front_ops ops = {.send = on_send, .dismiss = on_dismiss, .gone = on_gone};
    struct tenant *tenant = client->tenant;
    struct http_session *created = mem_alloc(sizeof *created), *idle;
    uint8_t id[ID_BYTES];
    *created = (struct http_session){.tenant = tenant, .agent = client->agent, .is_new = is_new};
    created->session = mcp_session_open(tenant->front->core, &client->agent, &ops, created);
    if (created->session == NULL) {
        TAILQ_FOREACH (idle, &tenant->http_sessions, entry)
            if (idle->n_waiting == 0 && (idle->listener == NULL || idle->over))
                break;
        if (idle != NULL)
            http_session_close(idle);
        created->session = mcp_session_open(tenant->front->core, &client->agent, &ops, created);
    }
    if (created->session == NULL) {
        free(created);
        return NULL;
    }
    random_bytes(id, sizeof id);
    slice_to_hex(slice_of(id, named ? sizeof id : 0), created->id);
    TAILQ_INSERT_TAIL(&tenant->http_sessions, created, entry);
    return created;
}

/* Searches only the HTTP sessions that have both this subject and this token. A user who requested a grant for another
 * subject has the grant's token, and must not access the HTTP sessions that the subject opened with a certificate. */
static struct http_session *http_session_find(struct client *client, const char *id, bool is_new)
{
    struct tenant *tenant = client->tenant;
    struct http_session *found;
    TAILQ_FOREACH (found, &tenant->http_sessions, entry)
        if (!found->over && found->is_new == is_new && strcmp(found->id, id) == 0 &&
            memcmp(found->agent.token_sha256, client->agent.token_sha256, SHA256_BYTES) == 0)
            break;
    if (found != NULL) {
        TAILQ_REMOVE(&tenant->http_sessions, found, entry);
        TAILQ_INSERT_TAIL(&tenant->http_sessions, found, entry);
        found->agent = client->agent;
    }
    return found;
}

/* --- Authentication ----------------------------------------------------------------------------------------------- */

static void leave_lists(struct client *client)
{
    if (client->is_pending) {
        TAILQ_REMOVE(&client->front->pending, client, in_pending);
        client->front->n_pending--;
    }
    if (client->tenant != NULL) {
        TAILQ_REMOVE(&client->tenant->clients, client, in_tenant);
        client->tenant->n_clients--;
    }
    client->is_pending = false;
    client->tenant = NULL;
}

/* Counts the connection for the AI agent of its latest request. Returns false if that AI agent has too many. */
static bool join_tenant(struct client *client)
{
    struct http_listener *front = client->front;
    struct tenant *tenant = client->tenant;
    if (tenant != NULL && strcmp(tenant->subject, client->agent.subject) == 0)
        return true;
    LIST_FOREACH (tenant, &front->tenants, entry)
        if (strcmp(tenant->subject, client->agent.subject) == 0)
            break;
    if (tenant == NULL) {
        tenant = mem_calloc(1, sizeof *tenant);
        tenant->front = front;
        memcpy(tenant->subject, client->agent.subject, sizeof tenant->subject);
        TAILQ_INIT(&tenant->clients);
        TAILQ_INIT(&tenant->http_sessions);
        LIST_INSERT_HEAD(&front->tenants, tenant, entry);
    }
    /* Allow one connection for each call and each session's stream, and the same number again for cancellations and
     * idle pooled connections. */
    if (tenant->n_clients >= 2 * (front->config->calls_max + front->config->sessions_max))
        return false;
    if (client->is_pending && front->tls != NULL)
        tls_stream_mark_known(client->http.stream);
    leave_lists(client);
    client->tenant = tenant;
    tenant->n_clients++;
    TAILQ_INSERT_TAIL(&tenant->clients, client, in_tenant);
    return true;
}

static lapse_result identify_agent(struct client *client, struct lapse_error *error)
{
    const struct stream_peer *peer = &client->http.peer;
    const char *authorization = http_header(&client->http, "authorization");
    const struct host_port_parts parts = host_port_split(slice_str(peer->address));
    struct mcp_agent *agent = &client->agent;
    *agent = (struct mcp_agent){.has_certificate = peer->principal[0] != '\0', .has_login = peer->login};
    if (parts.has_colon && strncmp(peer->address, "unix:", 5) != 0)
        (void)snprintf(agent->address, sizeof agent->address, "%.*s", (int)parts.host.len,
                       (const char *)parts.host.data);
    if (agent->has_certificate) {
        if (peer->login && tls_time_ms() / 1000 > peer->login_certificate_end_s)
            return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                              "the certificate has expired; reconnect with a renewed certificate");
        memcpy(agent->subject, peer->principal, sizeof agent->subject);
        if (strncmp(peer->principal, "spiffe://", 9) == 0)
            memcpy(agent->spiffe_id, peer->principal, sizeof agent->spiffe_id);
        memcpy(agent->certificate_sha256, peer->certificate_sha256, SHA256_BYTES);
        memcpy(agent->key_sha256, peer->key_sha256, SHA256_BYTES);
        agent->login_signer = peer->login_signer;
    }
    /* If the gateway starts the server, the AI agent's local user determines whether it can bypass the gateway. Look
     * the user up once per connection. */
    uid_t user;
    if (client->is_pending && client->front->config->url[0] == '\0' &&
        peer_user_find((client->front->tls != NULL ? tls_stream_socket : tcp_stream_socket)(client->http.stream),
                       &user))
        client->advisory = advisory_of_user(client->front->config, user);
    agent->advisory = client->advisory;
    agent->has_token = authorization != NULL && strncasecmp(authorization, "Bearer ", 7) == 0;
    if (agent->has_token) {
        const struct slice token = slice_str(authorization + 7 + strspn(authorization + 7, " "));
        sha256_of(&token, 1, agent->token_sha256);
    } else if (authorization != NULL || !agent->has_certificate) {
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "authentication required: present a client certificate, or a grant's token as "
                          "\"Authorization: Bearer TOKEN\"");
    }
    return mcp_access_identify(client->front->access, agent, error);
}

/* No part of a body is stored until this function has accepted the head. serve_request maps the error code to an HTTP
 * status. */
static lapse_result admit_request(struct client *client, struct lapse_error *cause)
{
    struct http_connection *http = &client->http;
    const char *origin = http_header(http, "origin");
    const struct slice target = buf_slice(&http->target);
    struct client *each;
    size_t own = MIN(http->announced, (uint64_t)LIMIT_MCP_REQUEST_BYTES), held = own;
    /* A web page from another origin can make a browser present its certificate, and can reach loopback. */
    if (origin != NULL && !point_list_has(client->front->config->origins, origin))
        return lapse_fail(cause, LAPSE_PERMISSION_DENIED,
                          "this Origin is not allowed; add it to agents.origins in the gateway's configuration");
    if (!slice_equal(target, slice_str("/mcp")) && !slice_starts_with(target, slice_str("/mcp?")))
        return lapse_fail(cause, LAPSE_NOT_FOUND, "not found; the gateway's path is /mcp");
    lapse_result result = identify_agent(client, cause);
    if (!lapse_is_ok(result))
        return result;
    if (!join_tenant(client))
        return lapse_fail(cause, LAPSE_RESOURCE_EXHAUSTED,
                          "this AI agent has too many connections; close some and retry");
    if (own > LIMIT_MCP_HEAD_BYTES) {
        TAILQ_FOREACH (each, &client->tenant->clients, in_tenant)
            held += each->http.body.max;
    }
    if (held > LIMIT_MCP_AGENT_BYTES)
        return lapse_fail(
            cause, LAPSE_RESOURCE_EXHAUSTED,
            "this AI agent has too much request data in flight; send fewer or smaller requests at a time");
    buf_init(&http->body, own);
    return lapse_ok();
}

static void on_head(struct http_connection *http)
{
    struct client *client = CONTAINER_OF(http, struct client, http);
    client->admitted = admit_request(client, &client->reason);
    /* Close the connection after a rejected request. Otherwise a client with an invalid token could keep occupying its
     * subject's connections. */
    http->keep_alive = http->keep_alive && lapse_is_ok(client->admitted);
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

/* Builds the headers for the server from the body. Returns an error if the AI agent's own headers disagree with the
 * body. The gateway decides by the body alone, but an intermediary in front of it may have decided by a header. */
static json_t *build_headers(const struct http_connection *http, struct mcp_message *message)
{
    const char *version = http_header(http, "mcp-protocol-version"), *method = http_header(http, "mcp-method");
    const char *name = http_header(http, "mcp-name"), *key, *wrong = NULL;
    bool is_new = message->version != NULL,
         claims_new_version = version != NULL && strcmp(version, MCP_VERSION_NEW) == 0;
    bool named = message->name != NULL && json_object_get(message->params, "ref") == NULL;
    json_t *value;
    if (version != NULL && mcp_version_find(version) == NULL)
        return mcp_error_new(message->id, MCP_UNSUPPORTED_VERSION, "unsupported protocol version: use %s or %s",
                             MCP_VERSION_NEW, MCP_VERSION_OLD);
    if (message->form != MCP_REQUEST)
        return NULL;
    if (is_new != claims_new_version)
        wrong = "MCP-Protocol-Version";
    else if (method == NULL ? is_new : strcmp(method, message->method) != 0)
        wrong = "Mcp-Method";
    else if (named && (name == NULL ? is_new : !header_value_is(name, message->name)))
        wrong = "Mcp-Name";
    if (wrong != NULL)
        return mcp_error_new(message->id, MCP_HEADER_MISMATCH, "the header %s is missing, or does not match the body",
                             wrong);
    if (strcmp(message->method, "initialize") == 0 && !is_new)
        return NULL;
    /* Within a session, the negotiated version applies. */
    bool passes = version != NULL && (is_new || http_header(http, "mcp-session-id") == NULL);
    message->headers = json_pack("{s:s*, s:s*}", "mcp-protocol-version", passes ? version : NULL, "mcp-method",
                                 is_new ? message->method : NULL);
    if (!is_new || !named)
        return NULL;
    char *encoded = header_value_encode(message->name);
    CHECK(json_object_set_new(message->headers, "mcp-name", json_string(encoded)) == 0);
    free(encoded);
    /* Forward the Mcp-Param- headers unchecked. Only the server's tool definition specifies which arguments they
     * mirror, and this protocol version requires the server to compare them. */
    json_object_foreach (http->headers, key, value)
        if (strncmp(key, "mcp-param-", 10) == 0)
            CHECK(json_object_set(message->headers, key, value) == 0);
    return NULL;
}

static void handle_message(struct client *client, const struct mcp_message *message)
{
    const char *id = http_header(&client->http, "mcp-session-id");
    const char *version = http_header(&client->http, "mcp-protocol-version");
    bool is_new = version != NULL && strcmp(version, MCP_VERSION_NEW) == 0, is_request = message->form == MCP_REQUEST;
    client->is_handshake = is_request && !is_new && strcmp(message->method, "initialize") == 0;
    client->is_subscription = message->treatment == MCP_LISTEN;
    if (is_new || client->is_handshake || (id != NULL && *id == '\0'))
        id = NULL;
    struct http_session *http_session =
        client->is_handshake ? NULL : http_session_find(client, id == NULL ? "" : id, is_new);
    if (is_request && client->front->draining) {
        refuse_request(client, 503, "the gateway is shutting down; please retry");
    } else if (id != NULL && http_session == NULL) {
        refuse_request(client, 404, "session not found; start a new one with \"initialize\"");
    } else if (!is_request && id == NULL) {
        /* Ignore the message, because without a session the request ID in it could belong to any client of this AI
         * agent. Servers ignore these messages too. */
        http_respond(&client->http, 202, "", NULL, slice_of(NULL, 0));
    } else if (http_session == NULL &&
               (http_session = http_session_open(client, is_new, client->is_handshake)) == NULL) {
        refuse_request(client, 429, "this AI agent has too many sessions; close one with DELETE");
    } else {
        struct mcp_dispatch_result taken = mcp_session_dispatch(http_session->session, &client->agent, message, client);
        http_session->used_ms = clock_boot_ms();
        if (!is_request) {
            http_respond(&client->http, 202, "", NULL, slice_of(NULL, 0));
            return;
        }
        http_session->n_waiting++;
        client->http_session = http_session;
        client->call = taken.call;
        if (taken.response != NULL)
            on_send(http_session, client, taken.response, true);
        json_decref(taken.response);
    }
}

static void serve_post(struct client *client)
{
    struct http_connection *http = &client->http;
    struct mcp_message message = {0};
    const char *type = http_header(http, "content-type");
    if (type == NULL || strncasecmp(type, "application/json", 16) != 0 || strchr("; ", type[16]) == NULL) {
        refuse_request(client, 415, "the Content-Type must be application/json");
        return;
    }
    if (http->too_long) {
        refuse_with(client, 413,
                    mcp_error_new(NULL, MCP_INVALID_REQUEST, "the message is too long; the limit is %u bytes",
                                  LIMIT_MCP_REQUEST_BYTES));
        return;
    }
    json_t *refusal = mcp_message_parse(buf_slice(&http->body), &message);
    if (refusal == NULL)
        refusal = build_headers(http, &message);
    if (refusal == NULL)
        handle_message(client, &message);
    else
        refuse_with(client, 400, refusal);
    mcp_message_free(&message);
}

static void serve_request(struct client *client)
{
    struct http_connection *http = &client->http;
    const char *id = http_header(http, "mcp-session-id"), *accept = http_header(http, "accept");
    struct http_session *http_session;
    client->is_handshake = false;
    client->accepts_events =
        accept == NULL || strstr(accept, "text/event-stream") != NULL || strstr(accept, "*/*") != NULL;
    if (!lapse_is_ok(client->admitted)) {
        enum lapse_code code = client->admitted.code;
        refuse_request(client,
                       code == LAPSE_UNAUTHENTICATED      ? 401
                       : code == LAPSE_PERMISSION_DENIED  ? 403
                       : code == LAPSE_NOT_FOUND          ? 404
                       : code == LAPSE_RESOURCE_EXHAUSTED ? 429
                                                          : 503,
                       client->reason.message);
    } else if (http->method == HTTP_POST) {
        serve_post(client);
    } else if ((http->method != HTTP_GET && http->method != HTTP_DELETE) || id == NULL || *id == '\0') {
        refuse_request(
            client, 405,
            "method not allowed; send messages with POST, and use GET or DELETE only with an Mcp-Session-Id");
    } else if ((http_session = http_session_find(client, id, false)) == NULL) {
        refuse_request(client, 404, "session not found; start a new one with \"initialize\"");
    } else if (http->method == HTTP_DELETE) {
        http_session_close(http_session);
        http_respond(http, 200, "", NULL, slice_of(NULL, 0));
    } else if (http_header(http, "last-event-id") != NULL) {
        refuse_request(client, 400, "streams cannot be resumed; a call is cancelled when its stream closes");
    } else {
        /* Replace the previous listener, which may have disconnected unnoticed. */
        if (http_session->listener != NULL)
            dismiss_route(http_session->listener);
        http_session->listener = client;
        client->http_session = http_session;
        http_begin_events(http, "");
        mcp_session_listen(http_session->session, true);
    }
    http_forget_request(http);
}

static bool has_time(void *access, const struct fair_entry *first)
{
    return mcp_access_has_time(access, first->owner);
}

static void serve_delayed(struct http_listener *front)
{
    for (struct fair_entry *next; (next = fair_queue_take_if(&front->delayed, has_time, front->access)) != NULL;) {
        struct client *client = CONTAINER_OF(next, struct client, in_delayed);
        const int64_t began_us = clock_boot_us();
        if (client->http.state != HTTP_CLOSING)
            serve_request(client);
        mcp_access_charge(front->access, fair_queue_owner(slice_str(client->agent.subject)), began_us);
    }
}

static void on_request(struct http_connection *http)
{
    struct client *client = CONTAINER_OF(http, struct client, http);
    if (!lapse_is_ok(client->admitted)) {
        serve_request(client);
        return;
    }
    fair_queue_put(&client->front->delayed, fair_queue_owner(slice_str(client->agent.subject)), &client->in_delayed);
    serve_delayed(client->front);
}

/* --- Connections -------------------------------------------------------------------------------------------------- */

static void free_when_empty(struct http_listener *front)
{
    if (!front->closed || front->n_clients > 0)
        return;
    for (struct tenant *tenant; (tenant = LIST_FIRST(&front->tenants)) != NULL; free(tenant))
        LIST_REMOVE(tenant, entry);
    tls_identity_unref(front->identity);
    free(front);
}

static void on_close(struct http_connection *http)
{
    struct client *client = CONTAINER_OF(http, struct client, http);
    struct http_listener *front = client->front;
    if (client->call != NULL) {
        client->http_session->over |= client->is_handshake;
        mcp_call_abandon(client->call);
    }
    if (client->http_session != NULL)
        detach_client(client);
    leave_lists(client);
    fair_queue_remove(&front->delayed, &client->in_delayed);
    TAILQ_REMOVE(&front->clients, client, in_front);
    front->n_clients--;
    free(client);
    free_when_empty(front);
}

static bool on_accept(void *arg, struct stream *stream)
{
    static const struct http_callbacks callbacks = {.on_head = on_head, .on_request = on_request, .on_close = on_close};
    struct http_listener *front = arg;
    if (front->n_clients >= LIMIT_MCP_CONNECTIONS + LIMIT_MCP_PENDING_CONNECTIONS)
        return false;
    /* With TLS, the listener itself evicts unauthenticated connections, fairly across networks. */
    if (front->tls == NULL && front->n_pending >= LIMIT_MCP_PENDING_CONNECTIONS) {
        struct client *oldest = TAILQ_FIRST(&front->pending);
        leave_lists(oldest);
        http_connection_close(&oldest->http, false);
    }
    struct client *client = mem_calloc(1, sizeof *client);
    http_connection_init(&client->http, stream, &callbacks);
    client->front = front;
    client->is_pending = true;
    client->verified = front->identity_number;
    TAILQ_INSERT_TAIL(&front->clients, client, in_front);
    TAILQ_INSERT_TAIL(&front->pending, client, in_pending);
    front->n_clients++;
    front->n_pending++;
    return true;
}

static bool on_tls_accept(void *arg, struct stream *stream, const char *address)
{
    (void)address;
    return on_accept(arg, stream);
}

/* --- Timers ------------------------------------------------------------------------------------------------------- */

static void check_http_session(struct http_session *http_session, int64_t now_ms)
{
    struct lapse_error error;
    lapse_result known = mcp_access_identify(http_session->tenant->front->access, &http_session->agent, &error);
    if (!lapse_is_ok(known) && http_session->listener != NULL)
        dismiss_route(http_session->listener);
    /* Close an HTTP session only after the core has responded to its waiting calls. */
    if (http_session->n_waiting == 0 &&
        (http_session->over || known.code == LAPSE_UNAUTHENTICATED ||
         (http_session->listener == NULL && now_ms - http_session->used_ms > LIMIT_MCP_SESSION_IDLE_MS)))
        http_session_close(http_session);
}

void http_listener_tick(struct http_listener *front)
{
    int64_t now_ms = clock_boot_ms();
    uint32_t n_verified = 0;
    struct client *client;
    if (front == NULL)
        return;
    serve_delayed(front);
    TAILQ_FOREACH (client, &front->clients, in_front) {
        struct http_connection *http = &client->http;
        int64_t idle_ms = now_ms - http->since_ms;
        if (http->state == HTTP_READING &&
            idle_ms > (client->is_pending ? LIMIT_PENDING_CONNECTION_MS : LIMIT_MCP_IDLE_MS))
            http_connection_close(http, true);
        if (client->http_session != NULL && client->accepts_events && !client->is_handshake &&
            idle_ms > KEEP_ALIVE_MS) {
            if (http->state == HTTP_WAITING)
                http_begin_events(http, "");
            http_send_event(http, slice_of(NULL, 0));
        }
        if (client->verified != front->identity_number && http->peer.principal[0] != '\0' &&
            http->state != HTTP_CLOSING && n_verified++ < VERIFIED_PER_TICK) {
            client->verified = front->identity_number;
            if (!tls_stream_still_valid(http->stream, front->identity))
                http_connection_close(http, false);
        }
    }
    for (struct tenant *tenant = LIST_FIRST(&front->tenants), *other; tenant != NULL; tenant = other) {
        other = LIST_NEXT(tenant, entry);
        for (struct http_session *each = TAILQ_FIRST(&tenant->http_sessions), *next; each != NULL; each = next) {
            next = TAILQ_NEXT(each, entry);
            check_http_session(each, now_ms);
        }
        if (tenant->n_clients == 0 && TAILQ_EMPTY(&tenant->http_sessions)) {
            LIST_REMOVE(tenant, entry);
            free(tenant);
        }
    }
}

/* --- Startup and shutdown ----------------------------------------------------------------------------------------- */

void http_listener_renewed(struct http_listener *front, struct tls_identity *identity)
{
    if (front == NULL || front->tls == NULL || identity == front->identity)
        return;
    tls_listener_set_identity(front->tls, identity);
    tls_identity_unref(front->identity);
    front->identity = tls_identity_ref(identity);
    front->identity_number++;
}

static lapse_result listen_with_tls(struct http_listener *front, uv_loop_t *loop, const char *address,
                                    struct lapse_error *error)
{
    char host[AGENT_PATH_SIZE];
    const struct host_port_parts parts = host_port_split(slice_str(address));
    const struct tls_options options = {.alpn = "http/1.1",
                                        .foreign_clients = true,
                                        .stall_timeout_ms = LIMIT_MCP_IDLE_MS,
                                        .drain_timeout_ms = FINAL_RESPONSE_MS,
                                        .send_max = LIMIT_MCP_AGENT_BYTES,
                                        .pending_max = LIMIT_MCP_PENDING_CONNECTIONS};
    (void)snprintf(host, sizeof host, "%.*s", (int)parts.host.len, (const char *)parts.host.data);
    const struct tls_files files = point_config_files(&front->config->point);
    lapse_result result = tls_identity_load(&files, &front->identity, error);
    if (lapse_is_ok(result))
        result = tls_listen(loop, host, (uint16_t)parts.port, TLS_PORT_ALONE, front->identity, &options, on_tls_accept,
                            front, &front->tls, error);
    return result;
}

lapse_result http_listener_open(uv_loop_t *loop, const struct mcp_config *config, struct mcp_core *core,
                                struct mcp_access *access, struct http_listener **front, struct lapse_error *error)
{
    const char *slashes = strstr(config->listen, "://"), *address = slashes == NULL ? config->listen : slashes + 3;
    struct http_listener *created = mem_calloc(1, sizeof *created);
    created->config = config;
    created->core = core;
    created->access = access;
    TAILQ_INIT(&created->clients);
    TAILQ_INIT(&created->pending);
    fair_queue_init(&created->delayed);
    lapse_result result = strncmp(config->listen, "https:", 6) == 0 ? listen_with_tls(created, loop, address, error)
                                                                    : listen_clear(address, error);
    if (lapse_is_ok(result) && created->tls == NULL)
        result = tcp_listen(loop, address, &(struct tcp_options){.send_max = LIMIT_MCP_AGENT_BYTES}, on_accept, created,
                            &created->plain, error);
    if (!lapse_is_ok(result)) {
        http_listener_close(created);
        return result;
    }
    log_info(
        "listening for AI agents", LOG_STR("address", config->listen),
        LOG_U64("port", created->tls != NULL ? tls_listener_port(created->tls) : tcp_listener_port(created->plain)));
    *front = created;
    return lapse_ok();
}

uint32_t http_listener_drain(struct http_listener *front)
{
    struct client *client;
    uint32_t n = 0;
    if (front == NULL)
        return 0;
    /* Keep listening, because cancellations and responses to the server's requests arrive on new connections. */
    front->draining = true;
    TAILQ_FOREACH (client, &front->clients, in_front)
        n += client->call != NULL && !client->is_subscription;
    return n;
}

void http_listener_close(struct http_listener *front)
{
    struct tenant *tenant;
    struct client *client;
    if (front == NULL)
        return;
    tcp_listener_close(front->plain);
    if (front->tls != NULL)
        tls_listener_close(front->tls, NULL, NULL);
    LIST_FOREACH (tenant, &front->tenants, entry)
        while (!TAILQ_EMPTY(&tenant->http_sessions))
            http_session_close(TAILQ_FIRST(&tenant->http_sessions));
    TAILQ_FOREACH (client, &front->clients, in_front)
        http_connection_close(&client->http, true);
    front->closed = true;
    free_when_empty(front);
}
