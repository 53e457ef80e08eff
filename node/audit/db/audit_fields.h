/* The fields by which a record is found, taken from its event's bytes. Our own records and those of peers are treated
 * the same, so the columns can be verified from the hashed bytes. Pure. */
#ifndef LAPSE_NODE_AUDIT_AUDIT_FIELDS_H
#define LAPSE_NODE_AUDIT_AUDIT_FIELDS_H

#include "base/bytes.h"
#include "base/limits.h"

/* A RECEIPTS event may be about as many barriers as it has receipts. */
#define AUDIT_LINKS_MAX LIMIT_RECEIPTS_PER_COMMAND

struct audit_fields {
    uint64_t revision;
    int64_t time_ms;
    uint32_t type;
    bool has_grant;
    uint8_t grant[16];
    /* The event's subject, resource and actor; empty: none. Slices borrow from the event. */
    struct slice subject, resource, actor;
    /* Barriers and bulk revocations by id, ascending, each once; the grant that an ACTIVATED one extends; the task of a REQUESTED one. */
    uint64_t links[AUDIT_LINKS_MAX];
    uint32_t n_links;
};

/* Returns the link stored with a grant that extends this one. It is greater than any revision. Two grants may have the
 * same link. */
uint64_t audit_extension_link(const uint8_t grant[16]);
/* The same for the requests of a task. It is greater than those links, too. */
uint64_t audit_task_link(const uint8_t task[16]);

/* INVALID_ARGUMENT unless `event` is a lapse.v1.Event with a revision, a time and a type. */
lapse_result audit_fields_read(struct slice event, struct audit_fields *fields,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* What evidence needs to know of an event; empty and zero where it is not of that kind. */
struct audit_end {
    uint32_t state;            /* of its grant */
    struct slice parent, task; /* text */
    struct slice ended_by, reason;
    int64_t deadline_ms;
    /* The id of the barrier by which points had to confirm this end; 0 if it needs no confirmation. */
    uint64_t barrier;
    /* Of its bulk revocation. */
    uint64_t bulk_revocation;
    struct slice bulk_revocation_by, bulk_revocation_reason;
};
void audit_end_read(struct slice event, struct audit_end *end);

/* Whether an event is about the viewer's own grant. A bulk revocation counts as others' when its terms name somebody
 * else. */
enum audit_owner { AUDIT_NOBODYS, AUDIT_OWN, AUDIT_OTHERS };
enum audit_owner audit_owner_of(struct slice event, struct slice viewer);

#endif
