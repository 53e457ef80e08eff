/* Login certificates, and the signers with which nodes issue them.
 *
 *   login CA           has a marker extension; its key is kept offline         lapse pki login-authority
 *     login signer     one per node, so that the deny list can name it         lapse pki login-signer NODE
 *       certificate    for a person or a workload, valid for about an hour     login_sign
 *
 * Under a marked CA, net/tls/tls_verify.c accepts only people and workloads, and only as clients. A stolen signer
 * therefore cannot issue a node certificate. A certificate also contains the expiry time of its login, at which its
 * connections are closed. See docs/design/identity.md#logins. */
#ifndef LAPSE_NET_PKI_LOGIN_CERTIFICATE_H
#define LAPSE_NET_PKI_LOGIN_CERTIFICATE_H

#include "base/bytes.h"
#include "net/stream.h"

#define LOGIN_KEY_BYTES 32

/* A node's intermediate CA for login certificates. It is immutable, so any thread may use it. */
struct login_signer;

/* Loads a signer from the PEM files that `lapse pki login-signer` creates. Returns INVALID_ARGUMENT, UNAUTHENTICATED
 * or UNAVAILABLE (see pem_file.h) with the file's name and the problem. The caller frees `*signer`. */
lapse_result login_signer_load(const char *certificate, const char *key, struct login_signer **signer,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Returns whether a CA file contains the login CA that issued the signer. */
bool login_signer_has_issuer_in(const struct login_signer *signer, const struct buf *ca_file);
/* Returns whether the signer is listed in a CRL of a CA file, or in a CRL that this process has loaded earlier. */
bool login_signer_is_revoked_in(const struct login_signer *signer, const struct buf *ca_file);
void login_signer_free(struct login_signer *signer); /* Accepts NULL. */
struct validity login_signer_validity(const struct login_signer *signer);
/* Returns the ID of the node that the signer was issued for, or 0 if it names none. */
uint64_t login_signer_node(const struct login_signer *signer);

/* Computes the SHA-256 of the public key in a certificate request (PKCS #10, DER), as in stream_peer.key_sha256.
 * Returns INVALID_ARGUMENT if the request is not signed with that key, or if the key is not P-256, P-384, Ed25519 or
 * RSA with 2048 to 4096 bits. */
lapse_result login_request_key(struct slice request, uint8_t key[LOGIN_KEY_BYTES],
                               struct lapse_error *error) LAPSE_MUST_USE;

struct login_terms {
    struct slice request; /* The certificate request. Only its key is used. */
    /* The principal in canonical form. net/tls/login_uri.h defines its URI in the certificate. */
    struct slice principal;
    /* Expiry of the certificate. It is capped at the expiry of the login and of the signer's certificate. */
    int64_t until_ms;
    int64_t login_until_ms; /* Expiry of the login. This time and `until_ms` are rounded down to whole seconds. */
};
/* Issues a certificate and appends it and the signer's certificate to `chain` in PEM. Returns INVALID_ARGUMENT if the
 * request is invalid (see login_request_key) or the principal cannot be encoded. Returns FAILED_PRECONDITION if the
 * signer or the login has expired. */
lapse_result login_sign(const struct login_signer *signer, const struct login_terms *terms, struct buf *chain,
                        struct lapse_error *error) LAPSE_MUST_USE;

#endif
