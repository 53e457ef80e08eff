#include "node/points/leases.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/leases/lease_frame.h"
#include "node/leases/lease_leader.h"
#include "node/points/leases_internal.h"
#include "node/shared/metrics.h"
#include "store/exposures.h"

/* A proposal that is not applied within this time counts as lost, and the leader decides again. */
#define PROPOSAL_TIMEOUT_MS 5000

/* --- Lease I/O ---------------------------------------------------------------------------------------------------- */

static void io_send(void *arg, uint64_t to, struct slice frame)
{
    struct leases *leases = arg;
    leases->gave = true;
    replica_send_lease(leases->context->replica, to, frame);
}

struct proposal {
    struct replica_write write;
    struct leases *leases;
};

static void on_proposed(struct replica_write *write, const struct store_outcome *outcome)
{
    struct proposal *proposal = write->owner;
    const struct leases *leases = proposal->leases;
    if (outcome->error.code != LAPSE_OK && leases->leader != NULL)
        lease_leader_refused(leases->leader, clock_boot_us());
    free(proposal);
}

static void io_propose(void *arg, const struct command *command)
{
    struct leases *leases = arg;
    struct proposal *proposal = mem_calloc(1, sizeof *proposal);
    proposal->leases = leases;
    proposal->write.done = on_proposed;
    proposal->write.owner = proposal;
    proposal->write.leader_only = true;
    leases->gave = true;
    replica_write(leases->context->replica, &proposal->write, command, PROPOSAL_TIMEOUT_MS);
}

static int64_t io_evidence_us(void *arg)
{
    struct leases *leases = arg;
    return replica_evidence_us(leases->context->replica);
}

static int64_t io_time_ms(void *arg)
{
    return leases_time_us(arg) / 1000;
}

static int64_t io_time_us(void *arg)
{
    return leases_time_us(arg);
}

static int64_t read_clock(void *arg)
{
    (void)arg;
    return clock_boot_us();
}

static void io_admitted(void *arg, void *owner, uint64_t revision)
{
    (void)arg;
    core_point_on_admitted(owner, revision);
}

static void io_ended(void *arg, void *owner, enum lease_end reason)
{
    (void)arg;
    core_point_on_ended(owner, reason);
}

static void io_progress(void *arg, const struct lease_progress *progress)
{
    const struct leases *leases = arg;
    barrier_tracker_record_progress(leases->barriers, progress);
}

static const struct lease_node_io node_io = {.send = io_send,
                                             .on_admitted = io_admitted,
                                             .on_ended = io_ended,
                                             .on_progress = io_progress,
                                             .time_us = io_time_us};
static const struct lease_leader_io leader_io = {
    .send = io_send, .propose = io_propose, .evidence_us = io_evidence_us, .time_ms = io_time_ms};

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

struct leases *leases_new(const struct core_context *context, struct barrier_tracker *barriers)
{
    struct leases *leases = mem_calloc(1, sizeof *leases);
    *leases = (struct leases){.context = context, .barriers = barriers};
    return leases;
}

void leases_open(struct leases *leases)
{
    int64_t now_us = clock_boot_us();
    leases->held_us = now_us;
    leases->node = lease_node_new(leases->context->config.node_id, replica_incarnation(leases->context->replica), NULL,
                                  now_us, &node_io, leases);
    renewal_source_init(&leases->renewals, read_clock, NULL);
    lease_node_share(leases->node, &leases->renewals);
    leases->leader = lease_leader_new(NULL, now_us, &leader_io, leases);
}

void leases_close(struct leases *leases)
{
    core_points_end(leases);
    lease_node_free(leases->node);
    lease_leader_free(leases->leader);
    leases->node = NULL;
    leases->leader = NULL;
}

void leases_free(struct leases *leases)
{
    leases_close(leases);
    free(leases);
}

/* --- Replica observer --------------------------------------------------------------------------------------------- */

void leases_on_leadership(struct leases *leases, enum replica_state state, uint64_t leader, uint64_t term)
{
    lease_node_set_term(leases->node, term, leader, clock_boot_us());
    if (leases->led_term != 0 && (state != REPLICA_LEADER || leases->led_term != term)) {
        lease_leader_end(leases->leader);
        leases->led_term = 0;
    }
    if (state == REPLICA_LEADER && leases->led_term == 0) {
        leases->led_term = term;
        leases->ready = false;
        leases->applied_leader = true;
        lease_leader_begin(leases->leader, term, replica_leading_since_us(leases->context->replica));
    }
}

void leases_on_members(struct leases *leases, const struct replica_member *members, uint32_t n)
{
    uint64_t ids[LIMIT_PEERS];
    CHECK(n <= ARRAY_LEN(ids));
    for (uint32_t i = 0; i < n; i++)
        ids[i] = members[i].id;
    lease_leader_set_members(leases->leader, ids, n, clock_boot_us());
}

void leases_on_frame(struct leases *leases, uint64_t from, uint64_t incarnation, uint64_t term, struct slice frame)
{
    if (lease_frame_for_leader(frame))
        lease_leader_receive(leases->leader, from, incarnation, term, frame, clock_boot_us());
    else
        lease_node_receive(leases->node, from, term, frame, clock_boot_us());
}

void leases_on_applied(struct leases *leases)
{
    leases->applied = leases->applied_leader = true;
}

/* Pauses or resumes the replica's batches of expiries and bulk revocations. */
static void pace_batches(struct leases *leases, int64_t now_us)
{
    const bool is_paused = !lease_leader_allows_batch(leases->leader, now_us);
    leases->gave |= leases->are_batches_paused && !is_paused;
    leases->are_batches_paused = is_paused;
    replica_pause_timers(leases->context->replica, is_paused);
}

