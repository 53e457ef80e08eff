/* Writes notices to a session's terminals: a warning before its termination, and the reason when it happens.
 *
 * A terminal is found by the device number that the kernel reports for each process. It is written to only if one of
 * the session's processes has exactly that terminal open, because the same number means another terminal in a
 * container. Writes never block, so a user with a stopped terminal may miss notices. */
#ifndef LAPSE_CLIENT_AGENT_SESSIONS_SESSION_TERMINAL_H
#define LAPSE_CLIENT_AGENT_SESSIONS_SESSION_TERMINAL_H

#include "client/agent/http/decide.h"
#include "client/agent/sessions/local_processes.h"

/* Returns the notice for a termination, or a warning if `left_ms` is positive. The caller frees it. */
char *session_notice(const struct agent_check_request *check, const struct lapse_guard_termination *ending);
/* Writes `notice` to the terminals of all processes that are marked in `table`. For nested terminals (sudo, tmux), it
 * writes to the outer one. */
void session_notify_terminals(const struct process_table *table, const char *notice);

#endif
