#include "raft/log/log_position.h"

uint64_t log_position_found_last_index(const struct log_state *state)
{
    return state->n_entries > 0 ? state->first_index + state->n_entries - 1 : state->snapshot.index;
}

struct log_position log_position_found(const struct log_state *state)
{
    const uint64_t term = state->n_entries > 0 ? state->entries[state->n_entries - 1].term : state->snapshot.term;
    return (struct log_position){state->term, term == state->term ? log_position_found_last_index(state) : 0};
}

bool log_position_advance(struct log_position *position, const struct storage_job *job)
{
    struct log_position now = {job->type == STORAGE_VOTE ? job->term : 0, 0};
    if (job->type == STORAGE_APPEND && job->n_entries > 0)
        now = (struct log_position){job->entries[job->n_entries - 1].term, job->index + job->n_entries - 1};
    bool is_current = job->type == STORAGE_VOTE || now.term == position->term;
    if (!lapse_is_ok(job->result) || !is_current || !log_position_is_behind(*position, now))
        return false;
    *position = now;
    return true;
}
