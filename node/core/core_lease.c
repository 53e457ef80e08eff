#include "node/core/core_lease.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/core/core_barrier.h"
#include "node/leases/lease_frame.h"
#include "node/leases/lease_leader.h"
#include "node/shared/metrics.h"
#include "store/exposures.h"

/* A proposal that is not applied within this time counts as lost, and the leader decides again. */
#define PROPOSAL_TIMEOUT_MS 5000

struct core_lease {
    struct lease_node *node; /* NULL once closed. */
    struct lease_leader *leader;
    uint64_t led_term;       /* The Raft term that lease_leader is leading, or 0 if this node is not the leader. */
    bool ready;              /* The result of replica_is_ready that was last passed to lease_leader. */
    bool applied;            /* The store has changed since lease_node was last notified. */
    bool applied_leader;     /* The store has changed since lease_leader was last notified. */
    bool gave;               /* The replica has received input since its last flush. */
    int64_t held_us;         /* When this node last held a node lease. */
    bool are_batches_paused; /* The value that was last passed to replica_pause_timers. */
    bool is_loss_logged;     /* The loss of the lease has been logged. */
};

/* --- Lease I/O ---------------------------------------------------------------------------------------------------- */

static void io_send(void *arg, uint64_t to, struct slice frame)
{
    struct core *core = arg;
    core->lease->gave = true;
    replica_send_lease(core->replica, to, frame);
}

struct proposal {
    struct replica_write write;
    struct core *core;
};

static void on_proposed(struct replica_write *write, const struct store_outcome *outcome)
{
    struct proposal *proposal = write->owner;
    struct core_lease *lease = proposal->core->lease;
    if (outcome->error.code != LAPSE_OK && lease->leader != NULL)
        lease_leader_refused(lease->leader, clock_boot_us());
    free(proposal);
}

static void io_propose(void *arg, const struct command *command)
{
    struct core *core = arg;
    struct proposal *proposal = mem_calloc(1, sizeof *proposal);
    proposal->core = core;
    proposal->write.done = on_proposed;
    proposal->write.owner = proposal;
    proposal->write.leader_only = true;
    core->lease->gave = true;
    replica_write(core->replica, &proposal->write, command, PROPOSAL_TIMEOUT_MS);
}

static int64_t io_evidence_us(void *arg)
{
    struct core *core = arg;
    return replica_evidence_us(core->replica);
}

static int64_t io_time_ms(void *arg)
{
    return core_lease_time_us(arg) / 1000;
}

static int64_t io_time_us(void *arg)
{
    return core_lease_time_us(arg);
}

static int64_t read_clock(void *arg)
{
    (void)arg;
    return clock_boot_us();
}

static void io_admitted(void *arg, void *owner, uint64_t revision, bool again)
{
    (void)arg;
    (void)again; /* core_point.c tracks by itself whether an admission is the stream's first. */
    core_point_on_admitted(owner, revision);
}

static void io_ended(void *arg, void *owner, enum lease_end reason)
{
    (void)arg;
    core_point_on_ended(owner, reason);
}

static const struct lease_node_io node_io = {.send = io_send,
                                             .on_admitted = io_admitted,
                                             .on_ended = io_ended,
                                             .on_progress = core_barriers_progress,
                                             .time_us = io_time_us};
static const struct lease_leader_io leader_io = {
    .send = io_send, .propose = io_propose, .evidence_us = io_evidence_us, .time_ms = io_time_ms};

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

void core_lease_open(struct core *core)
{
    int64_t now_us = clock_boot_us();
    core->lease = mem_calloc(1, sizeof *core->lease);
    core->lease->held_us = now_us;
    core->lease->node =
        lease_node_new(core->config.node_id, replica_incarnation(core->replica), NULL, now_us, &node_io, core);
    renewal_source_init(&core->points.renewals, read_clock, NULL);
    lease_node_share(core->lease->node, &core->points.renewals);
    core->lease->leader = lease_leader_new(NULL, now_us, &leader_io, core);
}

void core_lease_close(struct core *core)
{
    if (core->lease == NULL)
        return;
    core_points_end(core);
    lease_node_free(core->lease->node);
    lease_leader_free(core->lease->leader);
    core->lease->node = NULL;
    core->lease->leader = NULL;
}

void core_lease_free(struct core *core)
{
    core_lease_close(core);
    free(core->lease);
    core->lease = NULL;
}

/* --- Replica observer --------------------------------------------------------------------------------------------- */

