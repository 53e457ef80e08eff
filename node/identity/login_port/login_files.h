/* The login port's signing certificate, its server certificate, and the CA certificates that it sends to clients. They
 * are loaded together, and none is used unless all are valid. */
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
    struct https_certificate shown;
};

/* Return the files to watch. The results point into `config`. */
struct tls_files login_files_shown(const struct config *config);
struct tls_files login_files_signing(const struct config *config);
/* Reads the files. Fails with INVALID_ARGUMENT or UNAUTHENTICATED and the file's name. Call login_files_free even after
 * a failure. */
lapse_result login_files_read(const struct config *config, struct login_files *files,
                              struct lapse_error *error) LAPSE_MUST_USE;
void login_files_free(struct login_files *files);

#endif
