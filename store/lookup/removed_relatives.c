#include "store/lookup/removed_relatives.h"

#include "proto/command/levels.h"
#include "store/lookup/extensions.h"
#include "store/state/settled_revision.h"

static void add_mark(struct store *store, uint32_t slot, bool is_child)
{
    if (slot == 0)
        return;
    struct grant_record *record = record_edit(&store->records, slot);
    digest_sub(&store->digest, digest_grant_numbers(record));
    if (is_child)
        record->has_removed_child = true;
    else
        record->has_removed_extension = true;
    digest_add(&store->digest, digest_grant_numbers(record));
}

void relatives_note_removal(struct store *store, uint32_t slot)
{
    if (store->level < LEVEL_SIXTH)
        return;
    add_mark(store, parent_index_parent(store, slot), true);
    if (u48_get(store_record(store, slot)->activated_revision) != 0)
        add_mark(store, extension_previous(store, slot), false);
}

static bool predates_marks(const struct store *store, uint64_t revision)
{
    return revision <= cluster_revision_read(store, CLUSTER_MARKS_SINCE);
}

/* Without marks, it suffices that the grant's rule allows a child. */
bool relatives_may_lack_child(const struct store *store, const struct grant *grant)
{
    return grant->has_removed_child ||
           ((grant->rule.len == 0 || grant->delegation_depth > 0) && predates_marks(store, grant->requested_revision));
}

/* Without marks, it suffices that the grant has outlasted its retention, because an extension expires later than its
 * predecessor. */
bool relatives_may_lack_extension(const struct store *store, const struct grant *grant)
{
    return grant->has_removed_extension || (grant_state_is_ended(grant->state) && grant_id_is_zero(grant->parent) &&
                                            grant->end_recorded_ms + store->retention_ms <= store->time_ms &&
                                            predates_marks(store, grant->ended_revision));
}
