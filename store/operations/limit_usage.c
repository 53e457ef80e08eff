#include "store/limit_usage.h"

#include "base/check.h"
#include "proto/policy/scim.h"
#include "store/exposures.h"
#include "store/identity/certificate_names.h"
#include "store/lifecycle/limits.h"
#include "store/lookup/limits.h"
#include "store/lookup/policy_index.h"
#include "store/policy/limits.h"
#include "store/state/limits.h"

static struct store_usage get_table_usage(const struct store *store, enum object_kind kind)
{
    return (struct store_usage){store->objects.kinds[kind].n, object_kind_max(kind)};
}

/* Returns the usage of the largest owner of a table in which an owner may use half of the `capacity` that the other
 * owners leave. An object's name starts with its owner and a space. */
static struct store_usage get_share_usage(const struct store *store, enum object_kind kind, uint32_t capacity)
{
    const struct object *object;
    uint32_t largest = 0;
    for (uint32_t i = 0, n; (object = store_object_at(store, kind, i)) != NULL; i += n) {
        const uint8_t *space = memchr(object->name.data, ' ', object->name.len);
        const size_t len = space == NULL ? 0 : (size_t)(space - object->name.data) + 1;
        n = len == 0 ? 1 : store_objects_count(store, kind, slice_of(object->name.data, len));
        largest = n > largest ? n : largest;
    }
    const uint32_t others = store->objects.kinds[kind].n - largest;
    return (struct store_usage){largest, others < capacity ? (capacity - others) / 2 : 0};
}

static struct store_usage get_scim_groups_usage(const struct store *store)
{
    struct store_usage usage = {0, LIMIT_SCIM_GROUPS};
    const struct object *client;
    for (uint32_t i = 0; (client = store_object_at(store, OBJECT_SCIM_CLIENT, i)) != NULL; i++) {
        char name[SCIM_NAME_SIZE];
        const struct scim_resource_path groups = {.scim_client = client->name, .type = SCIM_GROUPS};
        const uint32_t n = store_objects_count(store, OBJECT_SCIM_RESOURCE, scim_resource_name(&groups, name));
        usage.used = n > usage.used ? n : usage.used;
    }
    return usage;
}

void store_list_limits(const struct store *store, struct store_limit limits[STORE_LIMITS])
{
    const struct store_limit rows[] = {
        {"live_grants", {(uint32_t)store_live(store), store->live_max}},
        {"locks", store_locks_usage(store)},
        {"offboardings", store_offboardings_usage(store)},
        {"accounts", store_accounts_usage(store)},
        {"certificate_names", {certificate_names_count(store), LIMIT_CERTIFICATE_NAMES}},
        {"leavers", get_table_usage(store, OBJECT_LEAVER)},
        {"leavers_without_login", get_share_usage(store, OBJECT_LEAVER, LIMIT_LEAVERS / 2)},
        {"scim_clients", get_table_usage(store, OBJECT_SCIM_CLIENT)},
        {"scim_resources", get_share_usage(store, OBJECT_SCIM_RESOURCE, LIMIT_SCIM_RESOURCES)},
        {"scim_memberships", get_share_usage(store, OBJECT_SCIM_MEMBER, LIMIT_SCIM_MEMBERS)},
        {"scim_groups", get_scim_groups_usage(store)},
        {"issuers", get_table_usage(store, OBJECT_ISSUER)},
        {"role_assignments", {store->roles.n, LIMIT_ROLE_BINDINGS}},
        {"eligibilities", get_table_usage(store, OBJECT_ELIGIBILITY)},
        {"campaigns", get_table_usage(store, OBJECT_CAMPAIGN)},
        {"policies", get_table_usage(store, OBJECT_POLICY)},
        {"policy_rules", {store->policies == NULL ? 0 : store->policies->n_rules, LIMIT_POLICY_RULES}},
        {"reviews", get_table_usage(store, OBJECT_REVIEW)},
        {"holds", get_table_usage(store, OBJECT_HOLD)},
        {"exposures", {store_exposures_open(store), LIMIT_EXPOSURES}},
        {"points", {store->points.n, LIMIT_POINTS - 1}},
        {"sessions", {store->sessions.n, LIMIT_SESSIONS}},
        {"role_grants", {store->role_grants.n, LIMIT_ROLE_GRANTS}},
        /* The second half is reserved for requesters with few tasks. */
        {"tasks", {store->objects.kinds[OBJECT_TASK].n, LIMIT_TASKS / 2}},
    };
    _Static_assert(ARRAY_LEN(rows) == STORE_LIMITS, "STORE_LIMITS is the number of rows");
    memcpy(limits, rows, sizeof rows);
}
