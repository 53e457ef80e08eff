/* How far a log reaches on its disk. The value never decreases as long as the disk keeps what was written. So whatever
 * else happens to a node, a smaller value means that its data directory is not the one that it had.
 *
 * It consists of the node's term and the index of its last entry. The index is 0 if that entry is of an earlier term,
 * since a leader of a later term may replace entries of earlier ones. Ordered by term, then index. Pure; the simulator
 * checks this on all nodes. */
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

/* Returns the position of a log as it was found at start. */
struct log_position log_position_found(const struct log_state *state);
/* Advances the position by a job that the disk has finished. Returns false if it did not change. */
bool log_position_advance(struct log_position *position, const struct storage_job *job);

#endif
