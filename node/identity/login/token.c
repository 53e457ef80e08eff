#include "node/identity/login/token.h"

#include <cjose/cjose.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/base64.h"
#include "base/check.h"
#include "base/limits.h"
#include "node/identity/login/limits.h"

#define REFUSE(error, ...) lapse_fail(error, LAPSE_UNAUTHENTICATED, __VA_ARGS__)
#define RSA_BITS_MIN 2048u
/* Maximum clock skew between an issuer and the cluster. */
#define LEEWAY_S (TOKEN_LEEWAY_MS / 1000)

/* --- base64url: validated first, because libcjose 0.6.2 aborts the process on invalid input ----------------------- */

/* Returns true if the token has three parts. The signature may be empty. It must be canonical, because otherwise one
 * signature could be written in several ways. */
static bool is_well_formed(struct slice token)
{
    uint32_t parts = 1;
    for (const uint8_t *dot; (dot = memchr(token.data, '.', token.len)) != NULL; parts++) {
        size_t len = (size_t)(dot - token.data);
        if (!base64url_is_valid(slice_of(token.data, len)))
            return false;
        token = slice_of(dot + 1, token.len - len - 1);
    }
    return parts == 3 && base64url_is_canonical(token);
}

static struct slice signature_of(struct slice token)
{
    const uint8_t *dot = memrchr(token.data, '.', token.len);
    return slice_of(dot + 1, token.len - (size_t)(dot + 1 - token.data));
}

/* --- Keys --------------------------------------------------------------------------------------------------------- */

struct token_key {
    cjose_jwk_t *jwk;
    char *algorithm; /* The key's only permitted algorithm, or NULL if unspecified. */
};

struct token_keys {
    struct token_key *items;
    size_t n;
};

static const struct {
    const char *name;
    cjose_jwk_kty_t type;
    size_t bits_min, bits_max;
} algorithms[] = {
    {"RS256", CJOSE_JWK_KTY_RSA, RSA_BITS_MIN, SIZE_MAX},
    {"PS256", CJOSE_JWK_KTY_RSA, RSA_BITS_MIN, SIZE_MAX},
    {"ES256", CJOSE_JWK_KTY_EC, 256, 256},
    {"ES384", CJOSE_JWK_KTY_EC, 384, 384},
};

/* Returns the algorithm's index in the table, or -1. */
static int algorithm_named(const char *name)
{
    for (size_t i = 0; name != NULL && i < ARRAY_LEN(algorithms); i++)
        if (strcmp(name, algorithms[i].name) == 0)
            return (int)i;
    return -1;
}

static bool fits_algorithm(const struct token_key *key, int algorithm)
{
    size_t bits = cjose_jwk_get_keysize(key->jwk, NULL);
    return cjose_jwk_get_kty(key->jwk, NULL) == algorithms[algorithm].type && bits >= algorithms[algorithm].bits_min &&
           bits <= algorithms[algorithm].bits_max &&
           (key->algorithm == NULL || strcmp(key->algorithm, algorithms[algorithm].name) == 0);
}

static bool fits_any(const struct token_key *key)
{
    for (int i = 0; i < (int)ARRAY_LEN(algorithms); i++)
        if (fits_algorithm(key, i))
            return true;
    return false;
}

static void key_free(struct token_key *key)
{
    (void)cjose_jwk_release(key->jwk);
    free(key->algorithm);
}

/* Imports the public part of a key into libcjose. Returns NULL if its numbers are invalid. */
static cjose_jwk_t *import_key(const json_t *value)
{
    static const char *const strings[] = {"kty", "kid", "crv"}, *const numbers[] = {"n", "e", "x", "y"};
    json_t *public = json_object();
    bool ok = true;
    for (size_t i = 0; i < ARRAY_LEN(strings); i++)
        if (json_is_string(json_object_get(value, strings[i])))
            CHECK(json_object_set(public, strings[i], json_object_get(value, strings[i])) == 0);
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++) {
        json_t *number = json_object_get(value, numbers[i]);
        ok = ok && (number == NULL || (json_is_string(number) && json_string_length(number) > 0 &&
                                       base64url_is_valid(slice_str(json_string_value(number)))));
        if (ok && number != NULL)
            CHECK(json_object_set(public, numbers[i], number) == 0);
    }
    cjose_jwk_t *key = ok ? cjose_jwk_import_json(public, NULL) : NULL;
    json_decref(public);
    return key;
}

