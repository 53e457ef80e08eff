/* Starts, queues and completes bulk revocations. store/lookup/bulk_revocation_match.c determines which grants they
 * cover, and bulk_revocation_walk.c finds those grants. */
#include "store/grants/bulk_revocations.h"

#include "proto/command/filter.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "store/changes/events.h"
#include "store/enforcement/barrier_steps.h"
#include "store/enforcement/limits.h"
#include "store/grants/bulk_revocation_walk.h"
#include "store/grants/task_end.h"
#include "store/grants/transition.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/bulk_revocation_match.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/rules.h"
#include "store/tasks/tasks.h"

/* Entries */

_Static_assert(BULK_REVOCATION_NAMES_MAX == 1 + LIMIT_ACCOUNTS_PER_PERSON, "an entry holds all names of a person");

static struct bulk_revocation_names intern_names(struct store *store, struct person_names person)
{
    struct bulk_revocation_names interned = {.n = person.n};
    for (uint32_t i = 0; i < person.n; i++)
        interned.names[i] = strings_intern(&store->strings, person.names[i]);
    return interned;
}

static void release_names(struct store *store, const struct bulk_revocation_names *interned)
{
    for (uint32_t i = 0; i < interned->n; i++)
        strings_unref(&store->strings, interned->names[i]);
}

static struct person_names read_names(const struct store *store, const struct bulk_revocation_names *interned)
{
    struct person_names person = {.n = interned->n};
    for (uint32_t i = 0; i < person.n; i++)
        person.names[i] = store_string(store, interned->names[i]);
    return person;
}

/* Appends an entry, and interns its strings. */
static struct bulk_revocation_entry *add_entry(struct store *store, const struct bulk_revocation *bulk_revocation)
{
    struct bulk_revocations *bulk_revocations = &store->bulk_revocations;
    struct strings *strings = &store->strings;
    const struct store_filter *filter = &bulk_revocation->filter;
    CHECK(bulk_revocations->n < ARRAY_LEN(bulk_revocations->entries));
    struct bulk_revocation_entry *entry = &bulk_revocations->entries[bulk_revocations->n++];
    *entry = (struct bulk_revocation_entry){
        .id = bulk_revocation->id,
        .by = strings_intern(strings, bulk_revocation->by),
        .reason = strings_intern(strings, bulk_revocation->reason),
        .grants = bulk_revocation->grants,
    };
#define INTERN(name) entry->name = strings_intern(strings, filter->name);
#define COPY(name, ...) entry->name = filter->name;
    FILTER_STRINGS(INTERN)
    FILTER_IDS(COPY)
    FILTER_NUMBERS(COPY)
#undef INTERN
#undef COPY
    return entry;
}

static void remove_entry(struct store *store, struct bulk_revocation_entry *entry)
{
    struct bulk_revocations *bulk_revocations = &store->bulk_revocations;
#define RELEASE(name) strings_unref(&store->strings, entry->name);
    FILTER_STRINGS(RELEASE)
#undef RELEASE
    strings_unref(&store->strings, entry->by);
    strings_unref(&store->strings, entry->reason);
    release_names(store, &entry->person_names);
    release_names(store, &entry->responsible_names);
    digest_sub(&store->digest, entry->sum);
    bulk_revocations->n--;
    memmove(entry, entry + 1, (size_t)(bulk_revocations->entries + bulk_revocations->n - entry) * sizeof *entry);
}

void bulk_revocation_encode(struct wire_writer *writer, const struct store *store,
                            const struct bulk_revocation_entry *entry)
{
    struct bulk_revocation bulk_revocation;
    bulk_revocation_show(store, entry, &bulk_revocation);
    disk_bulk_revocation_write(writer, &(struct disk_bulk_revocation){
                                           .id = bulk_revocation.id,
                                           .filter = bulk_revocation.filter,
                                           .by = bulk_revocation.by,
                                           .reason = bulk_revocation.reason,
                                           .grants = bulk_revocation.grants,
                                           .method = entry->method,
                                           .left = entry->left,
                                           .after = entry->after,
                                           .person_names = read_names(store, &entry->person_names),
                                           .responsible_names = read_names(store, &entry->responsible_names),
                                       });
}

