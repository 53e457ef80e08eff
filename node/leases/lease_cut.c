/* Suspends the lease renewals of points. A point is "cut" (gets no renewals) while it has not received a barrier that
 * this node has applied (rule P5 in docs/design/leases.md). Instances that the store has removed or fenced get no
 * renewals either (P1).
 *
 *   barrier applied --> cut --received in time (report_us)--> renewals resume, and the leader is not notified
 *                        '--otherwise--> CUT: reported with the expiry of the last renewal; needs a new admission
 *
 * Reporting the point as CUT allows the leader to wait for the point's lease to expire. The node's report stays valid
 * whatever happens next, even if the point later receives this barrier. */
#include "node/leases/lease_node_internal.h"

#include "base/minmax.h"

/* Maximum number of points whose suspended renewals one call reconsiders. The next call handles the rest. */
#define LIFTS_AT_ONCE 2048

static bool is_cut(const struct lease_entry *entry)
{
    return entry->received < entry->cut;
}

static void schedule_report(struct lease_node *node, int64_t due_us)
{
    if (due_us < node->cut_due_us)
        node->cut_due_us = due_us;
}

/* Returns the time at which this node reports to the leader that it has suspended the point's renewals. */
static int64_t report_us(const struct lease_node *node, const struct lease_entry *entry)
{
    return entry->cut_us +
           min_i64(CUT_REPORT_US + (int64_t)node->n_streams * CUT_REPORT_US_A_STREAM, entry->lease_ms * 1000ll / 4);
}

/* Suspends the point's renewals until it has received `barrier`, unless they are already suspended for a newer
 * barrier. */
static void cut_entry(struct lease_node *node, struct lease_entry *entry, uint64_t barrier, uint64_t revision,
                      int64_t now_us)
{
    if (revision < entry->cut && store_barrier_waits_for(node->store, entry->cut_barrier, entry->link.id))
        return;
    if (!is_cut(entry))
        entry->cut_us = now_us;
    lease_entry_cut(node, entry, entry->received, revision);
    entry->cut_barrier = barrier;
    schedule_report(node, report_us(node, entry));
}

static void cut_waiting_points(struct lease_node *node, const struct barrier *barrier, int64_t now_us)
{
    struct random_id instance;
    for (uint32_t scan_position = 0;
         node->n_streams > 0 && store_barrier_next_waiting(node->store, barrier->id, &scan_position, &instance);) {
        struct lease_entry *entry = lease_index_find(&node->entries, &instance);
        if (entry != NULL && entry->stream != NULL && barrier->revision > entry->received)
            cut_entry(node, entry, barrier->id, barrier->revision, now_us);
    }
}

/* Suspends the renewals of the points in the scope of the bulk revocations that have completed since the last call. */
static void cut_for_bulk_revocations(struct lease_node *node, int64_t now_us)
{
    struct barrier barrier;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < node->n_bulk_revocations; i++) {
        if (!store_barrier_get(node->store, node->bulk_revocations[i], &barrier) || barrier.done)
            continue;
        if (barrier.revision == 0)
            node->bulk_revocations[kept++] = node->bulk_revocations[i];
        else
            cut_waiting_points(node, &barrier, now_us);
    }
    node->n_bulk_revocations = kept;
}

/* Closes the streams of the instances that the store has fenced or deregistered since the last call. */
static void check_registrations(struct lease_node *node)
{
    struct lease_entry *entry;
    struct random_id instance;
    uint64_t number = node->seen_changes, end = store_point_changes(node->store);
    node->seen_changes = end;
    for (; number < end && store_point_change(node->store, number, &instance); number++)
        if ((entry = lease_index_find(&node->entries, &instance)) != NULL)
            lease_cut_registration(node, entry);
    if (number == end)
        return;
    TAILQ_FOREACH (entry, &node->all, all)
        lease_cut_registration(node, entry);
}

void lease_cut_scan(struct lease_node *node, int64_t now_us)
{
    struct barrier barrier;
    if (store_revision(node->store) == node->seen_revision)
        return;
    node->seen_revision = store_revision(node->store);
    check_registrations(node);
    cut_for_bulk_revocations(node, now_us);
    while (store_barrier_next_open(node->store, node->seen_barrier, &barrier)) {
        node->seen_barrier = barrier.id;
        if (barrier.revision > 0)
            cut_waiting_points(node, &barrier, now_us);
        else if (node->n_bulk_revocations < LIMIT_BULK_REVOCATIONS)
            node->bulk_revocations[node->n_bulk_revocations++] = barrier.id;
    }
}

