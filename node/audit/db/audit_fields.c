/* Extracts the columns of a record from its event. An event contains at most one nested message, such as a grant or a
 * lock, and a table maps that message's fields to columns. */
#include "node/audit/db/audit_fields.h"

#include "base/check.h"
#include "base/wire.h"
#include "proto/command/event_types.h"
#include "proto/model.h"
#include "proto/grant/lock.h"

/* Field numbers from objects.proto. tests/unit/node/audit/test_audit_frame.c compares them with the generated ones. */
enum {
    LOCK_KIND = 2,
    LOCK_TARGET = 3,
    ELIGIBILITY_MEMBER = 2,
    REVIEW_NAME = 1,
    REVIEW_SUBJECT = 2,
    REVIEW_RESOURCE = 4,
    PROBE_REPORT_RESOURCE = 3,
};

/* Values of an event's type. The type is encoded before the event's nested message, such as a grant. */
#define TYPE_REQUESTED 1u
#define TYPE_ACTIVATED 3u

/* For each nested message of an event, the number of the field that supplies each column, or 0 if no field does. */
static const struct about {
    uint32_t message;
    uint32_t grant, subject, resource, link;
} abouts[] = {
    {FIELD_EVENT_GRANT, FIELD_GRANT_ID, FIELD_GRANT_SUBJECT, FIELD_GRANT_RESOURCE, 0},
    {FIELD_EVENT_ROLES, 0, FIELD_ROLE_BINDING_MEMBER, 0, 0},
    {FIELD_EVENT_POINT, 0, FIELD_POINT_PRINCIPAL, 0, 0},
    {FIELD_EVENT_BARRIER, FIELD_BARRIER_GRANT_ID, 0, 0, FIELD_BARRIER_ID},
    {FIELD_EVENT_SESSION, FIELD_SESSION_GRANT_ID, 0, 0, 0},
    {FIELD_EVENT_USE, FIELD_GRANT_USE_GRANT_ID, FIELD_GRANT_USE_SUBJECT, FIELD_GRANT_USE_RESOURCE, 0},
    {FIELD_EVENT_BULK_REVOCATION, 0, 0, 0, FIELD_BULK_REVOCATION_ID},
    {FIELD_EVENT_ELIGIBILITY, 0, ELIGIBILITY_MEMBER, 0, 0},
    {FIELD_EVENT_REVIEW, REVIEW_NAME, REVIEW_SUBJECT, REVIEW_RESOURCE, 0},
    {FIELD_EVENT_RECEIPTS, 0, 0, 0, FIELD_RECEIPT_BARRIER},
    {FIELD_EVENT_LEAVER, 0, FIELD_LEAVER_PERSON, 0, 0},
    {FIELD_EVENT_PROBE, 0, 0, PROBE_REPORT_RESOURCE, 0},
    {FIELD_EVENT_STANDING, 0, 0, FIELD_STANDING_SCAN_RESOURCE, 0},
    {FIELD_EVENT_TASK, FIELD_TASK_ID, FIELD_TASK_AGENT, 0, 0},
};

static const struct about *about_of(uint32_t message)
{
    for (size_t i = 0; i < ARRAY_LEN(abouts); i++)
        if (abouts[i].message == message)
            return &abouts[i];
    return NULL;
}

static void take_grant(struct slice text, struct audit_fields *fields)
{
    struct grant_id id;
    if (!lapse_is_ok(grant_id_parse(text, &id)))
        return;
    _Static_assert(sizeof id == sizeof fields->grant, "a grant's id fills its column");
    memcpy(fields->grant, &id, sizeof fields->grant);
    fields->has_grant = true;
}

/* Inserts a link in sorted order, searching from the back, because receipts are nearly sorted by barrier. */
static void take_link(uint64_t link, struct audit_fields *fields)
{
    uint32_t at = fields->n_links;
    while (at > 0 && fields->links[at - 1] >= link)
        at--;
    if (at < fields->n_links && fields->links[at] == link)
        return;
    if (fields->n_links == AUDIT_LINKS_MAX)
        return;
    memmove(&fields->links[at + 1], &fields->links[at], (fields->n_links - at) * sizeof fields->links[0]);
    fields->links[at] = link;
    fields->n_links++;
}

