/* Declarations shared by the files that implement a session. No other file includes this header.
 *
 *   session.c           the life cycle, the client's connection, notifications from other threads
 *   session_startup.c   the client's messages before admission
 *   session_login.c     the access check and the login on the server
 *   session_relay.c     relaying in both directions
 *   session_schedule.c  time slices and flow control
 *   session_admit.c     refusing statements that the statement log cannot store
 *   session_end.c       termination, and verification that nothing remains on the server
 */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_SESSION_INTERNAL_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_SESSION_INTERNAL_H

#include "base/sha256.h"
#include "client/limits.h"
#include "client/integrations/proxy/session.h"
#include "client/integrations/proxy/shared_role.h"
#include "proto/grant/grant.h"

/* Maximum total size of the settings that a client may request at startup. */
#define SESSION_STARTUP_SETTINGS_MAX 1024u
/* Maximum size of the client's data before OPEN: a startup packet and one more read, which is a TLS record. */
#define SESSION_INPUT_MAX (PG_OPENING_MAX + 16u * 1024)
/* Maximum size of a server message that is buffered until it is complete, so that the final error can be sent at a
 * message boundary. */
#define SESSION_HOLD_MAX (32u * 1024)

/* Notifications from other threads, protected by the lock of struct session_host. */
struct session_notifications {
    bool logged_in, must_end;
    char grant[GRANT_ID_TEXT_SIZE]; /* The grant under which the session now continues, or "" if unchanged. */
    char reason[128], warning[200];
    uint64_t revision; /* The revision at which the session's grant reached a final state. */
};

/* See the diagram in session.h. */
enum session_state {
    SESSION_OPENING,
    SESSION_STARTUP,
    SESSION_PASSWORD,
    SESSION_LOGIN,
    SESSION_OPEN,
    SESSION_ENDING,
    SESSION_LOGGING,
    SESSION_FINISHED
};

/* One direction of the relay. */
struct session_input {
    struct buf unprocessed; /* The rest of the last read. */
    bool is_paused;         /* The connection is not being read. */
};

struct proxy_session {
    struct session_host *host;
    struct proxy_settings *settings;
    const struct proxy_database *database;
    const struct database_role *role;
    struct proxy_upstream *upstream;
    enum session_state state;
    TAILQ_ENTRY(proxy_session) entry;

    /* The client. */
    struct stream *client; /* NULL after the client has disconnected. */
    struct stream_peer peer;
    uint32_t identity_number; /* The host's identity_number when the certificate was last verified. */
    char address[64];         /* The client's address, without the port. */
    struct buf input;         /* Data received before OPEN. */
    char startup_settings[SESSION_STARTUP_SETTINGS_MAX]; /* Requested settings, in the format of struct server_login. */
    size_t n_startup_settings;                           /* Bytes used in `startup_settings`. */
    char application[31];                                /* The client's application_name, or "". */
    char user[LIMIT_DATABASE_NAME + 1];                  /* The client's user parameter, which may name an action. */
    uint8_t token_sha256[SHA256_BYTES];
    bool has_token;
    bool has_requested_gss;

    /* The session's access. */
    struct lapse_guard_session *access; /* The guard session; NULL before it begins and after it is closed. */
    char subject[LIMIT_PRINCIPAL + 1];
    char requester[LIMIT_PRINCIPAL + 1]; /* Another principal that may be using the grant's token, or "". */
    char grant[GRANT_ID_TEXT_SIZE];
    char id[17];
    char end_reason[128]; /* The reason for the termination, for the user. */
    /* The revision at which the session's grant reached a final state; 0 if the grant is active or reached its
     * deadline. */
    uint64_t revision;

    /* The access check and the login. A worker owns these members while `working` is set. */
    struct worker_job job;
    bool working;
    int64_t login_us;          /* when the login was submitted */
    _Atomic(int64_t) abort_ms; /* See struct server_login. The loop sets it. */
    struct lapse_guard_decision decision;
    int64_t deciding_us; /* Time spent on the decision. */
    PGconn *connection;
    struct shared_role_session on_server;
    struct lapse_error fault;
    bool failed; /* `fault` is set. */

