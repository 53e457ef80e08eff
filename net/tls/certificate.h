/* Certificate contents that OpenSSL does not interpret: a CA's trust domain, and the two extensions for logins
 * (net/pki/login_certificate.h). The extensions' object identifiers are derived from a UUID (2.25, ITU-T X.667).
 * Neither extension is critical, so other programs can present and accept these certificates. */
#ifndef LAPSE_NET_TLS_CERTIFICATE_H
#define LAPSE_NET_TLS_CERTIFICATE_H

#include <openssl/x509.h>

#include "base/limits.h"
#include "net/stream.h"

#define CERTIFICATE_OID "2.25.276240262015322445480800813079893595891"
/* Marks a login CA. The value is a UTF8String, which is ignored. */
#define CERTIFICATE_OID_LOGIN_AUTHORITY CERTIFICATE_OID ".1"
/* The login's expiry time in a login certificate, as a GeneralizedTime. */
#define CERTIFICATE_OID_LOGIN_END CERTIFICATE_OID ".2"

struct validity certificate_validity(const X509 *certificate);
/* Like certificate_validity, but also sets the member `ca` to the certificate's subject. */
struct validity certificate_ca_validity(const X509 *ca);
/* Returns the period from the start of a chain's leaf, which must be its first certificate, to the first expiry in the
 * chain. A CA that was signed again later therefore does not make the leaf look short-lived. */
struct validity certificate_chain_validity(const STACK_OF(X509) * chain);
/* Computes the SHA-256 of the public key's SubjectPublicKeyInfo in DER. */
void certificate_key_sha256(EVP_PKEY *key, uint8_t digest[32]);
/* Parses a SHA-256 thumbprint: 64 hexadecimal digits in either case, with optional colons. It also accepts the whole
 * output of `openssl x509 -fingerprint -sha256`. Returns false for any other text. */
bool certificate_parse_thumbprint(struct slice text, uint8_t digest[32]);
/* Extracts DOMAIN from a CA's URI SAN spiffe://DOMAIN. Returns false if there is no such name. */
bool certificate_authority_domain(const X509 *authority, char domain[LIMIT_PRINCIPAL + 1]);
/* For a TLS context that another library has configured: in addition to a valid chain, the server must have the
 * identity of a node of the trust domain. `domain` must stay valid until the handshake completes. */
void certificate_require_node(SSL_CTX *context, const char *domain);
/* Returns the ID of the node that a leaf certificate names, or 0. It does not verify the certificate. */
uint64_t certificate_node_id(X509 *leaf);

bool certificate_mark_login_authority(X509 *authority);
bool certificate_is_login_authority(const X509 *authority);
/* Returns whether the certificate has the profile of `lapse pki login-signer`: an intermediate CA that names a trust
 * domain and can issue only client certificates. The issuer is not checked. */
bool certificate_is_login_signer(X509 *certificate);
bool certificate_set_login_end(X509 *certificate, int64_t end_s);
/* Returns the login's expiry time in Unix seconds, or 0 if the extension is missing, duplicated or malformed. */
int64_t certificate_login_end(const X509 *certificate);
/* The start of the common name of a login signer (a node's intermediate CA), which the node's ID follows. The login CA
 * has signed the name, so a node cannot choose it. */
#define CERTIFICATE_SIGNER_NAME "Lapse login signer of node "
/* Returns the node ID in the name of a login signer, or 0 for any other name. Pass the subject of a signer, or the
 * issuer of a login's certificate. */
uint64_t certificate_signer_node(const X509_NAME *name);

#endif
