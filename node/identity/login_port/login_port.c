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
static void on_answered(struct core_call *call)
{
    MHD_resume_connection(((struct login_visit *)call->owner)->connection);
}

static void on_issuer_answered(struct mail *mail)
{
    MHD_resume_connection(CONTAINER_OF(mail, struct login_visit, ask.mail)->connection);
}

lapse_result login_call_core(struct login_visit *visit, struct core_call *call, login_step next)
{
    struct login_port *port = visit->port;
    core_call_free(visit->call);
    visit->call = call;
    call->owner = visit;
    call->answered = on_answered;
    visit->next = next;
    /* Suspend first, because the response may arrive before core_submit returns. */
    MHD_suspend_connection(visit->connection);
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    bool taken = !port->closed && core_submit(port->core, call);
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    if (taken)
        return lapse_ok();
    MHD_resume_connection(visit->connection);
    return lapse_fail(&visit->error, LAPSE_UNAVAILABLE, "this node is overloaded or stopping: use another node");
}

static bool has_client(const struct oidc_request *ask)
{
    return visitor_is_there(http1_visitor(CONTAINER_OF(ask, struct login_visit, ask)->connection));
}

/* Returns the request's owner for fair queueing. Forged codes take an issuer as long as real ones, and an attacker with
 * hundreds of addresses would get hundreds of shares of the issuer's time. All networks that have presented an invalid
 * credential therefore get a single share together, for an hour or until one of their users logs in or renews. Device
 * codes are issued to any caller, so device logins also get only a few shares. */
static uint32_t owner_of(const struct login_visit *visit)
{
    uint32_t network = visitor_network(http1_visitor(visit->connection));
    const struct login_suspect *suspect = &visit->port->suspects[network % LOGIN_SUSPECTS];
    if (suspect->network == network && clock_boot_ms() < suspect->until_ms)
        return SUSPECT_SHARE;
    if (visit->ask.op == OIDC_BEGIN_DEVICE || visit->ask.op == OIDC_DEVICE)
        return 1 + network % (DEVICE_SHARES - 1);
    return DEVICE_SHARES + network % (OIDC_SHARES - DEVICE_SHARES);
}

/* Marks the client's network as suspect after an invalid credential, or clears the mark after a valid one. This runs
 * when the request is over, because a client may disconnect while the issuer is contacted. */
static void update_suspicion(const struct login_visit *visit)
{
    const struct oidc_request *ask = &visit->ask;
    uint32_t network = visitor_network(http1_visitor(visit->connection));
    struct login_suspect *suspect = &visit->port->suspects[network % LOGIN_SUSPECTS];
    if (ask->op != OIDC_REFRESH && (ask->fault == OIDC_REFUSED || ask->fault == OIDC_BAD))
        *suspect = (struct login_suspect){.network = network, .until_ms = clock_boot_ms() + SUSPECT_MS};
    else if (ask->identity.subject[0] != '\0' && ask->error.code == LAPSE_OK && suspect->network == network)
        *suspect = (struct login_suspect){.until_ms = 0};
}

lapse_result login_call_issuer(struct login_visit *visit, login_step next)
{
    struct login_port *port = visit->port;
    visit->ask.mail.run = on_issuer_answered;
    visit->ask.reply_to = core_mailbox(port->core);
    visit->ask.now_ms = core_time_ms(port->core);
    visit->ask.is_wanted = has_client;
    if (visit->ask.owner == 0)
        visit->ask.owner = owner_of(visit);
    memcpy(visit->ask.key, visit->key, sizeof visit->ask.key);
    visit->next = next;
    MHD_suspend_connection(visit->connection);
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    bool taken = !port->closed && oidc_submit(port->oidc, visit->issuer, &visit->ask);
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    if (taken)
        return lapse_ok();
    MHD_resume_connection(visit->connection);
    return lapse_fail(&visit->error, LAPSE_RESOURCE_EXHAUSTED,
                      "too many requests are waiting for issuer %.*s: retry shortly", (int)visit->issuer->name.len,
                      (const char *)visit->issuer->name.data);
}

/* --- Testing an issuer -------------------------------------------------------------------------------------------- */

struct trial {
    struct oidc_request ask;
    struct core_call *call;
};

static void end_trial(struct trial *trial, const char *fault)
{
    core_issuer_tried(trial->call, fault);
    oidc_request_clear(&trial->ask);
    free(trial);
}

