/* The callbacks of the replica, the disk thread and the peers. They pass each input on to the parts. */
#include <inttypes.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/core/loop.h"
#include "node/shared/metrics.h"
#include "proto/api/encode.h"
#include "proto/model.h"

/* --- Replica I/O -------------------------------------------------------------------------------------------------- */

static void io_clock(void *arg, struct replica_time *now)
{
    const struct core *core = arg;
    node_clock_read(core->context.clock, now);
}

void core_submit_jobs(struct core *core)
{
    while (core->jobs != NULL) {
        struct storage_job *job = core->jobs;
        core->jobs = job->next;
        disk_thread_submit(core->disk_thread, job);
    }
    core->last_job = &core->jobs;
}

/* Queues a disk job. A leader sends its frames with new entries before it wakes its disk thread, which may preempt this
 * thread. A commit needs a write on at least one follower, which takes longer than the local write because it includes
 * the network. */
static void io_storage(void *arg, struct storage_job *job)
{
    struct core *core = arg;
    if (core->context.is_closing) {
        storage_job_free(job); /* The node is closing and will acknowledge nothing more. */
        return;
    }
    job->next = NULL;
    *core->last_job = job;
    core->last_job = &job->next;
    if (core->context.replica == NULL || !context_is_leader(&core->context))
        core_submit_jobs(core);
}

static void io_send(void *arg, uint64_t to, struct slice frame)
{
    struct core *core = arg;
    peers_send(core->context.peers, to, frame);
}

const struct replica_io core_replica_io = {.clock = io_clock, .storage = io_storage, .send = io_send};

/* --- Replica observer --------------------------------------------------------------------------------------------- */

/* Updates the metrics for an event. Skips the events that a restarted node replays or receives until it has caught
 * up. */
static void count_event(const struct core *core, const struct store_event *event)
{
    if (!core->context.has_served)
        return;
    if (event->type == STORE_EVENT_EXPIRED) {
        metric_add(METRIC_EXPIRED, 1);
        metric_took(HISTOGRAM_EXPIRY_LATENESS, (event->time_ms - event->grant->deadline_ms) * 1000);
    } else if (event->type == STORE_EVENT_REVOKED) {
        metric_add(METRIC_REVOKED, 1);
    } else if (event->type == STORE_EVENT_BARRIER_COMPLETED && event->barrier->points > 0) {
        metric_took(HISTOGRAM_ENFORCEMENT, (event->time_ms - event->barrier->time_ms) * 1000);
    }
}

static void warn_of_leaver(const struct store_event *event)
{
    struct leaver leaver = {0};
    CHECK(leaver_read(event->object->value, &leaver));
    if (leaver.state == LEAVER_LAST_OPERATOR)
        log_error("a SCIM client has disabled the last operator, who keeps access to prevent a lockout: assign the "
                  "operator role to another user",
                  LOG_SLICE("principal", leaver.person), LOG_SLICE("scim_client", leaver.scim_client));
}

static void on_event(void *arg, const struct store_event *event)
{
    struct core *core = arg;
    uint64_t epoch = store_epoch(context_store(&core->context));
    if (event->type == STORE_EVENT_INITIALIZED)
        ring_set_epoch(core->context.ring, epoch);
    else if (event->type == STORE_EVENT_EPOCH_STARTED) /* No watch may resume from the previous epoch. */
        ring_reset(core->context.ring, epoch, event->revision - 1, NULL);
    if (event->type == STORE_EVENT_INITIALIZED || event->type == STORE_EVENT_DOMAINS_CHANGED)
        core_publish_domains(core, context_store(&core->context));
    if (event->type == STORE_EVENT_SCIM_CLIENT_CHANGED)
        core_publish_scim_clients(core);
    if (event->type == STORE_EVENT_NOT_DISABLED)
        warn_of_leaver(event);
    buf_clear(&core->encoded_event);
    CHECK(lapse_is_ok(proto_encode_watch_event(
        epoch, event->encoded, slice_of(event->head->hash, sizeof event->head->hash), &core->encoded_event)));
    struct ring_event *published = ring_event_new(event, blob_new(buf_slice(&core->encoded_event)));
    published->applied_us = clock_boot_us();
    node_clock_publish_reached(core->context.clock, event->time_ms);
    ring_append(core->context.ring, published);
    audit_feed_on_event(core->audit, event, published->payload);
    if (published->is_paced)
        leases_on_paced_event(core->leases, published);
    count_event(core, event);
    call_path_on_event(core->calls, event);
    handlers_on_event(core->handlers, event);
    uses_on_event(core->uses, event);
    node_health_on_event(core->health, event);
    core->events_waiting = true;
}

