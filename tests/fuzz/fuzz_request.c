/* Fuzzes the rule that every command that a node accepts can be decoded, applied, and restored from a snapshot.
 *
 * Random bytes rarely pass validation, so the input is not a request. Its hash seeds the edits of valid
 * requests: those of tests/support/request_examples.py, a token's claims, and SCIM bodies. Each edited request passes
 * through the real handler of its port, and all commands of one input are applied to one store.
 *
 * This file takes the place of the threads between a handler and the store. It defines the functions with which the
 * login port and the SCIM port call the core and the issuer, so the linker omits the node's own definitions. */
#include <openssl/x509.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "node/api/services.h"
#include "node/core/loop.h"
#include "node/edge/edge_internal.h"
#include "node/identity/login_port/login_port_internal.h"
#include "node/identity/scim_port/scim_port_internal.h"
#include "proto/api/claims.h"
#include "proto/api/encode.h"
#include "proto/api/json.h"
#include "proto/command/levels.h"
#include "tests/sim/prng.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define NOW_MS 1767225600000LL
#define OPERATOR "user:operator"

struct example {
    const char *path, *caller, *json;
};

static const struct example examples[] = {
#include "tests/fuzz/request_examples.inc"
};

static struct core core; /* The handlers read only its clock and its local domains. */
static struct store *store;
static struct prng choices;
static bool is_editing;
static struct store_outcome outcome; /* The outcome of the latest command. */

/* --- Editing JSON ------------------------------------------------------------------------------------------------- */

/* Returns a number below `n`, or 0 if the input is empty. */
static size_t choose(size_t n)
{
    return is_editing ? (size_t)prng_below(&choices, n) : 0;
}

#define CHOOSE(array) ((array)[choose(ARRAY_LEN(array))])

static json_t *choose_number(void)
{
    static const uint64_t bounds[] = {
        1, 4, 1000, UINT32_MAX, NOW_MS, LIMIT_TIME_MS_MAX / 1000, LIMIT_TIME_MS_MAX, INT64_MAX};
    uint64_t number = CHOOSE(bounds);
    number += choose(3) - 1;
    return json_integer((json_int_t)(choose(4) == 0 ? -number : number));
}

/* Returns a string whose length is near a power of two, as most limits are. `valid` may be NULL. */
static json_t *choose_string(const char *valid)
{
    static const char *const starts[] = {"", "*", "user:", "group:", "spiffe://example.org/", "web/", "%", "\n"};
    static const char *const fillers[] = {"a", "a", "a", "0", " ", "/a", "\xC3\xA9"};
    static char string[2 * LIMIT_OBJECT_BYTES];
    char *end = stpcpy(string, valid != NULL && choose(2) == 0 ? valid : CHOOSE(starts));
    const char *filler = CHOOSE(fillers);
    size_t len = choose(32) == 1 ? LIMIT_OBJECT_BYTES - 2 * choose(256) : (size_t)1 << choose(11);
    len += choose(3) - 1;
    while (end < string + len)
        end = stpcpy(end, filler);
    return json_string(string);
}

static void edit_object(json_t *object, const struct schema_message *schema);

/* Returns a new value for a member. `field` is NULL without a schema, and `valid` is NULL if the member is absent. */
static json_t *choose_element(const json_t *valid, const struct schema_field *field)
{
    if (field != NULL ? field->message != NULL : json_is_object(valid)) {
        json_t *object = valid != NULL ? json_deep_copy(valid) : json_object();
        edit_object(object, field != NULL ? field->message : NULL);
        return object;
    }
    if (field != NULL ? field->type == SCHEMA_BOOL : json_is_boolean(valid))
        return json_boolean(!json_is_true(valid));
    if (field != NULL && field->enumeration != NULL)
        return json_integer((json_int_t)choose(field->enumeration->n_values));
    if (field != NULL ? schema_is_number(field) : json_is_number(valid))
        return choose_number();
    return choose_string(json_string_value(valid));
}

