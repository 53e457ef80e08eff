/* An index of accounts by person and by similar names, derived from the account objects. */
#ifndef LAPSE_STORE_LOOKUP_ACCOUNTS_INDEX_H
#define LAPSE_STORE_LOOKUP_ACCOUNTS_INDEX_H

#include "proto/policy/account.h"
#include "store/state/internal.h"

/* These functions add and remove an account. `account` must be decoded from the object's value. */
void accounts_index_add(struct store *store, const struct object *object, const struct account *account);
void accounts_index_remove(struct store *store, const struct object *object, const struct account *account);
/* Returns a user name without its domain. */
struct slice accounts_short_name(struct slice name);
/* Calls `match` until it returns true, at least for each account whose person or name at the issuer has the short name
 * of `name`. The order differs between nodes. */
void accounts_index_find_similar(const struct store *store, struct slice name,
                                 bool (*match)(void *arg, const struct object *account), void *arg);
/* Returns the person's account that follows `after` in name order, or the first account if `after` is NULL. Returns
 * NULL after the last account. */
const struct object *accounts_index_next(const struct store *store, struct slice person, const struct object *after);
/* Frees the index. */
void accounts_free(struct store *store);
/* Returns the memory usage of the index in bytes. */
size_t accounts_bytes(const struct store *store);

#endif
