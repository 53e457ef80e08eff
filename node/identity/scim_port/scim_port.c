#include "base/base64.h"
#include "node/limits.h"
#include "node/identity/scim_port/scim_port_internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/thread.h"
#include "net/grpc/limits.h"
#include "net/listen.h"
#include "node/identity/login_port/login_files.h"
#include "node/shared/metrics.h"

/* Maximum time that a request waits for a leader. It is less than the minute that Okta waits for a response. */
#define LEADER_TIMEOUT_MS 20000
#define CREDENTIALS_MAX 512

/* --- Authentication ----------------------------------------------------------------------------------------------- */

/* Runs on the core loop. */
static void copy_clients(void *arg, const struct store *store)
{
    struct scim_port *port = arg;
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    for (uint32_t i = 0; i < LIMIT_SCIM_CLIENTS; i++) {
        const struct object *object = store_object_at(store, OBJECT_SCIM_CLIENT, i);
        buf_clear(&port->clients[i]);
        CHECK(object == NULL || lapse_is_ok(buf_append(&port->clients[i], object->value.data, object->value.len)));
    }
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
}

/* Returns the token of "Bearer TOKEN", or the password of "Basic BASE64" (RFC 7617), which then points into `decoded`.
 * Returns an empty slice for any other header. */
static struct slice token_of(const char *header, uint8_t decoded[CREDENTIALS_MAX + 1])
{
    const char *blank = header == NULL || strlen(header) > CREDENTIALS_MAX ? NULL : strchr(header, ' ');
    if (blank == NULL)
        return (struct slice){0};
    const struct slice credentials = slice_str(blank + strspn(blank, " "));
    if (strncasecmp(header, "Bearer ", 7) == 0)
        return credentials;
    size_t len;
    if (strncasecmp(header, "Basic ", 6) != 0 || !base64_decode(credentials, decoded, &len))
        return (struct slice){0};
    decoded[len] = '\0';
    const char *colon = strchr((const char *)decoded, ':');
    return slice_str(colon == NULL ? NULL : colon + 1);
}

/* Only hashes are compared, so the timing reveals nothing about a token. */
static bool authenticate_client(struct scim_exchange *exchange)
{
    struct scim_port *port = exchange->port;
    struct scim_client client;
    uint8_t decoded[CREDENTIALS_MAX + 1];
    const struct slice token = token_of(http1_header(exchange->connection, MHD_HTTP_HEADER_AUTHORIZATION), decoded);
    sha256_of(&token, 1, exchange->token);
    explicit_bzero(decoded, sizeof decoded);
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    for (uint32_t i = 0; i < LIMIT_SCIM_CLIENTS && token.len > 0; i++)
        if (port->clients[i].len > 0 &&
            lapse_is_ok(scim_client_decode(buf_slice(&port->clients[i]), true, &client, NULL)) &&
            scim_client_has_token(&client, slice_of(exchange->token, SHA256_BYTES), core_time_ms(port->core)))
            CHECK(slice_to_cstr(client.name, exchange->client_name, sizeof exchange->client_name));
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    if (exchange->client_name[0] != '\0')
        return true;
    metric_add(METRIC_SCIM_UNAUTHENTICATED, 1);
    /* A node that has just started or is disconnected may not have applied a new SCIM token yet. Such a node returns
     * 503, because Entra pauses for hours after a 401. */
    if (!core_readiness(port->core)->is_ready)
        return scim_fail(&exchange->error, 503, NULL, "this node is not ready: retry later, or use another node");
    return scim_fail(&exchange->error, 401, NULL,
                     "the token is missing or invalid: an operator can create one with `lapse scim add`");
}

/* --- Headers ------------------------------------------------------------------------------------------------------ */

static bool is_about_resources(const struct scim_exchange *exchange)
{
    return strcmp(exchange->endpoint, scim_type_name(exchange->type)) == 0;
}

/* Parses "/scim/v2/ENDPOINT" or "/scim/v2/ENDPOINT/ID". Providers append the endpoint to a URL that may end with a
 * slash. */
