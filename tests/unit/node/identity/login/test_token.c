/* Tests identity tokens with locally generated keys: valid tokens, and each way to forge, misuse or replay one. */
#include <cjose/cjose.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/identity/login/token.h"
#include "tests/unit/unit.h"

#define NOW_S 1800000000
#define CLAIMS(more)                                                                                                   \
    "{\"iss\": \"https://login.example\", \"aud\": \"lapse\", \"exp\": 1800000300, \"iat\": 1800000000, \"sub\": "     \
    "\"7\"" more "}"
/* base64url of 32 zeros. */
#define NONCE ", \"nonce\": \"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA\""

static cjose_jwk_t *rsa, *ec, *ec384, *outsider, *weak;
static struct token_keys *keys;
static struct token_terms terms;

static void add_public(json_t *list, const cjose_jwk_t *key)
{
    char *text = cjose_jwk_to_json(key, false, NULL);
    expect_eq(json_array_append_new(list, json_loads(text, 0, NULL)), 0);
    free(text);
}

static cjose_jwk_t *new_rsa(size_t bits, const char *id)
{
    cjose_jwk_t *key = cjose_jwk_create_RSA_random(bits, (const uint8_t *)"\x01\x00\x01", 3, NULL);
    expect(cjose_jwk_set_kid(key, id, strlen(id), NULL));
    return key;
}

static cjose_jwk_t *new_ec(cjose_jwk_ec_curve curve, const char *id)
{
    cjose_jwk_t *key = cjose_jwk_create_EC_random(curve, NULL);
    expect(cjose_jwk_set_kid(key, id, strlen(id), NULL));
    return key;
}

static void setup(void)
{
    json_t *set = json_object(), *list = json_array();
    rsa = new_rsa(2048, "rsa");
    weak = new_rsa(1024, "weak");
    ec = new_ec(CJOSE_JWK_EC_P_256, "ec");
    ec384 = new_ec(CJOSE_JWK_EC_P_384, "ec384");
    outsider = new_ec(CJOSE_JWK_EC_P_256, "ec");
    add_public(list, weak);
    add_public(list, rsa);
    add_public(list, ec);
    add_public(list, ec384);
    expect_eq(json_object_set_new(set, "keys", list), 0);
    expect(lapse_is_ok(token_keys_read(set, &keys, NULL)));
    json_decref(set);
    terms = (struct token_terms){.issuer = slice_str("https://login.example"),
                                 .client_id = slice_str("lapse"),
                                 .now_ms = NOW_S * 1000LL,
                                 .person = true,
                                 .nonce = NONCE_IF_PRESENT};
}

static void teardown(void)
{
    cjose_jwk_t *all[] = {rsa, ec, ec384, outsider, weak};
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        cjose_jwk_release(all[i]);
    token_keys_free(keys);
}

TestSuite(token, .init = setup, .fini = teardown);

/* Signs the claims with cjose, using the JSON header `header_text`. */
static char *sign_with(const cjose_jwk_t *key, const char *header_text, const char *claims)
{
    json_t *header = json_loads(header_text, 0, NULL);
    const char *text = NULL;
    cjose_err error;
    cjose_jws_t *jws = cjose_jws_sign(key, (cjose_header_t *)header, (const uint8_t *)claims, strlen(claims), &error);
    expect_not_null(jws, "%s", error.message);
    expect(cjose_jws_export(jws, &text, NULL));
    char *token = mem_strdup(text);
    cjose_jws_release(jws);
    json_decref(header);
    return token;
}

static char *encode_base64url(const char *text)
{
    char *encoded = NULL;
    size_t len = 0;
    expect(cjose_base64url_encode((const uint8_t *)text, strlen(text), &encoded, &len, NULL));
    return encoded;
}

/* Builds a token without signing it. */
static char *unsigned_token(const char *header, const char *claims, const char *signature)
{
    char *first = encode_base64url(header), *second = encode_base64url(claims);
    char *token = mem_alloc(strlen(first) + strlen(second) + strlen(signature) + 3);
    (void)sprintf(token, "%s.%s.%s", first, second, signature);
    free(first);
    free(second);
    return token;
}

static lapse_result verify_token(const char *token, struct lapse_error *error)
{
    json_t *claims = NULL;
    lapse_result result = token_verify(slice_str(token), keys, &terms, &claims, error);
    expect_eq(claims != NULL, lapse_is_ok(result));
    if (lapse_is_ok(result))
        expect_str_eq(json_string_value(json_object_get(claims, "sub")), "7");
    json_decref(claims);
    return result;
}

