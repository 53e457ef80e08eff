#include "store/snapshot/view_points.h"

#include <stdlib.h>

#include "proto/model.h"

static void freeze_slabs(struct frozen_slabs *frozen, struct slabs *slabs)
{
    *frozen =
        (struct frozen_slabs){.item_size = slabs->item_size, .n_slabs = slabs->n_slabs, .n_items = slabs->n_items};
    frozen->directory = slabs_freeze(slabs);
}

void points_view_freeze(struct points_view *view, struct store *store)
{
    const struct barriers *barriers = &store->barriers;
    *view = (struct points_view){
        .n_points = store->points.n + store->points.n_deregistered,
        .n_barriers = barriers->open.n + barriers->completed.n + barriers->without_points.n,
        .n_sessions = store->sessions.n,
    };
    freeze_slabs(&view->points, &store->points.items);
    freeze_slabs(&view->barriers, &store->barriers.items);
    freeze_slabs(&view->receipt_lists, &store->barriers.receipt_lists);
    freeze_slabs(&view->sessions, &store->sessions.items);
    barriers_freeze(&store->barriers);
}

void points_view_thaw(struct points_view *view, struct store *store)
{
    slabs_thaw(&store->points.items, view->points.directory, view->points.n_slabs);
    slabs_thaw(&store->barriers.items, view->barriers.directory, view->barriers.n_slabs);
    slabs_thaw(&store->barriers.receipt_lists, view->receipt_lists.directory, view->receipt_lists.n_slabs);
    slabs_thaw(&store->sessions.items, view->sessions.directory, view->sessions.n_slabs);
    barriers_thaw(&store->barriers);
    free(view->sorted_points);
    free(view->sorted_barriers);
    free(view->sorted_sessions);
    free(view->batches);
}

static const void *frozen_at(const struct frozen_slabs *frozen, uint32_t item)
{
    return slabs_in(frozen->directory, frozen->item_size, item);
}

static int compare_revisions(const void *a, const void *b)
{
    const struct sorted_item *x = a, *y = b;
    return x->revision < y->revision ? -1 : x->revision > y->revision;
}

static int compare_ids(const void *a, const void *b)
{
    const struct sorted_item *x = a, *y = b;
    return memcmp(x->id.bytes, y->id.bytes, sizeof x->id.bytes);
}

/* Returns a new sorted array of the items in use, of which there must be exactly `n`. */
static struct sorted_item *sort_items(const struct points_view *view, const struct frozen_slabs *frozen, uint32_t n,
                                      bool (*read)(const struct points_view *view, const void *item,
                                                   struct sorted_item *sorted),
                                      int (*compare)(const void *a, const void *b))
{
    struct sorted_item *sorted = mem_alloc(n * sizeof sorted[0]);
    uint32_t found = 0;
    for (uint32_t item = 1; item < frozen->n_items; item++) {
        struct sorted_item next = {.item = item};
        if (!read(view, frozen_at(frozen, item), &next))
            continue;
        CHECK(found < n);
        sorted[found++] = next;
    }
    CHECK(found == n);
    if (n > 0)
        qsort(sorted, n, sizeof sorted[0], compare);
    return sorted;
}

static bool read_point(const struct points_view *view, const void *item, struct sorted_item *sorted)
{
    (void)view;
    const struct point_item *point = item;
    sorted->revision = u48_get(point->revision);
    return point->state != 0;
}

static bool read_barrier(const struct points_view *view, const void *item, struct sorted_item *sorted)
{
    (void)view;
    const struct barrier_item *barrier = item;
    sorted->revision = u48_get(barrier->id);
    return sorted->revision != 0;
}

static bool read_session(const struct points_view *view, const void *item, struct sorted_item *sorted)
{
    const struct session_item *session = item;
    sorted->id = session->id;
    return session_is_live(session, frozen_at(&view->points, session->point));
}

static const struct receipt_list *frozen_receipts(const struct points_view *view, const struct barrier_item *barrier)
{
    return barrier->receipt_list == 0 ? NULL : frozen_at(&view->receipt_lists, barrier->receipt_list);
}

static uint32_t count_entries(const struct points_view *view, uint32_t item)
{
    const struct receipt_list *receipt_list = frozen_receipts(view, frozen_at(&view->barriers, item));
    return receipt_list == NULL || receipt_list->block == NULL ? 0 : receipt_list->block->n;
}

static void build_batches(struct points_view *view)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < view->n_barriers; i++)
        n += (count_entries(view, view->sorted_barriers[i].item) + SNAPSHOT_RECEIPT_ENTRIES - 1) /
             SNAPSHOT_RECEIPT_ENTRIES;
    view->batches = mem_alloc(n * sizeof view->batches[0]);
    for (uint32_t i = 0; i < view->n_barriers; i++) {
        uint32_t item = view->sorted_barriers[i].item, n_entries = count_entries(view, item);
        for (uint32_t first = 0; first < n_entries; first += SNAPSHOT_RECEIPT_ENTRIES)
            view->batches[view->n_batches++] = (struct receipt_batch){item, first};
    }
    CHECK(view->n_batches == n);
}