/* Removes or replaces one member at any depth. With a schema, the member may also be new. */
static void edit_object(json_t *object, const struct schema_message *schema)
{
    const size_t n = schema != NULL ? schema->n_fields : json_object_size(object);
    if (n == 0)
        return;
    const struct schema_field *field = schema != NULL ? &schema->fields[choose(n)] : NULL;
    void *member = json_object_iter(object);
    for (size_t i = field != NULL ? 0 : choose(n); i > 0; i--)
        member = json_object_iter_next(object, member);
    char name[64];
    CHECK(slice_to_cstr(field != NULL ? field->name : slice_str(json_object_iter_key(member)), name, sizeof name));

    const json_t *valid = json_object_get(object, name);
    if (choose(8) == 0) {
        json_object_del(object, name);
    } else if (field != NULL ? field->repeated : json_is_array(valid)) {
        json_t *list = json_array();
        for (size_t i = choose(8) == 1 ? choose(20) : 1; i > 0; i--)
            json_array_append_new(list, choose_element(json_array_get(valid, 0), field));
        json_object_set_new(object, name, list);
    } else {
        json_object_set_new(object, name, choose_element(valid, field));
    }
}

static void edit_request(json_t *request, const struct schema_message *schema)
{
    for (size_t i = choose(4); i > 0; i--)
        edit_object(request, schema);
}

static json_t *parse_json(const char *text)
{
    json_t *value = json_loads(text, 0, NULL);
    CHECK(value != NULL);
    return value;
}

/* --- The rule ----------------------------------------------------------------------------------------------------- */

static void apply_accepted(const struct buf *encoded)
{
    struct command command;
    CHECK(lapse_is_ok(command_decode(buf_slice(encoded), &command)));
    command.domains_revision = store_local_domains(store)->revision;
    if (store_would_change(store, &command, NOW_MS, &outcome))
        store_apply(store, &command, NOW_MS, NULL, NULL, &outcome);
}

static void check_snapshot(void)
{
    struct store *restored = NULL;
    struct lapse_error error;
    struct buf bytes;
    buf_init(&bytes, SIZE_MAX);
    struct store_view *view = store_freeze(store);
    for (bool is_done = false; !is_done;)
        CHECK(lapse_is_ok(store_view_read(view, LIMIT_SNAPSHOT_CHUNK, &bytes, &is_done)));
    store_view_free(view);
    struct store_restore *restore = store_restore_begin(NULL);
    if (!lapse_is_ok(store_restore_feed(restore, buf_slice(&bytes), &error)) ||
        !lapse_is_ok(store_restore_end(restore, &restored, &error)))
        check_failed(error.message, __FILE__, __LINE__);
    store_free(restored);
    buf_free(&bytes);
}

/* --- The client port ---------------------------------------------------------------------------------------------- */

static const struct unary_method *find_unary_method(const char *path)
{
    static const struct edge_service *const services[] = {&service_grants, &service_cluster, &service_points,
                                                          &service_governance};
    for (size_t i = 0; i < ARRAY_LEN(services); i++)
        for (size_t k = 0; k < services[i]->n_methods; k++)
            if (strcmp(services[i]->methods[k].path, path) == 0)
                return services[i]->methods[k].data;
    return NULL;
}

/* Calls a unary method, and releases `request`. */
static void call_method(const char *path, const char *caller, json_t *request)
{
    static struct edge edge = {.core = &core};
    const struct unary_method *method = find_unary_method(path);
    struct core_call *call = core_call_new(method->op, caller, 1000);
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    call->own = store_local_domains(store);
    call->certificate.until_s = 2 * NOW_MS / 1000;
    outcome = (struct store_outcome){0};
    if (lapse_is_ok(
            json_value_to_message(schema_find_method(slice_str(path))->request, request, &bytes, &outcome.error))) {
        const lapse_result result = unary_decode_request(
            &(struct unary_request){method, &edge, buf_slice(&bytes), caller}, call, &outcome.error);
        CHECK(result.code == outcome.error.code); /* The node responds with the error, so it must be set. */
        if (lapse_is_ok(result) && call->write.command.len > 0)
            apply_accepted(&call->write.command);
    }
    buf_free(&bytes);
    core_call_free(call);
    json_decref(request);
}

