/* Limits that only client/integrations/provisioner/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_LIMITS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_LIMITS_H

/* Maximum number of accounts that the provisioner manages in one database. */
#define LIMIT_PROVISIONER_ACCOUNTS 64u
/* Maximum number of additional servers, beyond the first, that the provisioner manages for one database. */
#define LIMIT_PROVISIONER_SERVERS 15u
/* Timeout of one SQL statement of the provisioner, or of one run of its helper program. A revocation waits until the
 * statement or program has finished. */
#define LIMIT_PROVISIONER_STATEMENT_MS 2000u

#endif
