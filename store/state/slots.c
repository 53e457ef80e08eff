/* Slots store grants. A slot number identifies the same grant in the records (replicated state) and in the links
 * (indexes) until the grant is removed. A hash table finds slots by grant ID. */

#include "base/check.h"
#include "proto/command/command_internal.h"
#include "proto/grant/hash.h"
#include "proto/model.h"
#include "store/memory/pair.h"
#include "store/state/internal.h"

static uint64_t hash_id(const struct store *store, struct grant_id id)
{
    return XXH3_64bits_withSeed(id.bytes, sizeof id.bytes, store->seed);
}

uint32_t slot_find(const struct store *store, struct grant_id id)
{
    uint32_t slot = table_first(&store->ids, hash_id(store, id));
    while (slot != 0 && grant_id_compare(store_record(store, slot)->id, id) != 0)
        slot = links_at(store, slot)->next_id;
    return slot;
}

void slot_prefetch(const struct store *store, uint32_t slot)
{
    const struct grant_record *record = store_record(store, slot);
    __builtin_prefetch(links_at(store, slot), 1);
    __builtin_prefetch((const uint8_t *)record + 64, 1);
    __builtin_prefetch(string_cell(store->strings.chunks, record->subject));
    __builtin_prefetch(string_cell(store->strings.chunks, record->requester));
    if (record->justification_and_task != 0)
        __builtin_prefetch(string_cell(store->strings.chunks, record->justification_and_task));
}

void slot_paths(const struct store *store, const struct command *command, struct command_paths *paths)
{
    paths->n = 0;
    if (!request_key_is_zero(&command->key))
        paths->paths[paths->n++] = keys_path(&store->keys, &command->key);
    paths->paths[paths->n++] = table_path(&store->ids, hash_id(store, command_get_grant(command)));
    if (command->type != COMMAND_REQUEST)
        return;
    const struct slice values[] = {command->request.terms.justification, command->request.terms.subject,
                                   command->request.terms.resource, command->request.terms.ticket};
    _Static_assert(2 + ARRAY_LEN(values) <= COMMAND_PATHS, "each value needs a path");
    /* Skip strings that are too long. The command has not been validated yet, and will be rejected later. */
    for (size_t i = 0; i < ARRAY_LEN(values); i++)
        if (values[i].len > 0 && values[i].len <= STRING_BYTES_MAX)
            paths->paths[paths->n++] = strings_path(&store->strings, values[i]);
}

void slot_paths_step(struct command_paths *paths)
{
    for (uint32_t i = 0; i < paths->n; i++)
        table_path_step(&paths->paths[i]);
}

uint32_t slot_acquire(struct store *store, struct grant_id id)
{
    uint32_t slot = store->free_slot;
    if (slot != 0) {
        store->free_slot = links_at(store, slot)->next_id;
        memset(links_at(store, slot), 0, sizeof(struct links));
    } else {
        slot = slabs_acquire(&store->records);
        uint32_t same = item_pool_acquire(&store->links);
        CHECK(same == slot);
    }
    struct grant_record *record = record_edit(&store->records, slot);
    memset(record, 0, sizeof *record);
    record->id = id;
    table_insert(&store->ids, slot, hash_id(store, id));
    return slot;
}

#define LIVE_WORDS 1024u /* The bitmap grows in steps of this many words. */

static void grow_live(struct store *store, uint32_t n_words)
{
    n_words = (n_words + LIVE_WORDS - 1) / LIVE_WORDS * LIVE_WORDS;
    store->live = mem_realloc(store->live, n_words * sizeof store->live[0]);
    memset(store->live + store->n_live_words, 0, (n_words - store->n_live_words) * sizeof store->live[0]);
    store->n_live_words = n_words;
}

void slot_mark_live(struct store *store, uint32_t slot, bool live)
{
    uint64_t bit = 1ULL << slot % 64;
    if (slot / 64 >= store->n_live_words)
        grow_live(store, slot / 64 + 1);
    if (live)
        store->live[slot / 64] |= bit;
    else
        store->live[slot / 64] &= ~bit;
}

