/* The agent's local socket, for what lets people into this machine: pam_lapse(8).
 *
 * A SOCK_SEQPACKET socket (Unix); local_message.h says what is spoken. Only processes of the configured users may ask:
 * the kernel says who connects, and of which process a session is. One thread serves the socket and the sessions
 * (local_sessions.h); checks that have to wait do so on the pool. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_SESSIONS_LOCAL_H
#define LAPSE_CLIENT_ENFORCE_AGENT_SESSIONS_LOCAL_H

#include "client/enforce/agent/http/decide.h"
#include "client/enforce/agent/config/config.h"
#include "base/worker_pool.h"

/* The guard waits so long for a session that must end, in a lease of 3 s and more; in a shorter one five sixths. What
 * could not be ended is told before, with the reason (after 1,700 ms or 11/20). */
#define LOCAL_SESSION_END_MS 2500u

struct agent_local;

struct agent_local_options {
    const struct agent_config *config; /* [local] */
    struct agent_decider *decider;
    struct worker_pool *pool;
};

/* Borrows everything in `options`. UNAVAILABLE (the socket), FAILED_PRECONDITION (the directory of sessions). */
lapse_result agent_local_start(const struct agent_local_options *options, struct agent_local **local,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Starts the scan that the guard has requested. Any thread. */
void agent_local_scan(struct agent_local *local);
/* Ends all connections and the thread; sessions go on, and the next agent adopts them. The pool must have ended.
 * Accepts NULL. */
void agent_local_stop(struct agent_local *local);
/* After the guard's end. Accepts NULL. */
void agent_local_free(struct agent_local *local);

/* The guard's callbacks; all its sessions come from here. */
void agent_local_on_end_session(void *arg, struct lapse_guard_session *session,
                                const struct lapse_guard_termination *ending);
void agent_local_on_move_session(void *arg, struct lapse_guard_session *session, const char *grant);
void agent_local_on_warn_session(void *arg, struct lapse_guard_session *session,
                                 const struct lapse_guard_termination *ending);

#endif
