/* Determines which grants a bulk revocation covers. The result for a live grant must be the same at any time after the
 * bulk revocation's revision. The result therefore depends only on the request, which is immutable, and on data that
 * has a revision. The cheapest comparisons come first, because one step of a full scan examines 25,000 grants. */
#include "store/lookup/bulk_revocation_match.h"

#include "store/lookup/grant_filter.h"
#include "store/lookup/policy_index.h"

static bool string_matches(string_id wanted, string_id string)
{
    return wanted == 0 || wanted == string;
}

/* Returns the state that the grant had at `revision`. The grant is live now, so it cannot have been in a final state at
 * that revision. */
static enum grant_state state_then(const struct grant_record *record, uint64_t revision)
{
    uint64_t approved = u48_get(record->approved_revision), activated = u48_get(record->activated_revision);
    if (approved == 0 || approved > revision)
        return GRANT_PENDING;
    return activated == 0 || activated > revision ? GRANT_APPROVED : GRANT_ACTIVE;
}

static bool approved_by_then(const struct store *store, uint32_t slot,
                             const struct bulk_revocation_entry *bulk_revocation)
{
    uint64_t at = bulk_revocation->approver == 0 ? 0 : approved_at(store, slot, bulk_revocation->approver);
    return bulk_revocation->approver == 0 || (at > 0 && at <= bulk_revocation->id);
}

static bool is_child_of(const struct store *store, uint32_t slot, struct grant_id parent)
{
    uint32_t above = parent_index_parent(store, slot);
    return above != 0 && grant_id_compare(store_record(store, above)->id, parent) == 0;
}

static bool is_of_task(const struct store *store, uint32_t slot, struct grant_id task)
{
    struct grant terms;
    slot_read_shared(store, slot, &terms);
    return grant_id_compare(terms.task_id, task) == 0;
}

static bool pattern_covers(const struct store *store, string_id pattern, string_id resource)
{
    return pattern == 0 || pattern == resource ||
           resource_covers(store_string(store, pattern), store_string(store, resource));
}

static bool is_responsible(const struct store *store, const struct bulk_revocation_names *person, uint32_t slot)
{
    for (uint32_t i = 0; i < person->n && links_at(store, slot)->has_responsible; i++)
        if (slice_equal(store_string(store, person->names[i]), slot_responsible(store, slot)))
            return true;
    return person->n == 0;
}

static bool is_of_person(const struct store *store, const struct bulk_revocation_names *person, uint32_t slot)
{
    const struct grant_record *record = store_record(store, slot);
    for (uint32_t i = 0; i < person->n; i++)
        if (person->names[i] == record->subject || person->names[i] == record->requester)
            return true;
    return is_responsible(store, person, slot);
}

static bool has_label(const struct grant *terms, struct slice text)
{
    for (uint32_t i = 0; i < terms->n_labels; i++)
        if (label_is(&terms->labels[i], text))
            return true;
    return false;
}

/* The labels, the binding and the policy version are stored in the record's encoded `shared` string, which must be
 * decoded to compare them. */
static bool terms_match(const struct store *store, const struct bulk_revocation_entry *bulk_revocation, uint32_t slot)
{
    struct grant terms;
    if (bulk_revocation->policy_version == 0 && bulk_revocation->binding == 0 && bulk_revocation->label == 0)
        return true;
    terms.policy_version = 0;
    terms.binding.spiffe_id = (struct slice){0};
    slot_read_shared(store, slot, &terms);
    if (bulk_revocation->policy_version != 0 && bulk_revocation->policy_version != terms.policy_version)
        return false;
    if (bulk_revocation->binding != 0 &&
        !slice_equal(store_string(store, bulk_revocation->binding), terms.binding.spiffe_id))
        return false;
    return bulk_revocation->label == 0 || has_label(&terms, store_string(store, bulk_revocation->label));
}

bool bulk_revocation_covers(const struct store *store, const struct bulk_revocation_entry *bulk_revocation,
                            uint32_t slot)
{
    const struct grant_record *record = store_record(store, slot);
    if (u48_get(record->requested_revision) > bulk_revocation->id)
        return false;
    if (bulk_revocation->states != 0 && (bulk_revocation->states & 1u << state_then(record, bulk_revocation->id)) == 0)
        return false;
    if (!string_matches(bulk_revocation->subject, record->subject) ||
        !string_matches(bulk_revocation->requester, record->requester) ||
        !string_matches(bulk_revocation->ticket, record->ticket) ||
        !string_matches(bulk_revocation->policy, record->policy) || !approved_by_then(store, slot, bulk_revocation))
        return false;
    if (!pattern_covers(store, bulk_revocation->resource, record->resource) ||
        !is_of_person(store, &bulk_revocation->person_names, slot) ||
        !is_responsible(store, &bulk_revocation->responsible_names, slot))
        return false;
    if (!grant_id_is_zero(bulk_revocation->parent) && !is_child_of(store, slot, bulk_revocation->parent))
        return false;
    if (!grant_id_is_zero(bulk_revocation->task_id) && !is_of_task(store, slot, bulk_revocation->task_id))
        return false;
    return terms_match(store, bulk_revocation, slot) &&
           (!bulk_revocation->disallowed || policies_disallow(store, slot));
}

uint32_t bulk_revocations_find_covering(const struct store *store, uint32_t slot)
{
    uint32_t i = 0;
    while (i < store->bulk_revocations.n && !bulk_revocation_covers(store, &store->bulk_revocations.entries[i], slot))
        i++;
    return i;
}

bool bulk_revocations_cover(const struct store *store, uint32_t slot)
{
    return bulk_revocations_find_covering(store, slot) < store->bulk_revocations.n;
}

void bulk_revocation_show(const struct store *store, const struct bulk_revocation_entry *entry,
                          struct bulk_revocation *bulk_revocation)
{
    *bulk_revocation = (struct bulk_revocation){
        .id = entry->id,
        .by = store_string(store, entry->by),
        .reason = store_string(store, entry->reason),
        .grants = entry->grants,
    };
#define EXPAND(name) bulk_revocation->filter.name = store_string(store, entry->name);
#define COPY(name, ...) bulk_revocation->filter.name = entry->name;
    FILTER_STRINGS(EXPAND)
    FILTER_IDS(COPY)
    FILTER_NUMBERS(COPY)
#undef EXPAND
#undef COPY
}
