/* Shared records: the cluster lists all sessions with the same grant and description as one session, for as long as
 * one of them is open. See docs/design/enforcement.md#connections-in-the-audit-log. */
#ifndef LAPSE_CLIENT_LIB_GUARD_SHARED_RECORDS_H
#define LAPSE_CLIENT_LIB_GUARD_SHARED_RECORDS_H

#include "client/lib/include/lapse_guard.h"

/* Adds an unrecorded session to the record for its grant and description. A new record has the session's start time.
 * The termination of a record terminates all unrecorded sessions with that grant and description, and the record ends
 * when they are closed. Otherwise each session moves and loses access by itself, and the record follows its sessions.
 *
 * If the subject has used up its share, or if the description is empty, the guard only counts the session
 * (lapse.v1.Ping.unlisted_sessions). A further call tries again, and does nothing for a session that has a record.
 *
 * guard_session_save describes one session of each record as recorded. Call this function for each such session after
 * guard_session_restore, before the other sessions, so that its record continues.
 *
 * Any thread may call this function. It never waits for a callback. */
void guard_session_list(struct lapse_guard_session *session);

#endif
