/* Private declarations of the consensus*.c files.
 *
 *   consensus.c                   lifecycle, steps and effects, timeouts, submission, leadership transfer, catch-up
 *   consensus_receive.c           frames from other nodes
 *   consensus_snapshot.c          local snapshots and snapshots from the leader
 *   consensus_vote.c              votes, and elections on slow disks
 *   consensus_early_election.c    elections that do not wait for the timeout
 *   consensus_failure_detector.c  detection of a silent leader
 */
#ifndef LAPSE_RAFT_CONSENSUS_CONSENSUS_INTERNAL_H
#define LAPSE_RAFT_CONSENSUS_CONSENSUS_INTERNAL_H

#include <raft.h>

#include "raft/consensus/consensus.h"

/* State of the early elections that follow a hint that the leader has exited (consensus_early_election.c). */
struct early_election {
    int64_t until_ms; /* End of the window in which early elections set the timeout, or 0. */
    unsigned timeout_ms;
    uint32_t spread_ms, delay_ms;
    int64_t pre_vote_ms; /* Time at which this node last requested pre-votes. */
    bool begun;          /* This node has become a candidate since the hint that the leader has exited. */
    /* The latest pre-vote request that arrived while this node still had a leader. `from` is 0 if there is none. */
    struct {
        uint64_t from;
        int64_t received_ms;
        struct message message;
    } premature;
    /* The leader that the latest hint reported as exited, and its term. They are kept until the next known leader shows
     * whether the hint was right, and `leader` is 0 afterwards. */
    uint64_t leader, term;
    int64_t booked_ms; /* Rate limit: accepted hints have consumed the budget up to this time. */
    uint32_t backoff_ms;
    uint64_t random;
    struct consensus_hints hints;
};

/* State for detecting a leader that has stopped sending frames (consensus_failure_detector.c). */
struct failure_detector {
    uint64_t leader; /* The leader that this node follows or has just abandoned, or 0. */
    uint32_t ms;     /* Time without a frame from the leader, measured up to `checked_ms`. */
    int64_t checked_ms;
    /* The longest gap between two frames after which the leader continued, in the current and in the previous
     * measurement window. */
    uint32_t longest_ms[2];
    int64_t until_ms; /* End of the current window, or 0 before the first frame from a leader. */
};

/* State of this node's latest vote (consensus_vote.c). */
struct election {
    uint64_t term, voted_for; /* The values of the latest write that this process has started, or 0. */
    uint32_t n_writes;        /* Number of writes of a term or vote that are in progress. */
    int64_t durable_ms;       /* Time at which the last of those writes completed, or INT64_MIN. */
    /* On a candidate, the responses of the other voters in `term`. */
    struct vote_response {
        uint64_t from;
        bool granted;
    } responses[LIMIT_PEERS];
    uint32_t n_responses;
    int64_t transfer_until_ms; /* End of the grace period if a leadership transfer started `term`, or 0. */
    bool has_yielded;          /* This node has abandoned its current pre-vote in favor of another candidate. */
    uint64_t yielded_term;     /* The latest term for which it has done so, or 0. */
};

struct consensus {
    struct raft raft;
    struct consensus_options options;
    const struct consensus_effects *effects;
    void *arg;
    struct consensus_tail tail;
    struct members members;
    uint64_t members_committed_index, members_uncommitted_index; /* The indexes that `members` reflects. */
    uint64_t commit;
    int64_t quiet_until_ms;
    int64_t ticked_ms;         /* Time of the latest consensus_tick. */
    uint64_t led_term, led_by; /* The latest term in which a leader sent entries, and that leader. */
    int64_t responded_ms;      /* Time at which this node last sent an APPEND_RESULT. */
    /* The index and the term of that response. The term is 0 if there is none, or if it was a rejection. */
    uint64_t acked_index, acked_term;
    bool is_announcement; /* The current step handles an APPEND that has no entries and advances the commit index. */
    struct election election;
    struct early_election early;
    struct failure_detector silence;
    /* The entries of the current step, in libraft's and in Lapse's representation. */
    struct raft_entry *step_entries;
    struct log_entry *step_content;
};

/* --- consensus.c -------------------------------------------------------------------------------------------------- */
/* Runs a step that must not fail. A configuration that the step commits is reported to libraft immediately instead of
 * when it is applied. Otherwise a later step could find two uncommitted configurations and revert to an older one. */
lapse_result consensus_run(struct consensus *core, int64_t now_ms, struct raft_event *event, struct raft_update *update,
                           const char *what, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result consensus_commit_configuration(struct consensus *core, int64_t now_ms,
                                            struct lapse_error *error) LAPSE_MUST_USE;
bool consensus_is_sole_voter(const struct members *members, uint64_t id);
/* Clears a follower's known leader, so that libraft grants votes. The next message from a leader sets it again. */
void consensus_forget_leader(struct consensus *core);
/* Validates an encoded configuration and converts it to libraft's form. */
lapse_result consensus_load_configuration(struct slice bytes, struct raft_configuration *configuration,
                                          struct lapse_error *error) LAPSE_MUST_USE;
/* Converts a snapshot's metadata to libraft's form. libraft owns the configuration in it once it has been passed in. */
lapse_result consensus_load_metadata(const struct snapshot_meta *meta, struct raft_snapshot_metadata *metadata,
                                     struct lapse_error *error) LAPSE_MUST_USE;

/* --- consensus_receive.c ------------------------------------------------------------------------------------------ */
lapse_result consensus_deliver(struct consensus *core, int64_t now_ms, struct raft_message *message,
                               struct raft_update *update, const char *what, struct lapse_error *error) LAPSE_MUST_USE;

/* --- consensus_vote.c --------------------------------------------------------------------------------------------- */
/* Requests the write of a term and vote, unless the latest write has the same values. */
void consensus_persist_vote(struct consensus *core, uint64_t term, uint64_t voted_for);
/* Returns true while this node persists a term or vote, and until the election's result can have arrived. */
bool consensus_is_casting_vote(const struct consensus *core, int64_t now_ms);
lapse_result consensus_receive_vote(struct consensus *core, int64_t now_ms, uint64_t from,
                                    const struct message *message, struct lapse_error *error) LAPSE_MUST_USE;
/* Call this when libraft's timeout is due. Returns true if it has restarted the election timer, because an election is
 * still in progress. Otherwise the caller passes the timeout to libraft. */
bool consensus_defer_timeout(struct consensus *core, int64_t now_ms);

/* --- consensus_early_election.c ----------------------------------------------------------------------------------- */
void consensus_early_init(struct consensus *core);
/* Starts this node's early election sooner, because this node has rejected a candidate with a lower ID, for which it
 * would otherwise wait. */
void consensus_early_skip_delay(struct consensus *core, uint64_t candidate);
/* Updates the early election state. Call it after every step. */
void consensus_early_watch(struct consensus *core, int64_t now_ms);

/* --- consensus_failure_detector.c --------------------------------------------------------------------------------- */
/* Returns when to check next whether the leader has stopped sending frames. */
int64_t consensus_silence_due_ms(const struct consensus *core);

#endif
