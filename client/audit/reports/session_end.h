/* Determines whether a session outlived its grant. An enforcement point has the duration of one lease to terminate a
 * session (docs/design/leases.md, P7), so only sessions that last longer are reported. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_SESSION_END_H
#define LAPSE_CLIENT_AUDIT_REPORTS_SESSION_END_H

#include <jansson.h>
#include <stdint.h>

/* Stores the lease of a POINT_REGISTERED event under the point's ID. Ignores other events. */
void session_end_record_lease(json_t *leases, const json_t *event);
/* Returns how long the session's enforcement point may take to terminate the session: its lease, or the default lease
 * if none is recorded. */
int64_t session_end_allowed_ms(const json_t *leases, const json_t *session);
/* Returns how long the session outlived its grant, or 0 if it was terminated in time or is still open. */
int64_t session_end_late_ms(const json_t *leases, const json_t *session, int64_t grant_ended_ms);

#endif
