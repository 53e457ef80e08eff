#include "node/webhooks/hook_selection.h"

#include "base/check.h"
#include "base/wire.h"
#include "proto/grant/lock.h"
#include "proto/model.h"

/* The names that lapse-bench uses in a running cluster (bench/lapse/cluster.h). */
#define BENCHMARK_SUBTREE "lapse-bench/*"
#define BENCHMARK_QUIET_RESOURCE "lapse-bench-quiet"
#define BENCHMARK_LABEL "lapse-bench="

/* For each nested message of an event, the field with its resources. The field may be repeated, and each value may be a
 * list of patterns that is separated by spaces. */
static const struct {
    uint32_t message, field;
} resource_fields[] = {
    {FIELD_EVENT_GRANT, FIELD_GRANT_RESOURCE},
    {FIELD_EVENT_REVIEW, FIELD_REVIEW_RESOURCE},
    {FIELD_EVENT_TASK, FIELD_TASK_SCOPE},
    {FIELD_EVENT_SESSION, FIELD_SESSION_RESOURCE},
    {FIELD_EVENT_USE, FIELD_GRANT_USE_RESOURCE},
    {FIELD_EVENT_BULK_REVOCATION, FIELD_BULK_REVOCATION_RESOURCE},
    {FIELD_EVENT_POINT, FIELD_POINT_SCOPE},
    {FIELD_EVENT_EXPOSURE, FIELD_EXPOSURE_SCOPE},
    {FIELD_EVENT_ELIGIBILITY, FIELD_ELIGIBILITY_RESOURCES},
    {FIELD_EVENT_PROBE, FIELD_PROBE_REPORT_RESOURCE},
    {FIELD_EVENT_STANDING, FIELD_STANDING_SCAN_RESOURCE},
};

struct selection {
    struct slice patterns;
    bool has_resource, is_selected;
};

static bool is_benchmark(struct slice resource)
{
    return resource_covers(slice_str(BENCHMARK_SUBTREE), resource) ||
           slice_equal(resource, slice_str(BENCHMARK_QUIET_RESOURCE));
}

/* Adds a list of an event's resources, separated by spaces. */
static void add_resources(struct selection *selection, struct slice resources)
{
    struct slice resource, pattern;
    while (scope_next(&resources, &resource)) {
        selection->has_resource = true;
        for (struct slice rest = selection->patterns; scope_next(&rest, &pattern);)
            if (resource_overlaps(pattern, resource) && (!is_benchmark(resource) || is_benchmark(pattern)))
                selection->is_selected = true;
    }
}

static void add_field(struct selection *selection, struct slice message, uint32_t number)
{
    struct wire_reader reader = wire_reader(message);
    struct wire_field field;
    while (wire_next(&reader, &field))
        if (field.number == number && field.type == WIRE_BYTES)
            add_resources(selection, field.bytes);
}

/* Adds the resources of one nested message of an event. */
static void add_message(struct selection *selection, const struct store *store, const struct wire_field *message)
{
    struct grant_id id;
    struct grant grant;
    for (size_t i = 0; i < ARRAY_LEN(resource_fields); i++)
        if (resource_fields[i].message == message->number)
            add_field(selection, message->bytes, resource_fields[i].field);
    if (message->number == FIELD_EVENT_LOCK && wire_find(message->bytes, FIELD_LOCK_KIND).value == LOCK_RESOURCE)
        add_field(selection, message->bytes, FIELD_LOCK_TARGET);
    if (message->number == FIELD_EVENT_BARRIER &&
        lapse_is_ok(grant_id_parse(wire_find(message->bytes, FIELD_BARRIER_GRANT_ID).bytes, &id)) &&
        store_get(store, id, &grant))
        add_resources(selection, grant.resource);
    /* The benchmark revokes its remaining grants by their label. */
    if (message->number == FIELD_EVENT_BULK_REVOCATION &&
        slice_starts_with(wire_find(message->bytes, FIELD_BULK_REVOCATION_LABEL).bytes, slice_str(BENCHMARK_LABEL)))
        add_resources(selection, slice_str(BENCHMARK_SUBTREE));
}

bool hook_selects(const struct hook_options *hook, const struct store *store, struct slice event)
{
    struct selection selection = {.patterns = slice_str(hook->resources[0] == '\0' ? "*" : hook->resources)};
    struct wire_reader reader = wire_reader(event);
    struct wire_field message;
    while (wire_next(&reader, &message))
        if (message.type == WIRE_BYTES)
            add_message(&selection, store, &message);
    return selection.is_selected || !selection.has_resource;
}
