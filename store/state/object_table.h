/* The table of objects. It is replicated state, and therefore part of the digest and of snapshots. Internal to
 * store/. */
#ifndef LAPSE_STORE_STATE_OBJECT_TABLE_H
#define LAPSE_STORE_STATE_OBJECT_TABLE_H

#include "base/priority_queue.h"
#include "base/wire.h"
#include "store/store.h"

struct held_object {
    struct object object;
    /* Counts references from the table and from a snapshot view. Only the store's thread accesses the count. */
    uint32_t refs;
    uint32_t position; /* Position in the heap, or 0 if the object is not in it. */
    uint8_t bytes[];
};

struct object_list {
    struct held_object **held; /* Sorted by name. */
    uint32_t n, capacity;
};

/* One change of the table. `held` is the object that was replaced or removed, or otherwise the new object. */
struct object_change {
    struct held_object *held;
    bool was_there;
};

struct object_journal {
    struct object_change *changes; /* Oldest first. */
    uint32_t n, capacity;
};

struct object_table {
    struct object_list kinds[OBJECT_KINDS];
    struct priority_queue heap; /* Pointers to held objects, ordered by due_ms, kind and descending name. */
    size_t held_bytes;
    struct object_journal *journal; /* Records each change so that it can be rolled back; may be NULL. */
};

void object_table_free(struct object_table *table);
/* Returns the maximum number of objects of this kind. */
uint32_t object_kind_max(enum object_kind kind);
const struct object *object_find(const struct object_table *table, enum object_kind kind, struct slice name);
const struct object *object_at(const struct object_table *table, enum object_kind kind, uint32_t i);
uint32_t object_lower_bound(const struct object_table *table, enum object_kind kind, struct slice name);
/* Stores an object, replacing any object with the same name. The name and value are copied. The returned pointer is
 * valid until the next change to this name. A new object must not exceed object_kind_max(). */
const struct object *object_put(struct object_table *table, struct store_digest *sum, const struct object *object);
/* Removes an object, which must exist. */
void object_remove(struct object_table *table, struct store_digest *sum, enum object_kind kind, struct slice name);
/* Returns the object that is due first, or NULL if no object has a due time. */
const struct object *object_next_due(const struct object_table *table);
size_t object_table_bytes(const struct object_table *table);
void object_journal_free(struct object_journal *journal);

/* Returns all objects for a snapshot, ordered by kind and name. The objects are shared with the table and must be
 * released on the store's thread. */
struct held_object **object_table_freeze(const struct object_table *table, uint32_t *n);
void object_table_thaw(struct held_object **held, uint32_t n);

/* Stores an object from a snapshot record and adds it to `sum`. Records must be ordered by kind and name. Returns NULL,
 * or a description of the defect. */
const char *object_read(struct object_table *table, struct store_digest *sum, struct slice bytes);

#endif
