#include "store/event_estimate.h"

#include "proto/model.h"
#include "store/command_table.h"
#include "store/lookup/extensions.h"

/* Typical size of the IDs, times, revisions and approvals in a grant's event. */
#define EVENT_FIXED_BYTES 200u

struct estimate {
    const struct store *store;
    size_t command_bytes; /* The size of the command's strings that each event repeats. */
    uint64_t bytes;
};

static void add_grant(struct estimate *estimate, uint32_t slot)
{
    const struct grant_record *record = store_record(estimate->store, slot);
    const string_id strings[] = {record->subject,
                                 record->requester,
                                 record->resource,
                                 record->ticket,
                                 record->policy,
                                 record->shared,
                                 record->justification_and_task};
    estimate->bytes += EVENT_FIXED_BYTES + estimate->command_bytes;
    for (size_t i = 0; i < ARRAY_LEN(strings); i++)
        estimate->bytes += store_string(estimate->store, strings[i]).len;
}

static void add_task(struct estimate *estimate, struct grant_id task)
{
    uint32_t slots[LIMIT_TASK_GRANTS];
    const uint32_t n = task_grants_live(estimate->store, task, slots);
    for (uint32_t i = 0; i < n; i++)
        add_grant(estimate, slots[i]);
}

/* Adds a grant, or all live grants of the task that it has started. */
static void add_ended_grant(struct estimate *estimate, uint32_t slot)
{
    struct grant terms;
    slot_read_shared(estimate->store, slot, &terms);
    if (terms.task_root)
        add_task(estimate, terms.task_id);
    else
        add_grant(estimate, slot);
}

static void add_family(struct estimate *estimate, uint32_t slot)
{
    uint32_t below[LIMIT_CASCADE];
    const uint32_t n = parent_index_live_below(estimate->store, slot, below);
    add_ended_grant(estimate, slot);
    for (uint32_t i = 0; i < n && estimate->bytes < EVENT_ESTIMATE_BYTES_MAX; i++)
        add_ended_grant(estimate, below[i]);
}

/* Adds the live grants of a series of extensions that `step` reaches from `slot`. */
static void add_extensions(struct estimate *estimate, uint32_t slot, uint32_t (*step)(const struct store *, uint32_t))
{
    for (uint32_t i = 0; i < LIMIT_EXTENSIONS && (slot = step(estimate->store, slot)) != 0; i++)
        if (estimate->bytes < EVENT_ESTIMATE_BYTES_MAX &&
            !grant_state_is_ended((enum grant_state)store_record(estimate->store, slot)->state))
            add_family(estimate, slot);
}

uint64_t store_estimate_event_bytes(const struct store *store, const struct command *command)
{
    const struct grant_id id =
        command->type == COMMAND_REQUEST ? command->request.terms.extends : command_get_grant(command);
    if (grant_id_is_zero(id))
        return 0;
    struct estimate estimate = {store, command->principal.len + command_get_reason(command).len};
    const bool ends_access = command_spec_of(command->type)->needs == NEEDS_NOTHING;
    const uint32_t slot = slot_find(store, id);
    if (slot != 0 && ends_access) {
        add_family(&estimate, slot);
        add_extensions(&estimate, slot, extension_previous);
        add_extensions(&estimate, slot, extension_next);
    } else if (slot != 0) {
        add_grant(&estimate, slot);
    } else if (ends_access) {
        add_task(&estimate, id); /* A task can outlive the grant whose ID it has. */
    }
    return estimate.bytes;
}
