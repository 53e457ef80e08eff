/* Fuzzes issuers' documents, tokens and claims. The first byte selects what follows:
 *
 *    0  A lapse.v1.Issuer. If it decodes, its encoding must equal the input.
 *    1  A token, as a caller presents it.
 *    2  Claims in JSON, as signed by the issuer. They must yield a valid principal of the right kind, within the
 *       issuer's part of the trust domain.
 *    3  A template, a newline, and claims in JSON. The result must be the path of a SPIFFE ID.
 *    4  A provider's keys in JSON.
 *
 * The input is copied to an allocation of its exact size, so that AddressSanitizer detects a read past its end. */
#include <jansson.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/identity/login/token.h"
#include "proto/api/claims.h"
#include "proto/grant/grant.h"
#include "proto/policy/identity_template.h"
#include "proto/policy/login.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_issuer(struct slice bytes)
{
    struct issuer *issuer = NULL;
    struct lapse_error error = {.message = ""};
    struct buf again;
    buf_init(&again, LIMIT_OBJECT_BYTES);
    if (lapse_is_ok(issuer_decode(bytes, &issuer, &error)))
        CHECK(lapse_is_ok(issuer_encode(issuer, &again)) && slice_equal(buf_slice(&again), bytes));
    else
        CHECK(issuer == NULL && error.message[0] != '\0');
    buf_free(&again);
    issuer_free(issuer);
}

static void try_token(struct slice token)
{
    static struct token_keys *keys;
    static const char set[] = "{\"keys\": [{\"kty\": \"EC\", \"crv\": \"P-256\", \"kid\": \"1\", \"x\": "
                              "\"MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4\", \"y\": "
                              "\"4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM\"}]}"; /* RFC 7517, A.1 */
    const struct token_terms terms = {.issuer = slice_str("https://a"), .client_id = slice_str("b"), .now_ms = 1};
    struct lapse_error error = {.message = ""};
    json_t *claims = NULL, *read = keys == NULL ? json_loads(set, 0, NULL) : NULL;
    if (keys == NULL)
        CHECK(lapse_is_ok(token_keys_read(read, &keys, &error)));
    json_decref(read);
    /* No token can be valid, because no seed has the private key. */
    CHECK(!lapse_is_ok(token_verify(token, keys, &terms, &claims, &error)) && claims == NULL);
    CHECK(error.message[0] != '\0');
}

static void try_keys(const json_t *set)
{
    struct token_keys *keys = NULL;
    struct lapse_error error = {.message = ""};
    CHECK(lapse_is_ok(token_keys_read(set, &keys, &error)) == (keys != NULL) &&
          (keys != NULL || error.message[0] != '\0'));
    token_keys_free(keys);
}

static void check_groups(const struct issuer_identity *identity)
{
    CHECK(identity->n_groups <= LIMIT_LOGIN_GROUPS);
    for (uint32_t i = 0; i < identity->n_groups; i++) {
        struct slice group = slice_str(identity->groups[i]);
        CHECK(principal_is_group(group) && lapse_is_ok(principal_validate(group, "group", NULL)));
        CHECK(i == 0 || strcmp(identity->groups[i - 1], identity->groups[i]) < 0);
    }
}

static void check_subject(const struct issuer *issuer, const struct issuer_identity *identity)
{
    struct slice subject = slice_str(identity->subject);
    CHECK(lapse_is_ok(principal_validate(subject, "subject", NULL)) && identity->sub[0] != '\0');
    if (issuer_names_people(issuer))
        CHECK(slice_starts_with(subject, slice_str("user:")) && strchr(identity->subject, '/') == NULL);
    else
        CHECK(slice_starts_with(subject, slice_str("spiffe://example.org/ci/")) &&
              strstr(identity->subject, "/../") == NULL);
    CHECK(identity->responsible[0] == '\0' ||
          lapse_is_ok(person_validate(slice_str(identity->responsible), "responsible", NULL)));
    for (uint32_t i = 0; i < identity->n_claims; i++) {
        const struct slice claim = slice_str(identity->claims[i]);
        CHECK(lapse_is_ok(stored_claims_validate(&claim, 1, NULL)));
    }
}

static void try_claims(const json_t *object)
{
    static struct claim_test when[] = {{{(const uint8_t *)"sub", 3}, {(const uint8_t *)".*", 2}}};
    static struct workload_rule rule = {{(const uint8_t *)"a", 1}, when, 1, {(const uint8_t *)"ci/{a.b/}/{c}", 13}};
    struct slice keep[] = {slice_str("c"), slice_str("name")};
    struct workload_rule of_agents = rule;
    of_agents.keep = (struct policy_patterns){keep, ARRAY_LEN(keep)};
    of_agents.responsible = slice_str("user:{sub}");
    struct issuer issuers[] = {
        {.name = slice_str("a"), .person = {.name = slice_str("name"), .groups = slice_str("groups")}},
        {.name = slice_str("b"), .workloads = &rule, .n_workloads = 1},
        {.name = slice_str("c"), .workloads = &of_agents, .n_workloads = 1},
    };
    struct claims claims = claims_of_json(object);
    static struct issuer_identity identity;
    for (size_t i = 0; i < ARRAY_LEN(issuers); i++) {
        struct lapse_error error = {.message = ""};
        if (lapse_is_ok(issuer_identify(&issuers[i], slice_str("example.org"), &claims, &identity, &error))) {
            check_subject(&issuers[i], &identity);
            check_groups(&identity);
        } else {
            CHECK(error.message[0] != '\0');
        }
    }
}

static void try_template(struct slice text)
{
    const uint8_t *end = text.len == 0 ? NULL : memchr(text.data, '\n', text.len);
    struct lapse_error error = {.message = ""};
    struct buf path;
    if (end == NULL)
        return;
    struct slice template = slice_of(text.data, (size_t)(end - text.data));
    json_t *object = json_loadb((const char *)end + 1, text.len - template.len - 1, JSON_REJECT_DUPLICATES, NULL);
    struct claims claims = claims_of_json(object);
    buf_init(&path, LIMIT_PRINCIPAL);
    if (lapse_is_ok(identity_template_validate(template, &error)) &&
        lapse_is_ok(identity_template_fill(template, &claims, &path, &error))) {
        CHECK(path.len > 0 && path.data[0] != '/' && path.data[path.len - 1] != '/');
        CHECK(!slice_starts_with(buf_slice(&path), slice_str("user/")));
    }
    buf_free(&path);
    json_decref(object);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2)
        return 0;
    uint8_t *copy = mem_alloc(size - 1);
    memcpy(copy, data + 1, size - 1);
    struct slice rest = slice_of(copy, size - 1);
    if (data[0] == 0)
        try_issuer(rest);
    else if (data[0] == 1)
        try_token(rest);
    else if (data[0] == 3)
        try_template(rest);
    bool json = data[0] == 2 || data[0] == 4;
    json_t *object = json ? json_loadb((const char *)rest.data, rest.len, JSON_REJECT_DUPLICATES, NULL) : NULL;
    if (object != NULL && data[0] == 2)
        try_claims(object);
    else if (object != NULL)
        try_keys(object);
    json_decref(object);
    free(copy);
    return 0;
}
