/* The provisioner's settings, which are in one file: lapse-provisioner(5). [cluster], [point], [log] and [metrics] are
 * shared by all enforcement points (client/point/config.h). Each [database NAME] section describes a server on
 * which roles are granted and revoked. The sections' resources form the point's scope. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_CONFIG_H
#define LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_CONFIG_H

#include "client/limits.h"
#include "client/integrations/common/databases.h"
#include "client/integrations/provisioner/limits.h"
#include "client/integrations/provisioner/scanner/findings.h"

enum provisioner_kind { PROVISIONER_POSTGRESQL, PROVISIONER_MARIADB, PROVISIONER_EXEC };

/* The setting account.NAME = SUBJECT. It is for principals that are not people, and for people whose account also has
 * other privileges. */
struct provisioner_account {
    char name[LIMIT_PROVISIONER_NAME + 1];
    char subject[LIMIT_SUBJECT + 1];
};

/* The setting server.NAME = ADDRESS, which adds a server that replicates the accounts. NAME is the name under which the
 * first server lists that server. */
struct provisioner_server {
    char name[LIMIT_PROVISIONER_NAME + 1];
    char address[AGENT_PATH_SIZE]; /* "" if the server accepts no logins. */
};

struct provisioner_database {
    char name[LIMIT_POINT_ID + 1];
    uint32_t line; /* The line of the section's first setting in the file. */
    enum provisioner_kind kind;
    char resource[LIMIT_RESOURCE + 1];
    char server
        [AGENT_PATH_SIZE]; /* PostgreSQL: a conninfo; MariaDB: an option file and a group in it; exec: a program */
    /* Template for a person's account name, in which ${name} is the person's name. */
    char user[LIMIT_PROVISIONER_NAME + 1];
    char people[LIMIT_PROVISIONER_NAME + 1]; /* The server role that all personal accounts have, or "" if not set. */
    bool login; /* The accounts exist only for grants, so login is also enabled and disabled. */
    struct provisioner_server servers[LIMIT_PROVISIONER_SERVERS]; /* Servers in addition to `server`. */
    uint32_t n_servers;
    struct database_role roles[LIMIT_DATABASE_ROLES];
    uint32_t n_roles;
    struct provisioner_account accounts[LIMIT_PROVISIONER_ACCOUNTS];
    uint32_t n_accounts;
    struct standing_settings standing;
};

struct provisioner_config {
    struct point_config point;
    struct provisioner_database databases[LIMIT_PROVISIONER_DATABASES];
    uint32_t n_databases;
};

/* Reads `file`. On failure, returns FAILED_PRECONDITION with "FILE:LINE: ..." and leaves `config` unchanged. Nothing
 * has to be released. */
lapse_result provisioner_config_load(const char *file, struct provisioner_config *config,
                                     struct lapse_error *error) LAPSE_MUST_USE;
/* Applies the settings of `fresh` that can change without a restart (see settings_take_live). Changes to databases
 * require a restart. */
void provisioner_config_apply_live(struct provisioner_config *config, struct provisioner_config *fresh,
                                   struct buf *changed, struct buf *held);
/* Writes the name of the subject's account on the server, at most LIMIT_PROVISIONER_NAME bytes. If the subject has
 * none, returns NOT_FOUND with the setting to add. */
lapse_result provisioner_account_of(const struct provisioner_database *database, const char *subject,
                                    char out[LIMIT_PROVISIONER_NAME + 1], struct lapse_error *error) LAPSE_MUST_USE;
/* Finds the subject that an account belongs to. Returns false if it belongs to no subject that could have a grant. */
bool provisioner_subject_of(const struct provisioner_database *database, const char *account,
                            char out[LIMIT_SUBJECT + 1]);
/* Writes a digest of the mapping from subjects to accounts, in hexadecimal. It ignores the order of the account.NAME
 * lines, and the lines that do not change a subject's account. */
#define ACCOUNTS_DIGEST_SIZE 17
void provisioner_digest_accounts(const struct provisioner_database *database, char out[ACCOUNTS_DIGEST_SIZE]);
/* Returns true if an account.NAME line assigns this account. */
bool provisioner_names_account(const struct provisioner_database *database, const char *account);
/* An example configuration. */
extern const char provisioner_config_example[];

#endif
