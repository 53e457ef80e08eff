/* Stores and removes locks, with their events. The caller is responsible for the barrier. */
#ifndef LAPSE_STORE_IDENTITY_LOCK_RECORDS_H
#define LAPSE_STORE_IDENTITY_LOCK_RECORDS_H

#include "store/state/apply.h"

/* Writes the lock's object name to `name` and returns it. */
struct slice locks_format_name(const struct lock *lock, char name[LOCK_NAME_SIZE]);
/* Sets `other_names` to the current names of the locked person. The names are borrowed from the store. */
void locks_set_other_names(const struct store *store, struct lock *lock);
/* Stores a lock with the command's caller and time, and emits LOCKED. The target's existing lock stays if the new one
 * would shorten it or clear an offboarding. The event then contains the existing lock. */
void locks_put(struct apply *apply, const struct lock *requested);
/* Updates Lock.other_names in every lock on a name of the person that `principal` refers to. Call it after the person's
 * names have changed. */
void locks_update_names(struct apply *apply, struct slice principal);
/* Terminates a live login by locking its key until the login expires. An empty `reason` selects a default. */
void locks_put_login(struct apply *apply, const struct login *login, struct slice reason);
/* Removes a lock. `reason` appears in the event. */
void locks_lift(struct apply *apply, const struct object *object, struct slice reason);
/* Adds or removes the lock "leaver:PERSON", so that it exists exactly while the person is disabled. The store itself
 * checks the leaver objects, but enforcement points and watchers rely on this lock. Call this function after one of the
 * person's leaver objects has changed. */
void locks_update_leaver(struct apply *apply, struct slice person);

#endif
