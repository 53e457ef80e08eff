/* What the people in a session read on their terminals: that it will end, and why it did.
 *
 * A terminal is found by its number, which the kernel says of each process, and written to only if one of the session's
 * processes has just that terminal open: in a container the same number is somebody else's. Nothing waits for it: who
 * has stopped their terminal reads less. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_SESSIONS_SESSION_TERMINAL_H
#define LAPSE_CLIENT_ENFORCE_AGENT_SESSIONS_SESSION_TERMINAL_H

#include "client/enforce/agent/http/decide.h"
#include "client/enforce/agent/sessions/local_processes.h"

/* The line for a session that ends, or will (`left_ms` above 0). To be freed. */
char *session_notice(const struct agent_question *question, const struct lapse_guard_termination *ending);
/* To the terminals of all processes that are marked in `table`: where one lies within another (sudo, tmux), to the outer
 * one. */
void session_tell(const struct process_table *table, const char *notice);

#endif
