/* What the store keeps of bulk revocations. What they do: store/grants/bulk_revocations.h. Internal to
 * store/. */
#ifndef LAPSE_STORE_STATE_BULK_REVOCATION_STATE_H
#define LAPSE_STORE_STATE_BULK_REVOCATION_STATE_H

#include "store/memory/strings.h"
#include "store/state/digest.h"

/* How a bulk revocation gets to its grants. This is state, and so in snapshots. */
enum bulk_revocation_way {
    BULK_REVOCATION_WAITS = 0,
    BULK_REVOCATION_COLLECTS = 1, /* looks at all live grants, `left` slices more */
    BULK_REVOCATION_ENDS = 2,     /* what was collected, in the order of the requests */
    BULK_REVOCATION_CHILDREN = 3, /* along the children of filter.parent */
    BULK_REVOCATION_ALONG = 4     /* + enum index_kind: along that list */
};

#define BULK_REVOCATION_NAMES_MAX 33u

/* All names of a person when the bulk revocation began. Later changes of accounts must not change its matches. */
struct bulk_revocation_names {
    string_id names[BULK_REVOCATION_NAMES_MAX];
    uint32_t n; /* 0: the filter does not have this member. */
};

struct bulk_revocation_entry {
    uint64_t id; /* revision */
    string_id subject, resource, requester, approver, ticket, policy, binding, label, person, responsible, by, reason;
    struct bulk_revocation_names person_names, responsible_names;
    struct grant_id parent, task_id;
    uint32_t states;
    uint64_t policy_version;
    bool disallowed; /* only what the policy, which the filter names, would not allow any more */
    uint32_t way, left;
    uint64_t after;          /* along a list: the order of the last one looked at, see bulk_revocation_walk.c */
    uint64_t grants;         /* ended so far, those below included */
    struct store_digest sum; /* its part of the store's */
};

/* How far this process has come with the bulk revocation at work. Not state: a restore derives it. */
struct bulk_revocation_walk {
    uint32_t next; /* slot: to be looked at, 0 at the end of a list; the first one not collected yet */
    struct bulk_revocation_run *runs;
    uint32_t n_runs;
};

struct bulk_revocations {
    /* By id; the first one is in progress. Two more: for a bulk revocation that is done at once, and for a task that it ends. */
    struct bulk_revocation_entry entries[LIMIT_BULK_REVOCATIONS + 2];
    uint32_t n;
    struct bulk_revocation_walk walk;
};

#endif
