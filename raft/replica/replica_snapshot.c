/* Local snapshots. The store is frozen, which is cheap, and written to a file while the log continues. That file then
 * becomes the current snapshot, and the entries that it covers are dropped.
 *
 *   threshold reached --> [wait for its turn] --> freeze, SAVE --> [deferred until may_drop] --> COMMIT
 *     --> consensus and the tail drop the entries
 *
 * All nodes have the same log, so their snapshots fall due together. The nodes take turns, so that a majority always
 * has its disk and CPUs available for commits (docs/design/replication.md#snapshots). Taking turns affects only
 * performance, not correctness.
 *
 * A local snapshot and a snapshot from the leader are never in progress together, because they would make conflicting
 * changes to the log. */
#include "raft/replica/limits.h"
#include "raft/replica/replica_internal.h"

#include "base/check.h"

#define RETRY_US (10ll * 1000 * 1000)
/* A follower counts as running if it has sent a frame within this time. */
#define RUNNING_US (2000ll * 1000)

/* Each snapshot writes the whole store, so no snapshot is taken until the log has reached 1/STATE_PER_LOG of the
 * store's size. Replaying that log at startup takes about half as long as loading the store. */
#define STATE_PER_LOG 4u

/* A node repeats its announcement while it waits to write a snapshot or writes one. An announcement expires after
 * STATUS_VALID_US, so a failed node does not block the others for long. */
#define STATUS_REPEAT_US (100ll * 1000)
#define STATUS_VALID_US (1000ll * 1000)
/* Time that a node listens for other nodes' snapshot announcements in addition to a round trip. It allows for delays in
 * the event loops of both nodes. */
#define STATUS_LISTEN_US (20ll * 1000)
/* Log size, as a percentage of the snapshot threshold, at which a node stops waiting for its turn. */
#define OVERDUE_PERCENT 150u

static uint64_t due_bytes(const struct replica *replica)
{
    uint64_t share = replica->state_bytes / STATE_PER_LOG;
    return share > replica->options.snapshot_bytes ? share : replica->options.snapshot_bytes;
}

/* Returns true if a restart would replay entries of an earlier feature level. After a snapshot, it needs only the rules
 * of the current level. */
static bool has_old_entries(const struct replica *replica)
{
    return store_epoch(replica->store) != 0 && replica->replay_level < store_level(replica->store) &&
           tail_at(consensus_tail(replica->core), replica->applied) != NULL;
}

static bool is_due(const struct replica *replica, uint64_t percent)
{
    const struct consensus_tail *tail = consensus_tail(replica->core);
    uint64_t since = tail->snapshot_index;
    return replica->applied > since && tail_at(tail, replica->applied) != NULL &&
           ((replica->applied - since) * 100 / percent >= replica->options.snapshot_entries ||
            tail_bytes(tail, since + 1, replica->applied) * 100 / percent >= due_bytes(replica));
}

/* --- Coordination ------------------------------------------------------------------------------------------------- */

void replica_snapshot_status_received(struct replica *replica, uint64_t from, const struct message *message)
{
    for (uint32_t i = 0; i < replica->n_peers; i++) {
        if (replica->peers[i].id != from)
            continue;
        replica->peers[i].snapshot_status = (enum snapshot_status)message->snapshot_status.status;
        replica->peers[i].snapshot_status_us = replica->now.boot_us;
    }
}

static bool coordinates(const struct replica *replica)
{
    const struct members *members = consensus_members(replica->core);
    return members->n > 1 && members_find(members, replica->options.node_id) != NULL;
}

