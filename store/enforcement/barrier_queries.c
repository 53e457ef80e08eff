#include "store/enforcement/barrier_queries.h"

#include "base/minmax.h"
#include "proto/model.h"
#include "store/enforcement/exposure_match.h"
#include "store/enforcement/exposures.h"
#include "store/enforcement/limits.h"
#include "store/enforcement/observations.h"
#include "store/exposures.h"
#include "store/point_locks.h"
#include "store/tasks/tasks.h"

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

struct verdict barrier_decide_outcome(const struct store *store, uint32_t item, struct wire_writer *summaries)
{
    struct verdict verdict = {barrier_at(&store->barriers, item)->check_only ? OUTCOME_NOT_ENDED : OUTCOME_ENFORCED, 0,
                              summaries};
    visit_exposures(store, item, count_exposure, &verdict);
    return verdict;
}

uint32_t store_barriers_open(const struct store *store)
{
    return store->barriers.open.n;
}

int64_t store_newest_open_barrier_ms(const struct store *store)
{
    const struct barriers *barriers = &store->barriers;
    return barriers->open.n == 0 ? 0 : (int64_t)u48_get(barrier_at(barriers, barriers->open.newest)->time_ms);
}

bool store_barrier_next_open(const struct store *store, uint64_t after, struct barrier *barrier)
{
    const struct barriers *barriers = &store->barriers;
    uint32_t item = barriers_find(barriers, after);
    /* If the barrier `after` is still open, the next one follows it directly. Otherwise search from the oldest open
     * barrier. */
    item = item != 0 && barrier_is_open(barriers, item) ? barrier_at(barriers, item)->newer : barriers->open.oldest;
    while (item != 0 && u48_get(barrier_at(barriers, item)->id) <= after)
        item = barrier_at(barriers, item)->newer;
    if (item == 0)
        return false;
    barrier_read(barriers, item, store->strings.chunks, barrier);
    return true;
}

/* Returns the barrier's block of receipts, or NULL if there is no such barrier or no point is in its scope. */
static const struct receipt_block *block_of(const struct store *store, uint32_t item)
{
    const struct receipt_list *receipts = item == 0 ? NULL : receipt_list_of(&store->barriers, item);
    return receipts == NULL ? NULL : receipts->block;
}

static bool has_check_only_point(const struct store *store, uint32_t item)
{
    const struct receipt_block *block = block_of(store, item);
    for (uint32_t i = 0; block != NULL && i < block->n; i++)
        if (points_at(&store->points, block->entries[i].point)->termination == TERMINATION_NONE &&
            !point_only_observes(store, block->entries[i].point))
            return true;
    return false;
}

static bool has_check_only_record(const struct exposure_selection *selection)
{
    const struct exposure *exposure;
    for (uint32_t i = 0; (exposure = exposure_at(selection->store, i)) != NULL; i++)
        if (exposure->kind == EXPOSURE_CHECK_ONLY && selection->started_ms <= exposure->until_ms &&
            scope_overlaps(exposure->scope, selection->scope))
            return true;
    return false;
}

/* Returns true if a running or stopped check-only point may have admitted the barrier's access at any time. The store
 * removes grants that have ended, so it cannot rule that out for a person or a filter. */
static bool rests_on_assumption(const struct store *store, uint32_t item, const struct barrier *barrier)
{
    const bool has_point = barrier->enforced < barrier->points && has_check_only_point(store, item);
    if (!has_point && store->exposures.n_open == store->exposures.decoded.n) /* Such records do not count as open. */
        return false;
    struct exposure_selection selection;
    selection_of_barrier(store, item, LIMIT_EXPOSURE_BRIEF_SCAN, &selection);
    const bool is_assumed =
        selection.started_ms != INT64_MAX &&
        (has_point || (selection.selector.kind != SELECT_POINT_LOCK && has_check_only_record(&selection)));
    selection_release(&selection);
    return is_assumed;
}

static void update_outcome(const struct store *store, uint32_t item, struct barrier *barrier)
{
    const struct verdict verdict = barrier_decide_outcome(store, item, NULL);
    barrier->exposures = verdict.exposures;
    /* Once the revoked grant has been removed, the store cannot find all of its extensions. While any exposure exists,
     * the store therefore cannot change the outcome to a success. */
    if (verdict.exposures > 0 || grant_id_is_zero(barrier->grant) || slot_find(store, barrier->grant) != 0 ||
        exposure_at(store, 0) == NULL)
        barrier->outcome = verdict.outcome;
}

static void read_with_outcome(const struct store *store, uint32_t item, struct barrier *barrier)
{
    barrier_read(&store->barriers, item, store->strings.chunks, barrier);
    if (barrier->outcome == OUTCOME_NOT_ENDED || barrier->outcome == OUTCOME_FAILED)
        update_outcome(store, item, barrier);
    barrier->assumed = barrier->outcome == OUTCOME_ENFORCED && rests_on_assumption(store, item, barrier);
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

bool store_barrier_next_waiting(const struct store *store, uint64_t id, uint32_t *position, struct random_id *instance)
{
    const struct receipt_block *block = block_of(store, barriers_find(&store->barriers, id));
    for (uint32_t i = *position; block != NULL && i < block->n; i++) {
        if (block->entries[i].level != NO_RECEIPT ||
            point_is_departing(points_at(&store->points, block->entries[i].point)))
            continue;
        *instance = points_at(&store->points, block->entries[i].point)->instance;
        *position = i + 1;
        return true;
    }
    return false;
}

uint32_t store_barrier_supervised_units(const struct store *store, uint64_t id)
{
    const uint32_t item = barriers_find(&store->barriers, id);
    const struct receipt_block *block = item == 0 ? NULL : block_of(store, item);
    uint32_t units = 0;
    for (uint32_t i = 0; block != NULL && i < block->n; i++)
        units |= points_at(&store->points, block->entries[i].point)->supervised_units;
    return units;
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
        if (entry->level == NO_RECEIPT)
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

/* Returns true if an instance of the point that the barrier's lock names may have left sessions at `locations`. */
static bool has_left_sessions(const struct store *store, uint32_t item, struct exposure_range exposures,
                              struct slice locations)
{
    const struct receipt_block *block = block_of(store, item);
    for (uint32_t i = 0; block != NULL && i < block->n; i++) {
        const struct point_item *instance = points_at(&store->points, block->entries[i].point);
        if (point_is_registered(instance) && locations_overlap(store_string(store, instance->locations), locations))
            return true;
    }
    for (uint32_t i = exposures.first; i < exposures.end; i++)
        if (locations_overlap(exposure_at(store, i)->locations, locations))
            return true;
    return false;
}

uint64_t store_point_locked_until(const struct store *store, struct slice principal, struct slice id,
                                  struct slice locations)
{
    const struct barriers *barriers = &store->barriers;
    uint64_t revision = 0;
    for (uint32_t i = 0; i < barriers->n_point_locks; i++) {
        const uint32_t item = barriers->point_locks[i];
        const struct receipt_list *receipts = receipt_list_of(barriers, item);
        struct selector selector = {0};
        if (barrier_at(barriers, item)->outcome == OUTCOME_ENFORCED)
            continue;
        CHECK(selector_read(store_string(store, receipts->selector), &selector));
        if (slice_equal(selector.point, id) ||
            has_left_sessions(store, item, exposures_of_point(store, principal, selector.point), locations))
            revision =
                max_u64(revision, barrier_is_open(barriers, item) ? store->revision : u48_get(receipts->done_revision));
    }
    return revision;
}
