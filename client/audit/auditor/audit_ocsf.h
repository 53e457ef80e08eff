/* Converts records to events of the Open Cybersecurity Schema Framework (OCSF 1.5) for a SIEM. The converted events
 * cannot be verified. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_OCSF_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_OCSF_H

#include <jansson.h>

#include "client/rpc.h"

#define AUDIT_OCSF_VERSION "1.5.0"

/* Returns a new OCSF object for a record and its `event` (client/audit/auditor/audit_event.h). Unknown event types are
 * converted too. */
json_t *audit_ocsf(const char *cluster, const struct lapse_audit_record *record, const json_t *event);

#endif
