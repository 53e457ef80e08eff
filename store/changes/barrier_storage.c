#include "store/changes/barrier_storage.h"

#include <stdlib.h>

#include "base/check.h"
#include "proto/model.h"

static struct barrier_item *edit_barrier(struct barriers *barriers, uint32_t item)
{
    return slabs_edit(&barriers->items, item);
}

static struct receipt_list *edit_receipts(struct barriers *barriers, uint32_t item)
{
    return slabs_edit(&barriers->receipt_lists, barrier_at(barriers, item)->receipt_list);
}

static struct store_digest digest_of_barrier(const struct store *store, uint32_t item)
{
    return barrier_digest(barrier_at(&store->barriers, item), receipt_list_of(&store->barriers, item),
                          store->strings.chunks);
}

/* Returns how much a receipt list counts towards LIMIT_RECEIPTS; at least 1. */
static uint32_t receipt_list_weight(const struct receipt_list *receipt_list)
{
    return receipt_list->block == NULL || receipt_list->block->n == 0 ? 1 : receipt_list->block->n;
}

static void retire_block(struct barriers *barriers, struct receipt_block *block)
{
    if (!barriers->frozen || block == NULL || block->generation == barriers->generation) {
        free(block);
        return;
    }
    ARRAY_GROW(barriers->retired, barriers->n_retired, barriers->retired_capacity);
    barriers->retired[barriers->n_retired++] = block;
}

static bool is_point_lock(struct slice encoded)
{
    struct selector selector = {0};
    return encoded.len > 0 && selector_read(encoded, &selector) && selector.kind == SELECT_POINT_LOCK;
}

/* Removal */

static void remove_point_lock(struct barriers *barriers, uint32_t item)
{
    for (uint32_t i = 0; i < barriers->n_point_locks; i++)
        if (barriers->point_locks[i] == item)
            barriers->point_locks[i] = barriers->point_locks[--barriers->n_point_locks];
}

static void drop_oldest(struct store *store, struct barrier_list *list)
{
    struct barriers *barriers = &store->barriers;
    uint32_t item = list->oldest;
    const struct barrier_item *stored = barrier_at(barriers, item);
    digest_sub(&store->digest, digest_of_barrier(store, item));
    list->oldest = stored->newer;
    list->n--;
    if (stored->receipt_list != 0) {
        const struct receipt_list *receipts = receipt_list_at(barriers, stored->receipt_list);
        barriers->n_entries -= receipt_list_weight(receipts);
        digest_sub(&store->digest, receipts->receipts_sum);
        for (uint32_t i = 0; receipts->block != NULL && i < receipts->block->n; i++) {
            const struct receipt_entry *entry = &receipts->block->entries[i];
            struct point_item *point = points_at(&store->points, entry->point);
            CHECK(entry->level != NO_RECEIPT && point->refs > 0);
            strings_unref(&store->strings, entry->reason);
            /* A deregistered point remains in the table until the last of its receipts is removed. */
            if (--point->refs == 0 && point->state == POINT_DEREGISTERED) {
                digest_sub(&store->digest, point_digest(point, store->strings.chunks));
                strings_unref(&store->strings, point->id);
                points_erase(&store->points, entry->point);
            }
        }
        if (is_point_lock(store_string(store, receipts->selector)))
            remove_point_lock(barriers, item);
        strings_unref(&store->strings, receipts->selector);
        retire_block(barriers, receipts->block);
        slabs_release(&barriers->receipt_lists, stored->receipt_list);
    }
    strings_unref(&store->strings, stored->scope);
    table_remove(&barriers->table, item, u48_get(stored->id));
    slabs_release(&barriers->items, item);
}

