/* The steps that build a CA or leaf certificate. On failure, they return false and leave the reason in OpenSSL's error
 * queue. */
#ifndef LAPSE_NET_PKI_PKI_CERTIFICATE_H
#define LAPSE_NET_PKI_PKI_CERTIFICATE_H

#include <openssl/x509.h>

#include "net/stream.h"

/* Sets the version, a random serial number, the validity, the key and the subject. `common_name` has at most 64
 * characters and may be NULL. */
bool pki_certificate_begin(X509 *certificate, EVP_PKEY *key, const char *common_name, struct validity validity);
/* Adds an extension. `value` uses the syntax of openssl.cnf and must never contain external input. */
bool pki_certificate_extend(X509 *certificate, X509 *issuer, int nid, const char *value);
/* Adds the subject alternative names: `uri`, and the DNS names and IP addresses in `hosts`, which is NULL or
 * NULL-terminated. */
bool pki_certificate_name(X509 *certificate, const char *uri, const char *const *hosts);
/* Adds name constraints that forbid DNS names, IP addresses and email addresses in all certificates under this CA. */
bool pki_certificate_exclude_hosts(X509 *authority);
/* Signs the certificate, which is the last step. For a root CA, `issuer` is `certificate` itself. */
bool pki_certificate_sign(X509 *certificate, X509 *issuer, EVP_PKEY *key);

/* Returns the public key of a signing request, which the caller frees. The request's other fields are untrusted and
 * never used. Returns INVALID_ARGUMENT if `request` is NULL or not signed with that key, or if the key is not P-256,
 * P-384, Ed25519 or RSA with 2048 to 4096 bits. */
lapse_result pki_request_key(X509_REQ *request, EVP_PKEY **key, struct lapse_error *error) LAPSE_MUST_USE;

#endif
