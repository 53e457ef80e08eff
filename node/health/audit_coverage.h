/* Compares the audit inventories of all members, to find the records that a member still has to fetch, that only one
 * member stores, or that are lost (docs/design/audit.md#replacing-nodes). The functions are pure. */
#ifndef LAPSE_NODE_HEALTH_AUDIT_COVERAGE_H
#define LAPSE_NODE_HEALTH_AUDIT_COVERAGE_H

#include "base/limits.h"
#include "node/audit/audit.h"

struct audit_coverage {
    struct audit_member {
        uint64_t id;
        bool is_current;                  /* False if the member has stopped reporting `inventory`. */
        bool is_replaying;                /* The member is replaying its Raft log, which may fill its gaps. */
        struct audit_inventory inventory; /* The member's last report. It is unknown if there was none. */
    } members[LIMIT_PEERS];
    uint32_t n_members;
};

/* Finds the records that no member stores. A member that is down still counts with its last report, because it may
 * return. While any member is replaying or has an unknown inventory, no further record counts as lost. The records in
 * `previous` stay lost until a member reports them or retention passes them. `loss` must not be `previous`. */
void audit_coverage_find_loss(const struct audit_coverage *coverage, const struct audit_loss *previous,
                              struct audit_loss *loss);
/* Returns the number of records that a member lacks, except in the gaps that it can never fill because of `loss`. */
uint64_t audit_coverage_count_missing(const struct audit_inventory *inventory, const struct audit_loss *loss);
/* Returns true if the member at position `leaving` may store records that no other member currently reports and that
 * are not in `loss`, and sets `*range` to the first such range. `revision` is the store's revision. A member that has
 * reached `settled`, an earlier revision, is assumed to be writing the later records from its Raft log. */
bool audit_coverage_find_last_copy(const struct audit_coverage *coverage, const struct audit_loss *loss,
                                   uint32_t leaving, uint64_t settled, uint64_t revision, struct revision_range *range);

#endif