void barriers_evict(struct store *store, uint32_t max, int64_t now_ms)
{
    struct barriers *barriers = &store->barriers;
    struct barrier_list *lists[] = {&barriers->without_points, &barriers->completed};
    for (size_t i = 0; i < ARRAY_LEN(lists); i++)
        for (uint32_t n = 0; n < max && lists[i]->n > 0; n++) {
            const struct barrier_item *oldest = barrier_at(barriers, lists[i]->oldest);
            const struct u48 done_ms =
                oldest->receipt_list == 0 ? oldest->time_ms : receipt_list_at(barriers, oldest->receipt_list)->done_ms;
            if ((int64_t)u48_get(done_ms) + store->retention_ms > now_ms)
                break;
            drop_oldest(store, lists[i]);
        }
}

/* Frees capacity for `n` more receipt entries by removing the oldest completed barriers. Returns false if open barriers
 * would exceed their limit. */
static bool free_capacity(struct store *store, uint32_t n)
{
    struct barriers *barriers = &store->barriers;
    if (barriers->n_open_entries + n >
        (barriers->open.n < LIMIT_BARRIERS_OPEN_FEW ? LIMIT_RECEIPTS_OPEN : LIMIT_RECEIPTS))
        return false;
    /* Many large barriers may complete at once. Remove them gradually, because their callers may not have read the
     * results yet. */
    for (const uint32_t before = barriers->n_entries;
         barriers->n_entries - barriers->n_open_entries > LIMIT_RECEIPTS && before - barriers->n_entries < 2 * n;)
        drop_oldest(store, &barriers->completed);
    return true;
}

/* Insertion */

/* The finalizer of MurmurHash3. Unlike a sum of revisions, a sum of these hashes is almost certainly different for
 * different sets of points. */
static uint64_t receipt_member(uint64_t revision)
{
    revision = (revision ^ revision >> 33) * 0xFF51AFD7ED558CCDULL;
    revision = (revision ^ revision >> 33) * 0xC4CEB9FE1A85EC53ULL;
    return revision ^ revision >> 33;
}

void receipt_list_add_point(struct store *store, struct receipt_list *receipts, uint32_t position, uint32_t point)
{
    struct point_item *instance = points_at(&store->points, point);
    receipts->block->entries[position] = (struct receipt_entry){.revision = instance->revision, .point = point};
    receipts->members += receipt_member(u48_get(instance->revision));
    receipts->counts[NO_RECEIPT]++;
    instance->refs++;
    instance->waits++;
}

void barrier_index_selector(struct store *store, uint32_t item)
{
    struct barriers *barriers = &store->barriers;
    if (!is_point_lock(store_string(store, receipt_list_of(barriers, item)->selector)))
        return;
    ARRAY_GROW(barriers->point_locks, barriers->n_point_locks, barriers->point_locks_capacity);
    barriers->point_locks[barriers->n_point_locks++] = item;
}

/* Creates the waiting entries for the first `n` points in `barriers->matched`. */
static void fill_receipt_list(struct store *store, struct receipt_list *receipts, uint32_t n)
{
    receipts->block = receipt_block_new(&store->barriers, n);
    receipts->unemitted = n == 0 ? NULL : mem_alloc(n * sizeof receipts->unemitted[0]);
    for (uint32_t i = 0; i < n; i++)
        receipt_list_add_point(store, receipts, i, store->barriers.matched[i]);
}

static uint32_t new_item(struct store *store, struct grant_id grant, string_id scope, uint64_t grants, int64_t now_ms)
{
    struct barriers *barriers = &store->barriers;
    uint32_t item = slabs_acquire(&barriers->items);
    struct barrier_item *stored = edit_barrier(barriers, item);
    stored->scope = scope;
    stored->grant = grant;
    stored->id = u48_of(store->revision);
    stored->time_ms = u48_of((uint64_t)now_ms);
    stored->grants = grants & BARRIER_GRANTS_MAX;
    barriers_index(barriers, item);
    return item;
}

/* Adds a barrier to the open barriers, with a receipt list that has no entries yet. */
static struct receipt_list *add_open(struct barriers *barriers, uint32_t item)
{
    edit_barrier(barriers, item)->receipt_list = slabs_acquire(&barriers->receipt_lists);
    barriers_append(barriers, &barriers->open, item);
    return edit_receipts(barriers, item);
}

