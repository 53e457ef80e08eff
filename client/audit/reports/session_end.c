#include "client/audit/reports/session_end.h"

#include <string.h>

#include "base/limits.h"
#include "client/audit/auditor/audit_event.h"

void session_end_record_lease(json_t *leases, const json_t *event)
{
    if (audit_equals(event, "type", "EVENT_POINT_REGISTERED"))
        json_object_set_new(leases, audit_text(event, "point.id"),
                            json_integer((json_int_t)audit_number(event, "point.lease_ms")));
}

int64_t session_end_allowed_ms(const json_t *leases, const json_t *session)
{
    const json_t *lease = json_object_get(leases, audit_text(session, "point"));
    return lease == NULL ? LIMIT_LEASE_MS_DEFAULT : json_integer_value(lease);
}

int64_t session_end_late_ms(const json_t *leases, const json_t *session, int64_t grant_ended_ms)
{
    int64_t ended_ms = audit_number(session, "ended_ms");
    bool late = grant_ended_ms != 0 && ended_ms > grant_ended_ms + session_end_allowed_ms(leases, session);
    return late ? ended_ms - grant_ended_ms : 0;
}