uint64_t audit_extension_link(const uint8_t grant[16])
{
    uint64_t link = 1;
    for (int i = 9; i < 16; i++) /* Use the id's random part. */
        link = link << 8 | grant[i];
    return link;
}

uint64_t audit_task_link(const uint8_t task[16])
{
    return audit_extension_link(task) << 1;
}

static void take_member(const struct about *about, const struct wire_field *member, struct audit_fields *fields)
{
    bool is_text = member->type == WIRE_BYTES;
    if (member->number == about->grant && is_text) {
        take_grant(member->bytes, fields);
    } else if (member->number == about->subject && is_text) {
        fields->subject = member->bytes;
    } else if (member->number == about->resource && is_text) {
        fields->resource = member->bytes;
    } else if (member->number == about->link && member->type == WIRE_VARINT && member->value <= INT64_MAX) {
        take_link(member->value, fields);
    } else if (about->message == FIELD_EVENT_GRANT && member->number == FIELD_GRANT_EXTENDS && is_text &&
               fields->type == TYPE_ACTIVATED) {
        struct grant_id id;
        if (lapse_is_ok(grant_id_parse(member->bytes, &id)))
            take_link(audit_extension_link(id.bytes), fields);
    } else if (about->message == FIELD_EVENT_GRANT && member->number == FIELD_GRANT_TASK_ID && is_text &&
               fields->type == TYPE_REQUESTED) {
        struct grant_id id;
        if (lapse_is_ok(grant_id_parse(member->bytes, &id)))
            take_link(audit_task_link(id.bytes), fields);
    }
}

/* A lock's kind determines whether its target is a subject or a resource. */
static bool take_lock(struct slice bytes, struct audit_fields *fields)
{
    struct wire_reader wire = wire_reader(bytes);
    struct wire_field member;
    struct slice target = slice_of(NULL, 0);
    uint64_t kind = 0;
    while (wire_next(&wire, &member)) {
        if (member.number == LOCK_KIND && member.type == WIRE_VARINT)
            kind = member.value;
        else if (member.number == LOCK_TARGET && member.type == WIRE_BYTES)
            target = member.bytes;
    }
    if (kind == LOCK_SUBJECT)
        fields->subject = target;
    else if (kind == LOCK_RESOURCE)
        fields->resource = target;
    return !wire.failed;
}

static bool take_message(struct slice bytes, uint32_t message, struct audit_fields *fields)
{
    const struct about *about = about_of(message);
    struct wire_reader wire = wire_reader(bytes);
    struct wire_field member;
    if (message == FIELD_EVENT_LOCK)
        return take_lock(bytes, fields);
    if (about == NULL)
        return true;
    while (wire_next(&wire, &member))
        take_member(about, &member, fields);
    return !wire.failed;
}

static bool take_field(const struct wire_field *field, struct audit_fields *fields)
{
    switch (field->number) {
    case FIELD_EVENT_REVISION:
        fields->revision = field->value;
        return field->type == WIRE_VARINT && field->value <= INT64_MAX;
    case FIELD_EVENT_TIME_MS:
        fields->time_ms = (int64_t)field->value;
        return field->type == WIRE_VARINT && field->value <= INT64_MAX;
    case FIELD_EVENT_TYPE:
        fields->type = (uint32_t)field->value;
        return field->type == WIRE_VARINT && field->value < EVENT_TYPES_MAX;
    case FIELD_EVENT_ACTOR:
        fields->actor = field->bytes;
        return field->type == WIRE_BYTES;
    default:
        return field->type != WIRE_BYTES || take_message(field->bytes, field->number, fields);
    }
}

