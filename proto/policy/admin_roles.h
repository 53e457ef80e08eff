/* The admin roles, which are approver, operator and auditor (docs/design/governance.md#administrative-roles). Has no
 * state.
 *
 * A principal obtains such a role in one of two ways. A role grant is an ordinary grant on a reserved resource, and
 * lasts for hours. A role assignment lasts for months, and has an owner and an expiry. */
#ifndef LAPSE_PROTO_POLICY_ADMIN_ROLES_H
#define LAPSE_PROTO_POLICY_ADMIN_ROLES_H

#include "proto/command/command.h"

#define ADMIN_ROLE_MASK ((uint32_t)(ROLE_APPROVER | ROLE_OPERATOR | ROLE_AUDITOR))
#define ADMIN_ROLE_COUNT 3
/* A role's resource is this prefix followed by the role's name. */
#define ADMIN_ROLE_RESOURCES "lapse/roles/"
/* The only action of a grant that confers an admin role. */
#define ADMIN_ROLE_ACTION "use"

/* Returns the role whose resource is exactly `resource`. Returns 0 for any other resource, and for all patterns. */
uint32_t admin_role_of_resource(struct slice resource);
/* Returns the resource of one of ADMIN_ROLE_MASK as a static string. */
struct slice admin_role_resource(uint32_t role);
/* Returns true if a path or pattern overlaps the resource of a role. */
bool admin_roles_overlap(struct slice pattern);

/* lapse.v1.RoleExpiry documents the members. Slices are borrowed. */
struct role_expiry {
    struct slice member;
    struct slice roles[ADMIN_ROLE_COUNT];
    uint32_t n_roles;
    struct slice owner;
    int64_t expires_ms;
    bool short_lived;
    struct slice reason, set_by;
    int64_t set_ms, since_ms;
    uint64_t revision;
    int64_t kept_until_ms;
    struct slice ended;
};

#endif
