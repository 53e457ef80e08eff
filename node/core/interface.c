/* The functions of core.h with which edges and ports reach the parts, and the state that the loop copies for them. */
#include "base/check.h"
#include "node/core/loop.h"
#include "node/shared/metrics.h"

/* --- Parts -------------------------------------------------------------------------------------------------------- */

bool core_submit(struct core *core, struct core_call *call)
{
    call->spec = &core_ops[call->op];
    call->handlers = core->handlers;
    return call_path_submit(core->calls, call);
}

struct ring *core_ring(struct core *core)
{
    return core->context.ring;
}

struct mailbox *core_mailbox(struct core *core)
{
    return &core->mailbox;
}

struct audit *core_audit(struct core *core)
{
    return audit_feed_get_audit(core->audit);
}

struct leases *core_leases(struct core *core)
{
    return core->leases;
}

struct denials *core_denials(struct core *core)
{
    return core->denials;
}

struct certificate_monitor *core_certificates(struct core *core)
{
    return core->certificates;
}

int64_t core_time_ms(const struct core *core)
{
    return context_time_ms(&core->context);
}

int64_t core_reached_time_ms(const struct core *core)
{
    return node_clock_reached_ms(core->context.clock);
}

const struct readiness *core_readiness(const struct core *core)
{
    return &core->readiness;
}

struct stream_counts *core_streams(struct core *core)
{
    return &core->streams;
}

void core_count_history_mismatch(struct core *core)
{
    node_health_count_history_mismatch(core->health);
}

uint64_t core_memory_limit(const struct core *core)
{
    return memory_monitor_limit(core->memory);
}

uint64_t core_memory_headroom(const struct core *core)
{
    return memory_monitor_headroom(core->memory);
}

bool core_is_disk_stalled(const struct core *core)
{
    return disk_monitor_is_stalled(core->disk);
}

void core_membership_copy(struct core *core, struct core_membership *copy)
{
    endpoints_copy(core->endpoints, copy);
}

void core_on_try_issuer(struct core *core, core_issuer_trial trial, void *arg)
{
    handlers_on_try_issuer(core->handlers, trial, arg);
}

uint16_t core_peer_port(const struct core *core)
{
    return peers_port(core->context.peers);
}

void core_set_identity(struct core *core, struct tls_identity *identity)
{
    peers_set_identity(core->context.peers, identity);
}

/* --- Copies for other threads ------------------------------------------------------------------------------------- */

void core_publish_domains(struct core *core, const struct store *store)
{
    CHECK(pthread_mutex_lock(&core->domains.lock) == 0);
    core->domains.list = *store_local_domains(store);
    atomic_store(&core->domains.revision, core->domains.list.revision);
    CHECK(pthread_mutex_unlock(&core->domains.lock) == 0);
}

void core_copy_local_domains(struct core *core, struct local_domain_set *copy)
{
    if (atomic_load(&core->domains.revision) == copy->revision)
        return;
    CHECK(pthread_mutex_lock(&core->domains.lock) == 0);
    *copy = core->domains.list;
    CHECK(pthread_mutex_unlock(&core->domains.lock) == 0);
}

void core_publish_scim_clients(const struct core *core)
{
    if (core->on_scim_clients != NULL)
        core->on_scim_clients(core->on_scim_clients_arg, context_store(&core->context));
}

void core_on_scim_clients(struct core *core, core_scim_clients_cb changed, void *arg)
{
    core->on_scim_clients = changed;
    core->on_scim_clients_arg = arg;
    core_publish_scim_clients(core);
}

/* The edges derive failover hints from the silent nodes (node/edge/standby.c). */
bool core_publish_silent_nodes(struct core *core)
{
    uint64_t ids[LIMIT_PEERS] = {0};
    bool has_changed = false;
    const uint32_t n_silent = replica_silent_members(core->context.replica, ids);
    metric_set(METRIC_UNRESPONSIVE_NODES, n_silent);
    /* Report silent nodes only while this node holds a node lease. Without one, it could not serve the clients that
     * would move here. */
    const bool is_serving = n_silent > 0 && leases_has_node_lease(core->leases);
    for (uint32_t i = 0; i < LIMIT_PEERS; i++) {
        const uint64_t id = is_serving ? ids[i] : 0;
        if (atomic_load(&core->silent.ids[i]) != id) {
            atomic_store(&core->silent.ids[i], id);
            has_changed = true;
        }
    }
    if (has_changed)
        atomic_fetch_add(&core->silent.version, 1);
    return has_changed;
}

bool core_is_node_silent(const struct core *core, uint64_t id)
{
    for (uint32_t i = 0; i < LIMIT_PEERS; i++)
        if (atomic_load(&core->silent.ids[i]) == id)
            return id != 0;
    return false;
}

uint64_t core_silence_version(const struct core *core)
{
    return atomic_load(&core->silent.version);
}

int64_t core_peer_absent_since_ms(const struct core *core)
{
    return atomic_load_explicit(&core->peer_absent_since_ms, memory_order_relaxed);
}
