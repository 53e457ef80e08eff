/* Which accounts a person has: derived from the objects. Internal to store/. */
#ifndef LAPSE_STORE_LOOKUP_ACCOUNTS_INDEX_H
#define LAPSE_STORE_LOOKUP_ACCOUNTS_INDEX_H

#include "store/changes/governance.h"

/* `person` lies in the object's value, and is the same in both calls. */
void accounts_index_add(struct store *store, const struct object *object, struct slice person);
void accounts_index_remove(struct store *store, const struct object *object, struct slice person);
/* The person's next account after `after`, in the order of names; `after` NULL: the first. NULL: there is none. */
const struct object *accounts_index_next(const struct store *store, struct slice person, const struct object *after);

#endif
