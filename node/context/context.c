#include "node/context/context.h"

#include "base/clock.h"
#include "proto/command/levels.h"
#include "proto/policy/policy.h"

bool context_is_leader(const struct core_context *context)
{
    return context_get_status(context).state == REPLICA_LEADER;
}

bool context_has_quota(const struct core_context *context, struct slice principal, uint32_t roles)
{
    const struct slice bulk_requesters = slice_str(context->config.bulk_requesters);
    return (roles & (ROLE_OPERATOR | ROLE_ENFORCER | ROLE_PROBER)) == 0 &&
           (bulk_requesters.len == 0 || !principal_matches_any(bulk_requesters, principal));
}

int64_t context_handover_until_ms(const struct core_context *context)
{
    const struct replica_status status = context_get_status(context);
    /* The transfer request, the vote and the new leader's first message take two round trips. */
    return clock_boot_ms() + 2 * (int64_t)context->config.election_timeout_ms + 3 * status.round_trip_us / 1000;
}

const struct replica_member *context_find_member(const struct core_context *context, uint64_t id)
{
    const struct replica_member *members = NULL;
    const uint32_t n = replica_members(context->replica, &members);
    for (uint32_t i = 0; i < n; i++)
        if (members[i].id == id)
            return &members[i];
    return NULL;
}

bool context_has_committed_member(const struct core_context *context, uint64_t id, const char *address)
{
    struct members members;
    uint64_t index;
    if (!lapse_is_ok(members_decode(replica_configuration(context->replica, &index), &members, NULL)))
        return false;
    const struct replica_member *member = members_find(&members, id);
    return member != NULL && (address == NULL || strcmp(member->address, address) == 0);
}

struct peer_program context_get_program(const struct core_context *context, uint64_t id)
{
    struct peer_program program = {0, ""};
    if (id == context->config.node_id)
        program = (struct peer_program){level_newest(), LAPSE_VERSION};
    else
        (void)peers_program(context->peers, id, &program);
    return program;
}