static void add_key(struct token_keys *keys, const json_t *value)
{
    const char *use = json_string_value(json_object_get(value, "use"));
    const char *algorithm = json_string_value(json_object_get(value, "alg"));
    struct token_key key = {.jwk = NULL};
    if (use != NULL && strcmp(use, "sig") != 0)
        return;
    key.jwk = import_key(value);
    if (key.jwk == NULL)
        return;
    key.algorithm = algorithm == NULL ? NULL : mem_strdup(algorithm);
    if (fits_any(&key))
        keys->items[keys->n++] = key;
    else
        key_free(&key);
}

lapse_result token_keys_read(const json_t *set, struct token_keys **keys, struct lapse_error *error)
{
    const json_t *list = json_object_get(set, "keys");
    struct token_keys *read = mem_calloc(1, sizeof *read);
    read->items = mem_calloc(json_array_size(list) + 1, sizeof read->items[0]);
    for (size_t i = 0; i < json_array_size(list); i++)
        add_key(read, json_array_get(list, i));
    if (read->n == 0) {
        token_keys_free(read);
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid key set (JWKS): it is malformed or has no key for RS256, PS256, ES256 or ES384");
    }
    *keys = read;
    return lapse_ok();
}

void token_keys_free(struct token_keys *keys)
{
    if (keys == NULL)
        return;
    for (size_t i = 0; i < keys->n; i++)
        key_free(&keys->items[i]);
    free(keys->items);
    free(keys);
}

/* --- Signature ---------------------------------------------------------------------------------------------------- */

static bool has_id(const struct token_key *key, const char *id)
{
    const char *own = cjose_jwk_get_kid(key->jwk, NULL);
    return id == NULL || (own != NULL && strcmp(own, id) == 0);
}

/* The length is checked here because libcjose also accepts an ECDSA signature whose numbers have leading zeros. */
static bool has_length_of(struct slice signature, const struct token_key *key)
{
    size_t number = (cjose_jwk_get_keysize(key->jwk, NULL) + 7) / 8;
    return signature.len * 3 / 4 == (cjose_jwk_get_kty(key->jwk, NULL) == CJOSE_JWK_KTY_EC ? 2 * number : number);
}

static bool is_signed(cjose_jws_t *jws, struct slice signature, const struct token_keys *keys, int algorithm)
{
    const char *id = cjose_header_get(cjose_jws_get_protected(jws), CJOSE_HDR_KID, NULL);
    for (size_t i = 0; keys != NULL && i < keys->n; i++)
        if (has_id(&keys->items[i], id) && fits_algorithm(&keys->items[i], algorithm) &&
            has_length_of(signature, &keys->items[i]) && cjose_jws_verify(jws, keys->items[i].jwk, NULL))
            return true;
    return false;
}

/* Checks the header, before any key is tried. */
static lapse_result check_header(const json_t *header, int *algorithm, struct lapse_error *error)
{
    const char *type = json_string_value(json_object_get(header, "typ"));
    *algorithm = algorithm_named(json_string_value(json_object_get(header, "alg")));
    if (*algorithm < 0)
        return REFUSE(error, "the token is not signed with RS256, PS256, ES256 or ES384; configure the issuer to use "
                             "one of these algorithms");
    if (json_object_get(header, "crit") != NULL)
        return REFUSE(error, "the token requires an unsupported extension (crit); configure the issuer to omit it");
    /* Check the type, because access tokens and logout tokens have the same issuer and keys as identity tokens. */
    if (type != NULL && strcasecmp(type, "JWT") != 0)
        return REFUSE(error, "the token is of type %.32s; send the identity token instead", type);
    return lapse_ok();
}

