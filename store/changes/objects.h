/* Writes and removes objects (policies, locks, logins and so on), and keeps the indexes in store/lookup/ consistent
 * with them. */
#ifndef LAPSE_STORE_CHANGES_OBJECTS_H
#define LAPSE_STORE_CHANGES_OBJECTS_H

#include "store/state/apply.h"

/* The callbacks of one kind of object. store/operations/object_kinds.c has the table of all kinds. */
struct object_module {
    /* Validates an object from a snapshot. Returns NULL, or a description of the defect. */
    const char *(*check)(const struct store *store, const struct object *object);
    /* Called when the object's `due_ms` is reached. The callback must remove the object or change its `due_ms`. */
    void (*due)(struct apply *apply, const struct object *object);
};

/* Removes the object if it exists, without an event. The kind must have no index. */
void objects_discard(struct store *store, enum object_kind kind, struct slice name);
/* Adds an object that is already in the table to the index of its kind, if there is one. */
void objects_add_to_index(struct store *store, const struct object *object);
/* Creates or replaces an object and emits an event of the given type. The object's name and value are copied, so
 * they may point into store->scratch or into the command. */
void objects_publish(struct apply *apply, enum store_event_type type, const struct object *object);
/* Creates or replaces an object without an event. */
void objects_write(struct store *store, const struct object *object);
/* Removes an object, which must exist, and emits an event of the given type. The event contains `last`, or the
 * stored object if `last` is NULL. */
void objects_delete(struct apply *apply, enum store_event_type type, enum object_kind kind, struct slice name,
                    const struct object *last);
/* Undoes the changes in `journal`, including their effect on the indexes. The object table must no longer record
 * changes in this journal. */
void objects_roll_back(struct store *store, const struct object_journal *journal);

#endif