static void count_open_entries(struct barriers *barriers, const struct receipt_list *receipts)
{
    barriers->n_entries += receipt_list_weight(receipts);
    barriers->n_open_entries += receipt_list_weight(receipts);
}

uint32_t barrier_insert(struct store *store, uint32_t slot, uint32_t grants, uint32_t n_points, int64_t now_ms)
{
    struct barriers *barriers = &store->barriers;
    const struct grant_record *record = store_record(store, slot);
    const uint32_t item = new_item(store, record->id, strings_ref(&store->strings, record->resource), grants, now_ms);
    if (n_points > 0 && barriers->open.n < LIMIT_BARRIERS_OPEN && free_capacity(store, n_points)) {
        struct receipt_list *receipts = add_open(barriers, item);
        receipts->revision = u48_of(store->revision);
        fill_receipt_list(store, receipts, n_points);
        count_open_entries(barriers, receipts);
        return item;
    }
    edit_barrier(barriers, item)->untracked = n_points > 0;
    /* Barriers without enforcement points share the limit of ended grants, because each belongs to at least one ended
     * grant. */
    while (barriers->without_points.n >= store->ended_max)
        drop_oldest(store, &barriers->without_points);
    barriers_append(barriers, &barriers->without_points, item);
    return item;
}

void barrier_insert_unfinished(struct store *store, struct grant_id grant, struct slice scope, struct slice selector,
                               int64_t now_ms)
{
    struct barriers *barriers = &store->barriers;
    const uint32_t item = new_item(store, grant, strings_intern(&store->strings, scope), 0, now_ms);
    const string_id stored_selector = strings_intern(&store->strings, selector);
    /* Few bulk revocations are in progress at a time, so their barriers may exceed the limit on receipt entries. If
     * there is no capacity, the oldest completed barrier is removed. */
    if (!free_capacity(store, 1) && barriers->n_entries >= LIMIT_RECEIPTS && barriers->completed.n > 0)
        drop_oldest(store, &barriers->completed);
    struct receipt_list *receipts = add_open(barriers, item);
    receipts->selector = stored_selector;
    barrier_index_selector(store, item);
    count_open_entries(barriers, receipts);
    barrier_commit(store, item, OUTCOME_PENDING);
}

bool barrier_set_points(struct store *store, uint32_t item, uint64_t grants, uint32_t n_points)
{
    struct barriers *barriers = &store->barriers;
    CHECK(barrier_is_open(barriers, item) && u48_get(receipt_list_of(barriers, item)->revision) == 0);
    digest_sub(&store->digest, digest_of_barrier(store, item));
    struct barrier_item *stored = edit_barrier(barriers, item);
    struct receipt_list *receipts = edit_receipts(barriers, item);
    /* The empty receipt list has counted as one entry. */
    barriers->n_entries--;
    barriers->n_open_entries--;
    const bool has_capacity = barriers->open.n <= LIMIT_BARRIERS_OPEN && free_capacity(store, n_points);
    if (has_capacity)
        fill_receipt_list(store, receipts, n_points);
    count_open_entries(barriers, receipts);
    receipts->revision = u48_of(store->revision);
    stored->grants = grants & BARRIER_GRANTS_MAX;
    stored->untracked = !has_capacity;
    return has_capacity && n_points > 0;
}

/* Receipts */

void receipt_list_put(struct store *store, struct receipt_list *receipts, uint32_t position,
                      const struct receipt *receipt, bool is_emitted)
{
    struct receipt_entry *entry = &receipts->block->entries[position];
    struct point_item *instance = points_at(&store->points, entry->point);
    CHECK(receipts->counts[NO_RECEIPT] > 0 && instance->waits > 0);
    entry->level = (uint8_t)receipt->level;
    entry->not_ended = receipt->not_ended;
    entry->time_ms = u48_of((uint64_t)receipt->time_ms);
    entry->reason = strings_intern(&store->strings, receipt->reason);
    entry->emitted = is_emitted;
    if (is_emitted)
        receipts->emitted++;
    else if (receipts->unemitted != NULL)
        receipts->unemitted[receipt_list_count_unemitted(receipts)] = position;
    receipts->counts[NO_RECEIPT]--;
    receipts->counts[entry->level]++;
    receipts->not_ended += entry->not_ended;
    instance->waits--;
    const struct store_digest digest = receipt_digest(receipt->barrier, entry, store->strings.chunks);
    digest_add(&receipts->receipts_sum, digest);
    digest_add(&store->digest, digest);
}

