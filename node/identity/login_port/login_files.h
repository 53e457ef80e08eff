/* What the login port signs with, shows and hands out, as its files have it: all of them can be used together, or none is
 * taken. */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_PORT_LOGIN_FILES_H
#define LAPSE_NODE_IDENTITY_LOGIN_PORT_LOGIN_FILES_H

#include "net/http1/https_server.h"
#include "net/pki/login_certificate.h"
#include "net/tls/tls.h"
#include "node/config/config.h"

struct login_files {
    struct login_signer *signer;
    struct buf authorities;         /* PEM */
    struct https_certificate shown; /* until the server takes it over */
};

/* The files that `config` names, to be watched; they borrow it. */
struct tls_files login_files_shown(const struct config *config);
struct tls_files login_files_signing(const struct config *config);
/* INVALID_ARGUMENT or UNAUTHENTICATED, with the file's name. Whatever the result, _free is for what was read. */
lapse_result login_files_read(const struct config *config, struct login_files *files,
                              struct lapse_error *error) LAPSE_MUST_USE;
void login_files_free(struct login_files *files);

#endif
