#include "node/limits.h"
#include "node/identity/login_port/login_port_internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "net/listen.h"
#include "proto/api/authzen.h"
#include "proto/api/codec.h"
#include "proto/api/json_call.h"

#define SUSPECT_MS (3600LL * 1000)
/* The first fair-queue owner numbers are reserved for clients whose number is unbounded: device logins, and networks
 * that have presented an invalid credential. */
#define DEVICE_SHARES 16u
#define SUSPECT_SHARE 0u

/* --- Requests to the core and to issuers -------------------------------------------------------------------------- */

/* Runs on the core loop, and resumes the suspended request on the HTTPS thread. */
static void on_core_response(struct core_call *call)
{
    MHD_resume_connection(((struct login_exchange *)call->owner)->connection);
}

static void on_issuer_response(struct mail *mail)
{
    MHD_resume_connection(CONTAINER_OF(mail, struct login_exchange, oidc_request.mail)->connection);
}

lapse_result login_call_core(struct login_exchange *exchange, struct core_call *call, login_step next)
{
    struct login_port *port = exchange->port;
    core_call_free(exchange->call);
    exchange->call = call;
    call->owner = exchange;
    call->on_response = on_core_response;
    if (call->op == CORE_LOG_IN)
        call->write.http_connection = http1_limited_connection(exchange->connection);
    /* The callers are anonymous, so they get one share of the core loop together. */
    call->turn_owner = turns_owner("login port");
    exchange->next = next;
    /* Suspend first, because the response may arrive before core_submit returns. */
    MHD_suspend_connection(exchange->connection);
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    bool taken = !port->closed && core_submit(port->core, call);
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    if (taken)
        return lapse_ok();
    MHD_resume_connection(exchange->connection);
    return lapse_fail(&exchange->error, LAPSE_UNAVAILABLE, "this node is overloaded or stopping: use another node");
}

static bool has_client(const struct oidc_request *oidc_request)
{
    return limited_connection_is_open(
        http1_limited_connection(CONTAINER_OF(oidc_request, struct login_exchange, oidc_request)->connection));
}

/* Returns the request's owner for fair queueing. Forged codes take an issuer as long as real ones, and an attacker with
 * hundreds of addresses would get hundreds of shares of the issuer's time. All networks that have presented an invalid
 * credential therefore get a single share together, for an hour or until one of their users logs in or renews. Device
 * codes are issued to any caller, and a provider accepts the revocation of any token, so these requests also get only
 * a few shares. */
static uint32_t owner_of(const struct login_exchange *exchange)
{
    uint32_t network = limited_connection_network(http1_limited_connection(exchange->connection));
    const struct login_suspect *suspect = &exchange->port->suspects[network % LOGIN_SUSPECTS];
    if (suspect->network == network && clock_boot_ms() < suspect->until_ms)
        return SUSPECT_SHARE;
    const enum oidc_op op = exchange->oidc_request.op;
    if (op == OIDC_BEGIN_DEVICE || op == OIDC_DEVICE || op == OIDC_REVOKE)
        return 1 + network % (DEVICE_SHARES - 1);
    return DEVICE_SHARES + network % (OIDC_SHARES - DEVICE_SHARES);
}

/* Marks the client's network as suspect after an invalid credential, or clears the mark after a valid one. This runs
 * when the request is over, because a client may disconnect while the issuer is contacted. */
static void update_suspicion(const struct login_exchange *exchange)
{
    const struct oidc_request *oidc_request = &exchange->oidc_request;
    uint32_t network = limited_connection_network(http1_limited_connection(exchange->connection));
    struct login_suspect *suspect = &exchange->port->suspects[network % LOGIN_SUSPECTS];
    if (oidc_request->op != OIDC_REFRESH && (oidc_request->fault == OIDC_REFUSED || oidc_request->fault == OIDC_BAD))
        *suspect = (struct login_suspect){.network = network, .until_ms = clock_boot_ms() + SUSPECT_MS};
    else if (oidc_request->identity.subject[0] != '\0' && oidc_request->error.code == LAPSE_OK &&
             suspect->network == network)
        *suspect = (struct login_suspect){.until_ms = 0};
}

