/* Finds the barrier of the grant's revocation: which enforcement points had to confirm it, and which did.
 *
 *   REVOKED: barrier 42, 2 points --> RECEIPTS of 42: two --> BARRIER_COMPLETED 42
 *   REVOKED: barrier 42, 0 points: no confirmation is required
 *   BULK_REVOCATION_STARTED 42 --> REVOKED: barrier 42 --> BULK_REVOCATION_COMPLETED: barrier 42, 2 points --> as above
 *
 * A grant that ended together with its parent has the parent's barrier, because no point permits it without the
 * parent. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "client/audit/auditor/audit_match.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/audit_evidence_internal.h"
#include "client/audit/reports/exposure_trail.h"
#include "client/lib/text/message_json.h"

/* Maximum depth of the search for ancestors, because the records may be forged. */
#define DEPTH_MAX 64

/* Returns whether `grant_id` is the grant or one of its ancestors. */
static bool is_self_or_ancestor(const struct grant_evidence *evidence, const char *grant_id)
{
    const char *at = evidence->id;
    for (int depth = 0; depth < DEPTH_MAX && at != NULL; depth++) {
        if (strcmp(at, grant_id) == 0)
            return true;
        at = json_string_value(json_object_get(evidence->parents, at));
    }
    return false;
}

/* Returns whether the final event of the grant or of an ancestor names this barrier. */
static bool is_named(const struct grant_evidence *evidence, uint64_t barrier)
{
    const char *grant_id;
    json_t *id;
    json_object_foreach (evidence->named, grant_id, id) {
        if ((uint64_t)audit_value(id) == barrier)
            return true;
    }
    return false;
}

void evidence_add_barrier_points(struct grant_evidence *evidence, const json_t *event)
{
    json_t *id = audit_member(event, "barrier_id"), *points = audit_member(event, "barrier_points");
    const struct audit_map_key key = audit_map_key_of(audit_value(id));
    if (points == NULL || !is_named(evidence, (uint64_t)audit_value(id)) ||
        json_object_get(evidence->barriers, key.text) != NULL)
        return;
    json_object_set_new(
        evidence->barriers, key.text,
        json_pack("{s:O, s:O, s:b}", "id", id, "points", points, "done", json_integer_value(points) == 0));
}

void evidence_add_ancestry(struct grant_evidence *evidence, const json_t *event)
{
    const char *grant_id = audit_text(event, "grant.id"), *parent = audit_text(event, "grant.parent");
    bool revoked = audit_equals(event, "type", "EVENT_REVOKED");
    if (*parent != '\0')
        json_object_set(evidence->parents, grant_id, audit_member(event, "grant.parent"));
    if ((!revoked && audit_member(event, "barrier_id") == NULL) || !is_self_or_ancestor(evidence, grant_id))
        return;
    /* A grant that ended together with its parent has the parent's barrier. `id` is NULL if no barrier is recorded. */
    json_t *id = audit_member(event, "barrier_id");
    if (id == NULL && audit_equals(event, "grant.reason", AUDIT_PARENT_ENDED))
        id = json_object_get(evidence->named, audit_text(event, "grant.parent"));
    if (id == NULL)
        return;
    json_object_set(evidence->named, grant_id, id);
    if (strcmp(grant_id, evidence->id) == 0)
        evidence->barrier = (uint64_t)audit_value(id);
    evidence_add_barrier_points(evidence, event);
}

bool evidence_add_barrier_completion(struct grant_evidence *evidence, const json_t *event)
{
    json_t *barrier = audit_member(event, "barrier"), *exposure;
    uint64_t id = (uint64_t)audit_number(barrier, "id");
    if (!is_named(evidence, id))
        return false;
    size_t i;
    json_int_t followed = 0;
    json_array_foreach (audit_member(event, "exposures"), i, exposure)
        followed += exposure_trail_follow(evidence->exposures, exposure);
    barrier = json_deep_copy(barrier);
    json_object_set_new(barrier, "exposures_followed", json_integer(followed));
    json_object_set_new(evidence->barriers, audit_map_key_of((int64_t)id).text, barrier);
    return true;
}

/* Returns whether the barrier has a receipt from a point that only checks access and cannot terminate sessions. Only
 * these receipts are marked `not_ended` without a reason. Resolving exposures does not change their effect on the
 * outcome. */
