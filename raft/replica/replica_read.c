/* Linearizable reads on any node, without writing to the log.
 *
 *   follower:  READ -----> leader: a round, if needed      leader:  a round
 *              READ_INDEX <--'                                      |
 *              wait until applied                                   wait until applied
 *
 * A *round* records the commit index and sends a PROBE frame to all voters. Once a majority has proved that it was in
 * this term *after* the round began (raft/time/quorum_evidence.h), no other leader can have committed anything before
 * that moment. A node that has applied the recorded index has thus seen every write that was acknowledged earlier.
 * Rounds do not overlap, and a read that arrives during a round joins the next round.
 *
 * A follower's READ itself proves that the follower was in the term after its reads began, because the frame was sent
 * after they began and carries the term. With three voters, the follower and the leader are a majority, so the leader
 * responds immediately with its current commit index. With five voters, one more voter's proof is enough.
 *
 * The time of a read is the leader's cluster time plus all time since the request was sent, so it is never below the
 * current cluster time. */
#include "raft/replica/replica_internal.h"

#include "base/check.h"
#include "base/drift.h"

#define PROBE_RETRY_US (50ll * 1000)
#define READ_RETRY_US (100ll * 1000)

/* --- Lists -------------------------------------------------------------------------------------------------------- */

static void unlink_read(struct replica_reads *reads, struct replica_read *read)
{
    TAILQ_REMOVE(&reads->lists[read->stage], read, link);
    reads->lengths[read->stage]--;
}

static void link_last(struct replica_reads *reads, struct replica_read *read, enum read_stage stage)
{
    read->stage = (uint8_t)stage;
    TAILQ_INSERT_TAIL(&reads->lists[stage], read, link);
    reads->lengths[stage]++;
}

static void move_read(struct replica_reads *reads, struct replica_read *read, enum read_stage stage)
{
    unlink_read(reads, read);
    link_last(reads, read, stage);
}

/* --- Starting and finishing --------------------------------------------------------------------------------------- */

/* Makes the replica run when the read stops waiting for the whole log. */
static void schedule_whole_log_timeout(struct replica *replica, const struct replica_read *read)
{
    if (read->whole_log_until_us > replica->now.boot_us && read->whole_log_until_us < replica->reads.due_us)
        replica->reads.due_us = read->whole_log_until_us;
}

void replica_read(struct replica *replica, struct replica_read *read, int64_t timeout_ms)
{
    struct replica_reads *reads = &replica->reads;
    CHECK(timeout_ms > 0 && read->done != NULL);
    replica->io.clock(replica->arg, &replica->now);
    read->deadline_us = replica_deadline_us(replica, timeout_ms);
    read->result = lapse_ok();
    if (replica->stopped)
        read->result = lapse_failed(LAPSE_UNAVAILABLE);
    else if (reads->lengths[READ_NEW] + reads->lengths[READ_REQUESTED] + reads->lengths[READ_APPLYING] >=
             replica->options.waiting_max)
        read->result = lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
    link_last(reads, read, lapse_is_ok(read->result) ? READ_NEW : READ_FINISHED);
    if (read->deadline_us < reads->due_us)
        reads->due_us = read->deadline_us;
    schedule_whole_log_timeout(replica, read);
}

void replica_cancel_read(struct replica *replica, struct replica_read *read)
{
    unlink_read(&replica->reads, read);
}

static void fail_read(struct replica_reads *reads, struct replica_read *read)
{
    read->result = lapse_failed(LAPSE_UNAVAILABLE);
    move_read(reads, read, READ_FINISHED);
}

void replica_reads_stop(struct replica *replica)
{
    struct replica_reads *reads = &replica->reads;
    for (int stage = READ_NEW; stage <= READ_APPLYING; stage++) {
        while (!TAILQ_EMPTY(&reads->lists[stage]))
            fail_read(reads, TAILQ_FIRST(&reads->lists[stage]));
    }
}

