#include "node/health/audit_coverage.h"

#include "base/check.h"
#include "base/minmax.h"

/* Finds the first range of stored records that starts at or after `from`. Returns false if there is none. */
static bool find_stored(const struct audit_inventory *inventory, uint64_t from, struct revision_range *range)
{
    *range = (struct revision_range){max_u64(from, inventory->oldest), inventory->newest};
    for (const struct revision_range *gap = inventory->gaps; gap < inventory->gaps + inventory->n_gaps; gap++) {
        if (gap->first > range->first) {
            range->last = min_u64(range->last, gap->first - 1);
            break;
        }
        range->first = max_u64(range->first, gap->last + 1);
    }
    return inventory->oldest != 0 && range->first <= range->last;
}

/* Finds the first range of records in `within` that no member stores. Returns false if there is none. */
static bool find_unstored(const struct audit_coverage *coverage, struct revision_range within,
                          struct revision_range *range)
{
    while (within.first <= within.last) {
        struct revision_range stored;
        uint64_t next = within.first, last = within.last;
        for (uint32_t i = 0; i < coverage->n_members; i++) {
            if (!find_stored(&coverage->members[i].inventory, within.first, &stored))
                continue;
            if (stored.first == within.first)
                next = max_u64(next, stored.last + 1);
            else
                last = min_u64(last, stored.first - 1);
        }
        if (next == within.first) {
            *range = (struct revision_range){within.first, last};
            return true;
        }
        within.first = next;
    }
    return false;
}

/* Appends the records in `within` that no member stores to `loss`, whose ranges must precede `within`. */
static void add_unstored(const struct audit_coverage *coverage, struct revision_range within, struct audit_loss *loss)
{
    for (struct revision_range range; find_unstored(coverage, within, &range); within.first = range.last + 1) {
        if (loss->n_ranges > 0 && loss->ranges[loss->n_ranges - 1].last + 1 == range.first)
            loss->ranges[loss->n_ranges - 1].last = range.last;
        else if (loss->n_ranges < ARRAY_LEN(loss->ranges))
            loss->ranges[loss->n_ranges++] = range;
    }
}

void audit_coverage_find_loss(const struct audit_coverage *coverage, const struct audit_loss *previous,
                              struct audit_loss *loss)
{
    struct revision_range within = {1, INT64_MAX}, stored;
    uint64_t first_stored = INT64_MAX;
    bool have_all_reported = coverage->n_members > 0;
    *loss = (struct audit_loss){0};
    for (uint32_t i = 0; i < coverage->n_members; i++) {
        const struct audit_inventory *inventory = &coverage->members[i].inventory;
        have_all_reported &= inventory->oldest != 0 && !coverage->members[i].is_replaying;
        within.first = max_u64(within.first, inventory->oldest);
        within.last = min_u64(within.last, inventory->newest); /* The member may have stored later records since. */
        if (find_stored(inventory, 1, &stored))
            first_stored = min_u64(first_stored, stored.first);
    }
    within.first = min_u64(within.first, first_stored);
    if (have_all_reported) {
        loss->deleted_before = within.first;
        add_unstored(coverage, within, loss);
        within.first = max_u64(within.first, within.last + 1);
    }
    /* The reports are inconclusive from `within.first` on. No member can have fetched a record that was lost. */
    for (const struct revision_range *lost = previous->ranges; lost < previous->ranges + previous->n_ranges; lost++)
        add_unstored(coverage, (struct revision_range){max_u64(within.first, lost->first), lost->last}, loss);
}

/* Finds the first range of records in `within` that no member stores, and that does not start with a lost record. */
static bool find_unstored_except(const struct audit_coverage *coverage, const struct audit_loss *loss,
                                 struct revision_range within, struct revision_range *range)
{
    while (find_unstored(coverage, within, range)) {
        const struct revision_range *lost = audit_loss_find(loss, range->first, range->first);
        if (lost == NULL)
            return true;
        within.first = lost->last + 1;
    }
    return false;
}

uint64_t audit_coverage_count_missing(const struct audit_inventory *inventory, const struct audit_loss *loss)
{
    uint64_t missing = 0;
    for (const struct revision_range *gap = inventory->gaps; gap < inventory->gaps + inventory->n_gaps; gap++)
        if (audit_loss_find(loss, gap->last, gap->last) == NULL) /* A gap can be filled only from its end. */
            missing += gap->last - gap->first + 1;
    return missing;
}

bool audit_coverage_find_last_copy(const struct audit_coverage *coverage, const struct audit_loss *loss,
                                   uint32_t leaving, uint64_t settled, uint64_t revision, struct revision_range *range)
{
    CHECK(leaving < coverage->n_members);
    struct audit_coverage others = {.n_members = 0};
    uint64_t oldest_min = 0, oldest_max = 1, newest_max = 0;
    for (uint32_t i = 0; i < coverage->n_members; i++) {
        if (i == leaving || !coverage->members[i].is_current)
            continue;
        struct audit_inventory *inventory = &others.members[others.n_members++].inventory;
        *inventory = coverage->members[i].inventory;
        newest_max = max_u64(newest_max, inventory->newest);
        if (inventory->newest >= settled)
            inventory->newest = max_u64(inventory->newest, revision);
        oldest_min = oldest_min == 0 ? inventory->oldest : min_u64(oldest_min, inventory->oldest);
        oldest_max = max_u64(oldest_max, inventory->oldest);
    }
    /* The member may store any record that its last report did not exclude. Even a current report omits the records
     * that a starting member has not replayed yet. */
    struct audit_inventory own = coverage->members[leaving].inventory;
    own.newest = coverage->members[leaving].is_current ? max_u64(own.newest, newest_max) : revision;
    if (own.oldest == 0)
        own.oldest = oldest_max;
    /* The records that all other members have deleted on purpose need no copy. */
    struct revision_range stored;
    for (uint64_t from = oldest_min; find_stored(&own, from, &stored); from = stored.last + 1)
        if (find_unstored_except(&others, loss, stored, range))
            return true;
    return false;
}
