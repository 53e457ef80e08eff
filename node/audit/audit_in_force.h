/* Finds the grants that were active at a given time: those that were activated before it, and whose end had not been
 * recorded by then. The record of a grant's end may be many segments after its activation, so the ends are looked up
 * for a whole page of grants at once. */
#ifndef LAPSE_NODE_AUDIT_AUDIT_IN_FORCE_H
#define LAPSE_NODE_AUDIT_AUDIT_IN_FORCE_H

#include "node/audit/db/audit_db.h"

#define AUDIT_IN_FORCE_MAX LIMIT_PAGE

struct audit_in_force {
    int64_t at_ms;
    struct audit_candidate {
        /* The grant's ACTIVATED record. `record.event` points into the copy of the event in this struct. */
        struct audit_record record;
        struct blob *event;
        uint8_t grant[16];
        bool has_ended;
    } *candidates;
    uint32_t n, capacity;
};

/* Adds an ACTIVATED record, unless the grant's deadline had passed at `at_ms`. Returns false if the list is now
 * full. */
bool audit_in_force_add(struct audit_in_force *in_force, const struct audit_record *record, struct slice grant);
/* Marks the grants that had ended before revision `begin`. See sqlite_file.h for the errors. */
lapse_result audit_in_force_sift(struct audit_in_force *in_force, struct audit_db *db, uint64_t begin,
                                 struct lapse_error *error) LAPSE_MUST_USE;
void audit_in_force_clear(struct audit_in_force *in_force);
void audit_in_force_free(struct audit_in_force *in_force);

#endif
