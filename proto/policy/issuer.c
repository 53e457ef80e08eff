/* Validates issuers, and converts between lapse.v1.Issuer and struct issuer. */
#include "proto/policy/issuer.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "proto/policy/identity_template.h"
#include "proto/policy/limits.h"

/* A decoded issuer and its memory. The arena holds its lists and a copy of the encoded bytes, into which its slices
 * point. */
struct decoded {
    struct issuer issuer;
    struct arena arena;
};

#define REFUSE(error, ...) lapse_fail(error, LAPSE_INVALID_ARGUMENT, __VA_ARGS__)

/* --- The URL ------------------------------------------------------------------------------------------------------ */

static bool is_address_text(struct slice url)
{
    for (size_t i = 0; i < url.len; i++)
        if (url.data[i] <= ' ' || url.data[i] > '~' || strchr("?#@\"\\<>", url.data[i]) != NULL)
            return false;
    return true;
}

bool issuer_url_is_safe(struct slice url)
{
    static const char *const loopback[] = {"http://127.0.0.1", "http://[::1]"};
    struct slice https = slice_str("https://");
    if (slice_starts_with(url, https))
        return url.len > https.len && url.data[https.len] != '/' && url.data[https.len] != ':';
    for (size_t i = 0; i < ARRAY_LEN(loopback); i++) {
        struct slice start = slice_str(loopback[i]);
        if (slice_starts_with(url, start))
            return url.len == start.len || url.data[start.len] == ':' || url.data[start.len] == '/';
    }
    return false;
}

static lapse_result check_url(struct slice url, struct lapse_error *error)
{
    lapse_result result = length_validate(url, LIMIT_ISSUER_URL, "url", error);
    if (lapse_is_ok(result) && (!is_address_text(url) || !issuer_url_is_safe(url)))
        result = REFUSE(error, "url must have the form https://HOST..., exactly as in the `iss` claim of the issuer's "
                               "tokens and without a query; http:// is allowed only for 127.0.0.1 and [::1]");
    return result;
}

/* --- Rules -------------------------------------------------------------------------------------------------------- */

static lapse_result check_tests(const struct claim_test *when, uint32_t n, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    if (n > LIMIT_CLAIM_TESTS)
        return REFUSE(error, "when has %u conditions; the limit is %u", n, LIMIT_CLAIM_TESTS);
    for (uint32_t i = 0; i < n && lapse_is_ok(result); i++) {
        result = claim_name_validate(when[i].claim, "when: claim", error);
        if (lapse_is_ok(result) && when[i].pattern.len == 0)
            result = REFUSE(error, "when: %.*s: pattern is missing; specify the pattern that the claim must match",
                            (int)when[i].claim.len, (const char *)when[i].claim.data);
        if (lapse_is_ok(result))
            result = text_pattern_validate(when[i].pattern, error);
    }
    return result;
}

static lapse_result check_only_groups(const struct person_rule *person, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    if (person->only_groups.n > LIMIT_RULE_PATTERNS)
        return REFUSE(error, "only_groups has %u patterns; the limit is %u", person->only_groups.n,
                      LIMIT_RULE_PATTERNS);
    if (person->only_groups.n > 0 && person->groups.len == 0)
        return REFUSE(error, "only_groups requires groups; set groups to the claim that lists the user's groups");
    for (uint32_t i = 0; i < person->only_groups.n && lapse_is_ok(result); i++)
        result = person->only_groups.items[i].len == 0 ? REFUSE(error, "only_groups: a pattern is empty; remove it")
                                                       : text_pattern_validate(person->only_groups.items[i], error);
    return result;
}

