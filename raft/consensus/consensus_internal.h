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

/* A sign that the leader has failed. The first two have a rate limit, and the short timeout limits the others. */
enum early_hint {
    HINT_EXIT,          /* The leader's port refuses connections. */
    HINT_SILENCE,       /* The normal timeout has expired. */
    HINT_OWN_DEMAND,    /* The short timeout has expired while a revocation waits on this node. */
    HINT_DEMAND_OF_PEER /* The short timeout has expired after another node's pre-vote request. */
};
#define LIMITED_HINTS (HINT_SILENCE + 1)

/* State of the early elections that follow a hint (consensus_early_election.c). */
struct early_election {
    int64_t until_ms; /* End of the window in which early elections set the timeout, or 0. */
    unsigned timeout_ms;
    uint32_t spread_ms, delay_ms;
    int64_t pre_vote_ms;  /* Time at which this node last requested pre-votes. */
    bool begun;           /* This node has become a candidate since the hint. */
    enum early_hint hint; /* The latest accepted hint. */
    /* For each candidate, the term of its latest granted pre-vote that has restarted the election timer. */
    struct granted_pre_vote {
        uint64_t candidate, term;
    } granted[LIMIT_PEERS];
    uint32_t n_granted;
    /* The latest pre-vote request that arrived while this node still had a leader. `from` is 0 if there is none. */
    struct {
        uint64_t from;
        int64_t received_ms;
        struct message message;
    } premature;
    /* The leader that the latest hint reported as failed, and its term. They are kept until the next known leader shows
     * whether the hint was right, and `leader` is 0 afterwards. */
    uint64_t leader, term;
    /* Each kind of hint has its own limit, so that a wrong suspicion does not delay the reaction to an exit. */
    struct hint_limit {
        int64_t booked_ms; /* Accepted hints have consumed the budget up to this time. */
        uint32_t backoff_ms;
    } limits[LIMITED_HINTS];
    uint64_t random;
    struct consensus_hints hints;
};

/* The silence of one leader. */
struct silence {
    uint64_t leader, term; /* `leader` is 0 if there is none. */
    uint32_t ms;           /* Time without a frame from the leader, measured up to the detector's `checked_ms`. */
    bool is_suspected;     /* During this silence, this node has abandoned the leader or received a pre-vote request. */
};

/* The inputs and the history of the short timeout. */
struct election_demand {
    bool is_waiting;      /* A revocation waits for the leader. */
    uint32_t cost_ms;     /* Expected duration of an election. */
    int64_t earliest_ms;  /* The short timeout does not expire before this time. */
    uint32_t doublings;   /* Number of recent wrong suspicions. */
    int64_t changed_ms;   /* Time of the last wrong suspicion or halving. */
    int64_t contact_ms;   /* Time of the last frame from any node. */
    uint64_t paused_term; /* The term in which this node has paused as the leader, or 0. */
    int64_t paused_ms;    /* End of that pause. */
};

/* State for detecting a leader that has stopped sending frames (consensus_failure_detector.c). */
struct failure_detector {
    struct silence current; /* The leader that this node follows. */
    struct silence former;  /* A suspected leader, until it sends a frame or an election timeout has passed. */
    int64_t checked_ms;
    /* The longest gap between two frames after which a leader continued, in the current and in the previous
     * measurement window. */
    uint32_t longest_ms[2];
    int64_t until_ms; /* End of the current window, or 0 before the first frame from a leader. */
    struct election_demand demand;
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
    uint64_t spent_term;       /* The latest term that a node had entered when it granted a pre-vote for it, or 0. */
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
    int64_t extended_start_ms; /* Start of the election timer after its latest extension for a pause. */
    uint32_t n_extensions;     /* Number of such extensions since the timer was last restarted. */
    uint64_t led_term, led_by; /* The latest term in which a leader sent entries, and that leader. */
    int64_t responded_ms;      /* Time at which this node last sent an APPEND_RESULT. */
    /* The index and the term of that response. The term is 0 if there is none, or if it was a rejection. */
    uint64_t acked_index, acked_term;
    bool is_announcement; /* The current step handles an APPEND that has no entries and advances the commit index. */
    struct election election;
    struct early_election early;
    struct failure_detector detector;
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
/* Makes a follower forget its leader, and schedules an election. Returns false if the hint is ignored, because its rate
 * limit is exceeded or a snapshot is being installed. */
bool consensus_early_begin(struct consensus *core, int64_t now_ms, enum early_hint hint);
/* Starts this node's early election sooner, because this node has rejected a candidate with a lower ID, for which it
 * would otherwise wait. */
void consensus_early_skip_delay(struct consensus *core, uint64_t candidate);
/* Reports that this node has granted a pre-vote for `term`. During an early election, the candidate then gets time to
 * win before this node campaigns. A repeated request has no effect, because the candidate may receive nothing. */
void consensus_early_restart_delay(struct consensus *core, uint64_t candidate, uint64_t term);
/* Returns true if the current early election has already given the candidate that time for `term`. */
bool consensus_early_has_waited_for(const struct consensus *core, uint64_t candidate, uint64_t term);
/* Updates the early election state. Call it after every step. */
void consensus_early_watch(struct consensus *core, int64_t now_ms);

/* --- consensus_failure_detector.c --------------------------------------------------------------------------------- */
void consensus_detector_init(struct consensus *core);
/* Returns when to check next whether the leader has stopped sending frames. */
int64_t consensus_detector_due_ms(const struct consensus *core);
/* Follows changes of the leader and the term. Call it after every step, and after consensus_early_begin. */
void consensus_detector_watch(struct consensus *core, int64_t now_ms);

#endif
