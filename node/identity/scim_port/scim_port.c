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
static bool authenticate_client(struct scim_visit *visit)
{
    struct scim_port *port = visit->port;
    struct scim_client client;
    uint8_t decoded[CREDENTIALS_MAX + 1];
    const struct slice token = token_of(http1_header(visit->connection, MHD_HTTP_HEADER_AUTHORIZATION), decoded);
    sha256_of(&token, 1, visit->token);
    explicit_bzero(decoded, sizeof decoded);
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    for (uint32_t i = 0; i < LIMIT_SCIM_CLIENTS && token.len > 0; i++)
        if (port->clients[i].len > 0 &&
            lapse_is_ok(scim_client_decode(buf_slice(&port->clients[i]), true, &client, NULL)) &&
            scim_client_has_token(&client, slice_of(visit->token, SHA256_BYTES), core_time_ms(port->core)))
            CHECK(slice_to_cstr(client.name, visit->client_name, sizeof visit->client_name));
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    if (visit->client_name[0] != '\0')
        return true;
    metric_add(METRIC_SCIM_UNAUTHENTICATED, 1);
    /* A node that has just started or is disconnected may not have applied a new SCIM token yet. Such a node returns
     * 503, because Entra pauses for hours after a 401. */
    if (metric_get(METRIC_READY) == 0)
        return scim_fail(&visit->error, 503, NULL, "this node is not ready: retry later, or use another node");
    return scim_fail(&visit->error, 401, NULL,
                     "the token is missing or invalid: an operator can create one with `lapse scim add`");
}

/* --- Headers ------------------------------------------------------------------------------------------------------ */

static bool is_about_resources(const struct scim_visit *visit)
{
    return strcmp(visit->endpoint, scim_type_name(visit->type)) == 0;
}

/* Parses "/scim/v2/ENDPOINT" or "/scim/v2/ENDPOINT/ID". Providers append the endpoint to a URL that may end with a
 * slash. */
static bool route_request(struct scim_visit *visit, const char *path)
{
    bool is_ours = strncmp(path, SCIM_ROOT "/", strlen(SCIM_ROOT "/")) == 0;
    path += is_ours ? strlen(SCIM_ROOT) + strspn(path + strlen(SCIM_ROOT), "/") : 0;
    size_t len = strcspn(path, "/");
    if (!is_ours || !slice_to_cstr(slice_of(path, len), visit->endpoint, sizeof visit->endpoint))
        return scim_fail(&visit->error, 404, NULL,
                         "this is a Lapse cluster's SCIM port: its paths begin with " SCIM_ROOT);
    visit->id = path[len] == '/' && path[len + 1] != '\0' ? path + len + 1 : NULL;
    visit->type = strcmp(visit->endpoint, "Groups") == 0 ? SCIM_GROUPS : SCIM_USERS;
    if (strcmp(visit->endpoint, "Bulk") == 0 || strcmp(visit->endpoint, "Me") == 0 ||
        strcmp(visit->id != NULL ? visit->id : visit->endpoint, ".search") == 0)
        return scim_fail(&visit->error, 501, NULL, "this feature is not supported: see ServiceProviderConfig");
    const char *method = visit->method;
    bool changes = visit->id == NULL
                       ? strcmp(method, "POST") == 0
                       : strcmp(method, "PUT") == 0 || strcmp(method, "PATCH") == 0 || strcmp(method, "DELETE") == 0;
    return strcmp(method, "GET") == 0 || (changes && is_about_resources(visit)) ||
           scim_fail(&visit->error, 405, NULL, "method %.20s is not allowed for this path", method);
}

/* Charges the request and its body to its token's quota. The quota is per token, so that requests that were started
 * with a stolen token do not use the quota of the token that replaces it. */
static bool admit_request(struct scim_visit *visit)
{
    struct scim_port *port = visit->port;
    const char *length = http1_header(visit->connection, MHD_HTTP_HEADER_CONTENT_LENGTH);
    /* A user's attributes may be large, so a request with Content-Length gets the larger limit for groups. A request
     * about a user without that header gets the smaller limit. */
    size_t most = visit->type == SCIM_GROUPS || length != NULL ? LIMIT_SCIM_GROUP_BODY : LIMIT_SCIM_USER_BODY;
    uint64_t announced = length != NULL                            ? strtoull(length, NULL, 10)
                         : http1_announces_body(visit->connection) ? most
                                                                   : 0;
    if (announced > most)
        return scim_fail(&visit->error, 413, NULL, "the request body exceeds the limit of %zu bytes", most);
    size_t n = 0, bytes = visit->body_max = (size_t)announced;
    const struct scim_visit *other;
    LIST_FOREACH (other, &port->visits, entry) {
        bool is_own = memcmp(other->token, visit->token, sizeof visit->token) == 0;
        n += is_own;
        bytes += is_own ? other->body_max : 0;
    }
    /* Small bodies are exempt from the limit on the total size of bodies, so that a user can be disabled however many
     * groups are being sent. */
    if (n >= LIMIT_SCIM_REQUESTS || (announced > LIMIT_SCIM_USER_BODY && bytes > LIMIT_SCIM_BODIES) ||
        !visitors_work(&port->https.http.visitors, http1_visitor(visit->connection)))
        return scim_fail(&visit->error, 429, NULL, "this SCIM client has too many concurrent requests: retry later");
    return true;
}

