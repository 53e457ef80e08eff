/* Tests issuer documents, and how claims, including hostile ones, are mapped to names. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "proto/api/claims.h"
#include "proto/api/json.h"
#include "proto/policy/identity_template.h"
#include "proto/policy/limits.h"
#include "tests/unit/unit.h"

#define PEOPLE "\"name\": \"corp\", \"url\": \"https://login.corp.example\", \"client_id\": \"lapse\""
#define JOBS "\"name\": \"ci\", \"url\": \"https://ci.example/tokens\", \"client_id\": \"lapse\""
#define PARAMETERS(list) PEOPLE ", \"person\": {\"name\": \"email\"}, \"authorization_parameters\": [" list "]"
#define RULE(identity)                                                                                                 \
    JOBS ", \"workloads\": [{\"name\": \"build\", \"when\": [{\"claim\": \"repository\", \"pattern\": \"shop/.*\"}], " \
         "\"identity\": \"" identity "\"}]"

static lapse_result read_issuer(const char *members, struct issuer **issuer, struct lapse_error *error)
{
    struct buf text, bytes;
    buf_init(&text, LIMIT_JSON_IN);
    buf_init(&bytes, LIMIT_JSON_IN);
    expect(lapse_is_ok(buf_printf(&text, "{%s}", members)));
    lapse_result result = json_to_message("lapse.v1.Issuer", buf_slice(&text), &bytes, error);
    expect(lapse_is_ok(result), "%s: %s", members, error->message);
    result = issuer_decode(buf_slice(&bytes), issuer, error);
    if (lapse_is_ok(result)) {
        buf_clear(&text);
        expect(lapse_is_ok(issuer_encode(*issuer, &text)));
        expect(slice_equal(buf_slice(&text), buf_slice(&bytes)), "%s", members);
    }
    buf_free(&text);
    buf_free(&bytes);
    return result;
}

static void expect_refused(const char *members, const char *words)
{
    struct issuer *issuer = NULL;
    struct lapse_error error = {.message = ""};
    expect_eq(read_issuer(members, &issuer, &error).code, LAPSE_INVALID_ARGUMENT, "%s", members);
    expect_not_null(strstr(error.message, words), "%s: %s", members, error.message);
    issuer_free(issuer);
}

static struct issuer *issuer_of(const char *members)
{
    struct issuer *issuer = NULL;
    struct lapse_error error = {.message = ""};
    expect(lapse_is_ok(read_issuer(members, &issuer, &error)), "%s: %s", members, error.message);
    return issuer;
}

static lapse_result identify_token(const char *members, const char *json, struct issuer_identity *identity,
                                   struct lapse_error *error)
{
    struct issuer *issuer = issuer_of(members);
    json_t *object = json_loads(json, 0, NULL);
    expect_not_null(object, "%s", json);
    struct claims claims = claims_of_json(object);
    lapse_result result = issuer_identify(issuer, slice_str("example.org"), &claims, identity, error);
    json_decref(object);
    issuer_free(issuer);
    return result;
}

static void expect_named(const char *members, const char *json, const char *subject)
{
    static struct issuer_identity identity;
    struct lapse_error error = {.message = ""};
    expect(lapse_is_ok(identify_token(members, json, &identity, &error)), "%s: %s", json, error.message);
    expect_str_eq(identity.subject, subject);
}

static void expect_nobody(const char *members, const char *json, enum lapse_code code, const char *words)
{
    static struct issuer_identity identity;
    struct lapse_error error = {.message = ""};
    memset(&identity, 'x', sizeof identity);
    expect_eq(identify_token(members, json, &identity, &error).code, code, "%s: %s", json, error.message);
    expect_not_null(strstr(error.message, words), "%s: %s", json, error.message);
    expect_eq(identity.subject[0], 'x', "untouched");
}

static void expect_chosen(const char *members, const char *json, const char *part)
{
    static struct issuer_identity identity;
    struct lapse_error error = {.message = ""};
    expect(lapse_is_ok(identify_token(members, json, &identity, &error)), "%s: %s", json, error.message);
    expect_str_eq(identity.subject + identity.given, part);
}

/* --- Documents ---------------------------------------------------------------------------------------------------- */

