/* Loads the CAs that `lapse pki` creates. */
#ifndef LAPSE_NET_PKI_PKI_AUTHORITY_H
#define LAPSE_NET_PKI_PKI_AUTHORITY_H

#include <openssl/x509.h>

#include "base/limits.h"
#include "base/result.h"

/* A kind of CA. Its files are `file`.pem and `file`.key, and `command` creates them. */
struct pki_kind {
    const char *file, *name, *constraints, *command;
};
extern const struct pki_kind pki_general, pki_logins;

struct pki_authority {
    X509 *certificate;
    EVP_PKEY *key;
    char domain[LIMIT_PRINCIPAL + 1];
};

/* Loads a CA from its files in DIR. Returns FAILED_PRECONDITION if they are missing or the CA cannot sign. The caller
 * releases `authority` even on failure. pki.h describes `passphrase`. */
lapse_result pki_authority_load(const char *dir, const struct pki_kind *kind, const char *passphrase,
                                struct pki_authority *authority, struct lapse_error *error) LAPSE_MUST_USE;
/* Frees the CA's certificate and key. Accepts a zeroed struct. */
void pki_authority_release(struct pki_authority *authority);

#endif
