/* Votes, and elections on slow disks. A vote takes two syncs and may wait behind two more, and a candidate cannot know
 * how slow the other voters' disks are. No timeout therefore abandons an election that can still succeed:
 *
 *   pre-vote --majority grants--> vote --majority grants, and the own vote is durable--> leader
 *      ^                           | '--timeout: the request is repeated in the same term
 *      '---------------------------'    timeout after a majority has responded
 *
 * - A node's election timer starts when its own vote is durable. A repeated request does not restart it.
 * - A candidate leaves its term only after a majority has responded, and then begins with a pre-vote. libraft alone
 *   would start a new term at each timeout, and add another write to the queues of the slow disks.
 * - A node that is casting a vote ignores pre-vote requests, which would start a competing election.
 * - A candidate skips a term that a supporter of its pre-vote has entered, because that node's vote is probably spent.
 * - A candidate sends its requests while it persists its own vote, and counts no vote until that write has completed
 *   (docs/design/replication.md#elections-on-slow-disks has the safety argument). */
#include "base/check.h"
#include "raft/consensus/consensus_internal.h"

/* Time for which a leader that was elected by a transfer does not require responses from a majority. The previous
 * leader may exit right after its vote, while the other voters send nothing until they have persisted the new term.
 * That takes four syncs, of up to 300 ms each in the operating envelope of G11. */
#define TRANSFER_GRACE_MS 1500

static bool is_collecting_votes(const struct consensus *core)
{
    return core->raft.state == RAFT_CANDIDATE && !core->raft.candidate_state.in_pre_vote;
}

void consensus_persist_vote(struct consensus *core, uint64_t term, uint64_t voted_for)
{
    struct election *election = &core->election;
    /* libraft: requests another write when it grants a repeated request. */
    if (term == election->term && voted_for == election->voted_for)
        return;
    election->term = term;
    election->voted_for = voted_for;
    election->n_writes++;
    election->n_responses = 0;
    election->transfer_until_ms = is_collecting_votes(core) && core->raft.candidate_state.disrupt_leader
                                      ? (int64_t)core->raft.now + TRANSFER_GRACE_MS
                                      : 0;
    core->effects->vote(core->arg, term, voted_for);
}

bool consensus_is_casting_vote(const struct consensus *core, int64_t now_ms)
{
    /* The first message of the winner arrives one round trip after the vote was sent. */
    return core->election.n_writes > 0 || (core->led_term != core->raft.current_term &&
                                           now_ms < core->election.durable_ms + core->early.spread_ms / 2);
}

static lapse_result deliver_vote(struct consensus *core, int64_t now_ms, uint64_t from, uint64_t term, bool granted,
                                 bool pre_vote, struct lapse_error *error)
{
    struct raft_update update;
    struct raft_message vote = {
        .type = RAFT_REQUEST_VOTE_RESULT,
        .server_id = from,
        .request_vote_result = {.version = 2, .term = term, .vote_granted = granted, .pre_vote = pre_vote}};
    return consensus_deliver(core, now_ms, &vote, &update, "a vote", error);
}

lapse_result consensus_vote_persisted(struct consensus *core, int64_t now_ms, struct lapse_error *error)
{
    struct election *election = &core->election;
    lapse_result result = lapse_ok();
    CHECK(election->n_writes > 0);
    if (--election->n_writes > 0 || core->raft.state == RAFT_LEADER)
        return result;
    election->durable_ms = now_ms;
    core->raft.election_timer_start = (raft_time)now_ms;
    for (uint32_t i = 0; i < election->n_responses && is_collecting_votes(core) && lapse_is_ok(result); i++)
        result = deliver_vote(core, now_ms, election->responses[i].from, election->term, election->responses[i].granted,
                              false, error);
    return result;
}

static struct vote_response *find_response(struct election *election, uint64_t from)
{
    for (uint32_t i = 0; i < election->n_responses; i++)
        if (election->responses[i].from == from)
            return &election->responses[i];
    return NULL;
}

/* Returns true if a pre-vote from `from` gives this candidate a majority. libraft indexes its tally by voter. */
static bool completes_majority(const struct consensus *core, uint64_t from)
{
    const struct raft *raft = &core->raft;
    uint32_t n_voters = 0;
    uint32_t n_granted = 0;
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        const struct raft_server *server = &raft->configuration.servers[i];
        if (server->role == RAFT_VOTER) {
            n_granted += server->id == from || raft->candidate_state.votes[n_voters].grant;
            n_voters++;
        }
    }
    return n_granted > n_voters / 2;
}

