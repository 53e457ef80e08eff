/* A stream of an enforcement point on its edge: what service_enforcement.c (its lifecycle), point_messages.c (the
 * point's messages), point_writes.c (those that go into the log) and point_heads.c (heads of the audit log) share.
 * Nobody else includes this. */
#ifndef LAPSE_NODE_API_POINT_STREAM_H
#define LAPSE_NODE_API_POINT_STREAM_H

#include "net/http2/h2_budget.h"
#include "node/audit/audit.h"
#include "node/core/core_point.h"
#include "node/edge/subscription.h"
#include "proto/lapse/v1/enforcement.pb.h"

/* Something that the point reported and the store decides. */
enum point_write_kind {
    POINT_WRITE_REGISTER,
    POINT_WRITE_SESSION,
    POINT_WRITE_USE,
    POINT_WRITE_USE_BATCH,
    POINT_WRITE_EXPOSURES
};
struct point_write {
    struct point_write *next;
    struct point_stream *stream;
    enum point_write_kind kind;
    bool repeats;                          /* REGISTER: of an instance that is registered */
    bool is_urgent;                        /* EXPOSURES: it overtakes all other writes */
    struct buf command;                    /* encoded */
    uint64_t held;                         /* memory that its principal is charged for */
    struct random_id session;              /* SESSION */
    char request_id[LIMIT_REQUEST_ID + 1]; /* of its WriteResult; empty: none is sent */
    struct lapse_error outcome;            /* once it is known */
};

struct point_write_list {
    struct point_write *head, **tail;
    uint32_t n;
};

struct point_stream {
    struct subscription subscription;
    struct random_id instance;
    char id[LIMIT_POINT_ID + 1];
    uint32_t lease_ms;
    struct slice locations;           /* as in its registration */
    int64_t heard_ms;                 /* when its last message arrived */
    bool has_report;                  /* an ExposureReport awaits its result */
    struct point_write *registration; /* until it is begun */
    struct core_point *core;          /* from its registration to the stream's end */
    bool admitted;                    /* at `admitted_revision` */
    bool served;                      /* Registered was sent */
    uint64_t registered_revision, admitted_revision;

    uint64_t received, enforced; /* as the core was told of this stream */
    bool marks_in_pongs;         /* the point has confirmed in a ping */
    uint64_t barrier;            /* the newest that an event named */
    bool in_revocation;          /* that one may wait for this point, and all events since were ends */
    bool owes_mark;              /* events that a barrier may wait for were skipped, not sent to the point */
    bool left, left_open;        /* it has said goodbye; and that something it let in goes on */
    int64_t left_ms;             /* when it said goodbye */
    bool gone;                   /* its instance has ended */

    /* While the stream isn't writable, only the answer to the newest ping is kept. */
    bool owes_pong;
    uint64_t pong_sequence;
    struct promise pong;

    struct audit_job check;      /* `claim`: the head that the point presented */
    bool claims;                 /* the point presented a head */
    struct audit_place known;    /* how far it has seen the history; revision 0: not at all */
    bool known_by_hash;          /* the point sent `known.head`, too */
    struct buf history;          /* until Registered is sent: what the point checks the cluster's history with */
    bool checking;               /* the audit was asked */
    bool check_holds;            /* nothing is served until the audit answers */
    int64_t check_ms;            /* when it was asked */
    uint64_t membership_version; /* Of the membership that was sent last. */
    uint64_t head_revision;      /* of the head that was sent last; 0: none */
    int64_t head_ms;             /* when that head was sent */

    bool has_batch; /* of use: not answered yet */
    struct h2_budget pings, messages, refusals, urgent_reports;
    struct point_write_list asked;   /* at the core, LIMIT_POINT_WRITES at most together with `results` */
    struct point_write_list waiting; /* for their turn */
    struct point_write_list results; /* of uses, for the stream to be writable */
    struct fair_entry in_line;       /* in its edge's queue of streams whose next write waits for a slot at the core */
};

/* service_enforcement.c */
/* Logs why the point's stream was ended, or a report of it that was refused; at most one line a second. */
void point_complain(const struct point_stream *stream, const char *what, const char *message);
/* The registration was committed at `revision`; or it was refused. */
void point_registered(struct point_stream *stream, uint64_t revision);
void point_not_registered(struct point_stream *stream, const struct lapse_error *error);

/* Answers a ping, as soon as the stream is writable. */
void point_answer_ping(void *stream, uint64_t sequence, struct promise promise);

/* Sends Registered and the events, if everything that must come first is there. */
void point_serve_when_ready(struct point_stream *stream);

/* point_heads.c */
/* Parses the head in a registration. Fails with INVALID_ARGUMENT. */
lapse_result point_parse_head(struct point_stream *stream, const lapse_v1_SignedHead *head,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Parses how far the point has seen the history. Fails with INVALID_ARGUMENT. */
lapse_result point_parse_known(struct point_stream *stream, const lapse_v1_Registration *registration,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Checks that the cluster's history, as far as a quorum knows it, continues from there. If not, ends the stream and
 * returns false. */
bool point_history_goes_on(struct point_stream *stream);
/* Asks the audit about both, once the registration is committed; its answer may end the stream. */
void point_check_head(struct point_stream *stream);
void point_check_tick(struct point_stream *stream, int64_t now_ms);
/* Sends the newest head, if it is new and one is due. */
void point_send_head(struct point_stream *stream, int64_t now_ms);

/* point_messages.c: handles a message that follows the point's registration. Ends the stream if the message is not
 * allowed. */
void point_handle(struct point_stream *stream, struct slice message);
/* Parses the first message into the opening question and `write`. Fails with INVALID_ARGUMENT or OUT_OF_RANGE. */
lapse_result point_parse_registration(struct point_stream *stream, struct slice message, struct point_write *write,
                                      struct lapse_error *error) LAPSE_MUST_USE;
bool point_tell(struct point_stream *stream, const struct core_point_tell *tell);

/* point_writes.c */
struct point_write *point_write_new(struct point_stream *stream, enum point_write_kind kind);
void point_write_free(struct point_write *write);
/* Takes over `write` and sends it to the core in its turn. The outcome goes to the point, to point_registered
 * (REGISTER; a refusal ends the stream) or to the log. Ends the stream when too many writes wait. */
void point_write_begin(struct point_stream *stream, struct point_write *write);
/* The stream is writable: sends the outcomes of uses, and goes on with what waited for that. */
void point_writes_go_on(struct point_stream *stream);
/* Drops the waiting writes; those at the core are dropped when they come back. */
void point_writes_drop(struct point_stream *stream);

#endif
