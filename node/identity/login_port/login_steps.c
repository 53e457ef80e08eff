/* The steps of each login method. A step sends one request, to the core or to the issuer, and names the next step.
 *
 *   LogIn        issuer's document --> issuer: identify the caller --> LOG_IN --> certificate
 *   Renew        login --> issuer's document --> issuer: confirm the identity --> RENEW_LOGIN --> certificate
 *                                                  | no response, or no quorum: unchanged login ---^
 *                                                  ' rejected: LOG_OUT
 *   BeginDevice  issuer's document --> issuer: a code to enter
 *   Describe     all issuers' documents (--> one issuer: the address for browsers)
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/random.h"
#include "base/wire.h"
#include "node/limits.h"
#include "node/identity/login_port/login_port_internal.h"
#include "proto/api/codec.h"
#include "proto/api/encode.h"
#include "proto/command/command.h"
#include "proto/policy/login.h"

#define TIMEOUT_MS 10000
#define HOUR_MS (3600LL * 1000)

static struct slice bytes_of(const pb_byte_t *bytes, size_t len)
{
    return slice_of(bytes, len);
}

/* --- The issuer's document ---------------------------------------------------------------------------------------- */

static lapse_result request_issuers(struct login_visit *visit, const char *name, login_step next)
{
    struct core_call *call = core_call_new(CORE_ISSUERS, "", TIMEOUT_MS);
    call->method = visit->method->path;
    call->scan.page = LIMIT_ISSUERS;
    call->scan.prefix = core_call_keep(call, name, strlen(name));
    return login_call_core(visit, call, next);
}

static lapse_result core_answered(struct login_visit *visit)
{
    visit->error = visit->call->error;
    return lapse_failed(visit->error.code);
}

/* Returns the next issuer in the core's response, or NULL at the end. The caller frees it. */
static struct issuer *next_issuer(struct wire_reader *reader)
{
    struct wire_field field;
    struct issuer *issuer = NULL;
    while (wire_next(reader, &field))
        if (field.number == ANSWER_LIST_ISSUERS_RESPONSE_ISSUERS) {
            CHECK(lapse_is_ok(issuer_decode(field.bytes, &issuer, NULL)));
            return issuer;
        }
    return NULL;
}

static lapse_result find_issuer(struct login_visit *visit, struct slice name)
{
    lapse_result result = core_answered(visit);
    if (!lapse_is_ok(result))
        return result;
    struct wire_reader reader = wire_reader(buf_slice(&visit->call->response));
    while ((visit->issuer = next_issuer(&reader)) != NULL && !slice_equal(visit->issuer->name, name))
        issuer_free(visit->issuer);
    if (visit->issuer != NULL)
        return lapse_ok();
    return lapse_fail(&visit->error, LAPSE_NOT_FOUND,
                      "this cluster has no issuer \"%.*s\": an operator can add it with `lapse issuer apply`",
                      (int)name.len, (const char *)name.data);
}

/* Selects the workload issuer whose URL is the token's `iss`. If several have that URL, the audience decides. */
static lapse_result find_issuer_of_token(struct login_visit *visit, struct slice token)
{
    lapse_result result = core_answered(visit);
    if (!lapse_is_ok(result))
        return result;
    json_t *claims = token_read_unverified(token);
    enum token_match best = TOKEN_MATCHES_NOTHING;
    bool is_ambiguous = false;
    struct wire_reader reader = wire_reader(buf_slice(&visit->call->response));
    for (struct issuer *issuer; (issuer = next_issuer(&reader)) != NULL; issuer_free(issuer)) {
        const enum token_match match = issuer_names_people(issuer)
                                           ? TOKEN_MATCHES_NOTHING
                                           : token_match_issuer(claims, issuer->url, issuer->client_id);
        if (match >= best)
            is_ambiguous = match == best && match == TOKEN_MATCHES_AUDIENCE;
        if (match > best) {
            struct issuer *previous = visit->issuer;
            visit->issuer = issuer;
            issuer = previous;
            best = match;
        }
    }
    json_decref(claims);
    if (is_ambiguous)
        return lapse_fail(&visit->error, LAPSE_INVALID_ARGUMENT,
                          "several issuers have the token's URL and audience; select one with --issuer NAME");
    if (best == TOKEN_MATCHES_NOTHING)
        return lapse_fail(&visit->error, LAPSE_UNAUTHENTICATED,
                          "the token is malformed, or no workload issuer of this cluster has its URL (iss); an "
                          "operator can add one with `lapse issuer apply`");
    return result;
}

