/* The fields by which a record is found, extracted from its encoded event. The columns of local and of fetched records
 * are both derived from the event, so they can be verified against the hashed bytes. The functions are pure. */
#ifndef LAPSE_NODE_AUDIT_AUDIT_FIELDS_H
#define LAPSE_NODE_AUDIT_AUDIT_FIELDS_H

#include "base/bytes.h"
#include "base/limits.h"
#include "base/wire.h"
#include "proto/grant/use.h"

/* Maximum number of links (ids of related objects) in one record. A RECEIPTS event may refer to as many barriers as it
 * has receipts. */
#define AUDIT_LINKS_MAX LIMIT_RECEIPTS_PER_COMMAND

struct audit_fields {
    uint64_t revision;
    int64_t time_ms;
    uint32_t type;
    bool has_grant;
    uint8_t grant[16];
    /* These point into the event, and are empty if it has no such field. */
    struct slice subject, resource, actor;
    /* Sorted ids without duplicates: barriers, bulk revocations, the grant that an ACTIVATED grant extends, and the
     * task of a REQUESTED grant. */
    uint64_t links[AUDIT_LINKS_MAX];
    uint32_t n_links;
};

/* Returns the link (a lookup key) that is stored with the activation of a grant that extends `grant`. The value is
 * greater than any revision. Two grants may have the same link. */
uint64_t audit_extension_link(const uint8_t grant[16]);
/* Returns the link (a lookup key) that is stored with the grant requests of a task. The value is greater than any
 * audit_extension_link(). */
uint64_t audit_task_link(const uint8_t task[16]);

/* Extracts the fields. Returns INVALID_ARGUMENT unless `event` is a well-formed lapse.v1.Event with a revision and a
 * type. */
lapse_result audit_fields_read(struct slice event, struct audit_fields *fields,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* The fields of an event that evidence needs. Those that the event lacks are empty or zero. */
struct audit_end {
    uint32_t state;            /* The state of the grant. */
    struct slice parent, task; /* Grant ids as strings. */
    struct slice resource, ended_by, reason;
    int64_t activated_ms, deadline_ms, ended_ms;
    /* The id of the barrier that tracks the points' confirmations of the grant's end, or 0 if no confirmation is
     * needed. */
    uint64_t barrier;
    /* Fields of the event's bulk revocation. */
    struct slice bulk_revocation_by, bulk_revocation_reason;
};
void audit_end_read(struct slice event, struct audit_end *end);

/* The fields of a POINT_ENDED or POINT_FENCED event that show whether reports are lost. The slices point into it. */
struct audit_point_end {
    struct slice id, instance, ended;
    struct slice point; /* The encoded lapse.v1.Point. */
    struct use_reporter reports;
};
void audit_point_end_read(struct slice event, struct audit_point_end *end);
bool audit_point_end_guards(const struct audit_point_end *end, struct slice resource);
/* Writes the fields of a TailResponse.lost_point. They reveal nothing about resources other than `resource`. */
void audit_point_end_write_summary(struct wire_writer *writer, const struct audit_point_end *end,
                                   struct slice resource);

/* Whether an event is about a grant of `viewer`, a caller that may read only its own records. A bulk revocation is
 * AUDIT_OTHERS if its filter names another principal. */
enum audit_owner { AUDIT_NO_OWNER, AUDIT_OWN, AUDIT_OTHERS };
enum audit_owner audit_owner_of(struct slice event, struct slice viewer);

#endif
