/* Follows exposures through audit events, until they are resolved. An exposure that replaces a followed one is followed
 * too.
 *
 * A trail is a JSON object, so that several readers can share it. All functions are pure. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_EXPOSURE_TRAIL_H
#define LAPSE_CLIENT_AUDIT_REPORTS_EXPOSURE_TRAIL_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

/* The access of one grant. */
struct exposed_access {
    const char *grant_id, *subject, *resource;
    int64_t started_ms; /* When the grant was activated; 0 if it never was. */
    int64_t ended_ms;   /* When the grant ended; 0 if it has not ended. */
};

/* Returns true if the exposure lists the grant or its task, or if it is widened beyond its list of grants and may cover
 * this grant. The result only selects the records that a document shows; the outcome of a command comes from the
 * cluster. */
bool exposure_concerns(const json_t *exposure, const struct exposed_access *access);
/* Returns true if an operator's attestation, or the expiry of `max-work-ms`, has resolved the exposure. */
bool exposure_is_attested(const json_t *exposure);
/* Returns true if the exposure was resolved on the assumption that its machine has rebooted. */
bool exposure_is_inferred(const json_t *exposure);
#define EXPOSURE_TEXT_SIZE 1024
/* Writes one line about an exposure: its cause if it is open, otherwise how it was resolved. Returns `out`. */
const char *exposure_describe(const json_t *exposure, char out[EXPOSURE_TEXT_SIZE]);
/* Returns a copy of the exposure of an event. A resolved one also has `resolved_by`, `resolved_ms` and
 * `resolved_revision`. */
json_t *exposure_of_event(const json_t *event);

json_t *exposure_trail_new(void);
/* Returns the followed exposures by ID, each as of its last event. The result is borrowed. */
json_t *exposure_trail_all(const json_t *trail);
/* Starts to follow an open exposure. Returns false for the kind CHECK_ONLY, which has no events. */
bool exposure_trail_follow(json_t *trail, const json_t *exposure);
/* Adds the next EXPOSURE_OPENED or EXPOSURE_RESOLVED event. If `is_relevant` is true, the exposure is followed from now
 * on, and its attestation is assumed to cover all access that the caller tracks. Returns the exposure if it is
 * followed, and otherwise NULL. */
const json_t *exposure_trail_add(json_t *trail, const json_t *event, bool is_relevant);
/* Returns the first followed exposure that is open, or NULL. */
const json_t *exposure_trail_find_open(const json_t *trail);

#endif
