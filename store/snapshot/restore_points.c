/* In a snapshot, points precede barriers, and barriers precede their receipts. Each record can therefore be validated
 * when it is read, except for the totals over a barrier's receipts. A new store allocates its items in order, so point
 * `i` of a snapshot is item i + 1. */
#include <stdlib.h>

#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "store/changes/barrier_storage.h"
#include "store/lifecycle/leavers.h"
#include "store/lifecycle/movers.h"
#include "store/snapshot/restore.h"

static bool is_past(const struct store *store, uint64_t time_ms)
{
    return time_ms <= (uint64_t)store->time_ms;
}

static bool is_valid_revision(const struct store *store, uint64_t revision)
{
    return revision > 0 && revision <= store->revision;
}

static bool point_valid(const struct disk_point *point)
{
    if (point->state < POINT_LIVE || point->state > POINT_DEPARTING_EXPIRED)
        return false;
    if (random_id_is_zero(&point->instance) || !lapse_is_ok(point_id_validate(point->id, NULL)) ||
        point->lease_ms < LIMIT_LEASE_MS_MIN || point->lease_ms > LIMIT_LEASE_MS_MAX ||
        point->grace_ms > LIMIT_GRACE_MS_MAX || point->ends > TERMINATION_CANCEL_ONLY ||
        point->max_work_ms > LIMIT_MAX_WORK_MS_MAX || point->max_stale_ms > LIMIT_MAX_STALE_MS ||
        !lapse_is_ok(locations_validate(point->locations, point->scope, NULL)) ||
        !lapse_is_ok(presenter_list_validate(point->presenters, NULL)) ||
        !lapse_is_ok(point_address_validate(point->address, NULL)))
        return false;
    uint64_t use_times = point->use_through_ms | point->use_lost_ms | point->use_paid_ms;
    if (use_times > U48_MAX || (point->use_sequence == 0 && (use_times != 0 || point->use_complete)))
        return false;
    if (point->state == POINT_DEREGISTERED)
        return point->principal.len == 0 && point->scope.len == 0 && point->address.len == 0 && point->level == 0 &&
               point->presenters.len == 0;
    return lapse_is_ok(principal_validate(point->principal, "principal", NULL)) && point->scope.len > 0 &&
           lapse_is_ok(scope_validate(point->scope, NULL));
}

static void insert_point(struct store *store, const struct disk_point *point)
{
    const struct point_item item = {
        .state = (uint8_t)point->state,
        .instance = point->instance,
        .revision = u48_of(point->revision),
        .registered_ms = u48_of(point->registered_ms),
        .lease_ms = point->lease_ms,
        .termination = (uint8_t)point->ends,
        .grace_ms = point->grace_ms,
        .level = point->level,
        .use = {point->use_sequence, point->use_through_ms, point->use_lost_ms, point->use_paid_ms,
                point->use_complete},
        .max_work_ms = point->max_work_ms,
        .max_stale_ms = point->max_stale_ms,
        .confined = point->confined,
        .presenters = strings_intern(&store->strings, point->presenters),
        .lists_presenters = point->lists_presenters,
        .observes = point->observes,
        .boot_id = point->boot_id,
        .supervised_units = point->supervised_units,
        .process = point->process,
        .synchronizing = point->synchronizing,
        .activation_revision = u48_of(point->activation_revision),
        .report_version = point->report_version,
        .locations = strings_intern(&store->strings, point->locations),
        .id = strings_intern(&store->strings, point->id),
        .principal = strings_intern(&store->strings, point->principal),
        .scope = strings_intern(&store->strings, point->scope),
        .address = strings_intern(&store->strings, point->address),
    };
    (void)points_insert(&store->points, store->strings.chunks, &item);
    digest_add(&store->digest, point_digest(&item, store->strings.chunks));
}

