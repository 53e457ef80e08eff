/*   Get --> check the subject and the binding --> FindPoints --> build the strings --> SetToken --> respond
 *
 * A login can set a grant's token only once, so SetToken comes after every other step that can fail. */
#include "client/integrations/console/connect.h"

#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/integrations/console/browser_address.h"
#include "client/integrations/console/connection_strings.h"
#include "client/integrations/console/internal.h"
#include "client/lib/api.h"
#include "net/tls/certificate_file.h"
#include "proto/grant/grant.h"

#define REQUEST_AGAIN "request access again from this machine, and select \"Bind to my IP address\""

struct connect {
    struct console_exchange *exchange;
    uint32_t timeout_ms;
    char user[LIMIT_PRINCIPAL + 1]; /* The logged-in user. */
    struct browser_address address;
    struct lapse_error address_error; /* Why `address` is unknown; its code is LAPSE_OK if it is known. */
    json_t *request, *response;
    const char *grant_id, *resource, *action; /* Strings of `request`. The last two are NULL if they were omitted. */
    int wants_password;
    char database[LIMIT_RESOURCE + 1], role[LIMIT_ACTION + 1];
    char token[LAPSE_TOKEN_SIZE];
};

static void connect_free(void *work)
{
    struct connect *connect = work;
    json_decref(connect->request);
    json_decref(connect->response);
    OPENSSL_cleanse(connect, sizeof *connect);
    free(connect);
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

static void send_error(struct connect *connect, struct lapse_error error)
{
    user_client_explain_error(connect->exchange->user, &error);
    exchange_fail(connect->exchange, error.code, error.message);
    exchange_resume(connect->exchange);
}

static void send_response(struct connect *connect)
{
    exchange_respond_json(connect->exchange, connect->response);
    exchange_resume(connect->exchange);
}

/* --- The password ------------------------------------------------------------------------------------------------- */

static void on_token_set(void *arg, const struct lapse_mutation *done, const struct lapse_error *failed)
{
    struct connect *connect = arg;
    if (failed->code != LAPSE_OK) {
        send_error(connect, *failed);
        return;
    }
    const int64_t expires_ms = token_deadline_ms(done->grant.deadline_ms, done->grant.token_until_ms);
    CHECK(json_object_set_new(connect->response, "password", json_string(connect->token)) == 0);
    CHECK(json_object_set_new(connect->response, "expires_ms", json_integer(expires_ms)) == 0);
    send_response(connect);
}

static lapse_result set_token(struct connect *connect, struct lapse_error *error)
{
    uint8_t sha256[32];
    lapse_token_generate(connect->token);
    CHECK(lapse_is_ok(lapse_token_hash(connect->token, sha256, NULL)));
    const struct lapse_set_token_args args = {.grant_id = connect->grant_id, .token_sha256 = {sha256, sizeof sha256}};
    return lapse_set_token_async(connect->exchange->user->client, &args, connect->timeout_ms, on_token_set, connect,
                                 NULL, error);
}

/* --- The connection settings -------------------------------------------------------------------------------------- */

/* Returns a new string with the CAs that can issue server certificates, or NULL if there are none. */
static json_t *select_server_cas(const struct certificate_file *pem)
{
    char *text;
    BIO *out = certificate_file_select_server_cas(pem);
    const long len = BIO_get_mem_data(out, &text);
    json_t *selected = len > 0 ? json_stringn(text, (size_t)len) : NULL;
    BIO_free(out);
    return selected;
}

static lapse_result build_response(struct connect *connect, const struct lapse_points_found *found,
                                   struct lapse_error *error)
{
    struct certificate_file pem;
    connect->response = connection_strings_build(found, connect->database, connect->role);
    if (connect->response == NULL)
        return lapse_fail(error, LAPSE_NOT_FOUND,
                          "no database proxy with a valid address serves %s; check the name, or ask an operator to set "
                          "`address` in the proxy's configuration",
                          connect->database);
    lapse_result result =
        certificate_file_read(connect->exchange->user->credentials.ca_file, CERTIFICATE_FILE_CAS, &pem, error);
    if (lapse_is_ok(result) && json_object_set_new(connect->response, "ca_certificate", select_server_cas(&pem)) != 0)
        result = lapse_fail(error, LAPSE_INTERNAL, "the cluster has no CA certificate for servers; inform an operator");
    certificate_file_free(&pem);
    return result;
}

static void on_points_found(void *arg, const struct lapse_points_found *found, const struct lapse_error *failed)
{
    struct connect *connect = arg;
    struct lapse_error error = *failed;
    if (error.code != LAPSE_OK || !lapse_is_ok(build_response(connect, found, &error)))
        send_error(connect, error);
    else if (!connect->wants_password)
        send_response(connect);
    else if (!lapse_is_ok(set_token(connect, &error)))
        send_error(connect, error);
}

/* --- The grant ---------------------------------------------------------------------------------------------------- */

static lapse_result check_networks(const struct connect *connect, const struct lapse_binding *binding,
                                   struct lapse_error *error)
{
    struct network network;
    if (connect->address_error.code != LAPSE_OK)
        return lapse_fail(error, connect->address_error.code, "%s", connect->address_error.message);
    for (size_t i = 0; i < binding->n_networks; i++)
        if (network_parse(slice_str(binding->networks[i]), &network) &&
            network_contains(&network, &connect->address.network))
            return lapse_ok();
    return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                      "the grant is bound to a network that does not contain your address, %s; " REQUEST_AGAIN,
                      connect->address.cidr);
}

