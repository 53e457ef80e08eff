/* Which grants were in force at a moment: those that began before it, and whose end had not been recorded by then. An
 * end may lie many segments later than the beginning, so it is looked for once for a page of them. */
#ifndef LAPSE_NODE_AUDIT_AUDIT_IN_FORCE_H
#define LAPSE_NODE_AUDIT_AUDIT_IN_FORCE_H

#include "node/audit/db/audit_db.h"

#define AUDIT_IN_FORCE_MAX LIMIT_PAGE

struct audit_in_force {
    int64_t at_ms;
    struct audit_candidate {
        struct audit_record record; /* its event is a copy */
        struct blob *event;
        uint8_t grant[16];
        bool has_ended;
    } * candidates;
    uint32_t n, capacity;
};

/* Adds an ACTIVATED record, unless the grant's deadline had passed at the moment. Returns false if there is no room for
 * another. */
bool audit_in_force_add(struct audit_in_force *in_force, const struct audit_record *record, struct slice grant);
/* Marks the grants that had ended before the record `begin`. Errors: sqlite_file.h. */
lapse_result audit_in_force_sift(struct audit_in_force *in_force, struct audit_db *db, uint64_t begin,
                                 struct lapse_error *error) LAPSE_MUST_USE;
void audit_in_force_clear(struct audit_in_force *in_force);
void audit_in_force_free(struct audit_in_force *in_force);

#endif