/* Rejects claims that can be reassigned to another person (OpenID Connect Core, section 5.7). */
static lapse_result check_id(struct slice id, struct lapse_error *error)
{
    static const char *const reassignable[] = {"email",    "preferred_username", "name",
                                               "nickname", "phone_number",       "upn"};
    for (size_t i = 0; i < ARRAY_LEN(reassignable); i++)
        if (slice_equal(id, slice_str(reassignable[i])))
            return REFUSE(error,
                          "person.id: the claim %s can change or be reassigned to another user; omit person.id to use "
                          "sub, or specify a claim that permanently identifies one account",
                          reassignable[i]);
    return id.len == 0 ? lapse_ok() : claim_name_validate(id, "person.id", error);
}

static lapse_result check_person(const struct person_rule *person, struct lapse_error *error)
{
    lapse_result result = claim_name_validate(person->name, "person.name", error);
    if (lapse_is_ok(result))
        result = check_id(person->id, error);
    if (lapse_is_ok(result) && person->groups.len > 0)
        result = claim_name_validate(person->groups, "person.groups", error);
    if (lapse_is_ok(result))
        result = check_only_groups(person, error);
    return lapse_is_ok(result) ? check_tests(person->when, person->n_when, error) : result;
}

static lapse_result check_workload(const struct issuer *issuer, uint32_t at, struct lapse_error *error)
{
    const struct workload_rule *rule = &issuer->workloads[at];
    lapse_result result = object_name_validate(rule->name, "name", error);
    for (uint32_t i = 0; i < at && lapse_is_ok(result); i++)
        if (slice_equal(issuer->workloads[i].name, rule->name))
            result = REFUSE(error, "another rule has this name; rule names must be unique");
    if (lapse_is_ok(result) && rule->n_when == 0)
        result = REFUSE(
            error,
            "when is missing; add a condition on a claim, because the issuer also issues tokens to other workloads");
    if (lapse_is_ok(result))
        result = check_tests(rule->when, rule->n_when, error);
    if (lapse_is_ok(result) && rule->keep.n > LIMIT_STORED_CLAIMS)
        result = REFUSE(error, "keep has %u claims; the limit is %d", rule->keep.n, LIMIT_STORED_CLAIMS);
    for (uint32_t i = 0; i < rule->keep.n && lapse_is_ok(result); i++)
        result = memchr(rule->keep.items[i].data, '=', rule->keep.items[i].len) != NULL
                     ? REFUSE(error, "keep: a claim contains \"=\"; write only the claim's name")
                     : claim_name_validate(rule->keep.items[i], "keep: a claim", error);
    if (lapse_is_ok(result) && rule->responsible.len > 0)
        result = person_template_validate(rule->responsible, error);
    return lapse_is_ok(result) ? identity_template_validate(rule->identity, error) : result;
}

/* Validates the workload rules, and prefixes an error message with the rule's name. */
static lapse_result check_workloads(const struct issuer *issuer, struct lapse_error *error)
{
    struct lapse_error inner = {0};
    if (issuer->n_workloads > LIMIT_WORKLOAD_RULES)
        return REFUSE(error, "workloads has %u rules; the limit is %u", issuer->n_workloads, LIMIT_WORKLOAD_RULES);
    if (issuer->scopes.len > 0 || issuer->device || issuer->consent || issuer->authorization_parameters.n > 0)
        return REFUSE(error, "scopes, device, consent and authorization_parameters apply only to user logins; remove "
                             "them from an issuer for workloads");
    for (uint32_t i = 0; i < issuer->n_workloads; i++)
        if (!lapse_is_ok(check_workload(issuer, i, &inner)))
            return REFUSE(error, "workloads: rule %u (%.*s): %s", i + 1, (int)issuer->workloads[i].name.len,
                          (const char *)issuer->workloads[i].name.data, inner.message);
    return lapse_ok();
}

static bool is_empty(const struct person_rule *person)
{
    return person->name.len == 0 && person->id.len == 0 && person->groups.len == 0 && person->only_groups.n == 0 &&
           person->n_when == 0;
}

