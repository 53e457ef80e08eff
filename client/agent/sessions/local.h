/* The agent's local socket, which serves pam_lapse(8) for logins to this machine.
 *
 * It is a Unix SOCK_SEQPACKET socket, and local_message.h describes the protocol. Only processes of the configured
 * users may connect. The kernel reports the peer's user, and the process that a session belongs to. One thread serves
 * the socket and the sessions (local_sessions.h). Checks that have to wait run on the pool. */
#ifndef LAPSE_CLIENT_AGENT_SESSIONS_LOCAL_H
#define LAPSE_CLIENT_AGENT_SESSIONS_LOCAL_H

#include "client/agent/config/config.h"

/* Time that the guard waits for a session's termination if the lease is at least 3 s. With a shorter lease, it waits
 * for five sixths of the lease. The agent reports a failed termination earlier, with its reason: after 1,700 ms or
 * 11/20 of the lease. */
#define LOCAL_SESSION_END_MS 2500u

struct agent_local;
struct handover;

struct agent_local_options {
    const struct agent_config *config; /* [local] */
    struct lapse_guard *guard;
    struct agent_decider *decider;
    struct worker_pool *pool;
    /* A predecessor's table, or NULL. It is used only during the start. Requests then wait until agent_local_resume. */
    struct handover *inherited;
};

/* Starts listening, and borrows everything in `options`. Returns UNAVAILABLE if the socket cannot be opened, and
 * FAILED_PRECONDITION if the session directory is unusable. */
lapse_result agent_local_start(const struct agent_local_options *options, struct agent_local **local,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Starts the scan that the guard has requested. Any thread. */
void agent_local_scan(struct agent_local *local);
/* Closes all connections and stops the thread. Sessions continue, and the next agent adopts them. Stop the pool first.
 * Accepts NULL. */
void agent_local_stop(struct agent_local *local);
/* Call it after the guard has been closed. Accepts NULL. */
void agent_local_free(struct agent_local *local);

/* These functions are the steps of a handover, like those in http.h, and accept NULL. agent_local_halt completes the
 * terminations that have started, for at most 1,700 ms. */
void agent_local_pause(struct agent_local *local);
bool agent_local_is_idle(const struct agent_local *local);
void agent_local_halt(struct agent_local *local);
void agent_local_save(const struct agent_local *local, struct handover *handover);
void agent_local_resume(struct agent_local *local);

/* The guard's callbacks. All of the guard's sessions must come from this module. */
void agent_local_on_end_session(void *arg, struct lapse_guard_session *session,
                                const struct lapse_guard_termination *ending);
void agent_local_on_move_session(void *arg, struct lapse_guard_session *session, const char *grant);
void agent_local_on_warn_session(void *arg, struct lapse_guard_session *session,
                                 const struct lapse_guard_termination *ending);

#endif
