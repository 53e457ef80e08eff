/* Converts a record's event (lapse.v1.Event) to the API's JSON form (proto/api/json.h), and reads its members. The JSON
 * has every field of the .proto files, including those that the client's structs lack. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_EVENT_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_EVENT_H

#include <jansson.h>

#include "base/bytes.h"
#include "client/lib/api.h"
#include "client/lib/text/value.h"

/* Returns the event as a new object, or NULL with DATA_LOSS if the bytes are invalid. Sets `*newer` (may be NULL) if
 * the event has unknown fields, which are omitted, or unknown enum values, which appear as numbers. Thread-safe. */
json_t *audit_event_json(struct slice event, bool *newer, struct lapse_error *error);

/* Returns the number of an event type such as "REVOKED" or "EVENT_REVOKED", or 0 if it is unknown. */
int audit_event_type(const char *name);

/* Returns when the event took effect. For an expiry while the cluster was down, this is earlier than the record's
 * time. */
int64_t audit_moment(const json_t *event);

#define AUDIT_MEMBERSHIP_SIZE 600
/* Describes the event MEMBERSHIP_CHANGED, for example "node 4 ADDED at lapse4:7401". Returns `out`. */
const char *audit_describe_membership(const json_t *event, char out[AUDIT_MEMBERSHIP_SIZE]);

/* Creates a JSON string from `text`, and drops a trailing incomplete UTF-8 character, such as snprintf may leave. */
json_t *audit_truncated_text(const char *text);

/* These return the member at a path such as "grant.id", or "" and 0 if it is missing. The string is borrowed. */
const char *audit_text(const json_t *object, const char *path);
int64_t audit_number(const json_t *object, const char *path);
/* Returns whether audit_text would return `expected`. */
bool audit_equals(const json_t *object, const char *path, const char *expected);
/* Returns the short name of the enum value at `path`, for example "REVOKED" for "EVENT_REVOKED". */
const char *audit_word(const json_t *object, const char *path);
/* Returns whether an array has the string `text`. */
bool audit_contains(const json_t *array, const char *text);
/* Returns a new array with the values of `object`, which may be NULL. */
json_t *audit_values(json_t *object);
/* Sorts `array` in place and returns it. As with qsort, `compare` receives pointers to the items. */
json_t *audit_sort(json_t *array, int (*compare)(const void *, const void *));
/* Joins an array of strings. The caller frees the result. */
char *audit_join(const json_t *array, const char *between);
/* Returns a new JSON string with the bytes in base64, as they appear in an event. */
json_t *audit_base64(struct lapse_bytes bytes);
/* audit_hex converts a base64 member to hex. It returns "" if the member is missing or longer than a hash. */
#define AUDIT_HEX_SIZE (2 * LAPSE_AUDIT_HASH_BYTES + 1)
const char *audit_hex(const json_t *object, const char *path, char out[AUDIT_HEX_SIZE]);
/* Returns the value of a JSON integer or string. The API's JSON has 64-bit integers as strings, and reports have
 * times and counts as numbers. */
int64_t audit_value(const json_t *number);
/* Returns the member at `path`, or NULL if it is missing. */
json_t *audit_member(const json_t *object, const char *path);

struct audit_map_key {
    char text[24];
};
/* Formats a number as the key of a JSON object, for use as an argument: `audit_map_key_of(id).text`. */
struct audit_map_key audit_map_key_of(int64_t number);

/* --- Times for auditors: always in UTC, regardless of the machine's time zone ------------------------------------- */

#define AUDIT_CLOCK_SIZE VALUE_TIME_SIZE

/* The timestamp of the records that initialize a cluster. Every member creates these records independently, so they
 * cannot carry a real time. */
#define AUDIT_BOOTSTRAP_TIME_MS 1

/* Writes a time as "2026-01-31T18:00:00.123Z", "-" for 0, or "(bootstrap)" for AUDIT_BOOTSTRAP_TIME_MS. Returns
 * `out`. */
const char *audit_clock(int64_t unix_ms, char out[AUDIT_CLOCK_SIZE]);
/* Writes a duration with at most two units: "450 ms", "32 s", "14 min", "2 h 5 min", "3 d 4 h". Returns `out`. */
const char *audit_duration(int64_t ms, char out[AUDIT_CLOCK_SIZE]);

#define AUDIT_PERIOD_SIZE (2 * AUDIT_CLOCK_SIZE + 8)
/* Writes "FROM to TO", or "until TO" if the period has no start (`from_ms` is 0). Returns `out`. */
const char *audit_period(int64_t from_ms, int64_t to_ms, char out[AUDIT_PERIOD_SIZE]);

/* Returns the plural suffix for a count of `n`: "" or "s". */
static inline const char *audit_plural(int64_t n)
{
    return n == 1 ? "" : "s";
}

#endif
