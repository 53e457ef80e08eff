/* What core_barrier.c (who waits, and until when) and core_barrier_answer.c (what they are told) share. Nobody
 * else includes this. */
#ifndef LAPSE_NODE_CORE_CORE_BARRIER_INTERNAL_H
#define LAPSE_NODE_CORE_CORE_BARRIER_INTERNAL_H

#include "node/core/core_barrier.h"

/* How many points a message names. A follower of progress gets all that the leader reports. */
#define NAMED_MAX 8u

/* A barrier that somebody here waits for. */
struct tracked {
    struct tracked *next, *prev; /* all */
    struct tracked *next_in_bucket;
    struct tracked *next_changed;
    bool changed; /* in that list */
    uint64_t barrier;
    struct core_call *waits;
    int64_t idle_us; /* when the last waiting call left */
    bool streamed;   /* somebody follows its progress */

    /* The leader's last report. */
    uint64_t version; /* 0: nothing yet */
    int64_t told_us;
    bool all_received;
    uint32_t n_points; /* kept */
    struct lease_progress_point *points;
};

/* Each sets call->error. `barrier` as the store has it; `tracked` may be NULL. */
void answer_exposed(struct core_call *call, const struct barrier *barrier);
void answer_pending(struct core_call *call, const struct barrier *barrier, const struct tracked *tracked,
                    int64_t now_us);
void answer_untracked(struct core_call *call);
void answer_forgotten(struct core_call *call);
void answer_too_many(struct core_call *call);

/* Writes a RevokeProgress to call->response. `barrier` NULL: the store no longer has it. */
lapse_result answer_progress(struct core_call *call, const struct barrier *barrier, const struct tracked *tracked,
                             int64_t now_us) LAPSE_MUST_USE;

#endif
