#include "store/grants/mover_queue.h"

#include "store/changes/objects.h"
#include "store/lookup/hold_lookup.h"

struct slice movers_name(struct mover_name *name, struct slice word, struct slice first, struct slice second)
{
    char rest[LIMIT_OBJECT_NAME];
    return holds_join(word, second.len == 0 ? first : holds_join(first, second, rest), name->buf);
}

bool movers_get(const struct store *store, struct slice name, struct movers_work *value)
{
    const struct object *object = object_find(&store->objects, OBJECT_MOVER, name);
    *value = (struct movers_work){0};
    return object != NULL && movers_work_read(object->value, value);
}

void movers_put(struct store *store, struct slice name, const struct movers_work *value, int64_t due_ms)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&bytes);
    movers_work_write(&writer, value);
    CHECK(!writer.failed);
    objects_write(store, &(struct object){OBJECT_MOVER, name, buf_slice(&bytes), due_ms});
    buf_free(&bytes);
}

void movers_remove_at(struct store *store, enum object_kind kind, uint32_t i)
{
    object_remove(&store->objects, &store->digest, kind, object_at(&store->objects, kind, i)->name);
}

void movers_remove_all(struct store *store, struct slice word)
{
    uint32_t first, n = holds_range(store, OBJECT_MOVER, word, &first);
    while (n > 0)
        movers_remove_at(store, OBJECT_MOVER, first + --n);
}

bool movers_is_own_hold(struct slice cause)
{
    return !slice_starts_with(cause, slice_str("leavers"));
}

void movers_request_round(struct store *store)
{
    struct movers_work work;
    (void)movers_get(store, MOVERS_WORK, &work);
    work.wanted = store->movers.has_work = true;
    movers_put(store, MOVERS_WORK, &work, 0);
}

bool movers_requests_for_others(const struct store *store, struct slice person)
{
    const struct requester *requester = requesters_find(store, person);
    return requester != NULL && requester->for_others > 0;
}

void movers_lost(struct apply *apply, struct slice member)
{
    struct store *store = apply->store;
    struct movers_work work;
    struct mover_name name;
    if (store_live(store) + store->objects.kinds[OBJECT_HELD].n == 0)
        return;
    if (principal_is_group(member) || pattern_is_prefix(member)) {
        movers_request_round(store);
        return;
    }
    if ((index_find(store, INDEX_SUBJECT, member) == NULL && !movers_requests_for_others(store, member)) ||
        (movers_get(store, MOVERS_WORK, &work) && work.wanted && work.walk == 0))
        return;
    movers_put(store, movers_name(&name, MOVERS_QUEUED, member, (struct slice){0}), &(struct movers_work){0}, 0);
    store->movers.has_work = true;
    /* If too many people are queued, re-evaluate all grants instead, so that the affected people are counted together
     * before any access is revoked. */
    uint32_t queued = holds_range(store, OBJECT_MOVER, MOVERS_QUEUED, NULL);
    if (queued > store_lifecycle(store).movers_max || queued >= LIMIT_MOVERS_QUEUED) {
        movers_remove_all(store, MOVERS_QUEUED);
        movers_request_round(store);
    }
}

/* This function does not call movers_request_round(), because a step of movers.c may be in progress with its own copy
 * of MOVERS_WORK. */
void movers_ended(struct apply *apply, uint32_t slot)
{
    struct store *store = apply->store;
    const struct grant_record *record = store_record(store, slot);
    for (uint32_t i = 0; i < store->objects.kinds[OBJECT_HELD].n;) {
        const struct slice cause = holds_first_word(object_at(&store->objects, OBJECT_HELD, i)->name);
        if (movers_is_own_hold(cause) &&
            (holds_find_person(store, cause, store_string(store, record->subject)) != NULL ||
             holds_find_person(store, cause, store_string(store, record->requester)) != NULL)) {
            movers_put(store, MOVERS_AGAIN, &(struct movers_work){0}, apply->now_ms);
            return;
        }
        i += holds_people(store, cause, NULL);
    }
}

void movers_forget(struct store *store, uint32_t slot)
{
    if (store->movers.next == slot)
        store->movers.next = index_next(store, INDEX_POLICY, store_record(store, slot)->policy, slot);
}
