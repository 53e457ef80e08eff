#include "proto/policy/power.h"

#include "base/check.h"

struct slice power_resource_of(uint32_t role)
{
    CHECK(role == ROLE_APPROVER || role == ROLE_OPERATOR || role == ROLE_AUDITOR);
    return slice_str(role == ROLE_APPROVER   ? ADMIN_ROLE_RESOURCES "approver"
                     : role == ROLE_OPERATOR ? ADMIN_ROLE_RESOURCES "operator"
                                             : ADMIN_ROLE_RESOURCES "auditor");
}

uint32_t power_role_of(struct slice resource)
{
    /* This runs for every request and event, so reject other resources quickly. */
    if (resource.len < sizeof ADMIN_ROLE_RESOURCES ||
        memcmp(resource.data, ADMIN_ROLE_RESOURCES, strlen(ADMIN_ROLE_RESOURCES)) != 0)
        return 0;
    for (uint32_t role = ROLE_APPROVER; role <= ROLE_AUDITOR; role <<= 1)
        if (slice_equal(resource, power_resource_of(role)))
            return role;
    return 0;
}

bool power_overlaps(struct slice pattern)
{
    return power_role_of(pattern) != 0 || resource_covers(pattern, power_resource_of(ROLE_OPERATOR));
}