void lease_cut_entry(struct lease_node *node, struct lease_entry *entry, int64_t now_us)
{
    struct barrier barrier = {.id = 0};
    uint64_t newest = 0, id = 0;
    while (store_barrier_next_open(node->store, barrier.id, &barrier)) {
        if (barrier.revision > newest && barrier.revision > entry->received &&
            store_barrier_waits_for(node->store, barrier.id, entry->link.id)) {
            newest = barrier.revision;
            id = barrier.id;
        }
    }
    lease_entry_cut(node, entry, entry->received, 0);
    if (newest > 0)
        cut_entry(node, entry, id, newest, now_us);
}

void lease_cut_admitted(struct lease_node *node, struct lease_entry *entry, int64_t now_us)
{
    if (!is_cut(entry))
        return;
    entry->cut_us = now_us;
    schedule_report(node, report_us(node, entry));
}

void lease_cut_lift(struct lease_node *node, int64_t now_us)
{
    struct entry_list *list = &node->in_state[LEASE_CUT];
    for (int64_t left = min_i64(node->n_in[LEASE_CUT], LIFTS_AT_ONCE); left > 0; left--) {
        struct lease_entry *entry = TAILQ_FIRST(list);
        TAILQ_REMOVE(list, entry, in_state);
        TAILQ_INSERT_TAIL(list, entry, in_state);
        if (store_barrier_waits_for(node->store, entry->cut_barrier, entry->link.id))
            continue;
        lease_cut_entry(node, entry, now_us);
        if (!is_cut(entry))
            lease_entry_request(node, entry);
    }
}

static void report_or_lift(struct lease_node *node, struct lease_entry *entry, int64_t now_us)
{
    int64_t since_us = entry->cut_us;
    if (!store_barrier_waits_for(node->store, entry->cut_barrier, entry->link.id))
        lease_cut_entry(node, entry, now_us);
    if (!is_cut(entry))
        return;
    entry->cut_us = since_us;
    if (now_us < report_us(node, entry)) {
        schedule_report(node, report_us(node, entry));
        return;
    }
    lease_entry_set(node, entry, LEASE_CUT);
    lease_entry_news(node, entry, true);
}

void lease_cut_report(struct lease_node *node, int64_t now_us)
{
    struct lease_entry *entry;
    if (now_us < node->cut_due_us)
        return;
    node->cut_due_us = INT64_MAX;
    if (node->n_cut == 0)
        return;
    TAILQ_FOREACH (entry, &node->all, all) {
        if (entry->state == LEASE_ADMITTED && is_cut(entry))
            report_or_lift(node, entry, now_us);
    }
}

/* --- Registrations --- */

/* Returns the index of the first instance of point `id` that registered after `revision`. The store sorts points by
 * (id, revision), so this is a binary search. */
static uint32_t first_newer(const struct store *store, struct slice id, uint64_t revision)
{
    struct point point;
    uint32_t low = 0, high = store_points(store);
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        bool there = store_point_at(store, middle, &point);
        int order = there ? slice_compare(point.id, id) : 1;
        if (order < 0 || (order == 0 && point.revision <= revision))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

bool lease_has_successor(const struct store *store, struct slice id, uint64_t revision)
{
    struct point point;
    for (uint32_t i = first_newer(store, id, revision); store_point_at(store, i, &point); i++) {
        if (!slice_equal(point.id, id))
            return false;
        if (!point.fenced)
            return true;
    }
    return false;
}

static enum lease_end why_unregistered(const struct lease_node *node, const struct lease_entry *entry)
{
    if (entry->registered == 0 || entry->goodbye)
        return LEASE_END_UNKNOWN;
    return lease_has_successor(node->store, slice_str(entry->point), entry->registered) ? LEASE_END_FENCED
                                                                                        : LEASE_END_EXPIRED;
}

void lease_cut_registration(struct lease_node *node, struct lease_entry *entry)
{
    struct point point;
    if (entry->stream == NULL)
        return;
    if (!store_point_get(node->store, entry->link.id, &point))
        lease_entry_end(node, entry, why_unregistered(node, entry));
    else if (point.fenced)
        lease_entry_end(node, entry, LEASE_END_FENCED);
}