static void announce_status(struct replica *replica, enum snapshot_status status)
{
    int64_t now_us = replica->now.boot_us;
    if (status != replica->snapshot_status)
        replica->snapshot_status_since_us = now_us;
    else if (status == SNAPSHOT_STATUS_NONE || now_us - replica->snapshot_status_sent_us < STATUS_REPEAT_US)
        return;
    replica->snapshot_status = status;
    replica->snapshot_status_sent_us = now_us;
    const struct members *members = consensus_members(replica->core);
    for (uint32_t i = 0; i < members->n && coordinates(replica); i++) {
        struct message message = {.type = MESSAGE_SNAPSHOT_STATUS, .snapshot_status.status = status};
        if (members->list[i].id != replica->options.node_id)
            replica_send(replica, members->list[i].id, &message);
    }
}

/* Returns true if this node may write its snapshot now. It first announces that it is waiting and listens for one round
 * trip, after which it has received a report from every node that started a snapshot before that announcement arrived.
 * Among waiting nodes, the lowest ID goes first. */
static bool may_write_snapshot(const struct replica *replica)
{
    int64_t now_us = replica->now.boot_us;
    if (!coordinates(replica) || replica->low_on_space || is_due(replica, OVERDUE_PERCENT))
        return true;
    if (replica->snapshot_status != SNAPSHOT_STATUS_WAITS ||
        now_us - replica->snapshot_status_since_us < replica->round_trip_us + STATUS_LISTEN_US)
        return false;
    for (uint32_t i = 0; i < replica->n_peers; i++) {
        const struct replica_peer *peer = &replica->peers[i];
        bool goes_first = peer->snapshot_status == SNAPSHOT_STATUS_WRITES ||
                          (peer->snapshot_status == SNAPSHOT_STATUS_WAITS && peer->id < replica->options.node_id);
        if (goes_first && now_us - peer->snapshot_status_us < STATUS_VALID_US)
            return false;
    }
    return true;
}

/* --- Taking a snapshot -------------------------------------------------------------------------------------------- */

/* Returns true if a follower that is catching up still needs entries that the pending compaction would drop. It would
 * then need another snapshot, and on a slow link each snapshot could be obsolete before it has arrived. */
static bool is_needed_by_follower(const struct replica *replica)
{
    if (replica->state != REPLICA_LEADER || replica->low_on_space)
        return false;
    const struct members *members = consensus_members(replica->core);
    const uint64_t index = replica->held->meta.index;
    const uint64_t keep_from = consensus_keep_from(replica->core, index, replica->options.trailing_entries);
    for (uint32_t i = 0; i < members->n && keep_from > consensus_tail(replica->core)->first; i++) {
        const uint64_t id = members->list[i].id, match = consensus_match(replica->core, id);
        if (match < keep_from && match < index && sender_is_catching_up(&replica->sender, id) &&
            replica_has_contact(replica, id, RUNNING_US))
            return true;
    }
    return false;
}

/* Returns true if the log may be compacted. Data that is derived from the log must be durable first, and followers
 * must have caught up, unless waiting would let the log fill the disk. */
static bool may_drop(const struct replica *replica)
{
    const struct consensus_tail *tail = consensus_tail(replica->core);
    const bool is_derived =
        replica->observer.may_drop == NULL || replica->observer.may_drop(replica->arg, replica->held_revision);
    return (is_derived && !is_needed_by_follower(replica)) ||
           tail_bytes(tail, tail->snapshot_index + 1, tail_last(tail)) >=
               due_bytes(replica) + LIMIT_LOG_HELD_SNAPSHOTS * replica->options.snapshot_bytes;
}

static void submit_held_commit(struct replica *replica)
{
    if (replica->stopped || replica->held == NULL || !may_drop(replica))
        return;
    struct storage_job *job = replica->held;
    replica->held = NULL;
    /* Compute the first entry to keep only when the job is submitted, because the job may have been deferred. */
    job->keep_from = consensus_keep_from(replica->core, job->meta.index, replica->options.trailing_entries);
    replica->io.storage(replica->arg, job);
}

void replica_snapshot_abandon(struct replica *replica)
{
    if (replica->held == NULL)
        return;
    storage_job_free(replica->held);
    replica->held = NULL;
    replica->taking = false;
    replica->snapshot_retry_us = replica->now.boot_us + RETRY_US;
}

