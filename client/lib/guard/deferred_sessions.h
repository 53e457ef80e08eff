/* Deferred sessions: the guard tracks and terminates them like all sessions, but reports them to the cluster only if
 * they outlive a delay or are terminated. See docs/design/enforcement.md#short-requests. */
#ifndef LAPSE_CLIENT_LIB_GUARD_DEFERRED_SESSIONS_H
#define LAPSE_CLIENT_LIB_GUARD_DEFERRED_SESSIONS_H

#include "client/lib/include/lapse_guard.h"

/* Like lapse_guard_session_begin, but records the session only if it is still open after `delay_ms`, if its termination
 * starts, or if it is closed with a failure. The record has the session's real start time. A delay of 0 records it
 * at once. All other delays that are used with one guard should be equal, because sessions become due in order.
 *
 * If `options->grant` has ended since the caller's check, a session that is not pinned starts under any grant that
 * allows the query without a use. `decision` names that grant. */
lapse_result guard_session_begin_deferred(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                          uint32_t delay_ms, struct lapse_guard_decision *decision,
                                          struct lapse_guard_session **session,
                                          struct lapse_error *error) LAPSE_MUST_USE;
/* Records a deferred session now. Does nothing for other sessions. It never waits for a callback, so the caller may
 * hold a lock that the callbacks take. */
void guard_session_record(struct lapse_guard_session *session);
/* The failure that the guard reports for the outcome LAPSE_TOOL_CALL_CANCEL_REQUESTED. */
#define GUARD_CANCEL_REQUESTED "cancellation was requested, but the server did not confirm it"
/* Reports the end of a session like lapse_guard_session_close, but keeps the session and its companion open as
 * unrecorded sessions. Use it if work that the session has started can outlive it. A failure in `result` is only
 * recorded, and opens no exposure. */
void guard_session_finish_record(struct lapse_guard_session *session, const struct lapse_guard_session_result *result);

#endif
