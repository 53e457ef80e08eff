/* What the parts of a session share. Nobody else includes this.
 *
 *   session.c           its life, the client's connection, news from other threads
 *   session_startup.c   what a client says before it is let in
 *   session_login.c     may they? and the login at the server
 *   session_relay.c     what both say is passed on
 *   session_end.c       its end, and the proof that nothing is left at the server */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_SESSION_INTERNAL_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_SESSION_INTERNAL_H

#include "base/sha256.h"
#include "client/limits.h"
#include "client/enforce/db/postgres/pg_trace.h"
#include "client/enforce/db/proxy/server.h"
#include "client/enforce/db/proxy/session.h"
#include "proto/grant/grant.h"

/* What a client may ask to be set. */
#define SESSION_WISHES_MAX 1024u
/* A message that is held back until it is complete, so that the last words stand between two. */
#define SESSION_HOLD_MAX (32u * 1024)

/* What other threads have told, under the host's lock. */
struct session_news {
    bool logged_in, must_end, warned;
    char grant[GRANT_ID_TEXT_SIZE]; /* it goes on under this one; "": no change */
    char why[128], warning[200];
    uint64_t revision; /* of its grant's end */
};

/* session.h draws them. */
enum session_state {
    SESSION_OPENING,
    SESSION_STARTUP,
    SESSION_PASSWORD,
    SESSION_LOGIN,
    SESSION_OPEN,
    SESSION_ENDING,
    SESSION_OVER
};

struct session {
    struct session_host *host;
    struct proxy_settings *settings;
    const struct proxy_database *database;
    const struct database_role *role;
    struct upstream *upstream;
    enum session_state state;
    TAILQ_ENTRY(session) entry;

    /* The client. */
    struct stream *client; /* NULL: it has left */
    struct stream_peer peer;
    char address[64];                   /* without the port */
    struct buf input;                   /* what came before OPEN */
    char wishes[SESSION_WISHES_MAX];    /* settings, as server_login has them */
    size_t n_wishes;                    /* bytes of them */
    char application[31];               /* what it calls itself; "": nothing */
    char user[LIMIT_DATABASE_NAME + 1]; /* as it said: an action, or anything */
    uint8_t token_sha256[SHA256_BYTES];
    bool has_token, asked_minor;
    uint16_t minor;

    /* Its access. */
    struct lapse_guard_session *access; /* NULL: none yet, or over */
    char subject[LIMIT_PRINCIPAL + 1];
    char requester[LIMIT_PRINCIPAL + 1]; /* who may have come with its token instead; "": nobody */
    char grant[GRANT_ID_TEXT_SIZE];
    char id[17];
    char why[128];     /* it ends, for the person */
    uint64_t revision; /* at which its grant ended; 0: it hasn't, or at its deadline */

    /* Getting access and logging in: a worker's while `working`. */
    struct worker_job job;
    bool working;
    int64_t login_us; /* when the login was submitted */
    struct lapse_guard_decision decision;
    int64_t deciding_us; /* so long has it taken */
    PGconn *connection;
    bool takes_passwords; /* its role does, at the server */
    struct lapse_error fault;
    bool failed; /* with that */

    /* The server. */
    struct stream *server; /* NULL: not yet, or gone */
    int backend;
    uint32_t secret;
    struct pg_frames from_client, from_server;
    struct buf held;                     /* the beginning of a message */
    bool halfway;                        /* a longer one is being passed on */
    bool watched;                        /* the watchdog knows it, and will say so when it is gone */
    char lost[LAPSE_ERROR_MESSAGE_SIZE]; /* why it may go on at the server; "": it doesn't */
    int64_t report_lost_ms;              /* when `lost` is reported to the guard; 0: its access has not ended */
    bool is_lost_reported;
    int64_t watchdog_deadline_ms; /* the last ORDER_DEADLINE; 0 if none was sent */
    struct pg_trace *trace;
    int64_t heard_us; /* what is being traced */
    struct statement_lines *lines;
    int64_t end_at_ms; /* ENDING: when the watchdog is told (again) */

    struct session_news news;
    bool noted; /* it is in the host's list of those with news */
    TAILQ_ENTRY(session) note;
};

/* session.c */
/* Frees it when nobody has it any more: the last thing that a callback does. */
void session_settle(struct session *session);
/* To the client, between two messages. Who doesn't read isn't told. `stream` may be NULL. */
void session_send(struct stream *stream, const struct buf *bytes);
void session_say(struct session *session, const struct pg_complaint *complaint);
/* The last words to a client that has nothing open at the server. */
void session_refuse(struct session *session, const char *sqlstate, const char *message, const char *hint);
/* The guard's session is over; both texts may be NULL. */
void session_leave_access(struct session *session, const char *record, const char *failure);
/* `news` was changed, under the host's lock: lets the lock go, and wakes the loop, which reads them. */
void session_news_end(struct session *session);

/* session_startup.c: what the client says in STARTUP and PASSWORD. */
void session_hear_early(struct session *session, struct slice bytes);

/* session_login.c: it is known who they are and what they want. */
void session_decide(struct session *session);
/* The worker is done. */
void session_on_logged_in(struct session *session);

/* session_relay.c */
/* The watchdog has seen the session at the server: from here on both sides are heard. */
void session_serve(struct session *session);
void session_hear(struct session *session, struct slice bytes);
void session_on_client_drained(struct stream *client);

/* session_end.c */
/* Access has ended, at any moment of the session's life. */
void session_end_for(struct session *session, const char *why);
/* Nobody is served any more, and the server's process has to end: by itself, or by session_end_backend. */
void session_finish(struct session *session);
void session_end_backend(struct session *session);
/* Closes the statement log, and releases the guard session. `failure` abandons it; NULL: the termination is verified. */
void session_end_access(struct session *session, const char *failure);
void session_on_server_closed(struct stream *server, const struct lapse_error *why);
/* Reports a lost session to the guard, updates the watchdog's deadline, and refuses a login whose watchdog is stuck. Call it
 * periodically. */
void session_check_watched(struct session *session);

#endif
