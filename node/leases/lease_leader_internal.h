/* The inside of lease_leader, shared by its files:
 *
 *   lease_leader.c     lifecycle, reports, admissions, answers
 *   lease_table.c      points x nodes: what is known of their promises, and the bounds that follow
 *   lease_barrier.c    open barriers, and receipts on their way into the log
 *   lease_decide.c     which points are waited out, and when
 *   lease_progress.c   what nodes that follow a barrier are told */
#ifndef LAPSE_NODE_LEASES_LEASE_LEADER_INTERNAL_H
#define LAPSE_NODE_LEASES_LEASE_LEADER_INTERNAL_H

#include <sys/queue.h>

#include "node/leases/lease_frame.h"
#include "node/leases/lease_index.h"
#include "node/leases/lease_leader.h"

#define NEVER INT64_MIN

/* When a barrier is still open after this long, we look for the points that it waits for; most are done before. */
#define BARRIER_LOOK_US (20 * 1000ll)
/* How soon a point is checked again that waits for the store; and the pause after a step that left work undone. */
#define WATCH_US (5 * 1000ll)
/* How many points one step takes from the store, finds missing, checks or admits: a few milliseconds. */
#define POINTS_AT_ONCE 2048u
/* Receipts of barriers that are not complete wait this long for others. */
#define RECEIPTS_WAIT_US (20 * 1000ll)
/* Receipts that are proposed and not applied yet. A node may apply them all in one step. */
#define RECEIPTS_UNDER_WAY 8192u
/* With so many of them and of those that wait, confirmations stay with their points until there is room. */
#define RECEIPTS_QUEUED (RECEIPTS_UNDER_WAY * 3 / 2)
/* A proposal that had no effect is repeated after PROPOSE_AGAIN_US; one that was refused, after REFUSED_US. */
#define PROPOSE_AGAIN_US (1000 * 1000ll)
#define REFUSED_US (50 * 1000ll)
/* A node's ping is answered if its last answer is at least this old. */
#define ANSWER_US (50 * 1000ll)
#define PROGRESS_US (20 * 1000ll)
/* Nearby nodes commit receipts within this time: then nobody needs to be told that all points have received. */
#define COMMIT_SOON_US (2 * 1000ll)
/* The most barriers that one node may follow, and the most progress frames sent at once. */
#define FOLLOWS_MAX 4096u
#define PROGRESS_AT_ONCE 50u
/* Tables as small as this are walked through without waiting. */
#define FEW_POINTS 32u

/* A registered instance. The masks and arrays are by slot (see struct lease_slot). */
struct lease_point {
    struct lease_link link;
    TAILQ_ENTRY(lease_point) all;
    char id[LIMIT_POINT_ID + 1];
    int64_t lease_us;
    int64_t hold_us; /* what bounds count: lease_hold_us */
    bool fenced;
    /* It stands for points to which only nodes of the previous cluster can have promised anything. */
    bool of_earlier_epochs;

    /* Masks of nodes: where it has streams; where it is admitted (and not cut); whose complete report, now under way,
     * has not mentioned it yet; and whose request waits for an answer. */
    uint16_t present, admitted, unmentioned, asked;
    uint64_t request[LIMIT_PEERS]; /* 0: none */
    uint64_t granted[LIMIT_PEERS]; /* the request that was admitted last */
    int64_t bound_us[LIMIT_PEERS]; /* not admitted there: no promise of that node runs longer; NEVER: none runs */
    int64_t floor_us;              /* likewise for nodes that were removed */
    int64_t absent_us;             /* since when it has had no stream anywhere */

    uint64_t received, enforced;
    uint64_t settled; /* receipts of all barriers up to here are on their way */
    uint64_t behind;  /* received, and not enforced since behind_us: FAILED a lease later */
    int64_t behind_us;
    uint64_t blocks; /* the newest barrier's revision that was seen to wait for it */
    bool goodbye;
    bool not_ended; /* with the goodbye: something that it had let in goes on */

    /* It is over: sticky for the term, since what was proposed may still commit. No admission any more. */
    enum point_end decided;
    int64_t proposed_us; /* DEREGISTER_POINT; NEVER: not yet */
    uint32_t watched;    /* its place in the leader's `watch`; 0: none */
};

