/* Files with keys and certificates, as `lapse pki` makes them: synced, and never overwriting an existing file. */
#ifndef LAPSE_NET_PKI_PKI_FILE_H
#define LAPSE_NET_PKI_PKI_FILE_H

#include <sys/types.h>

#include <openssl/bio.h>
#include <openssl/evp.h>

#include "base/result.h"

#define PKI_PATH_SIZE 4096

/* Returns INTERNAL, with OpenSSL's message. */
lapse_result pki_failed(struct lapse_error *error, const char *what) LAPSE_MUST_USE;
/* DIR/NAMESUFFIX. INVALID_ARGUMENT: too long. */
lapse_result pki_file_path(const char *dir, const char *name, const char *suffix, char out[PKI_PATH_SIZE],
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Creates `path` with the contents of `bio`; leaves no file behind when it fails. ALREADY_EXISTS, INTERNAL. */
lapse_result pki_file_create(const char *path, mode_t mode, BIO *bio, struct lapse_error *error) LAPSE_MUST_USE;
/* Likewise, with 0600. The key is encrypted with `passphrase`, unless that is NULL. */
lapse_result pki_key_write(const char *path, EVP_PKEY *key, const char *passphrase,
                           struct lapse_error *error) LAPSE_MUST_USE;

#endif
