/* Programs that hold connections and end them themselves: proxies in any language.
 *
 *   the program                        the agent
 *   GET /v1/connections       ---->    a stream, and an id
 *   POST /v1/check            ---->    permitted: the connection is a session of the guard, under the grant that allows it
 *                                      ... access ends: on_terminate_session
 *   closes the connection     <----    the stream names it, with the reason
 *   POST /v1/connections      ---->    the session is over. Nothing else is taken for that
 *
 * A program is known by its name, and each run of it by an id:
 *
 *   (unknown) --opens a stream--> CONNECTED --the stream breaks--> SILENT --brings its id, within any time--> CONNECTED
 *                                                                    '--opens one without an id: nothing of before goes on
 *
 * The connections of a silent program count as open. When their access ends, each becomes an exposure until the program
 * confirms that it is closed. Each program has a file, and a restarted agent's scan is complete when all have returned.
 * Why: docs/design/enforcement.md#programs-that-close-their-own-connections.
 *
 * Any thread. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_PROGRAMS_PROGRAMS_H
#define LAPSE_CLIENT_ENFORCE_AGENT_PROGRAMS_PROGRAMS_H

#include "client/enforce/agent/map/map.h"

struct programs;

/* What carries the events of one program. `rest` and `wake` run under a lock: they only pass the word on. */
struct program_stream {
    void (*rest)(void *arg); /* there is nothing to tell */
    void (*wake)(void *arg); /* there is again; only after `rest` */
    void *arg;
    bool rests; /* not the owner's */
};

/* `directory` remembers programs over restarts of the agent; made when it isn't there. Borrows the guard.
 * UNAVAILABLE. */
lapse_result programs_open(const char *directory, struct lapse_guard *guard, struct programs **programs,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* All streams are over, and no new ones begin. Accepts NULL. */
void programs_stop(struct programs *programs);
/* After the guard's end and that of the streams. Accepts NULL. */
void programs_free(struct programs *programs);
/* Starts the scan that the guard has requested. */
void programs_scan(struct programs *programs);
/* Twice a second: streams show that they live, and the log names programs that don't. Accepts NULL. */
void programs_tick(struct programs *programs);

/* Borrows `stream` until programs_leave. `id` NULL or empty: a new run, which says that nothing of an earlier one goes on.
 * INVALID_ARGUMENT (the name), ABORTED (the name's program is connected), NOT_FOUND (the id: the program has to end all that
 * it holds, and begin anew), RESOURCE_EXHAUSTED, UNAVAILABLE (the file). */
lapse_result programs_enter(struct programs *programs, const char *name, const char *id, struct program_stream *stream,
                            struct lapse_error *error) LAPSE_MUST_USE;
/* The next event, to be freed; NULL: none, and the stream rests. False: the stream is over. */
bool programs_next(struct programs *programs, struct program_stream *stream, char **event);
void programs_leave(struct programs *programs, struct program_stream *stream);

/* Before a permit leaves: the connection that `question` names begins. False: it must not, and `decision` and `detail` say
 * why. `programs` NULL: this agent has none. */
bool programs_let_in(struct programs *programs, const struct agent_question *question,
                     const struct lapse_guard_query *query, struct lapse_guard_decision *decision,
                     char detail[AGENT_DETAIL_SIZE]);
/* The program says that it is over. Once more is no error. NOT_FOUND: the id. */
lapse_result programs_ended(struct programs *programs, const char *id, const char *connection,
                            struct lapse_error *error) LAPSE_MUST_USE;

/* The guard's callback, for sessions that were begun here. */
void programs_on_end_session(struct lapse_guard_session *session, const struct lapse_guard_termination *ending);

struct programs_status {
    uint32_t connected, silent; /* programs */
    uint32_t unconfirmed;       /* connections that must end, and have not been confirmed */
};
void programs_get_status(struct programs *programs, struct programs_status *status); /* accepts NULL */

#endif
