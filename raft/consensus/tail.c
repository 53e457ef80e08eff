#include "raft/consensus/tail.h"

#include <raft.h>
#include <stdlib.h>

#include "base/check.h"

#define CAPACITY_MIN 64

static struct tail_slot *slot_at(const struct consensus_tail *tail, uint64_t index)
{
    if (index < tail->first || index - tail->first >= tail->n)
        return NULL;
    return &tail->slots[tail->head + (size_t)(index - tail->first)];
}

void tail_init(struct consensus_tail *tail, uint64_t first)
{
    CHECK(first > 0);
    *tail = (struct consensus_tail){.first = first};
}

static void release_slots(struct consensus_tail *tail, size_t from, size_t to)
{
    for (size_t i = from; i < to; i++)
        blob_unref(tail->slots[i].entry.data);
}

void tail_free(struct consensus_tail *tail)
{
    release_slots(tail, tail->head, tail->head + tail->n);
    free(tail->slots);
    *tail = (struct consensus_tail){.first = 1};
}

uint64_t tail_last(const struct consensus_tail *tail)
{
    return tail->n > 0 ? tail->first + tail->n - 1 : tail->snapshot_index;
}

const struct log_entry *tail_at(const struct consensus_tail *tail, uint64_t index)
{
    const struct tail_slot *slot = slot_at(tail, index);
    return slot == NULL ? NULL : &slot->entry;
}

uint64_t tail_term(const struct consensus_tail *tail, uint64_t index)
{
    const struct tail_slot *slot = slot_at(tail, index);
    if (slot != NULL)
        return slot->entry.term;
    return index > 0 && index == tail->snapshot_index ? tail->snapshot_term : 0;
}

/* Returns the running sum of sizes up to and including `index`, clamped to the entries that are held. */
static uint64_t sum_through(const struct consensus_tail *tail, uint64_t index)
{
    if (tail->n == 0 || index < tail->first)
        return tail->start_bytes;
    uint64_t last = tail->first + tail->n - 1;
    return slot_at(tail, index < last ? index : last)->end_bytes;
}

uint64_t tail_bytes(const struct consensus_tail *tail, uint64_t from, uint64_t to)
{
    if (from > to || from == 0)
        return 0;
    return sum_through(tail, to) - sum_through(tail, from - 1);
}

/* Ensures capacity for one more entry. The free space that dropped entries leave at the front is reused once it reaches
 * half of the array. */
static void reserve_slot(struct consensus_tail *tail)
{
    if (tail->head + tail->n < tail->capacity)
        return;
    if (tail->head > 0 && tail->head >= tail->capacity / 2) {
        memmove(tail->slots, tail->slots + tail->head, tail->n * sizeof *tail->slots);
        tail->head = 0;
        return;
    }
    tail->capacity = tail->capacity < CAPACITY_MIN ? CAPACITY_MIN : tail->capacity * 2;
    tail->slots = mem_realloc(tail->slots, tail->capacity * sizeof *tail->slots);
}

void tail_append(struct consensus_tail *tail, struct log_entry entry)
{
    uint64_t before = sum_through(tail, UINT64_MAX);
    reserve_slot(tail);
    tail->slots[tail->head + tail->n] = (struct tail_slot){entry, before + (entry.data == NULL ? 0 : entry.data->len)};
    tail->n++;
}

void tail_truncate(struct consensus_tail *tail, uint64_t index)
{
    if (slot_at(tail, index) == NULL)
        return;
    size_t keep = (size_t)(index - tail->first);
    release_slots(tail, tail->head + keep, tail->head + tail->n);
    tail->n = keep;
}

void tail_snapshot(struct consensus_tail *tail, uint64_t index, uint64_t term, uint64_t keep_from)
{
    CHECK(keep_from <= index + 1 && tail_term(tail, index) == term);
    tail->snapshot_index = index;
    tail->snapshot_term = term;
    if (keep_from <= tail->first)
        return;
    size_t drop = (size_t)(keep_from - tail->first);
    CHECK(drop <= tail->n);
    tail->start_bytes = sum_through(tail, keep_from - 1);
    release_slots(tail, tail->head, tail->head + drop);
    tail->head += drop;
    tail->n -= drop;
    tail->first = keep_from;
}

void tail_reset(struct consensus_tail *tail, uint64_t index, uint64_t term)
{
    tail_free(tail);
    *tail = (struct consensus_tail){.first = index + 1, .snapshot_index = index, .snapshot_term = term};
}

void tail_record_offset(struct consensus_tail *tail, uint64_t index, const struct log_entry *written)
{
    struct tail_slot *slot = slot_at(tail, index);
    if (slot != NULL && slot->entry.data == written->data)
        slot->entry.offset = written->offset;
}

static void unload_slot(struct tail_slot *slot)
{
    if (slot == NULL || slot->entry.type != RAFT_COMMAND)
        return;
    blob_unref(slot->entry.data);
    slot->entry.data = NULL;
}

void tail_unload(struct consensus_tail *tail, uint64_t up_to, uint64_t keep_bytes)
{
    for (; tail->reloaded < tail->reloaded_end && tail->reloaded <= tail->unloaded; tail->reloaded++)
        unload_slot(slot_at(tail, tail->reloaded));
    tail->reloaded_end = 0;
    for (uint64_t index = tail->unloaded < tail->first ? tail->first : tail->unloaded + 1; index <= up_to; index++) {
        struct tail_slot *slot = slot_at(tail, index);
        if (slot == NULL || slot->entry.offset == 0 || tail_bytes(tail, index, up_to) <= keep_bytes)
            return;
        unload_slot(slot);
        tail->unloaded = index;
    }
}

bool tail_is_unloaded(const struct consensus_tail *tail, uint64_t index)
{
    const struct tail_slot *slot = slot_at(tail, index);
    return slot != NULL && slot->entry.data == NULL && tail_bytes(tail, index, index) > 0;
}

void tail_reload(struct consensus_tail *tail, uint64_t index, const struct log_entry *entries, uint32_t n)
{
    CHECK(tail->reloaded_end == 0);
    tail->reloaded = index;
    tail->reloaded_end = index + n;
    for (uint32_t i = 0; i < n; i++) {
        if (!tail_is_unloaded(tail, index + i))
            continue;
        struct log_entry *entry = &slot_at(tail, index + i)->entry;
        CHECK(entries[i].term == entry->term && entries[i].data != NULL); /* Committed entries never change. */
        entry->data = blob_ref(entries[i].data);
    }
}

struct log_entry *tail_copy(const struct consensus_tail *tail, uint64_t index, uint32_t n)
{
    struct log_entry *entries = mem_calloc(n, sizeof *entries);
    for (uint32_t i = 0; i < n; i++) {
        const struct log_entry *entry = tail_at(tail, index + i);
        CHECK(entry != NULL);
        entries[i] = *entry;
        if (entry->data != NULL)
            blob_ref(entry->data);
    }
    return entries;
}