/* --- Certificate -------------------------------------------------------------------------------------------------- */

static lapse_result sign_certificate(struct login_visit *visit, const struct login *login, struct buf *chain)
{
    int64_t lasts_ms = visit->issuer->certificate_ms > 0 ? visit->issuer->certificate_ms : HOUR_MS;
    const struct login_terms terms = {.request = visit->certificate_request,
                                      .principal = login->subject,
                                      .until_ms = core_time_ms(visit->port->core) + lasts_ms,
                                      .login_until_ms = login->until_ms};
    CHECK(pthread_mutex_lock(&visit->port->lock) == 0);
    lapse_result result = login_sign(visit->port->files.signer, &terms, chain, &visit->error);
    CHECK(pthread_mutex_unlock(&visit->port->lock) == 0);
    return result;
}

/* Writes a LogInResponse. If it has no new refresh token, the client keeps its current one. */
static lapse_result answer_with_certificate(struct login_visit *visit, struct slice login_bytes, bool unconfirmed)
{
    struct login login;
    struct buf chain;
    CHECK(lapse_is_ok(login_decode(login_bytes, true, &login, NULL)));
    buf_init(&chain, LIMIT_LOGIN_PEM);
    lapse_result result = sign_certificate(visit, &login, &chain);
    if (lapse_is_ok(result))
        result = PROTO_ENCODE(&visit->answer, log_in_response, .certificate = buf_slice(&chain), .login = login_bytes,
                              .refresh_token = visit->ask.new_refresh_token,
                              .groups_omitted = visit->ask.identity.groups_omitted, .unconfirmed = unconfirmed);
    buf_free(&chain);
    return result;
}

static lapse_result on_committed(struct login_visit *visit)
{
    lapse_result result = core_answered(visit);
    return lapse_is_ok(result) ? answer_with_certificate(visit, buf_slice(&visit->call->response), false) : result;
}

/* --- Committing the issuer's assertion ---------------------------------------------------------------------------- */

/* The store records which client key has used the token. That record is kept for as long as any node accepts the token,
 * with an allowance for clock skew. Unless the issuer's rule lets the login outlive the token, the login expires with
 * the token at the latest. */
static void set_workload(const struct login_visit *visit, struct login *login)
{
    const struct oidc_request *ask = &visit->ask;
    int64_t login_ms = -login->until_ms, token_ms = ask->token_until_ms - ask->now_ms;
    int64_t taken_ms = token_ms + 2 * TOKEN_LEEWAY_MS;
    token_ms = token_ms > TOKEN_LEEWAY_MS ? token_ms : TOKEN_LEEWAY_MS;
    login->token = slice_of(ask->token_fingerprint, SHA256_BYTES);
    login->token_until_ms = -taken_ms;
    login->until_ms = ask->identity.outlives_token || login_ms < token_ms ? -login_ms : -token_ms;
    login->new_key = ask->identity.new_key;
    login->responsible = slice_str(ask->identity.responsible);
    for (; login->n_claims < ask->identity.n_claims; login->n_claims++)
        login->claims[login->n_claims] = slice_str(ask->identity.claims[login->n_claims]);
}

static struct login login_of(struct login_visit *visit, struct slice subject)
{
    const struct issuer_identity *identity = &visit->ask.identity;
    bool person = issuer_names_people(visit->issuer);
    int64_t requested_ms = visit->issuer->login_ms;
    struct login login = {.key = slice_of(visit->key, sizeof visit->key),
                          .subject = subject,
                          .issuer = visit->issuer->name,
                          .issuer_subject = slice_str(identity->id[0] != '\0' ? identity->id : identity->sub),
                          .sub = slice_str(identity->id[0] != '\0' ? identity->sub : ""),
                          .until_ms = -(requested_ms > 0 ? requested_ms
                                        : person         ? 12 * HOUR_MS
                                                         : HOUR_MS),
                          .authenticated_ms = identity->auth_time_ms,
                          .authenticated_by = slice_str(identity->acr),
                          .n_groups = identity->n_groups};
    for (uint32_t i = 0; i < identity->n_groups; i++)
        login.groups[i] = slice_str(identity->groups[i]);
    if (!person)
        set_workload(visit, &login);
    return login;
}

static lapse_result commit_command(struct login_visit *visit, struct command *command, login_step next)
{
    struct core_call *call = core_call_new(CORE_LOG_IN, "", TIMEOUT_MS);
    call->method = visit->method->path;
    call->login_facts.given = visit->ask.identity.given;
    call->groups = core_call_keep(call, (const char *)visit->ask.groups.data, visit->ask.groups.len);
    random_bytes(command->key.bytes, sizeof command->key.bytes);
    CHECK(lapse_is_ok(command_encode(command, &call->command)));
    return login_call_core(visit, call, next);
}

