/* A hold is a mass revocation that waits for an operator's confirmation, because it would affect too many people. See
 * docs/design/identity.md#movers.
 *
 *   holds_put_person() --> holds_update() --> open --+-- an operator confirms it --> CONFIRMED
 *                                                    +-- an operator dismisses it -> DISMISSED
 *                                                    '-- its last person leaves ---> RESOLVED
 *
 * A hold's name has at most LIMIT_HOLD_NAME bytes and no space. The names of holds of leavers start with "leavers".
 * Each person in a hold is an object with the name "HOLD PERSON", so the API can list a hold's people by prefix. */
#ifndef LAPSE_STORE_LIFECYCLE_HOLDS_H
#define LAPSE_STORE_LIFECYCLE_HOLDS_H

#include "store/changes/objects.h"

/* The callbacks of one kind of hold, in the table of hold_commands.c. Each may be NULL. */
struct hold_module {
    /* May reject the confirmation or dismissal, before any change. */
    lapse_result (*check)(struct apply *apply, const struct hold *hold);
    /* Called after the hold's final event and before its people are removed. `confirm` sets the revision in the
     * command's outcome to the ID of the barrier for the revocations. */
    void (*confirm)(struct apply *apply, struct slice hold);
    void (*dismiss)(struct apply *apply, struct slice hold);
};

/* Returns true if there is capacity for the hold and for one more person in it. */
bool holds_have_capacity(const struct store *store, struct slice hold);
/* Adds a person to a hold or replaces the entry, without an event. `person->name` is ignored. A new entry requires
 * capacity. The entry expires at `due_ms`, unless that is 0. Uses store->scratch. */
void holds_put_person(struct apply *apply, struct slice hold, const struct held_person *person, int64_t due_ms);
/* Removes the person from the hold, if present, without an event. */
void holds_remove_person(struct apply *apply, struct slice hold, struct slice person);
/* Removes the hold, but not its people, and emits its final event with the result `how`. */
void holds_close(struct apply *apply, struct slice name, struct hold *hold, const char *how);
/* Opens the hold (a pending mass revocation) with this reason, updates its count of people, or closes it as RESOLVED if
 * it lists none. Call it after adding or removing people. Uses store->scratch. */
void holds_update(struct apply *apply, enum hold_kind kind, struct slice name, struct slice reason);
/* Validates the entries of holds in a snapshot, and removes them when they expire. */
extern const struct object_module held_module;

#endif
