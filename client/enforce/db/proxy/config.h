/* What `lapse proxy` is told: one file, lapse-proxy(5). [cluster], [point], [log] and [metrics] are every point's
 * (client/enforce/common/config.h). Each [database NAME] is one that people reach through the proxy; its resource is in the
 * point's scope. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_CONFIG_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_CONFIG_H

#include "client/limits.h"
#include "client/enforce/common/databases.h"
#include "client/enforce/db/proxy/limits.h"
#include "client/enforce/db/scanner/findings.h"

/* set.NAME = VALUE: sent when a session begins, so it outranks what the database has been given. */
struct proxy_setting {
    char name[LIMIT_DATABASE_NAME + 1];
    char value[LIMIT_DATABASE_SETTING + 1];
};

struct proxy_database {
    char name[LIMIT_DATABASE_NAME +
              1]; /* by which clients call it; and at the server, unless `database` says otherwise */
    char database[LIMIT_DATABASE_NAME + 1];
    uint32_t line;
    char resource[LIMIT_RESOURCE + 1];
    char server[AGENT_PATH_SIZE];          /* unix:/DIRECTORY/.s.PGSQL.PORT, or HOST:PORT with commas between several */
    char standbys[AGENT_PATH_SIZE];        /* that have been seen to: addresses or names, with commas between them */
    char control[LIMIT_DATABASE_NAME + 1]; /* as whom the proxy ends sessions there */
    char certificate[AGENT_PATH_SIZE], key[AGENT_PATH_SIZE], authorities[AGENT_PATH_SIZE], passwords[AGENT_PATH_SIZE];
    char statements[AGENT_PATH_SIZE]; /* "": not written down */
    bool keeps_values;                /* with what is bound to them */
    uint32_t n_roles;
    struct database_role roles[LIMIT_DATABASE_ROLES];
    uint32_t n_settings;
    struct proxy_setting settings[LIMIT_PROXY_SETTINGS];
    char user[LIMIT_PROVISIONER_NAME +
              1]; /* how an account is called that a person has at the server, beside the proxy */
    struct standing_settings standing;
};

struct proxy_config {
    struct point_config point;
    char listen[AGENT_PATH_SIZE];  /* HOST:PORT */
    char address[AGENT_PATH_SIZE]; /* where programs reach it: postgresql://HOST:PORT; "": nobody is told */
    uint32_t connections_max, person_connections_max;
    struct proxy_database databases[LIMIT_PROXY_DATABASES];
    uint32_t n_databases;
};

/* FAILED_PRECONDITION with "FILE:LINE: ..."; `config` is untouched then. Nothing has to be released. */
lapse_result proxy_config_load(const char *file, struct proxy_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* As settings_take_live: roles, settings, limits, and how the proxy shows itself to a server can change. A database keeps
 * its roles if `fresh` names a role that is not in `registered`, the configuration with which the proxy started. */
void proxy_config_take_live(struct proxy_config *config, const struct proxy_config *registered,
                            struct proxy_config *fresh, struct buf *changed, struct buf *held);
/* It could be the name of a setting of PostgreSQL, and nothing else that options can have. */
bool proxy_setting_is_name(const char *name);
/* The server is on this machine, and reached by a socket that the network has no part in. */
bool proxy_database_is_beside(const struct proxy_database *database);
/* To begin with. */
extern const char proxy_config_example[];

#endif