static void on_applied(void *arg, uint64_t index, const struct command *command, const struct store_outcome *outcome)
{
    const struct core *core = arg;
    (void)index;
    call_path_on_applied(core->calls, command, outcome);
    leases_on_applied(core->leases);
}

static void on_store_replaced(void *arg)
{
    struct core *core = arg;
    node_health_on_store_replaced(core->health);
    const struct store *store = context_store(&core->context);
    node_clock_publish_reached(core->context.clock, store_time_ms(store));
    ring_reset(core->context.ring, store_epoch(store), store_revision(store), store_chain_head(store));
    core_publish_domains(core, store);
    core_publish_scim_clients(core);
    core->events_waiting = true;
    audit_feed_on_store_replaced(core->audit);
    leases_on_store_replaced(core->leases);
    handlers_on_store_replaced(core->handlers);
    log_info("snapshot installed; watchers must resynchronize", LOG_U64("revision", store_revision(store)));
}

static void on_leadership(void *arg, enum replica_state state, uint64_t leader, uint64_t term)
{
    static const char *const names[] = {[REPLICA_FOLLOWER] = "follower",
                                        [REPLICA_CANDIDATE] = "candidate",
                                        [REPLICA_LEADER] = "leader",
                                        [REPLICA_STOPPED] = "stopped"};
    struct core *core = arg;
    metric_set(METRIC_LEADER, state == REPLICA_LEADER);
    metric_set(METRIC_TERM, (int64_t)term);
    handlers_on_leadership(core->handlers, leader);
    leases_on_leadership(core->leases, state, leader, term);
    log_info("leadership", LOG_STR("state", names[state]), LOG_U64("leader", leader), LOG_U64("term", term));
    if (state == REPLICA_CANDIDATE && context_get_status(&core->context).started_term_on_demand)
        log_info("election started on demand", LOG_U64("term", term));
}

static void on_members(void *arg, const struct replica_member *members, uint32_t n)
{
    struct core *core = arg;
    membership_record(core->membership, members, n);
    leases_on_members(core->leases, members, n);
    audit_feed_on_members(core->audit, members, n);
    membership_connect(core->membership, members, n);
}

static void on_lease(void *arg, uint64_t from, uint64_t incarnation, uint64_t term, struct slice frame)
{
    const struct core *core = arg;
    leases_on_frame(core->leases, from, incarnation, term, frame);
}

static void on_audit(void *arg, uint64_t from, struct slice frame)
{
    const struct core *core = arg;
    audit_receive(audit_feed_get_audit(core->audit), from, frame);
}

static bool may_drop(void *arg, uint64_t revision)
{
    const struct core *core = arg;
    return audit_feed_may_drop(core->audit, revision);
}

static bool may_replay(void *arg)
{
    const struct core *core = arg;
    return audit_feed_may_replay(core->audit);
}

static bool may_lead(void *arg, uint64_t id)
{
    const struct core *core = arg;
    const bool is_stopping = core->step_down_done != NULL;
    return node_health_may_lead(core->health, is_stopping ? VIABILITY_HAND_OVER : VIABILITY_TRANSFER, id);
}

static bool may_vote(void *arg, uint64_t id)
{
    const struct core *core = arg;
    return node_health_may_vote(core->health, id);
}

static void on_fatal(void *arg, const struct lapse_error *error)
{
    struct core *core = arg;
    if (core->context.has_failed)
        return;
    core->context.has_failed = true;
    log_error("stopping after a fatal error", LOG_STR("error", error->message));
    core->handler.on_fatal(core->handler_arg, error);
}

static void on_warning(void *arg, const struct lapse_error *error)
{
    (void)arg;
    if (error->code == LAPSE_FAILED_PRECONDITION)
        metric_add(METRIC_CLOCK_FAULTS, 1);
    log_warn("cluster", LOG_STR("warning", error->message));
}

static void on_round_trip(void *arg, int64_t took_us)
{
    (void)arg;
    metric_took(HISTOGRAM_ROUND_TRIP, took_us);
}

const struct replica_observer core_replica_observer = {
    .on_event = on_event,
    .on_applied = on_applied,
    .on_store_replaced = on_store_replaced,
    .on_leadership = on_leadership,
    .on_members = on_members,
    .on_lease = on_lease,
    .on_audit = on_audit,
    .may_drop = may_drop,
    .may_replay = may_replay,
    .may_lead = may_lead,
    .may_vote = may_vote,
    .on_fatal = on_fatal,
    .on_round_trip = on_round_trip,
    .on_warning = on_warning,
};

/* --- Disk and peer callbacks -------------------------------------------------------------------------------------- */

void core_on_storage_done(void *arg, struct storage_job *job)
{
    struct core *core = arg;
    directory_on_storage_done(core->directory, job);
    replica_storage_done(core->context.replica, job);
}

