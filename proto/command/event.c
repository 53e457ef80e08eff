#include "proto/command/event.h"

#include "base/check.h"
#include "proto/model.h"

const char *role_name(uint32_t role)
{
    static const char *const names[] = {"requester", "approver", "operator", "auditor", "enforcer", "prober"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (role == 1u << i)
            return names[i];
    return NULL;
}

/* Writes a scope: its patterns become the elements of a repeated field. */
static void write_scope(struct wire_writer *out, uint32_t number, struct slice scope)
{
    struct slice pattern;
    while (scope_next(&scope, &pattern))
        wire_put_bytes(out, number, pattern);
}

void role_binding_write_roles(struct wire_writer *out, uint32_t number, const struct role_binding *binding)
{
    for (uint32_t role = 1; role <= ROLE_ALL; role <<= 1)
        if (binding->roles & role)
            wire_put_bytes(out, number, slice_str(role_name(role)));
}

void role_binding_write_scope(struct wire_writer *out, uint32_t number, const struct role_binding *binding)
{
    write_scope(out, number, binding->scope);
}

void point_write_scope(struct wire_writer *out, uint32_t number, const struct point *point)
{
    write_scope(out, number, point->scope);
}

void point_write_ended(struct wire_writer *out, uint32_t number, const struct point *point)
{
    static const char *const names[] = {"", [POINT_END_LEASE_EXPIRED] = "LEASE_EXPIRED", [POINT_END_LEFT] = "LEFT",
                                        [POINT_END_FENCED] = "FENCED", [POINT_END_LEFT_OPEN] = "LEFT"};
    wire_put_bytes(out, number, slice_str(names[point->ended]));
}

/* Writes an object such as a policy or lock, whose value is already an encoded message. The fields of these kinds have
 * consecutive numbers. */
void event_write_object(struct wire_writer *out, uint32_t number, const struct event_message *event)
{
    static const uint32_t fields[OBJECT_KINDS] = {
        [OBJECT_POLICY] = FIELD_EVENT_POLICY,           [OBJECT_LOCK] = FIELD_EVENT_LOCK,
        [OBJECT_ELIGIBILITY] = FIELD_EVENT_ELIGIBILITY, [OBJECT_CAMPAIGN] = FIELD_EVENT_CAMPAIGN,
        [OBJECT_REVIEW] = FIELD_EVENT_REVIEW,
    };
    if (event->object == NULL || event->object->kind >= OBJECT_CLUSTER)
        return;
    CHECK(fields[event->object->kind] >= number);
    wire_put_bytes(out, fields[event->object->kind], event->object->value);
}

static void write_cluster_object(struct wire_writer *out, uint32_t number, const struct object *object,
                                 const char *name)
{
    if (object != NULL && object->kind == OBJECT_CLUSTER && slice_equal(object->name, slice_str(name)))
        wire_put_bytes(out, number, object->value);
}

void event_write_epoch_start(struct wire_writer *out, uint32_t number, const struct event_message *event)
{
    write_cluster_object(out, number, event->object, CLUSTER_EPOCH);
}

void event_write_cluster_time(struct wire_writer *out, uint32_t number, const struct event_message *event)
{
    write_cluster_object(out, number, event->object, CLUSTER_TIME);
}

void event_write_lifecycle(struct wire_writer *out, uint32_t number, const struct event_message *event)
{
    write_cluster_object(out, number, event->object, CLUSTER_LIFECYCLE);
}

void event_write_preference(struct wire_writer *out, uint32_t number, const struct event_message *event)
{
    write_cluster_object(out, number, event->object, CLUSTER_PREFERENCE);
}

void event_write_later_object(struct wire_writer *out, uint32_t number, const struct event_message *event)
{
    static const uint32_t fields[OBJECT_KINDS] = {[OBJECT_ISSUER] = FIELD_EVENT_ISSUER,
                                                  [OBJECT_LOGIN] = FIELD_EVENT_LOGIN,
                                                  [OBJECT_ACCOUNT] = FIELD_EVENT_ACCOUNT,
                                                  [OBJECT_SCIM_CLIENT] = FIELD_EVENT_SCIM_CLIENT,
                                                  [OBJECT_SCIM_RESOURCE] = FIELD_EVENT_SCIM_RESOURCE,
                                                  [OBJECT_LEAVER] = FIELD_EVENT_LEAVER,
                                                  [OBJECT_HOLD] = FIELD_EVENT_HOLD,
                                                  [OBJECT_PROBE_REPORT] = FIELD_EVENT_PROBE,
                                                  [OBJECT_STANDING_SCAN] = FIELD_EVENT_STANDING};
    if (event->object == NULL || fields[event->object->kind] == 0)
        return;
    CHECK(fields[event->object->kind] >= number);
    wire_put_bytes(out, fields[event->object->kind], event->object->value);
}

void event_write_role_expiry(struct wire_writer *out, uint32_t number, const struct event_message *event)
{
    if (event->object != NULL && event->object->kind == OBJECT_ROLE_EXPIRY)
        wire_put_bytes(out, number, event->object->value);
}

void event_write_task(struct wire_writer *out, uint32_t number, const struct event_message *event)
{
    if (event->object != NULL && event->object->kind == OBJECT_TASK)
        wire_put_bytes(out, number, event->object->value);
}

void event_write_exposure(struct wire_writer *out, uint32_t number, const struct event_message *event)
{
    if (event->object != NULL && event->object->kind == OBJECT_EXPOSURE)
        wire_put_bytes(out, number, event->object->value);
}

static void append_fields(struct wire_writer *out, struct slice fields)
{
    if (!out->failed && !lapse_is_ok(buf_append(out->out, fields.data, fields.len)))
        out->failed = true;
}

void event_write_exposures(struct wire_writer *out, uint32_t number, const struct event_message *event)
{
    (void)number;
    append_fields(out, event->exposures);
}

void event_write_receipts(struct wire_writer *out, uint32_t number, const struct event_message *event)
{
    (void)number;
    append_fields(out, event->receipts);
}

lapse_result event_encode(const struct event_message *event, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    event_write(&writer, event);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}
