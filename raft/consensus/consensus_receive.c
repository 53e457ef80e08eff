/* Validates frames from other nodes and converts them to libraft's form. Frames that no correct node sends must be
 * rejected here, because libraft only asserts that they never arrive and is built without assertions. */
#include <stdlib.h>

#include "base/check.h"
#include "raft/consensus/consensus_check.h"
#include "raft/consensus/consensus_internal.h"
#include "raft/limits.h"

lapse_result consensus_deliver(struct consensus *core, int64_t now_ms, struct raft_message *message,
                               struct raft_update *update, const char *what, struct lapse_error *error)
{
    message->server_address = "peer";
    struct raft_event event = {.type = RAFT_RECEIVE, .receive.message = message};
    return consensus_run(core, now_ms, &event, update, what, error);
}

/* Resolves a tie between this node's pre-vote and a competing request, and returns true if the request must be ignored.
 * Two nodes that request pre-votes simultaneously would both succeed and then split the vote, repeatedly if latency is
 * high. The node with the more recent log wins the tie, and otherwise the node with the lower ID. */
static bool resolve_pre_vote_tie(struct consensus *core, int64_t now_ms, uint64_t from, const struct message *message)
{
    const struct raft *raft = &core->raft;
    struct election *election = &core->election;
    if (raft->state != RAFT_CANDIDATE || !raft->candidate_state.in_pre_vote || !message->vote_request.pre_vote)
        return false;
    const uint64_t last = tail_last(&core->tail), term = tail_term(&core->tail, last);
    const uint64_t other_last = message->vote_request.index, other_term = message->vote_request.index_term;
    const bool has_won = other_term != term   ? other_term < term
                         : other_last != last ? other_last < last
                                              : from > core->options.node_id;
    /* The tie-break applies for only one round trip. After that, this node's own pre-vote has failed, and the other
     * node's may succeed. A lower ID with an older log gets libraft's rejection. */
    if (has_won)
        return from > core->options.node_id && now_ms - core->early.pre_vote_ms < core->early.spread_ms / 2;
    /* Among five nodes, the loser could get a majority without the winner, so it abandons its pre-vote. It does so once
     * per term, and not for a winner that has already had its turn, which may be unable to receive responses. */
    if (message->vote_request.term > raft->current_term && election->yielded_term != message->vote_request.term &&
        !consensus_early_has_waited_for(core, from, message->vote_request.term)) {
        election->yielded_term = message->vote_request.term;
        election->has_yielded = true;
    }
    return false;
}

/* Returns this node's entry in libraft's configuration, or NULL if the node is not a member. */
static struct raft_server *find_own_server(struct consensus *core)
{
    for (unsigned i = 0; i < core->raft.configuration.n; i++)
        if (core->raft.configuration.servers[i].id == core->options.node_id)
            return &core->raft.configuration.servers[i];
    return NULL;
}

/* libraft: restarts the election timer whenever it grants a vote, also for a repeated request. A candidate that
 * receives nothing repeats its request indefinitely, and would prevent its voters from starting another election. */
static lapse_result deliver_vote_request(struct consensus *core, int64_t now_ms, struct raft_message *request,
                                         struct lapse_error *error)
{
    struct raft *raft = &core->raft;
    struct raft_update update;
    const raft_time timer_start = raft->election_timer_start;
    const bool is_repeated = request->request_vote.term == raft->current_term && request->server_id == raft->voted_for;
    lapse_result result = consensus_deliver(core, now_ms, request, &update, "a vote request", error);
    if (is_repeated)
        raft->election_timer_start = timer_start;
    return result;
}

static lapse_result receive_vote_request(struct consensus *core, int64_t now_ms, uint64_t from,
                                         const struct message *message, struct lapse_error *error)
{
    if (message->vote_request.term == 0 ||
        (message->vote_request.index == 0) != (message->vote_request.index_term == 0))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a vote request from node %llu has an impossible term",
                          (unsigned long long)from);
    if (resolve_pre_vote_tie(core, now_ms, from, message) ||
        (message->vote_request.pre_vote && consensus_leader(core) == 0 && consensus_is_casting_vote(core, now_ms)))
        return lapse_ok();
    if (message->vote_request.pre_vote && consensus_leader(core) != 0) {
        core->early.premature.from = from;
        core->early.premature.received_ms = now_ms;
        core->early.premature.message = *message;
    }
    /* Only a voter may depose a leader. A removed node may not. */
    const struct replica_member *member = members_find(&core->members, from);
    bool may_disrupt = member != NULL && member->role == REPLICA_VOTER;
    struct raft_message request = {
        .type = RAFT_REQUEST_VOTE,
        .server_id = from,
        .request_vote = {.version = 2,
                         .term = message->vote_request.term,
                         .candidate_id = from,
                         .last_log_index = message->vote_request.index,
                         .last_log_term = message->vote_request.index_term,
                         .disrupt_leader = message->vote_request.disrupt_leader && may_disrupt,
                         .pre_vote = message->vote_request.pre_vote}};
    /* libraft: grants no vote unless its own configuration lists it as a voter. A new member whose promotion has not
     * reached it may be needed for a majority, for example the second node of a cluster. A server must therefore vote
     * without consulting its configuration (Ongaro's dissertation, section 4.1). */
    struct raft_server *self = find_own_server(core);
    if (self == NULL)
        return deliver_vote_request(core, now_ms, &request, error);
    const int role = self->role;
    /* libraft: refuses votes while it has a leader, and a non-voter keeps its leader after the election timeout. A
     * request for a later term proves that its sender is no longer the leader of the current term. */
    if (role != RAFT_VOTER && consensus_leader(core) == from && message->vote_request.term > consensus_term(core) &&
        !consensus_installing(core))
        consensus_forget_leader(core);
    self->role = RAFT_VOTER;
    lapse_result result = deliver_vote_request(core, now_ms, &request, error);
    self->role = role;
    return result;
}

