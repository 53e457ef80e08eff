#include "client/agent/http/http_response.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/agent/http/denial_page.h"
#include "client/agent/http/plain_json.h"
#include "client/agent/limits.h"
#include "client/lib/text/value.h"
#include "net/http1/http1_server.h"
#include "proto/api/authzen.h"
#include "proto/api/json_call.h"
#include "proto/grant/identifiers.h"
#include "proto/grant/network.h"
#include "proto/grant/token.h"

/* Maximum size of an error's body. JSON escapes one byte of the message with at most six. */
#define ERROR_BODY_MAX (6 * LAPSE_ERROR_MESSAGE_SIZE + 64)

/* --- Plain responses ---------------------------------------------------------------------------------------------- */

enum MHD_Result http_respond_text(struct MHD_Connection *connection, unsigned status, const char *text)
{
    char line[LAPSE_ERROR_MESSAGE_SIZE + 2];
    int len = snprintf(line, sizeof line, "%.*s\n", LAPSE_ERROR_MESSAGE_SIZE, text);
    return http1_respond(connection, status, HTTP1_TEXT, NULL, 0, slice_of(line, (size_t)len));
}

/* Sends an error as JSON, with one additional header unless `header` is NULL. */
static enum MHD_Result send_error(struct MHD_Connection *connection, unsigned status, enum lapse_code code,
                                  const char *message, const char *header, const char *value)
{
    const char *const headers[][2] = {{header, value}};
    struct buf body;
    buf_init(&body, ERROR_BODY_MAX);
    enum MHD_Result sent = MHD_NO;
    if (lapse_is_ok(json_call_status(code, message, NULL, &body)))
        sent = http1_respond(connection, status, HTTP1_JSON, headers, ARRAY_LEN(headers), buf_slice(&body));
    buf_free(&body);
    return sent;
}

enum MHD_Result http_respond_error(struct MHD_Connection *connection, unsigned status, enum lapse_code code,
                                   const char *message)
{
    return send_error(connection, status, code, message, NULL, NULL);
}

enum MHD_Result http_respond_wrong_method(struct MHD_Connection *connection, const char *allowed)
{
    char message[64];
    (void)snprintf(message, sizeof message, "this method is not allowed; use %s", allowed);
    return send_error(connection, MHD_HTTP_METHOD_NOT_ALLOWED, LAPSE_UNIMPLEMENTED, message, MHD_HTTP_HEADER_ALLOW,
                      allowed);
}

enum MHD_Result http_respond_readiness(struct MHD_Connection *connection, struct enforcement_point *point)
{
    char line[METRICS_READINESS_SIZE];
    bool ready = point_is_ready(point, line);
    return http_respond_text(connection, ready ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE, line);
}

/* --- Decisions ---------------------------------------------------------------------------------------------------- */

/* Sends a decision with the X-Lapse- headers. The body of a denial is `page`, or text if `page` is NULL. A permit has
 * no body, because nginx would close the connection instead of reading it. */
static enum MHD_Result send_decision(struct MHD_Connection *connection, const struct agent_response *response,
                                     const char *page, const char *page_url)
{
    const struct lapse_guard_decision *decision = &response->decision;
    const bool has_subject = response->permit && decision->subject[0] != '\0';
    char line[REASON_MESSAGE_SIZE + AGENT_DETAIL_SIZE + 2], valid_for_ms[24], revision[24];
    const int len = response->permit ? 0
                                     : snprintf(line, sizeof line, "%s%s%s\n", response->message,
                                                response->detail[0] == '\0' ? "" : "\n", response->detail);
    (void)snprintf(valid_for_ms, sizeof valid_for_ms, "%lld", (long long)decision->valid_for_ms);
    (void)snprintf(revision, sizeof revision, "%lld", (long long)decision->revision);
    const char *const headers[][2] = {
        {"X-Lapse-Decision", agent_response_name(response)},
        {"X-Lapse-Reason", response->reason},
        {response->message[0] != '\0' ? "X-Lapse-Message" : NULL, response->message},
        {decision->grant[0] != '\0' ? "X-Lapse-Grant" : NULL, decision->grant},
        {has_subject ? "X-Lapse-Subject" : NULL, decision->subject},
        {has_subject ? "X-Lapse-Valid-For-Ms" : NULL, valid_for_ms},
        {"X-Lapse-Revision", revision},
        {response->challenge != NULL ? MHD_HTTP_HEADER_WWW_AUTHENTICATE : NULL, response->challenge},
        {page != NULL ? "Content-Security-Policy" : NULL, DENIAL_PAGE_POLICY},
        {page_url != NULL ? "X-Lapse-Page" : NULL, page_url},
    };
    return http1_respond(connection, response->status, page != NULL ? DENIAL_PAGE_TYPE : HTTP1_TEXT, headers,
                         ARRAY_LEN(headers), page != NULL ? slice_str(page) : slice_of(line, (size_t)len));
}

