/* The stored state of bulk revocations. store/grants/bulk_revocations.h describes their behavior. Internal to
 * store/. */
#ifndef LAPSE_STORE_STATE_BULK_REVOCATION_STATE_H
#define LAPSE_STORE_STATE_BULK_REVOCATION_STATE_H

#include "store/memory/strings.h"
#include "store/state/digest.h"

/* The scan method of a bulk revocation. It is replicated state, and therefore part of snapshots. */
enum bulk_revocation_method {
    BULK_REVOCATION_QUEUED = 0,
    BULK_REVOCATION_COLLECTING = 1, /* Scans all live grants to collect the matches; `left` steps remain. */
    BULK_REVOCATION_REVOKING = 2,   /* Revokes the collected grants in request order. */
    BULK_REVOCATION_BY_PARENT = 3,  /* Follows the children of filter.parent. */
    /* Follows an index list; the value is BULK_REVOCATION_BY_INDEX plus the enum index_kind. */
    BULK_REVOCATION_BY_INDEX = 4
};

#define BULK_REVOCATION_NAMES_MAX 33u

/* All names of a person when the bulk revocation began. Later changes of accounts must not change which grants the bulk
 * revocation matches. */
struct bulk_revocation_names {
    string_id names[BULK_REVOCATION_NAMES_MAX];
    uint32_t n; /* Number of names; 0 if the filter does not name this person. */
};

struct bulk_revocation_entry {
    uint64_t id; /* The revision at which the bulk revocation started. */
#define DECLARE_INTERNED(name) string_id name;
    FILTER_STRINGS(DECLARE_INTERNED)
#undef DECLARE_INTERNED
    FILTER_IDS(FILTER_DECLARE_ID)
    FILTER_NUMBERS(FILTER_DECLARE_NUMBER)
    string_id by, reason;
    struct bulk_revocation_names person_names, responsible_names;
    bool disallowed; /* Covers only grants that the filter's policy would no longer allow. */
    uint32_t method, left;
    /* When an index list is scanned, the sort key of the last examined grant (see bulk_revocation_walk.c). */
    uint64_t after;
    uint64_t grants;         /* Number of grants revoked so far, including descendants. */
    struct store_digest sum; /* This entry's contribution to the store's digest. */
};

/* This process's position in the bulk revocation in progress. The position is not replicated state, and is recomputed
 * after a restore. */
struct bulk_revocation_walk {
    /* When an index list is scanned, the next slot to examine, or 0 at the end. When all live grants are scanned, the
     * first slot not yet collected. */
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