/* Commits the login. Its subject is canonicalized with the list of local domains that the command names. */
static lapse_result commit_login(struct login_visit *visit, enum command_type type, login_step next)
{
    struct local_domain_set *own = &visit->port->own;
    struct buf value;
    core_copy_local_domains(visit->port->core, own);
    lapse_result result =
        principal_canonicalize(visit->ask.identity.subject, own, "the name that the issuer returned", &visit->error);
    if (lapse_is_ok(result) && visit->ask.identity.responsible[0] != '\0')
        result = principal_canonicalize(visit->ask.identity.responsible, own, "responsible", &visit->error);
    if (!lapse_is_ok(result))
        return result;
    const struct login login = login_of(visit, slice_str(visit->ask.identity.subject));
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(login_encode(&login, &value)));
    struct command command = {.type = type, .domains_revision = own->revision};
    command_set_object(&command, buf_slice(&value));
    result = commit_command(visit, &command, next);
    buf_free(&value);
    return result;
}

/* --- LogIn -------------------------------------------------------------------------------------------------------- */

static lapse_result issuer_answered(struct login_visit *visit)
{
    visit->error = visit->ask.error;
    return lapse_failed(visit->error.code);
}

static lapse_result on_identified(struct login_visit *visit)
{
    lapse_result result = issuer_answered(visit);
    return lapse_is_ok(result) ? commit_login(visit, COMMAND_LOG_IN, on_committed) : result;
}

static lapse_result request_identity(struct login_visit *visit)
{
    const lapse_v1_LogInRequest *request = visit->request;
    lapse_result result = request->issuer[0] == '\0' && request->token[0] != '\0'
                              ? find_issuer_of_token(visit, slice_str(request->token))
                              : find_issuer(visit, slice_str(request->issuer));
    if (!lapse_is_ok(result))
        return result;
    visit->ask.op = request->token[0] != '\0' ? OIDC_TOKEN : request->device_code[0] != '\0' ? OIDC_DEVICE : OIDC_CODE;
    visit->ask.code = slice_str(request->code);
    visit->ask.code_verifier = slice_str(request->code_verifier);
    visit->ask.redirect_uri = slice_str(request->redirect_uri);
    visit->ask.device_code = slice_str(request->device_code);
    visit->ask.token = slice_str(request->token);
    return login_call_issuer(visit, on_identified);
}

static lapse_result take_request(struct login_visit *visit, struct slice request)
{
    visit->certificate_request = request;
    return login_request_key(request, visit->key, &visit->error);
}

static lapse_result begin_log_in(struct login_visit *visit)
{
    const lapse_v1_LogInRequest *request = visit->request;
    lapse_result result = take_request(visit, bytes_of(request->request.bytes, request->request.size));
    if (lapse_is_ok(result) && request->code[0] == '\0' && request->device_code[0] == '\0' && request->token[0] == '\0')
        return lapse_fail(&visit->error, LAPSE_INVALID_ARGUMENT,
                          "the request must contain an authorization code, a device code or a token");
    return lapse_is_ok(result) ? request_issuers(visit, request->issuer, request_identity) : result;
}

/* --- Renew -------------------------------------------------------------------------------------------------------- */

static lapse_result on_logged_out(struct login_visit *visit)
{
    return lapse_fail(&visit->error, LAPSE_UNAUTHENTICATED, "%s", LOGIN_HAS_ENDED);
}

/* The issuer may have exchanged the client's refresh token. If the new one did not reach the client, the next renewal
 * would terminate the login. Without a quorum, the client therefore gets the new token with the unchanged login. */
static lapse_result unless_unavailable(struct login_visit *visit, lapse_result result)
{
    if (result.code != LAPSE_UNAVAILABLE && result.code != LAPSE_UNKNOWN && result.code != LAPSE_RESOURCE_EXHAUSTED)
        return result;
    visit->next = NULL;
    return answer_with_certificate(visit, buf_slice(&visit->login), true);
}

static lapse_result on_renewed(struct login_visit *visit)
{
    return unless_unavailable(visit, on_committed(visit));
}

/* Returns whether another request may have used the refresh token: an earlier one, or a retry at another node after the
 * client gave up on this one. The provider's rejection then does not show that the account is disabled. A client gains
 * nothing by falsely claiming a retry, because it gets no certificate. */
