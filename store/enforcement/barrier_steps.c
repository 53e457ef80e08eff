/* Opens barriers, records their receipts, completes them and removes them. The sections of this file follow that
 * order.
 *
 * Every revocation opens a barrier. Without enforcement points, a barrier costs one small record. With points, it also
 * costs a search for the points in scope, and one allocation for their future receipts. Each event carries up to 256
 * receipts, so that the last receipt does not cause a large amount of work. */
#include "store/enforcement/barrier_steps.h"

#include <stdlib.h>

#include "proto/command/levels.h"
#include "proto/model.h"
#include "store/changes/events.h"
#include "store/enforcement/exposure_evidence.h"
#include "store/enforcement/exposure_match.h"
#include "store/enforcement/exposures.h"
#include "store/enforcement/limits.h"
#include "store/exposures.h"
#include "store/tasks/tasks.h"

static void mark_completed(struct apply *apply, uint32_t item, uint64_t revision);
static void update_barrier(struct apply *apply, uint32_t item);
static void drop_oldest(struct store *store, struct barrier_list *list);

static struct barrier_item *edit_barrier(struct barriers *barriers, uint32_t item)
{
    return slabs_edit(&barriers->items, item);
}

static struct store_digest digest_of_barrier(const struct store *store, uint32_t item)
{
    const struct barrier_item *stored = barrier_at(&store->barriers, item);
    const struct receipt_list *receipt_list =
        stored->receipt_list == 0 ? NULL : receipt_list_at(&store->barriers, stored->receipt_list);
    return barrier_digest(stored, receipt_list, store->strings.chunks);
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

/* Announcement */

struct point_search {
    struct store *store;
    uint32_t n;
};

static bool collect_point(void *arg, uint32_t item)
{
    struct point_search *search = arg;
    struct barriers *barriers = &search->store->barriers;
    if (points_at(&search->store->points, item)->synchronizing) /* P10 in docs/design/leases.md. */
        return true;
    ARRAY_GROW(barriers->matched, search->n, barriers->matched_capacity);
    barriers->matched[search->n++] = item;
    return true;
}

static void set_announcement(struct apply *apply, uint64_t id, uint32_t n_points)
{
    apply->barrier.id = id;
    apply->barrier.points = n_points;
    apply->barrier.counted = true;
}

void barrier_announce(struct apply *apply, uint64_t id, struct slice scope)
{
    struct point_search search = {apply->store, 0};
    (void)points_visit_overlapping(&apply->store->points, apply->store->strings.chunks, scope, POINTS_BY_AGE,
                                   collect_point, &search);
    set_announcement(apply, id, search.n);
}

void barrier_announce_point(struct apply *apply, uint64_t id, struct slice point)
{
    const struct points *points = &apply->store->points;
    uint8_t *const *chunks = apply->store->strings.chunks;
    struct point_search search = {apply->store, 0};
    for (uint32_t i = points_upper_bound(points, chunks, point, 0), item;
         (item = points_with_id(points, chunks, point, i)) != 0; i++)
        (void)collect_point(&search, item);
    set_announcement(apply, id, search.n);
}

/* Clears the state that barrier_announce() has set, and returns the number of points in the barrier's scope. Later
 * events of the command no longer carry the barrier's ID as `barrier_id`. */
static uint32_t consume_announcement(struct apply *apply, uint64_t id)
{
    uint32_t n = apply->barrier.points;
    CHECK(apply->barrier.id == id && apply->barrier.counted);
    memset(&apply->barrier, 0, sizeof apply->barrier);
    return n;
}

/* Opening */

static uint32_t new_item(struct apply *apply, struct grant_id grant, string_id scope, uint64_t grants)
{
    struct barriers *barriers = &apply->store->barriers;
    uint32_t item = slabs_acquire(&barriers->items);
    struct barrier_item *stored = edit_barrier(barriers, item);
    stored->scope = scope;
    stored->grant = grant;
    stored->id = u48_of(apply->store->revision);
    stored->time_ms = u48_of((uint64_t)apply->now_ms);
    stored->grants = grants & BARRIER_GRANTS_MAX;
    barriers_index(barriers, item);
    return item;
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

/* Creates the barrier's empty receipt entries for the first `n` points in `barriers->matched`. */
static void fill_receipt_list(struct store *store, uint32_t receipt_list, uint32_t n)
{
    struct barriers *barriers = &store->barriers;
    struct receipt_list *receipts = slabs_edit(&barriers->receipt_lists, receipt_list);
    receipts->block = receipt_block_new(barriers, n);
    receipts->counts[0] = n;
    receipts->unemitted = n == 0 ? NULL : mem_alloc(n * sizeof receipts->unemitted[0]);
    for (uint32_t i = 0; i < n; i++) {
        struct point_item *point = points_at(&store->points, barriers->matched[i]);
        struct receipt_entry *entry = &receipts->block->entries[i];
        *entry = (struct receipt_entry){.revision = point->revision, .point = barriers->matched[i]};
        receipts->members += receipt_member(u48_get(point->revision));
        point->refs++;
        point->waits++;
    }
}

static void add_open(struct store *store, uint32_t item, uint32_t receipt_list)
{
    struct barriers *barriers = &store->barriers;
    barriers->n_entries += receipt_list_weight(receipt_list_at(barriers, receipt_list));
    barriers->n_open_entries += receipt_list_weight(receipt_list_at(barriers, receipt_list));
    edit_barrier(barriers, item)->receipt_list = receipt_list;
    barriers_append(barriers, &barriers->open, item);
}

void barrier_open(struct apply *apply, uint32_t slot, uint32_t grants)
{
    struct store *store = apply->store;
    struct barriers *barriers = &store->barriers;
    string_id scope = strings_ref(&store->strings, store_record(store, slot)->resource);
    uint32_t item = new_item(apply, store_record(store, slot)->id, scope, grants);
    uint32_t n = consume_announcement(apply, store->revision);
    if (n > 0 && barriers->open.n < LIMIT_BARRIERS_OPEN && free_capacity(store, n)) {
        uint32_t receipt_list = slabs_acquire(&barriers->receipt_lists);
        fill_receipt_list(store, receipt_list, n);
        receipt_list_at(barriers, receipt_list)->revision = barrier_at(barriers, item)->id;
        add_open(store, item, receipt_list);
    } else {
        edit_barrier(barriers, item)->untracked = n > 0;
        /* Barriers without enforcement points share the limit of ended grants, because each belongs to at least one
         * ended grant. */
        while (barriers->without_points.n >= store->ended_max)
            drop_oldest(store, &barriers->without_points);
        barriers_append(barriers, &barriers->without_points, item);
    }
    update_barrier(apply, item);
}

/* Opens a barrier that has no revision and no points yet. */
static void open_unfinished(struct apply *apply, struct grant_id grant, struct slice scope, struct slice selector)
{
    struct store *store = apply->store;
    struct barriers *barriers = &store->barriers;
    uint32_t item = new_item(apply, grant, strings_intern(&store->strings, scope), 0);
    uint32_t receipt_list = slabs_acquire(&barriers->receipt_lists);
    struct receipt_list *receipts = slabs_edit(&barriers->receipt_lists, receipt_list);
    receipts->selector = strings_intern(&store->strings, selector);
    /* Few bulk revocations are in progress at a time, so their barriers may exceed the limit on receipt entries. If
     * there is no capacity, the oldest completed barrier is removed. */
    if (!free_capacity(store, 1) && barriers->n_entries >= LIMIT_RECEIPTS && barriers->completed.n > 0)
        drop_oldest(store, &barriers->completed);
    add_open(store, item, receipt_list);
    digest_add(&store->sum, digest_of_barrier(store, item));
}

static struct slice encode_selector(struct store *store, const struct selector *selector)
{
    struct wire_writer writer = wire_writer(&store->receipts);
    buf_clear(&store->receipts);
    selector_write(&writer, selector);
    CHECK(!writer.failed);
    return buf_slice(&store->receipts);
}

/* An encoded selector must fit in one interned string. It holds the names of one person and the strings of a filter,
 * each with a tag and a length, and a few numbers. */
_Static_assert((1 + LIMIT_ACCOUNTS_PER_PERSON + 6) * (LIMIT_PRINCIPAL + 3) + LIMIT_RESOURCE + LIMIT_TICKET +
                       LIMIT_POLICY + LIMIT_LABEL_KEY + LIMIT_LABEL_VALUE + 256 <=
                   STRING_BYTES_MAX,
               "a selector with the names of one person is stored as one string");

void barrier_begin(struct apply *apply, struct slice scope, const struct selector *selector)
{
    struct store *store = apply->store;
    struct selector stored = *selector;
    selector_record_names(store, &stored);
    struct slice encoded = encode_selector(store, &stored);
    /* The selector is too large. Dropping the responsible person is safe, because the selector then covers more
     * access. */
    if (encoded.len > STRING_BYTES_MAX) {
        stored.filter.responsible = (struct slice){0};
        stored.responsible_names.n = 0;
        encoded = encode_selector(store, &stored);
    }
    open_unfinished(apply, (struct grant_id){{0}}, scope, encoded);
}

void barrier_begin_grant(struct apply *apply, uint32_t slot, struct slice scope)
{
    (void)consume_announcement(apply, apply->store->revision);
    open_unfinished(apply, store_record(apply->store, slot)->id, scope, (struct slice){0});
}

void barrier_finish(struct apply *apply, uint64_t id, uint64_t grants)
{
    struct store *store = apply->store;
    struct barriers *barriers = &store->barriers;
    uint32_t item = barriers_find(barriers, id);
    CHECK(item != 0);
    uint32_t receipt_list = barrier_at(barriers, item)->receipt_list;
    CHECK(receipt_list != 0 && u48_get(receipt_list_at(barriers, receipt_list)->revision) == 0);
    digest_sub(&store->sum, digest_of_barrier(store, item));
    struct barrier_item *stored = edit_barrier(barriers, item);
    struct receipt_list *receipts = slabs_edit(&barriers->receipt_lists, receipt_list);
    uint32_t n = consume_announcement(apply, id);

    /* The empty receipt list has counted as one entry. */
    barriers->n_entries--;
    barriers->n_open_entries--;
    bool has_capacity = barriers->open.n <= LIMIT_BARRIERS_OPEN && free_capacity(store, n);
    if (has_capacity)
        fill_receipt_list(store, receipt_list, n);
    barriers->n_entries += receipt_list_weight(receipts);
    barriers->n_open_entries += receipt_list_weight(receipts);

    receipts->revision = u48_of(store->revision);
    stored->grants = grants & BARRIER_GRANTS_MAX;
    stored->untracked = !has_capacity;
    if (n == 0 || !has_capacity)
        mark_completed(apply, item, store->revision);
    update_barrier(apply, item);
}

void barrier_open_scope(struct apply *apply, struct slice scope, const struct selector *selector)
{
    uint64_t id = apply->store->revision;
    barrier_begin(apply, scope, selector);
    barrier_finish(apply, id, 0);
}

/* Receipts */

/* Returns the entry in which the barrier waits for the point that registered at this revision, or NULL if it does not
 * wait for that point. */
static const struct receipt_entry *find_waiting_entry(const struct store *store, uint32_t item, uint64_t registered)
{
    uint32_t receipt_list = barrier_at(&store->barriers, item)->receipt_list;
    const struct receipt_entry *entry =
        receipt_list == 0 ? NULL : receipt_find(receipt_list_at(&store->barriers, receipt_list)->block, registered);
    return entry != NULL && entry->level == 0 ? entry : NULL;
}

/* Returns true if only the instance's departure counts as its receipt. The barrier of a lock on a point accepts no
 * confirmation, because the point admits access until its lease expires, and because it is no longer trusted. */
static bool requires_departure(const struct store *store, uint32_t item, uint32_t point)
{
    const uint32_t receipt_list = barrier_at(&store->barriers, item)->receipt_list;
    if (points_at(&store->points, point)->state != POINT_FENCED || receipt_list == 0 ||
        receipt_list_at(&store->barriers, receipt_list)->selector == 0)
        return false;
    struct selector selector = {0};
    CHECK(selector_read(store_string(store, receipt_list_at(&store->barriers, receipt_list)->selector), &selector));
    return selector.kind == SELECT_POINT_LOCK;
}

/* Returns true if a point that only checks access, and terminates no sessions, may have admitted the access that the
 * barrier ends. The last result is cached, because many points have the same scope. */
static bool was_checked(struct apply *apply, uint32_t item, string_id scope, uint32_t limit)
{
    const struct store *store = apply->store;
    const uint64_t id = u48_get(barrier_at(&store->barriers, item)->id);
    if (apply->checked.barrier != id || apply->checked.scope != scope) {
        struct exposure_selection selection;
        selection_of_barrier(store, item, limit, &selection);
        apply->checked.barrier = id;
        apply->checked.scope = scope;
        apply->checked.result = selection_was_checked(&selection, store_string(store, scope));
        selection_release(&selection);
    }
    return apply->checked.result;
}

/* Adds the reason from the instance's exposures that affect the barrier to a receipt. This information does not affect
 * the barrier's outcome. */
static void annotate_receipt(const struct store *store, uint32_t item, uint32_t point, struct receipt *receipt)
{
    const struct point_item *instance = points_at(&store->points, point);
    const struct exposure_range range =
        exposures_of_point(store, store_string(store, instance->principal), store_string(store, instance->id));
    struct exposure_selection selection;
    if (range.first == range.end)
        return;
    selection_of_barrier(store, item, LIMIT_EXPOSURE_BRIEF_SCAN, &selection);
    for (uint32_t i = range.first; i < range.end; i++) {
        const struct exposure *exposure = exposure_at(store, i);
        if (!random_id_equal(&exposure->instance, &instance->instance) || !exposure_matches(&selection, exposure))
            continue;
        receipt->reason = exposure->reason;
        if (receipt->level == RECEIPT_ENFORCED)
            receipt->level = exposure_outcome(exposure->kind) == OUTCOME_FAILED ? RECEIPT_FAILED : RECEIPT_RECEIVED;
        receipt->not_ended = receipt->level != RECEIPT_FAILED;
        break;
    }
    selection_release(&selection);
}

/* Returns the barrier's block of receipts for writing. The block is copied first if a snapshot in progress reads it. */
static struct receipt_block *edit_block(struct barriers *barriers, uint32_t receipt_list)
{
    struct receipt_block *block = receipt_list_at(barriers, receipt_list)->block;
    if (!barriers->frozen || block->generation == barriers->generation)
        return block;
    struct receipt_block *copy = receipt_block_new(barriers, block->n);
    memcpy(copy->entries, block->entries, block->n * sizeof block->entries[0]);
    ((struct receipt_list *)slabs_edit(&barriers->receipt_lists, receipt_list))->block = copy;
    retire_block(barriers, block);
    return copy;
}

/* Records the point's receipt, if the barrier waits for it. */
static void record_receipt(struct apply *apply, uint32_t item, uint32_t point, const struct receipt *decided)
{
    struct store *store = apply->store;
    const enum receipt_level level = decided->level;
    struct barriers *barriers = &store->barriers;
    const struct point_item *instance = points_at(&store->points, point);
    const struct receipt_entry *waiting = find_waiting_entry(store, item, u48_get(instance->revision));
    if (waiting == NULL)
        return;

    /* Derive the stored receipt from the leader's decision, the point's capability and its exposures. */
    struct receipt receipt = {.level = level};
    const bool is_present = level == RECEIPT_ENFORCED || level == RECEIPT_FAILED;
    if (is_present)
        exposures_note_receipt(apply, point,
                               u48_get(receipt_list_at(barriers, barrier_at(barriers, item)->receipt_list)->revision),
                               decided);
    const bool only_checks = instance->termination == TERMINATION_NONE;
    /* From feature level 2, the record of a departed check-only point decides the outcome, and its receipt only
     * informs. The departure of a fleet therefore does not repeat a long search for each point. */
    const bool is_decisive = apply->command->type == COMMAND_RECORD_RECEIPTS || store->level < LEVEL_SECOND;
    if (only_checks) {
        receipt.level = is_present ? RECEIPT_RECEIVED : level;
        receipt.not_ended =
            was_checked(apply, item, instance->scope, is_decisive ? LIMIT_EXPOSURE_SCAN : LIMIT_EXPOSURE_BRIEF_SCAN);
    } else {
        annotate_receipt(store, item, point, &receipt);
    }

    uint32_t receipt_list = barrier_at(barriers, item)->receipt_list;
    uint32_t at = (uint32_t)(waiting - receipt_list_at(barriers, receipt_list)->block->entries);
    digest_sub(&store->sum, digest_of_barrier(store, item));
    struct receipt_entry *entry = &edit_block(barriers, receipt_list)->entries[at];
    struct receipt_list *receipts = slabs_edit(&barriers->receipt_lists, receipt_list);
    if (only_checks && receipt.not_ended && is_decisive)
        edit_barrier(barriers, item)->check_only = true;
    entry->level = (uint8_t)receipt.level;
    entry->not_ended = receipt.not_ended;
    entry->time_ms = u48_of((uint64_t)decided->time_ms);
    entry->reason = strings_intern(&store->strings, receipt.reason);
    receipt_list_count(receipts, u48_get(barrier_at(barriers, item)->id), at, store->strings.chunks, &store->sum);
    struct point_item *derived = points_at(&store->points, point);
    CHECK(receipts->counts[0] > 0 && derived->waits > 0);
    receipts->counts[0]--;
    derived->waits--;
    if (level == RECEIPT_ENFORCED && u48_get(receipts->revision) > u48_get(derived->confirmed))
        derived->confirmed = receipts->revision;
    update_barrier(apply, item);
}

void barrier_receive(struct apply *apply, const struct receipt *receipt, uint32_t point)
{
    uint32_t item = barriers_find(&apply->store->barriers, receipt->barrier);
    if (item != 0 && !requires_departure(apply->store, item, point))
        record_receipt(apply, item, point, receipt);
}

void barriers_record_departure(struct apply *apply, uint32_t point, enum receipt_level level)
{
    struct store *store = apply->store;
    uint32_t item = store->barriers.open.oldest;
    const uint32_t waits = points_at(&store->points, point)->waits;
    const uint32_t deferred =
        store->level >= LEVEL_SECOND && waits > LIMIT_DEPARTURE_RECEIPTS ? waits - LIMIT_DEPARTURE_RECEIPTS : 0;
    while (points_at(&store->points, point)->waits > deferred) {
        CHECK(item != 0); /* Only open barriers wait for a point. */
        uint32_t newer = barrier_at(&store->barriers, item)->newer;
        record_receipt(apply, item, point, &(struct receipt){.level = level, .time_ms = apply->now_ms});
        item = newer;
    }
}

/* Completion */

/* Moves the barrier from the list of open barriers to that of completed barriers. `revision` is that of its final
 * event, or the revision after which there is nothing to wait for. */
static void mark_completed(struct apply *apply, uint32_t item, uint64_t revision)
{
    struct barriers *barriers = &apply->store->barriers;
    const struct barrier_item *stored = barrier_at(barriers, item);
    struct receipt_list *receipts = slabs_edit(&barriers->receipt_lists, stored->receipt_list);
    CHECK(u48_get(receipts->done_revision) == 0 && barriers->open.n > 0);
    CHECK(receipts->counts[0] == 0); /* P7: each point in the barrier's scope has a receipt. */
    receipts->done_ms = u48_of((uint64_t)apply->now_ms);
    receipts->done_revision = u48_of(revision);
    barriers->n_open_entries -= receipt_list_weight(receipts);

    if (receipts->older == 0)
        barriers->open.oldest = stored->newer;
    else
        barrier_at(barriers, receipts->older)->newer = stored->newer;
    if (stored->newer == 0)
        barriers->open.newest = receipts->older;
    else
        receipt_list_at(barriers, barrier_at(barriers, stored->newer)->receipt_list)->older = receipts->older;
    barriers->open.n--;
    barriers_append(barriers, &barriers->completed, item);
}

static int compare_positions(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;
    return x < y ? -1 : x > y;
}

/* Emits the barrier's `n` receipts that no event contains yet, in events of up to LIMIT_RECEIPTS_PER_COMMAND. */
static void emit_receipts(struct apply *apply, uint32_t item, struct receipt_list *receipts, uint32_t n)
{
    struct store *store = apply->store;
    struct barrier barrier;
    barrier_read(&store->barriers, item, store->strings.chunks, &barrier);
    /* Sort the receipts, because a restored store does not have their order of arrival. */
    qsort(receipts->unemitted, n, sizeof receipts->unemitted[0], compare_positions);
    for (uint32_t first = 0; first < n; first += LIMIT_RECEIPTS_PER_COMMAND) {
        struct wire_writer writer = wire_writer(&store->receipts);
        buf_clear(&store->receipts);
        for (uint32_t i = first; i < n && i < first + LIMIT_RECEIPTS_PER_COMMAND; i++) {
            struct receipt_entry *entry = &receipts->block->entries[receipts->unemitted[i]];
            const struct point_item *point = points_at(&store->points, entry->point);
            CHECK(entry->level != 0 && !entry->emitted);
            entry->emitted = true; /* The block was just written, so no snapshot in progress shares it. */
            receipt_put(&writer, FIELD_EVENT_RECEIPTS,
                        &(struct receipt){
                            .barrier = barrier.id,
                            .instance = point->instance,
                            .level = (enum receipt_level)entry->level,
                            .time_ms = (int64_t)u48_get(entry->time_ms),
                            .reason = store_string(store, entry->reason),
                            .point = store_string(store, point->id),
                            .not_ended = entry->not_ended,
                        });
        }
        CHECK(!writer.failed);
        events_emit(apply, &(struct store_event){.type = STORE_EVENT_RECEIPTS,
                                                 .barrier = &barrier,
                                                 .receipts = buf_slice(&store->receipts)});
    }
}

struct verdict {
    enum outcome outcome;
    uint32_t exposures;
    struct wire_writer *summaries; /* NULL if no summaries are needed. */
};

static void visit_exposures(const struct store *store, uint32_t item, store_exposure_cb visit, void *arg)
{
    struct exposure_selection selection;
    const struct exposure *exposure;
    if (exposure_at(store, 0) == NULL)
        return;
    selection_of_barrier(store, item, LIMIT_EXPOSURE_SCAN, &selection);
    for (uint32_t i = 0; (exposure = exposure_at(store, i)) != NULL; i++)
        if (exposure_matches(&selection, exposure) &&
            !visit(arg, exposure, store_object_at(store, OBJECT_EXPOSURE, i)->name))
            break;
    selection_release(&selection);
}

static bool count_exposure(void *arg, const struct exposure *exposure, struct slice cursor)
{
    (void)cursor;
    struct verdict *verdict = arg;
    if (exposure_outcome(exposure->kind) > verdict->outcome)
        verdict->outcome = exposure_outcome(exposure->kind);
    if (++verdict->exposures <= LIMIT_EXPOSURES_PER_EVENT && verdict->summaries != NULL &&
        verdict->summaries->out->len < LIMIT_OBJECT_BYTES / 4)
        exposure_put_summary(verdict->summaries, FIELD_EVENT_EXPOSURES, exposure);
    return true;
}

/* Decides whether the revocation or lock of a completed barrier has succeeded, based on the open exposures (E7). */
static struct verdict decide_outcome(const struct store *store, uint32_t item, struct wire_writer *summaries)
{
    struct verdict verdict = {barrier_at(&store->barriers, item)->check_only ? OUTCOME_NOT_ENDED : OUTCOME_ENFORCED, 0,
                              summaries};
    visit_exposures(store, item, count_exposure, &verdict);
    return verdict;
}

/* Commits the outcome of a barrier that has just completed. The event BARRIER_COMPLETED is omitted only if no point was
 * in scope and the command has succeeded. */
static void complete_barrier(struct apply *apply, uint32_t item)
{
    struct store *store = apply->store;
    struct wire_writer summaries = wire_writer(&store->receipts);
    buf_clear(&store->receipts);
    const struct verdict verdict = decide_outcome(store, item, &summaries);
    CHECK(!summaries.failed);
    CHECK(barrier_at(&store->barriers, item)->outcome == OUTCOME_PENDING); /* A barrier completes only once. */
    edit_barrier(&store->barriers, item)->outcome = verdict.outcome & 3;
    digest_add(&store->sum, digest_of_barrier(store, item));

    struct barrier barrier;
    barrier_read(&store->barriers, item, store->strings.chunks, &barrier);
    barrier.exposures = verdict.exposures;
    if (barrier.points == 0 && verdict.outcome == OUTCOME_ENFORCED)
        return;
    struct grant grant;
    bool has_grant = !grant_id_is_zero(barrier.grant) && store_get(store, barrier.grant, &grant);
    events_emit(apply, &(struct store_event){.type = STORE_EVENT_BARRIER_COMPLETED,
                                             .barrier = &barrier,
                                             .grant = has_grant ? &grant : NULL,
                                             .exposures = buf_slice(&store->receipts)});
}

/* Called when a barrier was opened or has received a receipt, while its hash is subtracted from the store's digest.
 * Emits the receipts that are due, completes the barrier if it waits for no point, and adds its hash to the digest
 * again. */
static void update_barrier(struct apply *apply, uint32_t item)
{
    struct store *store = apply->store;
    struct barriers *barriers = &store->barriers;
    uint32_t receipt_list = barrier_at(barriers, item)->receipt_list;
    struct receipt_list *receipts = receipt_list == 0 ? NULL : slabs_edit(&barriers->receipt_lists, receipt_list);
    const bool has_points = receipts != NULL && receipts->unemitted != NULL;
    const bool is_waiting = has_points && receipts->counts[0] > 0;
    const uint32_t n = has_points ? receipt_list_count_unemitted(receipts) : 0;
    if (is_waiting && n >= LIMIT_RECEIPTS_PER_COMMAND) {
        receipts->emitted += n;
        emit_receipts(apply, item, receipts, n);
    } else if (has_points && !is_waiting) {
        /* The event BARRIER_COMPLETED follows the events with the remaining receipts. */
        const uint32_t n_events = (n + LIMIT_RECEIPTS_PER_COMMAND - 1) / LIMIT_RECEIPTS_PER_COMMAND;
        mark_completed(apply, item, store->revision + n_events + 1);
        receipts->emitted = 0;
        emit_receipts(apply, item, receipts, n);
        free(receipts->unemitted);
        receipts->unemitted = NULL;
    }
    if (is_waiting || barrier_at(barriers, item)->untracked)
        digest_add(&store->sum, digest_of_barrier(store, item));
    else
        complete_barrier(apply, item);
}

/* Removal */

static void drop_oldest(struct store *store, struct barrier_list *list)
{
    struct barriers *barriers = &store->barriers;
    uint32_t item = list->oldest;
    const struct barrier_item *stored = barrier_at(barriers, item);
    digest_sub(&store->sum, digest_of_barrier(store, item));
    list->oldest = stored->newer;
    list->n--;
    if (stored->receipt_list != 0) {
        const struct receipt_list *receipts = receipt_list_at(barriers, stored->receipt_list);
        barriers->n_entries -= receipt_list_weight(receipts);
        digest_sub(&store->sum, receipts->receipts_sum);
        for (uint32_t i = 0; receipts->block != NULL && i < receipts->block->n; i++) {
            const struct receipt_entry *entry = &receipts->block->entries[i];
            struct point_item *point = points_at(&store->points, entry->point);
            CHECK(entry->level != 0 && point->refs > 0);
            strings_unref(&store->strings, entry->reason);
            /* A deregistered point remains in the table until the last of its receipts is removed. */
            if (--point->refs == 0 && point->state == POINT_DEREGISTERED) {
                digest_sub(&store->sum, point_digest(point, store->strings.chunks));
                strings_unref(&store->strings, point->id);
                points_erase(&store->points, entry->point);
            }
        }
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

/* Queries */

uint32_t store_barriers_open(const struct store *store)
{
    return store->barriers.open.n;
}

bool store_barrier_next_open(const struct store *store, uint64_t after, struct barrier *barrier)
{
    const struct barriers *barriers = &store->barriers;
    uint32_t item = barriers_find(barriers, after),
             receipt_list = item == 0 ? 0 : barrier_at(barriers, item)->receipt_list;
    bool open = receipt_list != 0 && u48_get(receipt_list_at(barriers, receipt_list)->done_revision) == 0;
    /* If the barrier `after` is still open, the next one follows it directly. Otherwise search from the oldest open
     * barrier. */
    item = open ? barrier_at(barriers, item)->newer : barriers->open.oldest;
    while (item != 0 && u48_get(barrier_at(barriers, item)->id) <= after)
        item = barrier_at(barriers, item)->newer;
    if (item == 0)
        return false;
    barrier_read(barriers, item, store->strings.chunks, barrier);
    return true;
}

static void read_with_outcome(const struct store *store, uint32_t item, struct barrier *barrier)
{
    barrier_read(&store->barriers, item, store->strings.chunks, barrier);
    if (barrier->outcome != OUTCOME_NOT_ENDED && barrier->outcome != OUTCOME_FAILED)
        return;
    const struct verdict verdict = decide_outcome(store, item, NULL);
    barrier->exposures = verdict.exposures;
    /* Once the revoked grant has been removed, the store cannot find all of its extensions. While any exposure exists,
     * the store therefore cannot change the outcome to a success. */
    if (verdict.exposures > 0 || grant_id_is_zero(barrier->grant) || slot_find(store, barrier->grant) != 0 ||
        exposure_at(store, 0) == NULL)
        barrier->outcome = verdict.outcome;
}

void store_barrier_exposures(const struct store *store, uint64_t id, store_exposure_cb visit, void *arg)
{
    const uint32_t item = barriers_find(&store->barriers, id);
    if (item != 0 && barrier_at(&store->barriers, item)->outcome != OUTCOME_ENFORCED)
        visit_exposures(store, item, visit, arg);
}

bool store_barrier_get(const struct store *store, uint64_t id, struct barrier *barrier)
{
    uint32_t item = barriers_find(&store->barriers, id);
    if (item == 0)
        return false;
    read_with_outcome(store, item, barrier);
    return true;
}

static bool is_at_or_below(const struct store *store, uint32_t slot, struct grant_id ancestor)
{
    while (slot != 0 && grant_id_compare(store_record(store, slot)->id, ancestor) != 0)
        slot = parent_index_parent(store, slot);
    return slot != 0;
}

/* A barrier's ID is the revision of its command's last event. The ID is therefore the revision of the grant's final
 * event, plus at most the number of grants that ended with it. */
bool store_barrier_of(const struct store *store, struct grant_id grant, struct barrier *barrier)
{
    struct task task;
    /* For a task, use the task's barrier. The barrier of its first grant does not cover its other grants. */
    if (tasks_find(store, grant, &task) && (task.barrier_id != 0 || task.ended_ms == 0))
        return task.barrier_id != 0 && store_barrier_get(store, task.barrier_id, barrier);
    uint32_t slot = slot_find(store, grant);
    if (slot == 0 || !grant_state_is_ended((enum grant_state)store_record(store, slot)->state))
        return false;
    uint64_t ended = u48_get(store_record(store, slot)->revision);
    for (uint64_t id = ended; id <= ended + LIMIT_CASCADE; id++) {
        uint32_t item = barriers_find(&store->barriers, id);
        if (item == 0)
            continue;
        const struct barrier_item *found = barrier_at(&store->barriers, item);
        if (id - ended >= found->grants || !is_at_or_below(store, slot, found->grant))
            return false;
        read_with_outcome(store, item, barrier);
        return true;
    }
    return false;
}

bool store_barrier_waits_for(const struct store *store, uint64_t id, struct random_id instance)
{
    uint32_t item = barriers_find(&store->barriers, id), point = points_find(&store->points, &instance);
    return item != 0 && point != 0 && point_is_registered(points_at(&store->points, point)) &&
           find_waiting_entry(store, item, u48_get(points_at(&store->points, point)->revision)) != NULL &&
           !requires_departure(store, item, point);
}

/* Returns the barrier's block of receipts, or NULL if there is no such barrier or no point is in its scope. */
static const struct receipt_block *block_of(const struct store *store, uint32_t item)
{
    uint32_t receipt_list = item == 0 ? 0 : barrier_at(&store->barriers, item)->receipt_list;
    return receipt_list == 0 ? NULL : receipt_list_at(&store->barriers, receipt_list)->block;
}

bool store_barrier_next_waiting(const struct store *store, uint64_t id, uint32_t *position, struct random_id *instance)
{
    const struct receipt_block *block = block_of(store, barriers_find(&store->barriers, id));
    for (uint32_t i = *position; block != NULL && i < block->n; i++) {
        if (block->entries[i].level != 0 || point_is_departing(points_at(&store->points, block->entries[i].point)))
            continue;
        *instance = points_at(&store->points, block->entries[i].point)->instance;
        *position = i + 1;
        return true;
    }
    return false;
}

bool store_barrier_receipts(const struct store *store, uint64_t id, store_receipt_cb visit, void *arg)
{
    uint32_t item = barriers_find(&store->barriers, id);
    if (item == 0)
        return false;
    const struct receipt_block *block = block_of(store, item);
    for (uint32_t i = 0; block != NULL && i < block->n; i++) {
        const struct receipt_entry *entry = &block->entries[i];
        const struct point_item *point = points_at(&store->points, entry->point);
        if (entry->level == 0)
            continue;
        const struct receipt receipt = {.barrier = id,
                                        .instance = point->instance,
                                        .level = (enum receipt_level)entry->level,
                                        .time_ms = (int64_t)u48_get(entry->time_ms),
                                        .reason = store_string(store, entry->reason),
                                        .not_ended = entry->not_ended};
        visit(arg, &receipt, store_string(store, point->id));
    }
    return true;
}
