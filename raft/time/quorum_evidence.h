/* Tracks the latest time at which a majority was provably still in the leader's term.
 *
 * Every frame carries its sender's stamp, a strictly increasing boot time, and echoes the latest stamp that it has
 * received from the recipient. A frame from voter v in term T that echoes stamp s proves that v was in term T after the
 * leader sent s. The evidence thus dates from when the leader *sent* s, regardless of network delays.
 *
 * If a majority, including the leader, has echoed stamps of at least t, no leader of a later term can have been elected
 * before t. One node of that majority would have had to vote for that leader, and would not have been in T afterwards.
 * Linearizable reads rely on this: a read that begins at t may use the commit index as of t once
 * quorum_evidence_since() >= t.
 *
 * All stamps are from one leader and are compared only with each other. The functions are pure. */
#ifndef LAPSE_RAFT_TIME_QUORUM_EVIDENCE_H
#define LAPSE_RAFT_TIME_QUORUM_EVIDENCE_H

#include "base/bytes.h"
#include "base/limits.h"

struct quorum_evidence {
    uint64_t voters[LIMIT_PEERS];
    uint64_t stamps[LIMIT_PEERS]; /* The latest timestamp of the leader that each voter has echoed, or 0. */
    uint32_t n;
};

/* Sets the voters, including this node if it is one. The echoed timestamps of existing voters are kept. */
void quorum_evidence_set_voters(struct quorum_evidence *evidence, const uint64_t *voters, uint32_t n);
/* Clears all echoed timestamps, for a new term. */
void quorum_evidence_reset(struct quorum_evidence *evidence);
/* Records that `voter` was in the leader's term after the leader had sent `stamp`. Non-voters are ignored. */
void quorum_evidence_add(struct quorum_evidence *evidence, uint64_t voter, uint64_t stamp);
/* Returns the latest t such that a majority was in the leader's term after t, or 0 if there is none. `self` always
 * counts if it is a voter. */
uint64_t quorum_evidence_since(const struct quorum_evidence *evidence, uint64_t self);
/* Like quorum_evidence_since, for reads that node `reader` has requested in this term. That node was in the term after
 * the reads began, so it counts like `self`. Returns UINT64_MAX if `self` and `reader` form a majority. */
uint64_t quorum_evidence_since_for_reader(const struct quorum_evidence *evidence, uint64_t self, uint64_t reader);

#endif
