/* The usage of the replicated tables that fill over a cluster's life, because their entries do not expire or are
 * renewed, and that of one requester. Call the functions on the store's thread. */
#ifndef LAPSE_STORE_LIMIT_USAGE_H
#define LAPSE_STORE_LIMIT_USAGE_H

#include "store/store.h"

#define STORE_LIMITS 19
/* The usage from which operators are warned. */
#define STORE_LIMIT_WARNING_PERCENT 80

struct store_limit {
    const char *name; /* A static string, such as "locks". */
    /* If each issuer or SCIM client has only a share of the table, this is the usage of the fullest share. */
    struct store_usage usage;
};

/* Fills all rows, always in the same order. It takes a few binary searches for each issuer and SCIM client. */
void store_list_limits(const struct store *store, struct store_limit limits[STORE_LIMITS]);
/* Returns the size of the requester's stored grants, live and ended (store/state/requesters.h). */
uint64_t store_requester_bytes(const struct store *store, struct slice requester);

#endif
