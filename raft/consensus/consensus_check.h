/* Checks for what libraft only asserts about its input, and the translation of its messages into ours. For consensus*.c
 * only. Pure. */
#ifndef LAPSE_RAFT_CONSENSUS_CONSENSUS_CHECK_H
#define LAPSE_RAFT_CONSENSUS_CONSENSUS_CHECK_H

#include "raft/consensus/members.h"
#include "raft/log/log.h"
#include "raft/peers/message.h"

/* Far beyond any log, and small enough that sums can't overflow. */
#define CONSENSUS_INDEX_MAX (1ull << 62)
/* Terms grow by elections, a few per second at most, so a term never exceeds the number of milliseconds since 1970. A
 * lying node can raise the term to that bound, permanently. But the bound keeps growing, so elections can go on. It is
 * also the same for all nodes, so a node whose term is far ahead of the others' can still be believed. */
#define CONSENSUS_TERM_ANY_CLOCK (1ull << 40) /* the year 2004: clocks that are not set yet show less */

/* DATA_LOSS unless term, snapshot and entries fit together. */
lapse_result consensus_check_state(const struct log_state *state, struct lapse_error *error) LAPSE_MUST_USE;
/* Finds the newest configuration on disk; members->n is 0 if there is none. Decodes all configurations, since libraft
 * reads them unchecked. */
lapse_result consensus_newest_members(const struct log_state *state, struct members *members,
                                      struct lapse_error *error) LAPSE_MUST_USE;
/* INVALID_ARGUMENT when no leader of its term could have sent this. */
lapse_result consensus_check_append(const struct message *message, uint64_t from,
                                    struct lapse_error *error) LAPSE_MUST_USE;

/* Whether elections can have led to the terms that a frame speaks of. `wall_ms`: our wall clock. */
bool consensus_term_is_possible(int64_t wall_ms, const struct message *message);

struct raft_message;
/* Translates a message that libraft wants to send, other than entries and snapshots. */
void consensus_translate(const struct raft_message *from, struct message *message);

#endif
