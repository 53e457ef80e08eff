/* How much memory the grants of each requester take, so that nobody takes all of it. Derived from the grants; a restore
 * derives it again. Internal to store/.
 *
 * A grant counts with the texts that were asked for, although equal texts are kept once, and with its share of
 * everything else. So the number is equal on all nodes, which memory itself isn't. What approvers add, and those who
 * end the grant, doesn't count for the requester. */
#ifndef LAPSE_STORE_STATE_REQUESTERS_H
#define LAPSE_STORE_STATE_REQUESTERS_H

#include "store/memory/item_pool.h"
#include "store/memory/strings.h"
#include "store/memory/table.h"

struct store;

struct requester {
    uint32_t next; /* in the hash chain */
    string_id name;
    uint64_t live_bytes, ended_bytes;
    uint32_t pending;     /* requests that nobody has decided */
    uint32_t for_others;  /* live grants with another subject */
    uint32_t answers_for; /* live grants for which this person is responsible */
};

struct requesters {
    struct item_pool pool;
    struct table table;
    uint64_t live_bytes, ended_bytes; /* of all */
};

void requesters_init(struct store *store);
void requesters_free(struct store *store);
size_t requesters_bytes(const struct store *store);

/* A new grant, live or ended, as its record says; a grant ends; a grant leaves. */
void requesters_add(struct store *store, uint32_t slot);
void requesters_end(struct store *store, uint32_t slot);
void requesters_drop(struct store *store, uint32_t slot);
/* The grant isn't PENDING any more, whether it is live or not. */
void requesters_decide(struct store *store, uint32_t slot);
/* NULL when no grant here was requested by that name, and it is responsible for no live one. */
const struct requester *requesters_find(const struct store *store, struct slice name);

#endif
