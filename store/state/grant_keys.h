/* Keys are hashes of the attributes by which a selector can select a grant. This module computes them, and finds the
 * stored grants and tasks that have a key. Different attributes can have the same key, so a caller must verify each
 * result. Internal to store/.
 *
 * The index omits the attributes that have an index list (index.c). A grant that a person has requested for themselves,
 * without labels, therefore has no entry. The index is derived data, and the order of its results differs between
 * nodes. */
#ifndef LAPSE_STORE_STATE_GRANT_KEYS_H
#define LAPSE_STORE_STATE_GRANT_KEYS_H

#include "proto/policy/task.h"
#include "store/memory/sorted_list.h"

struct store;

/* Exposure summaries store keys, so these numbers are part of the disk format. */
enum key_kind {
    KEY_ANY = 1,  /* Every grant has this key. Its value is empty. */
    KEY_NAME = 2, /* A subject, requester, responsible person or bound SPIFFE ID of a grant or of its task. */
    KEY_TICKET = 3,
    KEY_POLICY = 4,
    KEY_APPROVER = 5,
    KEY_LABEL = 6,  /* The value is "key=value". */
    KEY_PARENT = 7, /* The value is the bytes of a grant ID. */
    KEY_TASK = 8,   /* Use task_key(). */
    KEY_SERIES = 9, /* Use series_key(). */
};

/* Maximum number of keys that grant_keys_all() returns. */
#define GRANT_KEYS_MAX (LIMIT_LABELS + LIMIT_APPROVALS + 11u)

struct key_index {
    struct sorted_list *blocks; /* One sorted list for each range of slots, so that an insertion moves little data. */
    uint32_t n_blocks, capacity;
    struct sorted_list tasks;
};

/* A callback that returns false to stop. */
typedef bool (*key_index_slot_cb)(void *arg, uint32_t slot);
typedef bool (*key_index_task_cb)(void *arg, uint64_t key);

uint64_t grant_key(enum key_kind kind, struct slice value);
/* Returns the key of the grants that belong to a task. */
uint64_t task_key(struct grant_id task);
/* Returns a key that the stored grant shares with its earlier and later extensions. */
uint64_t series_key(const struct store *store, uint32_t slot);
/* Writes all keys of the grant except KEY_ANY and KEY_SERIES, and returns their number. `task` is the grant's task, or
 * NULL. */
uint32_t grant_keys_all(const struct grant *grant, const struct task *task, uint64_t keys[GRANT_KEYS_MAX]);

/* Call these functions after a grant or task was stored, and before it is removed. */
void key_index_add(struct store *store, uint32_t slot);
void key_index_remove(struct store *store, uint32_t slot);
void key_index_add_task(struct key_index *index, const struct task *task);
void key_index_remove_task(struct key_index *index, const struct task *task);
void key_index_free(struct key_index *index);
size_t key_index_bytes(const struct key_index *index);

/* Visits the grants that have `key` as their requester, responsible person, binding, label or task. Returns false if
 * the visitor has returned false. */
bool key_index_visit(const struct key_index *index, uint64_t key, key_index_slot_cb visit, void *arg);
/* Visits the task_key() of each task that has the KEY_NAME `key`. Returns false if the visitor has returned false. */
bool key_index_visit_tasks(const struct key_index *index, uint64_t key, key_index_task_cb visit, void *arg);
/* Returns true if a stored grant may belong to the task. */
bool key_index_has_task(const struct key_index *index, struct grant_id task);

#endif