/* Returns an upper bound of the current cluster time, from the leader's time and the maximum age of that time. */
static int64_t compute_read_time(const struct replica *replica, const struct replica_read *read)
{
    int64_t age = replica->now.boot_us - read->leader_stamp_us;
    int64_t time_us = read->leader_time_us + drift_most_us(age);
    int64_t time_ms = (time_us + 999) / 1000, applied_ms = store_time_ms(replica->store);
    return time_ms > applied_ms ? time_ms : applied_ms;
}

void replica_reads_finish(struct replica *replica, int64_t until_us)
{
    struct replica_reads *reads = &replica->reads;
    struct replica_read *next;
    for (struct replica_read *read = TAILQ_FIRST(&reads->lists[READ_APPLYING]); read != NULL; read = next) {
        next = TAILQ_NEXT(read, link);
        if (read->whole_log_until_us != 0 && read->whole_log_until_us <= replica->now.boot_us)
            read->end = 0;
        if (read->index > replica->applied || read->end > replica->applied)
            continue;
        move_read(reads, read, READ_FINISHED);
    }
    for (uint32_t n = reads->lengths[READ_FINISHED]; n > 0 && !TAILQ_EMPTY(&reads->lists[READ_FINISHED]); n--) {
        struct replica_read *read = TAILQ_FIRST(&reads->lists[READ_FINISHED]);
        unlink_read(reads, read);
        read->done(read, read->result, lapse_is_ok(read->result) ? compute_read_time(replica, read) : 0);
        /* A deferred read sees a later state of the store, so it is still linearizable. */
        if (replica_read_boot_us(replica) >= until_us)
            return;
    }
}

static void set_read_index(struct replica *replica, struct replica_read *read, uint64_t index, uint64_t end,
                           int64_t time_us, int64_t stamp_us)
{
    read->index = index;
    read->end = read->whole_log ? end : 0;
    read->leader_time_us = time_us;
    read->leader_stamp_us = stamp_us;
    move_read(&replica->reads, read, READ_APPLYING);
}

/* --- The leader's rounds ------------------------------------------------------------------------------------------ */

static void probe_voters(struct replica *replica)
{
    uint64_t voters[LIMIT_PEERS];
    uint32_t n = members_voters(consensus_members(replica->core), voters);
    for (uint32_t i = 0; i < n; i++) {
        struct message probe = {.type = MESSAGE_PROBE};
        if (voters[i] != replica->options.node_id)
            replica_send(replica, voters[i], &probe);
    }
    replica->reads.probed_us = replica->now.boot_us;
}

static void begin_round(struct replica *replica)
{
    struct replica_reads *reads = &replica->reads;
    reads->round_running = true;
    reads->round = ++reads->next_round;
    /* Only frames that are built from now on, which have later timestamps, can confirm the reads of this round. */
    reads->round_stamp = replica_next_stamp(replica);
    reads->round_index = consensus_commit(replica->core);
    memcpy(reads->remote[0], reads->remote[1], sizeof reads->remote[0]);
    reads->n_remote[0] = reads->n_remote[1];
    reads->n_remote[1] = 0;
    while (!TAILQ_EMPTY(&reads->lists[READ_NEW])) {
        TAILQ_FIRST(&reads->lists[READ_NEW])->round = reads->round;
        move_read(reads, TAILQ_FIRST(&reads->lists[READ_NEW]), READ_REQUESTED);
    }
    probe_voters(replica);
}

/* Responds to those of the `n` follower reads for which a majority was in this term after `stamp`. Returns the number
 * that remain. */