const char *restore_point(struct store *store, struct restored_points *read, struct slice bytes)
{
    struct disk_point point = {0};
    if (!disk_point_read(bytes, &point) || !point_valid(&point))
        return "invalid enforcement point";
    if (point.revision <= read->revision || !is_valid_revision(store, point.revision) ||
        !is_past(store, point.registered_ms))
        return "points out of order";
    if (point.activation_revision != 0 && (point.synchronizing || point.activation_revision <= point.revision ||
                                           point.activation_revision > store->revision))
        return "invalid activation of an enforcement point";
    if (points_find(&store->points, &point.instance) != 0)
        return "two points have the same instance ID";
    bool fits = point.state >= POINT_DEREGISTERED ? store->points.n_deregistered < LIMIT_RECEIPTS + LIMIT_RECEIPTS_OPEN
                                                  : store->points.n < LIMIT_POINTS;
    if (!fits)
        return "too many points";
    insert_point(store, &point);
    read->revision = point.revision;
    read->n_points++;
    return NULL;
}

/* Returns the item of the point that registered at this revision, or 0. */
static uint32_t find_point(const struct store *store, uint64_t revision)
{
    uint32_t low = 1, high = store->points.items.n_items;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (u48_get(points_at(&store->points, middle)->revision) < revision)
            low = middle + 1;
        else
            high = middle;
    }
    bool found = low < store->points.items.n_items && u48_get(points_at(&store->points, low)->revision) == revision;
    return found ? low : 0;
}

/* Barriers */

/* Returns true if the barrier needs a receipt list. The revocation of one
 * grant needs one if there are points to confirm it, or if it ended tasks. Bulk revocations and locks always need
 * one. */
static bool has_receipt_list(const struct disk_barrier *barrier)
{
    return grant_id_is_zero(barrier->grant) || barrier->points > 0 || barrier->revision > barrier->id;
}

/* Checks that the completion time and revision are consistent with the barrier's revision and points. */
static bool done_valid(const struct store *store, const struct disk_barrier *barrier)
{
    if (barrier->done_revision == 0)
        return barrier->done_ms == 0 && !barrier->untracked && (barrier->revision == 0) == (barrier->points == 0);
    return barrier->revision > 0 && barrier->done_revision >= barrier->revision &&
           is_valid_revision(store, barrier->done_revision) && barrier->done_ms >= barrier->time_ms &&
           is_past(store, barrier->done_ms) && (barrier->points == 0 || !barrier->untracked) &&
           (barrier->points > 0) == (barrier->done_revision > barrier->revision);
}

static bool outcome_valid(const struct disk_barrier *barrier)
{
    struct selector selector = {0};
    const bool is_complete = !barrier->untracked && (!has_receipt_list(barrier) || barrier->done_revision != 0);
    if (barrier->outcome > OUTCOME_FAILED || is_complete != (barrier->outcome != OUTCOME_PENDING))
        return false;
    if (!grant_id_is_zero(barrier->grant))
        return barrier->selector.len == 0;
    return barrier->selector.len <= STRING_BYTES_MAX && selector_read(barrier->selector, &selector);
}

static bool barrier_valid(const struct store *store, const struct disk_barrier *barrier)
{
    if (!lapse_is_ok(resource_validate(barrier->scope, true, NULL)) || barrier->grants > BARRIER_GRANTS_MAX ||
        barrier->points > LIMIT_POINTS || !outcome_valid(barrier) || !is_past(store, barrier->time_ms))
        return false;
    if (!has_receipt_list(barrier))
        return barrier->revision == 0 && barrier->done_revision == 0 && barrier->done_ms == 0;
    if (grant_id_is_zero(barrier->grant) || barrier->revision > barrier->id)
        return (barrier->revision == 0 ||
                (barrier->revision >= barrier->id && is_valid_revision(store, barrier->revision))) &&
               done_valid(store, barrier);
    return barrier->revision == barrier->id && !barrier->untracked && done_valid(store, barrier);
}

static void insert_receipt_list(struct store *store, uint32_t item, const struct disk_barrier *barrier)
{
    struct barriers *barriers = &store->barriers;
    uint32_t receipt_list = slabs_acquire(&barriers->receipt_lists),
             weight = barrier->points == 0 ? 1 : barrier->points;
    struct receipt_list *entry = receipt_list_at(barriers, receipt_list);
    entry->revision = u48_of(barrier->revision);
    entry->selector = strings_intern(&store->strings, barrier->selector);
    entry->done_ms = u48_of(barrier->done_ms);
    entry->done_revision = u48_of(barrier->done_revision);
    entry->block = barrier->points == 0 ? NULL : receipt_block_new(barriers, barrier->points);
    barrier_at(barriers, item)->receipt_list = receipt_list;
    barrier_index_selector(store, item);
    barriers->n_entries += weight;
    if (barrier->done_revision != 0)
        return; /* restore_points_link() adds a completed barrier to its list later. */
    entry->unemitted = barrier->points == 0 ? NULL : mem_alloc(barrier->points * sizeof entry->unemitted[0]);
    barriers->n_open_entries += weight;
    barriers_append(barriers, &barriers->open, item);
}