Test(issuer, an_inconsistent_document_is_rejected_with_the_reason)
{
    static const struct {
        const char *members, *words;
    } cases[] = {
        {PEOPLE, "neither person nor workloads"},
        {PEOPLE ", \"person\": {\"name\": \"email\"}, \"workloads\": [{\"name\": \"a\"}]", "both person and workloads"},
        {PEOPLE ", \"person\": {\"groups\": \"groups\"}", "person.name is missing"},
        {PEOPLE ", \"person\": {\"name\": \"email\", \"only_groups\": [\"a\"]}", "only_groups requires groups"},
        {PEOPLE ", \"person\": {\"name\": \"email\", \"groups\": \"g\", \"only_groups\": [\"[a\"]}", "pattern"},
        {PEOPLE ", \"person\": {\"name\": \"{email}\"}", "brace"},
        {PEOPLE ", \"person\": {\"name\": \"email\", \"when\": [{\"claim\": \"hd\"}]}", "pattern is missing"},
        {PEOPLE ", \"person\": {\"name\": \"email\"}, \"login_ms\": \"604800001\"", "login_ms"},
        {PEOPLE ", \"person\": {\"name\": \"email\"}, \"login_ms\": \"1000\", \"certificate_ms\": \"1001\"",
         "certificate_ms"},
        {"\"name\": \"corp\", \"url\": \"https://login.corp.example\", \"person\": {\"name\": \"email\"}", "client_id"},
        {JOBS ", \"workloads\": [{\"name\": \"a\", \"identity\": \"ci/a\"}]", "when is missing"},
        {RULE("ci/{repository/}") ", \"device\": true", "only to user logins"},
        {RULE("ci/{repository/}") ", \"consent\": true", "only to user logins"},
        {RULE("ci/{repository/}") ", \"authorization_parameters\": [\"a=b\"]", "only to user logins"},
        {PARAMETERS("\"a=b\", \"redirect_uri=https://evil.example\""), "redirect_uri belongs to the login protocol"},
        {PARAMETERS("\"Nonce=1\""), "Nonce belongs to the login protocol"},
        {PARAMETERS("\"request_uri=https://evil.example\""), "request_uri belongs to the login protocol"},
        {PARAMETERS("\"redirect.uri=https://evil.example\""), "entry 1 is invalid"},
        {PARAMETERS("\"a&state=1\""), "entry 1 is invalid"},
        {PARAMETERS("\"a=b\", \"offline\""), "entry 2 is invalid"},
        {PARAMETERS("\"a=\""), "entry 1 is invalid"},
        {PARAMETERS("\"a=1\", \"a=2\", \"a=3\", \"a=4\", \"a=5\", \"a=6\", \"a=7\", \"a=8\", \"a=9\""), "limit is 8"},
        {RULE("{repository/}"), "begins with a claim"},
        {RULE("user/{repository}"), "begins with user/"},
        {RULE("Lapse/{repository}"), "begins with lapse/"},
        {RULE("user"), "begins with user/"},
        {RULE("ci/{a}-{b}"), "two claims in one segment"},
        {RULE("ci/{a/}/x/{b/}"), "two claims with slashes"},
        {RULE("ci/../{a}"), "not a valid SPIFFE ID path"},
        {RULE("ci//{a}"), "not a valid SPIFFE ID path"},
        {RULE("ci/{a}/"), "not a valid SPIFFE ID path"},
        {RULE("ci/{a"), "not a valid SPIFFE ID path"},
        {RULE("ci/a}"), "not a valid SPIFFE ID path"},
        {RULE("ci/{}"), "not a valid SPIFFE ID path"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        expect_refused(cases[i].members, cases[i].words);
}

Test(issuer, a_url_must_be_https_or_loopback)
{
    static const char *const good[] = {"https://login.example", "https://login.example:8443/realms/corp/",
                                       "http://127.0.0.1:8080", "http://[::1]/x"};
    static const char *const bad[] = {"",
                                      "http://login.example",
                                      "https://",
                                      "https:///x",
                                      "https://a b",
                                      "ftp://a",
                                      "https://a?b",
                                      "https://a#b",
                                      "https://me@a",
                                      "https://:80",
                                      "http://127.0.0.1.example",
                                      "http://127.0.0.1@a",
                                      "HTTPS://a\\nb"};
    char members[512];
    for (size_t i = 0; i < ARRAY_LEN(good) + ARRAY_LEN(bad); i++) {
        const char *url = i < ARRAY_LEN(good) ? good[i] : bad[i - ARRAY_LEN(good)];
        (void)snprintf(members, sizeof members,
                       "\"name\": \"a\", \"url\": \"%s\", \"client_id\": \"c\", \"person\": {\"name\": \"email\"}",
                       url);
        if (i < ARRAY_LEN(good))
            issuer_free(issuer_of(members));
        else
            expect_refused(members, "url must have the form https://");
    }
}

/* --- People ------------------------------------------------------------------------------------------------------- */

#define BY_EMAIL PEOPLE ", \"person\": {\"name\": \"email\", \"groups\": \"groups\"}"
#define BY_NAME PEOPLE ", \"person\": {\"name\": \"name\"}"

Test(issuer, a_user_has_a_name_groups_and_an_authentication_method)
{
    static struct issuer_identity identity;
    struct lapse_error error = {.message = ""};
    expect(
        lapse_is_ok(identify_token(BY_EMAIL,
                                   "{\"sub\": \"7\", \"email\": \"dev1@corp.example\", \"groups\": [\"ops\", \"dba\", "
                                   "\"ops\"], \"auth_time\": 1700000000, \"acr\": \"mfa\"}",
                                   &identity, &error)),
        "%s", error.message);
    expect_str_eq(identity.subject, "user:dev1@corp.example");
    expect_str_eq(identity.sub, "7");
    expect_str_eq(identity.acr, "mfa");
    expect_eq(identity.auth_time_ms, 1700000000000);
    expect_eq(identity.n_groups, 2);
    expect_str_eq(identity.groups[0], "group:dba");
    expect_str_eq(identity.groups[1], "group:ops");
    expect_eq(identity.groups_omitted, 0);
}

Test(issuer, a_hostile_name_is_rejected)
{
    static const char *const names[] = {"\"\"",
                                        "7",
                                        "true",
                                        "null",
                                        "[\"dev1\"]",
                                        "{\"a\": \"dev1\"}",
                                        "\"a\\nb\"",
                                        "\"a b\"",
                                        "\"a*\"",
                                        "\"*\"",
                                        "\"user:root\"",
                                        "\"spiffe://example.org/user/root\"",
                                        "\"../lapse/node\"",
                                        "\"user/..\"",
                                        "\"a\\u202eb\"",
                                        "\"a\\u00a0b\""};
    char json[256];
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        (void)snprintf(json, sizeof json, "{\"sub\": \"7\", \"name\": %s}", names[i]);
        expect_nobody(BY_NAME, json, LAPSE_INVALID_ARGUMENT, "token");
    }
    expect_nobody(BY_NAME, "{\"sub\": \"7\"}", LAPSE_INVALID_ARGUMENT, "no claim name");
    expect_nobody(BY_NAME, "{\"name\": \"dev1\"}", LAPSE_INVALID_ARGUMENT, "no sub");
    expect_nobody(BY_NAME, "{\"name\": \"dev1\", \"sub\": 7}", LAPSE_INVALID_ARGUMENT, "no sub");
}

Test(issuer, an_unverified_mail_address_is_rejected)
{
    expect_nobody(BY_EMAIL, "{\"sub\": \"7\", \"email\": \"a@b\", \"email_verified\": false}", LAPSE_PERMISSION_DENIED,
                  "verified");
    expect_named(BY_EMAIL, "{\"sub\": \"7\", \"email\": \"a@b\", \"email_verified\": true}", "user:a@b");
}

Test(issuer, invalid_group_names_are_omitted_and_counted)
{
    static struct issuer_identity identity;
    struct lapse_error error = {.message = ""};
    char long_one[LIMIT_GROUP + 2], json[1024];
    memset(long_one, 'g', sizeof long_one);
    long_one[sizeof long_one - 1] = '\0';
    (void)snprintf(
        json, sizeof json,
        "{\"sub\": \"7\", \"email\": \"a@b\", \"groups\": [\"dba \", \"a  b\", \"dba\\u00a0\", \"x\\ny\", \"\", 7, {}, "
        "[\"c\"], \"*\", \"dba*\", "
        "\"%s\", \"%.*s\", \"dba\"]}",
        long_one, LIMIT_GROUP - 6, long_one);
    expect(lapse_is_ok(identify_token(BY_EMAIL, json, &identity, &error)), "%s", error.message);
    expect_eq(identity.n_groups, 2);
    expect_str_eq(identity.groups[0], "group:dba");
    expect_eq(identity.groups_omitted, 11);
}

Test(issuer, groups_have_the_names_that_directories_give_them)
{
    static const char *const names[] = {"group:/platform/oncall", "group:50%25ab", "group:CORP%5Cdba",
                                        "group:Database%20Admins"};
    static struct issuer_identity identity;
    struct lapse_error error = {.message = ""};
    expect(lapse_is_ok(identify_token(BY_EMAIL,
                                      "{\"sub\": \"7\", \"email\": \"a@b\", \"groups\": [\"Database Admins\", "
                                      "\"/platform/oncall\", \"CORP\\\\dba\", \"50%ab\"]}",
                                      &identity, &error)),
           "%s", error.message);
    expect_eq(identity.n_groups, ARRAY_LEN(names));
    expect_eq(identity.groups_omitted, 0);
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        expect_str_eq(identity.groups[i], names[i]);
}

Test(issuer, only_the_first_of_ten_thousand_groups_are_kept)
{
    static struct issuer_identity identity;
    struct lapse_error error = {.message = ""};
    struct buf json;
    buf_init(&json, LIMIT_JSON_IN);
    expect(lapse_is_ok(buf_printf(&json, "{\"sub\": \"7\", \"email\": \"a@b\", \"groups\": [\"g5000\"")));
    for (int i = 9999; i >= 0; i--)
        expect(lapse_is_ok(buf_printf(&json, ", \"g%04d\"", i)));
    expect(lapse_is_ok(buf_append(&json, "]}", 3)));
    expect(lapse_is_ok(identify_token(BY_EMAIL, (const char *)json.data, &identity, &error)), "%s", error.message);
    expect_eq(identity.n_groups, LIMIT_LOGIN_GROUPS);
    expect_str_eq(identity.groups[0], "group:g0000");
    expect_str_eq(identity.groups[63], "group:g0063");
    expect_geq(identity.groups_omitted, 9936);
    buf_free(&json);
}

Test(issuer, groups_that_the_issuer_left_out_are_not_forgotten)
{
    expect_nobody(BY_EMAIL, "{\"sub\": \"7\", \"email\": \"a@b\", \"_claim_names\": {\"groups\": \"src1\"}}",
                  LAPSE_INVALID_ARGUMENT, "too many");
}

Test(issuer, groups_and_users_can_be_filtered)
{
    static struct issuer_identity identity;
    struct lapse_error error = {.message = ""};
    const char *members = PEOPLE ", \"person\": {\"name\": \"email\", \"groups\": \"realm.roles\", \"only_groups\": "
                                 "[\"db-.*\"], \"when\": [{\"claim\": \"hd\", \"pattern\": \"corp\\\\.example\"}]}";
    expect(lapse_is_ok(identify_token(members,
                                      "{\"sub\": \"7\", \"email\": \"a@b\", \"hd\": \"corp.example\", \"realm\": "
                                      "{\"roles\": [\"db-1\", \"web\", 8]}}",
                                      &identity, &error)),
           "%s", error.message);
    expect_eq(identity.n_groups, 1);
    expect_eq(identity.groups_omitted, 0);
    expect_nobody(members, "{\"sub\": \"7\", \"email\": \"a@b\", \"hd\": \"corpxexample\"}", LAPSE_PERMISSION_DENIED,
                  "claim hd");
    expect_nobody(members, "{\"sub\": \"7\", \"email\": \"a@b\"}", LAPSE_PERMISSION_DENIED, "claim hd");
}

/* --- Workloads ---------------------------------------------------------------------------------------------------- */

Test(issuer, a_pipeline_and_a_service_account_get_exactly_their_identity)
{
    const char *kubernetes =
        JOBS ", \"workloads\": [{\"name\": \"pods\", \"when\": [{\"claim\": \"kubernetes.io.namespace\", \"pattern\": "
             "\"shop\"}], \"identity\": \"k8s/{kubernetes.io.namespace}/{kubernetes.io.serviceaccount.name}\"}]";
    expect_named(
        RULE("ci/{repository/}/env/{environment}"),
        "{\"sub\": \"repo:shop/web:environment:prod\", \"repository\": \"shop/web\", \"environment\": \"prod\"}",
        "spiffe://example.org/ci/shop/web/env/prod");
    expect_named(kubernetes,
                 "{\"sub\": \"system:serviceaccount:shop:cart\", \"kubernetes.io\": {\"namespace\": \"shop\", "
                 "\"serviceaccount\": {\"name\": \"cart\"}}}",
                 "spiffe://example.org/k8s/shop/cart");
    expect_nobody(kubernetes, "{\"sub\": \"x\", \"kubernetes.io\": {\"namespace\": \"shop2\"}}",
                  LAPSE_PERMISSION_DENIED, "no rule of issuer ci");
}

Test(issuer, a_claim_cannot_choose_another_workloads_identity)
{
    static const struct {
        const char *value, *words;
    } cases[] = {
        {"\"a/b\"", "has a slash"},      {"\"..\"", "cannot be used"},     {"\"\"", "cannot be used"},
        {"\"a\\nb\"", "cannot be used"}, {"\"a b\"", "cannot be used"},    {"[\"a\"]", "not a single string"},
        {"{}", "not a single string"},   {"\"%2e%2e\"", "cannot be used"},
    };
    char json[256];
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        (void)snprintf(json, sizeof json, "{\"sub\": \"7\", \"repository\": \"shop/web\", \"job\": %s}",
                       cases[i].value);
        expect_nobody(RULE("ci/{job}"), json, LAPSE_INVALID_ARGUMENT, cases[i].words);
    }
    expect_named(RULE("ci/{job}"), "{\"sub\": \"7\", \"repository\": \"shop/web\", \"job\": 12}",
                 "spiffe://example.org/ci/12");
    expect_nobody(RULE("ci/{job}"), "{\"sub\": \"7\", \"repository\": \"shop/web\"}", LAPSE_INVALID_ARGUMENT,
                  "no claim job");
    expect_nobody(RULE("ci/.{job}"), "{\"sub\": \"7\", \"repository\": \"shop/web\", \"job\": \".\"}",
                  LAPSE_INVALID_ARGUMENT, "cannot be used");
    expect_nobody(RULE("ci/{repository/}"), "{\"sub\": \"7\", \"repository\": \"shop/../../user/root\"}",
                  LAPSE_INVALID_ARGUMENT, "cannot be used");
}