lapse_result consensus_reconsider_pre_vote(struct consensus *core, int64_t now_ms, struct lapse_error *error)
{
    const uint64_t from = core->early.premature.from;
    core->early.premature.from = 0;
    if (from == 0 || now_ms - core->early.premature.received_ms > core->early.spread_ms)
        return lapse_ok();
    const struct message request = core->early.premature.message;
    return receive_vote_request(core, now_ms, from, &request, error);
}

static lapse_result receive_append_result(struct consensus *core, int64_t now_ms, uint64_t from,
                                          const struct message *message, struct lapse_error *error)
{
    if (core->raft.state != RAFT_LEADER || message->envelope.term == 0)
        return lapse_ok();
    /* libraft: asserts that a follower never retracts an acknowledgement. A delayed response looks like a retraction.
     * So does a response from a node that has lost its disk, which must be removed and rejoin with a new ID. */
    uint64_t match = consensus_match(core, from), rejected = message->append_result.rejected;
    if (rejected > 0 && (message->append_result.index < match || rejected <= match))
        return lapse_ok();
    /* libraft: sends TIMEOUT_NOW only once, at the target's first acknowledgement. The target ignores it while it is
     * persisting later entries, and writes would then wait until the transfer times out. Make libraft send it again. */
    if (from == core->raft.leader_state.transferee)
        core->raft.leader_state.transferring = false;
    struct raft_update update;
    struct raft_message result = {.type = RAFT_APPEND_ENTRIES_RESULT,
                                  .server_id = from,
                                  .append_entries_result = {.version = 2,
                                                            .term = message->envelope.term,
                                                            .rejected = message->append_result.rejected,
                                                            .last_log_index = message->append_result.index}};
    return consensus_deliver(core, now_ms, &result, &update, "an append result", error);
}

static lapse_result receive_timeout_now(struct consensus *core, int64_t now_ms, uint64_t from,
                                        const struct message *message, struct lapse_error *error)
{
    /* A sole voter ignores TIMEOUT_NOW, because it would become leader in the old leader's term (see consensus_start).
     * Its own election timeout elects it soon enough. */
    if (message->envelope.term == 0 || consensus_is_sole_voter(&core->members, core->options.node_id))
        return lapse_ok();
    struct raft_update update;
    struct raft_message timeout = {.type = RAFT_TIMEOUT_NOW,
                                   .server_id = from,
                                   .timeout_now = {.term = message->envelope.term,
                                                   .last_log_index = message->timeout_now.index,
                                                   .last_log_term = message->timeout_now.index_term}};
    return consensus_deliver(core, now_ms, &timeout, &update, "a leadership transfer", error);
}

lapse_result consensus_check_terms(const struct consensus *core, int64_t wall_ms, uint64_t from,
                                   const struct message *message, struct lapse_error *error)
{
    uint64_t term = consensus_term(core);
    /* libraft: a follower keeps the previous leader's ID when it enters a new term, so use `led_by`. */
    uint64_t leader = core->raft.state == RAFT_LEADER ? core->options.node_id
                      : core->led_term == term        ? core->led_by
                                                      : 0;
    if (!consensus_term_is_possible(wall_ms, message))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "node %llu sent a term that is too high to result from elections", (unsigned long long)from);
    if (message->envelope.leading && message->envelope.term == term && leader != 0 && leader != from)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "node %llu claims that it leads term %llu, but the leader of that term is node %llu",
                          (unsigned long long)from, (unsigned long long)term, (unsigned long long)leader);
    return lapse_ok();
}

/* --- AppendEntries ------------------------------------------------------------------------------------------------ */

