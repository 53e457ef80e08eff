/* What the provisioner is told: one file, lapse-provisioner(5). [cluster], [point], [log] and [metrics] are every
 * point's (client/enforce/common/config.h); each [database NAME] is a server where roles are switched on and off. Its resources
 * are the point's scope. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_CONFIG_H
#define LAPSE_CLIENT_ENFORCE_DB_PROVISIONER_CONFIG_H

#include "client/limits.h"
#include "client/enforce/common/databases.h"
#include "client/enforce/db/provisioner/limits.h"
#include "client/enforce/db/scanner/findings.h"

enum provisioner_kind { PROVISIONER_POSTGRESQL, PROVISIONER_MARIADB, PROVISIONER_EXEC };

/* account.NAME = SUBJECT: for principals that aren't people, and for people whose account has other rights, too. */
struct provisioner_account {
    char name[LIMIT_PROVISIONER_NAME + 1];
    char subject[LIMIT_SUBJECT + 1];
};

/* server.NAME = ADDRESS: one more that has the same accounts, as the first server calls it. */
struct provisioner_server {
    char name[LIMIT_PROVISIONER_NAME + 1];
    char address[AGENT_PATH_SIZE]; /* "": nobody can log in there */
};

struct provisioner_database {
    char name[LIMIT_POINT_ID + 1];
    uint32_t line; /* of its first setting */
    enum provisioner_kind kind;
    char resource[LIMIT_RESOURCE + 1];
    char server
        [AGENT_PATH_SIZE]; /* PostgreSQL: a conninfo; MariaDB: an option file and a group in it; exec: a program */
    char user[LIMIT_PROVISIONER_NAME + 1];   /* how a person's account is called; ${name} in it is the person's name */
    char people[LIMIT_PROVISIONER_NAME + 1]; /* the role that people's accounts have at the server; "": not said */
    bool login;                              /* the accounts exist for this alone: logging in is switched, too */
    struct provisioner_server servers[LIMIT_PROVISIONER_SERVERS]; /* beside `server` */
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

/* FAILED_PRECONDITION with "FILE:LINE: ..."; `config` is untouched then. Nothing has to be released. */
lapse_result provisioner_config_load(const char *file, struct provisioner_config *config,
                                     struct lapse_error *error) LAPSE_MUST_USE;
/* As settings_take_live. Databases take a restart. */
void provisioner_config_take_live(struct provisioner_config *config, struct provisioner_config *fresh,
                                  struct buf *changed, struct buf *held);
/* How the subject's account is called at the server: at most LIMIT_PROVISIONER_NAME bytes. NOT_FOUND: it has none, and
 * what to write into the file. */
lapse_result provisioner_account_of(const struct provisioner_database *database, const char *subject,
                                    char out[LIMIT_PROVISIONER_NAME + 1], struct lapse_error *error) LAPSE_MUST_USE;
/* The reverse: finds the subject that an account belongs to. Returns false if it belongs to nobody who could have a
 * grant. */
bool provisioner_subject_of(const struct provisioner_database *database, const char *account,
                            char out[LIMIT_SUBJECT + 1]);
/* Writes a digest of the mapping from subjects to accounts, in hexadecimal. It ignores the order of the account.NAME
 * lines, and the lines that do not change a subject's account. */
#define ACCOUNTS_DIGEST_SIZE 17
void provisioner_digest_accounts(const struct provisioner_database *database, char out[ACCOUNTS_DIGEST_SIZE]);
/* Whether the file says whose it is, by a line account.NAME. */
bool provisioner_names_account(const struct provisioner_database *database, const char *account);
/* To begin with. */
extern const char provisioner_config_example[];

#endif