Test(issuer, an_identity_that_is_too_long_is_rejected_and_not_truncated)
{
    char json[512], name[300];
    memset(name, 'a', sizeof name);
    name[sizeof name - 1] = '\0';
    (void)snprintf(json, sizeof json, "{\"sub\": \"7\", \"repository\": \"shop/%s\"}", name);
    expect_nobody(RULE("ci/{repository/}"), json, LAPSE_INVALID_ARGUMENT, "longer than");
}

Test(issuer, reports_which_part_of_a_name_comes_from_the_token)
{
    expect_chosen(BY_EMAIL, "{\"sub\": \"7\", \"email\": \"dev1@corp.example\"}", "dev1@corp.example");
    expect_chosen(RULE("ci/a-{repository/}"), "{\"sub\": \"7\", \"repository\": \"shop/web\"}", "shop/web");
    expect_chosen(RULE("ci/release"), "{\"sub\": \"7\", \"repository\": \"shop/web\"}", "");
}

#define AGENTS(more)                                                                                                   \
    JOBS ", \"workloads\": [{\"name\": \"a\", \"when\": [{\"claim\": \"sub\", \"pattern\": \".*\"}], \"identity\": "   \
         "\"ci/a\", " more "}]"

Test(issuer, a_claim_is_kept_whole_or_not_at_all)
{
    struct issuer_identity identity;
    struct lapse_error error;
    char token[1024];
    (void)snprintf(
        token, sizeof token,
        "{\"sub\": \"s\", \"k8s\": {\"pod\": \"a-7\"}, \"try\": 2, \"list\": [\"main\"], \"lines\": \"a\\nref=main\", "
        "\"long\": \"%0*d\", \"fits\": \"%0*d\"}",
        LIMIT_STORED_CLAIM - 4, 0, LIMIT_STORED_CLAIM - 5, 0);
    expect(lapse_is_ok(identify_token(
               AGENTS("\"keep\": [\"k8s.pod\", \"k8s\", \"list\", \"lines\", \"long\", \"none\", \"try\", \"fits\"]"),
               token, &identity, &error)),
           "%s", error.message);
    expect_eq(identity.n_claims, 3);
    expect_str_eq(identity.claims[0], "k8s.pod=a-7");
    expect_str_eq(identity.claims[1], "try=2");
    expect_eq(strlen(identity.claims[2]), LIMIT_STORED_CLAIM);
    expect_refused(AGENTS("\"keep\": [\"ref=main\"]"), "only the claim's name");
}