    /* The server. */
    struct stream *server; /* NULL before the login and after the close. */
    int backend;
    uint32_t secret;
    struct pg_frames from_client, from_server;
    struct buf held;    /* The start of an incomplete server message. */
    int server_fd;      /* The TCP socket that `server` owns, or -1 for a server on this machine. */
    bool is_cancelling; /* The watchdog has not yet confirmed a cancel request. */
    bool halfway;       /* A message too long to buffer has been partly forwarded. */
    bool watched;       /* The watchdog tracks the session, and will report when its backend is gone. */
    char lost[LAPSE_ERROR_MESSAGE_SIZE]; /* Why the session may still be running on the server, or "". */
    int64_t report_lost_ms; /* When `lost` will be reported to the guard; 0 while the session has access. */
    bool is_lost_reported;
    bool is_abandoned;            /* The watchdog has stopped trying to verify the termination. */
    int64_t watchdog_deadline_ms; /* the last WATCHDOG_SET_DEADLINE; 0 if none was sent */
    struct pg_trace *trace;
    struct statement_lines *lines;
    struct statement_refusal refusal; /* The reason for the last refusal. */
    bool is_dropping;                 /* The client's current message is not forwarded. */
    bool skips_to_sync;               /* A message of the extended protocol was refused, and no Sync has followed. */
    bool has_substitutes;             /* The server may not have responded to all substitutes for refused messages. */
    uint32_t n_substitutes;           /* Number of substitutes since the last admitted statement. */
    bool has_savepoint;               /* The open transaction may have a savepoint. */
    bool replaces_error;              /* The server's last message is the error of a substitute. */
    int64_t end_at_ms;                /* ENDING: when the next WATCHDOG_TERMINATE is sent. */
    int64_t close_at_ms;              /* When the proxy closes `server`; 0 before the first WATCHDOG_TERMINATE. */

    /* Prepared transactions. */
    bool may_prepare;        /* WATCHDOG_MAY_PREPARE is in effect. */
    bool has_prepared;       /* The server has confirmed a PREPARE TRANSACTION. */
    bool has_parsed_prepare; /* A Parse contained these words, so any Execute may run that command. */
    bool awaits_sync;        /* No message that causes a ReadyForQuery has followed the last Execute. */
    int64_t n_ready_due;     /* Without `trace`: an upper bound for the outstanding ReadyForQuery messages. */

    /* Scheduling, from OPEN on. */
    struct session_input requests, responses; /* The input from the client and from the server. */
    struct fair_entry runnable, throttled;
    uint32_t queue_owner; /* The user's number in fair queues, which the login already sets. */
    int64_t slice_began_us;
    bool is_client_behind; /* The client's send queue is full, and has not drained yet. */

    struct session_notifications notifications;
    bool noted; /* The session is in session_host's list of sessions with notifications. */
    TAILQ_ENTRY(proxy_session) note;
};

/* session.c */
/* Frees the session if it has no references left. Call it last in a callback. */
void session_free_if_unused(struct proxy_session *session);
/* Both functions send data to the client, at a message boundary. A client that does not read misses the data. `stream`
 * may be NULL. */
void session_send(struct stream *stream, const struct buf *bytes);
void session_send_report(struct proxy_session *session, const struct pg_error_report *report);
/* Sends a fatal error and closes a client that has nothing open on the server. */
void session_refuse(struct proxy_session *session, const char *sqlstate, const char *message, const char *hint);
/* Closes the guard session. `record` and `failure` may be NULL. */
void session_release_access(struct proxy_session *session, const char *record, const char *failure);
/* Call it with the host's lock held, after changing `notifications`. Releases the lock and wakes the loop. */
void session_notify_and_unlock(struct proxy_session *session);