static bool route_request(struct scim_exchange *exchange, const char *path)
{
    bool is_ours = strncmp(path, SCIM_ROOT "/", strlen(SCIM_ROOT "/")) == 0;
    path += is_ours ? strlen(SCIM_ROOT) + strspn(path + strlen(SCIM_ROOT), "/") : 0;
    size_t len = strcspn(path, "/");
    if (!is_ours || !slice_to_cstr(slice_of(path, len), exchange->endpoint, sizeof exchange->endpoint))
        return scim_fail(&exchange->error, 404, NULL,
                         "this is a Lapse cluster's SCIM port: its paths begin with " SCIM_ROOT);
    exchange->id = path[len] == '/' && path[len + 1] != '\0' ? path + len + 1 : NULL;
    exchange->type = strcmp(exchange->endpoint, "Groups") == 0 ? SCIM_GROUPS : SCIM_USERS;
    if (strcmp(exchange->endpoint, "Bulk") == 0 || strcmp(exchange->endpoint, "Me") == 0 ||
        strcmp(exchange->id != NULL ? exchange->id : exchange->endpoint, ".search") == 0)
        return scim_fail(&exchange->error, 501, NULL, "this feature is not supported: see ServiceProviderConfig");
    const char *method = exchange->method;
    bool changes = exchange->id == NULL
                       ? strcmp(method, "POST") == 0
                       : strcmp(method, "PUT") == 0 || strcmp(method, "PATCH") == 0 || strcmp(method, "DELETE") == 0;
    return strcmp(method, "GET") == 0 || (changes && is_about_resources(exchange)) ||
           scim_fail(&exchange->error, 405, NULL, "method %.20s is not allowed for this path", method);
}

/* Charges the request and its body to its token's quota. The quota is per token, so that requests that were started
 * with a stolen token do not use the quota of the token that replaces it. */
static bool admit_request(struct scim_exchange *exchange)
{
    struct scim_port *port = exchange->port;
    const char *length = http1_header(exchange->connection, MHD_HTTP_HEADER_CONTENT_LENGTH);
    /* A user's attributes may be large, so a request with Content-Length gets the larger limit for groups. A request
     * about a user without that header gets the smaller limit. */
    size_t most = exchange->type == SCIM_GROUPS || length != NULL ? LIMIT_SCIM_GROUP_BODY : LIMIT_SCIM_USER_BODY;
    uint64_t announced = length != NULL                               ? strtoull(length, NULL, 10)
                         : http1_announces_body(exchange->connection) ? most
                                                                      : 0;
    if (announced > most)
        return scim_fail(&exchange->error, 413, NULL, "the request body exceeds the limit of %zu bytes", most);
    size_t n = 0, bytes = exchange->body_max = (size_t)announced;
    const struct scim_exchange *other;
    LIST_FOREACH (other, &port->exchanges, entry) {
        bool is_own = memcmp(other->token, exchange->token, sizeof exchange->token) == 0;
        n += is_own;
        bytes += is_own ? other->body_max : 0;
    }
    /* Small bodies are exempt from the limit on the total size of bodies, so that a user can be disabled however many
     * groups are being sent. */
    if (n >= LIMIT_SCIM_REQUESTS || (announced > LIMIT_SCIM_USER_BODY && bytes > LIMIT_SCIM_BODIES) ||
        !connection_limiter_protect(&port->https.http.limiter, http1_limited_connection(exchange->connection)))
        return scim_fail(&exchange->error, 429, NULL, "this SCIM client has too many concurrent requests: retry later");
    return true;
}

static const char *get_argument(const struct scim_exchange *exchange, const char *name)
{
    const char *value = MHD_lookup_connection_value(exchange->connection, MHD_GET_ARGUMENT_KIND, name);
    return value != NULL && *value != '\0' ? value : NULL;
}

static void read_address(struct scim_exchange *exchange)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-:[]";
    const char *host = http1_header(exchange->connection, MHD_HTTP_HEADER_HOST);
    bool is_host = host != NULL && host[0] != '\0' && host[strspn(host, plain)] == '\0' && strlen(host) < 270;
    (void)snprintf(exchange->base, sizeof exchange->base, "%s%s" SCIM_ROOT, is_host ? "https://" : "",
                   is_host ? host : "");
    exchange->filter = get_argument(exchange, "filter");
    exchange->start_index = get_argument(exchange, "startIndex");
    exchange->count = get_argument(exchange, "count");
    exchange->attributes = get_argument(exchange, "attributes");
    exchange->excluded = get_argument(exchange, "excludedAttributes");
    exchange->external_id = get_argument(exchange, "externalId");
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

