/* Handles one login: sends the client's credential to the provider, and obtains the client's identity. */
#include <openssl/crypto.h>
#include <stdlib.h>

#include "base/base64.h"
#include "base/check.h"
#include "base/clock.h"
#include "node/identity/login/limits.h"
#include "node/identity/login/provider.h"
#include "proto/api/claims.h"
#include "proto/grant/identifiers.h"

/* URL encoding may turn each byte of a credential into three. */
#define FORM_BYTES_MAX (4u * LIMIT_IDENTITY_TOKEN)
#define DEVICE_INTERVAL_S 5 /* RFC 8628, 3.2 */

/* --- Forms -------------------------------------------------------------------------------------------------------- */

static void add_form_field(struct turn *turn, struct buf *form, const char *name, struct slice value)
{
    if (value.len == 0 || value.len > LIMIT_IDENTITY_TOKEN)
        return;
    char *escaped = curl_easy_escape(turn->client->curl, (const char *)value.data, (int)value.len);
    CHECK(escaped != NULL);
    CHECK(lapse_is_ok(buf_printf(form, "%s%s=%s", form->len > 0 ? "&" : "", name, escaped)));
    OPENSSL_cleanse(escaped, strlen(escaped));
    curl_free(escaped);
}

static bool is_listed(const json_t *list, const char *text)
{
    for (size_t i = 0; i < json_array_size(list); i++)
        if (json_is_string(json_array_get(list, i)) && strcmp(json_string_value(json_array_get(list, i)), text) == 0)
            return true;
    return false;
}

/* The id and the secret are escaped before they are joined (RFC 6749, 2.3.1). */
static struct curl_slist *basic_authorization(struct turn *turn)
{
    struct buf text, header;
    CURL *curl = turn->client->curl;
    struct slice id = turn->ask->issuer->client_id;
    char *user = curl_easy_escape(curl, (const char *)id.data, (int)id.len);
    char *secret = curl_easy_escape(curl, turn->provider->options->client_secret, 0);
    CHECK(user != NULL && secret != NULL);
    buf_init(&text, FORM_BYTES_MAX);
    buf_init(&header, FORM_BYTES_MAX);
    CHECK(lapse_is_ok(buf_printf(&text, "%s:%s", user, secret)));
    CHECK(lapse_is_ok(buf_printf(&header, "Authorization: Basic ")) &&
          lapse_is_ok(base64_append(&header, buf_slice(&text))));
    struct curl_slist *headers = curl_slist_append(NULL, (const char *)header.data);
    OPENSSL_cleanse(secret, strlen(secret));
    curl_free(user);
    curl_free(secret);
    buf_wipe(&text);
    buf_wipe(&header);
    CHECK(headers != NULL);
    return headers;
}

/* Adds the client's authentication to the form, or returns it as a header, which the caller frees. */
static struct curl_slist *add_client_authentication(struct turn *turn, struct buf *form)
{
    const json_t *methods = json_object_get(turn->metadata, "token_endpoint_auth_methods_supported");
    const char *secret = turn->provider->options->client_secret;
    bool in_form = is_listed(methods, "client_secret_post") && !is_listed(methods, "client_secret_basic");
    if (secret[0] != '\0' && !in_form)
        return basic_authorization(turn);
    add_form_field(turn, form, "client_id", turn->ask->issuer->client_id);
    add_form_field(turn, form, "client_secret", slice_str(secret));
    return NULL;
}

/* --- Refusals (RFC 6749, 5.2, and RFC 8628, 3.5) ------------------------------------------------------------------ */

