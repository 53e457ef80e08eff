/* A record's event (lapse.v1.Event) as JSON, in the API's form (proto/api/json.h). It has every field of the .proto
 * files, also those that the client's structs lack. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_EVENT_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_EVENT_H

#include <jansson.h>

#include "base/bytes.h"
#include "client/lib/api.h"
#include "client/lib/text/value.h"

/* Returns a new object. `*newer` (may be NULL): the event has unknown fields, which are left out, or unknown names,
 * which are numbers. NULL and DATA_LOSS: invalid bytes. Any thread. */
json_t *audit_event_json(struct slice event, bool *newer, struct lapse_error *error);

/* The number of an event type, "REVOKED" or "EVENT_REVOKED"; 0: unknown. */
int audit_event_type(const char *name);

/* The time of the event. An expiry while the cluster was down is recorded later, but has its own time. */
int64_t audit_moment(const json_t *event);

/* Makes a string of text that may be cut within a character, as by snprintf: drops the rest of the character. */
json_t *audit_cut_text(const char *text);

/* Members of such an object by their path: "grant.id". "" and 0 for missing ones. Borrowed. */
const char *audit_text(const json_t *object, const char *path);
int64_t audit_number(const json_t *object, const char *path);
/* An enum's short name: "REVOKED" for "EVENT_REVOKED". */
const char *audit_word(const json_t *object, const char *path);
/* Joins an array of strings. Free the result. */
char *audit_join(const json_t *array, const char *between);
/* Returns a new string with the bytes as in such an object. */
json_t *audit_base64(struct lapse_bytes bytes);
/* The same bytes in hex; "" when they are missing, or longer than a hash. */
#define AUDIT_HEX_SIZE (2 * LAPSE_AUDIT_HASH_BYTES + 1)
const char *audit_hex(const json_t *object, const char *path, char out[AUDIT_HEX_SIZE]);
/* A number. In the API's JSON 64-bit numbers are strings, in documents they are numbers. */
int64_t audit_value(const json_t *number);
/* Returns NULL for a missing member. */
json_t *audit_member(const json_t *object, const char *path);

/* ---- Times as an auditor reads them: in UTC, whatever the machine's time zone is */

#define AUDIT_CLOCK_SIZE VALUE_TIME_SIZE

/* "2026-01-31T18:00:00.123Z"; "-" for 0. Returns `out`. */
const char *audit_clock(int64_t unix_ms, char out[AUDIT_CLOCK_SIZE]);
/* "450 ms", "32 s", "14 min", "2 h 5 min", "3 d 4 h": two units at most. Returns `out`. */
const char *audit_duration(int64_t ms, char out[AUDIT_CLOCK_SIZE]);

#define AUDIT_PERIOD_SIZE (2 * AUDIT_CLOCK_SIZE + 8)
/* Writes "FROM to TO", or "until TO" if the period has no start (`from_ms` is 0). Returns `out`. */
const char *audit_period(int64_t from_ms, int64_t to_ms, char out[AUDIT_PERIOD_SIZE]);

/* Returns the suffix of a regular noun that follows the number `n`. */
static inline const char *audit_plural(int64_t n)
{
    return n == 1 ? "" : "s";
}

#endif
