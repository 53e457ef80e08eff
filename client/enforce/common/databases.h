/* The files of the proxy and of the provisioner both have sections [database NAME]. Each names a resource, and for each
 * action the role that it stands for at the server. Failures say what is accepted. */
#ifndef LAPSE_CLIENT_ENFORCE_COMMON_DATABASES_H
#define LAPSE_CLIENT_ENFORCE_COMMON_DATABASES_H

#include "client/limits.h"
#include "client/enforce/common/config.h"

/* role.ACTION = NAME: whoever may do the action has that role at the server, or works as it. */
struct database_role {
    char action[LIMIT_ACTION + 1];
    char name[LIMIT_PROVISIONER_NAME + 1];
};

/* All sections [database NAME] of a file. */
struct databases {
    const char *program; /* whose file it is */
    const struct setting *table;
    void *first; /* a struct for each, which begins with the name */
    size_t size; /* of that */
    uint32_t *n, n_max, name_max;
};
/* The section of this name. If there is none, it is added with its defaults. INVALID_ARGUMENT. */
lapse_result databases_get(const struct databases *databases, const char *name, void **item,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* As settings_take_live. New sections, and those that are gone, take a restart. */
void databases_take_live(const struct databases *config, const struct databases *fresh, struct buf *changed,
                         struct buf *held);

lapse_result databases_set_resource(const struct setting *setting, const char *value, void *config,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* One more of the LIMIT_DATABASE_ROLES that fit into `roles`. `name_max`: bytes of a name at such a server. */
lapse_result databases_add_role(struct database_role *roles, uint32_t *n, size_t name_max, const char *action,
                                const char *value, struct lapse_error *error) LAPSE_MUST_USE;

/* In the setting `user`, which says how a person's account is called: the person's name. */
#define DATABASES_NAME "${name}"
/* Whose account it is by that setting. False: it isn't called like a person's. */
bool databases_subject_of(const char *user, const char *account, char out[LIMIT_SUBJECT + 1]);

#endif
