#include "store/state/grant_keys.h"

#include <stdlib.h>

#include "base/arrays.h"
#include "base/check.h"
#include "proto/grant/hash.h"
#include "store/state/internal.h"

/* An entry of the index is a key whose low bits are replaced with a payload. The payload of a grant's entry is its
 * position in the block. The payload of a task's entry is a hash of the task's ID, from which task_key() is derived. */
#define PAYLOAD_MASK 0xffffffu
#define BLOCK_SLOTS 65536u

/* --- Keys --------------------------------------------------------------------------------------------------------- */

uint64_t grant_key(enum key_kind kind, struct slice value)
{
    return XXH3_64bits_withSeed(value.data, value.len, kind);
}

static uint32_t hash_task(struct grant_id task)
{
    return XXH3_64bits(task.bytes, sizeof task.bytes) & PAYLOAD_MASK;
}

static uint64_t key_of_task_hash(uint32_t hash)
{
    return grant_key(KEY_TASK, slice_of(&hash, sizeof hash));
}

uint64_t task_key(struct grant_id task)
{
    return key_of_task_hash(hash_task(task));
}

uint64_t series_key(const struct store *store, uint32_t slot)
{
    const struct grant_record *record = store_record(store, slot);
    const struct slice resource = store_string(store, record->resource);
    return XXH3_64bits_withSeed(resource.data, resource.len,
                                grant_key(KEY_SERIES, store_string(store, record->subject)));
}

static uint64_t label_key(const struct grant_label *label)
{
    char text[LIMIT_LABEL_KEY + 1 + LIMIT_LABEL_VALUE];
    CHECK(label->key.len + 1 + label->value.len <= sizeof text);
    return grant_key(KEY_LABEL, slice_join(label->key, '=', label->value, text));
}

/* Writes the keys that the index has for a grant, and returns their number. */
static uint32_t list_indexed_keys(const struct grant *grant, uint64_t *keys)
{
    const struct slice names[] = {grant->requester, grant->responsible, grant->binding.spiffe_id};
    uint32_t n = 0;
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (names[i].len > 0 && !slice_equal(names[i], grant->subject))
            keys[n++] = grant_key(KEY_NAME, names[i]);
    for (uint32_t i = 0; i < grant->n_labels; i++)
        keys[n++] = label_key(&grant->labels[i]);
    if (!grant_id_is_zero(grant->task_id))
        keys[n++] = task_key(grant->task_id);
    return n;
}

static uint32_t list_task_names(const struct task *task, uint64_t *keys)
{
    keys[0] = grant_key(KEY_NAME, task->agent);
    keys[1] = grant_key(KEY_NAME, task->requester);
    keys[2] = grant_key(KEY_NAME, task->responsible);
    return task->responsible.len > 0 ? 3 : 2;
}

uint32_t grant_keys_all(const struct grant *grant, const struct task *task, uint64_t keys[GRANT_KEYS_MAX])
{
    uint32_t n = list_indexed_keys(grant, keys);
    keys[n++] = grant_key(KEY_NAME, grant->subject);
    if (grant->ticket.len > 0)
        keys[n++] = grant_key(KEY_TICKET, grant->ticket);
    if (grant->policy.len > 0)
        keys[n++] = grant_key(KEY_POLICY, grant->policy);
    if (!grant_id_is_zero(grant->parent))
        keys[n++] = grant_key(KEY_PARENT, slice_of(grant->parent.bytes, sizeof grant->parent.bytes));
    for (uint32_t i = 0; i < grant->n_approvals; i++)
        keys[n++] = grant_key(KEY_APPROVER, grant->approvals[i].approver);
    return task == NULL ? n : n + list_task_names(task, keys + n);
}

/* --- The index ---------------------------------------------------------------------------------------------------- */

static bool is_less(uint64_t value, const void *key)
{
    return value < *(const uint64_t *)key;
}

static uint64_t make_entry(uint64_t key, uint32_t payload)
{
    return (key & ~(uint64_t)PAYLOAD_MASK) | payload;
}

