/* A small certificate authority for development and small deployments: `lapse pki` and `lapsed --dev` use it. ECDSA
 * P-256, SHA-256, X.509 v3. Larger sites bring their own (SPIRE, step-ca, Vault): Lapse only needs leafs with one URI
 * SAN.
 *
 * `passphrase` encrypts an authority's new key, and opens an encrypted one. With NULL a new key is not encrypted, and
 * the passphrase of an encrypted one is asked on the terminal. */
#ifndef LAPSE_NET_PKI_PKI_H
#define LAPSE_NET_PKI_PKI_H

#include "base/result.h"

#include <stdint.h>

/* Writes DIR/ca.pem and DIR/ca.key (0600; DIR is made 0700 if absent). ALREADY_EXISTS rather than overwriting.
 * `domain`: SPIFFE trust domain. */
lapse_result pki_init(const char *dir, const char *domain, uint32_t days, const char *passphrase,
                      struct lapse_error *error) LAPSE_MUST_USE;

struct pki_request {
    const char *principal;    /* full SPIFFE ID, or a path that is put under the CA's domain: "user/dev1" */
    const char *name;         /* base name of the files: DIR/NAME.pem, DIR/NAME.key */
    const char *const *hosts; /* DNS names and IP addresses for servers; NULL-terminated; may be NULL */
    uint32_t days;
    const char *key_from; /* the file of a signing request (PEM): only its key is used, and no NAME.key is written */
    const char *passphrase;
};
/* Issues a leaf (client and server auth). ALREADY_EXISTS when a file is there. FAILED_PRECONDITION without a CA in DIR.
 */
lapse_result pki_issue(const char *dir, const struct pki_request *request, struct lapse_error *error) LAPSE_MUST_USE;

/* Writes DIR/login-ca.pem and DIR/login-ca.key: the root of all logins' certificates (net/pki/login_certificate.h).
 * Nodes and enforcement points get its certificate among their authorities; its key stays offline. Otherwise as
 * pki_init. */
lapse_result pki_init_logins(const char *dir, const char *domain, uint32_t days, const char *passphrase,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Writes DIR/login-signer-NODE.pem and .key: with them that node signs logins' certificates. FAILED_PRECONDITION
 * without a login authority in DIR. Of `request` it uses days, key_from and passphrase. */
lapse_result pki_issue_login_signer(const char *dir, uint64_t node, const struct pki_request *request,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* Puts the certificate in the file `path` on the list of revoked ones in DIR/ca.pem. NOT_FOUND: no certificate there;
 * FAILED_PRECONDITION: another authority issued it; ALREADY_EXISTS: it is on the list. A login signer is revoked with
 * DIR/login-ca.key, and any other certificate with DIR/ca.key. */
lapse_result pki_revoke(const char *dir, const char *path, const char *passphrase,
                        struct lapse_error *error) LAPSE_MUST_USE;

#endif
