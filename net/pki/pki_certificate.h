/* The steps that build a certificate, the same for authorities and leafs. All return false with the reason in OpenSSL's
 * queue. */
#ifndef LAPSE_NET_PKI_PKI_CERTIFICATE_H
#define LAPSE_NET_PKI_PKI_CERTIFICATE_H

#include <openssl/x509.h>

#include "net/stream.h"

/* Sets the version, a random serial number, the dates, the key and the subject. A common name has at most 64
 * characters; NULL: none. */
bool pki_certificate_begin(X509 *certificate, EVP_PKEY *key, const char *common_name, struct validity validity);
/* Adds an extension. `value` is written as in openssl.cnf, and must never contain outside input. */
bool pki_certificate_extend(X509 *certificate, X509 *issuer, int nid, const char *value);
/* `hosts`: DNS names and IP addresses, NULL-terminated; may be NULL. */
bool pki_certificate_name(X509 *certificate, const char *uri, const char *const *hosts);
/* Adds name constraints: no certificate below this authority may have a DNS name, an IP address or a mail address. */
bool pki_certificate_exclude_hosts(X509 *authority);
/* The last step. `issuer` is `certificate` itself for a root. */
bool pki_certificate_sign(X509 *certificate, X509 *issuer, EVP_PKEY *key);

/* The key of a signing request, which the caller frees. Nothing else of a request is ever used: its sender chooses it.
 * INVALID_ARGUMENT: `request` is NULL, is not signed with that key, or the key is not one of P-256, P-384, Ed25519 and
 * RSA with 2048 to 4096 bits. */
lapse_result pki_request_key(X509_REQ *request, EVP_PKEY **key, struct lapse_error *error) LAPSE_MUST_USE;

#endif