static bool has_check_only_receipt(const struct grant_evidence *evidence, const json_t *barrier)
{
    size_t i;
    json_t *receipt;
    json_array_foreach (evidence->receipts, i, receipt)
        if (audit_number(receipt, "barrier") == audit_number(barrier, "id") &&
            json_is_true(audit_member(receipt, "not_ended")) && *audit_text(receipt, "reason") == '\0')
            return true;
    return false;
}

const char *evidence_outcome(const struct grant_evidence *evidence, const json_t *barrier)
{
    const int64_t n = audit_number(barrier, "exposures");
    if (audit_member(barrier, "current_outcome") != NULL)
        return audit_text(barrier, "current_outcome");
    /* The event lists only a limited number of exposures. If the barrier had more, only a node can report whether they
     * are resolved. */
    if (n == 0 || n != audit_number(barrier, "exposures_followed") ||
        exposure_trail_find_open(evidence->exposures) != NULL)
        return audit_text(barrier, "outcome");
    return has_check_only_receipt(evidence, barrier) ? "OUTCOME_NOT_ENDED" : "OUTCOME_ENFORCED";
}

/* Counts a receipt. Returns true if it is the barrier's last receipt. */
static bool count_receipt(json_t *barrier, const json_t *receipt)
{
    static const char *const levels[][2] = {{"RECEIPT_ENFORCED", "enforced"},
                                            {"RECEIPT_RECEIVED", "received"},
                                            {"RECEIPT_FAILED", "failed"},
                                            {"RECEIPT_LEASE_EXPIRED", "lease_expired"},
                                            {"RECEIPT_LEFT", "left"}};
    int64_t all = 0;
    for (size_t i = 0; i < ARRAY_LEN(levels); i++) {
        bool is_it = audit_equals(receipt, "level", levels[i][0]);
        int64_t n = audit_number(barrier, levels[i][1]) + is_it;
        json_object_set_new(barrier, levels[i][1], json_integer(n));
        all += n;
    }
    return all == audit_number(barrier, "points");
}

/* Completes a barrier from its receipts. A caller may lack permission to read the BARRIER_COMPLETED event of another
 * user's command, but receives the receipts of all points. The outcome must then come from a node. */
static void note_receipt(struct grant_evidence *evidence, const json_t *event, const json_t *receipt)
{
    json_t *barrier = json_object_get(evidence->barriers, audit_map_key_of(audit_number(receipt, "barrier")).text);
    if (barrier == NULL || json_is_true(audit_member(barrier, "done")) || !count_receipt(barrier, receipt))
        return;
    json_object_set_new(barrier, "done", json_true());
    json_object_set_new(barrier, "done_ms", json_integer(audit_number(event, "time_ms")));
}

void evidence_add_receipts(struct grant_evidence *evidence, const struct lapse_audit_record *record,
                           const json_t *event)
{
    size_t i;
    json_t *receipt;
    json_array_foreach (audit_member(event, "receipts"), i, receipt) {
        if (!is_named(evidence, (uint64_t)audit_number(receipt, "barrier")))
            continue;
        json_t *copy = json_deep_copy(receipt);
        json_object_set_new(copy, "record", revision_json(record->revision));
        json_object_set_new(copy, "recorded_ms", json_integer(audit_number(event, "time_ms")));
        json_object_set_new(copy, "hash", audit_base64(record->hash));
        json_object_set_new(copy, "epoch", revision_json(record->epoch));
        json_array_append_new(evidence->receipts, copy);
        note_receipt(evidence, event, receipt);
    }
}

uint64_t evidence_barrier_id(const struct grant_evidence *evidence)
{
    return evidence->barrier;
}

void evidence_barrier(struct grant_evidence *evidence, const struct lapse_barrier *barrier)
{
    if (evidence->barrier == 0 || barrier->id != evidence->barrier)
        return;
    const struct audit_map_key key = audit_map_key_of((int64_t)barrier->id);
    json_t *known = json_object_get(evidence->barriers, key.text);
    if (known != NULL && !barrier->untracked && audit_number(known, "points") != barrier->points)
        return;
    json_t *json = message_json(&schema_barrier, barrier);
    if (json_is_true(audit_member(known, "done"))) {
        if (barrier->outcome != LAPSE_OUTCOME_PENDING)
            json_object_set(known, "current_outcome", audit_member(json, "outcome"));
        json_decref(json);
        return;
    }
    json_object_set_new(json, "unrecorded", json_true());
    json_object_set_new(evidence->barriers, key.text, json);
}