void leases_on_paced_event(struct leases *leases, const struct ring_event *event)
{
    lease_leader_count_paced_event(leases->leader, event->revision, event->payload->len, event->applied_us);
    pace_batches(leases, event->applied_us);
}

void leases_on_store_replaced(struct leases *leases)
{
    const struct store *store = context_store(leases->context);
    lease_node_set_store(leases->node, store, clock_boot_us());
    lease_leader_set_store(leases->leader, store);
    leases->applied = leases->applied_leader = true;
}

/* --- Loop --------------------------------------------------------------------------------------------------------- */

static void notify_node_applied(struct leases *leases)
{
    if (!leases->applied)
        return;
    leases->applied = false;
    lease_node_applied(leases->node, clock_boot_us());
    core_points_applied(leases);
}

bool leases_flush(struct leases *leases)
{
    leases->gave = false;
    notify_node_applied(leases);
    /* The replica can become ready without applying a command, because the first entry of a term contains none. */
    bool ready = leases->led_term != 0 && replica_is_ready(leases->context->replica);
    if (leases->applied_leader || ready != leases->ready) {
        leases->applied_leader = false;
        leases->ready = ready;
        lease_leader_applied(leases->leader, ready, clock_boot_us());
    }
    lease_node_flush(leases->node, clock_boot_us());
    lease_leader_flush(leases->leader, clock_boot_us());
    pace_batches(leases, clock_boot_us());
    return leases->gave;
}

void leases_tick(struct leases *leases)
{
    lease_node_tick(leases->node, clock_boot_us());
    lease_leader_tick(leases->leader, clock_boot_us());
}

int64_t leases_next_due_us(const struct leases *leases)
{
    int64_t node_us = lease_node_next_due_us(leases->node);
    int64_t leader_us = lease_leader_next_due_us(leases->leader);
    return node_us < leader_us ? node_us : leader_us;
}

/* A lease renewal must account for everything in the store, so lease_node is notified of applied entries first. */
struct lease_node *leases_node(struct leases *leases)
{
    if (leases->node != NULL)
        notify_node_applied(leases);
    return leases->node;
}

int64_t leases_time_us(const struct leases *leases)
{
    return context_get_status(leases->context).time_ms * 1000;
}

/* --- Metrics ------------------------------------------------------------------------------------------------------ */

static int64_t oldest_barrier_ms(const struct leases *leases)
{
    struct barrier oldest;
    int64_t now_ms = context_time_ms(leases->context);
    if (!store_barrier_next_open(context_store(leases->context), 0, &oldest) || now_ms < oldest.time_ms)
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

bool leases_has_node_lease(const struct leases *leases)
{
    struct lease_node_status node = {0};
    if (leases->node != NULL)
        lease_node_get_status(leases->node, clock_boot_us(), &node);
    return node.holds_lease;
}

const char *leases_loss_reason(const struct leases *leases)
{
    struct lease_node_status node;
    int64_t now_us = clock_boot_us();
    lease_node_get_status(leases->node, now_us, &node);
    return node.holds_lease || now_us - leases->held_us < LOSS_REPORT_DELAY_US ? NULL : loss_reasons[node.lack];
}

static void log_missing_lease(struct leases *leases, const struct lease_node_status *node, int64_t now_us)
{
    leases->held_us = node->holds_lease ? now_us : leases->held_us;
    const char *reason = leases_loss_reason(leases);
    if (reason != NULL && !leases->is_loss_logged && node->streams > 0) {
        leases->is_loss_logged = true;
        log_warn("enforcement points at this node deny all access because the node cannot renew their leases",
                 LOG_STR("reason", reason));
    } else if (node->holds_lease && leases->is_loss_logged) {
        leases->is_loss_logged = false;
        log_info("this node renews the leases of its enforcement points again");
    }
}

void leases_set_gauges(struct leases *leases)
{
    struct lease_node_status node;
    struct lease_leader_status leader;
    const struct store *store = context_store(leases->context);
    int64_t now_us = clock_boot_us();
    lease_node_get_status(leases->node, now_us, &node);
    lease_leader_get_status(leases->leader, &leader);
    log_missing_lease(leases, &node, now_us);
    metric_set(METRIC_NODE_LEASE, node.holds_lease);
    metric_set(METRIC_POINTS, store_points(store));
    metric_set(METRIC_EXPOSURES, store_exposures_open(store) - store_exposures_observed(store));
    metric_set(METRIC_POINTS_OBSERVING, store_exposures_observed(store));
    metric_set(METRIC_LEASE_RENEWALS, (int64_t)node.renewals);
    metric_set(METRIC_LEASE_RENEWALS_REFUSED, (int64_t)node.refused_renewals);
    metric_set(METRIC_BARRIERS_OPEN, store_barriers_open(store));
    /* Object names are text, so all of them sort before "\xff" and the position equals their count. */
    metric_set(METRIC_HOLDS, store_object_from(store, OBJECT_HOLD, slice_str("\xff")));
    metric_set(METRIC_TASKS, store_object_from(store, OBJECT_TASK, slice_str("\xff")));
    metric_set(METRIC_BARRIER_OLDEST_MS, oldest_barrier_ms(leases));
    metric_set(METRIC_RECEIPTS_ENFORCED, (int64_t)leader.receipts_enforced);
    metric_set(METRIC_RECEIPTS_FAILED, (int64_t)leader.receipts_failed);
    metric_set(METRIC_RECEIPTS_LEASE_EXPIRED, (int64_t)leader.receipts_lease_expired);
    metric_set(METRIC_RECEIPTS_LEFT, (int64_t)leader.receipts_left);
}