static lapse_result on_frame(void *arg, uint64_t from, struct slice frame, struct lapse_error *error)
{
    const struct core *core = arg;
    return replica_receive(core->context.replica, from, frame, error);
}

static void on_link(void *arg, uint64_t id, bool outgoing, bool up, const struct lapse_error *error)
{
    struct core *core = arg;
    if (up)
        membership_on_link_up(core->membership, id, outgoing);
    endpoints_invalidate(core->endpoints);
    const char *direction = outgoing ? "out" : "in";
    if (up)
        log_info("peer connected", LOG_U64("peer", id), LOG_STR("direction", direction));
    else
        log_warn("peer connection lost", LOG_U64("peer", id), LOG_STR("direction", direction),
                 LOG_STR("error", error != NULL ? error->message : "closed"));
    if (!up && !peers_is_up(core->context.peers, id, true) && !peers_is_up(core->context.peers, id, false))
        replica_peer_lost(core->context.replica, id);
}

static void on_gone(void *arg, uint64_t id)
{
    struct core *core = arg;
    log_warn("peer process has exited", LOG_U64("peer", id));
    atomic_store_explicit(&core->peer_absent_since_ms, clock_boot_ms(), memory_order_relaxed);
    replica_peer_gone(core->context.replica, id);
}

static lapse_result on_directory(void *arg, uint64_t id, const struct directory_claim *claim, struct lapse_error *error)
{
    const struct core *core = arg;
    return directory_check_peer(core->directory, id, claim, error);
}

static void on_progress(void *arg, uint64_t id, const struct directory_claim *claim)
{
    const struct core *core = arg;
    directory_follow_peer(core->directory, id, claim);
}

static bool is_too_old(void *arg, uint32_t level)
{
    const struct core *core = arg;
    return core->context.replica != NULL && level < store_level(context_store(&core->context));
}

static bool was_removed(void *arg, uint64_t id, uint64_t directory_id)
{
    const struct core *core = arg;
    return directory_was_removed(core->directory, id, directory_id);
}

static struct slice get_configuration(void *arg, uint64_t *index)
{
    const struct core *core = arg;
    return replica_configuration(core->context.replica, index);
}

static void on_members_reported(void *arg, uint64_t by, uint64_t index, struct slice configuration)
{
    const struct core *core = arg;
    membership_on_report(core->membership, by, index, configuration);
}

static void on_points(void *arg, uint64_t by, struct slice report)
{
    const struct core *core = arg;
    node_health_on_points(core->health, by, report);
}

static void on_rejected(void *arg, uint64_t by, bool removed)
{
    const struct core *core = arg;
    struct lapse_error error;
    if (membership_record_rejection(core->membership, by, removed, &error))
        on_fatal(arg, &error);
}

static void on_put_back(void *arg, uint64_t by)
{
    const struct core *core = arg;
    struct lapse_error error;
    /* Node `by` reports that this data directory was rolled back, which is a fatal error. */
    (void)lapse_fail(
        &error, LAPSE_FAILED_PRECONDITION,
        "node %" PRIu64
        " has seen a newer state of this data directory: the directory was rolled back, or the disk has lost writes. "
        "Replace this node with a new one (lapsed join). If too few other nodes remain, see lapsed recover --help",
        by);
    if (replica_accepts_peer(core->context.replica, by))
        on_fatal(arg, &error);
}

static void on_recreated(void *arg, uint64_t by)
{
    const struct core *core = arg;
    struct lapse_error error;
    (void)lapse_fail(&error, LAPSE_FAILED_PRECONDITION,
                     "this data directory was recreated: node %" PRIu64 " has recorded another one for this node. "
                     "Mount the original directory, or replace this node under a new ID (lapsed join). If too few "
                     "nodes have their data, see lapsed recover --help. Never repeat lapsed init",
                     by);
    if (replica_accepts_peer(core->context.replica, by))
        on_fatal(arg, &error);
}

static bool has_directory_changed(void *arg, uint64_t id, uint64_t directory_id)
{
    struct core *core = arg;
    return directory_has_peer_changed(core->directory, id, directory_id);
}

const struct peers_handler core_peers_handler = {.on_frame = on_frame,
                                                 .on_link = on_link,
                                                 .on_gone = on_gone,
                                                 .on_directory = on_directory,
                                                 .on_progress = on_progress,
                                                 .is_too_old = is_too_old,
                                                 .was_removed = was_removed,
                                                 .members = get_configuration,
                                                 .on_members = on_members_reported,
                                                 .on_points = on_points,
                                                 .on_rejected = on_rejected,
                                                 .on_put_back = on_put_back,
                                                 .on_recreated = on_recreated,
                                                 .has_directory_changed = has_directory_changed};