static json_t *create_grant(bool is_active, int max_uses)
{
    char id[GRANT_ID_TEXT_SIZE];
    call_method("/lapse.v1.Grants/Request", "user:dev1",
                json_pack("{s:s, s:[s], s:s, s:i, s:i}", "resource", "web/a", "actions", "read", "justification", "x",
                          "duration_ms", 60000, "max_uses", max_uses));
    grant_id_format(outcome.grant, id);
    if (is_active)
        call_method("/lapse.v1.Grants/Approve", "user:oncall", json_pack("{s:s}", "grant_id", id));
    return json_string(id);
}

static json_t *resolve_placeholder(const char *name)
{
    if (strcmp(name, "$now") == 0 || strcmp(name, "$number") == 0)
        return json_integer(NOW_MS);
    if (strcmp(name, "$revision") == 0)
        return json_integer((json_int_t)store_revision(store));
    if (strcmp(name, "$point") == 0)
        return json_string("point");
    if (strcmp(name, "$id") == 0)
        return json_string("AQEBAQEBAQEBAQEBAQEBAQ==");
    if (strcmp(name, "$hash") == 0)
        return json_string("AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=");
    return create_grant(strcmp(name, "$pending") != 0, strcmp(name, "$counted") == 0 ? 9 : 0);
}

static void fill_placeholders(json_t *object)
{
    const char *name;
    json_t *value;
    json_object_foreach (object, name, value) {
        if (json_is_string(value) && json_string_value(value)[0] == '$')
            json_object_set_new(object, name, resolve_placeholder(json_string_value(value)));
        else
            fill_placeholders(value);
    }
}

static void fuzz_method(const struct example *example)
{
    if (find_unary_method(example->path) == NULL)
        return;
    json_t *request = parse_json(example->json);
    fill_placeholders(request);
    edit_request(request, schema_find_message(slice_str(schema_find_method(slice_str(example->path))->request)));
    call_method(example->path, example->caller, request);
}

/* --- The login port ----------------------------------------------------------------------------------------------- */

lapse_result login_call_core(struct login_exchange *exchange, struct core_call *call, login_step next)
{
    core_call_free(exchange->call);
    exchange->call = call;
    if (call->op == CORE_LOG_IN) {
        struct command command;
        struct login login;
        /* The core asserts this before the store validates the command. */
        CHECK(lapse_is_ok(command_decode(buf_slice(&call->write.command), &command)) &&
              lapse_is_ok(login_decode(command.log_in.login, false, &login, NULL)));
        apply_accepted(&call->write.command);
        exchange->error = outcome.error;
        return lapse_failed(outcome.error.code);
    }
    struct wire_writer writer = wire_writer(&call->response);
    wire_put_bytes(&writer, API_FIELD_LIST_ISSUERS_RESPONSE_ISSUERS,
                   store_object(store, OBJECT_ISSUER, call->state.objects.prefix)->value);
    return next(exchange);
}