struct snapshot_meta replica_snapshot_meta(const struct replica *replica)
{
    return (struct snapshot_meta){.index = replica->applied,
                                  .term = tail_term(consensus_tail(replica->core), replica->applied),
                                  .configuration_index = replica->configuration_index,
                                  .configuration = blob_ref(replica->configuration)};
}

static void start_snapshot(struct replica *replica)
{
    replica->view = store_freeze(replica->store);
    if (replica->view == NULL)
        return;
    struct store_counts counts;
    store_counts(replica->store, &counts);
    replica->state_bytes = counts.bytes;
    replica->taking = true;
    replica->held_revision = store_revision(replica->store);
    replica->held_level = store_level(replica->store);
    struct storage_job *job = replica_job(STORAGE_SAVE);
    job->meta = replica_snapshot_meta(replica);
    job->view = replica->view;
    replica->io.storage(replica->arg, job);
}

void replica_snapshot_maybe_take(struct replica *replica)
{
    submit_held_commit(replica);
    if (replica->stopped)
        return;
    bool wants = !replica->taking && replica->view == NULL && replica->configuration != NULL &&
                 !replica_receiving_busy(replica) && !consensus_installing(replica->core) &&
                 replica->now.boot_us >= replica->snapshot_retry_us &&
                 (is_due(replica, 100) || has_old_entries(replica));
    if (wants && may_write_snapshot(replica))
        start_snapshot(replica);
    /* A backup does not wait for other nodes' snapshots. It is announced like a snapshot, because it costs as much, so
     * other nodes wait for it. */
    announce_status(replica, replica->view != NULL ? SNAPSHOT_STATUS_WRITES
                             : wants               ? SNAPSHOT_STATUS_WAITS
                                                   : SNAPSHOT_STATUS_NONE);
}

void replica_snapshot_saved(struct replica *replica, struct storage_job *saved)
{
    CHECK(replica->taking && saved->view == replica->view);
    store_view_free(replica->view);
    replica->view = NULL;
    if (!lapse_is_ok(saved->result)) {
        replica->taking = false;
        replica->snapshot_retry_us = replica->now.boot_us + RETRY_US;
        replica_warn(replica, &saved->error);
        return;
    }
    struct storage_job *job = replica_job(STORAGE_SNAPSHOT_COMMIT);
    job->meta = replica_meta_copy(&saved->meta);
    replica->held = job;
    submit_held_commit(replica);
}

void replica_snapshot_committed(struct replica *replica, struct storage_job *job)
{
    struct lapse_error error;
    CHECK(replica->taking);
    lapse_result result = consensus_snapshot_taken(replica->core, replica_now_ms(replica), &job->meta,
                                                   replica->options.trailing_entries, &error);
    replica->snapshot_revision = replica->held_revision;
    replica->replay_level = replica->held_level;
    replica->taking = false;
    if (replica_survived(replica, result, &error))
        replica->snapshots_taken++;
}

uint64_t replica_store_generation(const struct replica *replica)
{
    return replica->store_generation;
}

void replica_swap_store(struct replica *replica, struct store *store, const struct snapshot_meta *meta)
{
    CHECK(replica->view == NULL && meta->index > replica->applied);
    store_free(replica->store);
    replica->store = store;
    replica->store_generation++;
    replica->applied = meta->index;
    replica->replay_end = 0;
    replica->replay_level = store_level(store);
    replica->snapshot_revision = store_revision(store);
    replica_set_configuration(replica, meta->configuration, meta->configuration_index);
    cluster_clock_applied(&replica->clock, store_time_ms(store), replica->now.boot_us);
    if (replica->observer.on_store_replaced != NULL)
        replica->observer.on_store_replaced(replica->arg);
    /* The entries with this node's pending writes may be inside the snapshot, in which case this node never applies
     * them individually. Treat those writes as possibly lost. */
    replica_writes_lost(replica);
}
