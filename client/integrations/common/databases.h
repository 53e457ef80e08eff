/* Parses the [database NAME] sections of the proxy's configuration file. Each section names a
 * resource and maps each action to a role on the server. Error messages state the accepted values. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_COMMON_DATABASES_H
#define LAPSE_CLIENT_INTEGRATIONS_COMMON_DATABASES_H

#include "client/limits.h"
#include "client/point/config.h"

/* The setting role.ACTION = NAME. A subject that may perform the action runs as this server role. */
struct database_role {
    char action[LIMIT_ACTION + 1];
    char name[LIMIT_DATABASE_NAME + 1];
};

/* All [database NAME] sections of a file. */
struct databases {
    const struct setting *table;
    void *first; /* Array with one struct per section. Each struct starts with the name. */
    size_t size; /* Size of one element of `first`. */
    uint32_t *n, n_max, name_max;
};
/* Finds the section with this name, or adds it with default values. Fails with INVALID_ARGUMENT. */
lapse_result databases_get(const struct databases *databases, const char *name, void **item,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Applies the settings of `fresh` that can change without a restart (see settings_take_live). Added and removed
 * sections require a restart. */
void databases_apply_live(const struct databases *config, const struct databases *fresh, struct buf *changed,
                          struct buf *held);

lapse_result databases_set_resource(const struct setting *setting, const char *value, void *config,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* Appends a role to `roles`, which holds up to LIMIT_DATABASE_ROLES. `name_max` is the server's limit for names, in
 * bytes. */
lapse_result databases_add_role(struct database_role *roles, uint32_t *n, size_t name_max, const char *action,
                                const char *value, struct lapse_error *error) LAPSE_MUST_USE;

/* Placeholder for a person's name in the setting `user`, which is the template for account names. */
#define DATABASES_NAME "${name}"
/* Writes the subject that owns `account` according to the template `user`. Returns false if the account does not
 * match. */
bool databases_subject_of(const char *user, const char *account, char out[LIMIT_SUBJECT + 1]);

#endif
