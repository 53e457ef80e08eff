/* Files with certificates and keys: read whole, with a bound, and parsed from memory. */
#ifndef LAPSE_NET_TLS_PEM_FILE_H
#define LAPSE_NET_TLS_PEM_FILE_H

#include <openssl/bio.h>
#include <openssl/evp.h>

#include "base/bytes.h"

/* Initialises `out`, also when it fails; at most LIMIT_TLS_FILE bytes. `secret`: refused when others can read the file
 * (a group may if root owns it). INVALID_ARGUMENT. */
lapse_result pem_file_read(const char *path, bool secret, struct buf *out, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads a private key, with the checks for a secret file; the caller frees it. Fails with INVALID_ARGUMENT. */
lapse_result pem_file_key(const char *path, EVP_PKEY **key, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads from `bytes`, which must outlive it. */
BIO *pem_bio(const struct buf *bytes);
/* OpenSSL's callback: a key with a passphrase must not make a daemon ask on its terminal. */
int pem_no_passphrase(char *buffer, int size, int writing, void *arg);

#endif
