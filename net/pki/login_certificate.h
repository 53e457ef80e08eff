/* Certificates for logins, and the signers with which nodes issue them.
 *
 *   login authority    its certificate bears a mark; its key is offline        lapse pki login-authority
 *     login signer     one for each node: the deny list can name it            lapse pki login-signer NODE
 *       certificate    a person or a workload, for an hour or so               login_sign
 *
 * Below a marked authority net/tls/tls_verify.c accepts people and workloads only, as clients only, whoever signed: a
 * stolen signer can't issue a node's certificate. The certificate also says when the login ends, and its connections
 * end then, too. Reasons: docs/decisions/0040-logins.md. */
#ifndef LAPSE_NET_PKI_LOGIN_CERTIFICATE_H
#define LAPSE_NET_PKI_LOGIN_CERTIFICATE_H

#include "base/bytes.h"
#include "net/stream.h"

#define LOGIN_KEY_BYTES 32

/* Immutable: any thread. */
struct login_signer;

/* Loads a signer from PEM files as `lapse pki login-signer` makes them. INVALID_ARGUMENT or UNAUTHENTICATED, with the
 * file's name and what is wrong with it. */
lapse_result login_signer_load(const char *certificate, const char *key, struct login_signer **signer,
                               struct lapse_error *error) LAPSE_MUST_USE;
void login_signer_free(struct login_signer *signer); /* accepts NULL */
struct validity login_signer_validity(const struct login_signer *signer);
/* Returns the ID of the node that the signer was issued for, or 0 if it names none. */
uint64_t login_signer_node(const struct login_signer *signer);

/* The SHA-256 of the key in a request (PKCS #10, DER), as stream_peer.key_sha256 has it for the certificate.
 * INVALID_ARGUMENT: it is not signed with that key, or the key is not one of P-256, P-384, Ed25519 and RSA with 2048 to
 * 4096 bits. */
lapse_result login_request_key(struct slice request, uint8_t key[LOGIN_KEY_BYTES],
                               struct lapse_error *error) LAPSE_MUST_USE;

struct login_terms {
    struct slice request;   /* only its key is used */
    struct slice principal; /* in canonical form; net/tls/login_uri.h defines its URI */
    int64_t until_ms;       /* the certificate's end; it is never beyond the login's or the signer's own */
    int64_t login_until_ms; /* in whole seconds, rounded down, like the above */
};
/* Appends the certificate and the signer's own to `chain`, in PEM. INVALID_ARGUMENT: as login_request_key, or a name
 * that no certificate can hold. FAILED_PRECONDITION: the signer or the login has expired. */
lapse_result login_sign(const struct login_signer *signer, const struct login_terms *terms, struct buf *chain,
                        struct lapse_error *error) LAPSE_MUST_USE;

#endif