static uint32_t respond_to_followers(struct replica *replica, struct remote_read *remote, uint32_t n, uint64_t stamp,
                                     uint64_t index)
{
    const uint64_t last = tail_last(consensus_tail(replica->core));
    /* A command that was forwarded just before the READ is not in the log yet, so include the next entry. */
    const bool has_commands = replica->batch.lanes[LANE_ENDS].n + replica->batch.lanes[LANE_OTHERS].n > 0;
    uint32_t left = 0;
    for (uint32_t i = 0; i < n; i++) {
        const bool has_reports = remote[i].flushes_reports && replica_batch_expedite_reports(replica);
        const uint64_t end = last + (has_commands || has_reports);
        struct message response = {.type = MESSAGE_READ_INDEX,
                                   .read_index = {.sequence = remote[i].sequence, .index = index, .end = end}};
        if (quorum_evidence_since_for_reader(&replica->evidence, replica->options.node_id, remote[i].from) >= stamp)
            replica_send(replica, remote[i].from, &response);
        else
            remote[left++] = remote[i];
    }
    return left;
}

static void end_round(struct replica *replica)
{
    struct replica_reads *reads = &replica->reads;
    int64_t time_us = cluster_clock_now(&replica->clock, replica->now.boot_us);
    uint64_t end = tail_last(consensus_tail(replica->core));
    reads->round_running = false;
    struct replica_read *read;
    while ((read = TAILQ_FIRST(&reads->lists[READ_REQUESTED])) != NULL) {
        const bool has_reports = read->whole_log && replica_batch_expedite_reports(replica);
        set_read_index(replica, read, reads->round_index, end + has_reports, time_us, replica->now.boot_us);
    }
}

static void run_rounds(struct replica *replica)
{
    struct replica_reads *reads = &replica->reads;
    if (replica_is_ready(replica))
        reads->n_remote[1] = respond_to_followers(replica, reads->remote[1], reads->n_remote[1], UINT64_MAX,
                                                  consensus_commit(replica->core));
    for (;;) {
        if (reads->round_running) {
            reads->n_remote[0] = respond_to_followers(replica, reads->remote[0], reads->n_remote[0], reads->round_stamp,
                                                      reads->round_index);
            bool own_wait = reads->lengths[READ_REQUESTED] > 0 &&
                            quorum_evidence_since(&replica->evidence, replica->options.node_id) < reads->round_stamp;
            if (own_wait || reads->n_remote[0] > 0)
                break;
            end_round(replica);
        }
        if (!replica_is_ready(replica) || (reads->lengths[READ_NEW] == 0 && reads->n_remote[1] == 0))
            return;
        begin_round(replica);
    }
    if (replica->now.boot_us - reads->probed_us >= PROBE_RETRY_US)
        probe_voters(replica);
}

void replica_reads_on_request(struct replica *replica, uint64_t from, const struct message *message)
{
    struct replica_reads *reads = &replica->reads;
    if (replica->state != REPLICA_LEADER || message->envelope.term != replica->term)
        return; /* The follower retries the read once it has learned the current leader and term. */
    /* A later READ request from the same node also confirms its earlier reads, so keep only one request per node. */
    for (uint32_t i = 0; i < reads->n_remote[1]; i++) {
        if (reads->remote[1][i].from != from)
            continue;
        if (reads->remote[1][i].sequence < message->read.sequence)
            reads->remote[1][i].sequence = message->read.sequence;
        reads->remote[1][i].flushes_reports |= message->read.flushes_reports;
        return;
    }
    if (reads->n_remote[1] < REMOTE_READS_MAX)
        reads->remote[1][reads->n_remote[1]++] =
            (struct remote_read){from, message->read.sequence, message->read.flushes_reports};
}

/* --- The follower's requests -------------------------------------------------------------------------------------- */

void replica_reads_on_response(struct replica *replica, uint64_t from, const struct message *message)
{
    struct replica_reads *reads = &replica->reads;
    struct replica_read *next;
    int64_t echo_us = replica_echo_us(replica, &message->envelope);
    if (replica->leader != from || message->envelope.time_us == 0 || echo_us == 0)
        return;
    /* A response covers all reads of its own and of earlier requests. */
    for (struct replica_read *read = TAILQ_FIRST(&reads->lists[READ_REQUESTED]); read != NULL; read = next) {
        next = TAILQ_NEXT(read, link);
        if (read->round <= message->read_index.sequence && message->read_index.sequence <= reads->next_round)
            set_read_index(replica, read, message->read_index.index, message->read_index.end, message->envelope.time_us,
                           echo_us);
    }
}