static const char *get_argument(const struct scim_visit *visit, const char *name)
{
    const char *value = MHD_lookup_connection_value(visit->connection, MHD_GET_ARGUMENT_KIND, name);
    return value != NULL && *value != '\0' ? value : NULL;
}

static void read_address(struct scim_visit *visit)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-:[]";
    const char *host = http1_header(visit->connection, MHD_HTTP_HEADER_HOST);
    bool is_host = host != NULL && host[0] != '\0' && host[strspn(host, plain)] == '\0' && strlen(host) < 270;
    (void)snprintf(visit->base, sizeof visit->base, "%s%s" SCIM_ROOT, is_host ? "https://" : "", is_host ? host : "");
    visit->filter = get_argument(visit, "filter");
    visit->start_index = get_argument(visit, "startIndex");
    visit->count = get_argument(visit, "count");
    visit->attributes = get_argument(visit, "attributes");
    visit->excluded = get_argument(visit, "excludedAttributes");
    visit->external_id = get_argument(visit, "externalId");
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

/* Takes ownership of `json`. If it is NULL, the response is the visit's error. */
static void set_answer(struct scim_visit *visit, json_t *json)
{
    if (json == NULL) {
        json = scim_error_json(&visit->error);
        visit->status = visit->error.status;
        visit->link[0] = visit->location[0] = '\0';
    }
    visit->text = json_is_null(json) ? NULL : json_dumps(json, JSON_COMPACT);
    json_decref(json);
}

static enum MHD_Result send_response(struct scim_visit *visit)
{
    bool is_transient = visit->status == 429 || visit->status == 503;
    const char *const headers[][2] = {
        {visit->location[0] != '\0' ? MHD_HTTP_HEADER_LOCATION : NULL, visit->location},
        {visit->link[0] != '\0' ? MHD_HTTP_HEADER_LINK : NULL, visit->link},
        {is_transient ? MHD_HTTP_HEADER_RETRY_AFTER : NULL, "1"},
        {visit->status == 401 ? MHD_HTTP_HEADER_WWW_AUTHENTICATE : NULL,
         "Bearer realm=\"lapse\", Basic realm=\"lapse\""},
        {visit->status == 405 ? MHD_HTTP_HEADER_ALLOW : NULL, !is_about_resources(visit) ? "GET"
                                                              : visit->id == NULL        ? "GET, POST"
                                                                                         : "GET, PUT, PATCH, DELETE"},
    };
    /* Log failed changes, because one may leave a leaver with access. Status 409 is not logged, because SCIM clients
     * test whether a resource exists by trying to create it. */
    if (visit->client_name[0] != '\0' && visit->status >= 400 && visit->status != 409 &&
        strcmp(visit->method, "GET") != 0) {
        metric_add(METRIC_SCIM_FAILED, 1);
        log_warn("a change from a SCIM client failed", LOG_STR("scim_client", visit->client_name),
                 LOG_U64("status", visit->status), LOG_STR("error", visit->error.detail));
    }
    enum MHD_Result done = http1_answer(visit->connection, visit->status, "application/scim+json", headers,
                                        ARRAY_LEN(headers), slice_str(visit->text));
    free(visit->text);
    visit->text = NULL;
    return done;
}