/* session_startup.c: processes the client's data in STARTUP and PASSWORD, and stores it in LOGIN. */
void session_receive_startup(struct proxy_session *session, struct slice bytes);

/* session_login.c: decides access once the client's identity and target are known. */
void session_decide(struct proxy_session *session);
/* Removes the login of a disconnected client from the queue, or aborts it. A reset that it has started continues. Call
 * it only while `working` is set. */
void session_cancel_login(struct proxy_session *session);
/* Continues after the login worker has finished. */
void session_on_logged_in(struct proxy_session *session);

/* session_relay.c */
/* Starts relaying, after the watchdog has found the session on the server. */
void session_serve(struct proxy_session *session);
/* Both functions relay messages until the time slice is used up, and return the number of bytes consumed. */
size_t session_relay_requests(struct proxy_session *session, struct slice bytes);
size_t session_relay_responses(struct proxy_session *session, struct slice bytes);
/* The pg_frame_cb for each message that is forwarded to the server. `arg` is the session. */
void session_on_client_message(void *arg, char type, struct slice front, uint32_t len);
/* Sends `bytes` to `to`, which may be NULL, and stops relaying if that fails. */
void session_forward(struct proxy_session *session, struct stream *to, struct slice bytes);
void session_on_client_drained(struct stream *client);
/* Cancels the statement that an OPEN session is running. The client's input is not read until the watchdog's report
 * calls session_on_cancelled, because the signal would otherwise cancel a statement that the client sends later. */
void session_cancel_statement(struct proxy_session *session);
void session_on_cancelled(struct proxy_session *session);

/* session_schedule.c */
void session_scheduler_init(struct session_scheduler *scheduler, uv_loop_t *loop);
/* Resumes the throttled sessions whose users have credit again. Call it periodically. */
void session_scheduler_tick(struct session_scheduler *scheduler);
void session_scheduler_close(struct session_scheduler *scheduler);
/* Relays `bytes` now, or a copy of them later. `input` is the session's `requests` or `responses`. */
void session_receive(struct proxy_session *session, struct session_input *input, struct slice bytes);
/* Pauses or resumes both connections, and queues the session if it has work. Call it after a change of the session's
 * state or send queues. */
void session_schedule(struct proxy_session *session);
/* Suspends the client's input for as long as statement_lines_must_wait returns true. */
void session_throttle(struct proxy_session *session);
/* Returns false if the current time slice is used up. */
bool session_has_time(const struct proxy_session *session);

/* session_admit.c: only for a session with a statement log. */
/* Traces and forwards the client's admitted messages, and refuses the others. Returns the number of bytes consumed. */
size_t session_admit(struct proxy_session *session, struct slice bytes);
/* Returns true if the server's message must be replaced with session_send_refusal. Call it before the message is
 * traced. */
bool session_is_substitute_error(struct proxy_session *session, char type, struct slice front);
/* Sends the error for a refused message. Terminates the session if its transaction may have a savepoint. */
void session_send_refusal(struct proxy_session *session);

/* session_end.c */
/* Terminates the session for the reason `reason`. It may be called in any state. */
void session_end_for(struct proxy_session *session, const char *reason);
/* Sends `end_reason` to the client as a fatal error. */
void session_send_termination_error(struct proxy_session *session);
/* session_finish stops relaying, and does nothing unless the session is OPEN. The backend must then exit by itself, or
 * be terminated by session_end_backend. */
void session_finish(struct proxy_session *session);
void session_end_backend(struct proxy_session *session);
/* Closes the statement log and releases the guard session, as a failure if the session is abandoned. */
void session_end_access(struct proxy_session *session);
void session_on_server_closed(struct stream *server, const struct lapse_error *cause);
/* Reports an unverified termination to the guard, updates the watchdog's deadline, and refuses a login whose watchdog
 * is stuck. Call it periodically. */
void session_check_watched(struct proxy_session *session);

#endif
