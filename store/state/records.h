/* The compact representation of grants: 132 bytes each, in slabs (store/memory/slabs.h). Internal to store/.
 *
 * A record holds only data that cannot be derived. Strings are interned IDs, and times and revisions use six bytes.
 * Immutable parameters that many grants share (actions, limits, binding, labels, parent) are encoded into one interned
 * string, `shared`. Index links and heap positions are not replicated state. Links and positions are stored separately
 * (struct links in internal.h), so that changing them copies no slab. */
#ifndef LAPSE_STORE_STATE_RECORDS_H
#define LAPSE_STORE_STATE_RECORDS_H

#include "proto/grant/grant.h"
#include "store/memory/slabs.h"
#include "store/memory/strings.h"

/* The digest hashes the numeric fields of a record in their in-memory representation. */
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

struct grant_record {
    /* The numeric fields, from here up to `subject`, are hashed as raw bytes. */
    struct grant_id id;
    struct u48 requested_ms, activated_ms, end_recorded_ms;
    /* The deadline. Before approval, it is the requested deadline, or 0 if a duration was requested. */
    struct u48 deadline_ms;
    struct u48 requested_revision, approved_revision, activated_revision, revision;
    struct u48 approval_ms;  /* Time of the first approval. */
    uint8_t state;           /* enum grant_state, or 0 if the slot is free. */
    uint8_t n_approvals : 6; /* The first approval is in the record, the others in extra_approvals.h. */
    bool has_removed_child : 1, has_removed_extension : 1; /* See store/lookup/removed_relatives.h. */
    uint32_t uses;
    string_id subject;
    string_id resource;
    string_id requester;
    string_id ticket;
    string_id policy;
    string_id shared;                 /* Encoded by terms_write_shared(). */
    string_id justification_and_task; /* The justification, followed by NUL and the task if there is one. */
    string_id ending;                 /* ended_by, followed by NUL and the reason if there is one. */
    string_id approver;               /* Approver of the first approval. */
    string_id comment;
    /* The recorded use. If the grant was used, these fields are hashed as a separate part of the store's digest. */
    uint32_t times_used;
    struct u48 first_use_ms, last_use_ms;
};
_Static_assert(sizeof(struct grant_record) == 132, "the digest requires a record without padding");
_Static_assert(SLAB_ITEMS == 4096 / sizeof(struct grant_record), "a slab fills one page");

/* Returns the record in a directory of slabs, which is either the store's or a view's. */
static inline const struct grant_record *record_at(uint8_t *const *directory, uint32_t slot)
{
    return slabs_in(directory, sizeof(struct grant_record), slot);
}

/* Returns the record for writing (see slabs_edit). */
static inline struct grant_record *record_edit(struct slabs *records, uint32_t slot)
{
    return slabs_edit(records, slot);
}

/* record_read() expands a record and its extra entry, which may be NULL, into `grant`. The slices point into the chunks
 * and the entry. */
struct extra_approvals;
void record_read(const struct grant_record *record, const struct extra_approvals *extra, uint8_t *const *chunks,
                 struct grant *grant);
/* Returns the time at which an undecided request with these parameters times out. */
int64_t pending_until_ms(const struct grant *terms, int64_t requested_ms);

#endif