static void set_entries(struct sorted_list *list, const uint64_t *keys, uint32_t n, uint32_t payload, bool is_present)
{
    for (uint32_t i = 0; i < n; i++) {
        const uint64_t entry = make_entry(keys[i], payload);
        const uint32_t position = sorted_list_lower_bound(list, is_less, &entry);
        if (is_present) {
            sorted_list_insert(list, position, entry);
        } else {
            CHECK(sorted_list_at(list, position) == entry);
            sorted_list_remove(list, position);
        }
    }
}

static void set_grant(struct store *store, uint32_t slot, bool is_present)
{
    struct key_index *index = &store->key_index;
    struct grant grant;
    uint64_t keys[GRANT_KEYS_MAX];
    slot_read_shared(store, slot, &grant);
    grant.subject = store_string(store, store_record(store, slot)->subject);
    grant.requester = store_string(store, store_record(store, slot)->requester);
    while (index->n_blocks <= slot / BLOCK_SLOTS) {
        ARRAY_GROW(index->blocks, index->n_blocks, index->capacity);
        index->blocks[index->n_blocks++] = (struct sorted_list){0};
    }
    set_entries(&index->blocks[slot / BLOCK_SLOTS], keys, list_indexed_keys(&grant, keys), slot % BLOCK_SLOTS,
                is_present);
}

void key_index_add(struct store *store, uint32_t slot)
{
    set_grant(store, slot, true);
}

void key_index_remove(struct store *store, uint32_t slot)
{
    set_grant(store, slot, false);
}

void key_index_add_task(struct key_index *index, const struct task *task)
{
    uint64_t keys[3];
    set_entries(&index->tasks, keys, list_task_names(task, keys), hash_task(task->id), true);
}

void key_index_remove_task(struct key_index *index, const struct task *task)
{
    uint64_t keys[3];
    set_entries(&index->tasks, keys, list_task_names(task, keys), hash_task(task->id), false);
}

void key_index_free(struct key_index *index)
{
    for (uint32_t i = 0; i < index->n_blocks; i++)
        sorted_list_free(&index->blocks[i]);
    free(index->blocks);
    sorted_list_free(&index->tasks);
}

size_t key_index_bytes(const struct key_index *index)
{
    size_t bytes = index->capacity * sizeof index->blocks[0] + sorted_list_bytes(&index->tasks);
    for (uint32_t i = 0; i < index->n_blocks; i++)
        bytes += sorted_list_bytes(&index->blocks[i]);
    return bytes;
}

/* --- Searches ----------------------------------------------------------------------------------------------------- */

static uint32_t find_first(const struct sorted_list *list, uint64_t key)
{
    const uint64_t first = make_entry(key, 0);
    return sorted_list_lower_bound(list, is_less, &first);
}

static bool has_key_at(const struct sorted_list *list, uint32_t position, uint64_t key)
{
    return position < list->n && make_entry(sorted_list_at(list, position), 0) == make_entry(key, 0);
}

bool key_index_visit(const struct key_index *index, uint64_t key, key_index_slot_cb visit, void *arg)
{
    for (uint32_t block = 0; block < index->n_blocks; block++) {
        const struct sorted_list *list = &index->blocks[block];
        for (uint32_t i = find_first(list, key); has_key_at(list, i, key); i++)
            if (!visit(arg, block * BLOCK_SLOTS + (uint32_t)(sorted_list_at(list, i) & PAYLOAD_MASK)))
                return false;
    }
    return true;
}

bool key_index_visit_tasks(const struct key_index *index, uint64_t key, key_index_task_cb visit, void *arg)
{
    for (uint32_t i = find_first(&index->tasks, key); has_key_at(&index->tasks, i, key); i++)
        if (!visit(arg, key_of_task_hash(sorted_list_at(&index->tasks, i) & PAYLOAD_MASK)))
            return false;
    return true;
}

static bool stop_at_first(void *arg, uint32_t slot)
{
    (void)arg, (void)slot;
    return false;
}

bool key_index_has_task(const struct key_index *index, struct grant_id task)
{
    return !key_index_visit(index, task_key(task), stop_at_first, NULL);
}