static bool may_be_duplicate(const struct login_visit *visit)
{
    const lapse_v1_RenewLoginRequest *request = visit->request;
    return request->is_retry || !visitor_is_there(http1_visitor(visit->connection));
}

static lapse_result on_confirmed(struct login_visit *visit)
{
    struct login login;
    CHECK(lapse_is_ok(login_decode(buf_slice(&visit->login), true, &login, NULL)));
    if (visit->ask.error.code == LAPSE_OK)
        return unless_unavailable(visit, commit_login(visit, COMMAND_RENEW_LOGIN, on_renewed));
    if (visit->ask.fault == OIDC_SILENT)
        return answer_with_certificate(visit, buf_slice(&visit->login), true);
    if (visit->ask.fault == OIDC_REFUSED && may_be_duplicate(visit))
        return lapse_fail(&visit->error, LAPSE_ABORTED,
                          "the provider rejected the refresh token, which an earlier request may have used; log in "
                          "again (lapse login)");
    /* The issuer no longer accepts the person, or the token belongs to another login. */
    char why[LIMIT_REASON / 2];
    (void)snprintf(why, sizeof why, "%.*s: %.200s", (int)login.issuer.len, (const char *)login.issuer.data,
                   visit->ask.error.message);
    struct command command = {.type = COMMAND_LOG_OUT, .log_out = {.name = login.name, .reason = slice_str(why)}};
    return commit_command(visit, &command, on_logged_out);
}

static lapse_result request_refresh(struct login_visit *visit)
{
    const lapse_v1_RenewLoginRequest *request = visit->request;
    struct login login;
    CHECK(lapse_is_ok(login_decode(buf_slice(&visit->login), true, &login, NULL)));
    lapse_result result = find_issuer(visit, login.issuer);
    if (!lapse_is_ok(result))
        return result;
    visit->ask.op = OIDC_REFRESH;
    visit->ask.refresh_token = slice_str(request->refresh_token);
    visit->ask.sub = login.sub.len > 0 ? login.sub : login.issuer_subject;
    visit->ask.owner = fair_queue_owner(login.subject);
    return login_call_issuer(visit, on_confirmed);
}

static lapse_result on_login(struct login_visit *visit)
{
    struct login login;
    char issuer[LIMIT_POLICY + 1];
    lapse_result result = core_answered(visit);
    if (!lapse_is_ok(result))
        return result;
    CHECK(lapse_is_ok(buf_append(&visit->login, visit->call->response.data, visit->call->response.len)));
    CHECK(lapse_is_ok(login_decode(buf_slice(&visit->login), true, &login, NULL)));
    CHECK(slice_to_cstr(login.issuer, issuer, sizeof issuer));
    if (!slice_equal(login.key, slice_of(visit->key, sizeof visit->key)))
        return lapse_fail(&visit->error, LAPSE_PERMISSION_DENIED, "this login is bound to a different key");
    return request_issuers(visit, issuer, request_refresh);
}

static lapse_result begin_renew(struct login_visit *visit)
{
    const lapse_v1_RenewLoginRequest *request = visit->request;
    lapse_result result = take_request(visit, bytes_of(request->request.bytes, request->request.size));
    if (!lapse_is_ok(result))
        return result;
    if (request->refresh_token[0] == '\0')
        return lapse_fail(
            &visit->error, LAPSE_FAILED_PRECONDITION,
            "cannot renew the login because the issuer provided no refresh token: log in again (lapse login)");
    struct core_call *call = core_call_new(CORE_LOGIN, "", TIMEOUT_MS);
    call->method = visit->method->path;
    call->scan.prefix = core_call_keep(call, request->login, strlen(request->login));
    return login_call_core(visit, call, on_login);
}

/* --- BeginDevice -------------------------------------------------------------------------------------------------- */

static lapse_result on_device(struct login_visit *visit)
{
    const struct oidc_device *device = &visit->ask.device;
    lapse_result result = issuer_answered(visit);
    return lapse_is_ok(result)
               ? PROTO_ENCODE(&visit->answer, begin_device_response, .device_code = device->device_code,
                              .user_code = device->user_code, .verification_uri = device->verification_uri,
                              .verification_uri_complete = device->verification_uri_complete,
                              .interval_ms = device->interval_ms, .expires_ms = device->expires_ms)
               : result;
}

