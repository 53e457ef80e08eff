/* Points that get no promise although they are admitted: points that have not received a barrier which this node has
 * applied (P5), and instances that the store no longer has or has fenced (P1).
 *
 *   barrier applied --> cut --received within CUT_REPORT_US--> promised to again, the leader never hears of it
 *                        '--else--> CUT: reported, with the end of the last promise; it needs another admission then
 *
 * The second way is what lets a leader wait the point out: the node's report holds whatever happens next, not only
 * until the point has received this barrier. */
#include "node/leases/lease_node_internal.h"

#define BARRIERS_AT_ONCE 64u

struct batch {
    uint32_t n;
    struct {
        uint64_t id, revision;
    } barriers[BARRIERS_AT_ONCE]; /* by revision */
};

static bool is_cut(const struct lease_entry *entry)
{
    return entry->received < entry->cut;
}

static void due_by(struct lease_node *node, int64_t due_us)
{
    if (due_us < node->cut_due_us)
        node->cut_due_us = due_us;
}

/* An older barrier than the one that it is cut for adds nothing. */
static void cut(struct lease_node *node, struct lease_entry *entry, uint64_t barrier, uint64_t revision, int64_t now_us)
{
    if (revision < entry->cut && store_barrier_waits_for(node->store, entry->cut_barrier, entry->link.id))
        return;
    if (!is_cut(entry))
        entry->cut_us = now_us;
    entry->cut = revision;
    entry->cut_barrier = barrier;
    due_by(node, entry->cut_us + CUT_REPORT_US);
}

static void cut_all(struct lease_node *node, struct batch *batch, int64_t now_us)
{
    struct lease_entry *entry;
    if (batch->n == 0)
        return; /* as after nearly every command */
    TAILQ_FOREACH(entry, &node->all, all)
    {
        /* The newest one that concerns it says all. */
        for (uint32_t i = entry->stream == NULL ? 0 : batch->n;
             i-- > 0 && batch->barriers[i].revision > entry->received;) {
            if (!store_barrier_waits_for(node->store, batch->barriers[i].id, entry->link.id))
                continue;
            cut(node, entry, batch->barriers[i].id, batch->barriers[i].revision, now_us);
            break;
        }
    }
    batch->n = 0;
}

static void add(struct lease_node *node, struct batch *batch, const struct barrier *barrier, int64_t now_us)
{
    if (batch->n == BARRIERS_AT_ONCE)
        cut_all(node, batch, now_us);
    /* The store lists them by id; a bulk revocation's revision is that of its end. */
    uint32_t at = batch->n++;
    for (; at > 0 && batch->barriers[at - 1].revision > barrier->revision; at--)
        batch->barriers[at] = batch->barriers[at - 1];
    batch->barriers[at].id = barrier->id;
    batch->barriers[at].revision = barrier->revision;
}

/* Those whose bulk revocations have come to their end since. */
static void add_bulk_revocations(struct lease_node *node, struct batch *batch, int64_t now_us)
{
    struct barrier barrier;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < node->n_bulk_revocations; i++) {
        if (!store_barrier_get(node->store, node->bulk_revocations[i], &barrier) || barrier.done)
            continue;
        if (barrier.revision == 0)
            node->bulk_revocations[kept++] = node->bulk_revocations[i];
        else
            add(node, batch, &barrier, now_us);
    }
    node->n_bulk_revocations = kept;
}

void lease_cut_look(struct lease_node *node, int64_t now_us)
{
    struct batch batch = {.n = 0};
    struct barrier barrier;
    if (store_revision(node->store) == node->seen_revision)
        return;
    node->seen_revision = store_revision(node->store);
    add_bulk_revocations(node, &batch, now_us);
    cut_all(node, &batch, now_us);
    while (store_barrier_next_open(node->store, node->seen_barrier, &barrier)) {
        node->seen_barrier = barrier.id;
        if (barrier.revision > 0)
            add(node, &batch, &barrier, now_us);
        else if (node->n_bulk_revocations < LIMIT_BULK_REVOCATIONS)
            node->bulk_revocations[node->n_bulk_revocations++] = barrier.id;
    }
    cut_all(node, &batch, now_us);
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
    entry->cut = 0;
    if (newest > 0)
        cut(node, entry, id, newest, now_us);
}

void lease_cut_admitted(struct lease_node *node, struct lease_entry *entry, int64_t now_us)
{
    if (!is_cut(entry))
        return;
    entry->cut_us = now_us;
    due_by(node, now_us + CUT_REPORT_US);
}

void lease_cut_lift(struct lease_node *node, int64_t now_us)
{
    struct lease_entry *entry;
    if (node->n_in[LEASE_CUT] == 0)
        return;
    TAILQ_FOREACH(entry, &node->all, all)
    {
        if (entry->state != LEASE_CUT || store_barrier_waits_for(node->store, entry->cut_barrier, entry->link.id))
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
    if (now_us < since_us + CUT_REPORT_US) {
        due_by(node, since_us + CUT_REPORT_US);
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
    TAILQ_FOREACH(entry, &node->all, all)
    {
        if (entry->state == LEASE_ADMITTED && is_cut(entry))
            report_or_lift(node, entry, now_us);
    }
}

/* --- Registrations --- */

/* The store lists points by (id, revision). */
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
        if (!point.fenced && point.gone_ms == 0)
            return true;
    }
    return false;
}

static enum lease_end why_unregistered(const struct lease_node *node, const struct lease_entry *entry)
{
    if (entry->registered == 0 || entry->goodbye)
        return LEASE_END_UNKNOWN;
    return lease_has_successor(node->store, slice_str(entry->point), entry->registered) ? LEASE_END_FENCED
                                                                                        : LEASE_END_LAPSED;
}

void lease_cut_registrations(struct lease_node *node)
{
    struct lease_entry *entry;
    struct point point;
    if (node->checked_revision == store_revision(node->store))
        return;
    node->checked_revision = store_revision(node->store);
    TAILQ_FOREACH(entry, &node->all, all)
    {
        if (entry->stream == NULL)
            continue;
        if (!store_point_get(node->store, entry->link.id, &point))
            lease_entry_end(node, entry, why_unregistered(node, entry));
        else if (point.fenced)
            lease_entry_end(node, entry, LEASE_END_FENCED);
    }
}
