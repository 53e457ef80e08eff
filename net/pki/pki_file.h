/* Creates key and certificate files for `lapse pki`. Files are synced to disk. */
#ifndef LAPSE_NET_PKI_PKI_FILE_H
#define LAPSE_NET_PKI_PKI_FILE_H

#include <sys/types.h>

#include <openssl/bio.h>
#include <openssl/evp.h>
#include <openssl/pem.h>

#include "base/bytes.h"

#define PKI_PATH_SIZE 4096

/* Returns INTERNAL with `what` and OpenSSL's last error, and clears OpenSSL's error queue. */
lapse_result pki_failed(struct lapse_error *error, const char *what) LAPSE_MUST_USE;
/* Joins `dir`, "/", `name` and `suffix`. Returns INVALID_ARGUMENT if the path is too long. */
lapse_result pki_file_path(const char *dir, const char *name, const char *suffix, char out[PKI_PATH_SIZE],
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Creates `path` with the contents of `bio`. Returns ALREADY_EXISTS if the file exists. On an I/O error, it removes the
 * partial file and returns INTERNAL. */
lapse_result pki_file_create(const char *path, mode_t mode, BIO *bio, struct lapse_error *error) LAPSE_MUST_USE;
/* Atomically creates or replaces a file that all users may read. If `path` is a symbolic link, its target is replaced,
 * because that is the file that other readers use. Returns INTERNAL on an I/O error. */
lapse_result pki_file_replace(const char *path, BIO *bio, struct lapse_error *error) LAPSE_MUST_USE;
/* Writes the CAs that can issue server certificates from DIR/ca.pem to DIR/server-ca.crt. No certificate that
 * `lapse pki` issues has that suffix. Returns INTERNAL on an I/O error. */
lapse_result pki_file_write_server_cas(const char *dir, struct lapse_error *error) LAPSE_MUST_USE;
/* Like pki_file_create, but writes a private key with mode 0600. The key is encrypted unless `passphrase` is NULL. */
lapse_result pki_key_write(const char *path, EVP_PKEY *key, const char *passphrase,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Reads a private key in PEM format, which the caller frees. An encrypted key opens with `passphrase`, trimmed
 * (base/split.h) or as it is. If `passphrase` is NULL, OpenSSL prompts for it. Returns NULL on any failure. */
EVP_PKEY *pki_key_read(BIO *file, const char *passphrase);
/* Reads at most 1 MiB of a key's file, which may be a pipe, into `pem`. The caller releases it with buf_wipe. */
void pki_key_read_text(BIO *file, struct buf *pem);
/* Reads the first line of the file `path`, or of $LAPSE_PASSPHRASE_FILE if `path` is NULL, and points `*passphrase` at
 * `line`. Sets it to NULL if neither names a file. Returns INVALID_ARGUMENT if the file cannot be opened. */
lapse_result pki_read_passphrase(const char *path, char line[PEM_BUFSIZE], const char **passphrase,
                                 struct lapse_error *error) LAPSE_MUST_USE;

#endif
