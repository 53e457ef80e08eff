/* The newest CRLs of each CA, among all versions of a CA file.
 *
 * A CRL replaces another one of the same CA if it is not older and lists all of its certificates. A newer CRL that
 * omits certificates also replaces it, because CAs release holds and drop expired certificates, except that:
 * - A delta CRL, or a CRL for another distribution point, is no complete successor.
 * - `lapse pki revoke` never drops a certificate, so its CRL must stem from an outdated copy of the CA file.
 * - CRLs that are in the CA file together all apply.
 *
 * A CRL in the set revokes a certificate only if the certificate's issuer has signed it. The CRL of a removed CA
 * therefore cannot affect a successor with the same name and serial numbers. The expiry of a CRL is ignored.
 *
 * The functions perform no I/O. Only one thread at a time may use a set. */
#ifndef LAPSE_NET_TLS_CRL_SET_H
#define LAPSE_NET_TLS_CRL_SET_H

#include <openssl/x509.h>

#include "net/crl_summary.h"

struct crl_merge {
    bool has_changed;
    /* Number of revocations in the set that the file lacks, although it has their CA. */
    size_t n_missing;
    struct crl_summary summary; /* Without `changed_s`. */
};

/* Merges copies of `crls` into `set`. `cas` and `crls` are the contents of one CA file. Beyond LIMIT_KEPT_CRLS, or the
 * size of a CA file, it evicts the CRLs of removed CAs, and then the oldest ones. */
void crl_set_merge(STACK_OF(X509_CRL) * set, const STACK_OF(X509) * cas, const STACK_OF(X509_CRL) * crls,
                   struct crl_merge *merge);
/* Returns whether a CRL that `issuer` has signed lists `certificate`. */
bool crl_set_revokes(const STACK_OF(X509_CRL) * set, const X509 *certificate, const X509 *issuer);

/* Returns the member of `cas` that has signed the CRL, or NULL. */
const X509 *crl_find_signer(X509_CRL *crl, const STACK_OF(X509) * cas);
/* Returns whether the entry releases a certificate that was on hold, instead of revoking it. */
bool crl_entry_is_release(const X509_REVOKED *entry);

#endif
