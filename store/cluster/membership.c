#include "store/cluster/membership.h"

#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "store/changes/events.h"

static const struct recorded_member *find_member(const struct recorded_members *members, uint64_t id)
{
    for (uint32_t i = 0; i < members->n_nodes; i++)
        if (members->nodes[i].id == id)
            return &members->nodes[i];
    return NULL;
}

/* Returns false unless `value` is a valid list. */
static bool decode_members(struct slice value, struct recorded_members *members)
{
    *members = (struct recorded_members){0};
    if (!recorded_members_read(value, members))
        return false;
    for (uint32_t i = 0; i < members->n_nodes; i++) {
        const struct recorded_member *member = &members->nodes[i];
        if (member->id == 0 || find_member(members, member->id) != member ||
            !lapse_is_ok(text_validate(member->address, MEMBER_ADDRESS_MAX, "address", NULL)))
            return false;
    }
    return members->n_nodes > 0;
}

lapse_result recorded_members_validate(const struct command *command, struct lapse_error *error)
{
    const struct slice actor = command->record_members.actor;
    struct recorded_members members;
    if (!decode_members(command->record_members.members, &members))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "members must list 1 to %u nodes, each with a unique ID and a valid address", LIMIT_PEERS);
    return actor.len == 0 ? lapse_ok() : principal_validate(actor, "actor", error);
}

const char *recorded_members_check(const struct store *store, struct slice value)
{
    struct recorded_members members;
    (void)store;
    return decode_members(value, &members) ? NULL : "invalid list of members";
}

/* Emits the change in the name of its actor. The actor is not the command's principal, because the change is already
 * committed, and must be recorded even if the operator has lost the role meanwhile. */
static void emit_change(struct apply *apply, enum membership_action action, const struct recorded_member *member,
                        struct slice previous_address)
{
    const struct membership_change change = {action, member->id, member->address, previous_address};
    const struct command *command = apply->command;
    struct command attributed = *command;
    attributed.principal = command->record_members.actor;
    apply->command = &attributed;
    events_emit(apply, &(struct store_event){.type = STORE_EVENT_MEMBERSHIP_CHANGED, .membership = &change});
    apply->command = command;
}

static void emit_differences(struct apply *apply, const struct recorded_members *before,
                             const struct recorded_members *after)
{
    const struct slice none = {0};
    for (uint32_t i = 0; i < before->n_nodes; i++)
        if (find_member(after, before->nodes[i].id) == NULL)
            emit_change(apply, MEMBERSHIP_REMOVED, &before->nodes[i], none);
    for (uint32_t i = 0; i < after->n_nodes; i++) {
        const struct recorded_member *member = &after->nodes[i], *previous = find_member(before, member->id);
        if (previous == NULL)
            emit_change(apply, MEMBERSHIP_ADDED, member, none);
        else if (!slice_equal(previous->address, member->address))
            emit_change(apply, MEMBERSHIP_MOVED, member, previous->address);
        if (member->is_voter && (previous == NULL || !previous->is_voter))
            emit_change(apply, MEMBERSHIP_PROMOTED, member, none);
    }
}

lapse_result recorded_members_apply(struct apply *apply)
{
    const struct object record = {OBJECT_CLUSTER, slice_str(CLUSTER_MEMBERS), apply->command->record_members.members,
                                  0};
    const struct object *previous = object_find(&apply->store->objects, record.kind, record.name);
    if (!apply_acts(apply, lapse_ok()))
        return lapse_ok();
    if (previous != NULL) {
        struct recorded_members before, after;
        CHECK(decode_members(previous->value, &before) && decode_members(record.value, &after));
        emit_differences(apply, &before, &after);
    }
    objects_write(apply->store, &record);
    return lapse_ok();
}