static void insert_barrier(struct store *store, const struct disk_barrier *barrier)
{
    struct barriers *barriers = &store->barriers;
    uint32_t item = slabs_acquire(&barriers->items);
    struct barrier_item *entry = barrier_at(barriers, item);
    entry->scope = strings_intern(&store->strings, barrier->scope);
    entry->grant = barrier->grant;
    entry->id = u48_of(barrier->id);
    entry->time_ms = u48_of(barrier->time_ms);
    entry->grants = barrier->grants & BARRIER_GRANTS_MAX;
    entry->outcome = barrier->outcome & 3;
    entry->check_only = barrier->check_only & 1;
    entry->untracked = barrier->untracked & 1;
    barriers_index(barriers, item);
    if (has_receipt_list(barrier))
        insert_receipt_list(store, item, barrier);
    else
        barriers_append(barriers, &barriers->without_points, item);
}

static bool has_capacity(const struct store *store, const struct disk_barrier *barrier)
{
    const struct barriers *barriers = &store->barriers;
    if (!has_receipt_list(barrier))
        return barriers->without_points.n < store->ended_max;
    uint32_t weight = barrier->points == 0 ? 1 : barrier->points;
    uint32_t most = LIMIT_RECEIPTS + LIMIT_RECEIPTS_OPEN;
    return barriers->n_entries + weight <= most + LIMIT_BULK_REVOCATIONS + LIMIT_MOVERS_CONFIRMED &&
           barriers->open.n < LIMIT_BARRIERS_OPEN + LIMIT_BULK_REVOCATIONS + LIMIT_MOVERS_CONFIRMED;
}

const char *restore_barrier(struct store *store, struct restored_points *read, struct slice bytes)
{
    struct disk_barrier barrier = {0};
    if (!disk_barrier_read(bytes, &barrier) || !barrier_valid(store, &barrier))
        return "invalid barrier";
    uint64_t previous = read->n_barriers == 0 ? 0 : read->revision;
    if (barrier.id <= previous || !is_valid_revision(store, barrier.id))
        return "barriers out of order";
    if (!has_capacity(store, &barrier))
        return "too many barriers";
    insert_barrier(store, &barrier);
    read->revision = barrier.id;
    read->n_barriers++;
    return NULL;
}

/* Receipts */

static bool is_receipt_entry_valid(const struct disk_receipt_entry *entry)
{
    bool waits = entry->level == NO_RECEIPT;
    return entry->level <= RECEIPT_RECEIVED && entry->time_ms <= LIMIT_TIME_MS_MAX &&
           lapse_is_ok(text_validate(entry->reason, LIMIT_RECEIPT_REASON, "reason", NULL)) &&
           (!waits || (entry->time_ms == 0 && entry->reason.len == 0 && !entry->not_ended && !entry->emitted));
}

static uint32_t count_filled_entries(const struct receipt_list *receipt_list)
{
    uint32_t n = 0;
    for (size_t level = 0; level < ARRAY_LEN(receipt_list->counts); level++)
        n += receipt_list->counts[level];
    return n;
}

