/* A safe wrapper around libraft's core: every call into libraft, and all memory that it owns, is in consensus*.c.
 *
 *   what happened --> consensus_*() --> raft_step --> effects: vote, persist, send
 *
 * The caller must carry out the effects in this order. Three things are added to libraft 0.22.1, built as it is
 * packaged, without its assertions (docs/libraft.md has all that is relied on, and how to take another release):
 *   - its input is first checked for everything that it would assert (frames come from outside);
 *   - the entries themselves are kept here (raft/consensus/tail.h), since libraft tracks only their terms;
 *   - faults that we know of are worked around; each has its reason at the place ("libraft:" in consensus*.c).
 *
 * Times are boot time in milliseconds and never go back. Not re-entrant: effects must not call back into the core. */
#ifndef LAPSE_RAFT_CONSENSUS_CONSENSUS_H
#define LAPSE_RAFT_CONSENSUS_CONSENSUS_H

#include "raft/consensus/members.h"
#include "raft/consensus/tail.h"
#include "raft/log/log.h"
#include "raft/peers/message.h"

struct consensus;

struct consensus_effects {
    /* Make (term, vote) durable before anything that is sent from now on leaves. */
    void (*vote)(void *arg, uint64_t term, uint64_t voted_for);
    /* Make the tail's entries from `index` to its end durable, replacing what the disk has there. */
    void (*persist)(void *arg, uint64_t index);
    /* Send `to` the entries after `index` (of term `index_term`) up to `upto`. If upto == index, send none: it is a
     * heartbeat. */
    void (*replicate)(void *arg, uint64_t to, uint64_t index, uint64_t index_term, uint64_t upto);
    /* `to` needs a snapshot. Repeated as long as it does. */
    void (*snapshot)(void *arg, uint64_t to);
    /* Send any other message. The sender fills in the envelope. */
    void (*send)(void *arg, uint64_t to, struct message *message);
    /* The configuration in force changed, or the one in force was committed. */
    void (*members)(void *arg);
};

struct consensus_options {
    uint64_t node_id;
    uint32_t election_timeout_ms, heartbeat_ms;
    uint64_t seed;
};

struct consensus *consensus_new(const struct consensus_options *options, const struct consensus_effects *effects,
                                void *arg);
void consensus_free(struct consensus *core);

/* Starts from the state on disk; takes over the references of `state`'s entries (n_entries is then 0). DATA_LOSS when
 * the parts do not fit together, FAILED_PRECONDITION when this machine's libraft is not the one that was tested. */
