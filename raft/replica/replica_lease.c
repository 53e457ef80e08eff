/* Transports lease frames and audit frames, and provides the evidence of leadership that leases rely on.
 *
 * node/leases defines the content of lease frames, and node/audit/audit_frame.h that of audit frames. A lease frame of
 * another term is dropped, so that both sides of a lease always refer to the same term.
 *
 * The leader also serves enforcement points, so it sends lease frames to itself. They take the same path as all others,
 * except for the network. */
#include "raft/replica/replica_internal.h"

#include "base/check.h"

void replica_send_lease(struct replica *replica, uint64_t to, struct slice frame)
{
    struct message message = {.type = MESSAGE_LEASE, .lease.data = frame};
    CHECK(to != 0 && frame.len > 0 && frame.len <= LIMIT_SNAPSHOT_CHUNK);
    if (!replica->started || replica->stopped)
        return;
    replica->io.clock(replica->arg, &replica->now);
    if (to == replica->options.node_id) {
        struct lease_loopback *loopback = &replica->loopback;
        struct buf copy;
        if (loopback->term != replica->term)
            outbox_free(&loopback->frames);
        loopback->term = replica->term;
        buf_init(&copy, LIMIT_SNAPSHOT_CHUNK);
        lapse_result result = buf_append(&copy, frame.data, frame.len);
        CHECK(lapse_is_ok(result));
        outbox_push(&loopback->frames, replica->options.node_id, &copy);
    } else {
        replica_send(replica, to, &message);
    }
}

void replica_send_audit(struct replica *replica, uint64_t to, struct slice frame)
{
    struct message message = {.type = MESSAGE_AUDIT, .audit.data = frame};
    CHECK(to != 0 && to != replica->options.node_id && frame.len > 0 && frame.len <= LIMIT_SNAPSHOT_CHUNK);
    if (!replica->started || replica->stopped)
        return;
    replica->io.clock(replica->arg, &replica->now);
    replica_send(replica, to, &message);
}

static void deliver_lease(struct replica *replica, uint64_t from, uint64_t incarnation, uint64_t term,
                          struct slice frame)
{
    if (term == replica->term && frame.len > 0 && replica->observer.on_lease != NULL)
        replica->observer.on_lease(replica->arg, from, incarnation, term, frame);
}

void replica_lease_received(struct replica *replica, uint64_t from, const struct message *message)
{
    deliver_lease(replica, from, message->envelope.incarnation, message->envelope.term, message->lease.data);
}

static void deliver_loopback(void *arg, uint64_t to, struct slice frame)
{
    struct replica *replica = arg;
    deliver_lease(replica, to, replica->incarnation, replica->term, frame);
}

void replica_lease_flush(struct replica *replica)
{
    /* Frames that the callbacks send to this node are delivered in the next flush. */
    struct outbox due;
    outbox_move(&due, &replica->loopback.frames);
    if (replica->loopback.term == replica->term && !replica->stopped)
        outbox_drain(&due, deliver_loopback, replica);
    outbox_free(&due);
}

uint64_t replica_incarnation(const struct replica *replica)
{
    return replica->incarnation;
}

int64_t replica_evidence_us(const struct replica *replica)
{
    struct replica_time now;
    if (replica->state != REPLICA_LEADER)
        return INT64_MIN;
    replica->io.clock(replica->arg, &now);
    uint64_t since = quorum_evidence_since(&replica->evidence, replica->options.node_id);
    if (since == 0)
        return INT64_MIN;
    /* The timestamps of frames are strictly increasing, so a burst of frames pushes them ahead of the clock. Subtract
     * the maximum lead, which gives a time that is no later than the frame's real send time. */
    int64_t at_us = since == UINT64_MAX ? now.boot_us : (int64_t)since - replica->stamp_ahead_us;
    return at_us < now.boot_us ? at_us : now.boot_us;
}

bool replica_acknowledged(const struct replica *replica, uint64_t id, struct log_position *position)
{
    uint64_t match = replica->state == REPLICA_LEADER ? consensus_match(replica->core, id) : 0;
    if (replica->term_entry == 0 || match < replica->term_entry)
        return false;
    *position = (struct log_position){replica->term, match};
    return true;
}

int64_t replica_leading_since_us(const struct replica *replica)
{
    return replica->state == REPLICA_LEADER ? replica->leading_since_us : INT64_MIN;
}
