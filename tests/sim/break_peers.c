/* Plants BREAK_NON_MEMBERS, BREAK_CLAIMS, BREAK_UNREAD, BREAK_READ_VOTE and BREAK_FIRST_LEADER on all nodes. Each omits
 * a check that a node makes before it trusts a frame. */
#include "raft/consensus/consensus_internal.h"
#include "raft/replica/replica_internal.h"
#include "tests/sim/node.h"

static enum sim_break planted;

void break_peers(enum sim_break broken)
{
    planted = broken;
}

bool __real_replica_accepts_peer(const struct replica *replica, uint64_t id);
bool __wrap_replica_accepts_peer(const struct replica *replica, uint64_t id);
bool __wrap_replica_accepts_peer(const struct replica *replica, uint64_t id)
{
    return planted == BREAK_NON_MEMBERS || __real_replica_accepts_peer(replica, id);
}

/* Accepts every claim to lead a term. A leader still checks the frames of its own term, because libraft corrupts the
 * heap when a leader receives entries in that term. The run would crash before the oracle reports a violation. */
lapse_result __real_consensus_check_terms(const struct consensus *core, int64_t wall_ms, uint64_t from,
                                          const struct message *message, struct lapse_error *error);
lapse_result __wrap_consensus_check_terms(const struct consensus *core, int64_t wall_ms, uint64_t from,
                                          const struct message *message, struct lapse_error *error);
lapse_result __wrap_consensus_check_terms(const struct consensus *core, int64_t wall_ms, uint64_t from,
                                          const struct message *message, struct lapse_error *error)
{
    bool is_own_term = core->raft.state == RAFT_LEADER && message->envelope.term == consensus_term(core);
    return planted == BREAK_CLAIMS && !is_own_term ? lapse_ok()
                                                   : __real_consensus_check_terms(core, wall_ms, from, message, error);
}

uint64_t __real_quorum_evidence_since_for_reader(const struct quorum_evidence *evidence, uint64_t self, uint64_t asker);
uint64_t __wrap_quorum_evidence_since_for_reader(const struct quorum_evidence *evidence, uint64_t self, uint64_t asker);
uint64_t __wrap_quorum_evidence_since_for_reader(const struct quorum_evidence *evidence, uint64_t self, uint64_t asker)
{
    return planted == BREAK_READ_VOTE ? UINT64_MAX : __real_quorum_evidence_since_for_reader(evidence, self, asker);
}

/* --break unread: entries are written without being parsed first. */
lapse_result __real_replica_can_apply(const struct replica *replica, uint64_t index, const struct message_entry *entry,
                                      struct lapse_error *error);
lapse_result __wrap_replica_can_apply(const struct replica *replica, uint64_t index, const struct message_entry *entry,
                                      struct lapse_error *error);
lapse_result __wrap_replica_can_apply(const struct replica *replica, uint64_t index, const struct message_entry *entry,
                                      struct lapse_error *error)
{
    return planted == BREAK_UNREAD ? lapse_ok() : __real_replica_can_apply(replica, index, entry, error);
}

uint64_t __real_replica_find_missing_initial_member(const struct replica *replica);
uint64_t __wrap_replica_find_missing_initial_member(const struct replica *replica);
uint64_t __wrap_replica_find_missing_initial_member(const struct replica *replica)
{
    return planted == BREAK_FIRST_LEADER ? 0 : __real_replica_find_missing_initial_member(replica);
}
