#include "raft/consensus/consensus_check.h"

#include <raft.h>

#include "base/check.h"

lapse_result consensus_check_state(const struct log_state *state, struct lapse_error *error)
{
    uint64_t term = state->has_snapshot ? state->snapshot.term : 0;
    uint64_t covered = state->has_snapshot ? state->snapshot.index : 0;
    bool connected = state->first_index > 0 && state->first_index <= covered + 1 &&
                     (state->n_entries == 0 || state->first_index + state->n_entries > covered);
    if (state->n_entries > 0 && state->first_index <= covered)
        term = 0; /* Entries that precede the snapshot may have older terms. */
    for (uint32_t i = 0; connected && i < state->n_entries; i++) {
        connected = state->entries[i].term >= term && state->entries[i].term > 0;
        term = state->entries[i].term;
    }
    bool first_is_change = state->has_snapshot || state->n_entries == 0 || state->entries[0].type == RAFT_CHANGE;
    if (!connected || !first_is_change || term > state->term)
        return lapse_fail(
            error, LAPSE_DATA_LOSS,
            "the term, snapshot and log are inconsistent (term %llu, snapshot %llu, first entry %llu, %u entries); "
            "this node must not vote with this data, so let it rejoin with an empty data directory",
            (unsigned long long)state->term, (unsigned long long)covered, (unsigned long long)state->first_index,
            state->n_entries);
    return lapse_ok();
}

lapse_result consensus_newest_members(const struct log_state *state, struct members *members, struct lapse_error *error)
{
    members->n = 0;
    lapse_result result = lapse_ok();
    if (state->has_snapshot)
        result = members_decode(blob_slice(state->snapshot.configuration), members, error);
    for (uint32_t i = 0; lapse_is_ok(result) && i < state->n_entries; i++) {
        const struct log_entry *entry = &state->entries[i];
        if (entry->type == RAFT_CHANGE)
            result = members_decode(entry->data == NULL ? slice_of(NULL, 0) : blob_slice(entry->data), members, error);
    }
    return result;
}

static bool entry_is_possible(const struct message_entry *entry, uint64_t previous_term, uint64_t leader_term)
{
    struct members members;
    if (entry->term < previous_term || entry->term > leader_term)
        return false;
    switch (entry->type) {
    case RAFT_COMMAND:
        return entry->data.len > 0;
    case RAFT_BARRIER:
        return true;
    case RAFT_CHANGE:
        return lapse_is_ok(members_decode(entry->data, &members, NULL));
    default:
        return false;
    }
}

lapse_result consensus_check_append(const struct message *message, uint64_t from, struct lapse_error *error)
{
    struct slice entries = message->append.entries;
    struct message_entry entry;
    uint64_t term = message->append.index_term, leader_term = message->envelope.term;
    bool possible = message->envelope.leading && leader_term > 0 && message->append.index < CONSENSUS_INDEX_MAX &&
                    (message->append.index == 0) == (message->append.index_term == 0) && term <= leader_term;
    while (possible && message_entry_next(&entries, &entry)) {
        possible = entry_is_possible(&entry, term, leader_term);
        term = entry.term;
    }
    return possible
               ? lapse_ok()
               : lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "node %llu sent log entries after index %llu that a valid leader of term %llu cannot have",
                            (unsigned long long)from, (unsigned long long)message->append.index,
                            (unsigned long long)leader_term);
}

bool consensus_term_is_possible(int64_t wall_ms, const struct message *message)
{
    uint64_t requested = message->type == MESSAGE_VOTE_REQUEST ? message->vote_request.term
                         : message->type == MESSAGE_VOTE       ? message->vote.term
                                                               : 0;
    uint64_t term = requested > message->envelope.term ? requested : message->envelope.term;
    /* The era of cluster time is also a term: that of the leader who set the time from the wall clocks. */
    if (message->envelope.time_era > term)
        term = message->envelope.time_era;
    return term <= CONSENSUS_TERM_ANY_CLOCK || (wall_ms > 0 && term <= (uint64_t)wall_ms);
}

void consensus_translate(const struct raft_message *from, struct message *message)
{
    switch (from->type) {
    case RAFT_APPEND_ENTRIES_RESULT:
        *message = (struct message){.type = MESSAGE_APPEND_RESULT,
                                    .append_result = {.rejected = from->append_entries_result.rejected,
                                                      .index = from->append_entries_result.last_log_index}};
        break;
    case RAFT_REQUEST_VOTE:
        *message = (struct message){.type = MESSAGE_VOTE_REQUEST,
                                    .vote_request = {.term = from->request_vote.term,
                                                     .index = from->request_vote.last_log_index,
                                                     .index_term = from->request_vote.last_log_term,
                                                     .pre_vote = from->request_vote.pre_vote,
                                                     .disrupt_leader = from->request_vote.disrupt_leader}};
        break;
    case RAFT_REQUEST_VOTE_RESULT:
        *message = (struct message){.type = MESSAGE_VOTE,
                                    .vote = {.term = from->request_vote_result.term,
                                             .pre_vote = from->request_vote_result.pre_vote,
                                             .granted = from->request_vote_result.vote_granted}};
        break;
    case RAFT_TIMEOUT_NOW:
        *message = (struct message){
            .type = MESSAGE_TIMEOUT_NOW,
            .timeout_now = {.index = from->timeout_now.last_log_index, .index_term = from->timeout_now.last_log_term}};
        break;
    default:
        CHECK(false);
    }
}