/* Updates the digest after the entry has changed. The digest covers the entry's encoded record. */
static void update_digest(struct store *store, struct bulk_revocation_entry *entry)
{
    struct wire_writer writer = wire_writer(&store->scratch);
    buf_clear(&store->scratch);
    bulk_revocation_encode(&writer, store, entry);
    CHECK(!writer.failed);
    digest_sub(&store->digest, entry->sum);
    entry->sum = digest_of(DIGEST_BULK_REVOCATION, store->scratch.data, store->scratch.len);
    digest_add(&store->digest, entry->sum);
}

static void emit_bulk_event(struct apply *apply, enum store_event_type type, const struct bulk_revocation_entry *entry)
{
    struct bulk_revocation bulk_revocation;
    bulk_revocation_show(apply->store, entry, &bulk_revocation);
    events_emit(apply, &(struct store_event){.type = type, .bulk_revocation = &bulk_revocation});
}

/* Start, progress and completion */

static void complete_revocation(struct apply *apply, struct bulk_revocation_entry *entry)
{
    struct barrier barrier;
    CHECK(store_barrier_get(apply->store, entry->id, &barrier));
    barrier_announce(apply, entry->id, barrier.scope);
    emit_bulk_event(apply, STORE_EVENT_BULK_REVOCATION_COMPLETED, entry);
    barrier_finish(apply, entry->id, entry->grants);
    remove_entry(apply->store, entry);
}

/* Continues the oldest bulk revocation for one slice. */
static void process_slice(struct apply *apply, uint32_t count)
{
    struct bulk_revocations *bulk_revocations = &apply->store->bulk_revocations;
    struct bulk_revocation_entry *entry = &bulk_revocations->entries[0];
    if (entry->method == BULK_REVOCATION_QUEUED)
        bulk_revocation_walk_begin(apply->store, entry, &bulk_revocations->walk);
    if (!bulk_revocation_walk_slice(apply, entry, &bulk_revocations->walk, count) || !tasks_end_stopped(apply, count)) {
        update_digest(apply->store, entry);
        return;
    }
    bulk_revocation_walk_free(&bulk_revocations->walk);
    complete_revocation(apply, entry);
}

lapse_result bulk_revocations_check_capacity(struct apply *apply, const struct store_filter *filter)
{
    bool offboards = apply->command->type == COMMAND_OFFBOARD;
    bool blocks_subject = offboards || apply->command->type == COMMAND_LOCK;
    /* One slot in the queue of bulk revocations is reserved for the revocation that a restore starts. */
    uint32_t most =
        blocks_subject ? LIMIT_BULK_REVOCATIONS - 1 : LIMIT_BULK_REVOCATIONS - LIMIT_BULK_REVOCATIONS_RESERVED;
    if (apply->store->bulk_revocations.n < most || bulk_revocation_is_short(apply->store, filter))
        return lapse_ok();
    return lapse_fail(&apply->outcome->error, LAPSE_RESOURCE_EXHAUSTED,
                      "%u bulk revocations are in progress, which is the limit; wait for one to complete%s", most,
                      offboards ? ", and lock the subject meanwhile" : "");
}