enum MHD_Result http_respond_refused_caller(struct MHD_Connection *connection, const struct agent_response *response,
                                            bool is_json)
{
    if (!is_json)
        return send_decision(connection, response, NULL, NULL);
    return send_error(connection, response->status, LAPSE_PERMISSION_DENIED, response->detail, "X-Lapse-Reason",
                      response->reason);
}

enum MHD_Result http_respond_auth(struct MHD_Connection *connection, const struct agent_config *config,
                                  const struct agent_check_request *check, const struct agent_response *response)
{
    if (response->permit || !denial_page_is_accepted(connection))
        return send_decision(connection, response, NULL, NULL);
    const struct denial denial = {response->reason, check->subject, check->resource, check->action,
                                  response->decision.grant};
    char url[DENIAL_PAGE_URL_SIZE], *page = denial_page_render(&denial, config->console_url);
    const bool has_url = config->proxy.kind == AGENT_PROXY_NGINX && denial_page_url(&denial, url);
    enum MHD_Result sent = send_decision(connection, response, page, has_url ? url : NULL);
    free(page);
    return sent;
}

enum MHD_Result http_respond_evaluated(struct MHD_Connection *connection, const char *body)
{
    const char *id = http1_header(connection, "X-Request-ID");
    const char *const headers[][2] = {{id != NULL && authzen_may_echo(id) ? "X-Request-ID" : NULL, id}};
    return http1_respond(connection, MHD_HTTP_OK, HTTP1_JSON, headers, ARRAY_LEN(headers), slice_str(body));
}

json_t *http_respond_members(const struct agent_response *response)
{
    const struct lapse_guard_decision *decision = &response->decision;
    return json_pack("{s:b,s:s,s:s,s:s,s:s,s:I,s:I,s:I,s:I}", "permit", response->permit, "reason", response->reason,
                     "detail", response->detail, "subject", decision->subject, "grant", decision->grant, "epoch",
                     (json_int_t)decision->epoch, "revision", (json_int_t)decision->revision, "staleness_ms",
                     (json_int_t)decision->staleness_ms, "valid_for_ms", (json_int_t)decision->valid_for_ms);
}

/* Sends an ordinary permit without building a tree. Its subject must need no escape sequence. */
static enum MHD_Result send_plain_permit(struct MHD_Connection *connection, const struct agent_response *response)
{
    const struct lapse_guard_decision *decision = &response->decision;
    char text[sizeof decision->subject + sizeof decision->grant + 256];
    const int len = snprintf(
        text, sizeof text,
        "{\"permit\":true,\"reason\":\"ALLOWS\",\"detail\":\"\",\"subject\":\"%s\",\"grant\":\"%s\","
        "\"epoch\":%lld,\"revision\":%lld,\"staleness_ms\":%lld,\"valid_for_ms\":%lld,\"deadline_ms\":%lld}",
        decision->subject, decision->grant, (long long)decision->epoch, (long long)decision->revision,
        (long long)decision->staleness_ms, (long long)decision->valid_for_ms, (long long)decision->deadline_ms);
    CHECK(len > 0 && (size_t)len < sizeof text);
    return http1_respond(connection, MHD_HTTP_OK, HTTP1_JSON, NULL, 0, slice_of(text, (size_t)len));
}

enum MHD_Result http_respond_json(struct MHD_Connection *connection, const struct agent_response *response)
{
    if (response->permit && strcmp(response->reason, "ALLOWS") == 0 && response->detail[0] == '\0' &&
        plain_json_is_string(response->decision.subject))
        return send_plain_permit(connection, response);
    json_t *json = http_respond_members(response);
    if (json != NULL && response->permit)
        CHECK(json_object_set_new(json, "deadline_ms", json_integer(response->decision.deadline_ms)) == 0);
    char *text = json == NULL ? NULL : json_dumps(json, JSON_COMPACT);
    /* MHD_NO closes the connection, which no proxy treats as a permit. */
    enum MHD_Result sent =
        text == NULL ? MHD_NO : http1_respond(connection, MHD_HTTP_OK, HTTP1_JSON, NULL, 0, slice_str(text));
    free(text);
    json_decref(json);
    return sent;
}

/* --- The check request -------------------------------------------------------------------------------------------- */

/* In the following functions, `value` is NULL if the member is not a string. The parsers have already rejected embedded
 * NUL characters. */

