/* The inside of consensus, shared by the consensus_*.c files only.
 *
 *   consensus.c          lifecycle, steps and their effects, time, own entries, leadership transfer, newcomers
 *   consensus_receive.c  frames of other nodes
 *   consensus_snapshot.c snapshots, taken here or sent by the leader
 *   consensus_early.c    elections that do not wait for the timeout
 *   consensus_silence.c  when to give up on a silent leader */
#ifndef LAPSE_RAFT_CONSENSUS_CONSENSUS_INTERNAL_H
#define LAPSE_RAFT_CONSENSUS_CONSENSUS_INTERNAL_H

#include <raft.h>

#include "raft/consensus/consensus.h"

/* See consensus_early.c. */
struct early {
    int64_t until_ms; /* we set the timeouts until then; 0: libraft does */
    unsigned timeout_ms;
    uint32_t spread_ms, turn_ms;
    int64_t asked_ms; /* when we asked the others whether they would vote for us */
    bool begun;       /* this node has become a candidate since the hint */
    /* Given up by the newest hint; the next leader shows whether that was right; 0: already known. */
    uint64_t leader, term;
    int64_t booked_ms; /* rate limit: the accepted hints have used up the time until then */
    uint32_t pause_ms;
    uint64_t random;
    struct consensus_hints hints;
};

/* See consensus_silence.c. */
struct silence {
    uint64_t leader; /* the leader that we follow, or have just given up on; 0: none */
    uint32_t ms;     /* since it was heard, up to `looked_ms` */
    int64_t looked_ms;
    /* The longest silence after which it was heard again: in this window, and in the previous one. */
    uint32_t longest_ms[2];
    int64_t until_ms; /* this window's end; 0: no leader was heard yet */
};

struct consensus {
    struct raft raft;
    struct consensus_options options;
    const struct consensus_effects *effects;
    void *arg;
    struct tail tail;
    struct members members;
    uint64_t members_committed_index, members_uncommitted_index; /* as of `members` */
    uint64_t commit;
    int64_t quiet_until_ms;
    uint64_t led_term, led_by; /* the newest term in which a leader sent entries, and that leader */
    struct early early;
    struct silence silence;
    /* The entries of the step under way, in libraft's view and in ours. */
    struct raft_entry *step_entries;
    struct log_entry *step_content;
};

/* --- consensus.c --- */
/* Runs one step and carries out its update. Returns libraft's code, since some refusals are not faults. */
int consensus_step(struct consensus *core, int64_t now_ms, struct raft_event *event, struct raft_update *update);
/* Runs a step that must not fail. If the step committed a configuration, tells libraft at once and not when it is
 * applied, so that a later step can't find two uncommitted configurations and fall back to a third. */
lapse_result consensus_run(struct consensus *core, int64_t now_ms, struct raft_event *event, struct raft_update *update,
                           const char *what, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result consensus_commit_configuration(struct consensus *core, int64_t now_ms,
                                            struct lapse_error *error) LAPSE_MUST_USE;
lapse_result consensus_broken(struct consensus *core, const char *what, int rv,
                              struct lapse_error *error) LAPSE_MUST_USE;
bool consensus_is_sole_voter(const struct members *members, uint64_t id);
/* libraft's form of a configuration that has passed our decoder. */
lapse_result consensus_load_configuration(struct slice bytes, struct raft_configuration *configuration,
                                          struct lapse_error *error) LAPSE_MUST_USE;
/* Converts a snapshot's metadata to libraft's form. libraft owns the configuration in it once it has been passed in. */
lapse_result consensus_load_metadata(const struct snapshot_meta *meta, struct raft_snapshot_metadata *metadata,
                                     struct lapse_error *error) LAPSE_MUST_USE;

/* --- consensus_receive.c --- */
lapse_result consensus_deliver(struct consensus *core, int64_t now_ms, struct raft_message *message,
                               struct raft_update *update, const char *what, struct lapse_error *error) LAPSE_MUST_USE;

/* --- consensus_early.c --- */
void consensus_early_init(struct consensus *core);
/* After every step. */
void consensus_early_watch(struct consensus *core, int64_t now_ms);

/* --- consensus_silence.c --- */
/* When to check for silence again. */
int64_t consensus_silence_due_ms(const struct consensus *core);

#endif
