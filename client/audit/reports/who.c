#include "client/audit/reports/who.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/limits.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/use_sum.h"
#include "client/lib/text/message_json.h"
#include "proto/grant/grant.h"

struct who {
    char *resource;
    int64_t from_ms, to_ms;
    bool knows_live;
    json_t *grants;   /* The last event of each grant, by ID. */
    json_t *sessions; /* The sessions of the period, by grant and session. */
    json_t
        /* The barriers of the revocations by ID: the known part of a lapse.v1.Barrier, with "receipts" by instance. */
        *barriers;
    json_t *uses; /* The summed uses of each grant (use_sum.h), with the "revision" of the last record. */
};

struct who *who_new(const char *resource, int64_t from_ms, int64_t to_ms)
{
    struct who *who = mem_calloc(1, sizeof *who);
    *who = (struct who){mem_strdup(resource), from_ms,       to_ms,         false,
                        json_object(),        json_object(), json_object(), json_object()};
    return who;
}

void who_free(struct who *who)
{
    if (who == NULL)
        return;
    json_decref(who->grants);
    json_decref(who->sessions);
    json_decref(who->barriers);
    json_decref(who->uses);
    free(who->resource);
    free(who);
}

static bool overlaps_period(const struct who *who, int64_t started_ms, int64_t ended_ms)
{
    return started_ms != 0 && started_ms < who->to_ms && ended_ms > who->from_ms;
}

/* --- Grants ------------------------------------------------------------------------------------------------------- */

/* Returns when the grant ended, or its deadline if it is still active. */
static int64_t end_of(const json_t *grant)
{
    int64_t ended_ms = audit_number(grant, "ended_ms");
    return ended_ms != 0 ? ended_ms : audit_number(grant, "deadline_ms");
}

/* Returns the ID of the barrier of the grant's final event, or 0. A descendant grant that a later command revoked has
 * no barrier in its record. The record's revision is returned instead, so that the grant is not shown as needing no
 * confirmation. */
static int64_t barrier_id_of(const json_t *event)
{
    int64_t id = audit_number(event, "barrier_id");
    if (id == 0 && audit_equals(event, "type", "EVENT_REVOKED"))
        id = audit_number(event, "revision");
    return id;
}

static json_t *barrier_of(const struct who *who, int64_t id)
{
    return json_object_get(who->barriers, audit_map_key_of(id).text);
}

/* Stores the number of points that a barrier waits for, from the final event of a grant or a bulk revocation. */
static void store_point_count(struct who *who, const json_t *event)
{
    json_t *barrier = barrier_of(who, audit_number(event, "barrier_id")),
           *points = audit_member(event, "barrier_points");
    if (barrier != NULL && points != NULL)
        json_object_set(barrier, "points", points);
}

static void handle_grant(struct who *who, const json_t *event)
{
    const json_t *grant = audit_member(event, "grant");
    const char *id = audit_text(grant, "id");
    if (!overlaps_period(who, audit_number(grant, "activated_ms"), end_of(grant)) ||
        !resource_overlaps(slice_str(who->resource), slice_str(audit_text(grant, "resource")))) {
        (void)json_object_del(who->grants, id);
        return;
    }
    json_object_set(who->grants, id, (json_t *)(uintptr_t)event);
    const int64_t barrier = barrier_id_of(event);
    if (barrier != 0 && barrier_of(who, barrier) == NULL)
        json_object_set_new(who->barriers, audit_map_key_of(barrier).text, json_pack("{s:{}}", "receipts"));
    store_point_count(who, event);
}

/* --- Sessions, uses and receipts ---------------------------------------------------------------------------------- */

/* Stores a session even if its grant is unknown. If the first records are missing, the grant arrives with its final
 * event. */
