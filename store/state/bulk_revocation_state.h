/* The stored state of bulk revocations. store/grants/bulk_revocations.h describes their behavior. Internal to
 * store/. */
#ifndef LAPSE_STORE_STATE_BULK_REVOCATION_STATE_H
#define LAPSE_STORE_STATE_BULK_REVOCATION_STATE_H

#include "store/memory/strings.h"
#include "store/state/digest.h"

/* The scan method of a bulk revocation. It is replicated state, and therefore part of snapshots. */
enum bulk_revocation_method {
    BULK_REVOCATION_QUEUED = 0,
    BULK_REVOCATION_COLLECTING = 1, /* Scans all live grants; `left` slices remain. */
    BULK_REVOCATION_REVOKING = 2,   /* Revokes the collected grants in request order. */
    BULK_REVOCATION_BY_PARENT = 3,  /* Follows the children of filter.parent. */
    BULK_REVOCATION_BY_INDEX = 4    /* Plus an enum index_kind: follows that index list. */
};

#define BULK_REVOCATION_NAMES_MAX 33u

/* All names of a person when the bulk revocation began. Later changes of accounts must not change its matches. */
struct bulk_revocation_names {
    string_id names[BULK_REVOCATION_NAMES_MAX];
    uint32_t n; /* 0: the filter does not have this member. */
};

struct bulk_revocation_entry {
    uint64_t id; /* The revision at which it started. */
    string_id subject, resource, requester, approver, ticket, policy, binding, label, person, responsible, by, reason;
    struct bulk_revocation_names person_names, responsible_names;
    struct grant_id parent, task_id;
    uint32_t states;
    uint64_t policy_version;
    bool disallowed; /* Covers only grants that the filter's policy would no longer allow. */
    uint32_t method, left;
    uint64_t after;          /* On a list: the sort key of the last examined grant (see bulk_revocation_walk.c). */
    uint64_t grants;         /* Number of grants revoked so far, including descendants. */
    struct store_digest sum; /* Its contribution to the store's digest. */
};

/* This process's position in the bulk revocation in progress. It is not replicated state; a restore derives it. */
struct bulk_revocation_walk {
    /* On a list: the next slot to examine, or 0 at the end. While collecting: the first slot not yet collected. */
    uint32_t next;
    struct bulk_revocation_run *runs;
    uint32_t n_runs;
};

struct bulk_revocations {
    /* Sorted by ID; the first is in progress. The two extra entries are for a bulk revocation that completes
     * immediately, and for a task that it terminates. */
    struct bulk_revocation_entry entries[LIMIT_BULK_REVOCATIONS + 2];
    uint32_t n;
    struct bulk_revocation_walk walk;
};

#endif
