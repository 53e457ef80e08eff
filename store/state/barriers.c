/* The container for barriers: their items, lists and digests. store/changes/barrier_storage.c changes them. */
#include "store/state/barriers.h"

#include <stdlib.h>

#include "base/check.h"

/* A barrier's ID serves as its own hash, because IDs are revisions, which are dense and cannot be chosen by a
 * caller. */
static uint64_t hash_item(const void *owner, uint32_t item)
{
    return u48_get(barrier_at(owner, item)->id);
}

static uint32_t *next_item(const void *owner, uint32_t item)
{
    return &barrier_at(owner, item)->next;
}

static const struct table_ops table_ops = {hash_item, next_item, NULL};

void barriers_init(struct barriers *barriers)
{
    *barriers = (struct barriers){0};
    slabs_init(&barriers->items, sizeof(struct barrier_item));
    slabs_init(&barriers->receipt_lists, sizeof(struct receipt_list));
    table_init(&barriers->table, &table_ops, barriers);
}

void barriers_free(struct barriers *barriers)
{
    for (uint32_t receipt_list = 1; receipt_list < barriers->receipt_lists.n_items; receipt_list++) {
        free(receipt_list_at(barriers, receipt_list)->block);
        free(receipt_list_at(barriers, receipt_list)->unemitted);
    }
    barriers_drain(barriers, UINT32_MAX);
    slabs_free(&barriers->items);
    slabs_free(&barriers->receipt_lists);
    table_free(&barriers->table);
    free(barriers->matched);
    free(barriers->point_locks);
    *barriers = (struct barriers){0};
}

size_t barriers_bytes(const struct barriers *barriers)
{
    return slabs_bytes(&barriers->items) + slabs_bytes(&barriers->receipt_lists) + table_bytes(&barriers->table) +
           barriers->n_entries * sizeof(struct receipt_entry);
}

void barriers_freeze(struct barriers *barriers)
{
    /* Free the blocks that were kept for the previous snapshot, so that all blocks retired from now on belong to the
     * new one. */
    barriers_drain(barriers, UINT32_MAX);
    barriers->frozen = true;
    barriers->generation++;
}

void barriers_thaw(struct barriers *barriers)
{
    CHECK(barriers->frozen);
    barriers->frozen = false;
}

void barriers_drain(struct barriers *barriers, uint32_t max)
{
    if (barriers->frozen)
        return;
    for (; max > 0 && barriers->n_retired > 0; max--)
        free(barriers->retired[--barriers->n_retired]);
    if (barriers->n_retired > 0 || barriers->retired == NULL)
        return;
    free(barriers->retired);
    barriers->retired = NULL;
    barriers->retired_capacity = 0;
}

uint32_t barriers_find(const struct barriers *barriers, uint64_t id)
{
    uint32_t item = table_first(&barriers->table, id);
    while (item != 0 && u48_get(barrier_at(barriers, item)->id) != id)
        item = barrier_at(barriers, item)->next;
    return item;
}

void barriers_index(struct barriers *barriers, uint32_t item)
{
    table_insert(&barriers->table, item, hash_item(barriers, item));
}

void barriers_append(struct barriers *barriers, struct barrier_list *list, uint32_t item)
{
    uint32_t receipt_list = barrier_at(barriers, item)->receipt_list;
    barrier_at(barriers, item)->newer = 0;
    if (receipt_list != 0)
        receipt_list_at(barriers, receipt_list)->older = list->newest;
    if (list->n++ == 0)
        list->oldest = item;
    else
        barrier_at(barriers, list->newest)->newer = item;
    list->newest = item;
}

struct receipt_block *receipt_block_new(const struct barriers *barriers, uint32_t n)
{
    struct receipt_block *block = mem_alloc(sizeof *block + n * sizeof block->entries[0]);
    block->generation = barriers->generation;
    block->n = n;
    return block;
}

const struct receipt_entry *barrier_find_waiting(const struct barriers *barriers, uint32_t item, uint64_t revision)
{
    const struct receipt_list *receipts = receipt_list_of(barriers, item);
    const struct receipt_block *block = receipts == NULL ? NULL : receipts->block;
    uint32_t low = 0, high = block == NULL ? 0 : block->n;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (u48_get(block->entries[middle].revision) < revision)
            low = middle + 1;
        else
            high = middle;
    }
    if (block == NULL || low == block->n || u48_get(block->entries[low].revision) != revision)
        return NULL;
    return block->entries[low].level == NO_RECEIPT ? &block->entries[low] : NULL;
}