static void on_tried(struct mail *mail)
{
    struct trial *trial = CONTAINER_OF(mail, struct trial, ask.mail);
    end_trial(trial, trial->ask.error.code == LAPSE_OK ? "" : trial->ask.error.message);
}

/* Runs on the core loop, as does login_port_close. */
static void try_issuer(void *arg, const struct issuer *issuer, struct core_call *call)
{
    struct login_port *port = arg;
    struct trial *trial = mem_calloc(1, sizeof *trial);
    trial->call = call;
    trial->ask = (struct oidc_request){
        .mail.run = on_tried, .reply_to = core_mailbox(port->core), .op = OIDC_TRY, .now_ms = core_time_ms(port->core)};
    if (!oidc_submit(port->oidc, issuer, &trial->ask))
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
    return http1_answer(connection, status, HTTP1_JSON, headers, ARRAY_LEN(headers), buf_slice(body));
}

static enum MHD_Result send_error(struct MHD_Connection *connection, unsigned status, enum lapse_code code,
                                  const char *why)
{
    struct buf body;
    buf_init(&body, LIMIT_HTTP_BODY);
    CHECK(lapse_is_ok(json_call_status(code, why, &body)));
    enum MHD_Result done = send_json(connection, status, &body);
    buf_free(&body);
    return done;
}

static enum MHD_Result refuse_visit(struct login_visit *visit)
{
    return send_error(visit->connection, json_call_http_status(visit->error.code), visit->error.code,
                      visit->error.message);
}