static enum MHD_Result send_error(struct scim_visit *visit)
{
    set_answer(visit, NULL);
    return send_response(visit);
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

static json_t *serve_request(struct scim_visit *visit)
{
    if (strcmp(visit->method, "GET") != 0)
        return scim_write(visit);
    if (is_about_resources(visit))
        return visit->id != NULL ? scim_get(visit, slice_str(visit->id)) : scim_list(visit);
    if (strcmp(visit->endpoint, "Receipts") == 0 && visit->id == NULL)
        return scim_receipts(visit);
    json_t *json = scim_describe(visit->base, visit->endpoint, visit->id);
    if (json == NULL)
        scim_fail(&visit->error, 404, NULL, "endpoint not found: see ResourceTypes");
    return json;
}

static void *run_request_thread(void *arg)
{
    struct scim_visit *visit = arg;
    struct scim_port *port = visit->port;
    thread_set_name("scim request");
    visit->status = 200;
    visit->until_ms = clock_boot_ms() + LEADER_TIMEOUT_MS;
    set_answer(visit, serve_request(visit));
    if (visit->members > SCIM_MANY_MEMBERS)
        CHECK(pthread_mutex_unlock(&port->large) == 0);
    MHD_resume_connection(visit->connection); /* The HTTPS thread owns the request again from here on. */
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    if (--port->threads == 0)
        CHECK(pthread_cond_signal(&port->idle) == 0);
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    return NULL;
}

static enum MHD_Result begin_visit(struct scim_visit *visit)
{
    struct scim_port *port = visit->port;
    pthread_t thread;
    visit->begun = true;
    if (visit->oversize) {
        scim_fail(&visit->error, 413, NULL, "the request body exceeds the limit of %zu bytes", visit->body_max);
        return send_error(visit);
    }
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    bool is_open = !port->closed, runs = false;
    if (is_open) {
        MHD_suspend_connection(
            visit->connection); /* Suspend first, because the thread may finish before thread_start returns. */
        runs = thread_start(&thread, run_request_thread, visit) == 0;
        port->threads += runs;
    }
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    if (runs) {
        CHECK(pthread_detach(thread) == 0);
        return MHD_YES;
    }
    if (is_open)
        MHD_resume_connection(visit->connection);
    scim_fail(&visit->error, 503, NULL, "this node is overloaded or stopping: use another node");
    return send_error(visit);
}

/* Handles the headers. A response from here closes the connection without reading the body. */
static enum MHD_Result accept_request(struct scim_port *port, struct MHD_Connection *connection, const char *path,
                                      const char *method, void **state)
{
    struct scim_visit first = {.port = port, .connection = connection, .method = method};
    if (!authenticate_client(&first))
        return send_error(&first);
    metric_add(METRIC_SCIM_REQUESTS, 1);
    if (!route_request(&first, path) || !admit_request(&first))
        return send_error(&first);
    struct scim_visit *visit = memcpy(mem_alloc(sizeof first), &first, sizeof first);
    read_address(visit);
    buf_init(&visit->body, visit->body_max);
    LIST_INSERT_HEAD(&port->visits, visit, entry);
    *state = visit;
    return MHD_YES;
}

/* Called after the headers, for each part of the body, after the whole request, and after the request's thread has
 * finished. */
static enum MHD_Result on_request(void *arg, struct MHD_Connection *connection, const char *url, const char *method,
                                  const char *version, const char *upload, size_t *upload_size, void **state)
{
    struct scim_visit *visit = *state;
    (void)version;
    if (visit == NULL)
        return accept_request(arg, connection, url, method, state);
    if (*upload_size == 0)
        return visit->begun ? send_response(visit) : begin_visit(visit);
    visit->oversize = visit->oversize || !lapse_is_ok(buf_append(&visit->body, upload, *upload_size));
    *upload_size = 0;
    return MHD_YES;
}

static void on_completed(void *arg, struct MHD_Connection *connection, void **state,
                         enum MHD_RequestTerminationCode why)
{
    struct scim_port *port = arg;
    struct scim_visit *visit = *state;
    (void)why;
    if (visit == NULL)
        return;
    visitors_record_activity(&port->https.http.visitors, http1_visitor(connection));
    LIST_REMOVE(visit, entry);
    buf_wipe(&visit->body);
    free(visit->text);
    free(visit);
    *state = NULL;
}

/* --- Server ------------------------------------------------------------------------------------------------------- */

static struct tls_files files_of(const struct config *config)
{
    const struct tls_files login = login_files_shown(config);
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
        core_set_scim_certificate(port->core, certificate.validity);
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
    core_set_reload_error(port->core, CORE_SCIM_CERTIFICATE, usable ? "" : error.message);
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
    /* Allow twice the request limit, because one network gets at most half of the `working` slots, and all SCIM clients
     * may be in one network. */
    const struct http1_options options = {.thread = "scim",
                                          .on_request = on_request,
                                          .on_completed = on_completed,
                                          .arg = port,
                                          .connections = LIMIT_SCIM_CONNECTIONS,
                                          .working = 2 * LIMIT_SCIM_CLIENTS * LIMIT_SCIM_REQUESTS,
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
