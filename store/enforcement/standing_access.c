/* Database privileges that exist without a grant, as reported by enforcement points. The store keeps one scan for each
 * reporter and database, with its findings. The store adds the data that a point cannot know or be trusted with: the
 * reporter, and the time at which each finding was first seen.
 *
 *   REPORT_STANDING_ACCESS --> STANDING_SCANNED with the changes --30 days without a report--> removed, with findings
 *
 * The lists of each reporter are independent, so another principal's report cannot change them. proto/grant/standing.h
 * defines the object names. */
#include "store/enforcement/standing_access.h"

#include "proto/model.h"
#include "store/changes/events.h"
#include "store/enforcement/limits.h"
#include "store/lookup/lock_lookup.h"

/* Returns the position after all names that begin with `prefix`. */
static uint32_t end_of(const struct store *store, enum object_kind kind, struct slice prefix)
{
    char upper_bound[STANDING_SCAN_LEN + 1];
    memcpy(upper_bound, prefix.data, prefix.len);
    upper_bound[prefix.len] = '~';
    return object_lower_bound(&store->objects, kind, slice_of(upper_bound, prefix.len + 1));
}

static uint32_t count_with_prefix(const struct store *store, enum object_kind kind, struct slice prefix)
{
    return end_of(store, kind, prefix) - object_lower_bound(&store->objects, kind, prefix);
}

/* Checks that the report fits the limits, and charges it to the reporter's rate limit. The findings that the report
 * removes free capacity only for the next report. */
static lapse_result charge_report(struct apply *apply, bool is_new, struct standing_scan *scan)
{
    const struct store *store = apply->store;
    const struct slice reporter = slice_of(scan->name.data, STANDING_REPORTER_LEN);
    struct slice changes = scan->changes;
    struct standing_finding finding;
    char name[STANDING_FINDING_LEN + 1];
    const uint32_t n = scan->n_changes;
    uint32_t n_new = 0;
    while (standing_finding_next(&changes, &finding))
        n_new += !finding.gone && object_find(&store->objects, OBJECT_STANDING_FINDING,
                                              standing_finding_name(scan->name, &finding, name)) == NULL;
    if (is_new && (store->objects.kinds[OBJECT_STANDING_SCAN].n >= LIMIT_STANDING_SCANS ||
                   count_with_prefix(store, OBJECT_STANDING_SCAN, reporter) >= LIMIT_STANDING_SCANS_PER_PRINCIPAL))
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "cannot store the scan of standing access: the limit is %u databases in the cluster and %u "
                          "for one principal",
                          LIMIT_STANDING_SCANS, LIMIT_STANDING_SCANS_PER_PRINCIPAL);
    if (store->objects.kinds[OBJECT_STANDING_FINDING].n + n_new > LIMIT_STANDING_FINDINGS ||
        count_with_prefix(store, OBJECT_STANDING_FINDING, reporter) + n_new > LIMIT_STANDING_FINDINGS_PER_PRINCIPAL ||
        count_with_prefix(store, OBJECT_STANDING_FINDING, scan->name) + n_new > LIMIT_STANDING_FINDINGS_PER_SCAN)
        return lapse_fail(
            apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
            "cannot store the findings: the limit is %u in the cluster, %u for one principal and %u for one database",
            LIMIT_STANDING_FINDINGS, LIMIT_STANDING_FINDINGS_PER_PRINCIPAL, LIMIT_STANDING_FINDINGS_PER_SCAN);
    scan->rate_limit_ms = max_i64(scan->rate_limit_ms, apply->now_ms) + LIMIT_STANDING_REPORT_COST_MS +
                          (int64_t)n * LIMIT_STANDING_FINDING_COST_MS;
    if (scan->rate_limit_ms - apply->now_ms > LIMIT_STANDING_DEBT_MS + (n == 0 ? LIMIT_STANDING_DEBT_RESERVE_MS : 0))
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "rate limit exceeded: too many findings were reported for this database within a few hours; "
                          "report the rest later");
    return lapse_ok();
}

/* Stores or removes the finding, and sets the time at which it was first seen. */
static void change_finding(struct apply *apply, struct slice scan, struct standing_finding *finding)
{
    struct store *store = apply->store;
    struct standing_finding stored = {.first_seen_ms = 0};
    char name_buf[STANDING_FINDING_LEN + 1];
    const struct slice name = standing_finding_name(scan, finding, name_buf);
    const struct object *was = object_find(&store->objects, OBJECT_STANDING_FINDING, name);
    CHECK(was == NULL || standing_finding_read(was->value, &stored));
    finding->first_seen_ms = was != NULL ? stored.first_seen_ms : apply->now_ms;
    if (finding->gone) {
        if (was != NULL)
            object_remove(&store->objects, &store->digest, OBJECT_STANDING_FINDING, name);
        return;
    }
    stored = *finding;
    stored.scan = scan;
    buf_clear(&store->scratch);
    struct wire_writer writer = wire_writer(&store->scratch);
    standing_finding_write(&writer, &stored);
    CHECK(!writer.failed);
    objects_write(store, &(struct object){OBJECT_STANDING_FINDING, name, buf_slice(&store->scratch), 0});
}

static struct object scan_object(struct store *store, const struct standing_scan *scan)
{
    buf_clear(&store->scratch);
    struct wire_writer writer = wire_writer(&store->scratch);
    standing_scan_write(&writer, scan);
    CHECK(!writer.failed); /* LIMIT_STANDING_REPORT_BYTES leaves space for the fields that the store adds to a scan. */
    return (struct object){OBJECT_STANDING_SCAN, scan->name, buf_slice(&store->scratch),
                           scan->reported_ms + LIMIT_STANDING_RETENTION_MS};
}

