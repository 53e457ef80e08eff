/* The state of an enforcement point's stream on its edge. It is private to service_enforcement.c (lifecycle),
 * point_messages.c (the point's messages), point_writes.c (writes to the log) and point_heads.c (heads of the audit
 * log). */
#ifndef LAPSE_NODE_API_POINT_STREAM_H
#define LAPSE_NODE_API_POINT_STREAM_H

#include "net/http2/h2_budget.h"
#include "node/audit/audit.h"
#include "node/core/core_point.h"
#include "node/edge/subscription.h"
#include "proto/lapse/v1/enforcement.pb.h"

/* The kinds of a point's reports that are written to the log. */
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
    bool repeats;                          /* REGISTER: the instance is already registered. */
    bool is_urgent;                        /* EXPOSURES: the write overtakes all others. */
    struct buf command;                    /* The encoded command. */
    uint64_t held;                         /* Bytes charged to the principal. */
    struct random_id session;              /* SESSION */
    char request_id[LIMIT_REQUEST_ID + 1]; /* Id for the WriteResult, or empty if none is sent. */
    struct lapse_error outcome;            /* Set once the outcome is known. */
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
    struct slice locations;           /* From the registration. */
    int64_t last_message_ms;          /* When the last message arrived. */
    bool has_report;                  /* An ExposureReport awaits its result. */
    struct point_write *registration; /* NULL once the write has started. */
    struct core_point *core;          /* Set from the registration until the stream is closed. */
    bool admitted;                    /* The stream was admitted at `admitted_revision`. */
    bool served;                      /* Registered was sent. */
    uint64_t registered_revision, admitted_revision;

    uint64_t received, enforced; /* The watermarks last forwarded to the core. */
    bool marks_in_pongs;         /* The point has confirmed a revision in a ping. */
    uint64_t barrier;            /* The newest barrier seen in an event. */
    bool in_revocation;   /* That barrier may wait for this point, and all events since then have ended grants. */
    bool owes_mark;       /* Events that a barrier may wait for were skipped, so a mark must be sent. */
    bool left, left_open; /* The point has sent its goodbye; and it has left sessions open. */
    int64_t left_ms;      /* When the goodbye arrived. */
    bool gone;            /* The instance is deregistered. */

    /* While the stream is not writable, only the pong for the newest ping is kept. */
    bool owes_pong;
    uint64_t pong_sequence;
    struct renewal pong;

    struct audit_job check;      /* Its `claim` is the head that the point presented. */
    bool claims;                 /* The point presented a head. */
    struct audit_position known; /* The last position that the point has seen. Revision 0 means none. */
    bool known_by_hash;          /* The point also sent `known.head`. */
    /* The data with which the point verifies the cluster's history. Kept until Registered is sent. */
    struct buf history;
    bool checking;               /* `check` is at the audit. */
    bool check_holds;            /* Nothing is served until the audit responds. */
    int64_t check_ms;            /* When `check` was submitted. */
    uint64_t membership_version; /* Of the membership that was sent last. */
    uint64_t head_revision;      /* Revision of the last head sent, or 0. */
    int64_t head_ms;             /* When that head was sent. */

    bool has_batch; /* A batch of uses awaits its result. */
    struct h2_budget pings, messages, refusals, urgent_reports;
    struct point_write_list submitted;   /* Writes at the core. Together with `results`, at most LIMIT_POINT_WRITES. */
    struct point_write_list waiting; /* Writes that are not submitted yet. */
    struct point_write_list results; /* Results that wait for the stream to become writable. */
    struct fair_entry in_line; /* Entry in the edge's queue of streams whose next write waits for a slot at the core. */
};

/* service_enforcement.c */
/* Logs why the point's stream was closed or its report was refused, at most once a second. */
void point_log_warning(const struct point_stream *stream, const char *what, const char *message);
/* Handle a registration that was committed at `revision`, and one that was refused. */
void point_registered(struct point_stream *stream, uint64_t revision);
void point_not_registered(struct point_stream *stream, const struct lapse_error *error);

/* Sends the pong for a ping as soon as the stream is writable. */
void point_answer_ping(void *stream, uint64_t sequence, struct renewal renewal);

/* Sends Registered and then the events, if all preconditions are met. */
void point_serve_when_ready(struct point_stream *stream);

/* point_heads.c */
/* Parses the head in a registration. Fails with INVALID_ARGUMENT. */
lapse_result point_parse_head(struct point_stream *stream, const lapse_v1_SignedHead *head,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Parses the last position that the point has seen. Fails with INVALID_ARGUMENT. */
lapse_result point_parse_known(struct point_stream *stream, const lapse_v1_Registration *registration,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Checks that the cluster's history, as confirmed by a quorum, continues from that position. Otherwise closes the
 * stream and returns false. */
bool point_verify_history(struct point_stream *stream);
/* Has the audit verify the head and the position, once the registration is committed. The result may close the
 * stream. */
void point_check_head(struct point_stream *stream);
void point_check_tick(struct point_stream *stream, int64_t now_ms);
/* Sends the newest head, if it is new and one is due. */
void point_send_head(struct point_stream *stream, int64_t now_ms);

/* point_messages.c: handles a message that follows the point's registration. Closes the stream if the message is not
 * allowed. */
void point_handle(struct point_stream *stream, struct slice message);
/* Parses the first message into the opening call and `write`. Fails with INVALID_ARGUMENT or OUT_OF_RANGE. */
lapse_result point_parse_registration(struct point_stream *stream, struct slice message, struct point_write *write,
                                      struct lapse_error *error) LAPSE_MUST_USE;
bool point_notify_core(struct point_stream *stream, const struct core_point_notice *notice);

/* point_writes.c */
struct point_write *point_write_new(struct point_stream *stream, enum point_write_kind kind);
void point_write_free(struct point_write *write);
/* Takes ownership of `write` and queues it for the core. The outcome is sent to the point or logged. That of REGISTER
 * goes to point_registered, and a refusal closes the stream. Also closes the stream if too many writes are queued. */
void point_write_begin(struct point_stream *stream, struct point_write *write);
/* Sends the pending results and resumes the writes that waited for them. Call it when the stream becomes writable. */
void point_writes_resume(struct point_stream *stream);
/* Drops the queued writes. Those at the core are dropped when they complete. */
void point_writes_drop(struct point_stream *stream);

#endif
