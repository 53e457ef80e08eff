/* Tests movers against an oracle. At random, users change groups and operators change roles, eligibilities and the
 * policy. A model without bases or rounds decides for each grant whether any rule allows it. The invariants are:
 * - At each revocation, the grant is neither allowed nor exempt.
 * - When nothing is due, each live grant is allowed, exempt, in an open hold, or was in a dismissed hold.
 * - When nothing is due, no hold lists a user whose grants are all allowed.
 * - The search for a change's side effects finds a hold, or the barrier of each grant that the change has disallowed.
 *
 * The store is often replaced by a restore of its snapshot, also while it has pending work. Its twin is never
 * restored. */
#include <stdio.h>
#include <stdlib.h>

#include "store/lookup/hold_lookup.h"
#include "store/side_effects.h"
#include "tests/unit/store/movers_fixture.h"
#include "tests/unit/unit.h"

#define PEOPLE 8u
#define STEPS 400u
#define LATER (T0 + 24LL * HOUR_MS)

enum rule { DB, WEB, LOG, TEAM, RULES };
static const char *const resources[RULES] = {"db/x", "web/x", "log/x", "team/x"};

struct world {
    struct store *store, *twin;
    struct fixture_random random;
    bool forgets; /* Deliberate fault: the store discards its pending work. */
    const char *fault;
    uint32_t revoked, holds, awaited;

    uint32_t groups[PEOPLE];
    bool eligible[PEOPLE], eng_is_eligible, all_request, eng_requests, mistyped;
    struct modelled {
        uint32_t requester, subject;
        enum rule rule;
        bool live, dismissed;
        bool was_allowed; /* The grant was live and allowed before the current step. */
        uint64_t barrier; /* The barrier of its revocation, until a search has found it. */
    } grants[STEPS + 1];
    uint32_t n_grants;
};

static bool is_allowed(const struct world *world, const struct modelled *grant)
{
    uint32_t groups = world->groups[grant->requester];
    if (grant->rule == LOG)
        return true;
    if (!world->all_request && !(world->eng_requests && (groups & ENG)))
        return false;
    if (grant->rule == DB)
        return (groups & (DBA | OPS)) != 0 && !world->mistyped;
    if (grant->rule == WEB)
        return world->eligible[grant->requester] || (world->eng_is_eligible && (groups & ENG));
    return (world->groups[grant->subject] & DBA) != 0;
}

static bool is_listed(const struct world *world, struct slice hold, const struct modelled *grant)
{
    return holds_find_person(world->store, hold, slice_str(movers_person(grant->requester))) != NULL ||
           holds_find_person(world->store, hold, slice_str(movers_person(grant->subject))) != NULL;
}

static void check_event(void *arg, const struct store_event *event)
{
    struct world *world = arg;
    world->holds += event->type == STORE_EVENT_HOLD_OPENED;
    for (uint32_t i = 1; event->type == STORE_EVENT_REVOKED && i <= world->n_grants; i++) {
        if (grant_id_compare(fixture_id(i), event->grant->id) != 0)
            continue;
        if (is_allowed(world, &world->grants[i]) || event->barrier_id == 0)
            world->fault = "a grant was revoked although it is allowed, or without a barrier";
        world->grants[i].live = false;
        world->grants[i].barrier = event->barrier_id;
        world->revoked++;
    }
}

static bool apply_to_both(struct world *world, struct command command)
{
    struct store_outcome outcome;
    store_apply(world->store, &command, T0, check_event, world, &outcome);
    (void)fixture_apply(world->twin, command, T0);
    expect(world->forgets || fixture_same_digest(world->store, world->twin));
    return outcome.error.code == LAPSE_OK;
}

