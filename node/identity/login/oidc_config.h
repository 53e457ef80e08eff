/* A node's local settings for issuers, such as secrets and files, which complement the cluster's documents
 * (lapse.v1.Issuer). They are in one INI file, which must be the same on every node with a login port. Each section has
 * the name of an issuer, and an issuer that needs no settings has no section:
 *
 *   [corp]
 *   client-secret-file = /etc/lapse/corp.secret    # if the provider issued one; must not be readable by others
 *   ca-file = FILE                                 # CA certificates to trust instead of the system's
 *   keys-file = FILE                               # its public keys (JWKS), which are then not fetched
 *   timeout = 10s                                  # for all requests of one login together
 */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_OIDC_CONFIG_H
#define LAPSE_NODE_IDENTITY_LOGIN_OIDC_CONFIG_H

#include "base/limits.h"
#include "node/config/config.h"

struct oidc_options {
    char name[LIMIT_POLICY + 1];
    char client_secret[512]; /* Empty for a public client. */
    char ca_file[CONFIG_PATH_SIZE];
    char keys_file[CONFIG_PATH_SIZE];
    int64_t timeout_ms;
};

struct oidc_config {
    struct oidc_options *issuers;
    uint32_t n;
};

/* Reads the configuration and the secrets. Fails with FAILED_PRECONDITION and a message such as "FILE:LINE: ...". */
lapse_result oidc_config_read(const char *file, struct oidc_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* Wipes the secrets and frees the configuration. Accepts a zeroed struct. */
void oidc_config_free(struct oidc_config *config);
/* Returns the options of the issuer with this name, or the defaults if it has no section. */
const struct oidc_options *oidc_options_of(const struct oidc_config *config, struct slice name);

#endif
