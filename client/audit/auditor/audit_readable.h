/* Compares the readable form of an exported record with its hashed event. The client that wrote the readable form may
 * be older or newer than this program. It has omitted the fields that it did not know, and has written unknown enum
 * values as numbers. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_READABLE_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_READABLE_H

#include <jansson.h>
#include <stdbool.h>

/* Returns true if a client of release 0.5.0 or later can have written `readable` for the event. `event` and `is_newer`
 * are the results of audit_event_json(). Both values are borrowed. Thread-safe. */
bool audit_readable_matches(const json_t *event, bool is_newer, const json_t *readable);

#endif
