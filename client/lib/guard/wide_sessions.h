/* Wide sessions: one session represents any number of accesses under one grant, whatever their resources. */
#ifndef LAPSE_CLIENT_LIB_GUARD_WIDE_SESSIONS_H
#define LAPSE_CLIENT_LIB_GUARD_WIDE_SESSIONS_H

#include "client/lib/include/lapse_guard.h"

/* Like lapse_guard_session_begin, but the session's resource is that of its grant, which may be a subtree. A new lock
 * on any resource in the subtree terminates the session. An existing lock does not, so the caller must check each
 * access by beginning a session for it. The session moves only to an extension of its grant. `options->adopts` must be
 * false. An ended `options->grant` is replaced as in guard_session_begin_deferred. */
lapse_result guard_session_begin_wide(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                      struct lapse_guard_decision *decision, struct lapse_guard_session **session,
                                      struct lapse_error *error) LAPSE_MUST_USE;

#endif
