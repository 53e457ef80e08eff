/* Accounts for the memory of each requester's grants, so that one requester cannot exhaust the store's memory. The
 * counts are derived from the grants, and a restore rebuilds them. Internal to store/.
 *
 * The size charged for a grant is the total length of its requested strings plus a fixed amount for all other data. A
 * string counts in full even if it is shared with other grants. The size is therefore equal on all nodes, unlike the
 * actual memory usage. Strings that approvers add, and the actor and reason of the final state, are not charged to the
 * requester. */
#ifndef LAPSE_STORE_STATE_REQUESTERS_H
#define LAPSE_STORE_STATE_REQUESTERS_H

#include "store/memory/item_pool.h"
#include "store/memory/strings.h"
#include "store/memory/table.h"

struct store;

struct requester {
    uint32_t next; /* Link in the hash chain. */
    string_id name;
    uint64_t live_bytes, ended_bytes;
    uint32_t pending;         /* Number of undecided requests. */
    uint32_t for_others;      /* Number of live grants for another subject. */
    uint32_t responsible_for; /* Number of live grants for which this person is responsible. */
};

struct requesters {
    struct item_pool pool;
    struct table table;
    uint64_t live_bytes, ended_bytes; /* Totals of all requesters. */
};

void requesters_init(struct store *store);
void requesters_free(struct store *store);
size_t requesters_bytes(const struct store *store);

/* These three functions update the counts when a grant is added (live or ended, according to its record), when it ends,
 * and when it is removed. */
void requesters_add(struct store *store, uint32_t slot);
void requesters_end(struct store *store, uint32_t slot);
void requesters_drop(struct store *store, uint32_t slot);
/* Called when the grant leaves the state PENDING, whether or not it stays live. */
void requesters_decide(struct store *store, uint32_t slot);
/* Returns NULL if this principal has requested no stored grant and is responsible for no live grant. */
const struct requester *requesters_find(const struct store *store, struct slice name);

#endif
