/* The leader's place. Operators rank some nodes (store_preference), and a leader hands over to a node of a better rank.
 *
 *   each look, each voter: same process, heard, has what was committed at the last look, disk has room?
 *        --yes, LOOKS times in a row--> fit --ranks before the leader, and nothing speaks against it--> handed over
 *
 * Each such handover improves the rank, so they form no loop by themselves. If the better node can't win or keep
 * leadership, each leader waits twice as long before each further attempt.
 *
 * A handover that didn't improve the rank had another reason: an operator's `transfer`, a stop, a bad disk. Then the new
 * leader rests: until the old one was restarted or is gone, until an operator states the preference again, or for ten
 * minutes. */
#include "raft/replica/replica_internal.h"

#include "base/minmax.h"

#define SECOND_US (1000ll * 1000)
/* Looks are counted, not timed: a process that was stopped has not watched anybody. */
#define LOOK_US (SECOND_US / 2)
#define LOOKS 6u
#define SILENCE_US SECOND_US
/* An election that a handover begins is over by then; a node that is silent for so long is gone. */
#define SETTLED_US (5 * SECOND_US)
#define REST_US (600 * SECOND_US)
/* An attempt that comes to nothing costs callers an election timeout. */
#define PAUSE_US_MIN (10 * SECOND_US)
#define PAUSE_US_MAX (3600 * SECOND_US)

void replica_set_upgrading(struct replica *replica, bool upgrading)
{
    replica->prefer.upgrading = upgrading;
}

void replica_prefer_given(struct replica *replica, uint64_t from, const struct message *message)
{
    struct prefer *prefer = &replica->prefer;
    if (from != replica->leader || message->envelope.term != replica->term)
        return;
    prefer->giver = from;
    prefer->giver_life = message->envelope.life;
    prefer->given_us = replica->now.boot_us;
    prefer->given_ms = message->envelope.time_us / 1000;
}

static void watch_peers(struct replica *replica)
{
    struct prefer *prefer = &replica->prefer;
    int64_t now_us = replica->now.boot_us;
    /* What was seen in an earlier term says nothing about now. */
    bool is_new = prefer->looked_us < replica->leading_since_us;
    if (replica->leading_since_us - prefer->given_us > SETTLED_US || now_us - prefer->given_us > REST_US)
        prefer->giver = 0;
    for (uint32_t i = 0; i < replica->n_peers; i++) {
        struct peer *peer = &replica->peers[i];
        const struct replica_member *member = members_find(consensus_members(replica->core), peer->id);
        bool is_fit = !is_new && member != NULL && member->role == REPLICA_VOTER && peer->life == peer->fit_life &&
                      now_us - peer->heard_us < SILENCE_US &&
                      consensus_match(replica->core, peer->id) >= prefer->commit &&
                      !replica_space_was_full(replica, peer);
        peer->fit_looks = is_fit ? peer->fit_looks + (peer->fit_looks < LOOKS) : 0;
        peer->fit_life = peer->life;
        if (peer->id == prefer->giver && (peer->life != prefer->giver_life || now_us - peer->heard_us > SETTLED_US))
            prefer->giver = 0;
    }
    prefer->looked_us = now_us;
    prefer->commit = consensus_commit(replica->core);
}

uint64_t replica_prefer_successor(const struct replica *replica)
{
    const struct leader_preference preference = store_preference(replica->store);
    bool has_looked = replica->prefer.looked_us >= replica->leading_since_us;
    uint32_t best = preference.n_nodes;
    for (uint32_t i = 0; has_looked && i < replica->n_peers; i++) {
        const struct peer *peer = &replica->peers[i];
        uint32_t rank = preference_rank(&preference, peer->id);
        /* It may have died since the last look. */
        bool answers = replica->now.boot_us - peer->heard_us < 1000ll * replica->options.election_timeout_ms;
        if (rank < best && peer->fit_looks == LOOKS && answers)
            best = rank;
    }
    return best == preference.n_nodes ? 0 : preference.nodes[best].id;
}

void replica_prefer_look(struct replica *replica)
{
    struct prefer *prefer = &replica->prefer;
    int64_t now_us = replica->now.boot_us;
    if (replica->state != REPLICA_LEADER || now_us - prefer->looked_us < LOOK_US || !replica_is_ready(replica))
        return;
    watch_peers(replica);
    const struct leader_preference preference = store_preference(replica->store);
    uint32_t own = preference_rank(&preference, replica->options.node_id);
    uint64_t to = replica_prefer_successor(replica);
    if (to == 0 || preference_rank(&preference, to) >= own)
        return;
    bool rests = prefer->giver != 0 && preference_rank(&preference, prefer->giver) <= own &&
                 prefer->given_ms >= preference.set_ms;
    bool is_busy = prefer->upgrading || replica->promoting != 0 || consensus_change_pending(replica->core);
    /* A new word of an operator, or a long calm, forgives the attempts before it. */
    if (prefer->tried_for_ms != preference.set_ms || now_us - prefer->tried_us > prefer->pause_us + PAUSE_US_MAX)
        prefer->pause_us = 0;
    if (rests || is_busy || now_us - prefer->tried_us < prefer->pause_us ||
        !lapse_is_ok(replica_transfer(replica, to, NULL)))
        return;
    prefer->tried_us = now_us;
    prefer->tried_for_ms = preference.set_ms;
    prefer->pause_us = min_i64(max_i64(2 * prefer->pause_us, PAUSE_US_MIN), PAUSE_US_MAX);
}