struct lease_check {
    int64_t due_us;
    struct lease_point *point;
};

/* A node that is a member. */
struct lease_slot {
    uint64_t id;       /* 0: free */
    uint64_t life;     /* of its process, as last heard in this term; 0: not heard */
    uint64_t session;  /* that we gave it */
    uint64_t expected; /* the sequence of its next frame */
    bool reported;     /* the session's complete report is here */
    bool complete;     /* a complete report has arrived in this term */
    int64_t born_us;   /* its process began before this; counts once complete */
    int64_t session_born_us;
    int64_t grant_us; /* the newest node lease; NEVER: none in this term */

    /* The answer that is due. */
    bool answer_due;
    uint64_t echo_us, applied;
    bool echo_counts; /* the ping was of the present session */
    int64_t answered_us;
    struct lease_admission *admissions;
    uint32_t n_admissions, admissions_capacity;
    struct lease_ending *ends;
    uint32_t n_ends, ends_capacity;
};

struct admission_request {
    struct random_id instance;
    uint32_t slot;
};

/* An open barrier with a revision. */
struct lease_barrier {
    uint64_t id;
    uint64_t revision;
    int64_t opened_us;
    uint32_t needed, ready; /* receipts missing when it was seen, and those that are on their way */
    uint32_t place;         /* up to which its places were looked through */
    bool scanned;           /* all were */
};

/* A receipt on its way: proposed ones first, in the order of their proposal. */
struct lease_receipt {
    uint64_t barrier;
    struct random_id instance;
    enum receipt_level level;
    int64_t time_ms;
    int64_t ready_us;
};

struct lease_follower {
    TAILQ_ENTRY(lease_follower) all;
    uint64_t node, barrier;
    int64_t due_us;
    uint64_t told; /* a digest of what was told last */
};

struct lease_leader {
    const struct store *store;
    struct lease_leader_io io;
    void *arg;
    enum lease_broken broken;
    int64_t born_us;
    int64_t removed_us;  /* when this process last saw a member removed; NEVER: it has not */
    bool store_replaced; /* members may have come and gone without our seeing it */
    /* After a restore the nodes of the previous cluster may run, and promise, until an operator opens this one. */
    bool closed;
    int64_t opened_us; /* when we saw that; NEVER */

    bool leading, ready;
    uint64_t term;
    int64_t since_us;
    bool unknown_nodes; /* nodes that we know nothing of may have promised in earlier terms */
    /* `has_far_nodes` is as the store says, once we are ready. `far_since_us`: since when all new evidence has been so
     * old that the store should say so. `evidence_us`: the newest evidence. */
    bool has_far_nodes;
    int64_t far_since_us, evidence_us;
    uint64_t last_session;

    struct lease_slot slots[LIMIT_PEERS];
    struct lease_index points;
    TAILQ_HEAD(, lease_point) all;
    /* What the table has taken from the store: the points up to a registration, and the journal up to a change. */
    uint64_t synced_point, synced_change;
    uint64_t synced_revision; /* the store's, when there was no more to take */

    struct lease_check *watch; /* a heap by due_us, from 1 on */
    uint32_t n_watched, watch_capacity;
    int64_t watch_pause_until_us;
    int64_t refused_us; /* when a proposal last was; NEVER */
    uint32_t n_ending;  /* points whose end is decided, and not applied yet */

    struct admission_request *requests;
    uint32_t n_requests, requests_capacity;
    bool has_answers_left; /* for the next step */

    /* Open barriers by revision; done ones among them are taken out now and then. */
    struct lease_barrier *barriers;
    uint32_t n_barriers, barriers_capacity;
    uint64_t seen_barrier, seen_revision;
    uint64_t bulk_revocations[LIMIT_BULK_REVOCATIONS];
    uint32_t n_bulk_revocations;
    int64_t look_due_us;

    /* Receipts [first_receipt, n_proposed) are in the log or on their way there, [n_proposed, n_receipts) wait. */
    struct lease_receipt *receipts;
    uint32_t first_receipt, n_proposed, n_receipts, receipts_capacity;
    int64_t proposed_us, not_before_us;
    bool barrier_complete;
    int64_t time_ms, time_read_us; /* cluster time, and the `now_us` at which it was read */

    TAILQ_HEAD(, lease_follower) followers;
    uint32_t n_followers;
    int64_t progress_due_us;