/* Responds as if the issuer had signed the edited claims. */
lapse_result login_call_issuer(struct login_exchange *exchange, login_step next)
{
    struct oidc_request *request = &exchange->oidc_request;
    json_t *token = json_pack("{s:s, s:s, s:[s], s:s, s:s, s:I, s:I}", "sub", "job", "name", "dev7", "groups", "dba",
                              "acr", "pwd", "ref", "main", "auth_time", NOW_MS / 1000, "exp", NOW_MS / 1000 + 300);
    edit_request(token, NULL);
    const struct claims claims = claims_of_json(token);
    const json_int_t expiry_s = json_integer_value(json_object_get(token, "exp"));
    request->now_ms = NOW_MS;
    /* token_verify() accepts only this range. */
    request->token_until_ms = 1000 * min_i64(max_i64(expiry_s, NOW_MS / 1000), LIMIT_TIME_MS_MAX / 1000);
    const lapse_result result =
        issuer_identify(exchange->issuer, slice_str("example.org"), &claims, &request->identity, &request->error);
    CHECK(result.code == request->error.code);
    json_decref(token);
    return next(exchange);
}

static void create_certificate_request(lapse_v1_LogInRequest *message)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    X509_REQ *request = X509_REQ_new();
    CHECK(X509_REQ_set_pubkey(request, key) == 1 && X509_REQ_sign(request, key, EVP_sha256()) > 0);
    message->request.size = (pb_size_t)i2d_X509_REQ(request, &(uint8_t *){message->request.bytes});
    X509_REQ_free(request);
    EVP_PKEY_free(key);
}

/* Returns true if the login was stored. */
static bool fuzz_login(lapse_v1_LogInRequest *message)
{
    static struct login_port port = {.core = &core};
    struct login_exchange exchange = {.port = &port, .method = login_methods, .request = message};
    while (exchange.method->fields != lapse_v1_LogInRequest_fields)
        exchange.method++;
    if (message->request.size == 0)
        create_certificate_request(message);
    const lapse_result result = exchange.method->begin(&exchange);
    CHECK(result.code == exchange.error.code);
    core_call_free(exchange.call);
    issuer_free(exchange.issuer);
    return lapse_is_ok(result);
}

/* --- The SCIM port ------------------------------------------------------------------------------------------------ */

bool scim_read_store(struct scim_exchange *exchange, scim_read_store_cb read_store, void *arg)
{
    struct scim_client client;
    const struct object *object = store_object(store, OBJECT_SCIM_CLIENT, slice_str(exchange->client_name));
    CHECK(lapse_is_ok(scim_client_decode(object->value, true, &client, NULL)));
    read_store(store, &client, arg);
    return true;
}

/* Omits the port's call of command_accept(), so the handlers themselves must produce commands that decode. */
bool scim_commit(struct scim_exchange *exchange, const struct command *command)
{
    struct buf encoded;
    buf_init(&encoded, LIMIT_COMMAND_BYTES);
    CHECK(lapse_is_ok(command_encode(command, &encoded)));
    apply_accepted(&encoded);
    buf_free(&encoded);
    return outcome.error.code == LAPSE_OK || scim_fail(&exchange->error, 400, NULL, "%s", outcome.error.message);
}

/* Edits, sends and releases `body`. Returns true on success. A POST writes the new resource's ID to `id`. */
static bool send_scim(const char *method, enum scim_type type, char id[SCIM_ID_LEN + 1], json_t *body)
{
    struct scim_exchange exchange = {.client_name = "directory", .method = method, .type = type, .id = id};
    buf_init(&exchange.body, SIZE_MAX);
    edit_request(body, NULL);
    CHECK(lapse_is_ok(json_of_value(body, &exchange.body)));
    json_t *response = scim_write(&exchange);
    const bool has_succeeded = response != NULL;
    CHECK(has_succeeded || exchange.error.status >= 400);
    if (exchange.status == 201)
        CHECK(slice_to_cstr(slice_str(json_string_value(json_object_get(response, "id"))), id, SCIM_ID_LEN + 1));
    json_decref(response);
    buf_free(&exchange.body);
    return has_succeeded;
}

static json_t *build_user(bool is_active)
{
    return json_pack("{s:s, s:s, s:b, s:[{s:s}]}", "userName", "dev7", "externalId", "job", "active", is_active,
                     "emails", "value", "dev7@example.org");
}