/* Takes ownership of `json`. If it is NULL, the response is the exchange's error. */
static void set_response(struct scim_exchange *exchange, json_t *json)
{
    if (json == NULL) {
        json = scim_error_json(&exchange->error);
        exchange->status = exchange->error.status;
        exchange->location[0] = '\0';
        if (!exchange->keeps_access)
            exchange->link[0] = '\0';
    }
    exchange->text = json_is_null(json) ? NULL : json_dumps(json, JSON_COMPACT);
    json_decref(json);
    /* Log failed changes, because one may leave a leaver with access. Status 409 is not logged, because SCIM clients
     * test whether a resource exists by trying to create it. */
    if (exchange->client_name[0] != '\0' && exchange->status >= 400 && exchange->status != 409 &&
        strcmp(exchange->method, "GET") != 0) {
        metric_add(METRIC_SCIM_FAILED, 1);
        log_warn("a change from a SCIM client failed", LOG_STR("scim_client", exchange->client_name),
                 LOG_U64("status", exchange->status), LOG_STR("error", exchange->error.detail));
    }
}

static enum MHD_Result send_response(struct scim_exchange *exchange)
{
    bool is_transient = exchange->status == 429 || exchange->status == 503;
    const char *const headers[][2] = {
        {exchange->location[0] != '\0' ? MHD_HTTP_HEADER_LOCATION : NULL, exchange->location},
        {exchange->link[0] != '\0' ? MHD_HTTP_HEADER_LINK : NULL, exchange->link},
        {is_transient ? MHD_HTTP_HEADER_RETRY_AFTER : NULL, exchange->keeps_access ? "60" : "1"},
        {exchange->status == 401 ? MHD_HTTP_HEADER_WWW_AUTHENTICATE : NULL,
         "Bearer realm=\"lapse\", Basic realm=\"lapse\""},
        {exchange->status == 405 ? MHD_HTTP_HEADER_ALLOW : NULL, !is_about_resources(exchange) ? "GET"
                                                                 : exchange->id == NULL        ? "GET, POST"
                                                                                        : "GET, PUT, PATCH, DELETE"},
    };
    enum MHD_Result done = http1_respond(exchange->connection, exchange->status, "application/scim+json", headers,
                                         ARRAY_LEN(headers), slice_str(exchange->text));
    free(exchange->text);
    exchange->text = NULL;
    return done;
}

