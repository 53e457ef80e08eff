/* Stores the last report for each prober and probe target, for one day. The audit log has the history. The stored
 * reports are used to limit how often a prober can write to the audit log.
 *
 *   REPORT_PROBE_RESULT --> PROBE_RESULT, object "PROBER TARGET" --one day without another report--> removed
 *
 * The reports of each prober are independent. Another prober can neither replace nor block a prober's reports. */
#include "store/enforcement/probe_results.h"

#include "base/arrays.h"
#include "proto/grant/probe_report.h"
#include "store/enforcement/limits.h"

#define REPORT_NAME_SIZE (LIMIT_PRINCIPAL + 1 + LIMIT_POLICY)
_Static_assert(REPORT_NAME_SIZE <= LIMIT_OBJECT_NAME, "the name must fit in an object name");

/* Returns the name "PROBER TARGET". With an empty target, the result is the prefix of all of the prober's names. */
static struct slice format_report_name(struct slice prober, struct slice target, char name[REPORT_NAME_SIZE])
{
    return slice_join(prober, ' ', target, name);
}

static uint32_t count_targets(const struct store *store, struct slice prober)
{
    char name[REPORT_NAME_SIZE];
    const struct slice start = format_report_name(prober, (struct slice){0}, name);
    const uint32_t first = object_lower_bound(&store->objects, OBJECT_PROBE_REPORT, start);
    const struct object *object;
    uint32_t n = 0;
    while ((object = object_at(&store->objects, OBJECT_PROBE_REPORT, first + n)) != NULL &&
           slice_starts_with(object->name, start))
        n++;
    return n;
}

static lapse_result check_capacity(struct apply *apply, const struct object *was)
{
    const struct store *store = apply->store;
    if (was != NULL && was->due_ms - LIMIT_REPORTED_TARGET_RETENTION_MS + LIMIT_PROBE_REPORT_MS > apply->now_ms)
        return lapse_fail(
            apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
            "this probe target was just reported; send the new results with the next report, %d s after the last one",
            LIMIT_PROBE_REPORT_MS / 1000);
    if (was == NULL && (store->objects.kinds[OBJECT_PROBE_REPORT].n >= LIMIT_REPORTED_TARGETS ||
                        count_targets(store, apply->command->principal) >= LIMIT_REPORTED_TARGETS_PER_PROBER))
        return lapse_fail(
            apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
            "too many probe targets were reported in one day: the limit is %u in the cluster and %u for one prober",
            LIMIT_REPORTED_TARGETS, LIMIT_REPORTED_TARGETS_PER_PROBER);
    return lapse_ok();
}

lapse_result probe_results_validate(const struct command *command, struct lapse_error *error)
{
    struct probe_report report;
    return probe_report_decode(command->report_probe_result.result, &report, error);
}

lapse_result probe_results_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    struct probe_report report;
    char name[REPORT_NAME_SIZE];
    lapse_result result = probe_report_decode(command->report_probe_result.result, &report, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    struct object object = {.kind = OBJECT_PROBE_REPORT,
                            .name = format_report_name(command->principal, report.target, name),
                            .value = command->report_probe_result.result,
                            .due_ms = apply->now_ms + LIMIT_REPORTED_TARGET_RETENTION_MS};
    result = check_capacity(apply, object_find(&apply->store->objects, OBJECT_PROBE_REPORT, object.name));
    if (apply_acts(apply, result))
        objects_publish(apply, STORE_EVENT_PROBE_RESULT, &object);
    return result;
}

/* --- The object module -------------------------------------------------------------------------------------------- */

static const char *check_report(const struct store *store, const struct object *object)
{
    struct probe_report report;
    (void)store;
    return object->due_ms > 0 && lapse_is_ok(probe_report_decode(object->value, &report, NULL)) &&
                   object->name.len > report.target.len && object->name.len <= REPORT_NAME_SIZE
               ? NULL
               : "invalid probe report";
}

static void expire_report(struct apply *apply, const struct object *object)
{
    object_remove(&apply->store->objects, &apply->store->digest, OBJECT_PROBE_REPORT, object->name);
}

const struct object_module probe_results_module = {.check = check_report, .due = expire_report};