/* --- Leaders and followers ---------------------------------------------------------------------------------------- */

void replica_reads_leader_changed(struct replica *replica)
{
    struct replica_reads *reads = &replica->reads;
    reads->round_running = false;
    reads->n_remote[0] = reads->n_remote[1] = 0;
    while (!TAILQ_EMPTY(&reads->lists[READ_REQUESTED]))
        move_read(reads, TAILQ_FIRST(&reads->lists[READ_REQUESTED]), READ_NEW);
    /* The old leader's uncommitted entries may never be committed, so a read that waits for them must request the end
     * of the log again from the new leader. */
    struct replica_read *next;
    for (struct replica_read *read = TAILQ_FIRST(&reads->lists[READ_APPLYING]); read != NULL; read = next) {
        next = TAILQ_NEXT(read, link);
        if (read->end > replica->applied)
            move_read(reads, read, READ_NEW);
    }
}

void replica_reads_flush(struct replica *replica)
{
    if (replica->state == REPLICA_LEADER) {
        run_rounds(replica);
        return;
    }
    struct replica_reads *reads = &replica->reads;
    bool again = reads->lengths[READ_REQUESTED] > 0 && replica->now.boot_us - reads->requested_us >= READ_RETRY_US;
    if (replica->leader != 0 && (reads->lengths[READ_NEW] > 0 || again)) {
        struct message request = {.type = MESSAGE_READ, .read.sequence = ++reads->next_round};
        while (!TAILQ_EMPTY(&reads->lists[READ_NEW])) {
            TAILQ_FIRST(&reads->lists[READ_NEW])->round = request.read.sequence;
            move_read(reads, TAILQ_FIRST(&reads->lists[READ_NEW]), READ_REQUESTED);
        }
        /* The response also covers the reads of earlier requests. */
        const struct replica_read *read;
        TAILQ_FOREACH (read, &reads->lists[READ_REQUESTED], link)
            request.read.flushes_reports |= read->whole_log;
        reads->requested_us = replica->now.boot_us;
        replica_send(replica, replica->leader, &request);
    }
}

static void expire_list(struct replica *replica, enum read_stage stage)
{
    struct replica_reads *reads = &replica->reads;
    struct replica_read *next;
    for (struct replica_read *read = TAILQ_FIRST(&reads->lists[stage]); read != NULL; read = next) {
        next = TAILQ_NEXT(read, link);
        if (read->deadline_us <= replica->now.boot_us)
            fail_read(reads, read);
        else if (read->deadline_us < reads->due_us)
            reads->due_us = read->deadline_us;
        schedule_whole_log_timeout(replica, read);
    }
}

void replica_reads_expire(struct replica *replica)
{
    if (replica->now.boot_us < replica->reads.due_us)
        return;
    replica->reads.due_us = INT64_MAX;
    expire_list(replica, READ_NEW);
    expire_list(replica, READ_REQUESTED);
    expire_list(replica, READ_APPLYING);
}

int64_t replica_reads_due_us(const struct replica *replica)
{
    const struct replica_reads *reads = &replica->reads;
    bool leads = replica->state == REPLICA_LEADER;
    int64_t due = reads->due_us;
    if (reads->lengths[READ_NEW] > 0 &&
        (leads ? replica_is_ready(replica) && !reads->round_running : replica->leader != 0))
        return 0;
    int64_t again = INT64_MAX;
    if (leads && reads->round_running)
        again = reads->probed_us + PROBE_RETRY_US;
    else if (!leads && replica->leader != 0 && reads->lengths[READ_REQUESTED] > 0)
        again = reads->requested_us + READ_RETRY_US;
    return again < due ? again : due;
}