/* Applies an operator's change, and usually searches for its side effects. The enforcement point confirms nothing. */
static bool apply_change(struct world *world, struct command command)
{
    struct store_outcome outcome;
    store_apply(world->store, &command, T0, check_event, world, &outcome);
    (void)fixture_apply(world->twin, command, T0);
    if (outcome.error.code != LAPSE_OK || world->forgets || fixture_pick(&world->random, 3) == 0)
        return outcome.error.code == LAPSE_OK;
    struct side_effect_search search = {outcome.revision, outcome.time_ms, outcome.repeated};
    enum side_effect found;
    while ((found = store_next_side_effect(world->store, &command, &search)) != SIDE_EFFECT_DONE) {
        expect(found != SIDE_EFFECT_UNKNOWN);
        if (found == SIDE_EFFECT_HELD) {
            expect_not_null(store_object(world->store, OBJECT_HOLD, search.hold));
            return true;
        }
        if (found == SIDE_EFFECT_EVALUATING)
            (void)apply_to_both(world, fixture_advance(1 + fixture_pick(&world->random, 4)));
        for (uint32_t i = 1; found == SIDE_EFFECT_BARRIER && i <= world->n_grants; i++) {
            world->awaited += world->grants[i].barrier == search.barrier;
            if (world->grants[i].barrier == search.barrier)
                world->grants[i].barrier = 0;
        }
    }
    for (uint32_t i = 1; i <= world->n_grants; i++) {
        const struct modelled *grant = &world->grants[i];
        if (grant->was_allowed && !is_allowed(world, grant) && !grant->dismissed &&
            (grant->live || grant->barrier != 0))
            world->fault = "the search has missed a grant that the change has disallowed";
    }
    return true;
}

static void check_invariants(struct world *world)
{
    const struct object *hold;
    for (uint32_t i = 1; i <= world->n_grants; i++) {
        struct modelled *grant = &world->grants[i];
        bool is_held = false;
        for (uint32_t h = 0; (hold = store_object_at(world->store, OBJECT_HOLD, h)) != NULL; h++)
            is_held = is_held || is_listed(world, hold->name, grant);
        if (grant->live && !is_allowed(world, grant) && !is_held && !grant->dismissed)
            world->fault = "a live grant has no basis, and is not held";
    }
    bool any_lost = false;
    for (uint32_t i = 1; i <= world->n_grants; i++)
        any_lost = any_lost || (world->grants[i].live && !is_allowed(world, &world->grants[i]));
    if (!any_lost && store_object_at(world->store, OBJECT_HOLD, 0) != NULL)
        world->fault = "a hold is open although all is put right";
}

static void decide_hold(struct world *world)
{
    char name[LIMIT_HOLD_NAME + 1];
    const struct object *hold = store_object_at(world->store, OBJECT_HOLD, 0);
    if (hold == NULL)
        return;
    bool dismisses = fixture_pick(&world->random, 3) == 0;
    (void)snprintf(name, sizeof name, "%.*s", (int)hold->name.len, hold->name.data);
    for (uint32_t i = 1; dismisses && i <= world->n_grants; i++)
        world->grants[i].dismissed |= is_listed(world, hold->name, &world->grants[i]);
    expect(apply_to_both(world, movers_named(dismisses ? COMMAND_DISMISS_HOLD : COMMAND_CONFIRM_HOLD, name)));
}

static void random_request(struct world *world, uint32_t person)
{
    struct modelled *grant = &world->grants[++world->n_grants];
    *grant = (struct modelled){person, person, (enum rule)fixture_pick(&world->random, RULES)};
    if (grant->rule == TEAM || (grant->rule == DB && fixture_pick(&world->random, 4) == 0))
        grant->subject = fixture_pick(&world->random, PEOPLE);
    struct command command = movers_request(world->n_grants, person, resources[grant->rule]);
    command.request.terms.subject = slice_str(movers_person(grant->subject));
    grant->live = apply_to_both(world, command);
    expect(grant->rule == LOG || grant->live == is_allowed(world, grant), "the model is wrong about a request");
}

/* Adds or removes an eligibility. Its name is the member's name without the kind prefix. */
static void toggle_eligibility(struct world *world, bool *is_there, const char *member)
{
    const char *name = strchr(member, ':') + 1;
    *is_there = !*is_there;
    expect(apply_change(world, *is_there ? movers_eligibility(name, member, "web/*", LATER)
                                         : movers_named(COMMAND_REMOVE_ELIGIBILITY, name)));
}

