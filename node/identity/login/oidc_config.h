/* What a node knows of issuers besides the cluster's own documents (lapse.v1.Issuer): secrets, and files. One INI file,
 * the same on every node that people log in at. A section is an issuer, by its name in the cluster; one that needs none
 * of this has no section:
 *
 *   [corp]
 *   client-secret-file = /etc/lapse/corp.secret    # if the provider gave one; others can't read the file
 *   ca-file = FILE                                 # authorities to trust for it, otherwise the system's
 *   keys-file = FILE                               # its public keys (JWKS) instead of fetching them: no network at all
 *   timeout = 10s                                  # for all requests of one login together */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_OIDC_CONFIG_H
#define LAPSE_NODE_IDENTITY_LOGIN_OIDC_CONFIG_H

#include "base/limits.h"
#include "node/config/config.h"

struct oidc_options {
    char name[LIMIT_POLICY + 1];
    char client_secret[512]; /* empty: a public client */
    char ca_file[CONFIG_PATH_SIZE];
    char keys_file[CONFIG_PATH_SIZE];
    int64_t timeout_ms;
};

struct oidc_config {
    struct oidc_options *issuers;
    uint32_t n;
};

/* FAILED_PRECONDITION with "FILE:LINE: ...". Secrets are read now. */
lapse_result oidc_config_read(const char *file, struct oidc_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* Wipes the secrets. Accepts a zeroed one. */
void oidc_config_free(struct oidc_config *config);
/* Returns the options of the issuer with this name; the defaults if it has no section. */
const struct oidc_options *oidc_options_of(const struct oidc_config *config, struct slice name);

#endif