/* Decodes the part before the first dot. The header is read this way so that the caller gets a specific error, because
 * libcjose rejects unsupported tokens while it parses them. */
static json_t *read_first_part(struct slice token)
{
    const uint8_t *dot = memchr(token.data, '.', token.len);
    uint8_t *text = NULL;
    size_t len = 0;
    if (dot == NULL || !cjose_base64url_decode((const char *)token.data, (size_t)(dot - token.data), &text, &len, NULL))
        return NULL;
    json_t *part = json_loadb((const char *)text, len, JSON_REJECT_DUPLICATES, NULL);
    free(text);
    return part;
}

static lapse_result verify_signature(struct slice token, const struct token_keys *keys, int algorithm, json_t **claims,
                                     struct lapse_error *error)
{
    cjose_jws_t *jws = cjose_jws_import((const char *)token.data, token.len, NULL);
    uint8_t *text = NULL;
    size_t len = 0;
    lapse_result result = lapse_ok();
    if (jws == NULL)
        result = REFUSE(error, "not a signed token (JWT): libcjose cannot parse it");
    else if (!is_signed(jws, signature_of(token), keys, algorithm))
        result = lapse_fail(error, LAPSE_NOT_FOUND,
                            "the token is not signed by a key of its issuer; get a new token from the selected issuer");
    else if (!cjose_jws_get_plaintext(jws, &text, &len, NULL) ||
             (*claims = json_loadb((const char *)text, len, JSON_REJECT_DUPLICATES, NULL)) == NULL)
        result = REFUSE(error, "the token's claims are not a JSON object, or contain a duplicate claim");
    if (jws != NULL)
        cjose_jws_release(jws);
    return result;
}

/* --- Claims ------------------------------------------------------------------------------------------------------- */

static bool is_for(const json_t *audience, const char *client_id)
{
    if (json_is_string(audience))
        return strcmp(json_string_value(audience), client_id) == 0;
    for (size_t i = 0; i < json_array_size(audience); i++)
        if (json_is_string(json_array_get(audience, i)) &&
            strcmp(json_string_value(json_array_get(audience, i)), client_id) == 0)
            return true;
    return false;
}

json_t *token_read_unverified(struct slice token)
{
    if (token.len == 0 || !is_well_formed(token))
        return NULL;
    const uint8_t *claims = (const uint8_t *)memchr(token.data, '.', token.len) + 1;
    return read_first_part(slice_of(claims, token.len - (size_t)(claims - token.data)));
}

enum token_match token_match_issuer(const json_t *claims, struct slice url, struct slice client_id)
{
    const json_t *issuer = json_object_get(claims, "iss");
    char audience[LIMIT_CLIENT_ID + 1];
    if (!json_is_string(issuer) || !slice_equal(slice_str(json_string_value(issuer)), url))
        return TOKEN_MATCHES_NOTHING;
    return slice_to_cstr(client_id, audience, sizeof audience) && is_for(json_object_get(claims, "aud"), audience)
               ? TOKEN_MATCHES_AUDIENCE
               : TOKEN_MATCHES_ISSUER;
}

static lapse_result check_parties(const json_t *claims, const struct token_terms *terms, struct lapse_error *error)
{
    const json_t *audience = json_object_get(claims, "aud"), *party = json_object_get(claims, "azp");
    const enum token_match match = token_match_issuer(claims, terms->issuer, terms->client_id);
    if (match == TOKEN_MATCHES_NOTHING)
        return REFUSE(error, "the token was not issued by %.*s (iss); log in with the issuer of the token",
                      (int)terms->issuer.len, (const char *)terms->issuer.data);
    if (match != TOKEN_MATCHES_AUDIENCE)
        return REFUSE(error, "the token is for a different audience (aud); request a token for %.*s from the issuer",
                      (int)terms->client_id.len, (const char *)terms->client_id.data);
    if (terms->person && (party != NULL || json_array_size(audience) > 1) &&
        (!json_is_string(party) || !slice_equal(slice_str(json_string_value(party)), terms->client_id)))
        return REFUSE(error, "the token was issued to a different client (azp); log in with `lapse login`");
    return lapse_ok();
}