uint32_t receipt_list_count_unemitted(const struct receipt_list *receipt_list)
{
    uint32_t n = 0;
    for (size_t level = NO_RECEIPT + 1; level < ARRAY_LEN(receipt_list->counts); level++)
        n += receipt_list->counts[level];
    return n - receipt_list->emitted;
}

static void read_receipt_list(const struct receipt_list *receipt_list, struct barrier *barrier)
{
    barrier->revision = u48_get(receipt_list->revision);
    barrier->done_ms = (int64_t)u48_get(receipt_list->done_ms);
    barrier->done = u48_get(receipt_list->done_revision) != 0 && !barrier->untracked;
    barrier->enforced = receipt_list->counts[RECEIPT_ENFORCED];
    barrier->received = receipt_list->counts[RECEIPT_RECEIVED];
    barrier->not_ended = receipt_list->not_ended;
    barrier->failed = receipt_list->counts[RECEIPT_FAILED];
    barrier->lease_expired = receipt_list->counts[RECEIPT_LEASE_EXPIRED];
    barrier->left = receipt_list->counts[RECEIPT_LEFT];
    barrier->points = receipt_list->block == NULL ? 0 : receipt_list->block->n;
}

void barrier_read(const struct barriers *barriers, uint32_t item, uint8_t *const *chunks, struct barrier *barrier)
{
    const struct barrier_item *stored = barrier_at(barriers, item);
    *barrier = (struct barrier){
        .id = u48_get(stored->id),
        .revision = u48_get(stored->id),
        .grant = stored->grant,
        .scope = string_at(chunks, stored->scope),
        .time_ms = (int64_t)u48_get(stored->time_ms),
        .done_ms = stored->untracked ? 0 : (int64_t)u48_get(stored->time_ms),
        .done = !stored->untracked,
        .untracked = stored->untracked,
        .grants = stored->grants,
        .outcome = (enum outcome)stored->outcome,
        .first_outcome = (enum outcome)stored->outcome,
    };
    if (stored->receipt_list != 0)
        read_receipt_list(receipt_list_at(barriers, stored->receipt_list), barrier);
}

struct store_digest barrier_digest(const struct barrier_item *item, const struct receipt_list *receipt_list,
                                   uint8_t *const *chunks)
{
    struct digest_message message;
    uint32_t numbers[] = {item->grants, item->untracked, item->outcome, item->check_only};
    message.len = 0;
    digest_put(&message, item->grant.bytes, sizeof item->grant.bytes);
    digest_put(&message, &item->id, sizeof item->id);
    digest_put(&message, &item->time_ms, sizeof item->time_ms);
    digest_put(&message, numbers, sizeof numbers);
    digest_put_string(&message, chunks, item->scope);
    if (receipt_list != NULL) {
        digest_put_string(&message, chunks, receipt_list->selector);
        digest_put(&message, &receipt_list->revision, sizeof receipt_list->revision);
        digest_put(&message, &receipt_list->done_ms, sizeof receipt_list->done_ms);
        digest_put(&message, &receipt_list->done_revision, sizeof receipt_list->done_revision);
        digest_put(&message, receipt_list->counts, sizeof receipt_list->counts);
        digest_put(&message, &receipt_list->not_ended, sizeof receipt_list->not_ended);
        digest_put(&message, &receipt_list->members, sizeof receipt_list->members);
        digest_put(&message, &receipt_list->emitted, sizeof receipt_list->emitted);
    }
    return digest_of_message(DIGEST_BARRIER, &message);
}

struct store_digest receipt_digest(uint64_t barrier, const struct receipt_entry *entry, uint8_t *const *chunks)
{
    struct digest_message message;
    message.len = 0;
    digest_put(&message, &barrier, sizeof barrier);
    digest_put(&message, &entry->revision, sizeof entry->revision);
    digest_put(&message, &entry->time_ms, sizeof entry->time_ms);
    digest_put(&message, &entry->level, sizeof entry->level);
    digest_put(&message, &entry->not_ended, sizeof entry->not_ended);
    digest_put_string(&message, chunks, entry->reason);
    return digest_of_message(DIGEST_RECEIPT, &message);
}
