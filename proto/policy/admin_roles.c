#include "proto/policy/admin_roles.h"

#include "base/check.h"

struct slice admin_role_resource(uint32_t role)
{
    CHECK(role == ROLE_APPROVER || role == ROLE_OPERATOR || role == ROLE_AUDITOR);
    return slice_str(role == ROLE_APPROVER   ? ADMIN_ROLE_RESOURCES "approver"
                     : role == ROLE_OPERATOR ? ADMIN_ROLE_RESOURCES "operator"
                                             : ADMIN_ROLE_RESOURCES "auditor");
}

uint32_t admin_role_of_resource(struct slice resource)
{
    /* This function runs for every request and event, so reject other resources quickly. */
    if (resource.len < sizeof ADMIN_ROLE_RESOURCES ||
        memcmp(resource.data, ADMIN_ROLE_RESOURCES, strlen(ADMIN_ROLE_RESOURCES)) != 0)
        return 0;
    for (uint32_t role = ROLE_APPROVER; role <= ROLE_AUDITOR; role <<= 1)
        if (slice_equal(resource, admin_role_resource(role)))
            return role;
    return 0;
}

bool admin_roles_overlap(struct slice pattern)
{
    return admin_role_of_resource(pattern) != 0 || resource_covers(pattern, admin_role_resource(ROLE_OPERATOR));
}