void core_lease_on_leadership(struct core *core, enum replica_state state, uint64_t leader, uint64_t term)
{
    struct core_lease *lease = core->lease;
    lease_node_set_term(lease->node, term, leader, clock_boot_us());
    if (lease->led_term != 0 && (state != REPLICA_LEADER || lease->led_term != term)) {
        lease_leader_end(lease->leader);
        lease->led_term = 0;
    }
    if (state == REPLICA_LEADER && lease->led_term == 0) {
        lease->led_term = term;
        lease->ready = false;
        lease->applied_leader = true;
        lease_leader_begin(lease->leader, term, replica_leading_since_us(core->replica));
    }
}

void core_lease_on_members(struct core *core, const struct replica_member *members, uint32_t n)
{
    uint64_t ids[LIMIT_PEERS];
    CHECK(n <= ARRAY_LEN(ids));
    for (uint32_t i = 0; i < n; i++)
        ids[i] = members[i].id;
    lease_leader_set_members(core->lease->leader, ids, n, clock_boot_us());
}

void core_lease_on_frame(void *arg, uint64_t from, uint64_t incarnation, uint64_t term, struct slice frame)
{
    const struct core *core = arg;
    if (lease_frame_for_leader(frame))
        lease_leader_receive(core->lease->leader, from, incarnation, term, frame, clock_boot_us());
    else
        lease_node_receive(core->lease->node, from, term, frame, clock_boot_us());
}

void core_lease_on_applied(void *arg, uint64_t index, const struct command *command,
                           const struct store_outcome *outcome)
{
    struct core *core = arg;
    (void)index, (void)command, (void)outcome;
    core->lease->applied = core->lease->applied_leader = true;
}

/* Pauses or resumes the replica's batches of expiries and bulk revocations. */
static void pace_batches(struct core *core, int64_t now_us)
{
    struct core_lease *lease = core->lease;
    const bool is_paused = !lease_leader_allows_batch(lease->leader, now_us);
    lease->gave |= lease->are_batches_paused && !is_paused;
    lease->are_batches_paused = is_paused;
    replica_pause_timers(core->replica, is_paused);
}

void core_lease_on_paced_event(struct core *core, const struct ring_event *event)
{
    lease_leader_count_paced_event(core->lease->leader, event->revision, event->payload->len, event->applied_us);
    pace_batches(core, event->applied_us);
}

void core_lease_on_store_replaced(struct core *core)
{
    const struct store *store = replica_store(core->replica);
    lease_node_set_store(core->lease->node, store, clock_boot_us());
    lease_leader_set_store(core->lease->leader, store);
    core->lease->applied = core->lease->applied_leader = true;
}

/* --- Loop --------------------------------------------------------------------------------------------------------- */

static void notify_node_applied(struct core *core)
{
    if (!core->lease->applied)
        return;
    core->lease->applied = false;
    lease_node_applied(core->lease->node, clock_boot_us());
    core_points_applied(core);
}

bool core_lease_flush(struct core *core)
{
    struct core_lease *lease = core->lease;
    lease->gave = false;
    notify_node_applied(core);
    /* The replica can become ready without applying a command, because the first entry of a term contains none. */
    bool ready = lease->led_term != 0 && replica_is_ready(core->replica);
    if (lease->applied_leader || ready != lease->ready) {
        lease->applied_leader = false;
        lease->ready = ready;
        lease_leader_applied(lease->leader, ready, clock_boot_us());
    }
    lease_node_flush(lease->node, clock_boot_us());
    lease_leader_flush(lease->leader, clock_boot_us());
    pace_batches(core, clock_boot_us());
    return lease->gave;
}

void core_lease_tick(struct core *core)
{
    lease_node_tick(core->lease->node, clock_boot_us());
    lease_leader_tick(core->lease->leader, clock_boot_us());
}

int64_t core_lease_next_due_us(const struct core *core)
{
    int64_t node_us = lease_node_next_due_us(core->lease->node);
    int64_t leader_us = lease_leader_next_due_us(core->lease->leader);
    return node_us < leader_us ? node_us : leader_us;
}

/* A lease renewal must account for everything in the store, so lease_node is notified of applied entries first. */
struct lease_node *core_lease_node(struct core *core)
{
    if (core->lease->node != NULL)
        notify_node_applied(core);
    return core->lease->node;
}

int64_t core_lease_time_us(const struct core *core)
{
    struct replica_status status;
    replica_get_status(core->replica, &status);
    return status.time_ms * 1000;
}

