#include "client/integrations/common/databases.h"

#include <stdio.h>

#include "base/check.h"
#include "client/limits.h"
#include "proto/grant/grant.h"

static void *find_database(const struct databases *databases, const char *name)
{
    char *database = databases->first;
    for (uint32_t i = 0; i < *databases->n; i++, database += databases->size)
        if (strcmp(database, name) == 0)
            return database;
    return NULL;
}

lapse_result databases_get(const struct databases *databases, const char *name, void **item, struct lapse_error *error)
{
    *item = find_database(databases, name);
    if (*item != NULL)
        return lapse_ok();
    if (*databases->n == databases->n_max)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "too many databases; the limit is %u, so run a second proxy for the others",
                          databases->n_max);
    if (*name == '\0' || strlen(name) > databases->name_max)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a database name must be 1 to %u bytes long",
                          databases->name_max);
    *item = (char *)databases->first + (*databases->n)++ * databases->size;
    settings_set_defaults(databases->table, *item);
    memcpy(*item, name, strlen(name) + 1);
    return lapse_ok();
}

lapse_result databases_set_resource(const struct setting *setting, const char *value, void *config,
                                    struct lapse_error *error)
{
    lapse_result result = resource_validate(slice_str(value), false, error);
    return lapse_is_ok(result) ? setting_text(setting, value, config, error) : result;
}

lapse_result databases_add_role(struct database_role *roles, uint32_t *n, size_t name_max, const char *action,
                                const char *value, struct lapse_error *error)
{
    lapse_result result = action_validate(slice_str(action), error);
    if (!lapse_is_ok(result))
        return result;
    for (uint32_t i = 0; i < *n; i++)
        if (strcmp(roles[i].action, action) == 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the action is already mapped to the role %s",
                              roles[i].name);
    if (*n == LIMIT_DATABASE_ROLES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many roles; the limit is %u", LIMIT_DATABASE_ROLES);
    result = setting_take_text(value, roles[*n].name, name_max + 1, error);
    if (lapse_is_ok(result))
        /* The action's length was validated above. */
        CHECK(slice_to_cstr(slice_str(action), roles[(*n)++].action, sizeof roles->action));
    return result;
}

bool databases_subject_of(const char *user, const char *account, char out[LIMIT_SUBJECT + 1])
{
    const char *at = strstr(user, DATABASES_NAME);
    size_t len = strlen(account), before = at == NULL ? 0 : (size_t)(at - user);
    if (at == NULL)
        return false;
    const char *after = at + sizeof DATABASES_NAME - 1;
    if (len <= before + strlen(after) || strncmp(account, user, before) != 0 ||
        strcmp(account + len - strlen(after), after) != 0)
        return false;
    (void)snprintf(out, LIMIT_SUBJECT + 1, "user:%.*s", (int)(len - before - strlen(after)), account + before);
    return true;
}

/* --- Reloads ------------------------------------------------------------------------------------------------------ */

void databases_apply_live(const struct databases *config, const struct databases *fresh, struct buf *changed,
                          struct buf *held)
{
    char section[LIMIT_RESOURCE];
    for (uint32_t i = 0; i < *config->n; i++) {
        char *database = (char *)config->first + i * config->size, *other = find_database(fresh, database);
        (void)snprintf(section, sizeof section, "database %s", database);
        if (other != NULL)
            settings_take_live(config->table, section, database, other, changed, held);
        else
            settings_append_name(held, section, "*");
    }
    for (uint32_t i = 0; i < *fresh->n; i++) {
        const char *database = (char *)fresh->first + i * fresh->size;
        (void)snprintf(section, sizeof section, "database %s", database);
        if (find_database(config, database) == NULL)
            settings_append_name(held, section, "*");
    }
}
