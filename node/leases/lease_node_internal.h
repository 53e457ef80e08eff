/* The inside of lease_node, shared by lease_node.c (streams and promises), lease_report.c (what the leader is told) and
 * lease_answer.c (what the leader says). */
#ifndef LAPSE_NODE_LEASES_LEASE_NODE_INTERNAL_H
#define LAPSE_NODE_LEASES_LEASE_NODE_INTERNAL_H

#include <sys/queue.h>

#include "node/leases/lease_frame.h"
#include "node/leases/lease_index.h"
#include "node/leases/lease_node.h"

/* A point that confirms as fast as most do is not reported as cut. That takes the longer, the more streams have to be
 * told; but a report that comes within a quarter of the point's lease delays no revocation. */
#define CUT_REPORT_US (20 * 1000ll)
#define CUT_REPORT_US_A_STREAM 200
/* While so many points have yet to confirm, what they say is collected for this long. Nobody waits for any but the
 * last. */
#define COLLECT_FROM 32u
#define COLLECT_US (5 * 1000ll)
/* A request that was not answered by then is lost, or the leader can't admit yet. */
#define REQUEST_AGAIN_US (1000 * 1000ll)
/* A leader that has not answered for this long counts as not answering. */
#define ANSWERED_US (2000 * 1000ll)
/* How often followed barriers are looked up, and entries that are not admitted. */
#define LOOK_US (20 * 1000ll)
#define CHECK_US (100 * 1000ll)

/* A stream as its owner holds it. Once it has ended it is without an entry, and waits for its callback. */
struct lease_stream {
    struct lease_entry *entry;
    void *owner;
    struct promise_gate *gate; /* NULL: promises are made here alone */
    bool is_open;              /* the gate */
    bool admitted_note, again; /* on_admitted is due */
    enum lease_end ended;      /* not 0: on_ended is due */
    TAILQ_ENTRY(lease_stream) noted;
};

/* What this node knows of an instance. Outlives the stream until the last promise has run out. */
struct lease_entry {
    struct lease_link link;
    struct lease_stream *stream; /* NULL: GONE */
    enum lease_state state;
    uint64_t request;         /* REQUESTED: its number; the answer names it */
    int64_t asked_us;         /* when it was sent */
    uint64_t revision;        /* ADMITTED: no promise from an older store */
    int64_t promise_until_us; /* by then the last promise has run out on any point's clock; INT64_MIN: none was made */
    uint64_t received, enforced;
    uint64_t cut;         /* what the point must have received: the revision of `cut_barrier` */
    uint64_t cut_barrier; /* the newest barrier that waits for it, as far as this node has applied */
    int64_t cut_us;       /* since when */
    bool served;          /* on_admitted was called */
    bool goodbye, not_ended;
    bool dirty; /* has news for the leader */
    /* Of its registration. */
    char point[LIMIT_POINT_ID + 1];
    uint64_t registered;
    uint32_t lease_ms;
    int64_t hold_us; /* lease_hold_us */
    TAILQ_ENTRY(lease_entry) all, in_state, news;
};

struct follow {
    TAILQ_ENTRY(follow) all;
    uint64_t barrier;
    uint32_t n;
    bool told; /* on_progress has reported that it is done */
};

/* A change in following a barrier, which the leader has not been told yet. */
struct follow_news {
    STAILQ_ENTRY(follow_news) next;
    uint64_t barrier;
    bool begin;
};

struct lease_node {
    uint64_t id, life;
    const struct store *store;
    struct lease_node_io io;
    void *arg;
    int64_t born_us;
    struct promise_source *source; /* NULL: not shared */

    uint64_t term, leader;
    int64_t lease_until_us; /* of this term; INT64_MIN: none */
    int64_t answered_us;    /* when the leader last said whether this node has a lease */
    enum lease_lack lack;   /* if this node has no lease despite that answer, why */
    uint64_t session;       /* 0: the leader has given none yet */
    uint64_t sequence;      /* of the last frame sent in it */
    bool complete_due;      /* the session begins with the next frame */
    bool urgent;            /* something must not wait for the next ping */
    bool collects;          /* something must not wait for longer than COLLECT_US after the last frame */
    int64_t sent_us, ping_due_us, ping_pause_us;
    uint64_t last_request;

    uint64_t seen_revision;                            /* of the store, when barriers were last looked for */
    uint64_t seen_barrier;                             /* the newest one's id */
    uint64_t bulk_revocations[LIMIT_BULK_REVOCATIONS]; /* open barriers without a revision */
    uint32_t n_bulk_revocations;
    int64_t cut_due_us;    /* when to report the points that are still cut */
    uint64_t seen_changes; /* store_point_changes; UINT64_MAX: the store is another one */
    int64_t check_due_us, look_due_us;

    struct lease_index entries;
    TAILQ_HEAD(entry_list, lease_entry) all;
    struct entry_list news;
    struct entry_list in_state[LEASE_GONE + 1];
    uint32_t n_cut; /* entries with a stream that have not received their `cut` */
    TAILQ_HEAD(, lease_stream) noted;
    TAILQ_HEAD(, follow) follows;
    STAILQ_HEAD(, follow_news) follow_news;
    uint32_t n_streams, n_in[LEASE_GONE + 1]; /* entries by state */
    uint64_t promises, refused_promises;
};

/* --- lease_node.c --- */
/* The only place where an entry's state changes; keeps the counts. */
void lease_entry_set(struct lease_node *node, struct lease_entry *entry, enum lease_state state);
/* The only place where `received` and `cut` change; closes the gate if the entry is cut from now on. */
void lease_entry_cut(struct lease_node *node, struct lease_entry *entry, uint64_t received, uint64_t cut);
void lease_entry_request(struct lease_node *node, struct lease_entry *entry);
void lease_entry_news(struct lease_node *node, struct lease_entry *entry, bool urgent);
/* Its stream is over; the callback follows. */
void lease_entry_end(struct lease_node *node, struct lease_entry *entry, enum lease_end why);
void lease_entry_free(struct lease_node *node, struct lease_entry *entry);
void lease_note_admitted(struct lease_node *node, struct lease_stream *stream, bool again);

/* --- lease_cut.c --- */
/* Cuts the points in scope of barriers that are new in the store, and ends those that it has fenced or ended. */
void lease_cut_look(struct lease_node *node, int64_t now_us);
/* The same for one entry that was not there when they came. */
void lease_cut_entry(struct lease_node *node, struct lease_entry *entry, int64_t now_us);
/* An entry that is cut was admitted: its report is due anew. */
void lease_cut_admitted(struct lease_node *node, struct lease_entry *entry, int64_t now_us);
/* Lifts the cut of entries that no barrier waits for any more: what a point confirmed at another node counts. */
void lease_cut_lift(struct lease_node *node, int64_t now_us);
/* Withdraws the admission of the points that have been cut for a while. */
void lease_cut_report(struct lease_node *node, int64_t now_us);
/* Ends the entry's stream if its instance is no longer registered, or fenced. */
void lease_cut_registration(struct lease_node *node, struct lease_entry *entry);

/* --- lease_report.c --- */
void lease_report_send(struct lease_node *node, int64_t now_us);
/* The leader has forgotten everything that was reported in this session. */
void lease_report_restart(struct lease_node *node, uint64_t session);
void lease_report_follow(struct lease_node *node, uint64_t barrier, bool begin);
void lease_report_free(struct lease_node *node);

#endif
