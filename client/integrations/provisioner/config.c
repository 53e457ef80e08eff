#include "client/integrations/provisioner/config.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/sha256.h"
#include "client/limits.h"
#include "client/integrations/provisioner/limits.h"
#include "proto/grant/grant.h"

/* --- Settings of a database --------------------------------------------------------------------------------------- */

static lapse_result add_account(void *config, const char *name, const char *value, struct lapse_error *error)
{
    struct provisioner_database *database = config;
    struct provisioner_account *account = &database->accounts[database->n_accounts];
    if (database->n_accounts == LIMIT_PROVISIONER_ACCOUNTS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many accounts; the limit is %u",
                          LIMIT_PROVISIONER_ACCOUNTS);
    lapse_result result = principal_validate(slice_str(value), "the principal", error);
    if (lapse_is_ok(result))
        result = setting_take_text(name, account->name, sizeof account->name, error);
    if (lapse_is_ok(result))
        result = setting_take_text(value, account->subject, sizeof account->subject, error);
    database->n_accounts += lapse_is_ok(result);
    return result;
}

static lapse_result add_server(void *config, const char *name, const char *value, struct lapse_error *error)
{
    struct provisioner_database *database = config;
    struct provisioner_server *server = &database->servers[database->n_servers];
    if (database->n_servers == LIMIT_PROVISIONER_SERVERS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many servers; the limit is %u",
                          LIMIT_PROVISIONER_SERVERS);
    lapse_result result = setting_take_text(name, server->name, sizeof server->name, error);
    if (lapse_is_ok(result) && strcmp(value, "none") != 0)
        result = setting_take_text(value, server->address, sizeof server->address, error);
    database->n_servers += lapse_is_ok(result);
    return result;
}

static lapse_result add_role(void *config, const char *action, const char *value, struct lapse_error *error)
{
    struct provisioner_database *database = config;
    return databases_add_role(database->roles, &database->n_roles, LIMIT_PROVISIONER_NAME, action, value, error);
}

static const char *const kinds[] = {"postgresql", "mariadb", "exec", NULL}; /* enum provisioner_kind */

static const struct setting of_database[] = {
#define MEMBER(name) SETTING_MEMBER(struct provisioner_database, name)
    {NULL, "kind", setting_word, MEMBER(kind), .words = kinds},
    {NULL, "resource", databases_set_resource, MEMBER(resource)},
    {NULL, "server", setting_text, MEMBER(server)},
    {NULL, "command", setting_text, MEMBER(server)},
    {NULL, "user", setting_text, MEMBER(user), .fallback = DATABASES_NAME},
    {NULL, "people-role", setting_text, MEMBER(people)},
    {NULL, "login", setting_switch, MEMBER(login)},
    {NULL, "server.", NULL, MEMBER(servers), .add = add_server},
    {NULL, "role.", NULL, MEMBER(roles), .add = add_role},
    {NULL, "account.", NULL, MEMBER(accounts), .add = add_account},
    STANDING_SETTINGS(struct provisioner_database),
    {.key = NULL},
#undef MEMBER
};

/* --- The file ----------------------------------------------------------------------------------------------------- */

static struct databases databases_of(struct provisioner_config *config)
{
    return (struct databases){.program = "provisioner",
                              .table = of_database,
                              .first = config->databases,
                              .size = sizeof config->databases[0],
                              .n = &config->n_databases,
                              .n_max = LIMIT_PROVISIONER_DATABASES,
                              .name_max = LIMIT_POINT_ID};
}

static lapse_result get_database(void *config, const char *name, uint32_t line, void **item, struct lapse_error *error)
{
    const struct databases databases = databases_of(config);
    lapse_result result = databases_get(&databases, name, item, error);
    struct provisioner_database *database = *item;
    if (lapse_is_ok(result) && database->line == 0)
        database->line = line;
    return result;
}

static const char *missing_in(const struct provisioner_database *database)
{
#ifndef LAPSE_MARIADB
    if (database->kind == PROVISIONER_MARIADB)
        return "cannot use kind = mariadb: this program was built without MariaDB support. Rebuild it with "
               "scripts/build (-Dmariadb=enabled)";
#endif
    if (*database->resource == '\0')
        return "resource must be set to the name of the Lapse resource for this database";
    if (*database->server == '\0')
        return database->kind == PROVISIONER_EXEC
                   ? "command must be set to the program that grants and revokes access"
                   : "server must be set to the connection details of the database server";
    if (database->kind == PROVISIONER_EXEC && (database->n_servers > 0 || *database->people != '\0'))
        return "server.NAME and people-role apply only to PostgreSQL and MariaDB; with kind = exec, the program "
               "manages its own servers and accounts";
    return database->n_roles == 0 ? "role.ACTION must be set to map at least one action to a database role" : NULL;
}

static lapse_result validate_config(const char *file, const struct provisioner_config *config,
                                    struct lapse_error *error)
{
    if (config->n_databases == 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: no database is configured; add a [database NAME] section", file);
    for (uint32_t i = 0; i < config->n_databases; i++) {
        const struct provisioner_database *database = &config->databases[i];
        if (missing_in(database) != NULL)
            return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s:%u: database %s: %s", file, database->line,
                              database->name, missing_in(database));
    }
    return lapse_ok();
}

