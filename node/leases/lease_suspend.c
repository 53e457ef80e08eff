/* Limits the lease renewals of a point that has not received a barrier that this node has applied (rule P5 in
 * docs/design/leases.md). The point's lag is the age of the oldest barrier that it has not received. Instances that the
 * store has removed or fenced get no renewals (P1).
 *
 *   barrier applied --> renewals are shortened by the lag --received in time--> the leader is not notified
 *                        '--lag too long, or the lease is expiring--> SUSPENDED: no renewals, and needs a new admission
 *
 * Reporting the point as SUSPENDED allows the leader to wait for the point's lease to expire. The node's report stays
 * valid whatever happens next, even if the point later receives this barrier. */
#include "node/leases/lease_node_internal.h"

#include "base/minmax.h"

/* Maximum number of points whose suspended renewals one call reconsiders. The next call handles the rest. */
#define LIFTS_AT_ONCE 2048

static bool is_lagging(const struct lease_entry *entry)
{
    return entry->received < entry->awaited;
}

static void schedule_report(struct lease_node *node, int64_t due_us)
{
    if (due_us < node->suspend_due_us)
        node->suspend_due_us = due_us;
}

/* Returns the longest lag at which the point gets a renewal. Points may ping only three times per lease, and the
 * response waits behind the same events, so a renewal after a longer lag would expire before the next one arrives. */
static int64_t lag_us_max(const struct lease_entry *entry)
{
    return entry->lease_ms * 1000ll / 3;
}

/* Returns the time at which this node withdraws the admission of a lagging point. */
static int64_t report_us(const struct lease_node *node, const struct lease_entry *entry)
{
    const int64_t delay_us = min_i64(SUSPEND_DELAY_US + (int64_t)node->n_streams * SUSPEND_DELAY_US_PER_STREAM,
                                     entry->lease_ms * 1000ll / 4);
    /* A silent point is reported before its lease expires, so that the barrier waits only for that lease. */
    const int64_t silent_us =
        max_i64(entry->renewed_until_us, entry->contact_us + lag_us_max(entry)) - SUSPEND_DELAY_US;
    return max_i64(max_i64(entry->oldest.applied_us, entry->admitted_us) + delay_us,
                   min_i64(entry->oldest.applied_us + lag_us_max(entry), silent_us));
}

static bool waits_for(const struct lease_node *node, const struct applied_barrier *barrier,
                      const struct lease_entry *entry)
{
    return barrier->revision > entry->received && store_barrier_waits_for(node->store, barrier->id, entry->instance);
}

/* Advances `entry->oldest` past the barriers that the point has received here or has confirmed at another node. Returns
 * whether the point still lags. */
static bool update_oldest(struct lease_node *node, struct lease_entry *entry)
{
    if (!is_lagging(entry) || waits_for(node, &entry->oldest, entry))
        return is_lagging(entry);
    size_t low = 0;
    for (size_t high = node->n_barriers; low < high;) {
        const size_t middle = low + (high - low) / 2;
        if (node->barriers[middle].revision <= entry->received)
            low = middle + 1;
        else
            high = middle;
    }
    for (; low < node->n_barriers; low++) {
        if (waits_for(node, &node->barriers[low], entry)) {
            entry->oldest = node->barriers[low];
            return true;
        }
    }
    lease_entry_set_revisions(node, entry, entry->received, 0);
    return false;
}

uint32_t lease_suspend_renewal_ms(struct lease_node *node, struct lease_entry *entry, int64_t now_us)
{
    const int64_t lag_us = update_oldest(node, entry) ? max_i64(now_us - entry->oldest.applied_us, 0) : 0;
    return lag_us < lag_us_max(entry) ? entry->lease_ms - (uint32_t)((lag_us + 999) / 1000) : 0;
}

static void await_barrier(struct lease_node *node, struct lease_entry *entry, const struct applied_barrier *barrier)
{
    if (!is_lagging(entry) || barrier->revision < entry->oldest.revision)
        entry->oldest = *barrier;
    if (barrier->revision > entry->awaited)
        lease_entry_set_revisions(node, entry, entry->received, barrier->revision);
}

static void mark_awaited_points(struct lease_node *node, const struct barrier *barrier, int64_t now_us)
{
    /* A node without a node lease may apply the barrier arbitrarily late, which must not extend any point's lease. */
    const struct applied_barrier applied = {barrier->id, barrier->revision, min_i64(now_us, node->last_lease_until_us)};
    ARRAY_GROW(node->barriers, node->n_barriers, node->barriers_capacity);
    size_t i = node->n_barriers++;
    for (; i > 0 && node->barriers[i - 1].revision > applied.revision; i--)
        node->barriers[i] = node->barriers[i - 1];
    node->barriers[i] = applied;

    struct random_id instance;
    for (uint32_t scan_position = 0;
         node->n_streams > 0 && store_barrier_next_waiting(node->store, barrier->id, &scan_position, &instance);) {
        struct lease_entry *entry = lease_entry_find(node, &instance);
        if (entry == NULL || entry->stream == NULL || barrier->revision <= entry->received)
            continue;
        await_barrier(node, entry, &applied);
        if (entry->oldest.id == barrier->id)
            schedule_report(node, report_us(node, entry));
    }
}