/* Checks that this user may have a password for the grant, and could use it. The cluster would also let a requester
 * set the token of another subject, or of a grant whose binding a password cannot meet. */
static lapse_result check_grant(const struct connect *connect, const struct lapse_grant *grant,
                                struct lapse_error *error)
{
    const struct lapse_binding *binding = &grant->binding;
    if (strcmp(grant->subject, connect->user) != 0)
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          "only the grant's subject can connect with it; request a grant for yourself");
    if (binding->spiffe_id[0] != '\0' || binding->certificate_sha256.len > 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "a password cannot be used, because the grant is bound to a certificate and requires its "
                          "private key; use `lapse connect` on a machine that has the key");
    if (grant->token_rule == TOKEN_RULE_FORBIDDEN)
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "the policy forbids passwords for this grant and requires a private key; use `lapse connect`");
    if (binding->n_networks > 0)
        return check_networks(connect, binding, error);
    if (grant->token_rule == TOKEN_RULE_BOUND)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "the policy allows a password only for a grant that is bound to an address; " REQUEST_AGAIN);
    return lapse_ok();
}

/* Selects the database and the role. FindPoints checks that the grant covers the database. */
static lapse_result select_target(struct connect *connect, const struct lapse_grant *grant, struct lapse_error *error)
{
    const char *resource = connect->resource != NULL ? connect->resource : grant->resource;
    lapse_result result = resource_validate(slice_str(resource), false, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(connect->database, sizeof connect->database, "%s", resource);
    for (size_t i = 0; i < grant->n_actions; i++)
        if (connect->action == NULL || strcmp(connect->action, grant->actions[i]) == 0) {
            (void)snprintf(connect->role, sizeof connect->role, "%s", grant->actions[i]);
            return lapse_ok();
        }
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "the grant does not include this action; select one of its actions");
}

static void on_grant(void *arg, const struct lapse_grant_view *view, const struct lapse_error *failed)
{
    struct connect *connect = arg;
    struct lapse_error error = *failed;
    const struct lapse_find_points_args args = {.grant_id = connect->grant_id, .resource = connect->database};
    if (error.code != LAPSE_OK || !lapse_is_ok(check_grant(connect, &view->grant, &error)) ||
        !lapse_is_ok(select_target(connect, &view->grant, &error)) ||
        !lapse_is_ok(lapse_find_points_async(connect->exchange->user->client, &args, connect->timeout_ms,
                                             on_points_found, connect, NULL, &error)))
        send_error(connect, error);
}

/* --- The request -------------------------------------------------------------------------------------------------- */

static lapse_result parse_request(struct connect *connect, struct lapse_error *error)
{
    const struct buf *body = &connect->exchange->body;
    json_error_t cause;
    connect->request = json_loadb((const char *)body->data, body->len, JSON_REJECT_DUPLICATES, &cause);
    if (connect->request == NULL ||
        json_unpack_ex(connect->request, &cause, JSON_STRICT, "{s:s, s?s, s?s, s?b}", "grant_id", &connect->grant_id,
                       "resource", &connect->resource, "action", &connect->action, "create_password",
                       &connect->wants_password) != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid request: %.200s", cause.text);
    return lapse_ok();
}

void connect_serve(struct console_exchange *exchange)
{
    const struct console *console = exchange->console;
    struct lapse_error error;
    if (console->sso == NULL) {
        exchange_fail(exchange, LAPSE_UNIMPLEMENTED, "only a shared console creates passwords; use `lapse connect`");
        return;
    }
    struct connect *connect = exchange->work = mem_calloc(1, sizeof *connect);
    exchange->free_work = connect_free;
    connect->exchange = exchange;
    connect->timeout_ms = console->options->timeout_ms;
    (void)snprintf(connect->user, sizeof connect->user, "%s", sso_subject(console->sso, exchange));
    if (!lapse_is_ok(browser_address_read(exchange, &connect->address, &error)))
        connect->address_error = error;
    exchange_wait(exchange);
    const lapse_result parsed = parse_request(connect, &error);
    if (lapse_is_ok(parsed) && connect->wants_password)
        sso_record_password_request(console->sso, exchange);
    if (!lapse_is_ok(parsed) ||
        !lapse_is_ok(lapse_get_async(exchange->user->client, &(struct lapse_get_args){.grant_id = connect->grant_id},
                                     connect->timeout_ms, on_grant, connect, NULL, &error)))
        send_error(connect, error);
}