void points_view_sort(struct points_view *view)
{
    view->sorted_points = sort_items(view, &view->points, view->n_points, read_point, compare_revisions);
    view->sorted_barriers = sort_items(view, &view->barriers, view->n_barriers, read_barrier, compare_revisions);
    view->sorted_sessions = sort_items(view, &view->sessions, view->n_sessions, read_session, compare_ids);
    build_batches(view);
}

void points_view_put_point(const struct points_view *view, uint32_t i, uint8_t *const *chunks,
                           struct wire_writer *writer)
{
    const struct point_item *point = frozen_at(&view->points, view->sorted_points[i].item);
    disk_point_put(writer, DISK_SNAPSHOT_POINTS,
                   &(struct disk_point){
                       .instance = point->instance,
                       .id = string_at(chunks, point->id),
                       .principal = string_at(chunks, point->principal),
                       .scope = string_at(chunks, point->scope),
                       .lease_ms = point->lease_ms,
                       .state = point->state,
                       .revision = u48_get(point->revision),
                       .registered_ms = u48_get(point->registered_ms),
                       .ends = point->termination,
                       .grace_ms = point->grace_ms,
                       .synchronizing = point->synchronizing,
                       .activation_revision = u48_get(point->activation_revision),
                       .report_version = point->report_version,
                       .locations = string_at(chunks, point->locations),
                       .process = point->process,
                       .max_work_ms = point->max_work_ms,
                       .max_stale_ms = point->max_stale_ms,
                       .confined = point->confined,
                       .presenters = string_at(chunks, point->presenters),
                       .lists_presenters = point->lists_presenters,
                       .observes = point->observes,
                       .boot_id = point->boot_id,
                       .supervised_units = point->supervised_units,
                       .address = string_at(chunks, point->address),
                       .level = point->level,
                       .use_sequence = point->use.sequence,
                       .use_through_ms = point->use.through_ms,
                       .use_lost_ms = point->use.lost_ms,
                       .use_paid_ms = point->use.paid_ms,
                       .use_complete = point->use.complete != 0,
                   });
}

void points_view_put_barrier(const struct points_view *view, uint32_t i, uint8_t *const *chunks,
                             struct wire_writer *writer)
{
    static const struct receipt_list none;
    uint32_t item = view->sorted_barriers[i].item;
    const struct barrier_item *barrier = frozen_at(&view->barriers, item);
    const struct receipt_list *receipt_list = barrier->receipt_list == 0 ? &none : frozen_receipts(view, barrier);
    disk_barrier_put(writer, DISK_SNAPSHOT_BARRIERS,
                     &(struct disk_barrier){
                         .id = u48_get(barrier->id),
                         .revision = u48_get(receipt_list->revision),
                         .grant = barrier->grant,
                         .scope = string_at(chunks, barrier->scope),
                         .time_ms = u48_get(barrier->time_ms),
                         .grants = barrier->grants,
                         .points = count_entries(view, item),
                         .done_ms = u48_get(receipt_list->done_ms),
                         .done_revision = u48_get(receipt_list->done_revision),
                         .untracked = barrier->untracked,
                         .outcome = barrier->outcome,
                         .check_only = barrier->check_only,
                         .selector = string_at(chunks, receipt_list->selector),
                     });
}

void points_view_put_receipts(const struct points_view *view, uint32_t i, uint8_t *const *chunks,
                              struct wire_writer *writer)
{
    const struct receipt_batch *batch = &view->batches[i];
    const struct barrier_item *barrier = frozen_at(&view->barriers, batch->barrier);
    const struct receipt_block *block = frozen_receipts(view, barrier)->block;
    const bool is_open = u48_get(frozen_receipts(view, barrier)->done_revision) == 0;
    size_t mark = wire_begin(writer, DISK_SNAPSHOT_RECEIPTS);
    wire_put_uint(writer, DISK_BARRIER_RECEIPTS_BARRIER, u48_get(barrier->id));
    for (uint32_t position = batch->first; position < block->n && position < batch->first + SNAPSHOT_RECEIPT_ENTRIES;
         position++) {
        disk_receipt_entry_put(writer, DISK_BARRIER_RECEIPTS_ENTRIES,
                               &(struct disk_receipt_entry){
                                   .point = u48_get(block->entries[position].revision),
                                   .level = block->entries[position].level,
                                   .time_ms = u48_get(block->entries[position].time_ms),
                                   .reason = string_at(chunks, block->entries[position].reason),
                                   .not_ended = block->entries[position].not_ended,
                                   .emitted = block->entries[position].emitted && is_open,
                               });
    }
    wire_end(writer, mark);
}

void points_view_put_session(const struct points_view *view, uint32_t i, uint8_t *const *chunks,
                             struct wire_writer *writer)
{
    const struct session_item *session = frozen_at(&view->sessions, view->sorted_sessions[i].item);
    const struct point_item *point = frozen_at(&view->points, session->point);
    disk_session_put(writer, DISK_SNAPSHOT_SESSIONS,
                     &(struct disk_session){
                         .id = session->id,
                         .point = u48_get(point->revision),
                         .grant = session->grant,
                         .description = string_at(chunks, session->description),
                         .started_ms = u48_get(session->started_ms),
                     });
}