lapse_result login_call_issuer(struct login_exchange *exchange, login_step next)
{
    struct login_port *port = exchange->port;
    exchange->oidc_request.mail.run = on_issuer_response;
    exchange->oidc_request.reply_to = core_mailbox(port->core);
    exchange->oidc_request.now_ms = core_time_ms(port->core);
    /* `lapse logout` waits only briefly, so a revocation continues without its client. */
    exchange->oidc_request.is_wanted = exchange->oidc_request.op == OIDC_REVOKE ? NULL : has_client;
    if (exchange->oidc_request.owner == 0)
        exchange->oidc_request.owner = owner_of(exchange);
    memcpy(exchange->oidc_request.key, exchange->key, sizeof exchange->oidc_request.key);
    exchange->next = next;
    MHD_suspend_connection(exchange->connection);
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    bool taken = !port->closed && oidc_submit(port->oidc, exchange->issuer, &exchange->oidc_request);
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    if (taken)
        return lapse_ok();
    MHD_resume_connection(exchange->connection);
    return lapse_fail(&exchange->error, LAPSE_RESOURCE_EXHAUSTED,
                      "too many requests are waiting for issuer %.*s: retry shortly", (int)exchange->issuer->name.len,
                      (const char *)exchange->issuer->name.data);
}

/* --- Testing an issuer -------------------------------------------------------------------------------------------- */

struct trial {
    struct oidc_request oidc_request;
    struct core_call *call;
};

static void end_trial(struct trial *trial, const char *fault)
{
    core_issuer_tried(trial->call, fault);
    oidc_request_clear(&trial->oidc_request);
    free(trial);
}

static void on_tried(struct mail *mail)
{
    struct trial *trial = CONTAINER_OF(mail, struct trial, oidc_request.mail);
    end_trial(trial, trial->oidc_request.error.code == LAPSE_OK ? "" : trial->oidc_request.error.message);
}