void barrier_put_receipt(struct store *store, uint32_t item, const struct receipt_entry *waiting,
                         const struct receipt *receipt)
{
    struct barriers *barriers = &store->barriers;
    digest_sub(&store->digest, digest_of_barrier(store, item));
    struct receipt_list *receipts = edit_receipts(barriers, item);
    struct receipt_block *block = receipts->block;
    const uint32_t position = (uint32_t)(waiting - block->entries);
    if (barriers->frozen && block->generation != barriers->generation) { /* A snapshot in progress reads the block. */
        receipts->block = receipt_block_new(barriers, block->n);
        memcpy(receipts->block->entries, block->entries, block->n * sizeof block->entries[0]);
        retire_block(barriers, block);
    }
    receipt_list_put(store, receipts, position, receipt, false);
}

void barrier_mark_check_only(struct store *store, uint32_t item)
{
    edit_barrier(&store->barriers, item)->check_only = true;
}

static int compare_positions(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;
    return x < y ? -1 : x > y;
}

const uint32_t *barrier_mark_emitted(struct store *store, uint32_t item)
{
    struct receipt_list *receipts = edit_receipts(&store->barriers, item);
    const uint32_t n = receipt_list_count_unemitted(receipts);
    /* Sort the receipts, because a restored store does not have their order of arrival. */
    qsort(receipts->unemitted, n, sizeof receipts->unemitted[0], compare_positions);
    for (uint32_t i = 0; i < n; i++) {
        struct receipt_entry *entry = &receipts->block->entries[receipts->unemitted[i]];
        CHECK(entry->level != NO_RECEIPT && !entry->emitted);
        entry->emitted = true; /* This change has written the block, so no snapshot in progress shares it. */
    }
    receipts->emitted += n;
    return receipts->unemitted;
}

/* Completion */

void barrier_mark_completed(struct store *store, uint32_t item, uint64_t revision, int64_t now_ms)
{
    struct barriers *barriers = &store->barriers;
    const struct barrier_item *stored = barrier_at(barriers, item);
    struct receipt_list *receipts = edit_receipts(barriers, item);
    CHECK(u48_get(receipts->done_revision) == 0 && barriers->open.n > 0);
    CHECK(receipts->counts[NO_RECEIPT] == 0); /* P7: each point in the barrier's scope has a receipt. */
    receipts->done_ms = u48_of((uint64_t)now_ms);
    receipts->done_revision = u48_of(revision);
    barriers->n_open_entries -= receipt_list_weight(receipts);

    if (receipts->older == 0)
        barriers->open.oldest = stored->newer;
    else
        barrier_at(barriers, receipts->older)->newer = stored->newer;
    if (stored->newer == 0)
        barriers->open.newest = receipts->older;
    else
        receipt_list_of(barriers, stored->newer)->older = receipts->older;
    barriers->open.n--;
    barriers_append(barriers, &barriers->completed, item);
}

void barrier_commit(struct store *store, uint32_t item, enum outcome outcome)
{
    struct barriers *barriers = &store->barriers;
    CHECK(barrier_at(barriers, item)->outcome == OUTCOME_PENDING); /* A barrier completes only once. */
    if (outcome != OUTCOME_PENDING)
        edit_barrier(barriers, item)->outcome = outcome & 3;
    if (outcome != OUTCOME_PENDING && receipt_list_of(barriers, item) != NULL) {
        struct receipt_list *receipts = edit_receipts(barriers, item);
        free(receipts->unemitted);
        receipts->unemitted = NULL;
        receipts->emitted = 0;
    }
    digest_add(&store->digest, digest_of_barrier(store, item));
}