lapse_result consensus_start(struct consensus *core, int64_t now_ms, struct log_state *state,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* In all of the following a failure other than those named means that the node must stop: libraft's state is not to be
 * trusted any more. */

/* When to call consensus_tick. */
int64_t consensus_due_ms(const struct consensus *core);
lapse_result consensus_tick(struct consensus *core, int64_t now_ms, struct lapse_error *error) LAPSE_MUST_USE;

/* Sets the estimated duration of an election. A node waits at least that long before it stands for election again,
 * whatever the election timeout. */
void consensus_set_election_length(struct consensus *core, uint32_t length_ms);
/* A hint, which may be wrong: the process of node `id` is gone. A follower of `id` gives up on it and starts an
 * election after a few milliseconds instead of the timeout, plus one election's duration for each voter with a smaller
 * id. Hearing from the leader cancels that. Returns false if the hint is ignored: `id` is not the leader, or the hint
 * comes too soon after another. */
bool consensus_leader_gone(struct consensus *core, int64_t now_ms, uint64_t id);
/* Notes that a frame from node `from` has arrived. */
void consensus_heard(struct consensus *core, int64_t now_ms, uint64_t from);
/* Returns the leader's id if it has been silent for too long; the caller then calls consensus_leader_gone. Returns 0 if
 * it has not, or if there is no leader. `asked`: another node wants our vote, so it does not hear the leader either. */
uint64_t consensus_silent_leader(struct consensus *core, int64_t now_ms, bool asked);
struct consensus_hints {
    uint64_t taken;
    uint64_t begun; /* of these, those that made this node a candidate */
    uint64_t wrong; /* those after which this node followed the same leader again */
};
struct consensus_hints consensus_hints(const struct consensus *core);

/* Checks the terms in a frame of any type, before anything else in it is trusted. INVALID_ARGUMENT: elections cannot
 * have reached such a term, or two nodes claim to lead the same term. */
lapse_result consensus_check_terms(const struct consensus *core, int64_t wall_ms, uint64_t from,
                                   const struct message *message, struct lapse_error *error) LAPSE_MUST_USE;
/* Handles a frame of type VOTE_REQUEST, VOTE, APPEND, APPEND_RESULT or TIMEOUT_NOW whose terms have passed that check.
 * Returns INVALID_ARGUMENT, and does nothing, if no correct node would send it. */
lapse_result consensus_receive(struct consensus *core, int64_t now_ms, uint64_t from, const struct message *message,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* The disk has these entries now. Those that were replaced meanwhile are recognised by their terms. */
lapse_result consensus_persisted(struct consensus *core, int64_t now_ms, uint64_t index,
                                 const struct log_entry *entries, uint32_t n, struct lapse_error *error) LAPSE_MUST_USE;

/* tail_unload, for entries that are applied, and tail_reload. */
void consensus_unload(struct consensus *core, uint64_t upto, uint64_t keep_bytes);
void consensus_reload(struct consensus *core, uint64_t index, const struct log_entry *entries, uint32_t n);

/* Appends entries as the leader (consensus_can_submit); takes over their references, also on failure. Their term is set
 * here. A RAFT_CHANGE stands alone: FAILED_PRECONDITION while another is under way. */
lapse_result consensus_submit(struct consensus *core, int64_t now_ms, struct log_entry *entries, uint32_t n,
                              struct lapse_error *error) LAPSE_MUST_USE;
bool consensus_can_submit(const struct consensus *core);

/* Offers a complete, verified snapshot from the leader of `term`. If this sets `*wanted`, the log restarts after the
 * snapshot at once, and the caller must call consensus_snapshot_installed when it is durable; until then nothing is
 * appended. Returns INVALID_ARGUMENT, and does nothing, if the snapshot contradicts what is committed. */
lapse_result consensus_snapshot_offered(struct consensus *core, int64_t now_ms, uint64_t from, uint64_t term,
                                        const struct snapshot_meta *meta, bool *wanted,
                                        struct lapse_error *error) LAPSE_MUST_USE;
lapse_result consensus_snapshot_installed(struct consensus *core, int64_t now_ms, const struct snapshot_meta *meta,
                                          struct lapse_error *error) LAPSE_MUST_USE;

/* A snapshot of our own at meta->index is durable. Entries before consensus_keep_from(index, trailing) are dropped. */
uint64_t consensus_keep_from(const struct consensus *core, uint64_t index, uint64_t trailing);
lapse_result consensus_snapshot_taken(struct consensus *core, int64_t now_ms, const struct snapshot_meta *meta,
                                      uint64_t trailing, struct lapse_error *error) LAPSE_MUST_USE;

/* Transfers leadership. FAILED_PRECONDITION if this node is not the leader, a transfer is under way, or no node is
 * suitable. */
lapse_result consensus_transfer(struct consensus *core, int64_t now_ms, uint64_t to,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Starts replicating to a spare so that it can be made a voter. FAILED_PRECONDITION as above. */
lapse_result consensus_catch_up(struct consensus *core, int64_t now_ms, uint64_t id,
                                struct lapse_error *error) LAPSE_MUST_USE;
enum consensus_catch_up {
    CONSENSUS_CATCH_UP_NONE,
    CONSENSUS_CATCH_UP_RUNNING,
    CONSENSUS_CATCH_UP_ABORTED,
    CONSENSUS_CATCH_UP_FINISHED
};
enum consensus_catch_up consensus_catch_up_status(const struct consensus *core, uint64_t id);

enum replica_state consensus_state(const struct consensus *core);
uint64_t consensus_term(const struct consensus *core);
uint64_t consensus_leader(const struct consensus *core); /* 0: not known */
/* Never decreases. While a snapshot is being installed it may be ahead of what the tail holds. */
uint64_t consensus_commit(const struct consensus *core);
bool consensus_installing(const struct consensus *core);
bool consensus_change_pending(const struct consensus *core);
/* On the leader: the index up to which the log of `id` matches ours. */
uint64_t consensus_match(const struct consensus *core, uint64_t id);
const struct tail *consensus_tail(const struct consensus *core);
const struct members *consensus_members(const struct consensus *core);
/* Whether `id` is in the configuration in force, or in the last one known to be committed: a leader that removes itself
 * leads until the removal is committed. */
bool consensus_is_member(const struct consensus *core, uint64_t id);

#endif
