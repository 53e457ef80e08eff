#include "store/lookup/extensions.h"

#include "proto/grant/terms.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/rules.h"

/* --- The grants of one access ------------------------------------------------------------------------------------- */

static struct grant_id extended_by(const struct store *store, uint32_t slot)
{
    struct grant terms;
    slot_read_shared(store, slot, &terms);
    return terms.extends;
}

uint32_t extension_previous(const struct store *store, uint32_t slot)
{
    struct grant_id id = extended_by(store, slot);
    return grant_id_is_zero(id) ? 0 : slot_find(store, id);
}

void extension_link(struct store *store, struct grant_id extends, uint32_t slot)
{
    uint32_t previous = grant_id_is_zero(extends) ? 0 : slot_find(store, extends);
    if (previous != 0)
        parent_index_set_extension(store, previous, slot);
}

/* The recorded slot may have been reused for another grant, so check that its grant still extends this one. */
uint32_t extension_next(const struct store *store, uint32_t slot)
{
    uint32_t next = parent_index_extension(store, slot);
    bool is_it = next != 0 && store_record(store, next)->state != GRANT_NONE &&
                 grant_id_compare(extended_by(store, next), store_record(store, slot)->id) == 0;
    return is_it ? next : 0;
}

static bool is_live(const struct apply *apply, uint32_t slot)
{
    return slot != 0 && !grant_state_is_ended(state_at(apply->store, slot, apply->now_ms));
}

uint32_t extension_others(const struct apply *apply, uint32_t slot, uint32_t others[LIMIT_EXTENSIONS])
{
    uint32_t n = 0, other = slot;
    while (n < LIMIT_EXTENSIONS && is_live(apply, other = extension_previous(apply->store, other)))
        others[n++] = other;
    for (other = slot; n < LIMIT_EXTENSIONS && is_live(apply, other = extension_next(apply->store, other));)
        others[n++] = other;
    return n;
}

/* --- The request -------------------------------------------------------------------------------------------------- */

/* Returns the reason why this grant can never be extended, or NULL. */
static const char *find_obstacle(const struct grant *old)
{
    if (!grant_id_is_zero(old->parent))
        return "was derived from another grant and cannot be extended; derive a new grant from an active parent";
    if (old->break_glass)
        return "is a break-glass grant and cannot be extended, because each one needs its own review; request "
               "break-glass access again";
    if (old->max_uses > 0)
        return "has a use limit and cannot be extended; request a new one";
    return NULL;
}

static lapse_result check_old(struct apply *apply, uint32_t slot, const struct grant *old)
{
    char id[GRANT_ID_TEXT_SIZE], other[GRANT_ID_TEXT_SIZE];
    uint32_t others[LIMIT_EXTENSIONS], next = extension_next(apply->store, slot);
    struct slice caller = apply->command->principal;
    enum grant_state state = state_at(apply->store, slot, apply->now_ms);
    const char *obstacle = find_obstacle(old);
    grant_id_format(old->id, id);
    if (!slice_equal(old->requester, caller) && !slice_equal(old->subject, caller))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "only the requester or the subject of grant %s may extend it; request your own grant", id);
    if (state != GRANT_ACTIVE)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "grant %s is %s, and only an ACTIVE grant can be extended; request a new one", id,
                          grant_state_name(state));
    if (obstacle != NULL)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION, "grant %s %s", id, obstacle);
    if (is_live(apply, next)) {
        grant_id_format(store_record(apply->store, next)->id, other);
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "grant %s already has an extension, %s; extend that one, or cancel it if it is still pending",
                          id, other);
    }
    if (extension_others(apply, slot, others) == LIMIT_EXTENSIONS)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "grant %s and the %u earlier grants that it extends are all active; wait until one has ended",
                          id, LIMIT_EXTENSIONS);
    return lapse_ok();
}

/* Sets the new deadline. The access is extended by the requested duration, or by the old grant's duration. */
static lapse_result fill_times(struct apply *apply, const struct grant *old, struct grant *terms)
{
    terms->access_started_ms = old->access_started_ms > 0 ? old->access_started_ms : old->activated_ms;
    if (terms->duration_ms == 0 && terms->deadline_ms == 0)
        terms->duration_ms = old->duration_ms > 0 ? old->duration_ms : old->deadline_ms - old->activated_ms;
    if (terms->deadline_ms == 0)
        terms->deadline_ms = old->deadline_ms + terms->duration_ms;
    if (terms->deadline_ms > old->deadline_ms)
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_OUT_OF_RANGE,
                      "the grant is already valid until that time; specify a later deadline");
}

lapse_result extension_fill(struct apply *apply, struct grant *terms)
{
    struct grant old;
    char id[GRANT_ID_TEXT_SIZE];
    uint32_t slot = slot_find(apply->store, terms->extends);
    grant_id_format(terms->extends, id);
    if (slot == 0)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "cannot extend grant %s: not found; request a new one",
                          id);
    slot_read(apply->store, slot, &old);
    lapse_result result = check_old(apply, slot, &old);
    if (!lapse_is_ok(result))
        return result;
    terms->subject = old.subject;
    terms->resource = old.resource;
    terms->n_actions = old.n_actions;
    memcpy(terms->actions, old.actions, old.n_actions * sizeof old.actions[0]);
    terms->binding = old.binding;
    terms->n_labels = old.n_labels;
    memcpy(terms->labels, old.labels, old.n_labels * sizeof old.labels[0]);
#define INHERIT_STRING(name, ...) terms->name = terms->name.len > 0 ? terms->name : old.name;
#define INHERIT_NUMBER(name, ...) terms->name = terms->name > 0 ? terms->name : old.name;
    GRANT_STRINGS(INHERIT_STRING)
    GRANT_NUMBERS(INHERIT_NUMBER)
    return fill_times(apply, &old, terms);
}
