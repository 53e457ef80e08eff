/* What all parts of the core share: the settings, the loop, the replica with its disk and peers, and a few facts about
 * this node. Only the loop (node/core/) changes the context, and the parts receive a const pointer to it. Use it only
 * on the core loop, unless a comment allows any thread. */
#ifndef LAPSE_NODE_CONTEXT_CONTEXT_H
#define LAPSE_NODE_CONTEXT_CONTEXT_H

#include "base/turns.h"
#include "node/config/config.h"
#include "node/context/node_clock.h"
#include "node/shared/mailbox.h"
#include "node/shared/ring.h"
#include "raft/peers/peers.h"
#include "raft/replica/replica.h"

/* The interval at which the loop calls each part's function `*_housekeep`. */
#define HOUSEKEEPING_MS 100

struct core_context {
    struct config config;
    /* The identity that nodes compare when they connect: the cluster id, followed by the epoch unless it is the
     * first. */
    char identity[CLUSTER_ID_SIZE];
    char cluster[CLUSTER_ID_SIZE];
    uint64_t salt; /* Random. Distinguishes this process's page tokens from those of other nodes and runs. */

    uv_loop_t *loop;
    struct mailbox *mailbox; /* Any thread may post mail to the core loop. */
    struct turns *turns;     /* Schedules the steps of clients' calls. */
    struct node_clock *clock;
    struct ring *ring;
    struct disk *disk;
    struct log *log;
    struct peers *peers; /* It has no links once `is_closing` is set. */
    struct replica *replica;

    /* False if no quorum has responded for longer than an election takes. Calls that need a quorum are then refused at
     * once, so that clients move to another node. */
    bool has_quorum;
    /* A readiness check has succeeded since startup, so entries applied from now on are new rather than replayed. */
    bool has_served;
    /* Cluster time minus this machine's wall clock in the last round of housekeeping, or 0 without cluster time. */
    int64_t time_ahead_ms;
    bool has_failed; /* A fatal error has occurred. */
    bool is_closing;
};

/* Returns the store. A snapshot from the leader replaces it, so do not keep the pointer. */
static inline const struct store *context_store(const struct core_context *context)
{
    return replica_store(context->replica);
}
/* Returns node_clock_time_ms. Any thread. */
static inline int64_t context_time_ms(const struct core_context *context)
{
    return node_clock_time_ms(context->clock);
}
static inline struct replica_status context_get_status(const struct core_context *context)
{
    struct replica_status status;
    replica_get_status(context->replica, &status);
    return status;
}
bool context_is_leader(const struct core_context *context);
/* Returns the boot time by which a handover of leadership that starts now has either succeeded or failed. */
int64_t context_handover_until_ms(const struct core_context *context);
/* Returns a member of the effective configuration, which may be uncommitted, or NULL. */
const struct replica_member *context_find_member(const struct core_context *context, uint64_t id);
/* Returns whether the latest applied configuration has node `id`, at the peer address `address` unless that is NULL. */
bool context_has_committed_member(const struct core_context *context, uint64_t id, const char *address);
/* Returns whether the quota (LIMIT_QUOTA_BYTES) applies to a principal with these roles. */
bool context_has_quota(const struct core_context *context, struct slice principal, uint32_t roles);
/* Returns a member's release and feature level. The level is 0 if they are not known yet. */
struct peer_program context_get_program(const struct core_context *context, uint64_t id);

#endif
