/* Tracks programs that hold connections and close them themselves, such as proxies written in any language.
 *
 *   the program                        the agent
 *   GET /v1/connections       ---->    returns a stream and an ID
 *   POST /v1/check            ---->    permitted: the connection becomes a guard session under the allowing grant
 *   warns its user            <----    the stream names the connections whose access expires soon: on_warn_session
 *                                      ... access is revoked or expires: on_terminate_session
 *   closes the connection     <----    the stream sends the reason and the names of the affected connections
 *   POST /v1/connections      ---->    the session is closed only after this confirmation
 *
 * A program is identified by its name, and each of its runs by an ID:
 *
 *   (unknown) --opens a stream--> CONNECTED --the stream breaks--> SILENT --resumes later with its ID--> CONNECTED
 *                                                                    '--opens a stream without an ID: all earlier
 *                                                                       connections count as closed
 *
 * A program whose earlier connections are not all closed starts a *draining* run instead, which asserts nothing.
 *
 * The connections of a silent (disconnected) program count as open. When they lose access, each becomes an exposure
 * until the program confirms that it is closed. Each program has a file, and a restarted agent's scan is complete when
 * all programs have reconnected. See docs/design/enforcement.md#programs-that-close-their-own-connections.
 *
 * Thread-safe. */
#ifndef LAPSE_CLIENT_AGENT_PROGRAMS_PROGRAMS_H
#define LAPSE_CLIENT_AGENT_PROGRAMS_PROGRAMS_H

#include "client/agent/map/map.h"

struct handover;
struct programs;

/* The transport for one program's events. */
struct program_stream {
    /* Called when events are pending again after programs_next has returned none. It runs under a lock, so it must only
     * signal the transport. */
    void (*wake)(void *arg);
    void *arg;
    bool is_draining; /* Connections of the program's earlier runs may still be open. */
    bool rests;       /* Private to programs.c. */
};

/* `directory` records the programs across restarts of the agent, and is created if necessary. A session is recorded
 * after `record_after_ms`, unless it is closed by then. Borrows `guard`. Fails with UNAVAILABLE. */
lapse_result programs_open(const char *directory, uint32_t record_after_ms, struct lapse_guard *guard,
                           struct programs **programs, struct lapse_error *error) LAPSE_MUST_USE;
/* Denies new connections and terminates all open ones, so that the agent can stop without an exposure. Blocks until the
 * connected programs have confirmed, for at most 3 s. The HTTP listener must still be running. Accepts NULL. */
void programs_drain(struct programs *programs);
/* Closes all streams and rejects new ones. Accepts NULL. */
void programs_stop(struct programs *programs);
/* Call it after the guard and the streams have been closed. Accepts NULL. */
void programs_free(struct programs *programs);
/* Starts the scan that the guard has requested. */
void programs_scan(struct programs *programs);
/* Sends keepalives and logs unresponsive programs. Call it twice a second. Accepts NULL. */
void programs_tick(struct programs *programs);

/* Attaches `stream` and borrows it until programs_detach. A NULL or empty `id` starts a new run, which asserts that all
 * connections of earlier runs are closed, unless the stream is draining. Errors:
 * - INVALID_ARGUMENT: the name is invalid.
 * - ABORTED: a program with this name is connected.
 * - NOT_FOUND: the ID is unknown. The program must close all its connections and start a new run.
 * - RESOURCE_EXHAUSTED: there are too many programs.
 * - UNAVAILABLE: the file cannot be written, or the agent is stopping. */
lapse_result programs_attach(struct programs *programs, const char *name, const char *id, struct program_stream *stream,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Sets `*event` to the next event, which the caller frees. If there is none, sets it to NULL. Returns
 * false if the stream must be closed. */
bool programs_next(struct programs *programs, struct program_stream *stream, char **event);
void programs_detach(struct programs *programs, struct program_stream *stream);

/* Blocks all other threads that use this module. Call it after guard_leave, when no transport is running. Only the next
 * two functions may follow. Accepts NULL. */
void programs_halt(struct programs *programs);
/* Returns the ID of the stream's program, or NULL if the stream cannot be continued. */
const char *programs_stream_id(struct programs *programs, const struct program_stream *stream);
/* Writes all programs and their connections to the table. Accepts NULL. */
void programs_save(const struct programs *programs, struct handover *handover);
/* Restores a predecessor's programs as disconnected. */
void programs_restore(struct programs *programs, const struct handover *handover);
/* Attaches a stream on which a predecessor has already sent `id`. With an unknown ID, programs_next returns false. */
void programs_continue(struct programs *programs, struct slice id, struct program_stream *stream);

/* Begins a session for the connection that `check` names. Call it before sending the permit. Returns false if the
 * request must be denied, with the reason in `decision` and `detail`. `programs` is NULL if this agent has none. */
bool programs_admit(struct programs *programs, const struct agent_check_request *check,
                    const struct lapse_guard_query *query, struct lapse_guard_decision *decision,
                    char detail[AGENT_DETAIL_SIZE]);
/* Records an admitted connection's session now, however short it will be. It is idempotent. Returns NOT_FOUND if the
 * program or the connection is unknown. */
lapse_result programs_record(struct programs *programs, const char *id, const char *connection,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Records the program's confirmation that a connection is closed. It is idempotent. Returns NOT_FOUND if `id` is
 * unknown. */
lapse_result programs_ended(struct programs *programs, const char *id, const char *connection,
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Records a draining program's confirmation that all connections of its earlier runs are closed, including those that
 * other agents admitted. It is idempotent. Returns NOT_FOUND if `id` is unknown. */
lapse_result programs_drained(struct programs *programs, const char *id, struct lapse_error *error) LAPSE_MUST_USE;

/* The guard's termination callback for sessions of this module. */
void programs_on_end_session(struct lapse_guard_session *session, const struct lapse_guard_termination *ending);
/* The guard's warning callback for sessions of this module. A disconnected program receives the warning when it
 * resumes. */
void programs_on_warn_session(struct lapse_guard_session *session, const struct lapse_guard_termination *ending);

struct programs_status {
    uint32_t connected, silent; /* The numbers of connected and of disconnected programs. */
    uint32_t unconfirmed;       /* Connections whose termination has been requested but not confirmed. */
};
void programs_get_status(struct programs *programs, struct programs_status *status); /* accepts NULL */

#endif
