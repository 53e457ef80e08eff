/* Encodes an event (lapse.v1.Event) once, straight from plain data. Watchers, enforcement points and the audit get
 * these same bytes, and the audit chain (proto/grant/chain.h) hashes them. */
#ifndef LAPSE_PROTO_COMMAND_EVENT_H
#define LAPSE_PROTO_COMMAND_EVENT_H

#include "base/wire.h"
#include "proto/command/objects.h"
#include "proto/command/point.h"
#include "proto/grant/use.h"

/* What one member of the cluster may do. */
struct role_binding {
    struct slice member;
    uint32_t roles;                 /* bits of enum role */
    struct slice scope;             /* of an enforcer; empty: all */
    int64_t certificate_expires_ms; /* when an operator's offline certificate ends; 0: none is registered */
};

/* `type` is an enum store_event_type, which equals lapse.v1.EventType. Pointers are NULL when the event has nothing of
 * that kind. */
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
    struct slice actor;
    const struct object *object;
    struct slice receipts;  /* fields FIELD_EVENT_RECEIPTS, encoded */
    struct slice exposures; /* fields FIELD_EVENT_EXPOSURES, encoded */
    struct slice domains;
    struct slice changes; /* a lapse.v1.ChangeSet, encoded */
    uint64_t barrier_id;  /* the barrier that points confirm; 0: there is none */
    bool has_barrier_points;
    uint32_t barrier_points;
    uint32_t level;
};

/* RESOURCE_EXHAUSTED at the buffer's bound; `out` then holds a fragment that must be dropped. */
lapse_result event_encode(const struct event_message *event, struct buf *out) LAPSE_MUST_USE;

/* The name of one bit of enum role: "requester", ... NULL for anything else. */
const char *role_name(uint32_t role);

/* Fields that the generated codecs leave to handwritten code (proto/model.ini). */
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
