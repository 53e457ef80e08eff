/* Grants in their compact form: 132 bytes each, in slabs (store/memory/slabs.h). Internal to store/.
 *
 * A record holds what can't be derived. Strings are interned ids; times and revisions take six bytes. Terms that never
 * change and that many grants share (actions, limits, binding, labels, parent) are one interned string of wire bytes,
 * `shared`. Index links, heap positions and the like aren't state and are kept elsewhere (struct links in internal.h),
 * so that changing them copies nothing. */
#ifndef LAPSE_STORE_STATE_RECORDS_H
#define LAPSE_STORE_STATE_RECORDS_H

#include "proto/grant/grant.h"
#include "store/memory/slabs.h"
#include "store/memory/strings.h"

/* The digest reads numbers of records as they lie in memory. */
_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "digests would differ between machines");

/* A time or a revision below 2^48. */
struct u48 {
    uint16_t parts[3];
};

static inline uint64_t u48_get(struct u48 number)
{
    return number.parts[0] | (uint64_t)number.parts[1] << 16 | (uint64_t)number.parts[2] << 32;
}

static inline struct u48 u48_of(uint64_t value)
{
    return (struct u48){{(uint16_t)value, (uint16_t)(value >> 16), (uint16_t)(value >> 32)}};
}

#define U48_MAX ((1ULL << 48) - 1)

struct record {
    /* From here to `subject`: what changes in numbers; hashed as it lies. */
    struct grant_id id;
    struct u48 requested_ms, activated_ms, end_recorded_ms;
    struct u48 deadline_ms; /* before the decision: the moment asked for, 0 when a duration was */
    struct u48 requested_revision, approved_revision, activated_revision, revision;
    struct u48 approval_ms; /* of the first approval */
    uint8_t state;          /* enum grant_state; 0: the slot is free */
    uint8_t n_approvals;    /* the first one is here, the others in its extra: extra_approvals.h */
    uint32_t uses;
    string_id subject;
    string_id resource;
    string_id requester;
    string_id ticket;
    string_id policy;
    string_id shared;   /* terms_write_shared() */
    string_id story;    /* justification, then NUL and task if there is one */
    string_id ending;   /* ended_by, then NUL and reason if there is one */
    string_id approver; /* of the first approval */
    string_id comment;
    /* Its recorded use: a part of its own in the digest, when there is any. */
    uint32_t times_used;
    struct u48 first_use_ms, last_use_ms;
};
_Static_assert(sizeof(struct record) == 132, "no holes: the numbers are hashed");
_Static_assert(SLAB_ITEMS == 4096 / sizeof(struct record), "a slab fills one page");

/* In a directory of slabs, the present one or a view's. */
static inline const struct record *record_at(uint8_t *const *directory, uint32_t slot)
{
    return slabs_in(directory, sizeof(struct record), slot);
}

/* For writing: see slabs_edit. */
static inline struct record *record_edit(struct slabs *records, uint32_t slot)
{
    return slabs_edit(records, slot);
}

/* The grant that a record and its extra (NULL: none) stand for. Slices point into the chunks and the extra. */
struct extra_approvals;
void record_read(const struct record *record, const struct extra_approvals *extra, uint8_t *const *chunks,
                 struct grant *grant);
/* When an undecided request lapses, by the terms that were asked for. */
int64_t pending_until_ms(const struct grant *terms, int64_t requested_ms);

#endif