static lapse_result request_device_code(struct login_visit *visit)
{
    const lapse_v1_BeginDeviceRequest *request = visit->request;
    lapse_result result = find_issuer(visit, slice_str(request->issuer));
    if (lapse_is_ok(result) && !visit->issuer->device)
        return lapse_fail(&visit->error, LAPSE_FAILED_PRECONDITION,
                          "issuer %s does not allow login with a device code: use a browser, or ask an operator to "
                          "enable \"device\" for the issuer",
                          request->issuer);
    visit->ask.op = OIDC_BEGIN_DEVICE;
    return lapse_is_ok(result) ? login_call_issuer(visit, on_device) : result;
}

static lapse_result begin_device(struct login_visit *visit)
{
    const lapse_v1_BeginDeviceRequest *request = visit->request;
    lapse_result result = take_request(visit, bytes_of(request->request.bytes, request->request.size));
    return lapse_is_ok(result) ? request_issuers(visit, request->issuer, request_device_code) : result;
}

/* --- Describe ----------------------------------------------------------------------------------------------------- */

static lapse_result describe_issuer(struct login_visit *visit, const struct issuer *issuer, struct slice endpoint)
{
    char scopes[LIMIT_REASON + sizeof "openid "];
    struct slice more = issuer_scopes(issuer);
    (void)snprintf(scopes, sizeof scopes, "openid %.*s", (int)more.len, (const char *)more.data);
    const struct login_issuer shown = {.name = issuer->name,
                                       .description = issuer->description,
                                       .client_id = issuer->client_id,
                                       .scopes = slice_str(scopes),
                                       .authorization_endpoint = endpoint,
                                       .device = issuer->device,
                                       .workloads = !issuer_names_people(issuer),
                                       .consent = issuer->consent};
    return PROTO_ENCODE_ITEM(&visit->answer, login_issuer, ANSWER_DESCRIBE_LOGIN_RESPONSE_ISSUERS, &shown);
}

static lapse_result describe_cluster(struct login_visit *visit)
{
    struct login_port *port = visit->port;
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    lapse_result result = PROTO_ENCODE(
        &visit->answer, describe_login_response, .endpoints = slice_str(port->config->login_endpoints),
        .ca_certificates = buf_slice(&port->files.ca_certificates),
        .login_addresses = visit->call->scan.login_addresses, .trust_domain = slice_str(port->trust_domain));
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    return result;
}

static lapse_result on_described(struct login_visit *visit)
{
    lapse_result result = issuer_answered(visit);
    if (lapse_is_ok(result))
        result = describe_issuer(visit, visit->issuer, visit->ask.authorization_endpoint);
    return lapse_is_ok(result) ? describe_cluster(visit) : result;
}

static lapse_result request_endpoint(struct login_visit *visit)
{
    const lapse_v1_DescribeLoginRequest *request = visit->request;
    lapse_result result = find_issuer(visit, slice_str(request->issuer));
    visit->ask.op = OIDC_DESCRIBE;
    return lapse_is_ok(result) ? login_call_issuer(visit, on_described) : result;
}

static lapse_result describe_all(struct login_visit *visit)
{
    lapse_result result = core_answered(visit);
    if (!lapse_is_ok(result))
        return result;
    struct wire_reader reader = wire_reader(buf_slice(&visit->call->response));
    for (struct issuer *issuer; (issuer = next_issuer(&reader)) != NULL; issuer_free(issuer))
        if (lapse_is_ok(result))
            result = describe_issuer(visit, issuer, (struct slice){0});
    return lapse_is_ok(result) ? describe_cluster(visit) : result;
}

static lapse_result begin_describe(struct login_visit *visit)
{
    const lapse_v1_DescribeLoginRequest *request = visit->request;
    return request_issuers(visit, request->issuer, request->issuer[0] != '\0' ? request_endpoint : describe_all);
}

const struct login_method login_methods[] = {
    {"/lapse.v1.Authentication/Describe", lapse_v1_DescribeLoginRequest_fields, sizeof(lapse_v1_DescribeLoginRequest),
     begin_describe},
    {"/lapse.v1.Authentication/LogIn", lapse_v1_LogInRequest_fields, sizeof(lapse_v1_LogInRequest), begin_log_in},
    {"/lapse.v1.Authentication/Renew", lapse_v1_RenewLoginRequest_fields, sizeof(lapse_v1_RenewLoginRequest),
     begin_renew},
    {"/lapse.v1.Authentication/BeginDevice", lapse_v1_BeginDeviceRequest_fields, sizeof(lapse_v1_BeginDeviceRequest),
     begin_device},
};
const size_t n_login_methods = ARRAY_LEN(login_methods);