static lapse_result parse_text(const char *value, const char *key, char *out, size_t size, struct lapse_error *error)
{
    if (value == NULL || !slice_to_cstr(slice_str(value), out, size))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s must be a string of at most %zu bytes", key, size - 1);
    return lapse_ok();
}

static lapse_result parse_hash(const char *value, const char *key, uint8_t hash[32], bool *is_present,
                               struct lapse_error *error)
{
    if (value == NULL || !value_parse_hex(value, hash, 32))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s must be 64 hexadecimal digits", key);
    *is_present = true;
    return lapse_ok();
}

/* Parses a PEM certificate. It supplies the client's identity and the hashes that grants and logins are bound to. */
static lapse_result parse_certificate(const char *value, struct agent_check_request *check, struct lapse_error *error)
{
    struct request_attributes presented = {.spiffe_id = ""};
    if (value == NULL || !agent_certificate_read(slice_str(value), &presented))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "certificate must be a PEM-encoded certificate");
    memcpy(check->spiffe_id, presented.spiffe_id, sizeof check->spiffe_id);
    memcpy(check->certificate_sha256, presented.certificate_hash, sizeof check->certificate_sha256);
    memcpy(check->key_sha256, presented.key_hash, sizeof check->key_sha256);
    check->login_signer = presented.login_signer;
    check->has_certificate = check->has_key = true;
    return lapse_ok();
}

static lapse_result parse_revision(const json_t *value, struct agent_check_request *check, struct lapse_error *error)
{
    if (!json_is_integer(value) || json_integer_value(value) < 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "revision must be a non-negative integer");
    check->revision = (uint64_t)json_integer_value(value);
    return lapse_ok();
}

static lapse_result parse_address(const char *value, struct agent_check_request *check, struct lapse_error *error)
{
    struct network parsed;
    lapse_result result = parse_text(value, "address", check->address, sizeof check->address, error);
    if (lapse_is_ok(result) && check->address[0] != '\0' && !address_parse(slice_str(check->address), &parsed))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "address must be an IP address");
    return result;
}

static lapse_result parse_program(const char *value, struct agent_check_request *check, struct lapse_error *error)
{
    lapse_result result = parse_text(value, "program", check->program, sizeof check->program, error);
    if (lapse_is_ok(result) && check->program[0] == '\0')
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "program must be the ID returned by GET /v1/connections");
    return result;
}

static lapse_result parse_connection(const char *value, struct agent_check_request *check, struct lapse_error *error)
{
    struct agent_reported_connection reported = {.protocol.len = 0};
    if (check->program[0] != '\0') {
        char *name = check->program_connection;
        lapse_result result = parse_text(value, "connection", name, sizeof check->program_connection, error);
        if (lapse_is_ok(result))
            result = printable_validate(slice_str(name), LIMIT_PROGRAM_CONNECTION_NAME, "connection", error);
        return result;
    }
    if (value != NULL)
        agent_connection_split(slice_str(value), &reported);
    if (value == NULL || !agent_connection_parse(&reported, &check->connection))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "connection must be \"ADDRESS PORT ADDRESS PORT PROTOCOL\", with the client's address first "
                          "and the server's second");
    return lapse_ok();
}

static lapse_result parse_token(const char *value, struct agent_check_request *check, struct lapse_error *error)
{
    if (value == NULL || !token_hash(slice_str(value), check->token_sha256))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "token must be " TOKEN_PREFIX " followed by 43 characters");
    check->has_token = true;
    return lapse_ok();
}

static lapse_result parse_member(const char *key, const char *value, struct agent_check_request *check,
                                 struct lapse_error *error)
{
    if (strcmp(key, "subject") == 0)
        return parse_text(value, key, check->subject, sizeof check->subject, error);
    if (strcmp(key, "resource") == 0)
        return parse_text(value, key, check->resource, sizeof check->resource, error);
    if (strcmp(key, "action") == 0)
        return parse_text(value, key, check->action, sizeof check->action, error);
    if (strcmp(key, "spiffe_id") == 0)
        return parse_text(value, key, check->spiffe_id, sizeof check->spiffe_id, error);
    if (strcmp(key, "address") == 0)
        return parse_address(value, check, error);
    if (strcmp(key, "certificate_sha256") == 0)
        return parse_hash(value, key, check->certificate_sha256, &check->has_certificate, error);
    if (strcmp(key, "certificate") == 0)
        return parse_certificate(value, check, error);
    if (strcmp(key, "key_sha256") == 0)
        return parse_hash(value, key, check->key_sha256, &check->has_key, error);
    if (strcmp(key, "token") == 0)
        return parse_token(value, check, error);
    if (strcmp(key, "program") == 0)
        return lapse_ok(); /* The caller has already parsed this member. */
    if (strcmp(key, "connection") == 0)
        return parse_connection(value, check, error);
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "unknown field \"%.40s\"; accepted: subject, resource, action, certificate, spiffe_id, "
                      "certificate_sha256, key_sha256, address, token, revision, program, connection",
                      key);
}

