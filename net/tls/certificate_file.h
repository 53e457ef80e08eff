/* Reads the certificates and certificate revocation lists (CRLs) of a PEM file.
 *
 * OpenSSL skips everything that is not a PEM block of the requested type at the start of a line. An appended CRL in
 * DER, for example, would silently revoke nothing. This reader therefore classifies every line, and lets OpenSSL parse
 * one block at a time. It accepts comments between the blocks, and a UTF-8 byte order mark before any line. See
 * docs/operations/certificates.md#format-of-certificate-files. Any thread may call these functions. */
#ifndef LAPSE_NET_TLS_CERTIFICATE_FILE_H
#define LAPSE_NET_TLS_CERTIFICATE_FILE_H

#include <openssl/x509.h>

#include "base/bytes.h"

struct setting;

enum certificate_file_kind {
    CERTIFICATE_FILE_CHAIN, /* A certificate and its chain. The file may also contain the private key. */
    CERTIFICATE_FILE_CAS,   /* CA certificates and CRLs. */
    /* A CA file that libcurl or libpq reads by itself. It may also contain certificates with trust settings. */
    CERTIFICATE_FILE_LIBRARY_CAS,
};

struct certificate_file {
    STACK_OF(X509) * certificates; /* In the order of the file. */
    STACK_OF(X509_CRL) * crls;
    struct buf text; /* The file without its byte order marks. */
};

/* Reads a file with at least one certificate. Fails like pem_file_read, with UNAVAILABLE if there is no certificate or
 * a block is incomplete or damaged, and with INVALID_ARGUMENT for any other part that would have no effect. The message
 * names the first such line. Even after a failure, `file` has all valid blocks, and the caller must free it. */
lapse_result certificate_file_read(const char *path, enum certificate_file_kind kind, struct certificate_file *file,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Like certificate_file_read, but needs no certificate, and reads `text`. `path` is used only in messages. */
lapse_result certificate_file_parse(struct slice text, const char *path, enum certificate_file_kind kind,
                                    struct certificate_file *file, struct lapse_error *error) LAPSE_MUST_USE;
void certificate_file_free(struct certificate_file *file);

/* Reads a file like certificate_file_read, and returns its first certificate, which the caller frees. */
lapse_result certificate_file_read_first(const char *path, enum certificate_file_kind kind, X509 **first,
                                         struct lapse_error *error) LAPSE_MUST_USE;
/* Checks a file of the kind CERTIFICATE_FILE_LIBRARY_CAS. A `path` that is NULL or names no readable file is accepted,
 * because the library reports it at each connection. */
lapse_result certificate_file_check_library_cas(const char *path, struct lapse_error *error) LAPSE_MUST_USE;
/* Like setting_text (base/settings.h), for a path that must pass certificate_file_check_library_cas. */
lapse_result setting_library_ca_file(const struct setting *setting, const char *value, void *config,
                                     struct lapse_error *error) LAPSE_MUST_USE;

/* Returns a new memory BIO with only the CA certificates that can issue server certificates. Standard clients need this
 * selection: Java rejects a file that contains a CRL or the login CA. */
BIO *certificate_file_select_server_cas(const struct certificate_file *file);

#endif
