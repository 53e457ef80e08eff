#include "proto/api/viability.h"

#include <inttypes.h>

#include "base/check.h"

_Static_assert(LIMIT_PEERS < 16, "viability_tolerance enumerates all subsets of the voters");

uint32_t viability_find_member(const struct viability_evidence *evidence, uint64_t id)
{
    for (uint32_t i = 0; i < LIMIT_PEERS && id != 0; i++)
        if (evidence->ids[i] == id)
            return 1u << i;
    return 0;
}

static uint64_t get_first_id(const struct viability_evidence *evidence, uint32_t members)
{
    CHECK(members != 0);
    return evidence->ids[__builtin_ctz(members)];
}

static bool is_majority(uint32_t members, uint32_t voters)
{
    return 2 * __builtin_popcount(members) > __builtin_popcount(voters);
}

/* Returns the member at `position`, and the members whose link to it works in both directions. */
static uint32_t find_linked(const struct viability_evidence *evidence, uint32_t position)
{
    uint32_t reached_by = 0;
    for (uint32_t i = 0; i < LIMIT_PEERS; i++)
        reached_by |= (evidence->reaches[i] >> position & 1) << i;
    return (reached_by & evidence->reaches[position]) | 1u << position;
}

bool viability_are_linked(const struct viability_evidence *evidence, uint32_t members, uint32_t others,
                          struct lapse_error *cause)
{
    for (uint32_t i = 0; i < LIMIT_PEERS; i++) {
        const uint32_t unlinked = others & ~find_linked(evidence, i);
        if ((members >> i & 1) == 0 || unlinked == 0)
            continue;
        (void)lapse_fail(cause, LAPSE_UNAVAILABLE,
                         "node %" PRIu64 " and node %" PRIu64
                         " cannot reach each other. Restore their connections in both directions",
                         evidence->ids[i], get_first_id(evidence, unlinked));
        return false;
    }
    return true;
}

struct viability_change viability_describe(enum viability_action action, uint32_t voters, uint32_t leader,
                                           uint32_t target)
{
    if (action == VIABILITY_TRANSFER || action == VIABILITY_HAND_OVER)
        return (struct viability_change){
            .voters = voters, .lost = action == VIABILITY_HAND_OVER ? leader : 0, .leaders = target};
    return (struct viability_change){.voters = action == VIABILITY_REMOVE ? voters & ~target : voters,
                                     .lost = target,
                                     .leaders = target == leader ? VIABILITY_ALL : leader};
}

/* Sets `cause` to the reason why none of the possible leaders has a majority. */
static void explain_missing_majority(const struct viability_evidence *evidence, struct viability_change change,
                                     struct lapse_error *cause)
{
    const uint32_t remaining = change.voters & ~change.lost, working = remaining & evidence->storing;
    const uint32_t leaders = change.leaders & remaining;
    if (leaders == 0 || !is_majority(remaining, change.voters))
        (void)lapse_fail(cause, LAPSE_UNAVAILABLE, "it has too few other voters. Add a node first");
    else if ((leaders & working) == 0 || !is_majority(working, change.voters))
        (void)lapse_fail(cause, LAPSE_UNAVAILABLE,
                         "node %" PRIu64 " has not stored a new log entry. Check its process, disk and network, and "
                         "recover or remove it first",
                         get_first_id(evidence, (leaders & working) == 0 ? leaders : remaining & ~working));
    else
        (void)viability_are_linked(evidence, leaders & working, working, cause);
}

bool viability_serves(const struct viability_evidence *evidence, struct viability_change change,
                      struct lapse_error *cause)
{
    const uint32_t working = change.voters & ~change.lost & evidence->storing, candidates = working & change.leaders;
    uint32_t electable = 0;
    for (uint32_t i = 0; i < LIMIT_PEERS; i++)
        if ((candidates >> i & 1) != 0 && is_majority(find_linked(evidence, i) & working, change.voters))
            electable |= 1u << i;
    const uint32_t lagging = electable & ~evidence->current;
    if (cause != NULL && electable == 0)
        explain_missing_majority(evidence, change, cause);
    else if (cause != NULL && lagging != 0)
        (void)lapse_fail(cause, LAPSE_UNAVAILABLE,
                         "node %" PRIu64 " could lead before it has applied its log. Retry when it has caught up",
                         get_first_id(evidence, lagging));
    return electable != 0 && lagging == 0;
}

int viability_tolerance(const struct viability_evidence *evidence, struct lapse_error *cause)
{
    struct viability_change change = {.voters = evidence->voters, .leaders = VIABILITY_ALL};
    /* The search terminates, because no cluster serves after the loss of all voters. */
    for (int n_lost = 0;; n_lost++)
        for (change.lost = 0; change.lost <= change.voters; change.lost++)
            if (__builtin_popcount(change.lost) == n_lost && !viability_serves(evidence, change, cause))
                return n_lost - 1;
}

bool viability_may_promote(const struct viability_evidence *evidence, uint32_t leader, uint32_t spare)
{
    struct viability_evidence before = *evidence;
    before.current = VIABILITY_ALL; /* A promotion causes no election, so a replay must not hide a broken link. */
    struct viability_evidence after = before;
    after.voters |= spare;
    return viability_serves(&after, (struct viability_change){.voters = after.voters, .leaders = leader}, NULL) &&
           viability_tolerance(&after, NULL) >= viability_tolerance(&before, NULL);
}
