/* Finds accounts, and maps the names of a person to one another. Returned objects and slices are valid until the
 * next apply. */
#ifndef LAPSE_STORE_LOOKUP_ACCOUNT_LOOKUP_H
#define LAPSE_STORE_LOOKUP_ACCOUNT_LOOKUP_H

#include "store/state/internal.h"

/* Decodes a stored account. */
struct account accounts_read(const struct object *object);
/* Returns the account with this issuer and ID, or NULL. */
const struct object *accounts_find(const struct store *store, struct slice issuer, struct slice id);
/* Returns true if any account belongs to this issuer. */
bool accounts_by(const struct store *store, struct slice issuer);
/* Returns the number of accounts that count against LIMIT_ACCOUNTS. That excludes the accounts of offboarded and
 * disabled persons. The store must keep those, because they tie the accounts to the persons' locks. */
uint32_t accounts_count(const struct store *store);
/* Like accounts_count(), for the accounts at one issuer. */
uint32_t accounts_count_at(const struct store *store, struct slice issuer);
/* Returns the primary name of the person that an operator has linked to `principal`, or `principal` itself. */
struct slice accounts_person(const struct store *store, struct slice principal);
/* Returns true if the name has an account, or is linked to another person as an additional name. */
bool accounts_use_name(const struct store *store, struct slice name);
/* Returns true if both names belong to the same person. */
bool accounts_same(const struct store *store, struct slice a, struct slice b);
/* Iterates over the additional names that an operator has linked to `person`. Start with `*at` set to NULL. Returns
 * false after the last name. */
bool accounts_next_name(const struct store *store, struct slice person, const struct object **at, struct slice *name);
/* Returns all names of the person who has the name `principal`, the primary name first. The slices borrow from
 * `principal` and from the person's accounts. An empty principal has no names. */
struct person_names accounts_names(const struct store *store, struct slice principal);

#endif