static void random_change(struct world *world)
{
    uint32_t person = fixture_pick(&world->random, PEOPLE), dice = fixture_pick(&world->random, 100);
    for (uint32_t i = 1; i <= world->n_grants; i++)
        world->grants[i].was_allowed = world->grants[i].live && is_allowed(world, &world->grants[i]);
    if (dice < 55) {
        random_request(world, person);
    } else if (dice < 75) {
        world->groups[person] = fixture_pick(&world->random, 8);
        expect(apply_to_both(world, movers_groups(COMMAND_RENEW_LOGIN, person, world->groups[person])));
    } else if (dice < 83) {
        toggle_eligibility(world, &world->eligible[person], movers_person(person));
    } else if (dice < 85) {
        toggle_eligibility(world, &world->eng_is_eligible, "group:eng");
    } else if (dice < 88) {
        world->all_request = dice > 85;
        (void)apply_change(world, give_roles("user:p*", world->all_request ? ROLE_REQUESTER : 0));
    } else if (dice < 90) {
        world->eng_requests = !world->eng_requests;
        expect(apply_change(world, give_roles("group:eng", world->eng_requests ? ROLE_REQUESTER : 0)));
    } else if (dice < 93) {
        world->mistyped = dice == 90;
        expect(apply_change(world, movers_policy(world->mistyped ? "dv/*" : "db/*", "group:dba", false)));
    } else {
        decide_hold(world);
    }
}

static void restore_twin(struct world *world)
{
    struct lapse_error error;
    struct buf bytes = fixture_snapshot(world->store, 1 << 20);
    store_free(world->store);
    world->store = fixture_restore(buf_slice(&bytes), 1 << 20, NULL, &error);
    expect_not_null(world->store, "%s", error.message);
    buf_free(&bytes);
}

static struct world run_seed(uint64_t seed, bool forgets)
{
    uint32_t most = 1 + (uint32_t)seed % 4;
    struct world world = {.store = movers_store(most, PEOPLE, DBA),
                          .twin = movers_store(most, PEOPLE, DBA),
                          .random = {seed},
                          .forgets = forgets,
                          .all_request = true};
    for (uint32_t person = 0; person < PEOPLE; person++)
        world.groups[person] = DBA;
    expect(apply_to_both(&world, give_roles("user:ep", ROLE_ENFORCER)));
    expect(apply_to_both(&world, fixture_register("edge", 1, "*")));
    for (uint32_t step = 0; step < STEPS && world.fault == NULL; step++) {
        random_change(&world);
        world.store->movers.has_work &= !forgets;
        /* Process the pending work in small batches, with other changes between them. */
        while (store_next_due_ms(world.store) <= T0 && fixture_pick(&world.random, 5) > 0) {
            if (fixture_pick(&world.random, 16) == 0)
                restore_twin(&world);
            (void)apply_to_both(&world, fixture_advance(1 + fixture_pick(&world.random, 4)));
        }
        if (store_next_due_ms(world.store) > T0)
            check_invariants(&world);
    }
    store_free(world.store);
    store_free(world.twin);
    return world;
}

Test(movers_random, every_live_grant_has_a_basis_unless_it_is_held_or_exempt)
{
    uint32_t revoked = 0, holds = 0, awaited = 0, seeds = getenv("LAPSE_LONG") != NULL ? 400 : 16;
    for (uint32_t seed = 1; seed <= seeds; seed++) {
        const struct world world = run_seed(seed, false);
        expect(world.fault == NULL, "seed %u: %s", seed, world.fault);
        revoked += world.revoked;
        holds += world.holds;
        awaited += world.awaited;
    }
    expect(revoked > 10 * seeds && holds > seeds && awaited > seeds, "the runs are worth something: %u, %u, %u",
           revoked, holds, awaited);
}

Test(movers_random, the_oracle_detects_a_store_that_skips_pending_checks)
{
    const struct world world = run_seed(1, true);
    expect(world.fault != NULL && strstr(world.fault, "no basis") != NULL);
}