lapse_result audit_fields_read(struct slice event, struct audit_fields *fields, struct lapse_error *error)
{
    struct wire_reader wire = wire_reader(event);
    struct wire_field field;
    *fields = (struct audit_fields){.n_links = 0};
    while (wire_next(&wire, &field))
        if (!take_field(&field, fields))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "field %u of an event is malformed", field.number);
    if (wire.failed || fields->revision == 0 || fields->type == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%zu bytes are not a valid event", event.len);
    return lapse_ok();
}

/* --- Evidence ----------------------------------------------------------------------------------------------------- */

static void read_grant(struct slice bytes, struct audit_end *end)
{
    struct wire_reader wire = wire_reader(bytes);
    struct wire_field field;
    while (wire_next(&wire, &field)) {
        if (field.number == FIELD_GRANT_STATE)
            end->state = (uint32_t)field.value;
        else if (field.number == FIELD_GRANT_PARENT)
            end->parent = field.bytes;
        else if (field.number == FIELD_GRANT_ENDED_BY)
            end->ended_by = field.bytes;
        else if (field.number == FIELD_GRANT_REASON)
            end->reason = field.bytes;
        else if (field.number == FIELD_GRANT_DEADLINE_MS)
            end->deadline_ms = (int64_t)field.value;
        else if (field.number == FIELD_GRANT_RESOURCE)
            end->resource = field.bytes;
        else if (field.number == FIELD_GRANT_ACTIVATED_MS)
            end->activated_ms = (int64_t)field.value;
        else if (field.number == FIELD_GRANT_ENDED_MS)
            end->ended_ms = (int64_t)field.value;
        else if (field.number == FIELD_GRANT_TASK_ID)
            end->task = field.bytes;
    }
}

static void read_bulk_revocation(struct slice bytes, struct audit_end *end)
{
    struct wire_reader wire = wire_reader(bytes);
    struct wire_field field;
    while (wire_next(&wire, &field)) {
        if (field.number == FIELD_BULK_REVOCATION_BY)
            end->bulk_revocation_by = field.bytes;
        else if (field.number == FIELD_BULK_REVOCATION_REASON)
            end->bulk_revocation_reason = field.bytes;
    }
}

void audit_end_read(struct slice event, struct audit_end *end)
{
    struct wire_reader wire = wire_reader(event);
    struct wire_field field;
    *end = (struct audit_end){.state = 0};
    while (wire_next(&wire, &field)) {
        if (field.number == FIELD_EVENT_GRANT && field.type == WIRE_BYTES)
            read_grant(field.bytes, end);
        else if (field.number == FIELD_EVENT_BULK_REVOCATION && field.type == WIRE_BYTES)
            read_bulk_revocation(field.bytes, end);
        else if (field.number == FIELD_EVENT_BARRIER_ID && field.type == WIRE_VARINT)
            end->barrier = field.value;
    }
}

void audit_point_end_read(struct slice event, struct audit_point_end *end)
{
    const struct slice point = wire_find(event, FIELD_EVENT_POINT).bytes;
    *end = (struct audit_point_end){.id = wire_find(point, FIELD_POINT_ID).bytes,
                                    .ended = wire_find(point, FIELD_POINT_ENDED).bytes,
                                    .instance = wire_find(point, FIELD_POINT_INSTANCE).bytes,
                                    .point = point};
    end->reports =
        (struct use_reporter){.registered_ms = (int64_t)wire_find(point, FIELD_POINT_REGISTERED_MS).value,
                              .through_ms = (int64_t)wire_find(point, FIELD_POINT_USE_THROUGH_MS).value,
                              .lost_ms = (int64_t)wire_find(point, FIELD_POINT_USE_LOST_MS).value,
                              .ended_ms = (int64_t)wire_find(event, FIELD_EVENT_TIME_MS).value,
                              .fenced_ms = wire_find(point, FIELD_POINT_FENCED).value != 0 ? USE_FENCED_EARLIER : 0,
                              .lease_ms = (uint32_t)wire_find(point, FIELD_POINT_LEASE_MS).value,
                              .is_complete = wire_find(point, FIELD_POINT_USE_COMPLETE).value != 0,
                              .is_synchronizing = wire_find(point, FIELD_POINT_SYNCHRONIZING).value != 0,
                              .has_left = slice_equal(end->ended, slice_str("LEFT")),
                              .is_placeholder = slice_equal(end->id, slice_str(POINT_BEFORE_RESTORE))};
}

