#include "raft/log/log_position.h"

struct log_position log_position_found(const struct log_state *state)
{
    uint64_t term = state->snapshot.term, index = state->snapshot.index; /* Both are 0 without a snapshot. */
    if (state->n_entries > 0) {
        term = state->entries[state->n_entries - 1].term;
        index = state->first_index + state->n_entries - 1;
    }
    return (struct log_position){state->term, term == state->term ? index : 0};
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