static lapse_result check_rules(const struct issuer *issuer, struct lapse_error *error)
{
    bool people = !is_empty(&issuer->person), workloads = issuer->n_workloads > 0;
    if (people && workloads)
        return REFUSE(error, "the issuer has both person and workloads, so a workload could log in as a user; define "
                             "two separate issuers");
    if (!people && !workloads)
        return REFUSE(error, "the issuer has neither person nor workloads; set person to map tokens to users, or "
                             "workloads to map them to workload identities");
    return people ? check_person(&issuer->person, error) : check_workloads(issuer, error);
}

/* --- The whole issuer --------------------------------------------------------------------------------------------- */

static lapse_result check_times(const struct issuer *issuer, struct lapse_error *error)
{
    if (issuer->login_ms < 0 || issuer->login_ms > LIMIT_LOGIN_MS_MAX)
        return REFUSE(error, "login_ms must be between 1 and %lld (seven days), or 0 for the default",
                      LIMIT_LOGIN_MS_MAX);
    if (issuer->certificate_ms < 0 || issuer->certificate_ms > LIMIT_LOGIN_MS_MAX ||
        (issuer->login_ms > 0 && issuer->certificate_ms > issuer->login_ms))
        return REFUSE(error,
                      "certificate_ms must not be negative or longer than the login's lifetime; 0 selects the default");
    if (issuer->applied_ms < 0 || issuer->applied_ms > LIMIT_TIME_MS_MAX)
        return REFUSE(error, "applied_ms is not a valid time");
    return lapse_ok();
}

static lapse_result check_strings(const struct issuer *issuer, struct lapse_error *error)
{
    lapse_result result = printable_validate(issuer->client_id, LIMIT_CLIENT_ID, "client_id", error);
    if (lapse_is_ok(result) && issuer->client_id.len == 0)
        result = REFUSE(
            error, "client_id is missing; it is required to reject tokens that were issued for other applications");
    if (lapse_is_ok(result))
        result = text_validate(issuer->description, LIMIT_REASON, "description", error);
    if (lapse_is_ok(result))
        result = printable_validate(issuer->scopes, LIMIT_REASON, "scopes", error);
    if (lapse_is_ok(result) && issuer->applied_by.len > 0)
        result = principal_validate(issuer->applied_by, "applied_by", error);
    return lapse_is_ok(result) ? text_validate(issuer->removed, LIMIT_REASON, "removed", error) : result;
}

/* Returns true if a login sets the parameter itself, or if the parameter can replace others or redirect the
 * response. */
static bool is_reserved_parameter(struct slice name)
{
    static const char *const reserved[] = {"acr_values",    "client_assertion", "client_assertion_type", "client_id",
                                           "client_secret", "code_challenge",   "code_challenge_method", "max_age",
                                           "nonce",         "prompt",           "redirect_uri",          "request",
                                           "request_uri",   "response_mode",    "response_type",         "scope",
                                           "state"};
    for (size_t i = 0; i < ARRAY_LEN(reserved); i++)
        if (name.len == strlen(reserved[i]) && strncasecmp((const char *)name.data, reserved[i], name.len) == 0)
            return true;
    return false;
}

/* Rejects dots, spaces and brackets, because some web frameworks would read "redirect.uri" as "redirect_uri". */
static bool is_parameter_name(struct slice name)
{
    return name.len > 0 && slice_has_only(name, ASCII_ALPHANUMERIC "_-");
}

static lapse_result validate_parameters(const struct policy_patterns *parameters, struct lapse_error *error)
{
    if (parameters->n > LIMIT_AUTHORIZATION_PARAMETERS)
        return REFUSE(error, "authorization_parameters has %u entries; the limit is %u", parameters->n,
                      LIMIT_AUTHORIZATION_PARAMETERS);
    for (uint32_t i = 0; i < parameters->n; i++) {
        struct slice name, value;
        lapse_result result =
            printable_validate(parameters->items[i], LIMIT_AUTHORIZATION_PARAMETER, "authorization_parameters", error);
        if (!lapse_is_ok(result))
            return result;
        if (!issuer_split_parameter(parameters->items[i], &name, &value) || !is_parameter_name(name) || value.len == 0)
            return REFUSE(error,
                          "authorization_parameters: entry %u is invalid; write NAME=VALUE, such as "
                          "access_type=offline, with only letters, digits, - and _ in the name",
                          i + 1);
        if (is_reserved_parameter(name))
            return REFUSE(error,
                          "authorization_parameters: %.*s belongs to the login protocol, and cannot be overridden; "
                          "remove it (the keys scopes and consent set scope and prompt)",
                          (int)name.len, (const char *)name.data);
    }
    return lapse_ok();
}