bool audit_point_end_guards(const struct audit_point_end *end, struct slice resource)
{
    struct wire_reader wire = wire_reader(end->point);
    struct wire_field field;
    while (wire_next(&wire, &field))
        if (field.number == FIELD_POINT_SCOPE && resource_overlaps(field.bytes, resource))
            return true;
    return false;
}

void audit_point_end_write_summary(struct wire_writer *writer, const struct audit_point_end *end, struct slice resource)
{
    const struct use_reporter *reports = &end->reports;
    wire_put_bytes(writer, FIELD_POINT_ID, end->id);
    wire_put_bytes(writer, FIELD_POINT_INSTANCE, end->instance);
    wire_put_bytes(writer, FIELD_POINT_SCOPE, resource);
    wire_put_uint(writer, FIELD_POINT_LEASE_MS, reports->lease_ms);
    wire_put_uint(writer, FIELD_POINT_REGISTERED_MS, (uint64_t)reports->registered_ms);
    wire_put_bytes(writer, FIELD_POINT_ENDED, end->ended);
    wire_put_uint(writer, FIELD_POINT_TERMINATION, wire_find(end->point, FIELD_POINT_TERMINATION).value);
    wire_put_uint(writer, FIELD_POINT_ABSENT_SINCE_MS, (uint64_t)reports->ended_ms);
    wire_put_uint(writer, FIELD_POINT_USE_THROUGH_MS, (uint64_t)reports->through_ms);
    wire_put_uint(writer, FIELD_POINT_USE_LOST_MS, (uint64_t)reports->lost_ms);
    wire_put_uint(writer, FIELD_POINT_USE_COMPLETE, reports->is_complete);
}

/* --- Visibility --------------------------------------------------------------------------------------------------- */

static bool is_grant_of(struct slice grant, struct slice viewer)
{
    struct wire_reader wire = wire_reader(grant);
    struct wire_field field;
    while (wire_next(&wire, &field))
        if ((field.number == FIELD_GRANT_SUBJECT || field.number == FIELD_GRANT_REQUESTER ||
             field.number == FIELD_GRANT_RESPONSIBLE) &&
            slice_equal(field.bytes, viewer))
            return true;
    return false;
}

/* Returns whether the filter of a bulk revocation names a principal other than the viewer. */
static bool names_others(struct slice bulk, struct slice viewer)
{
    struct wire_reader wire = wire_reader(bulk);
    struct wire_field field;
    while (wire_next(&wire, &field)) {
        bool is_name =
            field.number == FIELD_BULK_REVOCATION_SUBJECT || field.number == FIELD_BULK_REVOCATION_REQUESTER ||
            field.number == FIELD_BULK_REVOCATION_APPROVER || field.number == FIELD_BULK_REVOCATION_PERSON ||
            field.number == FIELD_BULK_REVOCATION_BINDING || field.number == FIELD_BULK_REVOCATION_RESPONSIBLE;
        if (is_name && !slice_equal(field.bytes, viewer))
            return true;
    }
    return false;
}

enum audit_owner audit_owner_of(struct slice event, struct slice viewer)
{
    struct wire_reader wire = wire_reader(event);
    struct wire_field field;
    enum audit_owner owner = AUDIT_NO_OWNER;
    while (wire_next(&wire, &field)) {
        if (field.number == FIELD_EVENT_BULK_REVOCATION && field.type == WIRE_BYTES)
            owner = names_others(field.bytes, viewer) ? AUDIT_OTHERS : AUDIT_NO_OWNER;
        else if (field.number == FIELD_EVENT_GRANT && field.type == WIRE_BYTES)
            owner = is_grant_of(field.bytes, viewer) ? AUDIT_OWN : AUDIT_OTHERS;
    }
    return owner;
}
