/* Encodes an event (lapse.v1.Event) once, directly from the C structs. Watchers, enforcement points and the audit log
 * receive the same bytes, and the audit chain (proto/grant/chain.h) hashes them. */
#ifndef LAPSE_PROTO_COMMAND_EVENT_H
#define LAPSE_PROTO_COMMAND_EVENT_H

#include "base/wire.h"
#include "proto/command/membership.h"
#include "proto/command/objects.h"
#include "proto/command/point.h"
#include "proto/grant/use.h"

/* The roles of a principal, group or prefix. */
struct role_binding {
    struct slice member;
    uint32_t roles;                 /* Bit set of enum role. */
    struct slice scope;             /* The resources that an enforcer may guard; empty means all. */
    int64_t certificate_expires_ms; /* Expiry of an operator's offline certificate; 0 if none is registered. */
};

/* An event to encode. `type` is an enum store_event_type, whose values equal those of lapse.v1.EventType. A pointer is
 * NULL if the event has no such part. */
struct event_message {
    uint64_t revision;
    int64_t time_ms;
    uint32_t type;
    const struct grant *grant;
    const struct role_binding *roles;
    const struct point *point;
    const struct barrier *barrier;
    const struct session *session;
    const struct grant_use *use;
    const struct bulk_revocation *bulk_revocation;
    const struct verification *verification;
    const struct membership_change *membership;
    struct slice actor;
    const struct object *object;
    struct slice receipts;  /* Encoded FIELD_EVENT_RECEIPTS fields. */
    struct slice exposures; /* Encoded FIELD_EVENT_EXPOSURES fields. */
    struct slice domains;
    struct slice changes; /* An encoded lapse.v1.ChangeSet. */
    uint64_t barrier_id;  /* The barrier that points confirm, or 0. */
    bool has_barrier_points;
    uint32_t barrier_points;
    uint32_t level;
};

/* Appends an encoded event. Returns RESOURCE_EXHAUSTED if the buffer is full; `out` then holds a fragment that the
 * caller must discard. */
lapse_result event_encode(const struct event_message *event, struct buf *out) LAPSE_MUST_USE;

/* Returns the name of one bit of enum role, such as "requester", or NULL for any other value. */
const char *role_name(uint32_t role);

/* Handwritten encoders for the fields that the generated codecs omit (proto/model.ini). */
void role_binding_write_roles(struct wire_writer *out, uint32_t number, const struct role_binding *binding);
void role_binding_write_scope(struct wire_writer *out, uint32_t number, const struct role_binding *binding);
void point_write_scope(struct wire_writer *out, uint32_t number, const struct point *point);
void point_write_ended(struct wire_writer *out, uint32_t number, const struct point *point);
void event_write_object(struct wire_writer *out, uint32_t number, const struct event_message *event);
void event_write_epoch_start(struct wire_writer *out, uint32_t number, const struct event_message *event);
void event_write_cluster_time(struct wire_writer *out, uint32_t number, const struct event_message *event);
void event_write_lifecycle(struct wire_writer *out, uint32_t number, const struct event_message *event);
void event_write_preference(struct wire_writer *out, uint32_t number, const struct event_message *event);
void event_write_later_object(struct wire_writer *out, uint32_t number, const struct event_message *event);
void event_write_role_expiry(struct wire_writer *out, uint32_t number, const struct event_message *event);
void event_write_task(struct wire_writer *out, uint32_t number, const struct event_message *event);
void event_write_exposure(struct wire_writer *out, uint32_t number, const struct event_message *event);
void event_write_exposures(struct wire_writer *out, uint32_t number, const struct event_message *event);
void event_write_receipts(struct wire_writer *out, uint32_t number, const struct event_message *event);

#endif