lapse_result issuer_validate(const struct issuer *issuer, struct lapse_error *error)
{
    lapse_result result = object_name_validate(issuer->name, "name", error);
    if (lapse_is_ok(result))
        result = check_url(issuer->url, error);
    if (lapse_is_ok(result))
        result = check_strings(issuer, error);
    if (lapse_is_ok(result))
        result = check_times(issuer, error);
    if (lapse_is_ok(result))
        result = validate_parameters(&issuer->authorization_parameters, error);
    return lapse_is_ok(result) ? check_rules(issuer, error) : result;
}

/* --- Login requests ----------------------------------------------------------------------------------------------- */

void issuer_format_scope(const struct issuer *issuer, bool has_offline_access, char scope[ISSUER_SCOPE_SIZE])
{
    const struct slice defaults = slice_str(has_offline_access ? "profile email offline_access" : "profile email");
    const struct slice scopes = issuer->scopes.len > 0 ? issuer->scopes : defaults;
    (void)snprintf(scope, ISSUER_SCOPE_SIZE, "openid %.*s", (int)scopes.len, (const char *)scopes.data);
}

bool issuer_split_parameter(struct slice parameter, struct slice *name, struct slice *value)
{
    if (slice_find(parameter, '=') == parameter.len)
        return false;
    *name = slice_cut(&parameter, '=');
    *value = parameter;
    return true;
}

/* --- Encoding ----------------------------------------------------------------------------------------------------- */

static bool is_canonical(const struct issuer *issuer, struct slice bytes)
{
    struct buf again;
    buf_init(&again, bytes.len + 1);
    bool same = lapse_is_ok(issuer_encode(issuer, &again)) && slice_equal(buf_slice(&again), bytes);
    buf_free(&again);
    return same;
}

lapse_result issuer_decode(struct slice bytes, struct issuer **issuer, struct lapse_error *error)
{
    if (bytes.len > LIMIT_OBJECT_BYTES)
        return REFUSE(error, "issuer has %zu bytes; the limit is %u. Split it into two issuers", bytes.len,
                      LIMIT_OBJECT_BYTES);
    struct decoded *decoded = mem_calloc(1, sizeof *decoded);
    lapse_result result = lapse_ok();
    if (!issuer_read(arena_copy(&decoded->arena, bytes), &decoded->issuer, &decoded->arena) ||
        !is_canonical(&decoded->issuer, bytes))
        result = REFUSE(
            error,
            "issuer is not a canonical lapse.v1.Issuer of this version: a field is unknown, empty or out of order");
    if (lapse_is_ok(result))
        result = issuer_validate(&decoded->issuer, error);
    if (lapse_is_ok(result))
        *issuer = &decoded->issuer;
    else
        issuer_free(&decoded->issuer);
    return result;
}

void issuer_free(struct issuer *issuer)
{
    if (issuer == NULL)
        return;
    struct decoded *decoded = CONTAINER_OF(issuer, struct decoded, issuer);
    arena_free(&decoded->arena);
    free(decoded);
}

lapse_result issuer_encode(const struct issuer *issuer, struct buf *out)
{
    size_t start = out->len;
    struct wire_writer writer = wire_writer(out);
    issuer_write(&writer, issuer);
    if (!writer.failed)
        return lapse_ok();
    out->len = start;
    return lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
}
