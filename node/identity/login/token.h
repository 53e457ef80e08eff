/* Identity tokens: signed by one of the issuer's keys, for us, now, for this key. libcjose handles signatures and keys
 * (docs/design/identity.md#identity-tokens); no I/O, no clock.
 *
 * RS256, PS256, ES256 and ES384 are accepted. A token signed with a secret that both sides have ("HS256"), or not
 * signed at all ("none"), proves nothing. */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_TOKEN_H
#define LAPSE_NODE_IDENTITY_LOGIN_TOKEN_H

#include <jansson.h>

#include "base/bytes.h"
#include "base/sha256.h"

/* The public keys of an issuer (RFC 7517). */
struct token_keys;

/* Keys that can't sign tokens for us are skipped. INVALID_ARGUMENT: not a set of keys, or none is left. */
lapse_result token_keys_read(const json_t *set, struct token_keys **keys, struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void token_keys_free(struct token_keys *keys);

enum token_nonce {
    NONCE_IGNORED,    /* workloads get their tokens without asking us for anything */
    NONCE_IF_PRESENT, /* a renewed token may have none */
    NONCE_REQUIRED
};

struct token_terms {
    struct slice issuer, client_id;
    int64_t now_ms;
    bool person; /* and not a workload, whose `azp` is whoever asked for the token */
    enum token_nonce nonce;
    uint8_t key[SHA256_BYTES]; /* `nonce` is its base64url, without padding */
};

/* Checks everything in a token except the identity. On success the caller owns `*claims`. NOT_FOUND: signed by a key
 * that is not (or not any more, or not yet) among `keys`, which may be NULL; OUT_OF_RANGE: it has expired, or isn't
 * valid yet; UNAUTHENTICATED: anything else that is wrong. */
lapse_result token_verify(struct slice token, const struct token_keys *keys, const struct token_terms *terms,
                          json_t **claims, struct lapse_error *error) LAPSE_MUST_USE;

/* How long after its expiry a token is still accepted. */
#define TOKEN_LEEWAY_MS 60000

/* Computes the hash by which a verified token is recognised again: SHA-256 of the signed part. The signature is left
 * out because a bearer can turn a valid ECDSA signature into a second valid one. */
void token_fingerprint(struct slice token, uint8_t hash[SHA256_BYTES]);

#endif