/* Verifies the token, checks the result, and frees the token. */
static void expect_reading(char *token, enum lapse_code code, const char *words)
{
    struct lapse_error error = {.message = ""};
    expect_eq(verify_token(token, &error).code, code, "%s: %s", words, error.message);
    expect_not_null(strstr(error.message, words), "\"%s\" is not in: %s", words, error.message);
    free(token);
}

static void expect_claims(const char *claims, enum lapse_code code, const char *words)
{
    expect_reading(sign_with(ec, "{\"alg\": \"ES256\", \"kid\": \"ec\"}", claims), code, words);
}

Test(token, four_algorithms_are_accepted)
{
    expect_reading(sign_with(rsa, "{\"alg\": \"RS256\", \"kid\": \"rsa\", \"typ\": \"JWT\"}", CLAIMS("")), LAPSE_OK,
                   "");
    expect_reading(sign_with(rsa, "{\"alg\": \"PS256\", \"kid\": \"rsa\"}", CLAIMS("")), LAPSE_OK, "");
    expect_reading(sign_with(ec, "{\"alg\": \"ES256\", \"kid\": \"ec\"}", CLAIMS("")), LAPSE_OK, "");
    expect_reading(sign_with(ec384, "{\"alg\": \"ES384\"}", CLAIMS("")), LAPSE_OK, "");
}

Test(token, unsigned_tokens_and_tokens_signed_with_the_public_key_are_rejected)
{
    static const char wanted[] = "not signed with RS256";
    char *public = cjose_jwk_to_json(rsa, false, NULL);
    cjose_jwk_t *secret = cjose_jwk_create_oct_spec((const uint8_t *)public, strlen(public), NULL);
    expect_reading(unsigned_token("{\"alg\": \"none\"}", CLAIMS(""), ""), LAPSE_UNAUTHENTICATED, wanted);
    expect_reading(unsigned_token("{\"alg\": \"None\"}", CLAIMS(""), "AAAA"), LAPSE_UNAUTHENTICATED, wanted);
    expect_reading(unsigned_token("{\"alg\": [\"RS256\"]}", CLAIMS(""), "AAAA"), LAPSE_UNAUTHENTICATED, wanted);
    expect_reading(unsigned_token("{}", CLAIMS(""), "AAAA"), LAPSE_UNAUTHENTICATED, wanted);
    expect_reading(sign_with(secret, "{\"alg\": \"HS256\", \"kid\": \"rsa\"}", CLAIMS("")), LAPSE_UNAUTHENTICATED,
                   wanted);
    cjose_jwk_release(secret);
    free(public);
}

Test(token, another_key_or_a_changed_claim_fails_verification)
{
    static const char wanted[] = "not signed by a key of its issuer";
    char *token = sign_with(ec, "{\"alg\": \"ES256\", \"kid\": \"ec\"}", CLAIMS(""));
    char *forged = encode_base64url(CLAIMS(", \"groups\": [\"admins\"]"));
    char *changed = mem_alloc(strlen(token) + strlen(forged) + 1);
    (void)sprintf(changed, "%.*s%s%s", (int)(strchr(token, '.') + 1 - token), token, forged, strrchr(token, '.'));
    free(forged);
    free(token);
    expect_reading(changed, LAPSE_NOT_FOUND, wanted);
    expect_reading(sign_with(outsider, "{\"alg\": \"ES256\", \"kid\": \"ec\"}", CLAIMS("")), LAPSE_NOT_FOUND, wanted);
    expect_reading(sign_with(outsider, "{\"alg\": \"ES256\"}", CLAIMS("")), LAPSE_NOT_FOUND, wanted);
    expect_reading(sign_with(ec, "{\"alg\": \"ES256\", \"kid\": \"new\"}", CLAIMS("")), LAPSE_NOT_FOUND, wanted);
    expect_reading(sign_with(weak, "{\"alg\": \"RS256\", \"kid\": \"weak\"}", CLAIMS("")), LAPSE_NOT_FOUND, wanted);
}

