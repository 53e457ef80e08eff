/* Power over Lapse itself: the roles approver, operator and auditor (docs/design/governance.md#administrative-roles).
 * Pure.
 *
 * Somebody has such a role for hours by a *role grant*, an ordinary grant on a reserved resource; or for months by a
 * *standing* binding, which has a *term*: an owner and an end. */
#ifndef LAPSE_PROTO_POLICY_POWER_H
#define LAPSE_PROTO_POLICY_POWER_H

#include "proto/command/command.h"

#define POWER_ROLES ((uint32_t)(ROLE_APPROVER | ROLE_OPERATOR | ROLE_AUDITOR))
#define POWER_N_ROLES 3
/* A role's resource is this and the role's name. */
#define POWER_RESOURCES "lapse/roles/"
/* The one action of a role grant. */
#define POWER_ACTION "use"

/* The role that exactly this resource stands for; 0 for all others, and for all patterns. */
uint32_t power_role_of(struct slice resource);
/* The resource of one of POWER_ROLES. Static. */
struct slice power_resource_of(uint32_t role);
/* Whether a path or pattern overlaps the resource of a role. */
bool power_overlaps(struct slice pattern);

/* As lapse.v1.RoleExpiry; slices are borrowed. */
struct role_expiry {
    struct slice member;
    struct slice roles[POWER_N_ROLES];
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
