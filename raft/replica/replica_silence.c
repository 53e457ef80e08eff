/* Detects members that do not respond to the leader, so that their clients can move (docs/concepts/failover.md).
 *
 * A member is silent if it has not responded to a frame, although a majority has responded to another frame that was
 * sent one timeout later. The rule does not use the leader's current time, so a leader that is paused or partitioned
 * marks no further member as silent. Each frame of the leader carries the set of silent members. Safety does not
 * depend on that set. */
#include "raft/replica/replica_internal.h"

/* A member counts as unresponsive after the configured election timeout divided by this number, plus two round trips to
 * the member. */
#define ELECTION_TIMEOUT_DIVISOR 4

_Static_assert(LIMIT_PEERS <= 32, "the set has one bit for each member");

static bool is_silent(const struct replica *replica, uint64_t id, int64_t evidence_us)
{
    for (const struct replica_peer *peer = replica->peers; peer < replica->peers + replica->n_peers; peer++) {
        if (peer->id != id || peer->awaiting_response_us == 0)
            continue;
        const int64_t timeout_us = replica->options.election_timeout_ms * 1000ll / ELECTION_TIMEOUT_DIVISOR +
                                   2 * replica_round_trip_us(replica, id);
        return evidence_us >= peer->awaiting_response_us + timeout_us;
    }
    return false;
}

void replica_silence_update(struct replica *replica)
{
    if (replica->state != REPLICA_LEADER)
        return;
    const struct members *members = consensus_members(replica->core);
    const uint64_t term = consensus_term(replica->core);
    const int64_t evidence_us = replica_evidence_us(replica);
    const uint32_t previous = replica->silent.term == term ? replica->silent.members : 0;
    uint32_t silent = 0;
    for (uint32_t i = 0; i < members->n; i++)
        silent |= (uint32_t)is_silent(replica, members->list[i].id, evidence_us) << i;
    replica->silent.members = silent;
    replica->silent.term = term;
    if ((silent & ~previous) == 0)
        return;
    /* Send the changed set to the followers at once, instead of with the next heartbeat. */
    for (uint32_t i = 0; i < members->n; i++)
        if ((silent >> i & 1) == 0 && members->list[i].id != replica->options.node_id)
            replica_send(replica, members->list[i].id, &(struct message){.type = MESSAGE_PROBE});
}

uint32_t replica_silent_members(const struct replica *replica, uint64_t ids[LIMIT_PEERS])
{
    if (replica->silent.members == 0 || replica->silent.term != consensus_term(replica->core))
        return 0;
    const struct members *members = consensus_members(replica->core);
    uint32_t n = 0;
    for (uint32_t i = 0; i < members->n; i++)
        if ((replica->silent.members >> i & 1) != 0 && members->list[i].id != replica->options.node_id)
            ids[n++] = members->list[i].id;
    return n;
}
