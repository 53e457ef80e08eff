/* Holds: a change that would hit too many people waits for an operator (docs/decisions/0059-movers.md). Internal to
 * store/.
 *
 *   holds_put_person()... --> holds_update() --> HOLD_OPENED --+-- CONFIRM_HOLD ------------------> HOLD_ENDED
 *                                                              +-- DISMISS_HOLD ------------------> HOLD_ENDED
 *                                                              '-- nobody is left, holds_update() --> HOLD_ENDED
 *
 * A hold's name has at most LIMIT_HOLD_NAME bytes and no space; those of leavers begin with "leavers". Its people are
 * objects of their own, named "HOLD PERSON", so they lie together and the API lists them by that prefix. What a
 * confirmation does is up to the module of its kind. */
#ifndef LAPSE_STORE_LIFECYCLE_HOLDS_H
#define LAPSE_STORE_LIFECYCLE_HOLDS_H

#include "store/changes/governance.h"

/* A kind's module, in the table of holds.c. Each member may be NULL. */
struct hold_module {
    /* Before anything changes: may refuse the command, which is CONFIRM_HOLD or DISMISS_HOLD. */
    lapse_result (*check)(struct apply *apply, const struct hold *hold);
    /* After the event HOLD_ENDED. The hold's people are still there, and are removed afterwards. `confirm` sets the
     * outcome's revision to the id of its barrier. */
    void (*confirm)(struct apply *apply, struct slice hold);
    void (*dismiss)(struct apply *apply, struct slice hold);
};
extern const struct hold_module movers_hold_module, leavers_hold_module;

/* False: no hold of that name is open. Its slices are valid until it changes. */
bool holds_find(const struct store *store, struct slice name, struct hold *hold);
/* Whether there is room for one more person in this hold, and for the hold itself. */
bool holds_have_room(const struct store *store, struct slice hold);
/* Lists a person, or replaces their entry; `person->name` is ignored. A new one needs room. At `due_ms` (0: never) they
 * leave the hold by themselves. No event. Uses store->scratch. */
void holds_put_person(struct apply *apply, struct slice hold, const struct held_person *person, int64_t due_ms);
/* Does nothing if they aren't listed. No event. */
void holds_remove_person(struct apply *apply, struct slice hold, struct slice person);
/* NULL: they aren't listed. */
const struct object *holds_find_person(const struct store *store, struct slice hold, struct slice person);
/* How many people are listed. They are the objects of OBJECT_HELD from `*first` on; `first` may be NULL. */
uint32_t holds_people(const struct store *store, struct slice hold, uint32_t *first);
struct held_person holds_read_person(const struct object *object);
/* Call it after people were put or removed. It opens the hold, for `reason`, keeps its number of people true, or ends it
 * as RESOLVED when nobody is left. Uses store->scratch. */
void holds_update(struct apply *apply, enum hold_kind kind, struct slice name, struct slice reason);

/* "FIRST SECOND" in `room`; together they must fit. */
struct slice holds_join(struct slice first, struct slice second, char room[LIMIT_OBJECT_NAME]);
/* How many objects of a kind have a name that begins with `word` and a space, and where the first one is. */
uint32_t holds_range(const struct store *store, enum object_kind kind, struct slice word, uint32_t *first);
/* What stands before the first space. */
struct slice holds_first_word(struct slice name);

#endif
