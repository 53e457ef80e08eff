/* A safe wrapper around libraft's core. Every call into libraft, and all memory that libraft owns, is confined to
 * consensus*.c.
 *
 *   event --> consensus_*() --> raft_step --> effects: vote, persist, send
 *
 * The caller must carry out the effects in the order in which they occur. The packaged libraft 0.22.1 is built without
 * assertions. docs/internals/libraft.md lists the behavior that Lapse relies on and explains how to adopt another
 * release. The wrapper adds three things:
 * - It validates all input that libraft would only assert on, because frames come from the network.
 * - It stores the entries (raft/consensus/tail.h), because libraft tracks only their terms.
 * - It works around known defects. Each workaround has a comment that begins with "libraft:".
 *
 * Times are boot time in milliseconds and must not decrease. The functions are not reentrant, so effects must not call
 * any consensus_* function. */
#ifndef LAPSE_RAFT_CONSENSUS_CONSENSUS_H
#define LAPSE_RAFT_CONSENSUS_CONSENSUS_H

#include "raft/consensus/members.h"
#include "raft/consensus/tail.h"
#include "raft/log/log.h"
#include "raft/peers/message.h"

struct consensus;

struct consensus_effects {
    /* Persist the term and the vote before sending any later message, and then call consensus_vote_persisted. */
    void (*vote)(void *arg, uint64_t term, uint64_t voted_for);
    /* Persist the entries of the in-memory log from `index` to its end, replacing those on the disk. */
    void (*persist)(void *arg, uint64_t index);
    /* Send the entries after `index`, whose term is `index_term`, up to `upto` to node `to`. If `upto` equals `index`,
     * send a heartbeat. */
    void (*replicate)(void *arg, uint64_t to, uint64_t index, uint64_t index_term, uint64_t up_to);
    /* Node `to` needs a snapshot. This effect is repeated until the node has a snapshot. */
    void (*snapshot)(void *arg, uint64_t to);
    /* Send any other message. The callback fills in the envelope, which is the header that all frames share. */
    void (*send)(void *arg, uint64_t to, struct message *message);
    /* The current configuration has changed or has been committed. */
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

/* Starts from the state on disk and takes over the references of its entries, which sets state->n_entries to 0. Returns
 * DATA_LOSS if the term, snapshot and log are inconsistent, and FAILED_PRECONDITION if the installed libraft is not the
 * tested one. */
lapse_result consensus_start(struct consensus *core, int64_t now_ms, struct log_state *state,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* Raises the commit index to the log's second newest configuration, which is committed because a leader appends a
 * configuration only after the previous one was committed. Call this after consensus_start, unless configurations are
 * ignored. */
void consensus_infer_commit(struct consensus *core);

/* Makes consensus ignore the configurations in the snapshot and the log. The node then follows a leader, but has no
 * members, and neither votes nor campaigns. Call this before consensus_start. */
void consensus_ignore_configurations(struct consensus *core);
/* If configurations are ignored, adopts the newest one and reports it through `effects->members`. */
void consensus_adopt_configuration(struct consensus *core);

/* For all following functions, any failure that is not documented means that libraft's state is undefined and the node
 * must stop. */

/* Returns the time at which consensus_tick must be called next. */
int64_t consensus_due_ms(const struct consensus *core);
lapse_result consensus_tick(struct consensus *core, int64_t now_ms, struct lapse_error *error) LAPSE_MUST_USE;

/* Sets the estimated duration of an election. A node waits at least `length_ms` before it starts another election,
 * regardless of the election timeout. */
void consensus_set_election_length(struct consensus *core, uint32_t length_ms);
/* Passes a hint, which may be wrong, that the process of node `id` has exited. A follower of `id` then starts an
 * election after a few milliseconds, plus one election's duration for each voter with a lower ID, instead of after the
 * election timeout. A message from the leader cancels the early election. Returns false if the hint is ignored, because
 * `id` is not the leader or hints are arriving too often. */
bool consensus_leader_gone(struct consensus *core, int64_t now_ms, uint64_t id);
/* Call this after this node has abandoned its leader. A faster follower may already have requested a pre-vote,
 * which this node rejected because it still had a leader. This function processes that request again, as if the network
 * had duplicated it, so that the candidate need not wait for its next attempt. The errors are those of
 * consensus_receive. */
lapse_result consensus_reconsider_pre_vote(struct consensus *core, int64_t now_ms,
                                           struct lapse_error *error) LAPSE_MUST_USE;
/* Records that a frame has arrived from node `from`. */
void consensus_record_contact(struct consensus *core, int64_t now_ms, uint64_t from);
/* States whether a revocation waits for the leader, in which case a follower applies its short timeout. `cost_ms` is
 * the expected duration of an election, or UINT32_MAX if it is unknown. */
void consensus_set_demand(struct consensus *core, int64_t now_ms, bool is_waiting, uint32_t cost_ms);
/* Acts like consensus_leader_gone if the leader has been silent for too long, and returns whether it has abandoned the
 * leader. `vote_request` is a VOTE_REQUEST frame that has just arrived, or NULL. Its sender also suspects the leader,
 * which shortens the timeouts. */
bool consensus_abandon_silent_leader(struct consensus *core, int64_t now_ms, const struct message *vote_request);
/* Counters since the start. */
struct consensus_hints {
    uint64_t taken;          /* Accepted hints of any kind. */
    uint64_t begun;          /* Accepted hints after which this node became a candidate. */
    uint64_t wrong;          /* Hints of an exit after which this node followed the same leader again. */
    uint64_t on_demand;      /* Terms that this node started because its short timeout had expired. */
    uint64_t needless;       /* Elections that replaced a briefly silent leader, and doubled the short timeout. */
    uint64_t on_demand_term; /* The latest term that `on_demand` has counted, or 0. */
};
struct consensus_hints consensus_hints(const struct consensus *core);

/* Validates the terms in a frame of any type. Call it before using any other part of the frame. Returns
 * INVALID_ARGUMENT if a term is too high to result from elections, or if two nodes claim to lead the same term. */
lapse_result consensus_check_terms(const struct consensus *core, int64_t wall_ms, uint64_t from,
                                   const struct message *message, struct lapse_error *error) LAPSE_MUST_USE;
/* Handles a VOTE_REQUEST, VOTE, APPEND, APPEND_RESULT or TIMEOUT_NOW frame that has passed consensus_check_terms.
 * Returns INVALID_ARGUMENT, and changes nothing, if no correct node would send the frame. */
lapse_result consensus_receive(struct consensus *core, int64_t now_ms, uint64_t from, const struct message *message,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* Reports that the oldest pending write of a term and vote is durable. A candidate may thereby become the leader. */
lapse_result consensus_vote_persisted(struct consensus *core, int64_t now_ms, struct lapse_error *error) LAPSE_MUST_USE;
/* Reports that `n` entries from `index` on are durable. Entries that have since been replaced are recognized by their
 * terms and ignored. */
lapse_result consensus_persisted(struct consensus *core, int64_t now_ms, uint64_t index,
                                 const struct log_entry *entries, uint32_t n, struct lapse_error *error) LAPSE_MUST_USE;

/* These functions free the payloads of old entries in memory and restore them (tail_unload, tail_reload). Only applied
 * entries may be unloaded. */
void consensus_unload(struct consensus *core, uint64_t up_to, uint64_t keep_bytes);
void consensus_reload(struct consensus *core, uint64_t index, const struct log_entry *entries, uint32_t n);

/* Appends entries as the leader (see consensus_can_submit) and sets their term. It takes over their references even on
 * failure. A RAFT_CHANGE must be submitted alone, and fails with UNAVAILABLE while another change is in progress. */
lapse_result consensus_submit(struct consensus *core, int64_t now_ms, struct log_entry *entries, uint32_t n,
                              struct lapse_error *error) LAPSE_MUST_USE;
bool consensus_can_submit(const struct consensus *core);

/* Offers a complete, verified snapshot from the leader of `term`. If `*wanted` is set, the log immediately restarts
 * after the snapshot, and nothing is appended until the caller has made the snapshot durable and called
 * consensus_snapshot_installed. Returns INVALID_ARGUMENT, and changes nothing, if the snapshot conflicts with committed
 * entries. */
lapse_result consensus_snapshot_offered(struct consensus *core, int64_t now_ms, uint64_t from, uint64_t term,
                                        const struct snapshot_meta *meta, bool *wanted,
                                        struct lapse_error *error) LAPSE_MUST_USE;
lapse_result consensus_snapshot_installed(struct consensus *core, int64_t now_ms, const struct snapshot_meta *meta,
                                          struct lapse_error *error) LAPSE_MUST_USE;

/* Returns the first index to keep after a snapshot at `index`, if `trailing` entries are retained for slow
 * followers. */
uint64_t consensus_keep_from(const struct consensus *core, uint64_t index, uint64_t trailing);
/* Reports that a local snapshot at meta->index is durable, and drops the entries before consensus_keep_from. */
lapse_result consensus_snapshot_taken(struct consensus *core, int64_t now_ms, const struct snapshot_meta *meta,
                                      uint64_t trailing, struct lapse_error *error) LAPSE_MUST_USE;

/* Transfers leadership. Returns UNAVAILABLE if this node is not the leader or a transfer is in progress, and
 * FAILED_PRECONDITION if no node is suitable. */
lapse_result consensus_transfer(struct consensus *core, int64_t now_ms, uint64_t to,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Starts replicating to a non-voter so that it can be promoted. Returns UNAVAILABLE if this node is not the leader or
 * a transfer or membership change is in progress, and FAILED_PRECONDITION if `id` is not a non-voting member. */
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
uint64_t consensus_leader(const struct consensus *core); /* Returns 0 if the leader is unknown. */
/* Returns the node for which this node has voted in its term, or 0. */
uint64_t consensus_voted_for(const struct consensus *core);
/* Returns the commit index, which never decreases. It may exceed the last index of the in-memory log while a snapshot
 * is being installed. */
uint64_t consensus_commit(const struct consensus *core);
/* Returns the index up to which the local log is durable. */
uint64_t consensus_stored(const struct consensus *core);
bool consensus_installing(const struct consensus *core);
bool consensus_change_pending(const struct consensus *core);
/* On the leader, returns the index up to which the log of node `id` matches the leader's. */
uint64_t consensus_match(const struct consensus *core, uint64_t id);
const struct consensus_tail *consensus_tail(const struct consensus *core);
const struct members *consensus_members(const struct consensus *core);
/* Returns true if `id` is in the current or the last committed configuration. The committed configuration matters
 * because a removal can be lost, and because a stored log of 1.0.0-rc.3 can end with its leader's own removal. */
bool consensus_is_member(const struct consensus *core, uint64_t id);

#endif
