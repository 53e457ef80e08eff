/* The functions of store.h that only read the state, without evaluating any rule. */
#include "base/check.h"
#include "store/state/internal.h"

uint64_t store_revision(const struct store *store)
{
    return store->revision;
}

uint64_t store_epoch(const struct store *store)
{
    return store->epoch;
}

uint32_t store_level(const struct store *store)
{
    return store->level;
}

struct slice store_cluster(const struct store *store)
{
    return slice_of(store->cluster, store->cluster_len);
}

const struct local_domain_set *store_local_domains(const struct store *store)
{
    return &store->local_domain_set;
}

int64_t store_time_ms(const struct store *store)
{
    return store->time_ms;
}

static struct store_digest store_digest_of(const struct store_digest *sum, uint64_t revision, uint64_t epoch,
                                           int64_t time_ms, struct slice cluster, const struct chain_head *chain)
{
    uint8_t bytes[3 * 8 + LIMIT_CLUSTER + CHAIN_HASH_BYTES];
    uint64_t numbers[3] = {revision, epoch, (uint64_t)time_ms};
    memcpy(bytes, numbers, sizeof numbers);
    if (cluster.len > 0)
        memcpy(bytes + sizeof numbers, cluster.data, cluster.len);
    memcpy(bytes + sizeof numbers + cluster.len, chain->hash, sizeof chain->hash);
    struct store_digest digest = digest_of(DIGEST_STORE, bytes, sizeof numbers + cluster.len + sizeof chain->hash);
    digest_add(&digest, *sum);
    return digest;
}

struct store_digest store_digest(const struct store *store)
{
    return store_digest_of(&store->digest, store->revision, store->epoch, store->time_ms, store_cluster(store),
                           &store->chain);
}

uint32_t store_roles_bound(const struct store *store, struct slice principal)
{
    return principal.len == 0 ? 0 : roles_of(&store->roles, principal);
}

uint32_t store_roles_by_choice(const struct store *store, struct slice principal, size_t given)
{
    return roles_by_choice(&store->roles, principal, given);
}

bool store_role_at(const struct store *store, uint32_t i, struct role_binding *binding)
{
    if (i >= store->roles.n)
        return false;
    binding->member = role_member(&store->roles.entries[i]);
    binding->roles = store->roles.entries[i].roles;
    binding->scope = role_scope(&store->roles.entries[i]);
    binding->certificate_expires_ms = store->roles.entries[i].certificate_expires_ms;
    return true;
}

const struct chain_head *store_chain_head(const struct store *store)
{
    return &store->chain;
}

const struct object *store_object(const struct store *store, enum object_kind kind, struct slice name)
{
    return object_find(&store->objects, kind, name);
}

const struct object *store_object_at(const struct store *store, enum object_kind kind, uint32_t i)
{
    return object_at(&store->objects, kind, i);
}

uint32_t store_object_from(const struct store *store, enum object_kind kind, struct slice name)
{
    return object_lower_bound(&store->objects, kind, name);
}

uint32_t store_objects_count(const struct store *store, enum object_kind kind, struct slice start)
{
    uint8_t behind[LIMIT_OBJECT_NAME];
    CHECK(start.len > 0 && start.len <= sizeof behind && start.data[start.len - 1] == ' ');
    memcpy(behind, start.data, start.len);
    behind[start.len - 1]++;
    return store_object_from(store, kind, slice_of(behind, start.len)) - store_object_from(store, kind, start);
}

bool store_get(const struct store *store, struct grant_id id, struct grant *grant)
{
    uint32_t slot = slot_find(store, id);
    if (slot == 0)
        return false;
    slot_read(store, slot, grant);
    return true;
}