static void handle_session(struct who *who, const json_t *event)
{
    json_t *session = audit_member(event, "session"), *all;
    const char *grant = audit_text(session, "grant_id");
    int64_t ended_ms = audit_number(session, "ended_ms");
    char key[512];
    snprintf(key, sizeof key, "%s %s", audit_text(session, "id"), audit_text(session, "point"));
    all = json_object_get(who->sessions, grant);
    if (overlaps_period(who, audit_number(session, "started_ms"), ended_ms == 0 ? INT64_MAX : ended_ms)) {
        if (all == NULL)
            json_object_set_new(who->sessions, grant, all = json_object());
        json_object_set(all, key, session);
    } else if (all != NULL) {
        (void)json_object_del(all, key);
        if (json_object_size(all) == 0)
            (void)json_object_del(who->sessions, grant);
    }
}

/* Sums all uses of a grant, including those outside the period. */
static void handle_use(struct who *who, const json_t *event)
{
    const char *grant = audit_text(event, "use.grant_id");
    json_t *sum = json_object_get(who->uses, grant);
    if (!resource_overlaps(slice_str(who->resource), slice_str(audit_text(event, "use.resource"))) ||
        audit_number(event, "revision") <= audit_number(sum, "revision"))
        return;
    if (sum == NULL)
        json_object_set_new(who->uses, grant, sum = use_sum_new());
    json_object_set_new(sum, "revision", revision_json((uint64_t)audit_number(event, "revision")));
    (void)use_sum_add(sum, event);
}

static void handle_receipts(struct who *who, const json_t *event)
{
    size_t i;
    json_t *receipt;
    json_array_foreach (audit_member(event, "receipts"), i, receipt) {
        json_t *receipts = json_object_get(barrier_of(who, audit_number(receipt, "barrier")), "receipts");
        if (receipts != NULL)
            json_object_set(receipts, audit_text(receipt, "instance"), receipt);
    }
}

static void handle_barrier_completed(struct who *who, const json_t *event)
{
    json_t *barrier = barrier_of(who, audit_number(event, "barrier.id"));
    if (barrier != NULL)
        json_object_update(barrier, audit_member(event, "barrier"));
}

void who_add(void *arg, const struct lapse_audit_record *record, const json_t *event)
{
    struct who *who = arg;
    const char *type = audit_text(event, "type");
    (void)record;
    if (strcmp(type, "EVENT_RECEIPTS") == 0)
        handle_receipts(who, event);
    else if (strcmp(type, "EVENT_BARRIER_COMPLETED") == 0)
        handle_barrier_completed(who, event);
    else if (strcmp(type, "EVENT_SESSION_STARTED") == 0 || strcmp(type, "EVENT_SESSION_ENDED") == 0)
        handle_session(who, event);
    else if (strcmp(type, "EVENT_USE_RECORDED") == 0)
        handle_use(who, event);
    else if (strcmp(type, "EVENT_BULK_REVOCATION_COMPLETED") == 0)
        store_point_count(who, event);
    else if (audit_member(event, "grant") != NULL)
        handle_grant(who, event);
}

void who_mark_live_complete(struct who *who)
{
    who->knows_live = true;
}

json_t *who_grants(const struct who *who)
{
    json_t *ids = json_array(), *event;
    const char *id;
    json_object_foreach (who->grants, id, event) {
        json_array_append_new(ids, json_string(id));
    }
    return ids;
}

uint64_t who_first(const struct who *who)
{
    uint64_t first = 0;
    const char *id;
    json_t *event;
    json_object_foreach (who->grants, id, event) {
        uint64_t revision = (uint64_t)audit_number(event, "grant.activated_revision");
        first = first == 0 || revision < first ? revision : first;
    }
    return first;
}

/* --- The document ------------------------------------------------------------------------------------------------- */