static lapse_result report_refusal(struct turn *turn, const json_t *answer, long status)
{
    static const char *const persons[] = {"invalid_grant",  "access_denied",        "expired_token",
                                          "login_required", "interaction_required", "consent_required"};
    const char *error_code = json_string_value(json_object_get(answer, "error"));
    const char *more = json_string_value(json_object_get(answer, "error_description"));
    bool of_client = error_code != NULL &&
                     (strcmp(error_code, "invalid_client") == 0 || strcmp(error_code, "unauthorized_client") == 0);
    /* Some providers reject a removed person without an error code, or with a nonstandard one. Status 401 normally
     * refers to the client secret (RFC 6749, 5.2), so it counts as a rejection of the person only with an error code
     * that is not about the client. */
    bool is_rejected =
        error_code == NULL ? status == 400 || status == 403 : (status == 401 || status == 403) && !of_client;
    if (is_rejected && turn->ask->op == OIDC_REFRESH)
        return TURN_FAIL(turn, OIDC_REFUSED, LAPSE_UNAUTHENTICATED,
                         "issuer %.*s refused to renew this login; log in again", ISSUER_NAME(turn));
    if (error_code == NULL || !lapse_is_ok(printable_validate(slice_str(error_code), LIMIT_CLAIM, "error", NULL)))
        return TURN_FAIL(turn, OIDC_SILENT, LAPSE_UNAVAILABLE, "issuer %.*s returned HTTP %ld; retry later",
                         ISSUER_NAME(turn), status);
    if (more == NULL || !lapse_is_ok(printable_validate(slice_str(more), LIMIT_REASON, "error", NULL)))
        more = error_code;
    if (strcmp(error_code, "authorization_pending") == 0)
        return TURN_FAIL(turn, OIDC_PENDING, LAPSE_UNAVAILABLE, "the device code has not been entered yet");
    if (strcmp(error_code, "slow_down") == 0)
        return TURN_FAIL(turn, OIDC_PENDING, LAPSE_RESOURCE_EXHAUSTED,
                         "polling too frequently; increase the interval by 5 s");
    for (size_t i = 0; i < ARRAY_LEN(persons); i++)
        is_rejected = is_rejected || strcmp(error_code, persons[i]) == 0;
    if (is_rejected || (turn->ask->op == OIDC_TRY && !of_client))
        return TURN_FAIL(turn, OIDC_REFUSED, LAPSE_UNAUTHENTICATED,
                         "issuer %.*s rejected this login: %.160s; log in again", ISSUER_NAME(turn), more);
    return TURN_FAIL(turn, OIDC_SILENT, LAPSE_FAILED_PRECONDITION,
                     "issuer %.*s rejected this cluster as a client: %.128s; an operator must check client_id, the "
                     "redirect address and client-secret-file against the provider",
                     ISSUER_NAME(turn), more);
}

static lapse_result post_form(struct turn *turn, const char *endpoint, struct buf *form, json_t **answer)
{
    long status = 0;
    json_t *read = NULL;
    const char *url = provider_endpoint(turn, endpoint);
    if (url == NULL)
        return lapse_failed(turn->ask->error.code);
    struct curl_slist *headers = add_client_authentication(turn, form);
    lapse_result result = provider_fetch(turn, url, form, headers, &read, &status);
    curl_slist_free_all(headers);
    if (lapse_is_ok(result) && (status != 200 || !json_is_object(read))) {
        result = report_refusal(turn, read, status);
        json_decref(read);
    } else if (lapse_is_ok(result)) {
        *answer = read;
    }
    return result;
}

/* --- Identity ----------------------------------------------------------------------------------------------------- */

static bool is_missing(const struct claims *claims, struct slice name)
{
    struct claim claim;
    return name.len > 0 && !claims->value(claims->source, name, 0, &claim);
}

/* Many providers keep their identity tokens short, and return the remaining claims to the holder of the access
 * token. */
static lapse_result add_userinfo(struct turn *turn, const char *access_token, json_t *claims)
{
    static const char start[] = "Authorization: Bearer ";
    const char *url = provider_endpoint(turn, "userinfo_endpoint");
    const char *sub = json_string_value(json_object_get(claims, "sub"));
    json_t *info = NULL;
    long status = 0;
    if (url == NULL)
        return lapse_failed(turn->ask->error.code);
    char *header = mem_alloc(sizeof start + strlen(access_token));
    (void)sprintf(header, "%s%s", start, access_token);
    struct curl_slist *headers = curl_slist_append(NULL, header);
    lapse_result result = provider_fetch(turn, url, NULL, headers, &info, &status);
    OPENSSL_cleanse(header, strlen(header));
    free(header);
    curl_slist_free_all(headers);
    const char *userinfo_sub = json_string_value(json_object_get(info, "sub"));
    if (lapse_is_ok(result) && (status != 200 || userinfo_sub == NULL))
        result = TURN_FAIL(turn, OIDC_SILENT, LAPSE_UNAVAILABLE,
                           "issuer %.*s did not identify the user (userinfo: HTTP %ld)", ISSUER_NAME(turn), status);
    else if (lapse_is_ok(result) && (sub == NULL || strcmp(userinfo_sub, sub) != 0))
        result = TURN_FAIL(turn, OIDC_BAD, LAPSE_UNAUTHENTICATED,
                           "issuer %.*s returned userinfo for a different user; log in again", ISSUER_NAME(turn));
    else if (lapse_is_ok(result))
        CHECK(json_object_update_missing(claims, info) == 0);
    json_decref(info);
    return result;
}

