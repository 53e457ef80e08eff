/* Finds holds (mass revocations that wait for an operator) and the people that they affect. store/lifecycle/holds.h
 * describes holds. */
#ifndef LAPSE_STORE_LOOKUP_HOLD_LOOKUP_H
#define LAPSE_STORE_LOOKUP_HOLD_LOOKUP_H

#include "store/state/internal.h"

/* Writes "FIRST SECOND" to `buf` and returns it. The result must fit. */
struct slice holds_join(struct slice first, struct slice second, char buf[LIMIT_OBJECT_NAME]);
/* Returns the number of objects of this kind whose names start with `word` and a space. Sets `*first`, unless it is
 * NULL, to the position of the first object. */
uint32_t holds_range(const struct store *store, enum object_kind kind, struct slice word, uint32_t *first);
/* Returns the part of `name` before the first space. */
struct slice holds_first_word(struct slice name);
/* Returns the number of people in the hold. Sets `*first`, unless it is NULL, to the position of the hold's first
 * OBJECT_HELD. */
uint32_t holds_people(const struct store *store, struct slice hold, uint32_t *first);
/* Returns the person's entry in the hold, or NULL. */
const struct object *holds_find_person(const struct store *store, struct slice hold, struct slice person);
/* Decodes a stored entry of a hold. */
struct held_person holds_read_person(const struct object *object);
/* Finds an open hold by name. Returns false if there is none. The slices are valid until the hold changes. */
bool holds_find(const struct store *store, struct slice name, struct hold *hold);

#endif