/* The part of an AppendEntries that is passed to one step. */
struct append {
    uint64_t from, term, commit;
    uint64_t index, index_term; /* Index and term of the entry that precedes the first new entry. */
    struct raft_entry *entries;
    struct log_entry *content;
    uint32_t n;
};

/* libraft: allows only one uncommitted configuration. A leader proposes a configuration only after the previous one is
 * committed. Receiving a new configuration therefore proves that the pending configuration is committed, provided that
 * the logs match up to that point. */
static lapse_result commit_implied_configuration(struct consensus *core, int64_t now_ms, const struct append *append,
                                                 struct lapse_error *error)
{
    uint64_t pending = core->raft.configuration_uncommitted_index;
    if (append->n == 0 || append->entries[0].type != RAFT_CHANGE || pending == 0 || pending > append->index ||
        append->term < consensus_term(core) || consensus_installing(core) ||
        tail_term(&core->tail, append->index) != append->index_term)
        return lapse_ok();
    return consensus_commit_configuration(core, now_ms, error);
}

static lapse_result append_step(struct consensus *core, int64_t now_ms, const struct append *append,
                                struct lapse_error *error)
{
    lapse_result result = commit_implied_configuration(core, now_ms, append, error);
    if (!lapse_is_ok(result))
        return result;
    /* libraft: sets the commit index to min(leader's commit index, last entry of this message), even if that lowers
     * it. */
    uint64_t end = append->index + append->n;
    uint64_t commit = append->commit < end ? append->commit : end;
    struct raft_message message = {.type = RAFT_APPEND_ENTRIES,
                                   .server_id = append->from,
                                   .append_entries = {.term = append->term,
                                                      .prev_log_index = append->index,
                                                      .prev_log_term = append->index_term,
                                                      .leader_commit = commit > core->commit ? commit : 0,
                                                      .entries = append->entries,
                                                      .n_entries = append->n}};
    void *batch = append->n == 0 ? NULL : raft_malloc(1);
    for (uint32_t i = 0; i < append->n; i++)
        append->entries[i].batch = batch;
    core->step_entries = append->entries;
    core->step_content = append->content;
    struct raft_update update;
    result = consensus_deliver(core, now_ms, &message, &update, "entries from the leader", error);
    if (update.flags & RAFT_UPDATE_ENTRIES)
        raft_free(batch);
    return result;
}

/* libraft: records the index of a message's first new entry as the index of any configuration in the message. A
 * configuration must therefore be the first entry of its step. Returns the number of entries for the next step. */
static uint32_t run_length(const struct raft_entry *entries, uint32_t n)
{
    uint32_t run = n > 0 ? 1 : 0;
    while (run < n && entries[run].type != RAFT_CHANGE)
        run++;
    return run;
}

/* libraft: rejects entries whose predecessor has been compacted. A leader that has missed this node's acknowledgements
 * treats that rejection as stale and repeats its request indefinitely. The snapshot holds committed entries, which
 * every later leader also has (Raft, section 5.4), so the request can begin at the snapshot instead. */
static void skip_compacted_entries(const struct consensus *core, struct append *append)
{
    const struct consensus_tail *tail = &core->tail;
    if (append->index >= tail->snapshot_index || tail_term(tail, append->index) != 0 || consensus_installing(core))
        return;
    for (; append->index < tail->snapshot_index && append->n > 0; append->index++, append->n--) {
        append->entries++;
        append->content++;
    }
    append->index = tail->snapshot_index;
    append->index_term = tail->snapshot_term;
}

static lapse_result append_runs(struct consensus *core, int64_t now_ms, struct append append, struct lapse_error *error)
{
    skip_compacted_entries(core, &append);
    uint32_t left = append.n;
    lapse_result result;
    /* libraft: responds to entries only when they are durable, and a busy leader sends no empty heartbeats. The leader
     * would step down whenever the syncs of a majority take an election timeout. While the disk is busy, therefore also
     * respond as if to a heartbeat. */
    if (left > 0 && core->raft.last_stored < tail_last(&core->tail) &&
        now_ms - core->responded_ms >= core->options.heartbeat_ms &&
        tail_term(&core->tail, append.index) == append.index_term) {
        append.n = 0;
        result = append_step(core, now_ms, &append, error);
        if (!lapse_is_ok(result))
            return result;
    }
    do {
        append.n = run_length(append.entries, left);
        result = append_step(core, now_ms, &append, error);
        left -= append.n;
        if (append.n > 0)
            append.index_term = append.entries[append.n - 1].term;
        append.index += append.n;
        append.entries += append.n;
        append.content += append.n;
        /* Stop if libraft rejected this group of entries, or ignored it because a snapshot is being installed. */
    } while (lapse_is_ok(result) && left > 0 && tail_term(&core->tail, append.index) == append.index_term);
    return result;
}

