/* Whether a session ended with its grant. An enforcement point has one lease of time for that (docs/design/leases.md,
 * P7); only longer sessions are reported. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_SESSION_END_H
#define LAPSE_CLIENT_AUDIT_REPORTS_SESSION_END_H

#include <jansson.h>
#include <stdint.h>

/* Notes the lease of a POINT_REGISTERED by the point's id; ignores other events. */
void session_end_note(json_t *leases, const json_t *event);
/* How long the session's point may take; the default lease if not recorded. */
int64_t session_end_allowed_ms(const json_t *leases, const json_t *session);
/* How much longer than its grant the session lasted; 0: it ended in time, or is open. */
int64_t session_end_late_ms(const json_t *leases, const json_t *session, int64_t grant_ended_ms);

#endif