/* Passes all groups on if they may exceed a login's limit, so that the core can select the relevant ones. */
static void take_all_groups(struct oidc_request *ask, const struct claims *claims)
{
    struct buf joined;
    if (ask->identity.n_groups < LIMIT_LOGIN_GROUPS)
        return;
    /* Allows for escaping, which triples a byte, and for the prefix "group:". */
    buf_init(&joined, 4 * LIMIT_OIDC_ANSWER);
    lapse_result result = issuer_groups(ask->issuer, claims, &joined);
    (void)lapse_is_ok(result); /* Use the groups that fit. */
    ask->groups = arena_copy(&ask->arena, buf_slice(&joined));
    buf_free(&joined);
}

static lapse_result identify_subject(struct turn *turn, const json_t *verified)
{
    struct oidc_request *ask = turn->ask;
    struct claims claims = claims_of_json(verified);
    struct slice name = ask->issuer->person.name;
    /* A missing claim may be a typo in the issuer's document, which must not log all users out. An invalid value
     * affects only this person, so it does terminate the login. */
    if (ask->op == OIDC_REFRESH && !is_missing(&claims, name))
        name = ask->issuer->person.id;
    if (ask->op == OIDC_REFRESH && is_missing(&claims, name))
        return TURN_FAIL(turn, OIDC_SILENT, LAPSE_FAILED_PRECONDITION,
                         "issuer %.*s did not return the claim %.*s, which identifies users; an operator must check "
                         "the issuer's document",
                         ISSUER_NAME(turn), (int)name.len, (const char *)name.data);
    lapse_result result =
        issuer_identify(ask->issuer, slice_str(turn->provider->trust_domain), &claims, &ask->identity, &ask->error);
    if (!lapse_is_ok(result)) {
        ask->fault = OIDC_BAD;
        return result;
    }
    if (ask->op == OIDC_REFRESH && !slice_equal(slice_str(ask->identity.sub), ask->sub))
        return TURN_FAIL(turn, OIDC_BAD, LAPSE_UNAUTHENTICATED,
                         "this refresh token belongs to another login; log in again");
    take_all_groups(ask, &claims);
    ask->token_until_ms = (int64_t)json_number_value(json_object_get(verified, "exp")) * 1000;
    return result;
}

static lapse_result verify_token(struct turn *turn, struct slice token, json_t **claims)
{
    struct oidc_request *ask = turn->ask;
    enum token_nonce nonce = ask->op == OIDC_TOKEN  ? NONCE_IGNORED
                             : ask->op == OIDC_CODE ? NONCE_REQUIRED
                                                    : NONCE_IF_PRESENT;
    lapse_result result = provider_verify(turn, token, nonce, claims);
    if (lapse_is_ok(result) && ask->op == OIDC_TOKEN)
        token_fingerprint(token, ask->token_fingerprint);
    return result;
}

/* Handles the token endpoint's response. A renewal may return no identity token (OpenID Connect Core, 12.2). */
static lapse_result take_tokens(struct turn *turn, const json_t *answer)
{
    struct oidc_request *ask = turn->ask;
    const struct person_rule *person = &ask->issuer->person;
    const char *token = json_string_value(json_object_get(answer, "id_token"));
    const char *access_token = json_string_value(json_object_get(answer, "access_token"));
    const char *refresh_token = json_string_value(json_object_get(answer, "refresh_token"));
    json_t *verified = NULL;
    lapse_result result = lapse_ok();
    bool has_userinfo = json_object_get(turn->metadata, "userinfo_endpoint") != NULL && access_token != NULL;
    if (refresh_token != NULL)
        ask->new_refresh_token = arena_copy(&ask->arena, slice_str(refresh_token));
    if (token != NULL)
        result = verify_token(turn, slice_str(token), &verified);
    else if (ask->op == OIDC_REFRESH && has_userinfo)
        verified = json_pack("{s:s%}", "sub", ask->sub.data, ask->sub.len);
    else
        result = TURN_FAIL(turn, OIDC_BAD, LAPSE_FAILED_PRECONDITION,
                           "issuer %.*s did not identify the user in an identity token or in userinfo; log in again, "
                           "and ask an operator to allow the openid scope at the provider",
                           ISSUER_NAME(turn));
    struct claims claims = claims_of_json(verified);
    if (lapse_is_ok(result) && has_userinfo &&
        (is_missing(&claims, person->name) || is_missing(&claims, person->groups) || is_missing(&claims, person->id)))
        result = add_userinfo(turn, access_token, verified);
    if (lapse_is_ok(result))
        result = identify_subject(turn, verified);
    json_decref(verified);
    return result;
}