Test(token, a_token_that_is_not_an_id_token_is_rejected)
{
    expect_reading(sign_with(ec, "{\"alg\": \"ES256\", \"typ\": \"at+jwt\"}", CLAIMS("")), LAPSE_UNAUTHENTICATED,
                   "type at+jwt");
    expect_reading(unsigned_token("{\"alg\": \"ES256\", \"crit\": [\"b64\"], \"b64\": false}", CLAIMS(""), "AAAA"),
                   LAPSE_UNAUTHENTICATED, "crit");
    expect_reading(mem_strdup("not a token"), LAPSE_UNAUTHENTICATED, "not a signed token");
    expect_reading(mem_strdup("AAAA.AAAA"), LAPSE_UNAUTHENTICATED, "three parts");
    /* libcjose would terminate the process on this input. */
    expect_reading(mem_strdup("AAAAA===.AAAA.AAAA"), LAPSE_UNAUTHENTICATED, "three parts");
    expect_reading(mem_strdup("eyJhbGciOiJFUzI1NiJ9.AAAAA===.AAAA"), LAPSE_UNAUTHENTICATED, "three parts");
    expect_reading(mem_strdup("a.b.c"), LAPSE_UNAUTHENTICATED, "not a signed token");
    expect_reading(unsigned_token("{\"alg\": \"ES256\"}", CLAIMS(""), "AAAA.AAAA.AAAA"), LAPSE_UNAUTHENTICATED,
                   "three parts");
    expect_reading(mem_strdup(""), LAPSE_UNAUTHENTICATED, "0 bytes");
    expect_claims("[]", LAPSE_UNAUTHENTICATED, "iss");
    expect_claims("hello", LAPSE_UNAUTHENTICATED, "not a JSON object");
    expect_claims(CLAIMS(", \"sub\": \"8\""), LAPSE_UNAUTHENTICATED, "duplicate claim");
}

/* Returns a copy of the token with its signature replaced by `signature`, which is in base64url. */
static char *with_signature(const char *token, const char *signature)
{
    size_t len = (size_t)(strrchr(token, '.') + 1 - token);
    char *other = mem_alloc(len + strlen(signature) + 1);
    (void)sprintf(other, "%.*s%s", (int)len, token, signature);
    return other;
}

static char *encode_bytes(const uint8_t *bytes, size_t len)
{
    char *encoded = NULL;
    size_t n = 0;
    expect(cjose_base64url_encode(bytes, len, &encoded, &n, NULL));
    return encoded;
}

/* Replaces s with n - s on P-256. Any observer of a signature can derive this second valid signature. */
static void negate_signature(uint8_t signature[64])
{
    static const uint8_t n[32] = {0xff, 0xff, 0xff, 0xff, 0,    0,    0,    0,    0xff, 0xff, 0xff,
                                  0xff, 0xff, 0xff, 0xff, 0xff, 0xbc, 0xe6, 0xfa, 0xad, 0xa7, 0x17,
                                  0x9e, 0x84, 0xf3, 0xb9, 0xca, 0xc2, 0xfc, 0x63, 0x25, 0x51};
    for (int i = 31, borrow = 0; i >= 0; i--) {
        int digit = n[i] - signature[32 + i] - borrow;
        borrow = digit < 0;
        signature[32 + i] = (uint8_t)digit;
    }
}

Test(token, a_token_is_recognized_with_another_signature)
{
    char *token = sign_with(ec, "{\"alg\": \"ES256\", \"kid\": \"ec\"}", CLAIMS("")), *text = strrchr(token, '.') + 1;
    uint8_t *signature = NULL, longer[66] = {0};
    size_t len = 0;
    uint8_t hash[SHA256_BYTES], again[SHA256_BYTES];
    token_fingerprint(slice_str(token), hash);
    expect(cjose_base64url_decode(text, strlen(text), &signature, &len, NULL));
    expect_eq(len, 64);
    memcpy(longer + 1, signature, 32);
    memcpy(longer + 34, signature + 32, 32);
    negate_signature(signature);
    char *other = encode_bytes(signature, 64), *mirrored = with_signature(token, other);
    char *padded = encode_bytes(longer, sizeof longer);
    token_fingerprint(slice_str(mirrored), again);
    expect_arr_eq(again, hash, SHA256_BYTES);
    expect_reading(mirrored, LAPSE_OK, "");
    expect_reading(with_signature(token, padded), LAPSE_NOT_FOUND, "not signed by a key");
    text[strlen(text) - 1]++; /* Changes an unused padding bit. */
    expect_reading(token, LAPSE_UNAUTHENTICATED, "three parts");
    free(padded);
    free(other);
    free(signature);
}

#define WITH(issuer, audience)                                                                                         \
    "{\"iss\": " issuer ", \"aud\": " audience ", \"exp\": 1800000300, \"iat\": 1800000000, \"sub\": \"7\""