/* --- Metrics ------------------------------------------------------------------------------------------------------ */

static int64_t oldest_barrier_ms(const struct core *core)
{
    struct barrier oldest;
    int64_t now_ms = core_time_ms(core);
    if (!store_barrier_next_open(replica_store(core->replica), 0, &oldest) || now_ms < oldest.time_ms)
        return 0;
    return now_ms - oldest.time_ms;
}

/* Delay before the loss of the node lease is logged. A brief loss is harmless, because enforcement points keep working
 * until their own leases expire, and an election is expected to complete by then. */
#define LOSS_REPORT_DELAY_US (5 * 1000 * 1000ll)

static const char *const loss_reasons[] = {
    [LEASE_LOSS_UNSPECIFIED] = "the leader does not grant this node a lease",
    [LEASE_LOSS_EVIDENCE] =
        "responses from a majority reach the leader too late: the network latency is too high, or nodes are overloaded",
    [LEASE_LOSS_TIME] = "cluster time is unverified",
    [LEASE_LOSS_LAGGING] = "this node is lagging behind the others",
    [LEASE_LOSS_NO_LEADER] = "there is no leader",
    [LEASE_LOSS_NO_RESPONSE] = "the leader does not respond to this node",
    [LEASE_LOSS_DISTANCE] =
        "the leader responds too slowly: the network latency is too high, or the leader is overloaded"};

bool core_lease_is_held(const struct core *core)
{
    struct lease_node_status node = {0};
    if (core->lease->node != NULL)
        lease_node_get_status(core->lease->node, clock_boot_us(), &node);
    return node.holds_lease;
}

const char *core_lease_loss_reason(const struct core *core)
{
    struct lease_node_status node;
    int64_t now_us = clock_boot_us();
    lease_node_get_status(core->lease->node, now_us, &node);
    return node.holds_lease || now_us - core->lease->held_us < LOSS_REPORT_DELAY_US ? NULL : loss_reasons[node.lack];
}

static void log_missing_lease(struct core *core, const struct lease_node_status *node, int64_t now_us)
{
    struct core_lease *lease = core->lease;
    lease->held_us = node->holds_lease ? now_us : lease->held_us;
    const char *reason = core_lease_loss_reason(core);
    if (reason != NULL && !lease->is_loss_logged && node->streams > 0) {
        lease->is_loss_logged = true;
        log_warn("enforcement points at this node deny all access because the node cannot renew their leases",
                 LOG_STR("reason", reason));
    } else if (node->holds_lease && lease->is_loss_logged) {
        lease->is_loss_logged = false;
        log_info("this node renews the leases of its enforcement points again");
    }
}

void core_lease_set_gauges(struct core *core)
{
    struct lease_node_status node;
    struct lease_leader_status leader;
    const struct store *store = replica_store(core->replica);
    int64_t now_us = clock_boot_us();
    lease_node_get_status(core->lease->node, now_us, &node);
    lease_leader_get_status(core->lease->leader, &leader);
    log_missing_lease(core, &node, now_us);
    metric_set(METRIC_NODE_LEASE, node.holds_lease);
    metric_set(METRIC_POINTS, store_points(store));
    metric_set(METRIC_EXPOSURES, store_exposures_open(store));
    metric_set(METRIC_LEASE_RENEWALS, (int64_t)node.renewals);
    metric_set(METRIC_LEASE_RENEWALS_REFUSED, (int64_t)node.refused_renewals);
    metric_set(METRIC_BARRIERS_OPEN, store_barriers_open(store));
    /* Object names are text, so all of them sort before "\xff" and the position equals their count. */
    metric_set(METRIC_HOLDS, store_object_from(store, OBJECT_HOLD, slice_str("\xff")));
    metric_set(METRIC_TASKS, store_object_from(store, OBJECT_TASK, slice_str("\xff")));
    metric_set(METRIC_BARRIER_OLDEST_MS, oldest_barrier_ms(core));
    metric_set(METRIC_RECEIPTS_ENFORCED, (int64_t)leader.receipts_enforced);
    metric_set(METRIC_RECEIPTS_FAILED, (int64_t)leader.receipts_failed);
    metric_set(METRIC_RECEIPTS_LEASE_EXPIRED, (int64_t)leader.receipts_lease_expired);
    metric_set(METRIC_RECEIPTS_LEFT, (int64_t)leader.receipts_left);
}