static const char *insert_receipt_entry(struct store *store, const struct barrier_item *barrier,
                                        struct receipt_list *receipt_list, const struct disk_receipt_entry *record)
{
    uint32_t n = count_filled_entries(receipt_list), item = find_point(store, record->point);
    struct receipt_entry *entries = receipt_list->block == NULL ? NULL : receipt_list->block->entries;
    if (entries == NULL || n == receipt_list->block->n)
        return "a barrier has more receipts than points";
    if (item == 0 || record->point >= u48_get(receipt_list->revision) ||
        (n > 0 && record->point <= u48_get(entries[n - 1].revision)))
        return "receipts out of order";
    struct point_item *point = points_at(&store->points, item);
    if (record->level == NO_RECEIPT &&
        (point->state == POINT_DEREGISTERED || u48_get(receipt_list->done_revision) != 0))
        return "a barrier waits for a receipt that can never arrive";
    if (record->emitted && u48_get(receipt_list->done_revision) != 0)
        return "invalid receipt";
    receipt_list_add_point(store, receipt_list, n, item);
    const struct receipt receipt = {.barrier = u48_get(barrier->id),
                                    .level = (enum receipt_level)record->level,
                                    .time_ms = (int64_t)record->time_ms,
                                    .reason = record->reason,
                                    .not_ended = record->not_ended};
    if (record->level != NO_RECEIPT)
        receipt_list_put(store, receipt_list, n, &receipt, record->emitted);
    if (record->level == RECEIPT_ENFORCED)
        point_note_confirmed(point, u48_get(receipt_list->revision));
    return NULL;
}

const char *restore_receipts(struct store *store, struct restored_points *read, struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field field;
    if (!wire_next(&reader, &field) || field.number != DISK_BARRIER_RECEIPTS_BARRIER || field.type != WIRE_VARINT)
        return "invalid receipts";
    uint32_t item = barriers_find(&store->barriers, field.value), n = 0;
    const struct barrier_item *barrier = item == 0 ? NULL : barrier_at(&store->barriers, item);
    if (barrier == NULL || barrier->receipt_list == 0)
        return "receipts refer to a missing barrier";
    for (; wire_next(&reader, &field); n++) {
        struct disk_receipt_entry entry = {0};
        if (field.number != DISK_BARRIER_RECEIPTS_ENTRIES || field.type != WIRE_BYTES ||
            !disk_receipt_entry_read(field.bytes, &entry) || !is_receipt_entry_valid(&entry))
            return "invalid receipt";
        const char *reason =
            insert_receipt_entry(store, barrier, receipt_list_at(&store->barriers, barrier->receipt_list), &entry);
        if (reason != NULL)
            return reason;
    }
    if (reader.failed || n == 0 || n > SNAPSHOT_RECEIPT_ENTRIES)
        return "invalid receipts";
    read->n_receipts++;
    return NULL;
}

const char *restore_session(struct store *store, struct restored_points *read, struct slice bytes)
{
    struct disk_session session = {0};
    if (!disk_session_read(bytes, &session) || grant_id_is_zero(session.grant) || !is_past(store, session.started_ms) ||
        !lapse_is_ok(printable_validate(session.description, LIMIT_SESSION_DESCRIPTION, "description", NULL)))
        return "invalid session";
    /* The first session's ID must also be greater than zero. */
    if (memcmp(read->session.bytes, session.id.bytes, sizeof session.id.bytes) >= 0)
        return "sessions out of order";
    uint32_t point = find_point(store, session.point);
    if (point == 0 || !point_is_registered(points_at(&store->points, point)))
        return "a session refers to a missing point";
    if (store->sessions.n >= LIMIT_SESSIONS || points_at(&store->points, point)->sessions >= LIMIT_SESSIONS_PER_POINT)
        return "too many sessions";
    const struct session_item item = {
        .point = point,
        .description = strings_intern(&store->strings, session.description),
        .started_ms = u48_of(session.started_ms),
        .id = session.id,
        .grant = session.grant,
    };
    struct store_digest digest = session_digest(&item, points_at(&store->points, point), store->strings.chunks);
    (void)sessions_insert(&store->sessions, &store->points, &item, digest);
    digest_add(&store->digest, digest);
    read->session = session.id;
    read->n_sessions++;
    return NULL;
}

/* Final checks */

struct completed_barrier {
    uint64_t done_revision, id;
    /* The barrier belongs to a grant that ended tasks, and completed without waiting for a point. It then has no event
     * of its own (end_families), and takes the revision of the preceding event, which may have completed another
     * barrier. Such barriers complete last, in the order of their IDs. */
    bool shares_revision;
    uint32_t item;
};

