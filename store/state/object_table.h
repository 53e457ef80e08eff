/* The table of objects: state, in the digest and in snapshots. Internal to store/. */
#ifndef LAPSE_STORE_STATE_OBJECT_TABLE_H
#define LAPSE_STORE_STATE_OBJECT_TABLE_H

#include "base/wire.h"
#include "store/store.h"

struct held_object {
    struct object object;
    uint32_t refs;  /* the table's and a view's; the owner's thread only */
    uint32_t place; /* in the heap; 0: in none */
    uint8_t bytes[];
};

struct object_list {
    struct held_object **held; /* by name */
    uint32_t n, capacity;
};

/* One change of the table: the object that was replaced or removed, or else the new one. */
struct object_change {
    struct held_object *held;
    bool was_there;
};

struct object_journal {
    struct object_change *changes; /* the oldest first */
    uint32_t n, capacity;
};

struct object_table {
    struct object_list kinds[OBJECT_KINDS];
    struct held_object **heap; /* by (due_ms, kind, name from the last on); from 1 on */
    uint32_t n_heap, heap_capacity;
    size_t held_bytes;
    struct object_journal *journal; /* notes each change, so that it can be taken back; NULL: none */
};

void object_table_free(struct object_table *table);
/* How many objects of a kind there may be. */
uint32_t object_kind_max(enum object_kind kind);
const struct object *object_find(const struct object_table *table, enum object_kind kind, struct slice name);
const struct object *object_at(const struct object_table *table, enum object_kind kind, uint32_t i);
uint32_t object_lower_bound(const struct object_table *table, enum object_kind kind, struct slice name);
/* Puts an object, in place of the one with its name; name and value are copied. The pointer is valid until the next
 * change of this name. A new object must have room (object_kind_max). */
const struct object *object_put(struct object_table *table, struct store_digest *sum, const struct object *object);
/* Removes an object, which must be there. */
void object_remove(struct object_table *table, struct store_digest *sum, enum object_kind kind, struct slice name);
/* The object that is due first; NULL: none will ever be. */
const struct object *object_next_due(const struct object_table *table);
size_t object_table_bytes(const struct object_table *table);
void object_journal_free(struct object_journal *journal);

/* For a view: all objects in the order of kind and name, shared with the table. Released on the owner's thread. */
struct held_object **object_table_freeze(const struct object_table *table, uint32_t *n);
void object_table_thaw(struct held_object **held, uint32_t n);

/* Puts an object from a snapshot's record; NULL or what is wrong. It is added to `sum`. Records come in the order of
 * kind and name. */
const char *object_read(struct object_table *table, struct store_digest *sum, struct slice bytes);

#endif