/* Runs on the core loop, as does login_port_close. */
static void try_issuer(void *arg, const struct issuer *issuer, struct core_call *call)
{
    struct login_port *port = arg;
    struct trial *trial = mem_calloc(1, sizeof *trial);
    trial->call = call;
    trial->oidc_request = (struct oidc_request){
        .mail.run = on_tried, .reply_to = core_mailbox(port->core), .op = OIDC_TRY, .now_ms = core_time_ms(port->core)};
    if (!oidc_submit(port->oidc, issuer, &trial->oidc_request))
        end_trial(trial, "too many requests are waiting for this issuer: retry shortly");
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

/* These responses contain secrets. */
static enum MHD_Result send_json(struct MHD_Connection *connection, unsigned status, const struct buf *body)
{
    const char *const headers[][2] = {
        {"Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'"},
        {status == MHD_HTTP_METHOD_NOT_ALLOWED ? MHD_HTTP_HEADER_ALLOW : NULL, MHD_HTTP_METHOD_POST},
    };
    return http1_respond(connection, status, HTTP1_JSON, headers, ARRAY_LEN(headers), buf_slice(body));
}

static enum MHD_Result send_error(struct MHD_Connection *connection, unsigned status, enum lapse_code code,
                                  const char *reason)
{
    struct buf body;
    buf_init(&body, LIMIT_HTTP_BODY);
    CHECK(lapse_is_ok(json_call_status(code, reason, NULL, &body)));
    enum MHD_Result done = send_json(connection, status, &body);
    buf_free(&body);
    return done;
}

static enum MHD_Result refuse_exchange(struct login_exchange *exchange)
{
    struct buf body;
    buf_init(&body, SIZE_MAX);
    CHECK(lapse_is_ok(json_call_status_with_member(exchange->error.code, exchange->error.message, "refresh_token",
                                                   exchange->rotated_token, &body)));
    enum MHD_Result done = send_json(exchange->connection, json_call_http_status(exchange->error.code), &body);
    buf_wipe(&body);
    return done;
}

static enum MHD_Result send_response(struct login_exchange *exchange)
{
    struct buf body;
    buf_init(&body, LIMIT_MESSAGE_OUT);
    lapse_result result = json_call_write(exchange->schema, buf_slice(&exchange->response), &body);
    enum MHD_Result done = lapse_is_ok(result) ? send_json(exchange->connection, MHD_HTTP_OK, &body)
                                               : send_error(exchange->connection, MHD_HTTP_INTERNAL_SERVER_ERROR,
                                                            LAPSE_INTERNAL, "cannot encode the response");
    buf_free(&body);
    return done;
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

static lapse_result decode_request(struct login_exchange *exchange)
{
    const struct login_method *method = exchange->method;
    if (exchange->oversize)
        return lapse_fail(&exchange->error, LAPSE_INVALID_ARGUMENT, "the request is too long");
    lapse_result result =
        json_call_read(exchange->schema, buf_slice(&exchange->body), &exchange->message, &exchange->error);
    exchange->request = mem_calloc(1, method->size);
    if (lapse_is_ok(result))
        result = proto_decode(method->fields, buf_slice(&exchange->message), exchange->request, &exchange->error);
    return result;
}

/* Runs the next step, which either suspends the request or completes it. */
static enum MHD_Result run_next_step(struct login_exchange *exchange)
{
    login_step step = exchange->next;
    exchange->next = NULL;
    lapse_result result = step(exchange);
    if (!lapse_is_ok(result))
        return refuse_exchange(exchange);
    return exchange->next != NULL ? MHD_YES : send_response(exchange);
}

static enum MHD_Result begin_exchange(struct login_exchange *exchange)
{
    exchange->begun = true;
    if (!connection_limiter_protect(&exchange->port->https.http.limiter,
                                    http1_limited_connection(exchange->connection)))
        return send_error(exchange->connection, MHD_HTTP_TOO_MANY_REQUESTS, LAPSE_RESOURCE_EXHAUSTED,
                          "too many login requests are in progress: retry shortly");
    if (!authzen_is_json(
            MHD_lookup_connection_value(exchange->connection, MHD_HEADER_KIND, MHD_HTTP_HEADER_CONTENT_TYPE)))
        return send_error(exchange->connection, MHD_HTTP_UNSUPPORTED_MEDIA_TYPE, LAPSE_INVALID_ARGUMENT,
                          "the Content-Type must be application/json");
    if (!lapse_is_ok(decode_request(exchange)))
        return refuse_exchange(exchange);
    exchange->next = exchange->method->begin;
    return run_next_step(exchange);
}

static struct login_exchange *exchange_new(struct login_port *port, struct MHD_Connection *connection,
                                           const struct login_method *method)
{
    struct login_exchange *exchange = mem_calloc(1, sizeof *exchange);
    exchange->port = port;
    exchange->connection = connection;
    exchange->method = method;
    exchange->schema = schema_find_method(slice_str(method->path));
    buf_init(&exchange->body, LIMIT_LOGIN_REQUEST);
    buf_init(&exchange->message, LIMIT_LOGIN_REQUEST);
    buf_init(&exchange->login, LIMIT_OBJECT_BYTES);
    buf_init(&exchange->response, LIMIT_MESSAGE_OUT);
    return exchange;
}

static void exchange_free(struct login_exchange *exchange)
{
    struct buf *secrets[] = {&exchange->body, &exchange->message, &exchange->login, &exchange->response};
    core_call_free(exchange->call);
    oidc_request_clear(&exchange->oidc_request);
    issuer_free(exchange->issuer);
    for (size_t i = 0; i < ARRAY_LEN(secrets); i++)
        buf_wipe(secrets[i]);
    if (exchange->request != NULL)
        explicit_bzero(exchange->request, exchange->method->size);
    free(exchange->request);
    free(exchange);
}

static const struct login_method *method_of(const char *path)
{
    for (size_t i = 0; i < n_login_methods; i++)
        if (strcmp(login_methods[i].path, path) == 0)
            return &login_methods[i];
    return NULL;
}

static enum MHD_Result accept_request(struct login_port *port, struct MHD_Connection *connection, const char *path,
                                      const char *method, void **state)
{
    const struct login_method *found = method_of(path);
    connection_limiter_record_activity(&port->https.http.limiter, http1_limited_connection(connection));
    if (found == NULL)
        return send_error(connection, MHD_HTTP_NOT_FOUND, LAPSE_UNIMPLEMENTED,
                          "this is a Lapse cluster's login port: use `lapse login` with this address");
    if (strcmp(method, MHD_HTTP_METHOD_POST) != 0)
        return send_error(connection, MHD_HTTP_METHOD_NOT_ALLOWED, LAPSE_UNIMPLEMENTED,
                          "method not allowed: send a JSON request with POST");
    *state = exchange_new(port, connection, found);
    return MHD_YES;
}

/* Called after the headers, for each part of the body, after the whole request, and after each resumption. */
static enum MHD_Result on_request(void *arg, struct MHD_Connection *connection, const char *url, const char *method,
                                  const char *version, const char *upload, size_t *upload_size, void **state)
{
    struct login_exchange *exchange = *state;
    (void)version;
    if (exchange == NULL)
        return accept_request(arg, connection, url, method, state);
    if (*upload_size > 0) {
        exchange->oversize = exchange->oversize || !lapse_is_ok(buf_append(&exchange->body, upload, *upload_size));
        *upload_size = 0;
        return MHD_YES;
    }
    return exchange->begun ? run_next_step(exchange) : begin_exchange(exchange);
}

static void on_completed(void *arg, struct MHD_Connection *connection, void **state,
                         enum MHD_RequestTerminationCode reason)
{
    struct login_port *port = arg;
    (void)reason;
    connection_limiter_record_activity(&port->https.http.limiter, http1_limited_connection(connection));
    if (*state != NULL) {
        update_suspicion(*state);
        exchange_free(*state);
    }
    *state = NULL;
}

/* --- Server ------------------------------------------------------------------------------------------------------- */

static lapse_result read_issuers(const struct config *config, struct oidc_config *issuers, struct lapse_error *error)
{
    return config->login_issuers[0] == '\0' ? lapse_ok() : oidc_config_read(config->login_issuers, issuers, error);
}

static lapse_result parse_load_balancers(const struct config *config, struct network_list *list,
                                         struct lapse_error *error)
{
    struct lapse_error cause;
    if (!lapse_is_ok(network_list_parse(config->login_load_balancers, list, &cause)))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "login.proxy-protocol-from: %.200s", cause.message);
    return lapse_ok();
}

static bool is_load_balancer(void *list, const char *host)
{
    return network_list_contains(list, host);
}

static void log_proxy_protocol_violation(void *list, const char *host, const char *reason)
{
    (void)list;
    log_warn("the login port rejected a connection that violates the PROXY protocol", LOG_STR("peer", host),
             LOG_STR("error", reason));
}

lapse_result login_port_check(const struct config *config, struct lapse_error *error)
{
    struct login_files files;
    struct oidc_config issuers = {0};
    struct network_list load_balancers;
    lapse_result result = login_files_read(config, true, &files, error);
    if (lapse_is_ok(result))
        result = read_issuers(config, &issuers, error);
    if (lapse_is_ok(result))
        result = parse_load_balancers(config, &load_balancers, error);
    login_files_free(&files);
    oidc_config_free(&issuers);
    return result;
}

/* Uses each file that is usable, so that a rejected certificate does not keep a new CRL from users who log in. */
static lapse_result renew_files(struct login_port *port, bool validates, struct lapse_error *error)
{
    struct login_files fresh;
    lapse_result result = login_files_read(port->config, validates, &fresh, error);
    if (fresh.presented.credentials != NULL) {
        port->files.presented.validity = fresh.presented.validity;
        https_show(&port->https, &fresh.presented);
    }
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    const struct login_files old = port->files;
    if (fresh.signer != NULL) {
        port->files.signer = fresh.signer;
        fresh.signer = old.signer;
    }
    if (!validates || login_signer_has_issuer_in(port->files.signer, &fresh.ca_certificates)) {
        port->files.ca_certificates = fresh.ca_certificates;
        fresh.ca_certificates = old.ca_certificates;
    }
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    login_files_free(&fresh);
    if (port->files.signer != NULL)
        certificate_monitor_set_login(core_certificates(port->core), login_signer_validity(port->files.signer),
                                      port->files.presented.validity);
    certificate_monitor_set_error(core_certificates(port->core), CORE_LOGIN_CERTIFICATES,
                                  lapse_is_ok(result) ? "" : error->message);
    return result;
}

static bool on_files_changed(void *arg, bool again)
{
    struct lapse_error error;
    bool usable = lapse_is_ok(renew_files(arg, true, &error));
    if (usable)
        log_info("login port certificates reloaded");
    else if (!again)
        log_error("login port certificates not reloaded; keeping the old certificates and retrying",
                  LOG_STR("error", error.message));
    return usable;
}

void login_port_reload(struct login_port *port)
{
    if (port == NULL)
        return;
    const struct tls_files presented = login_files_presented(port->config);
    tls_watch_set_files(&port->presented, &presented);
    (void)on_files_changed(port, false);
}

static lapse_result start_listening(struct login_port *port, struct lapse_error *error)
{
    const struct config *config = port->config;
    const struct http1_options options = {.thread = "login",
                                          .on_request = on_request,
                                          .on_completed = on_completed,
                                          .arg = port,
                                          .connections = config_port_limit(config, LIMIT_LOGIN_CONNECTIONS),
                                          .working = config_port_limit(config, LIMIT_LOGIN_VISITS),
                                          .idle_s = LIMIT_HTTP_TIMEOUT_S,
                                          .connection_bytes = LIMIT_HTTP_CONNECTION_BYTES,
                                          .proxy_protocol = port->load_balancers.n > 0 ? &port->proxy_protocol : NULL};
    int fd = -1;
    port->proxy_protocol = (struct proxy_protocol){.is_load_balancer = is_load_balancer,
                                                   .on_rejected = log_proxy_protocol_violation,
                                                   .arg = &port->load_balancers};
    lapse_result result = listen_open_host("listen.login", config->login.host, config->login.port, &fd, error);
    if (!lapse_is_ok(result))
        return result;
    port->number = listen_port(fd);
    listen_limit_buffers(fd, LIMIT_HTTP_TIMEOUT_S * 1000);
    return https_start(&port->https, fd, &options, error);
}

lapse_result login_port_start(uv_loop_t *loop, const struct config *config, struct core *core, const char *trust_domain,
                              struct login_port **out, struct lapse_error *error)
{
    struct login_port *port = mem_calloc(1, sizeof *port);
    port->config = config;
    port->core = core;
    (void)snprintf(port->trust_domain, sizeof port->trust_domain, "%s", trust_domain);
    CHECK(pthread_mutex_init(&port->lock, NULL) == 0);
    https_init(&port->https);
    const struct tls_files presented = login_files_presented(port->config), signing = login_files_signing(port->config);
    tls_watch_start(&port->presented, loop, &presented, on_files_changed, port);
    tls_watch_start(&port->signing, loop, &signing, on_files_changed, port);
    /* A certificate that clients would reject only raises the alert, because the node is useful without logins. */
    struct lapse_error rejected;
    lapse_result result = renew_files(port, false, error);
    if (lapse_is_ok(result) && !lapse_is_ok(renew_files(port, true, &rejected)))
        log_error("logins at this node will fail", LOG_STR("error", rejected.message));
    if (lapse_is_ok(result))
        result = read_issuers(config, &port->oidc_config, error);
    if (lapse_is_ok(result))
        result = parse_load_balancers(config, &port->load_balancers, error);
    if (!lapse_is_ok(result))
        return result; /* No cleanup, because the process exits (see node_start). */
    port->oidc = oidc_new(&port->oidc_config, port->trust_domain);
    result = start_listening(port, error);
    core_on_try_issuer(core, try_issuer, port);
    if (lapse_is_ok(result))
        *out = port;
    return result;
}

uint16_t login_port_number(const struct login_port *port)
{
    return port->number;
}

void login_port_close(struct login_port *port)
{
    if (port == NULL)
        return;
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    port->closed = true;
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    tls_watch_stop(&port->presented);
    tls_watch_stop(&port->signing);
    core_on_try_issuer(port->core, NULL, NULL);
    oidc_free(port->oidc);
}

void login_port_free(struct login_port *port)
{
    if (port == NULL)
        return;
    https_stop(&port->https);
    login_files_free(&port->files);
    oidc_config_free(&port->oidc_config);
    CHECK(pthread_mutex_destroy(&port->lock) == 0);
    free(port);
}