static void decode_entries(const struct message *message, struct raft_entry *entries, struct log_entry *content)
{
    struct slice rest = message->append.entries;
    struct message_entry entry;
    for (uint32_t i = 0; message_entry_next(&rest, &entry); i++) {
        content[i] = (struct log_entry){
            .term = entry.term, .type = entry.type, .data = entry.data.len == 0 ? NULL : blob_new(entry.data)};
        entries[i] = (struct raft_entry){.term = entry.term, .type = entry.type};
        if (content[i].data != NULL)
            entries[i].buf = (struct raft_buffer){content[i].data->data, content[i].data->len};
    }
}

/* libraft: shuts down permanently on an entry that conflicts with a committed one, so detect that first. */
static bool conflicts_with_committed(const struct consensus *core, uint64_t index, uint64_t term)
{
    uint64_t ours = index > core->commit ? 0 : tail_term(&core->tail, index);
    return ours != 0 && ours != term;
}

/* Returns true if an APPEND conflicts with committed entries, or if it implies more uncommitted bytes than a leader may
 * have (LIMIT_UNCOMMITTED_BYTES). */
static bool is_impossible_append(const struct consensus *core, const struct message *message)
{
    struct slice rest = message->append.entries;
    uint64_t index = message->append.index, committed = message->append.commit;
    uint64_t waiting = tail_bytes(&core->tail, (committed > core->commit ? committed : core->commit) + 1, index);
    struct message_entry entry;
    bool wrong = conflicts_with_committed(core, index, message->append.index_term);
    while (!wrong && message_entry_next(&rest, &entry)) {
        wrong = conflicts_with_committed(core, ++index, entry.term);
        waiting += index > committed ? entry.data.len : 0;
    }
    return wrong || waiting > LIMIT_UNCOMMITTED_BYTES + LIMIT_PEER_FRAME;
}

static lapse_result receive_append(struct consensus *core, int64_t now_ms, uint64_t from, const struct message *message,
                                   struct lapse_error *error)
{
    lapse_result result = consensus_check_append(message, from, error);
    if (!lapse_is_ok(result))
        return result;
    if (message->envelope.term < consensus_term(core)) {
        /* libraft: responds to a leader of an older term with an uninitialized index, and reports success if the
         * request began at index 0. If that node has become leader again, it would count the response as an
         * acknowledgement, so send an explicit rejection instead. */
        struct message refusal = {
            .type = MESSAGE_APPEND_RESULT,
            .append_result = {.rejected = message->append.index + 1, .index = message->append.index}};
        core->effects->send(core->arg, from, &refusal);
        return lapse_ok();
    }
    if (is_impossible_append(core, message))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "node %llu, the leader of term %llu, sent entries that conflict with committed ones or "
                          "exceed the limit of uncommitted bytes",
                          (unsigned long long)from, (unsigned long long)message->envelope.term);
    core->led_term = message->envelope.term;
    core->led_by = from;
    uint32_t n = message->append.n_entries;
    /* libraft: treats the first entries of the log as new even if a snapshot already covers them. */
    if (n > 0 && message->append.index == 0 && core->tail.snapshot_index > 0 && tail_term(&core->tail, 1) == 0)
        return lapse_ok();
    struct append append = {.from = from,
                            .term = message->envelope.term,
                            .commit = message->append.commit,
                            .index = message->append.index,
                            .index_term = message->append.index_term,
                            .entries = mem_calloc(n, sizeof *append.entries),
                            .content = mem_calloc(n, sizeof *append.content),
                            .n = n};
    decode_entries(message, append.entries, append.content);
    core->is_announcement = n == 0 && append.commit > core->commit && append.index > core->commit;
    result = append_runs(core, now_ms, append, error);
    core->is_announcement = false;
    for (uint32_t i = 0; i < n; i++)
        blob_unref(append.content[i].data);
    free(append.entries);
    free(append.content);
    return result;
}

lapse_result consensus_receive(struct consensus *core, int64_t now_ms, uint64_t from, const struct message *message,
                               struct lapse_error *error)
{
    CHECK(from != 0 && from != core->options.node_id);
    switch (message->type) {
    case MESSAGE_VOTE_REQUEST:
        return receive_vote_request(core, now_ms, from, message, error);
    case MESSAGE_VOTE:
        return consensus_receive_vote(core, now_ms, from, message, error);
    case MESSAGE_APPEND:
        return receive_append(core, now_ms, from, message, error);
    case MESSAGE_APPEND_RESULT:
        return receive_append_result(core, now_ms, from, message, error);
    case MESSAGE_TIMEOUT_NOW:
        return receive_timeout_now(core, now_ms, from, message, error);
    default:
        CHECK(false);
        return lapse_ok();
    }
}
