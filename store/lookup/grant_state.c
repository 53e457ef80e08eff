#include "store/lookup/grant_state.h"

#include "store/lookup/bulk_revocation_match.h"
#include "store/lookup/rules.h"

static const char *next_step_advice(int command, enum grant_state state)
{
    if (command == COMMAND_REVOKE && grant_state_is_ended(state))
        return "`lapse exposures --grant ID` lists its sessions that may still be open";
    switch (state) {
    case GRANT_PENDING:
        return "wait for an approver's decision, or cancel the request";
    case GRANT_APPROVED:
        return "it becomes active at its not_before; until then it can be cancelled or revoked";
    case GRANT_ACTIVE:
        return "it is already approved; revoke it to end the access";
    default:
        return "request a new one";
    }
}

lapse_result transitions_wrong_state(const struct store *store, int command, uint32_t slot, int64_t now_ms,
                                     struct lapse_error *error)
{
    char id[GRANT_ID_TEXT_SIZE];
    const struct grant_record *record = store_record(store, slot);
    enum grant_state seen = state_at(store, slot, now_ms);
    grant_id_format(record->id, id);
    if (seen == (enum grant_state)record->state)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot %s: grant %s is %s since revision %llu; %s",
                          command_type_name(command), id, grant_state_name(seen),
                          (unsigned long long)u48_get(record->revision), next_step_advice(command, seen));
    const char *reason = seen == GRANT_EXPIRED                 ? "is past its deadline"
                         : seen == GRANT_TIMED_OUT             ? "was not decided in time"
                         : bulk_revocations_cover(store, slot) ? "was revoked by a bulk revocation"
                                                               : "ended with its parent grant";
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot %s: grant %s %s (%s); %s", command_type_name(command),
                      id, reason, grant_state_name(seen), next_step_advice(command, seen));
}

enum grant_state own_state_at(const struct store *store, uint32_t slot, int64_t now_ms)
{
    const struct grant_record *record = store_record(store, slot);
    enum grant_state state = (enum grant_state)record->state;
    if (state == GRANT_PENDING) {
        struct grant terms;
        slot_read_shared(store, slot, &terms);
        return now_ms >= pending_until_ms(&terms, (int64_t)u48_get(record->requested_ms)) ? GRANT_TIMED_OUT : state;
    }
    bool decided = state == GRANT_APPROVED || state == GRANT_ACTIVE;
    return decided && now_ms >= (int64_t)u48_get(record->deadline_ms) ? GRANT_EXPIRED : state;
}

enum grant_state state_at(const struct store *store, uint32_t slot, int64_t now_ms)
{
    enum grant_state state = own_state_at(store, slot, now_ms);
    if (grant_state_is_ended(state))
        return state;
    if (bulk_revocations_cover(store, slot))
        return (enum grant_state)transitions_find(COMMAND_BULK_REVOKE, (int)state)->next;
    uint32_t parent = parent_index_parent(store, slot);
    for (; parent != 0; parent = parent_index_parent(store, parent))
        if (grant_state_is_ended(own_state_at(store, parent, now_ms)) || bulk_revocations_cover(store, parent))
            return (enum grant_state)transitions_find(TRANSITION_PARENT_ENDED, (int)state)->next;
    return state;
}

const struct bulk_revocation_entry *pending_bulk_revocation(const struct store *store, uint32_t slot, int64_t now_ms)
{
    const struct bulk_revocations *bulk_revocations = &store->bulk_revocations;
    uint32_t found = bulk_revocations->n;
    for (; slot != 0 && bulk_revocations->n > 0; slot = parent_index_parent(store, slot)) {
        if (grant_state_is_ended(own_state_at(store, slot, now_ms)))
            return NULL;
        if (found == bulk_revocations->n)
            found = bulk_revocations_find_covering(store, slot);
    }
    return found < bulk_revocations->n ? &bulk_revocations->entries[found] : NULL;
}
