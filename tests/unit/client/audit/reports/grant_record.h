/* Builds a grant's audit record by hand, for contents that a real store would never write. */
#ifndef LAPSE_TESTS_UNIT_CLIENT_AUDIT_REPORTS_GRANT_RECORD_H
#define LAPSE_TESTS_UNIT_CLIENT_AUDIT_REPORTS_GRANT_RECORD_H

#include <jansson.h>

#include "tests/unit/client/audit/export_fixture.h"

/* Returns an event for grant "g1" of user:dev1 on db/prod. With a non-empty `reason`, the grant was ended by
 * user:ops. */
static inline json_t *grant_event(const char *type, const char *reason)
{
    const char *state = *reason == '\0' ? "ACTIVE" : type + strlen("EVENT_");
    return json_pack("{s:s, s:I, s:{s:s, s:s, s:I, s:s, s:s, s:s, s:s, s:s, s:I, s:I, s:I, s:I}}", "type", type,
                     "time_ms", T0, "grant", "id", "g1", "state", state, "requested_revision", (json_int_t)1, "subject",
                     "user:dev1", "resource", "db/prod", "justification", "x", "ended_by",
                     *reason == '\0' ? "" : "user:ops", "reason", reason, "requested_ms", T0, "approved_ms", T0,
                     "activated_ms", T0, "ended_ms", *reason == '\0' ? 0 : T0 + 5);
}

#endif
