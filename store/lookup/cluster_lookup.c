#include "store/lookup/cluster_lookup.h"

#include "proto/model.h"
#include "store/lookup/limits.h"

static const struct object *object_of(const struct store *store)
{
    return object_find(&store->objects, OBJECT_CLUSTER, slice_str(CLUSTER_EPOCH));
}

static struct epoch_start read_start(const struct object *object)
{
    struct epoch_start start = {0};
    bool is_read = epoch_start_read(object->value, &start);
    CHECK(is_read);
    return start;
}

bool store_epoch_start(const struct store *store, struct epoch_start *start)
{
    const struct object *object = object_of(store);
    if (object != NULL)
        *start = read_start(object);
    return object != NULL;
}

bool store_is_closed(const struct store *store)
{
    const struct object *object = object_of(store);
    return object != NULL && read_start(object).opened_ms == 0;
}

const struct cluster_time *store_cluster_time(const struct store *store)
{
    return &store->cluster_time;
}

int64_t store_clock_offset_ms(const struct store *store)
{
    const struct object *object = object_find(&store->objects, OBJECT_CLUSTER, slice_str(CLUSTER_CLOCK_OFFSET));
    return object == NULL ? 0 : (int64_t)u48_get(*(const struct u48 *)object->value.data);
}

int64_t cluster_time_after(const struct store *store, int64_t from_ms, int64_t duration_ms)
{
    int64_t slow_ms = store->cluster_time.slow_until_ms - from_ms;
    int64_t half_ms = duration_ms / 2;
    return from_ms + duration_ms - (slow_ms <= 0 ? 0 : min_i64(slow_ms, half_ms));
}

int64_t cluster_time_of_caller(const struct apply *apply, int64_t caller_ms)
{
    int64_t time_ms = time_of_caller(caller_ms, apply->now_ms);
    return caller_ms < 0 ? cluster_time_after(apply->store, apply->now_ms, time_ms - apply->now_ms) : time_ms;
}

void cluster_time_on_put(struct store *store, struct slice value)
{
    store->cluster_time = (struct cluster_time){0};
    CHECK(cluster_time_read(value, &store->cluster_time));
}

bool store_has_distant_nodes(const struct store *store)
{
    return object_find(&store->objects, OBJECT_CLUSTER, slice_str(CLUSTER_DISTANT_NODES)) != NULL;
}

struct leader_preference store_preference(const struct store *store)
{
    const struct object *object = object_find(&store->objects, OBJECT_CLUSTER, slice_str(CLUSTER_PREFERENCE));
    struct leader_preference preference = {0};
    CHECK(object == NULL || leader_preference_read(object->value, &preference));
    return preference;
}

bool store_is_evaluating_movers(const struct store *store)
{
    return store->movers.has_work || store->bulk_revocations.n > 0;
}

struct lifecycle_settings store_lifecycle(const struct store *store)
{
    const struct object *object = object_find(&store->objects, OBJECT_CLUSTER, slice_str(CLUSTER_LIFECYCLE));
    struct lifecycle_settings settings = {0};
    if (object == NULL)
        return (struct lifecycle_settings){.movers_max = LIMIT_MOVERS_DEFAULT,
                                           .leavers_max = LIMIT_LEAVERS_DEFAULT,
                                           .leavers_kept_ms = LIMIT_LEAVERS_RETENTION_MS_DEFAULT};
    CHECK(lifecycle_settings_read(object->value, &settings));
    return settings;
}
