/* The users and groups of SCIM clients. */
#ifndef LAPSE_STORE_LIFECYCLE_SCIM_RESOURCES_H
#define LAPSE_STORE_LIFECYCLE_SCIM_RESOURCES_H

#include "store/changes/objects.h"

/* Validates a command that changes a user, a group or a group's members. */
lapse_result scim_resources_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Applies the change, and disables or enables accounts and removes group memberships accordingly. */
lapse_result scim_resources_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates users and groups in a snapshot. */
extern const struct object_module scim_resource_module;
/* Validates group memberships in a snapshot. */
extern const struct object_module scim_member_module;

#endif