/* Stores the scan without its list of changed findings, and emits an event that contains that list. */
static void record_scan(struct apply *apply, struct standing_scan *scan)
{
    struct standing_finding finding;
    struct buf changes;
    buf_init(&changes, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&changes);
    while (standing_finding_next(&scan->changes, &finding)) {
        change_finding(apply, scan->name, &finding);
        standing_finding_put(&writer, FIELD_STANDING_SCAN_CHANGES, &finding);
    }
    CHECK(!writer.failed);
    scan->findings = count_with_prefix(apply->store, OBJECT_STANDING_FINDING, scan->name);
    struct object object = scan_object(apply->store, scan);
    objects_write(apply->store, &object);
    scan->changes = buf_slice(&changes);
    object = scan_object(apply->store, scan);
    events_emit(apply, &(struct store_event){.type = STORE_EVENT_STANDING_SCANNED, .object = &object});
    buf_free(&changes);
}

lapse_result standing_validate(const struct command *command, struct lapse_error *error)
{
    struct standing_scan scan;
    return standing_scan_decode(command->report_standing_access.scan, false, &scan, error);
}

lapse_result standing_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    struct standing_scan scan, before = {.first_ms = 0};
    char name[STANDING_SCAN_LEN + 1];
    lapse_result result = standing_scan_decode(command->report_standing_access.scan, false, &scan, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    if (!roles_guard_all(&apply->store->roles, command->principal, scan.resource))
        return lapse_fail(
            apply_error(apply), LAPSE_PERMISSION_DENIED,
            "the caller's enforcer role does not cover this resource; ask an operator to extend the role");
    scan.name = standing_scan_name(command->principal, &scan, name);
    const struct object *was = object_find(&apply->store->objects, OBJECT_STANDING_SCAN, scan.name);
    CHECK(was == NULL || standing_scan_read(was->value, &before));
    scan.reported_by = command->principal;
    scan.reported_ms = apply->now_ms;
    scan.first_ms = was != NULL ? before.first_ms : apply->now_ms;
    scan.complete_ms = scan.problem.len == 0 && !scan.more ? apply->now_ms : before.complete_ms;
    scan.rate_limit_ms = before.rate_limit_ms;
    result = charge_report(apply, was == NULL, &scan);
    if (apply_acts(apply, result))
        record_scan(apply, &scan);
    return result;
}

const char *store_leaver_state(const struct store *store, struct slice principal, int64_t now_ms)
{
    const struct object *object = locks_of_principal(store, principal, now_ms);
    struct lock lock;
    if (object == NULL)
        return NULL;
    if (object->kind == OBJECT_LEAVER)
        return "disabled";
    CHECK(lapse_is_ok(lock_decode(object->value, &lock, NULL)));
    return lock.offboarded ? "offboarded" : "locked";
}

/* --- The object modules ------------------------------------------------------------------------------------------- */

static const char *check_scan(const struct store *store, const struct object *object)
{
    struct standing_scan scan;
    char name[STANDING_SCAN_LEN + 1];
    return lapse_is_ok(standing_scan_decode(object->value, true, &scan, NULL)) && scan.changes.len == 0 &&
                   slice_equal(object->name, standing_scan_name(scan.reported_by, &scan, name)) &&
                   slice_equal(object->name, scan.name) && object->due_ms > 0 &&
                   scan.rate_limit_ms <= LIMIT_TIME_MS_MAX + LIMIT_STANDING_RETENTION_MS &&
                   scan.findings == count_with_prefix(store, OBJECT_STANDING_FINDING, scan.name) &&
                   scan.findings <= LIMIT_STANDING_FINDINGS_PER_SCAN
               ? NULL
               : "invalid scan of standing access";
}

static const char *check_finding(const struct store *store, const struct object *object)
{
    struct standing_finding finding = {.gone = false};
    char name[STANDING_FINDING_LEN + 1];
    return standing_finding_read(object->value, &finding) && lapse_is_ok(standing_finding_validate(&finding, NULL)) &&
                   !finding.gone && object->due_ms == 0 && finding.scan.len == STANDING_SCAN_LEN &&
                   object_find(&store->objects, OBJECT_STANDING_SCAN, finding.scan) != NULL &&
                   slice_equal(object->name, standing_finding_name(finding.scan, &finding, name))
               ? NULL
               : "invalid finding of standing access";
}

/* Removes an expired scan. A long list of findings is removed in several steps, each the size of one report. The scan's
 * timer keeps firing until its list is empty. */
static void expire_scan(struct apply *apply, const struct object *object)
{
    struct store *store = apply->store;
    struct standing_scan scan = {.findings = 0};
    CHECK(standing_scan_read(object->value, &scan));
    for (uint32_t n = 0; n < LIMIT_STANDING_BATCH && scan.findings > 0; n++, scan.findings--) {
        const uint32_t last = end_of(store, OBJECT_STANDING_FINDING, object->name) - 1;
        object_remove(&store->objects, &store->digest, OBJECT_STANDING_FINDING,
                      object_at(&store->objects, OBJECT_STANDING_FINDING, last)->name);
    }
    if (scan.findings == 0) {
        object_remove(&store->objects, &store->digest, OBJECT_STANDING_SCAN, object->name);
        return;
    }
    char name[STANDING_SCAN_LEN];
    struct object rest = scan_object(store, &scan);
    rest.name = slice_of(memcpy(name, object->name.data, sizeof name), sizeof name);
    rest.due_ms = apply->now_ms + 1;
    objects_write(store, &rest);
}

const struct object_module standing_scan_module = {.check = check_scan, .due = expire_scan};
const struct object_module standing_finding_module = {.check = check_finding};
