/* Verifies identity tokens: the signature by one of the issuer's keys, the audience, the validity period, and the
 * binding to the client's key. libcjose handles signatures and keys (docs/design/identity.md#identity-tokens). This
 * module does no I/O and reads no clock.
 *
 * RS256, PS256, ES256 and ES384 are accepted. A token that is signed with a shared secret ("HS256") or unsigned
 * ("none") proves nothing. */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_TOKEN_H
#define LAPSE_NODE_IDENTITY_LOGIN_TOKEN_H

#include <jansson.h>

#include "base/bytes.h"
#include "base/sha256.h"

/* The public keys of an issuer (RFC 7517). */
struct token_keys;

/* Reads a key set, skipping the keys that cannot sign acceptable tokens. Returns INVALID_ARGUMENT if it is malformed or
 * no key remains. */
lapse_result token_keys_read(const json_t *set, struct token_keys **keys, struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void token_keys_free(struct token_keys *keys);

enum token_nonce {
    NONCE_IGNORED,    /* Workloads obtain their tokens without involving Lapse. */
    NONCE_IF_PRESENT, /* A renewed token may have none. */
    NONCE_REQUIRED
};

struct token_terms {
    struct slice issuer, client_id;
    int64_t now_ms;
    bool person; /* False for a workload's token, in which `azp` may name any party that requested the token. */
    enum token_nonce nonce;
    /* Hash of the client's public key. The token's `nonce` must be this hash in base64url, without padding. */
    uint8_t key[SHA256_BYTES];
};

/* Checks everything in a token except the claims that identify the caller. On success the caller owns `*claims`. `keys`
 * may be NULL. The errors are:
 * - NOT_FOUND if no key among `keys` has signed it.
 * - OUT_OF_RANGE if it has expired or is not valid yet.
 * - UNAUTHENTICATED for any other defect. */
lapse_result token_verify(struct slice token, const struct token_keys *keys, const struct token_terms *terms,
                          json_t **claims, struct lapse_error *error) LAPSE_MUST_USE;

/* How well a token's unverified claims match an issuer's settings. */
enum token_match { TOKEN_MATCHES_NOTHING, TOKEN_MATCHES_ISSUER, TOKEN_MATCHES_AUDIENCE };
/* Returns the token's claims without verifying them, or NULL if it is malformed. Use them only to select the issuer
 * that verifies the token. The caller owns the result. */
json_t *token_read_unverified(struct slice token);
/* Compares `iss` and, if that matches, `aud`. */
enum token_match token_match_issuer(const json_t *claims, struct slice url, struct slice client_id);

/* Time after its expiry for which a token is still accepted. */
#define TOKEN_LEEWAY_MS 60000

/* Computes the hash by which a verified token is recognised again: SHA-256 of the signed part. The signature is left
 * out because a bearer can turn a valid ECDSA signature into a second valid one. */
void token_fingerprint(struct slice token, uint8_t hash[SHA256_BYTES]);

#endif
