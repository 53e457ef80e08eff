/* The login port's signing certificate, its server certificate, and the CA certificates that it sends to clients. */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_PORT_LOGIN_FILES_H
#define LAPSE_NODE_IDENTITY_LOGIN_PORT_LOGIN_FILES_H

#include "net/http1/https_server.h"
#include "net/pki/login_certificate.h"
#include "net/tls/tls.h"
#include "node/config/config.h"

struct login_files {
    struct login_signer *signer;
    struct buf ca_certificates; /* PEM */
    /* The server certificate. This struct owns it until the HTTPS server takes it over. */
    struct https_certificate presented;
};

/* Return the files to watch. The results point into `config`. */
struct tls_files login_files_presented(const struct config *config);
struct tls_files login_files_signing(const struct config *config);
/* Reads the files, and leaves each unusable member of `files` empty. With `validates`, a certificate that clients would
 * reject is unusable, too. Returns the first error: INVALID_ARGUMENT or UNAUTHENTICATED, with the file's name. Call
 * login_files_free even after a failure. */
lapse_result login_files_read(const struct config *config, bool validates, struct login_files *files,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Like login_files_read, but reads only the server certificate of the login port or the SCIM port. */
lapse_result login_files_read_server(const struct config *config, const struct tls_files *files, bool validates,
                                     struct https_certificate *certificate, struct lapse_error *error) LAPSE_MUST_USE;
void login_files_free(struct login_files *files);

#endif
