/* Pure functions for consensus*.c. They validate input that libraft would only assert on, and translate libraft's
 * messages to Lapse's. */
#ifndef LAPSE_RAFT_CONSENSUS_CONSENSUS_CHECK_H
#define LAPSE_RAFT_CONSENSUS_CONSENSUS_CHECK_H

#include "raft/consensus/members.h"
#include "raft/log/log.h"
#include "raft/peers/message.h"

/* Maximum valid log index. It is far above any real index, and small enough that sums cannot overflow. */
#define CONSENSUS_INDEX_MAX (1ull << 62)
/* Terms grow by at most a few per second, so a valid term never exceeds the number of milliseconds since 1970. A
 * malicious node can permanently raise the term to that bound, but the bound keeps growing, so elections remain
 * possible. The bound is also the same on all nodes, so a node whose term is far ahead of the others is still
 * accepted. */
/* Terms up to this value (the year 2004, as milliseconds) are always accepted, even if the local clock is unset. */
#define CONSENSUS_TERM_ANY_CLOCK (1ull << 40)

/* Returns DATA_LOSS unless the term, the snapshot and the entries are consistent. */
lapse_result consensus_check_state(const struct log_state *state, struct lapse_error *error) LAPSE_MUST_USE;
/* Finds the newest configuration on disk, and sets members->n to 0 if there is none. It validates every configuration,
 * because libraft reads them without checks. */
lapse_result consensus_newest_members(const struct log_state *state, struct members *members,
                                      struct lapse_error *error) LAPSE_MUST_USE;
/* Returns INVALID_ARGUMENT if no leader of the frame's term could have sent this APPEND. */
lapse_result consensus_check_append(const struct message *message, uint64_t from,
                                    struct lapse_error *error) LAPSE_MUST_USE;

/* Returns true if all terms in a frame could result from elections. `wall_ms` is the local wall clock. */
bool consensus_term_is_possible(int64_t wall_ms, const struct message *message);

struct raft_message;
/* Translates a message that libraft wants to send, other than entries and snapshots. */
void consensus_translate(const struct raft_message *from, struct message *message);

#endif
