/* Reads certificate and key files into memory, with a size limit, for parsing.
 *
 * Another program, such as Vault Agent, may write these files while a service starts. A file that is missing,
 * unreadable or incomplete, or a key of another certificate, is therefore reported as UNAVAILABLE, after which the
 * service manager starts the service again. */
#ifndef LAPSE_NET_TLS_PEM_FILE_H
#define LAPSE_NET_TLS_PEM_FILE_H

#include <openssl/bio.h>
#include <openssl/evp.h>

#include "base/bytes.h"

/* Reads a file of at most LIMIT_TLS_FILE bytes into `out`, which the caller frees even on failure. With `secret`, the
 * file must satisfy file_is_private, except that root may share its files with any group. Returns UNAVAILABLE if the
 * file cannot be opened or read, and INVALID_ARGUMENT for other failures. */
lapse_result pem_file_read(const char *path, bool secret, struct buf *out, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads a private key, with the checks for a secret file; the caller frees it. Fails like pem_file_read, with
 * INVALID_ARGUMENT for an encrypted key, or with UNAVAILABLE if the file has no complete key. */
lapse_result pem_file_key(const char *path, EVP_PKEY **key, struct lapse_error *error) LAPSE_MUST_USE;
/* Fails with `code`, and explains why OpenSSL has read no block from `text`, the content of the file `path`. `label` is
 * the end of the block's label, such as "PUBLIC KEY". The message begins with "FILE:LINE: ". */
lapse_result pem_file_fail_block(struct slice text, const char *path, const char *label, enum lapse_code code,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Fails in the same way if `text` has a second block with this label, which OpenSSL would ignore. */
lapse_result pem_file_check_single(struct slice text, const char *path, const char *label, enum lapse_code code,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Returns `result`, with UNAVAILABLE replaced by INVALID_ARGUMENT, also in `error`, which may be NULL. Commands and
 * liblapse use it, because there UNAVAILABLE means that no node has responded. */
lapse_result pem_file_as_argument_error(lapse_result result, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns a BIO that reads from `bytes`, which must outlive it. */
BIO *pem_bio(const struct buf *bytes);
/* A passphrase callback for OpenSSL that always fails, so that a daemon never prompts on its terminal. */
int pem_no_passphrase(char *buffer, int size, int writing, void *arg);

#endif