    uint64_t decided_levels[RECEIPT_LEFT + 1]; /* receipts proposed, by level */
};

/* --- lease_table.c --- */
/* The slot of a member; NULL for any other node. */
struct lease_slot *lease_slot_of(struct lease_leader *leader, uint64_t node);
uint32_t lease_slot_index(const struct lease_leader *leader, const struct lease_slot *slot);
void lease_slot_clear(struct lease_slot *slot);
/* The slot will be reused for another node: moves its bounds into the points' `floor_us`. */
void lease_table_retire(struct lease_leader *leader, uint32_t slot);
/* Returns a registered instance, adding it to the table if necessary; NULL if the store doesn't have it. */
struct lease_point *lease_table_point(struct lease_leader *leader, const struct random_id *instance, int64_t now_us);
/* The same without asking the store, if the table has the point: it may have ended or been fenced just now. */
struct lease_point *lease_table_find(struct lease_leader *leader, const struct random_id *instance, int64_t now_us);
void lease_table_remove(struct lease_leader *leader, struct lease_point *point);
/* Takes what has changed in the store; of points that are new to the table, at most `max`. */
void lease_table_sync(struct lease_leader *leader, uint32_t max, int64_t now_us);
/* When the last promise to the point has surely run out, on our clock. */
int64_t lease_table_bound(const struct lease_leader *leader, const struct lease_point *point);
/* Handles a report's item about one point; the frame was received at `now_us`. */
void lease_table_report(struct lease_leader *leader, struct lease_point *point, uint32_t slot,
                        const struct lease_item *item, int64_t now_us);
void lease_table_begin_report(struct lease_leader *leader, uint32_t slot);
void lease_table_end_report(struct lease_leader *leader, uint32_t slot, int64_t now_us);
/* Starts a new session for the node: nothing it says counts until it sends a complete report under the new number. */
void lease_slot_new_session(struct lease_leader *leader, struct lease_slot *slot);

/* --- lease_barrier.c --- */
void lease_barriers_clear(struct lease_leader *leader);
/* Notes barriers that are new in the store, and receipts that have come into it. */
void lease_barriers_look(struct lease_leader *leader, int64_t now_us);
/* Finds the points that barriers wait for; drops done barriers. */
void lease_barriers_tick(struct lease_leader *leader, int64_t now_us);
/* Makes receipts for all barriers up to `upto` that wait for the point. */
void lease_settle(struct lease_leader *leader, struct lease_point *point, uint64_t upto, enum receipt_level level,
                  int64_t now_us);
/* Makes the receipts for what the point has confirmed. False: too many are queued, so try again. */
bool lease_settle_confirmed(struct lease_leader *leader, struct lease_point *point, int64_t now_us);
/* Returns whether an open barrier that the point has not received is waiting for the point. */
bool lease_point_blocks_barrier(const struct lease_leader *leader, const struct lease_point *point);
/* The newest revision that a node must have applied to get a lease. */
uint64_t lease_barriers_overdue(const struct lease_leader *leader, int64_t now_us);
void lease_receipts_propose(struct lease_leader *leader, int64_t now_us);
/* The proposed receipts may be lost. */
void lease_receipts_refused(struct lease_leader *leader, int64_t now_us);
int64_t lease_barriers_due_us(const struct lease_leader *leader);

/* --- lease_decide.c --- */
/* Schedules the next check of the point, in place of the one that it has. */
void lease_watch(struct lease_leader *leader, struct lease_point *point, int64_t due_us);
void lease_unwatch(struct lease_leader *leader, struct lease_point *point);
void lease_decide_tick(struct lease_leader *leader, int64_t now_us);
int64_t lease_decide_due_us(const struct lease_leader *leader);

/* --- lease_progress.c --- */
void lease_progress_clear(struct lease_leader *leader);
void lease_progress_follow(struct lease_leader *leader, uint64_t node, uint64_t barrier);
void lease_progress_unfollow(struct lease_leader *leader, uint64_t node, uint64_t barrier /* 0: all */);
void lease_progress_tick(struct lease_leader *leader, int64_t now_us);

/* Makes room for one more element in a growing array. */
void *lease_grow(void *array, uint32_t n, uint32_t *capacity, size_t size);

#endif