static enum MHD_Result send_response(struct login_visit *visit)
{
    struct buf body;
    buf_init(&body, LIMIT_MESSAGE_OUT);
    lapse_result result = json_call_write(visit->schema, buf_slice(&visit->answer), &body);
    enum MHD_Result done = lapse_is_ok(result) ? send_json(visit->connection, MHD_HTTP_OK, &body)
                                               : send_error(visit->connection, MHD_HTTP_INTERNAL_SERVER_ERROR,
                                                            LAPSE_INTERNAL, "cannot encode the response");
    buf_free(&body);
    return done;
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

static lapse_result decode_request(struct login_visit *visit)
{
    const struct login_method *method = visit->method;
    if (visit->oversize)
        return lapse_fail(&visit->error, LAPSE_INVALID_ARGUMENT, "the request is too long");
    lapse_result result = json_call_read(visit->schema, buf_slice(&visit->body), &visit->message, &visit->error);
    visit->request = mem_calloc(1, method->size);
    if (lapse_is_ok(result))
        result = proto_decode(method->fields, buf_slice(&visit->message), visit->request, &visit->error);
    return result;
}

/* Runs the next step, which either suspends the request or completes it. */
static enum MHD_Result run_next_step(struct login_visit *visit)
{
    login_step step = visit->next;
    visit->next = NULL;
    lapse_result result = step(visit);
    if (!lapse_is_ok(result))
        return refuse_visit(visit);
    return visit->next != NULL ? MHD_YES : send_response(visit);
}

static enum MHD_Result begin_visit(struct login_visit *visit)
{
    visit->begun = true;
    if (!visitors_work(&visit->port->https.http.visitors, http1_visitor(visit->connection)))
        return send_error(visit->connection, MHD_HTTP_TOO_MANY_REQUESTS, LAPSE_RESOURCE_EXHAUSTED,
                          "too many login requests are in progress: retry shortly");
    if (!authzen_is_json(MHD_lookup_connection_value(visit->connection, MHD_HEADER_KIND, MHD_HTTP_HEADER_CONTENT_TYPE)))
        return send_error(visit->connection, MHD_HTTP_UNSUPPORTED_MEDIA_TYPE, LAPSE_INVALID_ARGUMENT,
                          "the Content-Type must be application/json");
    if (!lapse_is_ok(decode_request(visit)))
        return refuse_visit(visit);
    visit->next = visit->method->begin;
    return run_next_step(visit);
}

static struct login_visit *visit_new(struct login_port *port, struct MHD_Connection *connection,
                                     const struct login_method *method)
{
    struct login_visit *visit = mem_calloc(1, sizeof *visit);
    visit->port = port;
    visit->connection = connection;
    visit->method = method;
    visit->schema = schema_find_method(slice_str(method->path));
    buf_init(&visit->body, LIMIT_LOGIN_REQUEST);
    buf_init(&visit->message, LIMIT_LOGIN_REQUEST);
    buf_init(&visit->login, LIMIT_OBJECT_BYTES);
    buf_init(&visit->answer, LIMIT_MESSAGE_OUT);
    return visit;
}

static void visit_free(struct login_visit *visit)
{
    struct buf *secrets[] = {&visit->body, &visit->message, &visit->login, &visit->answer};
    core_call_free(visit->call);
    oidc_request_clear(&visit->ask);
    if (visit->issuer != NULL)
        issuer_free(visit->issuer);
    for (size_t i = 0; i < ARRAY_LEN(secrets); i++)
        buf_wipe(secrets[i]);
    if (visit->request != NULL)
        explicit_bzero(visit->request, visit->method->size);
    free(visit->request);
    free(visit);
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
    visitors_record_activity(&port->https.http.visitors, http1_visitor(connection));
    if (found == NULL)
        return send_error(connection, MHD_HTTP_NOT_FOUND, LAPSE_UNIMPLEMENTED,
                          "this is a Lapse cluster's login port: use `lapse login` with this address");
    if (strcmp(method, MHD_HTTP_METHOD_POST) != 0)
        return send_error(connection, MHD_HTTP_METHOD_NOT_ALLOWED, LAPSE_UNIMPLEMENTED,
                          "method not allowed: send a JSON request with POST");
    *state = visit_new(port, connection, found);
    return MHD_YES;
}

/* Called after the headers, for each part of the body, after the whole request, and after each resumption. */
static enum MHD_Result on_request(void *arg, struct MHD_Connection *connection, const char *url, const char *method,
                                  const char *version, const char *upload, size_t *upload_size, void **state)
{
    struct login_visit *visit = *state;
    (void)version;
    if (visit == NULL)
        return accept_request(arg, connection, url, method, state);
    if (*upload_size > 0) {
        visit->oversize = visit->oversize || !lapse_is_ok(buf_append(&visit->body, upload, *upload_size));
        *upload_size = 0;
        return MHD_YES;
    }
    return visit->begun ? run_next_step(visit) : begin_visit(visit);
}

static void on_completed(void *arg, struct MHD_Connection *connection, void **state,
                         enum MHD_RequestTerminationCode why)
{
    struct login_port *port = arg;
    (void)why;
    visitors_record_activity(&port->https.http.visitors, http1_visitor(connection));
    if (*state != NULL) {
        update_suspicion(*state);
        visit_free(*state);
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
    struct lapse_error why;
    if (!lapse_is_ok(network_list_parse(config->login_load_balancers, list, &why)))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "login.proxy-protocol-from: %.200s", why.message);
    return lapse_ok();
}

static bool is_load_balancer(void *list, const char *host)
{
    return network_list_contains(list, host);
}

static void log_proxy_protocol_violation(void *list, const char *host, const char *why)
{
    (void)list;
    log_warn("the login port rejected a connection that violates the PROXY protocol", LOG_STR("peer", host),
             LOG_STR("error", why));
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
    if (fresh.shown.credentials != NULL) {
        port->files.shown.validity = fresh.shown.validity;
        https_show(&port->https, &fresh.shown);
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
        core_set_login_certificates(port->core, login_signer_validity(port->files.signer), port->files.shown.validity);
    core_set_reload_error(port->core, CORE_LOGIN_CERTIFICATES, lapse_is_ok(result) ? "" : error->message);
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
    const struct tls_files shown = login_files_shown(port->config);
    tls_watch_set_files(&port->shown, &shown);
    (void)on_files_changed(port, false);
}

static lapse_result listen_for_visitors(struct login_port *port, struct lapse_error *error)
{
    const struct config *config = port->config;
    const struct http1_options options = {.thread = "login",
                                          .on_request = on_request,
                                          .on_completed = on_completed,
                                          .arg = port,
                                          .connections = LIMIT_LOGIN_CONNECTIONS,
                                          .working = LIMIT_LOGIN_VISITS,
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
    const struct tls_files shown = login_files_shown(port->config), signing = login_files_signing(port->config);
    tls_watch_start(&port->shown, loop, &shown, on_files_changed, port);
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
    result = listen_for_visitors(port, error);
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
    tls_watch_stop(&port->shown);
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