/* Limits the renewals of the points in the scope of the bulk revocations that have completed since the last call. */
static void mark_points_of_bulk_revocations(struct lease_node *node, int64_t now_us)
{
    struct barrier barrier;
    uint32_t n_retained = 0;
    for (uint32_t i = 0; i < node->n_bulk_revocations; i++) {
        if (!store_barrier_get(node->store, node->bulk_revocations[i], &barrier) || barrier.done)
            continue;
        if (barrier.revision == 0)
            node->bulk_revocations[n_retained++] = node->bulk_revocations[i];
        else
            mark_awaited_points(node, &barrier, now_us);
    }
    node->n_bulk_revocations = n_retained;
}

/* Handles the instances that the store has activated, fenced or deregistered since the last call. */
static void check_registrations(struct lease_node *node, int64_t now_us)
{
    struct lease_entry *entry;
    struct random_id instance;
    uint64_t number = node->seen_changes, end = store_point_changes(node->store);
    node->seen_changes = end;
    for (; number < end && store_point_change(node->store, number, &instance); number++)
        if ((entry = lease_entry_find(node, &instance)) != NULL) {
            entry->contact_us = now_us; /* The core receives no pings until the point's activation. */
            lease_suspend_check_registration(node, entry);
        }
    if (number == end)
        return;
    for (entry = node->entries; entry != NULL; entry = entry->hh.next)
        lease_suspend_check_registration(node, entry);
}

void lease_suspend_scan(struct lease_node *node, int64_t now_us)
{
    struct barrier barrier;
    if (store_revision(node->store) == node->seen_revision)
        return;
    node->seen_revision = store_revision(node->store);
    check_registrations(node, now_us);
    mark_points_of_bulk_revocations(node, now_us);
    while (store_barrier_next_open(node->store, node->seen_barrier, &barrier)) {
        node->seen_barrier = barrier.id;
        if (barrier.revision > 0)
            mark_awaited_points(node, &barrier, now_us);
        else if (node->n_bulk_revocations < LIMIT_BULK_REVOCATIONS)
            node->bulk_revocations[node->n_bulk_revocations++] = barrier.id;
    }
}

void lease_suspend_find_barriers(struct lease_node *node, struct lease_entry *entry)
{
    for (size_t i = 0; i < node->n_barriers; i++)
        if (waits_for(node, &node->barriers[i], entry))
            await_barrier(node, entry, &node->barriers[i]);
}

void lease_suspend_restart_delay(struct lease_node *node, struct lease_entry *entry, int64_t now_us)
{
    entry->admitted_us = now_us;
    if (!entry->served) /* A point sends nothing until its first admission. */
        entry->contact_us = now_us;
    if (is_lagging(entry))
        schedule_report(node, report_us(node, entry));
}

void lease_suspend_lift(struct lease_node *node, int64_t now_us)
{
    struct barrier barrier;
    size_t n_retained = 0;
    for (size_t i = 0; i < node->n_barriers; i++)
        if (store_barrier_get(node->store, node->barriers[i].id, &barrier) && !barrier.done)
            node->barriers[n_retained++] = node->barriers[i];
    node->n_barriers = n_retained;

    struct entry_list *list = &node->in_state[LEASE_SUSPENDED];
    for (int64_t left = min_i64(node->n_in[LEASE_SUSPENDED], LIFTS_AT_ONCE); left > 0; left--) {
        struct lease_entry *entry = TAILQ_FIRST(list);
        TAILQ_REMOVE(list, entry, in_state);
        TAILQ_INSERT_TAIL(list, entry, in_state);
        if (!update_oldest(node, entry) || now_us < report_us(node, entry))
            lease_entry_request(node, entry);
    }
}

void lease_suspend_report(struct lease_node *node, int64_t now_us)
{
    if (now_us < node->suspend_due_us)
        return;
    node->suspend_due_us = INT64_MAX;
    for (struct lease_entry *next, *entry = TAILQ_FIRST(&node->lagging); entry != NULL; entry = next) {
        next = TAILQ_NEXT(entry, in_lagging); /* update_oldest may remove the entry from the list. */
        if (entry->state != LEASE_ADMITTED || !update_oldest(node, entry))
            continue;
        if (now_us < report_us(node, entry)) {
            /* Limit the frequency of this loop, because each point may have its own deadline. */
            schedule_report(node, max_i64(report_us(node, entry), now_us + SUSPEND_DELAY_US));
            continue;
        }
        lease_entry_set(node, entry, LEASE_SUSPENDED);
        lease_entry_mark_dirty(node, entry, true);
    }
}

/* --- Registrations ------------------------------------------------------------------------------------------------ */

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

static enum lease_end find_end_reason(const struct lease_node *node, const struct lease_entry *entry)
{
    if (entry->registered == 0 || entry->is_leaving)
        return LEASE_END_UNKNOWN;
    return lease_has_successor(node->store, slice_str(entry->point), entry->registered) ? LEASE_END_FENCED
                                                                                        : LEASE_END_EXPIRED;
}

void lease_suspend_check_registration(struct lease_node *node, struct lease_entry *entry)
{
    struct point point;
    const bool is_registered = store_point_get(node->store, entry->instance, &point);
    if (is_registered && !point.fenced)
        return;
    lease_entry_end_second(node, entry, is_registered ? LEASE_END_FENCED : LEASE_END_UNKNOWN);
    if (entry->stream != NULL)
        lease_entry_end(node, entry, is_registered ? LEASE_END_FENCED : find_end_reason(node, entry));
}