uint32_t slot_next_live(const struct store *store, uint32_t from)
{
    uint64_t mask = ~0ULL << from % 64;
    for (uint32_t i = from / 64; i < store->n_live_words; i++, mask = ~0ULL)
        if ((store->live[i] & mask) != 0)
            return i * 64 + (uint32_t)__builtin_ctzll(store->live[i] & mask);
    return 0;
}

void slot_release(struct store *store, uint32_t slot)
{
    extra_approvals_drop(store, slot);
    struct grant_record *record = record_edit(&store->records, slot);
    table_remove(&store->ids, slot, hash_id(store, record->id));
    const string_id ids[] = {record->subject,
                             record->resource,
                             record->requester,
                             record->ticket,
                             record->policy,
                             record->shared,
                             record->justification_and_task,
                             record->ending,
                             record->approver,
                             record->comment};
    for (size_t i = 0; i < ARRAY_LEN(ids); i++)
        strings_unref(&store->strings, ids[i]);
    memset(record, 0, sizeof *record);
    links_at(store, slot)->next_id = store->free_slot;
    store->free_slot = slot;
}

static string_id intern_pair(struct store *store, struct slice first, struct slice second)
{
    uint8_t bytes[LIMIT_JUSTIFICATION + 1 + LIMIT_TASK];
    _Static_assert(sizeof bytes >= LIMIT_PRINCIPAL + 1 + LIMIT_REASON, "the buffer must hold either pair");
    if (second.len == 0)
        return strings_intern(&store->strings, first);
    CHECK(first.len + 1 + second.len <= sizeof bytes);
    return strings_intern(&store->strings, pair_join(first, second, bytes));
}

void slot_set_terms(struct store *store, uint32_t slot, const struct grant *terms, struct slice requester)
{
    struct grant_record *record = record_edit(&store->records, slot);
    record->subject = strings_intern(&store->strings, terms->subject);
    record->resource = strings_intern(&store->strings, terms->resource);
    /* Most requesters are also the subject. */
    record->requester = slice_equal(requester, terms->subject) ? strings_ref(&store->strings, record->subject)
                                                               : strings_intern(&store->strings, requester);
    record->ticket = strings_intern(&store->strings, terms->ticket);
    record->policy = strings_intern(&store->strings, terms->policy);
    struct wire_writer writer = wire_writer(&store->scratch);
    buf_clear(&store->scratch);
    terms_write_shared(&writer, terms);
    CHECK(!writer.failed);
    record->shared = strings_intern(&store->strings, buf_slice(&store->scratch));
    record->justification_and_task = intern_pair(store, terms->justification, terms->task);
    links_at(store, slot)->has_responsible = terms->responsible.len > 0;
    record->deadline_ms = u48_of((uint64_t)terms->deadline_ms);
}

void slot_set_ending(struct store *store, uint32_t slot, struct slice ended_by, struct slice reason)
{
    record_edit(&store->records, slot)->ending = intern_pair(store, ended_by, reason);
}

void slot_read(const struct store *store, uint32_t slot, struct grant *grant)
{
    record_read(store_record(store, slot), extra_approvals_find(store, slot), store->strings.chunks, grant);
}

void slot_read_shared(const struct store *store, uint32_t slot, struct grant *terms)
{
    terms_clear(terms);
    bool read = terms_read(store_string(store, store_record(store, slot)->shared), terms);
    CHECK(read);
    terms->deadline_ms = (int64_t)u48_get(store_record(store, slot)->deadline_ms);
}

struct slice slot_responsible(const struct store *store, uint32_t slot)
{
    struct grant terms;
    if (!links_at(store, slot)->has_responsible)
        return (struct slice){0};
    slot_read_shared(store, slot, &terms);
    return terms.responsible;
}

uint32_t store_live(const struct store *store)
{
    return store->states[GRANT_PENDING] + store->states[GRANT_APPROVED] + store->states[GRANT_ACTIVE];
}

uint32_t store_ended(const struct store *store)
{
    uint32_t n = 0;
    for (int state = GRANT_EXPIRED; state <= GRANT_TIMED_OUT; state++)
        n += store->states[state];
    return n;
}
