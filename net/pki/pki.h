/* A small certificate authority (CA) for development and small deployments, used by `lapse pki` and `lapsed --dev`. It
 * uses ECDSA P-256, SHA-256 and X.509 v3. Larger sites use their own CA (SPIRE, step-ca, Vault), because Lapse requires
 * only leaf certificates with one URI SAN.
 *
 * `passphrase` encrypts a new CA key or decrypts an existing one. If it is NULL, a new key is stored unencrypted, and
 * OpenSSL prompts on the terminal for the passphrase of an encrypted key. */
#ifndef LAPSE_NET_PKI_PKI_H
#define LAPSE_NET_PKI_PKI_H

#include "base/result.h"

#include <stdint.h>

/* Creates a CA for the SPIFFE trust domain `domain` in DIR/ca.pem and DIR/ca.key (mode 0600). DIR is created with mode
 * 0700 if necessary. Returns ALREADY_EXISTS instead of overwriting either file. Also writes DIR/server-ca.crt, the CA
 * file for standard clients, which never contains a CRL or the login CA. */
lapse_result pki_init(const char *dir, const char *domain, uint32_t days, const char *passphrase,
                      struct lapse_error *error) LAPSE_MUST_USE;

struct pki_request {
    const char *principal;    /* A full SPIFFE ID, or a path in the CA's trust domain such as "user/dev1". */
    const char *name;         /* Base name of the files DIR/NAME.pem and DIR/NAME.key. */
    const char *const *hosts; /* NULL-terminated DNS names and IP addresses of a server, or NULL. */
    uint32_t days;
    /* Optional PEM file with a signing request. Only its key is used, and NAME.key is not written. */
    const char *key_from;
    const char *passphrase;
};
/* Issues a leaf certificate for client and server authentication. Returns ALREADY_EXISTS if one of its files exists,
 * and FAILED_PRECONDITION if DIR contains no usable CA. */
lapse_result pki_issue(const char *dir, const struct pki_request *request, struct lapse_error *error) LAPSE_MUST_USE;

/* Like pki_init, but creates the root of all login certificates (net/pki/login_certificate.h) in DIR/login-ca.pem and
 * DIR/login-ca.key. Nodes and enforcement points get the certificate in their CA file. The key stays offline. */
lapse_result pki_init_logins(const char *dir, const char *domain, uint32_t days, const char *passphrase,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Writes DIR/login-signer-NODE.pem and .key, with which that node signs login certificates. Only `days`, `key_from` and
 * `passphrase` of `request` are used. Returns FAILED_PRECONDITION if DIR contains no usable login CA. */
lapse_result pki_issue_login_signer(const char *dir, uint64_t node, const struct pki_request *request,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* Adds the certificate in the file `path` to a revocation list (CRL) in DIR/ca.pem. The CRL is signed with
 * DIR/login-ca.key for a login signer, and with DIR/ca.key otherwise. Also updates DIR/server-ca.crt. Concurrent calls
 * wait for each other. Errors:
 * - NOT_FOUND: `path` contains no certificate.
 * - FAILED_PRECONDITION: another CA issued the certificate, or it is itself a CA other than a login signer.
 * - ALREADY_EXISTS: the certificate is already revoked. */
lapse_result pki_revoke(const char *dir, const char *path, const char *passphrase,
                        struct lapse_error *error) LAPSE_MUST_USE;

#endif