/* Returns true if all requests succeeded. */
static bool fuzz_scim(void)
{
    char user[SCIM_ID_LEN + 1] = "", group[SCIM_ID_LEN + 1] = "";
    bool ok = send_scim("POST", SCIM_USERS, user, build_user(true));
    ok &= send_scim("POST", SCIM_GROUPS, group,
                    json_pack("{s:s, s:[{s:s}]}", "displayName", "dba", "members", "value", user));
    ok &= send_scim(
        "PATCH", SCIM_GROUPS, group,
        json_pack("{s:[{s:s, s:s, s:s}]}", "Operations", "op", "replace", "path", "displayName", "value", "sre"));
    ok &= send_scim("PUT", SCIM_USERS, user, build_user(false));
    return send_scim("DELETE", SCIM_GROUPS, group, json_object()) && ok;
}

/* --- One input ---------------------------------------------------------------------------------------------------- */

static void require_call(const char *path, json_t *request)
{
    call_method(path, OPERATOR, request);
    CHECK(outcome.error.code == LAPSE_OK);
}

static void create_store(void)
{
    static const char *const roles[][2] = {{"user:dev1", "requester"},
                                           {"user:auditor", "prober"},
                                           {"user:oncall", "approver"},
                                           {"user:proxy1", "enforcer"}};
    const struct command init = {.type = COMMAND_INIT,
                                 .init = {.cluster = slice_str("fuzz"),
                                          .epoch = 1,
                                          .feature_level = level_newest(),
                                          .first_operator = slice_str(OPERATOR)}};
    store = store_new(NULL);
    store_apply(store, &init, NOW_MS, NULL, NULL, &outcome);
    for (size_t i = 0; i < ARRAY_LEN(roles); i++)
        require_call("/lapse.v1.Cluster/SetRoles",
                     json_pack("{s:{s:s, s:[s]}}", "binding", "member", roles[i][0], "roles", roles[i][1]));
    require_call("/lapse.v1.Logins/PutIssuer",
                 parse_json("{\"issuer\": {\"name\": \"corp\", \"url\": \"https://a\", \"client_id\": \"lapse\", "
                            "\"person\": {\"name\": \"name\", \"groups\": \"groups\"}}}"));
    require_call(
        "/lapse.v1.Logins/PutIssuer",
        parse_json("{\"issuer\": {\"name\": \"ci\", \"url\": \"https://b\", \"client_id\": \"lapse\", "
                   "\"workloads\": [{\"name\": \"a\", \"when\": [{\"claim\": \"sub\", \"pattern\": \"job.*\"}], "
                   "\"identity\": \"ci/{sub}\", \"keep\": [\"ref\"], \"responsible\": \"user:{name}\"}]}}"));
    require_call("/lapse.v1.Scim/PutClient",
                 json_pack("{s:{s:s, s:s, s:s}}", "scim_client", "name", "directory", "issuer", "corp", "token_sha256",
                           "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI="));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static lapse_v1_LogInRequest person = {.issuer = "corp", .code = "x"}, workload = {.issuer = "ci", .token = "x"};
    uint8_t hash[SHA256_BYTES];
    sha256_of(&(struct slice){data, size}, 1, hash);
    memcpy(&choices, hash, sizeof choices);
    is_editing = size > 0;
    if (core.context.clock == NULL)
        core.context.clock = node_clock_new();
    node_clock_publish(core.context.clock, clock_boot_ms());
    create_store();
    /* An empty input edits nothing, which proves that the unedited requests reach the store. */
    CHECK(fuzz_login(&person) || is_editing);
    CHECK(fuzz_login(&workload) || is_editing);
    CHECK(fuzz_scim() || is_editing);
    for (size_t i = 0; i < ARRAY_LEN(examples); i++)
        fuzz_method(&examples[i]);
    check_snapshot();
    store_free(store);
    return 0;
}