lapse_result provisioner_config_load(const char *file, struct provisioner_config *config, struct lapse_error *error)
{
    struct provisioner_config *loaded = mem_calloc(1, sizeof *loaded);
    const struct settings_part databases = {of_database, loaded, .prefix = "database ", .get = get_database,
                                            .last_counts = true};
    lapse_result result = point_config_load(file, &databases, 1, &loaded->point, error);
    if (lapse_is_ok(result) && (loaded->point.end_when_stale == END_WHEN_STALE_NO || loaded->point.max_stale_ms != 0))
        result = lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "%s: the provisioner cannot keep sessions after its lease has expired, because a role also admits new "
            "logins. Remove point.terminate-when-stale and point.max-stale-ms, or use \"lapse proxy\"",
            file);
    loaded->point.end_when_stale = END_WHEN_STALE_YES;
    if (lapse_is_ok(result))
        result = validate_config(file, loaded, error);
    if (lapse_is_ok(result))
        *config = *loaded;
    free(loaded);
    return result;
}

void provisioner_config_apply_live(struct provisioner_config *config, struct provisioner_config *fresh,
                                   struct buf *changed, struct buf *held)
{
    settings_take_live(point_settings, NULL, &config->point, &fresh->point, changed, held);
    const struct databases databases = databases_of(config), others = databases_of(fresh);
    databases_apply_live(&databases, &others, changed, held);
}

/* --- Accounts ----------------------------------------------------------------------------------------------------- */

/* Derives account names only for users, so that a workload with the same name does not get a person's account. */
static lapse_result derive_account(const struct provisioner_database *database, const char *subject,
                                   char out[LIMIT_PROVISIONER_NAME + 1], struct lapse_error *error)
{
    static const char user[] = "user:";
    char name[LIMIT_PROVISIONER_NAME + LIMIT_SUBJECT + 1];
    const char *at = strstr(database->user, DATABASES_NAME);
    if (strncmp(subject, user, sizeof user - 1) != 0 || at == NULL)
        return lapse_fail(error, LAPSE_NOT_FOUND, "%s has no database account; add account.NAME = %s to [database %s]",
                          subject, subject, database->name);
    (void)snprintf(name, sizeof name, "%.*s%s%s", (int)(at - database->user), database->user, subject + sizeof user - 1,
                   at + sizeof DATABASES_NAME - 1);
    if (!slice_to_cstr(slice_str(name), out, LIMIT_PROVISIONER_NAME + 1))
        return lapse_fail(error, LAPSE_NOT_FOUND, "the account name for %s would exceed the limit of %u bytes", subject,
                          LIMIT_PROVISIONER_NAME);
    return lapse_ok();
}

/* Returns the first account.NAME line for the subject, or NULL. */
static const struct provisioner_account *find_account(const struct provisioner_database *database, const char *subject)
{
    for (uint32_t i = 0; i < database->n_accounts; i++)
        if (strcmp(database->accounts[i].subject, subject) == 0)
            return &database->accounts[i];
    return NULL;
}

lapse_result provisioner_account_of(const struct provisioner_database *database, const char *subject,
                                    char out[LIMIT_PROVISIONER_NAME + 1], struct lapse_error *error)
{
    const struct provisioner_account *account = find_account(database, subject);
    if (account == NULL)
        return derive_account(database, subject, out, error);
    memcpy(out, account->name, sizeof account->name);
    return lapse_ok();
}

void provisioner_digest_accounts(const struct provisioner_database *database, char out[ACCOUNTS_DIGEST_SIZE])
{
    const struct slice user = slice_str(database->user);
    uint8_t digest[SHA256_BYTES], hash[SHA256_BYTES];
    char derived[LIMIT_PROVISIONER_NAME + 1];
    sha256_of(&user, 1, digest);
    for (uint32_t i = 0; i < database->n_accounts; i++) {
        const struct provisioner_account *account = &database->accounts[i];
        if (account != find_account(database, account->subject) ||
            (lapse_is_ok(derive_account(database, account->subject, derived, NULL)) &&
             strcmp(derived, account->name) == 0))
            continue;
        const struct slice line[] = {slice_of(account->subject, strlen(account->subject) + 1),
                                     slice_str(account->name)};
        sha256_of(line, ARRAY_LEN(line), hash);
        for (size_t j = 0; j < sizeof digest; j++)
            /* Each line has a different subject, so no two hashes cancel each other in the XOR. */
            digest[j] ^= hash[j];
    }
    slice_to_hex(slice_of(digest, ACCOUNTS_DIGEST_SIZE / 2), out);
}

bool provisioner_subject_of(const struct provisioner_database *database, const char *account,
                            char out[LIMIT_SUBJECT + 1])
{
    for (uint32_t i = 0; i < database->n_accounts; i++)
        if (strcmp(database->accounts[i].name, account) == 0) {
            memcpy(out, database->accounts[i].subject, LIMIT_SUBJECT + 1);
            return true;
        }
    return databases_subject_of(database->user, account, out);
}

bool provisioner_names_account(const struct provisioner_database *database, const char *account)
{
    for (uint32_t i = 0; i < database->n_accounts; i++)
        if (strcmp(database->accounts[i].name, account) == 0)
            return true;
    return false;
}

const char provisioner_config_example[] =
    "# lapse provisioner --config FILE; see lapse-provisioner(5).\n"
    "\n"
    "[cluster]\n"
    "endpoints = 127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420\n"
    "certificate = /etc/lapse/provisioner.pem\n"
    "key = /etc/lapse/provisioner.key\n"
    "ca-file = /etc/lapse/ca.pem\n"
    "\n"
    "[point]\n"
    "id = orders-db\n"
    "state-directory = /var/lib/lapse-provisioner\n"
    "\n"
    "# While a user has a grant for an action, their database account has the matching role.\n"
    "[database orders]\n"
    "kind = postgresql\n"
    "resource = db/prod/orders\n"
    "server = host=/run/postgresql user=lapse_provisioner dbname=orders\n"
    "role.read = orders_read\n"
    "role.write = orders_write\n"
    "# Standing (permanent) access of these accounts is listed as expected.\n"
    "expected-superusers = postgres\n"
    "#expected = app\n";
