/* An index of accounts by person, derived from the account objects. */
#ifndef LAPSE_STORE_LOOKUP_ACCOUNTS_INDEX_H
#define LAPSE_STORE_LOOKUP_ACCOUNTS_INDEX_H

#include "store/state/internal.h"

/* Adds an account. `person` must point into the object's value. */
void accounts_index_add(struct store *store, const struct object *object, struct slice person);
/* Removes an account. `person` must be the name that it was added with. */
void accounts_index_remove(struct store *store, const struct object *object, struct slice person);
/* Returns the person's account that follows `after` in name order, or the first account if `after` is NULL. Returns
 * NULL after the last account. */
const struct object *accounts_index_next(const struct store *store, struct slice person, const struct object *after);
/* Frees the index. */
void accounts_free(struct store *store);
/* Returns the memory usage of the index in bytes. */
size_t accounts_bytes(const struct store *store);

#endif