static lapse_result exchange_grant(struct turn *turn)
{
    static const char *const grants[] = {[OIDC_CODE] = "authorization_code",
                                         [OIDC_DEVICE] = "urn:ietf:params:oauth:grant-type:device_code",
                                         [OIDC_REFRESH] = "refresh_token"};
    const struct oidc_request *ask = turn->ask;
    struct buf form;
    json_t *answer = NULL;
    buf_init(&form, FORM_BYTES_MAX);
    add_form_field(turn, &form, "grant_type", slice_str(grants[ask->op]));
    add_form_field(turn, &form, "code", ask->code);
    add_form_field(turn, &form, "code_verifier", ask->code_verifier);
    add_form_field(turn, &form, "redirect_uri", ask->redirect_uri);
    add_form_field(turn, &form, "device_code", ask->device_code);
    add_form_field(turn, &form, "refresh_token", ask->refresh_token);
    lapse_result result = post_form(turn, "token_endpoint", &form, &answer);
    if (lapse_is_ok(result))
        result = take_tokens(turn, answer);
    json_decref(answer);
    buf_wipe(&form);
    return result;
}

static lapse_result identify_workload(struct turn *turn)
{
    json_t *verified = NULL;
    lapse_result result = verify_token(turn, turn->ask->token, &verified);
    if (lapse_is_ok(result))
        result = identify_subject(turn, verified);
    json_decref(verified);
    return result;
}

/* --- Preparing a login -------------------------------------------------------------------------------------------- */

static struct slice copy_text(struct turn *turn, const json_t *from, const char *member)
{
    return arena_copy(&turn->ask->arena, slice_str(json_string_value(json_object_get(from, member))));
}

static lapse_result describe_provider(struct turn *turn)
{
    const char *url = provider_endpoint(turn, "authorization_endpoint");
    if (url == NULL)
        return lapse_failed(turn->ask->error.code);
    turn->ask->authorization_endpoint = arena_copy(&turn->ask->arena, slice_str(url));
    turn->ask->has_device = json_object_get(turn->metadata, "device_authorization_endpoint") != NULL;
    return lapse_ok();
}

static uint32_t read_ms(const json_t *answer, const char *member, int64_t otherwise_s)
{
    int64_t seconds = json_integer_value(json_object_get(answer, member));
    return (uint32_t)(seconds > 0 && seconds <= 86400 ? seconds : otherwise_s) * 1000;
}

static lapse_result begin_device(struct turn *turn)
{
    struct oidc_device *device = &turn->ask->device;
    struct slice scopes = issuer_scopes(turn->ask->issuer);
    char scope[sizeof "openid " + LIMIT_REASON];
    struct buf form;
    json_t *answer = NULL;
    buf_init(&form, FORM_BYTES_MAX);
    (void)snprintf(scope, sizeof scope, "openid %.*s", (int)scopes.len, (const char *)scopes.data);
    add_form_field(turn, &form, "scope", slice_str(scope));
    lapse_result result = post_form(turn, "device_authorization_endpoint", &form, &answer);
    if (lapse_is_ok(result)) {
        device->device_code = copy_text(turn, answer, "device_code");
        device->user_code = copy_text(turn, answer, "user_code");
        device->verification_uri = copy_text(turn, answer, "verification_uri");
        device->verification_uri_complete = copy_text(turn, answer, "verification_uri_complete");
        device->interval_ms = read_ms(answer, "interval", DEVICE_INTERVAL_S);
        device->expires_ms = read_ms(answer, "expires_in", 600);
        if (device->device_code.len == 0 || device->user_code.len == 0 || device->verification_uri.len == 0)
            result = TURN_FAIL(turn, OIDC_SILENT, LAPSE_UNAVAILABLE,
                               "issuer %.*s returned no device code; log in with the browser", ISSUER_NAME(turn));
    }
    json_decref(answer);
    buf_wipe(&form);
    return result;
}

