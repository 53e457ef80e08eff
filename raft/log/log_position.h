/* The durable position of a log. It never decreases as long as the disk retains its writes, so a lower value proves
 * that a node's data directory has lost data or was replaced.
 *
 * A position consists of the node's term and the index of its last entry, and is ordered by term first. The index is 0
 * if the last entry is from an earlier term than the node's, because a later leader may replace such entries. The
 * functions are pure, and the simulator checks on all nodes that the position never decreases. */
#ifndef LAPSE_RAFT_LOG_LOG_POSITION_H
#define LAPSE_RAFT_LOG_LOG_POSITION_H

#include "raft/log/log.h"

struct log_position {
    uint64_t term, index;
};

static inline bool log_position_is_behind(struct log_position a, struct log_position b)
{
    return a.term != b.term ? a.term < b.term : a.index < b.index;
}

/* Returns the position of a log at startup. */
struct log_position log_position_found(const struct log_state *state);
/* Returns the index of a log's last entry at startup, whatever its term, or 0 if the log is empty. */
uint64_t log_position_found_last_index(const struct log_state *state);
/* Advances the position for a finished storage job. Returns false if the position is unchanged. */
bool log_position_advance(struct log_position *position, const struct storage_job *job);

#endif