/* libraft: grants a pre-vote for a term in which it has already voted. The candidate would then lose that term, and
 * wait for a whole election timeout. Returns the term for which the granted pre-vote counts. */
static uint64_t skip_spent_term(struct consensus *core, uint64_t from, const struct message *vote)
{
    if (vote->envelope.term == vote->vote.term)
        core->election.spent_term = vote->vote.term;
    if (core->election.spent_term != vote->vote.term || !completes_majority(core, from))
        return vote->vote.term;
    /* The same step enters the following term, and persists it. */
    return ++core->raft.current_term + 1;
}

lapse_result consensus_receive_vote(struct consensus *core, int64_t now_ms, uint64_t from,
                                    const struct message *message, struct lapse_error *error)
{
    /* libraft: reads the candidate's part of a union in any state, and a late pre-vote response, which carries the next
     * term, can raise a leader's term. Only a candidate needs votes, so drop a vote in any other state. */
    if (core->raft.state != RAFT_CANDIDATE || message->vote.term == 0)
        return lapse_ok();
    struct election *election = &core->election;
    const struct replica_member *member = members_find(&core->members, from);
    uint64_t term = message->vote.term, next = core->raft.current_term + 1;
    if (!is_collecting_votes(core) && message->vote.pre_vote) {
        /* libraft: a rejected pre-vote does not carry the rejecting node's term. A node with the better log and the
         * lower term, and one with the worse log and the higher term, would reject each other forever. Use the term
         * from the frame's envelope (its header). */
        if (!message->vote.granted && message->envelope.term > next)
            term = message->envelope.term;
        else if (term != next || election->has_yielded)
            return lapse_ok();
        else if (message->vote.granted)
            term = skip_spent_term(core, from, message);
    } else if (is_collecting_votes(core) && !message->vote.pre_vote && term == core->raft.current_term) {
        if (member == NULL || member->role != REPLICA_VOTER)
            return lapse_ok();
        struct vote_response *response = find_response(election, from);
        if (response == NULL) {
            CHECK(election->n_responses < LIMIT_PEERS); /* A candidate's configuration does not change. */
            response = &election->responses[election->n_responses++];
        }
        *response = (struct vote_response){from, message->vote.granted};
        if (election->n_writes > 0)
            return lapse_ok();
    }
    return deliver_vote(core, now_ms, from, term, message->vote.granted, message->vote.pre_vote, error);
}

bool consensus_defer_timeout(struct consensus *core, int64_t now_ms)
{
    struct raft *raft = &core->raft;
    struct election *election = &core->election;
    if (raft->state == RAFT_LEADER) {
        /* libraft steps down once this timer reaches the election timeout. */
        const int64_t earliest_ms = now_ms + core->options.heartbeat_ms - raft->election_timeout;
        if (now_ms < election->transfer_until_ms && (int64_t)raft->election_timer_start < earliest_ms)
            raft->election_timer_start = (raft_time)earliest_ms;
        return false;
    }
    if (election->n_writes == 0) {
        if (!is_collecting_votes(core))
            return false;
        uint64_t voters[LIMIT_PEERS];
        const uint32_t n_voters = members_voters(&core->members, voters);
        if (1 + election->n_responses > n_voters / 2) {
            raft->candidate_state.in_pre_vote = true;
            raft->candidate_state.disrupt_leader = false;
            return false;
        }
        for (uint32_t i = 0; i < n_voters; i++) {
            struct message request = {.type = MESSAGE_VOTE_REQUEST,
                                      .vote_request = {.term = raft->current_term,
                                                       .index = raft->last_stored,
                                                       .index_term = tail_term(&core->tail, raft->last_stored),
                                                       .disrupt_leader = raft->candidate_state.disrupt_leader}};
            if (voters[i] != core->options.node_id && find_response(election, voters[i]) == NULL)
                core->effects->send(core->arg, voters[i], &request);
        }
    }
    raft->election_timer_start = (raft_time)now_ms;
    consensus_early_watch(core, now_ms);
    return true;
}
