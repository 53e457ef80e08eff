/* Checks that a command changes all members of a bundle that it names or none, and that an approval covers no other
 * member. The other models check each member's events like those of any grant. */
#include "tests/sim/oracle/oracle_internal.h"

#include <inttypes.h>

#include "base/check.h"
#include "proto/model.h"

#define G "bundles"

bool bundles_command_names(const struct command *command, struct grant_id id)
{
    const struct slice more = command_get_more_grants(command);
    for (size_t at = 0; at < more.len; at += sizeof(id)) {
        if (memcmp(more.data + at, id.bytes, sizeof(id)) == 0) {
            return true;
        }
    }
    return grant_id_compare(id, command_get_grant(command)) == 0;
}

static void check_request(struct sim *sim, const struct command *command, const struct store_outcome *outcome,
                          const struct store *store)
{
    const uint64_t before = store_revision(store) - outcome->n_events;
    const bool works = outcome->error.code == LAPSE_OK && !outcome->repeated;
    struct request_items more = {0};
    CHECK(request_items_read(command->request.more, &more));
    const uint32_t size = more.n_items == 0 ? 0 : 1 + more.n_items;
    for (uint32_t i = 0; i <= more.n_items; i++) {
        struct grant grant, wanted = command->request.terms;
        if (i > 0) {
            request_item_apply(&more.items[i - 1], &wanted);
        }
        const bool is_new =
            store_get(store, bundle_member_id(command->request.grant, i), &grant) && grant.requested_revision > before;
        if (size > 0 && is_new != works) {
            sim_fail(sim, G, "a request at revision %" PRIu64 " has created only a part of its members", before);
        } else if (is_new && (grant.bundle_size != size || grant_id_compare(grant.extends, wanted.extends) != 0 ||
                              (wanted.resource.len > 0 && !slice_equal(grant.resource, wanted.resource)))) {
            sim_fail(sim, G, "member %u at revision %" PRIu64 " differs from its request", i, before);
        }
    }
}

/* Returns whether a member that a successful command names is in the state that the command promises. */
static bool has_taken_effect(const struct command *command, const struct grant *member, bool has_changed)
{
    if (command->type == COMMAND_APPROVE) {
        return has_changed && slice_equal(member->approvals[member->n_approvals - 1].approver, command->principal);
    }
    return command->type == COMMAND_DENY ? member->state != GRANT_PENDING : grant_state_is_ended(member->state);
}

static void check_change(struct sim *sim, const struct command *command, const struct store_outcome *outcome,
                         const struct store *store)
{
    const uint64_t before = store_revision(store) - outcome->n_events;
    const bool works = outcome->error.code == LAPSE_OK && !outcome->repeated;
    struct grant first, member;
    uint32_t n_named = 0;
    if (!store_get(store, command_get_grant(command), &first) || first.bundle_size == 0) {
        return;
    }
    for (uint32_t i = 0; i < first.bundle_size; i++) {
        const struct grant_id id = bundle_member_id(first.bundle_id, i);
        const bool is_named = bundles_command_names(command, id);
        n_named += is_named;
        if (!store_get(store, id, &member)) {
            continue;
        }
        const bool has_changed = member.revision > before;
        /* A member has ended before its final event if its time has passed, or if a bulk revocation has selected it. */
        const bool may_lag =
            command->type != COMMAND_APPROVE && !has_changed && store_next_due_ms(store) <= store_time_ms(store);
        if (works && is_named ? !may_lag && !has_taken_effect(command, &member, has_changed) : has_changed) {
            sim_fail(sim, G, "a command (type %d) at revision %" PRIu64 " has %s member %u", command->type, before,
                     has_changed ? "changed" : "missed", i);
        }
    }
    if (works && command->type == COMMAND_APPROVE &&
        n_named != 1 + command_get_more_grants(command).len / sizeof(struct grant_id)) {
        sim_fail(sim, G, "an approval at revision %" PRIu64 " covers a grant outside its bundle", before);
    }
}

void bundles_check_command(struct sim *sim, const struct command *command, const struct store_outcome *outcome,
                           const struct store *store)
{
    if (command->type == COMMAND_REQUEST) {
        check_request(sim, command, outcome, store);
    } else if (command_has_more_grants(command->type)) {
        check_change(sim, command, outcome, store);
    }
}