Test(issuer, the_responsible_person_is_one_name_of_a_person)
{
    static const char *const hostile[] = {"\"\"",        "[\"dev1\"]", "\"a/b\"", "\"group:dba\"",
                                          "\"dev1\\n\"", "\"*\"",      "null"};
    const char *rule = AGENTS("\"responsible\": \"user:{actor}@corp.example\"");
    struct issuer_identity identity;
    struct lapse_error error;
    char token[64];
    expect(lapse_is_ok(identify_token(rule, "{\"sub\": \"s\", \"actor\": \"dev1\"}", &identity, &error)), "%s",
           error.message);
    expect_str_eq(identity.responsible, "user:dev1@corp.example");
    for (size_t i = 0; i < ARRAY_LEN(hostile); i++) {
        (void)snprintf(token, sizeof token, "{\"sub\": \"s\", \"actor\": %s}", hostile[i]);
        expect_eq(identify_token(rule, token, &identity, &error).code, LAPSE_INVALID_ARGUMENT, "%s", token);
    }
    expect_refused(AGENTS("\"responsible\": \"{actor}\""), "responsible");
    expect_refused(AGENTS("\"responsible\": \"group:dba\""), "must be a user");
    expect_refused(AGENTS("\"responsible\": \"user:{a}{b}\""), "at most one claim");
}