Test(token, issuer_and_audience_must_match)
{
    expect_claims(WITH("\"https://login.example/\"", "\"lapse\"") "}", LAPSE_UNAUTHENTICATED, "(iss)");
    expect_claims(WITH("\"https://login.example\"", "\"other\"") "}", LAPSE_UNAUTHENTICATED, "(aud)");
    expect_claims(WITH("\"https://login.example\"", "[\"other\", 7]") "}", LAPSE_UNAUTHENTICATED, "(aud)");
    expect_claims(WITH("\"https://login.example\"", "{\"lapse\": 1}") "}", LAPSE_UNAUTHENTICATED, "(aud)");
    expect_claims(WITH("\"https://login.example\"", "[\"lapse\", \"other\"]") "}", LAPSE_UNAUTHENTICATED, "(azp)");
    expect_claims(WITH("\"https://login.example\"", "[\"lapse\", \"other\"]") ", \"azp\": \"lapse\"}", LAPSE_OK, "");
    expect_claims(CLAIMS(", \"azp\": \"other\""), LAPSE_UNAUTHENTICATED, "(azp)");
    terms.person = false;
    expect_claims(CLAIMS(", \"azp\": \"other\""), LAPSE_OK, "");
}

Test(token, a_token_is_valid_only_in_its_period_with_a_minute_of_clock_skew)
{
    static const struct {
        int64_t now_s;
        enum lapse_code code;
        const char *words;
    } cases[] = {
        {NOW_S - 61, LAPSE_OUT_OF_RANGE, "clock"},
        {NOW_S - 60, LAPSE_OK, ""},
        {NOW_S + 359, LAPSE_OK, ""},
        {NOW_S + 360, LAPSE_OUT_OF_RANGE, "expired 60 s ago"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        terms.now_ms = cases[i].now_s * 1000;
        expect_claims(CLAIMS(""), cases[i].code, cases[i].words);
    }
    terms.now_ms = NOW_S * 1000LL;
    expect_claims(CLAIMS(", \"nbf\": 1800000061"), LAPSE_OUT_OF_RANGE, "not valid for another 61 s");
    expect_claims(CLAIMS(", \"nbf\": \"soon\""), LAPSE_UNAUTHENTICATED, "exp, iat, nbf");
    expect_claims("{\"iss\": \"https://login.example\", \"aud\": \"lapse\", \"iat\": 1800000000}",
                  LAPSE_UNAUTHENTICATED, "exp, iat, nbf");
    expect_claims("{\"iss\": \"https://login.example\", \"aud\": \"lapse\", \"iat\": 1, \"exp\": 1e300}",
                  LAPSE_UNAUTHENTICATED, "exp, iat, nbf");
}

Test(token, a_user_token_is_bound_to_the_key_of_the_user)
{
    terms.nonce = NONCE_REQUIRED;
    expect_claims(CLAIMS(NONCE), LAPSE_OK, "");
    expect_claims(CLAIMS(""), LAPSE_UNAUTHENTICATED, "(nonce)");
    terms.key[31] = 1;
    expect_claims(CLAIMS(NONCE), LAPSE_UNAUTHENTICATED, "(nonce)");
    terms.nonce = NONCE_IF_PRESENT;
    expect_claims(CLAIMS(NONCE), LAPSE_UNAUTHENTICATED, "(nonce)");
    expect_claims(CLAIMS(", \"nonce\": null"), LAPSE_UNAUTHENTICATED, "(nonce)");
    terms.nonce = NONCE_IGNORED;
    expect_claims(CLAIMS(NONCE), LAPSE_OK, "");
}

Test(token, a_set_without_a_usable_key_is_refused)
{
    static const char *const sets[] = {
        "{}",
        "[]",
        "{\"keys\": []}",
        "{\"keys\": [{\"kty\": \"oct\", \"k\": \"AAAA\"}]}",
        "{\"keys\": [{\"kty\": \"RSA\", \"n\": \"AAAAA===\", \"e\": \"AQAB\"}]}",
        "{\"keys\": [7, {}, {\"kty\": \"RSA\"}, {\"kty\": \"EC\", \"crv\": \"P-256\"}]}"};
    struct lapse_error error;
    for (size_t i = 0; i < ARRAY_LEN(sets); i++) {
        json_t *set = json_loads(sets[i], 0, NULL);
        struct token_keys *read = NULL;
        expect_eq(token_keys_read(set, &read, &error).code, LAPSE_INVALID_ARGUMENT, "%s", sets[i]);
        expect_null(read);
        json_decref(set);
    }
}