/* Derives and validates the members that depend on others. */
static lapse_result complete_check(struct agent_check_request *check, bool has_pem, struct lapse_error *error)
{
    if (check->subject[0] == '\0' && has_pem)
        memcpy(check->subject, check->spiffe_id, sizeof check->spiffe_id);
    if ((check->program[0] == '\0') != (check->program_connection[0] == '\0'))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "a request with \"program\" also requires \"connection\", the program's name for the connection");
    return lapse_ok();
}

lapse_result http_check_from_json(json_t *object, struct agent_check_request *check, struct lapse_error *error)
{
    const char *key;
    json_t *value = json_object_get(object, "program");
    struct agent_check_request taken = {.revision = 0};
    /* Parse "program" first, because it determines the format of "connection". */
    lapse_result result = value == NULL ? lapse_ok() : parse_program(json_string_value(value), &taken, error);
    json_object_foreach (object, key, value)
        if (lapse_is_ok(result))
            result = strcmp(key, "revision") == 0 ? parse_revision(value, &taken, error)
                                                  : parse_member(key, json_string_value(value), &taken, error);
    if (lapse_is_ok(result))
        result = complete_check(&taken, json_object_get(object, "certificate") != NULL, error);
    if (lapse_is_ok(result))
        *check = taken;
    return result;
}

/* Like http_check_from_json, for a plain object (plain_json.h). Returns false if jansson must parse the body, which
 * includes every invalid request. */
static bool parse_plain_check(struct slice json, struct agent_check_request *check)
{
    struct plain_json object;
    struct agent_check_request taken = {.revision = 0};
    if (!plain_json_parse(json, &object))
        return false;
    const struct plain_member *program = plain_json_get(&object, "program");
    if (program != NULL && (program->is_array || !lapse_is_ok(parse_program(program->value, &taken, NULL))))
        return false;
    for (const struct plain_member *member = object.members; member < object.members + object.n_members; member++)
        if (member->is_array || !lapse_is_ok(parse_member(member->key, member->value, &taken, NULL)))
            return false;
    if (!lapse_is_ok(complete_check(&taken, plain_json_get(&object, "certificate") != NULL, NULL)))
        return false;
    *check = taken;
    return true;
}

lapse_result http_check_parse(struct slice json, struct agent_check_request *check, struct lapse_error *error)
{
    json_error_t where;
    lapse_result result;
    if (parse_plain_check(json, check))
        return lapse_ok();
    json_t *object = json_loadb((const char *)json.data, json.len, JSON_REJECT_DUPLICATES, &where);
    if (json_is_object(object))
        result = http_check_from_json(object, check, error);
    else
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the body is not a JSON object%s%.160s",
                            object == NULL ? ": " : "", object == NULL ? where.text : "");
    json_decref(object);
    return result;
}

/* --- AuthZEN: converts requests and responses of proto/api/authzen.h ---------------------------------------------- */

lapse_result evaluation_parse(struct slice json, struct agent_check_request *check, struct lapse_error *error)
{
    struct authzen_request evaluation;
    lapse_result result = authzen_parse(json, &evaluation, error);
    if (!lapse_is_ok(result))
        return result;
    *check =
        (struct agent_check_request){.has_certificate = evaluation.has_certificate, .has_token = evaluation.has_token};
    memcpy(check->subject, evaluation.subject, sizeof check->subject);
    memcpy(check->resource, evaluation.resource, sizeof check->resource);
    memcpy(check->action, evaluation.action, sizeof check->action);
    memcpy(check->spiffe_id, evaluation.spiffe_id, sizeof check->spiffe_id);
    memcpy(check->address, evaluation.address, sizeof check->address);
    memcpy(check->certificate_sha256, evaluation.certificate_sha256, sizeof check->certificate_sha256);
    memcpy(check->token_sha256, evaluation.token_sha256, sizeof check->token_sha256);
    return result;
}

enum MHD_Result http_respond_evaluation(struct MHD_Connection *connection, const struct agent_response *response)
{
    const struct authzen_response reported = {.decision = response->permit,
                                              .reason = response->reason,
                                              .detail = response->detail,
                                              .grant = response->decision.grant,
                                              .subject = response->permit ? response->decision.subject : NULL,
                                              .revision = response->decision.revision,
                                              .valid_for_ms = response->decision.valid_for_ms};
    char *body = authzen_render(&reported);
    enum MHD_Result sent = http_respond_evaluated(connection, body);
    free(body);
    return sent;
}
