/* An intrusive hash table of items that have a random id. The id's first bytes are the hash, so a point that chooses
 * colliding ids adds at most LIMIT_POINTS_PER_PRINCIPAL steps to a lookup. */
#ifndef LAPSE_NODE_LEASES_LEASE_INDEX_H
#define LAPSE_NODE_LEASES_LEASE_INDEX_H

#include "proto/command/command.h"

/* Must be the first member of each item. */
struct lease_link {
    struct random_id id;
    struct lease_link *chain;
};

struct lease_index {
    struct lease_link **buckets;
    uint32_t n_buckets, n;
};

void lease_index_free(struct lease_index *index);
/* Returns the item with this id, or NULL. */
void *lease_index_find(const struct lease_index *index, const struct random_id *id);
/* Adds an item. The index must not contain its id yet. */
void lease_index_add(struct lease_index *index, struct lease_link *link);
void lease_index_remove(struct lease_index *index, struct lease_link *link);

#endif
