/* A node's key for signing heads, and the encoding of heads (lapse.v1.SignedHead). It uses Ed25519 from OpenSSL.
 * Several threads may use a key at once. */
#ifndef LAPSE_NODE_AUDIT_AUDIT_SIGN_H
#define LAPSE_NODE_AUDIT_AUDIT_SIGN_H

#include "node/audit/audit.h"

struct audit_key;

/* Reads DIR/audit.key, or creates it with mode 0600, and writes its public key to DIR/audit.pub. Returns
 * FAILED_PRECONDITION if the key is invalid or accessible to other users, and UNAVAILABLE on an I/O error. */
lapse_result audit_key_open(const char *dir, struct audit_key **key, struct lapse_error *error) LAPSE_MUST_USE;
void audit_key_free(struct audit_key *key); /* Accepts NULL. */
void audit_key_public(const struct audit_key *key, uint8_t out[AUDIT_KEY_BYTES]);

/* Appends the signed head. Returns RESOURCE_EXHAUSTED if it exceeds the buffer's limit. */
lapse_result audit_head_sign(const struct audit_key *key, const struct chain_statement *statement,
                             struct buf *out) LAPSE_MUST_USE;
/* Parses an unverified head. Returns INVALID_ARGUMENT if it is malformed or belongs to another cluster. */
lapse_result audit_head_read(struct slice bytes, struct slice cluster, struct audit_claim *claim,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Returns whether the claim's signature is valid for its own public key. */
bool audit_claim_is_signed(const struct audit_claim *claim, struct slice cluster);

#endif