static enum MHD_Result send_error(struct scim_exchange *exchange)
{
    set_response(exchange, NULL);
    return send_response(exchange);
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

static json_t *serve_request(struct scim_exchange *exchange)
{
    if (strcmp(exchange->method, "GET") != 0)
        return scim_write(exchange);
    if (is_about_resources(exchange))
        return exchange->id != NULL ? scim_get(exchange, slice_str(exchange->id)) : scim_list(exchange);
    if (strcmp(exchange->endpoint, "Receipts") == 0 && exchange->id == NULL)
        return scim_receipts(exchange);
    json_t *json = scim_describe(exchange->base, exchange->endpoint, exchange->id);
    if (json == NULL)
        scim_fail(&exchange->error, 404, NULL, "endpoint not found: see ResourceTypes");
    return json;
}

static void *run_request_thread(void *arg)
{
    struct scim_exchange *exchange = arg;
    struct scim_port *port = exchange->port;
    thread_set_name("scim request");
    exchange->status = 200;
    exchange->until_ms = clock_boot_ms() + LEADER_TIMEOUT_MS;
    set_response(exchange, serve_request(exchange));
    if (exchange->members > SCIM_MANY_MEMBERS)
        CHECK(pthread_mutex_unlock(&port->large) == 0);
    MHD_resume_connection(exchange->connection); /* The HTTPS thread owns the request again from here on. */
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    if (--port->threads == 0)
        CHECK(pthread_cond_signal(&port->idle) == 0);
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    return NULL;
}

static enum MHD_Result begin_exchange(struct scim_exchange *exchange)
{
    struct scim_port *port = exchange->port;
    pthread_t thread;
    exchange->begun = true;
    if (exchange->oversize) {
        scim_fail(&exchange->error, 413, NULL, "the request body exceeds the limit of %zu bytes", exchange->body_max);
        return send_error(exchange);
    }
    /* Only a pause of the node outlasts the idle timeout this much. The provider has then retried the request at
     * another node, and applying it now could undo a later change. */
    if (limited_connection_record_request(http1_limited_connection(exchange->connection)) > LIMIT_CONNECTION_PAUSE_MS) {
        scim_fail(&exchange->error, 503, NULL, "this node was paused while the request waited: send it again");
        return send_error(exchange);
    }
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    bool is_open = !port->closed, runs = false;
    if (is_open) {
        MHD_suspend_connection(
            exchange->connection); /* Suspend first, because the thread may finish before thread_start returns. */
        runs = thread_start(&thread, run_request_thread, exchange) == 0;
        port->threads += runs;
    }
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    if (runs) {
        CHECK(pthread_detach(thread) == 0);
        return MHD_YES;
    }
    if (is_open)
        MHD_resume_connection(exchange->connection);
    scim_fail(&exchange->error, 503, NULL, "this node is overloaded or stopping: use another node");
    return send_error(exchange);
}

/* Handles the headers. A response from here closes the connection without reading the body. */
static enum MHD_Result accept_request(struct scim_port *port, struct MHD_Connection *connection, const char *path,
                                      const char *method, void **state)
{
    struct scim_exchange first = {.port = port, .connection = connection, .method = method};
    if (!authenticate_client(&first))
        return send_error(&first);
    metric_add(METRIC_SCIM_REQUESTS, 1);
    if (!route_request(&first, path) || !admit_request(&first))
        return send_error(&first);
    struct scim_exchange *exchange = memcpy(mem_alloc(sizeof first), &first, sizeof first);
    read_address(exchange);
    buf_init(&exchange->body, exchange->body_max);
    LIST_INSERT_HEAD(&port->exchanges, exchange, entry);
    *state = exchange;
    return MHD_YES;
}

/* Called after the headers, for each part of the body, after the whole request, and after the request's thread has
 * finished. */
static enum MHD_Result on_request(void *arg, struct MHD_Connection *connection, const char *url, const char *method,
                                  const char *version, const char *upload, size_t *upload_size, void **state)
{
    struct scim_exchange *exchange = *state;
    (void)version;
    if (exchange == NULL)
        return accept_request(arg, connection, url, method, state);
    if (*upload_size == 0)
        return exchange->begun ? send_response(exchange) : begin_exchange(exchange);
    exchange->oversize = exchange->oversize || !lapse_is_ok(buf_append(&exchange->body, upload, *upload_size));
    *upload_size = 0;
    return MHD_YES;
}

static void on_completed(void *arg, struct MHD_Connection *connection, void **state,
                         enum MHD_RequestTerminationCode reason)
{
    struct scim_port *port = arg;
    struct scim_exchange *exchange = *state;
    (void)reason;
    if (exchange == NULL)
        return;
    connection_limiter_record_activity(&port->https.http.limiter, http1_limited_connection(connection));
    LIST_REMOVE(exchange, entry);
    buf_wipe(&exchange->body);
    free(exchange->text);
    free(exchange);
    *state = NULL;
}

/* --- Server ------------------------------------------------------------------------------------------------------- */

static struct tls_files files_of(const struct config *config)
{
    const struct tls_files login = login_files_presented(config);
    return (struct tls_files){.certificate =
                                  config->scim_certificate[0] != '\0' ? config->scim_certificate : login.certificate,
                              .key = config->scim_key[0] != '\0' ? config->scim_key : login.key};
}

lapse_result scim_port_check(const struct config *config, struct lapse_error *error)
{
    const struct tls_files files = files_of(config);
    struct https_certificate certificate;
    lapse_result result = login_files_read_server(config, &files, true, &certificate, error);
    https_certificate_free(&certificate);
    return result;
}

static lapse_result renew_certificate(struct scim_port *port, bool validates, struct lapse_error *error)
{
    const struct tls_files files = files_of(port->config);
    struct https_certificate certificate;
    lapse_result result = login_files_read_server(port->config, &files, validates, &certificate, error);
    if (lapse_is_ok(result)) {
        certificate_monitor_set_scim(core_certificates(port->core), certificate.validity);
        https_show(&port->https, &certificate);
    }
    https_certificate_free(&certificate);
    return result;
}

static bool on_files_changed(void *arg, bool again)
{
    struct lapse_error error;
    struct scim_port *port = arg;
    bool usable = lapse_is_ok(renew_certificate(port, true, &error));
    certificate_monitor_set_error(core_certificates(port->core), CORE_SCIM_CERTIFICATE, usable ? "" : error.message);
    if (usable)
        log_info("SCIM port certificate reloaded");
    else if (!again)
        log_error("SCIM port certificate not reloaded; keeping the old certificate and retrying",
                  LOG_STR("error", error.message));
    return usable;
}

void scim_port_reload(struct scim_port *port)
{
    if (port == NULL)
        return;
    const struct tls_files files = files_of(port->config);
    tls_watch_set_files(&port->watch, &files);
    (void)on_files_changed(port, false);
}

lapse_result scim_port_start(uv_loop_t *loop, const struct config *config, struct core *core, struct scim_port **out,
                             struct lapse_error *error)
{
    struct scim_port *port = mem_calloc(1, sizeof *port);
    const struct tls_files files = files_of(config);
    const struct http1_options options = {.thread = "scim",
                                          .on_request = on_request,
                                          .on_completed = on_completed,
                                          .arg = port,
                                          .connections = config_port_limit(config, LIMIT_SCIM_CONNECTIONS),
                                          .working = config_port_limit(config, LIMIT_SCIM_WORKING),
                                          .idle_s = LIMIT_HTTP_TIMEOUT_S,
                                          .connection_bytes = LIMIT_HTTP_CONNECTION_BYTES};
    int fd = -1;
    port->config = config;
    port->core = core;
    CHECK(pthread_mutex_init(&port->lock, NULL) == 0 && pthread_cond_init(&port->idle, NULL) == 0);
    CHECK(pthread_mutex_init(&port->large, NULL) == 0);
    for (uint32_t i = 0; i < LIMIT_SCIM_CLIENTS; i++)
        buf_init(&port->clients[i], LIMIT_OBJECT_BYTES);
    https_init(&port->https);
    core_on_scim_clients(core, copy_clients, port);
    tls_watch_start(&port->watch, loop, &files, on_files_changed, port);
    lapse_result result = renew_certificate(port, false, error);
    if (lapse_is_ok(result))
        result = listen_open_host("listen.scim", config->scim.host, config->scim.port, &fd, error);
    if (!lapse_is_ok(result))
        return result; /* No cleanup, because the process exits (see node_start). */
    port->number = listen_port(fd);
    result = https_start(&port->https, fd, &options, error);
    if (lapse_is_ok(result))
        *out = port;
    return result;
}

uint16_t scim_port_number(const struct scim_port *port)
{
    return port->number;
}

void scim_port_close(struct scim_port *port)
{
    if (port == NULL)
        return;
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    port->closed = true;
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    tls_watch_stop(&port->watch);
    core_on_scim_clients(port->core, NULL, NULL);
}

void scim_port_free(struct scim_port *port)
{
    if (port == NULL)
        return;
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    while (port->threads > 0)
        CHECK(pthread_cond_wait(&port->idle, &port->lock) == 0);
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    https_stop(&port->https);
    for (uint32_t i = 0; i < LIMIT_SCIM_CLIENTS; i++)
        buf_free(&port->clients[i]);
    CHECK(pthread_cond_destroy(&port->idle) == 0 && pthread_mutex_destroy(&port->lock) == 0);
    CHECK(pthread_mutex_destroy(&port->large) == 0);
    free(port);
}
