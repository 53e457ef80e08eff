/* Limits that only client/enforce/db/provisioner/ uses. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_LIMITS_H
#define LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_LIMITS_H

/* Maximum number of accounts that the provisioner manages in one database. */
#define LIMIT_PROVISIONER_ACCOUNTS 64u
/* Maximum number of servers of one database in addition to the first. */
#define LIMIT_PROVISIONER_SERVERS 15u
/* Timeout of one statement or one run of a command. Revocations wait for it. */
#define LIMIT_PROVISIONER_STATEMENT_MS 2000u

#endif
