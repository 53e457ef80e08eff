/* What the cluster keeps about itself: one object for each name CLUSTER_* in proto/command/objects.h. */
#include "base/check.h"
#include "proto/command/command_internal.h"
#include "proto/command/epoch.h"
#include "store/governance/governance.h"
#include "store/governance/power.h"

static const char *key_check(const struct store *store, struct slice value)
{
    (void)store;
    return value.len == RECOVERY_KEY_BYTES ? NULL : "bad recovery key";
}

static const char *far_nodes_check(const struct store *store, struct slice value)
{
    (void)store;
    return value.len == 0 ? NULL : "bad word about far nodes";
}

static const struct {
    const char *name;
    const char *(*check)(const struct store *store, struct slice value);
} names[] = {
    {CLUSTER_EPOCH, epoch_check},         {CLUSTER_RECOVERY_KEY, key_check},
    {CLUSTER_TIME, cluster_time_check},   {CLUSTER_FAR_NODES, far_nodes_check},
    {CLUSTER_LIFECYCLE, lifecycle_check}, {CLUSTER_ROLES_SINCE, role_grants_check_since},
};

static const char *check(const struct store *store, const struct object *object)
{
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (object->due_ms == 0 && slice_equal(object->name, slice_str(names[i].name)))
            return names[i].check(store, object->value);
    return "bad object of the cluster";
}

static void on_put(struct store *store, const struct object *object)
{
    if (slice_equal(object->name, slice_str(CLUSTER_TIME)))
        cluster_time_on_put(store, object->value);
}

const struct object_module cluster_module = {.check = check, .on_put = on_put};

/* --- far nodes ---------------------------------------------------------------------------------------------------- */

bool store_has_far_nodes(const struct store *store)
{
    return object_find(&store->objects, OBJECT_CLUSTER, slice_str(CLUSTER_FAR_NODES)) != NULL;
}

lapse_result far_nodes_apply(struct apply *apply)
{
    /* A repetition changes nothing: a leader may not know whether its first try succeeded. */
    if (apply_acts(apply, lapse_ok()))
        governance_touch(apply->store, &(struct object){.kind = OBJECT_CLUSTER, .name = slice_str(CLUSTER_FAR_NODES)});
    return lapse_ok();
}