static void start_revocation(struct apply *apply, const struct bulk_revocation *requested,
                             const struct selector *selector)
{
    const bool disallowed = selector->disallowed;
    struct store *store = apply->store;
    struct bulk_revocation bulk_revocation = *requested;
    bool at_once = bulk_revocation_is_short(store, &bulk_revocation.filter);
    CHECK(at_once || !disallowed);
    bulk_revocation.id = store->revision + 1;
    struct bulk_revocation_entry *entry = add_entry(store, &bulk_revocation);
    entry->disallowed = disallowed;
    entry->person_names = intern_names(store, accounts_names(store, requested->filter.person));
    entry->responsible_names = intern_names(store, accounts_names(store, requested->filter.responsible));
    struct stopped_tasks tasks = {0};
    if (grant_id_is_zero(entry->task_id))
        tasks = tasks_stop_covered(apply, entry);
    /* If the queue has capacity, even a short bulk revocation takes several steps if its events are large, or if the
     * affected tasks have many grants. */
    const bool may_queue =
        !disallowed && store->bulk_revocations.n <= LIMIT_BULK_REVOCATIONS - LIMIT_BULK_REVOCATIONS_RESERVED;
    if (may_queue && tasks.n + tasks.grants > LIMIT_BULK_REVOCATION_AT_ONCE)
        at_once = false;
    emit_bulk_event(apply, STORE_EVENT_BULK_REVOCATION_STARTED, entry);
    apply->outcome->revision = entry->id;
    barrier_begin(apply,
                  entry->resource == 0 || tasks.exceed_filter ? slice_str("*") : store_string(store, entry->resource),
                  selector);
    if (at_once && bulk_revocation_walk_short(apply, entry, may_queue ? LIMIT_BATCH_EVENT_BYTES : SIZE_MAX)) {
        /* Complete this bulk revocation in one step, regardless of others in progress. */
        if (tasks.n > 0)
            (void)tasks_end_stopped(apply, UINT32_MAX);
        complete_revocation(apply, entry);
    } else if (store->bulk_revocations.n == 1) {
        process_slice(apply, LIMIT_BULK_REVOCATION_AT_ONCE);
    } else {
        update_digest(store, entry);
    }
}

void bulk_revocations_begin(struct apply *apply, const struct bulk_revocation *requested, bool disallowed)
{
    start_revocation(apply, requested,
                     &(struct selector){.kind = SELECT_FILTER, .filter = requested->filter, .disallowed = disallowed});
}

void bulk_revocations_begin_as_lock(struct apply *apply, const struct bulk_revocation *requested)
{
    start_revocation(apply, requested,
                     &(struct selector){.kind = SELECT_SUBJECT_LOCK, .filter.person = requested->filter.responsible});
}

lapse_result bulk_revocations_validate(const struct command *command, struct lapse_error *error)
{
    return filter_validate(&command->bulk_revoke.filter, error);
}

lapse_result bulk_revocations_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    const struct bulk_revocation bulk_revocation = {
        .filter = command->bulk_revoke.filter, .by = command->principal, .reason = command->bulk_revoke.reason};
    lapse_result result = bulk_revocations_check_capacity(apply, &bulk_revocation.filter);
    if (apply_acts(apply, result))
        bulk_revocations_begin(apply, &bulk_revocation, false);
    return result;
}

void bulk_revocations_advance(struct apply *apply, uint32_t count)
{
    if (apply->store->bulk_revocations.n > 0 && count > 0)
        process_slice(apply, count);
}

bool bulk_revocations_end(struct apply *apply, uint32_t slot)
{
    struct store *store = apply->store;
    uint32_t taken = slot, i = 0;
    if (grant_state_is_ended(own_state_at(store, slot, apply->now_ms)))
        return false;
    while (taken != 0 && (i = bulk_revocations_find_covering(store, taken)) == store->bulk_revocations.n)
        taken = parent_index_parent(store, taken);
    if (taken == 0)
        return false;
    struct bulk_revocation_entry *entry = &store->bulk_revocations.entries[i];
    apply->barrier.id = entry->id;
    if (taken == slot) {
        transition_end(apply, slot, transitions_find(COMMAND_BULK_REVOKE, store_record(store, slot)->state),
                       store_string(store, entry->by), store_string(store, entry->reason));
        entry->grants++;
        update_digest(store, entry);
    } else {
        transition_orphan(apply, slot, store_string(store, entry->by));
    }
    apply->barrier.id = 0;
    return true;
}

void bulk_revocations_end_family(struct apply *apply, uint32_t slot)
{
    struct store *store = apply->store;
    const uint32_t i = bulk_revocations_find_covering(store, slot);
    CHECK(i < store->bulk_revocations.n);
    bulk_revocation_walk_revoke(apply, &store->bulk_revocations.entries[i], slot);
    update_digest(store, &store->bulk_revocations.entries[i]);
}

void bulk_revocations_forget(struct store *store, uint32_t slot)
{
    if (store->bulk_revocations.n > 0)
        bulk_revocation_walk_forget(store, &store->bulk_revocations.entries[0], &store->bulk_revocations.walk, slot);
}