static int compare_completed(const void *a, const void *b)
{
    const struct completed_barrier *x = a, *y = b;
    if (x->done_revision != y->done_revision)
        return x->done_revision < y->done_revision ? -1 : 1;
    if (x->shares_revision != y->shares_revision)
        return x->shares_revision ? 1 : -1;
    return x->id < y->id ? -1 : x->id > y->id;
}

/* Builds the list of completed barriers, in order of completion. */
static const char *list_completed(struct barriers *barriers, struct completed_barrier *completed, uint32_t n)
{
    if (n > 0)
        qsort(completed, n, sizeof completed[0], compare_completed);
    for (uint32_t i = 0; i < n; i++) {
        if (i > 0 && completed[i].done_revision == completed[i - 1].done_revision && !completed[i].shares_revision)
            return "two barriers have the same completion revision";
        barriers_append(barriers, &barriers->completed, completed[i].item);
    }
    return NULL;
}

static bool is_in_progress(const struct store *store, uint64_t id)
{
    for (uint32_t i = 0; i < store->bulk_revocations.n; i++)
        if (store->bulk_revocations.entries[i].id == id)
            return true;
    return movers_confirmed(store, id) + leavers_confirmed(store, id) > 0;
}

static const char *check_receipt_list(const struct store *store, const struct barrier_item *barrier,
                                      uint32_t *n_in_progress)
{
    const struct receipt_list *receipt_list = receipt_list_at(&store->barriers, barrier->receipt_list);
    if (count_filled_entries(receipt_list) != (receipt_list->block == NULL ? 0 : receipt_list->block->n))
        return "a barrier has fewer receipts than points";
    if (u48_get(receipt_list->revision) == 0) {
        ++*n_in_progress;
        return is_in_progress(store, u48_get(barrier->id)) ? NULL : "a barrier refers to a missing bulk revocation";
    }
    bool open = u48_get(receipt_list->done_revision) == 0;
    return open == (receipt_list->counts[NO_RECEIPT] > 0) ? NULL
                                                          : "a barrier's state does not match its outstanding receipts";
}

static const char *check_barriers(struct store *store, struct completed_barrier *completed, uint32_t *n_completed)
{
    struct barriers *barriers = &store->barriers;
    uint32_t n_in_progress = 0;
    for (uint32_t item = 1; item < barriers->items.n_items; item++) {
        const struct barrier_item *barrier = barrier_at(barriers, item);
        const struct receipt_list *receipt_list =
            barrier->receipt_list == 0 ? NULL : receipt_list_at(barriers, barrier->receipt_list);
        const char *reason = receipt_list == NULL ? NULL : check_receipt_list(store, barrier, &n_in_progress);
        if (reason != NULL)
            return reason;
        if (receipt_list != NULL && u48_get(receipt_list->done_revision) != 0)
            completed[(*n_completed)++] = (struct completed_barrier){
                .done_revision = u48_get(receipt_list->done_revision),
                .id = u48_get(barrier->id),
                .shares_revision = !grant_id_is_zero(barrier->grant) &&
                                   u48_get(receipt_list->done_revision) == u48_get(receipt_list->revision),
                .item = item};
        digest_add(&store->digest, barrier_digest(barrier, receipt_list, store->strings.chunks));
    }
    return n_in_progress == store->bulk_revocations.n + movers_confirmed(store, 0) + leavers_confirmed(store, 0)
               ? NULL
               : "a bulk revocation has no barrier";
}

static const char *check_points(const struct store *store)
{
    for (uint32_t item = 1; item < store->points.items.n_items; item++) {
        const struct point_item *point = points_at(&store->points, item);
        if (point->state == POINT_DEREGISTERED && point->refs == 0)
            return "no receipt refers to a deregistered point";
        if (point_is_departing(point) && point->waits == 0)
            return "no barrier waits for a departing point";
    }
    return NULL;
}

const char *restore_points_link(struct store *store)
{
    struct completed_barrier *completed = mem_alloc(store->barriers.receipt_lists.n_items * sizeof completed[0]);
    uint32_t n = 0;
    const char *reason = check_points(store);
    if (reason == NULL)
        reason = check_barriers(store, completed, &n);
    if (reason == NULL)
        reason = list_completed(&store->barriers, completed, n);
    free(completed);
    return reason;
}