/* --- Testing an issuer -------------------------------------------------------------------------------------------- */

/* Tests the client ID and secret by presenting a code that the provider never issued. If they are valid, the provider's
 * error is about the code rather than about the client. */
static lapse_result try_client(struct turn *turn)
{
    struct buf form;
    json_t *answer = NULL;
    buf_init(&form, FORM_BYTES_MAX);
    add_form_field(turn, &form, "grant_type", slice_str("authorization_code"));
    add_form_field(turn, &form, "code", slice_str("lapse-issuer-apply"));
    add_form_field(turn, &form, "code_verifier", slice_str("lapse-issuer-apply-tries-whether-this-works"));
    add_form_field(turn, &form, "redirect_uri", slice_str("http://127.0.0.1:7404/"));
    lapse_result result = post_form(turn, "token_endpoint", &form, &answer);
    json_decref(answer);
    buf_wipe(&form);
    return turn->ask->fault == OIDC_REFUSED ? lapse_ok() : result;
}

static lapse_result try_all(struct turn *turn)
{
    bool person = issuer_names_people(turn->ask->issuer);
    if (!provider_know_keys(turn))
        return lapse_failed(turn->ask->error.code);
    lapse_result result = person ? provider_know(turn) : lapse_ok();
    if (lapse_is_ok(result) && person)
        result = describe_provider(turn);
    return lapse_is_ok(result) && person ? try_client(turn) : result;
}

/* --- Dispatch ----------------------------------------------------------------------------------------------------- */

static lapse_result check_kind(struct turn *turn)
{
    bool person = issuer_names_people(turn->ask->issuer), device = turn->ask->issuer->device;
    enum oidc_op op = turn->ask->op;
    if (person == (op == OIDC_TOKEN))
        return TURN_FAIL(turn, OIDC_BAD, LAPSE_FAILED_PRECONDITION,
                         person ? "issuer %.*s is for people; log in without a token"
                                : "issuer %.*s is for workloads; log in with a token",
                         ISSUER_NAME(turn));
    if ((op == OIDC_BEGIN_DEVICE || op == OIDC_DEVICE) && !device)
        return TURN_FAIL(turn, OIDC_BAD, LAPSE_FAILED_PRECONDITION,
                         "issuer %.*s does not allow login with a device code; log in with the browser",
                         ISSUER_NAME(turn));
    return lapse_ok();
}

/* Finishes a request. On success, clears the errors of any failed intermediate attempts. */
static void finish_turn(struct turn *turn, lapse_result result)
{
    provider_leave(turn);
    if (lapse_is_ok(result)) {
        turn->ask->error = (struct lapse_error){.code = LAPSE_OK};
        turn->ask->fault = OIDC_NO_FAULT;
    }
}

/* Tests an issuer whose document is not applied yet, without reading or updating the cache. */
static void try_provider(const struct provider *known, struct http_client *client, struct oidc_request *ask)
{
    struct provider fresh;
    struct turn turn = {.provider = &fresh,
                        .client = client,
                        .ask = ask,
                        .deadline_ms = ask->requested_ms + known->options->timeout_ms};
    provider_init(&fresh, known->options, known->trust_domain);
    provider_enter(&turn);
    finish_turn(&turn, try_all(&turn));
    provider_free(&fresh);
}

void provider_answer(struct provider *provider, struct http_client *client, struct oidc_request *ask)
{
    if (ask->op == OIDC_TRY) {
        try_provider(provider, client, ask);
        return;
    }
    struct turn turn = {.provider = provider,
                        .client = client,
                        .ask = ask,
                        .deadline_ms = ask->requested_ms + provider->options->timeout_ms};
    provider_enter(&turn);
    lapse_result result = check_kind(&turn);
    if (lapse_is_ok(result) && ask->op == OIDC_TOKEN)
        result = identify_workload(&turn);
    else if (lapse_is_ok(result))
        result = provider_know(&turn);
    if (lapse_is_ok(result) && ask->op == OIDC_DESCRIBE)
        result = describe_provider(&turn);
    else if (lapse_is_ok(result) && ask->op == OIDC_BEGIN_DEVICE)
        result = begin_device(&turn);
    else if (lapse_is_ok(result) && ask->op != OIDC_TOKEN)
        result = exchange_grant(&turn);
    finish_turn(&turn, result);
}