void bulk_revocations_free(struct store *store)
{
    bulk_revocation_walk_free(&store->bulk_revocations.walk);
}

size_t bulk_revocations_bytes(const struct store *store)
{
    return bulk_revocation_walk_bytes(&store->bulk_revocations.walk);
}

/* Returns true if a bulk revocation with this filter can have this scan method and position. */
static bool position_is_valid(const struct disk_bulk_revocation *bulk_revocation, bool first)
{
    if (bulk_revocation->after > bulk_revocation->id ||
        (bulk_revocation->method == BULK_REVOCATION_COLLECTING) != (bulk_revocation->left > 0) ||
        bulk_revocation->left > LIMIT_LIVE_GRANTS / LIMIT_BULK_REVOCATION_SCAN + 1)
        return false;
    if (bulk_revocation->method < BULK_REVOCATION_BY_PARENT && bulk_revocation->after != 0)
        return false;
    return bulk_revocation->method == BULK_REVOCATION_QUEUED ||
           (first && bulk_revocation_method_is_valid(&bulk_revocation->filter, bulk_revocation->method));
}

/* Returns true if `person` is a valid list of the names that were recorded for the filter's `person` or
 * `responsible`. */
static bool names_are_valid(const struct person_names *person, struct slice member)
{
    for (uint32_t i = 0; i < person->n; i++)
        if (!lapse_is_ok(principal_validate(person->names[i], "name", NULL)))
            return false;
    return (person->n > 0) == (member.len > 0);
}

const char *bulk_revocations_read(struct store *store, struct slice bytes)
{
    struct bulk_revocations *bulk_revocations = &store->bulk_revocations;
    struct disk_bulk_revocation bulk_revocation = {0};
    /* A task's bulk revocation completes in one command, so it is never in a snapshot. */
    if (!disk_bulk_revocation_read(bytes, &bulk_revocation) ||
        !lapse_is_ok(filter_validate(&bulk_revocation.filter, NULL)) ||
        !lapse_is_ok(principal_validate(bulk_revocation.by, "by", NULL)) ||
        !lapse_is_ok(text_validate(bulk_revocation.reason, LIMIT_REASON, "reason", NULL)) ||
        !names_are_valid(&bulk_revocation.person_names, bulk_revocation.filter.person) ||
        !names_are_valid(&bulk_revocation.responsible_names, bulk_revocation.filter.responsible) ||
        !grant_id_is_zero(bulk_revocation.filter.task_id))
        return "invalid bulk revocation";
    if (bulk_revocations->n == LIMIT_BULK_REVOCATIONS)
        return "too many bulk revocations";
    if (bulk_revocation.id == 0 || bulk_revocation.id > store->revision ||
        (bulk_revocations->n > 0 && bulk_revocations->entries[bulk_revocations->n - 1].id >= bulk_revocation.id))
        return "bulk revocations are out of order";
    if (!position_is_valid(&bulk_revocation, bulk_revocations->n == 0))
        return "a bulk revocation has an invalid position";
    struct bulk_revocation_entry *entry = add_entry(store, &(struct bulk_revocation){
                                                               .id = bulk_revocation.id,
                                                               .filter = bulk_revocation.filter,
                                                               .by = bulk_revocation.by,
                                                               .reason = bulk_revocation.reason,
                                                               .grants = bulk_revocation.grants,
                                                           });
    entry->person_names = intern_names(store, bulk_revocation.person_names);
    entry->responsible_names = intern_names(store, bulk_revocation.responsible_names);
    entry->method = bulk_revocation.method;
    entry->left = bulk_revocation.left;
    entry->after = bulk_revocation.after;
    update_digest(store, entry);
    return NULL;
}

void bulk_revocations_link(struct store *store)
{
    if (store->bulk_revocations.n > 0 && store->bulk_revocations.entries[0].method != BULK_REVOCATION_QUEUED)
        bulk_revocation_walk_resume(store, &store->bulk_revocations.entries[0], &store->bulk_revocations.walk);
}
