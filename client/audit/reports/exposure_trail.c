#include "client/audit/reports/exposure_trail.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/limits.h"
#include "client/audit/auditor/audit_event.h"
#include "client/lib/text/message_json.h"
#include "proto/grant/grant.h"

bool exposure_concerns(const json_t *exposure, const struct exposed_access *access)
{
    size_t i;
    json_t *grant;
    json_array_foreach (audit_member(exposure, "grants"), i, grant)
        if (audit_equals(grant, "grant_id", access->grant_id) || audit_equals(grant, "task_id", access->grant_id))
            return true;
    if (!json_is_true(audit_member(exposure, "widened")) || access->started_ms == 0)
        return false;
    /* If a point fails around the end of a grant, its exposure opens at most one lease later. */
    const int64_t until_ms = audit_number(exposure, "until_ms");
    return (until_ms == 0 || access->started_ms <= until_ms) &&
           (access->ended_ms == 0 || audit_number(exposure, "since_ms") <= access->ended_ms + LIMIT_LEASE_MS_MAX) &&
           (audit_equals(exposure, "session.subject", "") ||
            audit_equals(exposure, "session.subject", access->subject)) &&
           scope_overlaps(slice_str(audit_text(exposure, "scope")), slice_str(access->resource));
}

bool exposure_is_attested(const json_t *exposure)
{
    return audit_equals(exposure, "resolution", "RESOLUTION_ATTESTED") ||
           audit_equals(exposure, "resolution", "RESOLUTION_MAX_WORK");
}

bool exposure_is_inferred(const json_t *exposure)
{
    return audit_equals(exposure, "resolution", "RESOLUTION_INFERRED");
}

const char *exposure_describe(const json_t *exposure, char out[EXPOSURE_TEXT_SIZE])
{
    const bool is_open = audit_member(exposure, "resolution") == NULL;
    const char *point = audit_text(exposure, "point"), *by = "", *state = is_open ? "is open" : "was resolved";
    if (audit_equals(exposure, "resolution", "RESOLUTION_ATTESTED")) {
        state = "was attested by ";
        by = audit_text(exposure, "resolved_by");
    } else if (audit_equals(exposure, "resolution", "RESOLUTION_MAX_WORK")) {
        state = "was attested automatically";
    } else if (audit_equals(exposure, "resolution", "RESOLUTION_VERIFIED")) {
        state = "was resolved by evidence";
    } else if (exposure_is_inferred(exposure)) {
        state = "was resolved by inference";
    } else if (audit_equals(exposure, "resolution", "RESOLUTION_REPLACED")) {
        state = "was replaced";
    }
    (void)snprintf(out, EXPOSURE_TEXT_SIZE, "exposure %" PRId64 " (%s%s%s) %s%s: %s", audit_number(exposure, "id"),
                   audit_word(exposure, "kind"), *point == '\0' ? "" : " at ", point, state, by,
                   audit_text(exposure, is_open ? "reason" : "resolution_reason"));
    return out;
}

json_t *exposure_of_event(const json_t *event)
{
    json_t *exposure = json_deep_copy(audit_member(event, "exposure"));
    if (audit_member(exposure, "resolution") != NULL) {
        json_object_set_new(exposure, "resolved_by", json_string(audit_text(event, "actor")));
        json_object_set_new(exposure, "resolved_ms", json_integer(audit_number(event, "time_ms")));
        json_object_set_new(exposure, "resolved_revision", revision_json((uint64_t)audit_number(event, "revision")));
    }
    return exposure;
}

/* --- Trails ------------------------------------------------------------------------------------------------------- */

json_t *exposure_trail_new(void)
{
    return json_pack("{s:{}}", "all");
}

json_t *exposure_trail_all(const json_t *trail)
{
    return json_object_get(trail, "all");
}

bool exposure_trail_follow(json_t *trail, const json_t *exposure)
{
    const struct audit_map_key key = audit_map_key_of(audit_number(exposure, "id"));
    if (audit_equals(exposure, "kind", "EXPOSURE_CHECK_ONLY"))
        return false;
    if (json_object_get(exposure_trail_all(trail), key.text) == NULL)
        json_object_set_new(exposure_trail_all(trail), key.text, json_deep_copy(exposure));
    return true;
}

/* Returns true if both events come from one log entry, and their exposures from one principal. */
static bool is_same_entry(const json_t *event, const json_t *other)
{
    return other != NULL && audit_number(event, "time_ms") == audit_number(other, "time_ms") &&
           audit_equals(event, "exposure.principal", audit_text(other, "exposure.principal"));
}

/* The store emits the event that opens a replacement before it emits REPLACED for the old exposure. When an attestation
 * splits an exposure, however, the remainder is opened after the attestation. */
const json_t *exposure_trail_add(json_t *trail, const json_t *event, bool is_relevant)
{
    const struct audit_map_key key = audit_map_key_of(audit_number(event, "exposure.id"));
    const json_t *exposure = audit_member(event, "exposure"), *opened = json_object_get(trail, "last_opened"),
                 *attested = json_object_get(trail, "last_attested");
    json_t *all = exposure_trail_all(trail);
    bool is_followed = json_object_get(all, key.text) != NULL || is_relevant;
    if (audit_member(exposure, "resolution") == NULL) {
        is_followed |=
            is_same_entry(event, attested) && audit_number(event, "revision") == audit_number(attested, "revision") + 1;
        json_object_set_new(trail, "last_opened", json_deep_copy(event));
    } else if (is_followed && audit_equals(exposure, "resolution", "RESOLUTION_REPLACED")) {
        if (is_same_entry(event, opened))
            (void)exposure_trail_follow(trail, audit_member(opened, "exposure"));
    } else if (is_followed && !is_relevant && audit_equals(exposure, "resolution", "RESOLUTION_ATTESTED")) {
        json_object_set_new(trail, "last_attested", json_deep_copy(event));
    }
    if (is_followed)
        json_object_set_new(all, key.text, exposure_of_event(event));
    return json_object_get(all, key.text);
}

const json_t *exposure_trail_find_open(const json_t *trail)
{
    const char *key;
    json_t *exposure;
    json_object_foreach (exposure_trail_all(trail), key, exposure)
        if (audit_member(exposure, "resolution") == NULL)
            return exposure;
    return NULL;
}