/* Sorts by subject, then by time. */
static int compare_grants(const void *a, const void *b)
{
    const json_t *x = audit_member(*(json_t *const *)a, "grant"), *y = audit_member(*(json_t *const *)b, "grant");
    int order = strcmp(audit_text(x, "subject"), audit_text(y, "subject"));
    int64_t began_x = audit_number(x, "activated_ms"), began_y = audit_number(y, "activated_ms");
    return order != 0           ? order
           : began_x != began_y ? (began_x > began_y) - (began_x < began_y)
                                : strcmp(audit_text(x, "id"), audit_text(y, "id"));
}

/* Returns the barrier and its receipts, or JSON null if no confirmation was required because the grant expired or is
 * active. */
static json_t *enforcement_of(const struct who *who, const json_t *event)
{
    json_t *barrier = barrier_of(who, barrier_id_of(event));
    if (barrier == NULL)
        return json_null();
    json_t *json = json_copy(barrier);
    json_object_set_new(json, "receipts", audit_values(json_object_get(barrier, "receipts")));
    return json;
}

static json_t *access_of(const struct who *who, const json_t *event)
{
    const json_t *grant = audit_member(event, "grant");
    return json_pack("{s:I, s:I, s:b, s:O, s:o, s:o, s:O?}", "started_ms",
                     (json_int_t)audit_number(grant, "activated_ms"), "ended_ms", (json_int_t)end_of(grant), "live",
                     audit_number(grant, "ended_ms") == 0, "grant", grant, "sessions",
                     audit_values(json_object_get(who->sessions, audit_text(grant, "id"))), "enforcement",
                     enforcement_of(who, event), "use", json_object_get(who->uses, audit_text(grant, "id")));
}

static json_t *all_access(const struct who *who, json_int_t *subjects)
{
    json_t *events = audit_sort(audit_values(who->grants), compare_grants), *array = json_array(), *event;
    const char *subject = "";
    size_t i;
    json_array_foreach (events, i, event) {
        *subjects += !audit_equals(event, "grant.subject", subject);
        subject = audit_text(event, "grant.subject");
        json_array_append_new(array, access_of(who, event));
    }
    json_decref(events);
    return array;
}

/* Describes the access that the records cannot show. A grant is found by its activation or its end, and both may be
 * missing if the records do not start at revision 1. */
static json_t *missing_of(const struct who *who, const struct record_range *records)
{
    char first[AUDIT_CLOCK_SIZE], until[AUDIT_CLOCK_SIZE];
    json_t *missing = json_array();
    audit_clock(records->first_ms, first);
    audit_clock(records->until_ms, until);
    if (records->first > 1 && records->first_ms > who->from_ms)
        json_array_append_new(missing, json_sprintf("access that ended before %s, when these records start", first));
    if (records->first > 1 && !who->knows_live && records->first_ms > who->from_ms - LIMIT_DURATION_MS_MAX &&
        records->until_ms - records->first_ms < LIMIT_DURATION_MS_MAX)
        json_array_append_new(missing,
                              json_sprintf("access that started before %s and had not ended by %s", first, until));
    if (who->to_ms != INT64_MAX && records->until_ms < who->to_ms)
        json_array_append_new(missing, json_sprintf("access that started after %s, when these records end", until));
    return missing;
}

json_t *who_document(const struct who *who, const struct record_range *records, int64_t generated_ms)
{
    json_int_t subjects = 0;
    json_t *access = all_access(who, &subjects);
    json_t *document = json_pack(
        "{s:{s:s, s:I, s:I, s:I, s:s, s:s, s:o, s:o}, s:o, s:I, s:o}", "who", "resource", who->resource, "from_ms",
        (json_int_t)who->from_ms, "to_ms", (json_int_t)(who->to_ms == INT64_MAX ? records->until_ms : who->to_ms),
        "generated_ms", (json_int_t)generated_ms, "cluster", records->cluster, "proof", records->proof,
        "first_revision", revision_json(records->first), "last_revision", revision_json(records->last), "missing",
        missing_of(who, records), "subjects", subjects, "access", access);
    CHECK(document != NULL);
    return document;
}