/* Reads a time in seconds. Returns false if the claim is missing or invalid. */
static bool read_time(const json_t *claims, const char *name, int64_t *time_s)
{
    const json_t *value = json_object_get(claims, name);
    double number = json_number_value(value);
    bool ok = json_is_number(value) && number >= 0 && number <= LIMIT_TIME_MS_MAX / 1000;
    *time_s = ok ? (int64_t)number : 0;
    return ok;
}

static lapse_result check_times(const json_t *claims, int64_t now_ms, struct lapse_error *error)
{
    int64_t now_s = now_ms / 1000, until_s, issued_s, from_s = 0;
    if (!read_time(claims, "exp", &until_s) || !read_time(claims, "iat", &issued_s) ||
        (json_object_get(claims, "nbf") != NULL && !read_time(claims, "nbf", &from_s)))
        return REFUSE(error, "the token has a missing or invalid validity period (exp, iat, nbf), so it is not an "
                             "OpenID identity token");
    if (now_s >= until_s + LEEWAY_S)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "the token expired %lld s ago; get a new token, or log in again",
                          (long long)(now_s - until_s));
    from_s = from_s > issued_s ? from_s : issued_s;
    if (from_s > now_s + LEEWAY_S)
        return lapse_fail(
            error, LAPSE_OUT_OF_RANGE,
            "the token is not valid for another %lld s; check the clocks of the issuer and of this cluster",
            (long long)(from_s - now_s));
    return lapse_ok();
}

static lapse_result check_nonce(const json_t *claims, const struct token_terms *terms, struct lapse_error *error)
{
    const json_t *nonce = json_object_get(claims, "nonce");
    char wanted[BASE64_SIZE(sizeof terms->key)];
    if (terms->nonce == NONCE_IGNORED || (nonce == NULL && terms->nonce == NONCE_IF_PRESENT))
        return lapse_ok();
    base64url_encode(slice_of(terms->key, sizeof terms->key), wanted);
    bool same = json_is_string(nonce) && strcmp(json_string_value(nonce), wanted) == 0;
    return same ? lapse_ok()
                : REFUSE(error, "the token was issued for another key (nonce); log in again from this machine");
}

lapse_result token_verify(struct slice token, const struct token_keys *keys, const struct token_terms *terms,
                          json_t **claims, struct lapse_error *error)
{
    json_t *read = NULL, *header = NULL;
    int algorithm = -1;
    if (token.len == 0 || token.len > LIMIT_IDENTITY_TOKEN)
        return REFUSE(error, "the token has %zu bytes; an identity token must have 1 to %u bytes", token.len,
                      LIMIT_IDENTITY_TOKEN);
    if (!is_well_formed(token))
        return REFUSE(error,
                      "not a signed token (JWT): expected three parts in canonical base64url, separated by dots");
    header = read_first_part(token);
    lapse_result result = json_is_object(header)
                              ? check_header(header, &algorithm, error)
                              : REFUSE(error, "not a signed token (JWT): its header is not a JSON object");
    json_decref(header);
    if (lapse_is_ok(result))
        result = verify_signature(token, keys, algorithm, &read, error);
    if (lapse_is_ok(result))
        result = check_parties(read, terms, error);
    if (lapse_is_ok(result))
        result = check_times(read, terms->now_ms, error);
    if (lapse_is_ok(result))
        result = check_nonce(read, terms, error);
    if (lapse_is_ok(result))
        *claims = read;
    else
        json_decref(read);
    return result;
}

/* --- Fingerprint -------------------------------------------------------------------------------------------------- */

void token_fingerprint(struct slice token, uint8_t hash[SHA256_BYTES])
{
    const struct slice signed_part = slice_of(token.data, token.len - signature_of(token).len - 1);
    sha256_of(&signed_part, 1, hash);
}
