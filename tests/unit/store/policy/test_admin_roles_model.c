/* Tests admin roles with random commands, few users and years of simulated time. After each command:
 * - Some principal is an operator by its own name, and remains one even if no command follows for years.
 * - A principal has a role only through an unexpired binding or an active grant for exactly that role.
 * - No temporary operator has assigned a standing admin role, or removed one from an operator.
 *
 * The model consists of these three invariants only. A failure prints the seed and the step. */
#include <stdlib.h>

#include "proto/policy/policy.h"
#include "tests/unit/store/admin_roles_fixture.h"
#include "tests/unit/store/last_operator.h"
#include "tests/unit/unit.h"

static const char *const people[] = {"user:ops", "user:op2", "user:op3", "user:req1", "user:req2"};
static const char *const members[] = {"user:ops",  "user:op2", "user:op3", "user:req1",
                                      "user:req2", "user:op*", "group:ops"};
static const char *const locks[] = {"subject:user:ops", "subject:user:op2", "subject:user:op3", "subject:user:req1",
                                    "subject:user:req2"};
static const int64_t spans_ms[] = {1000, HOUR_MS, DAY_MS, 29 * DAY_MS, 30 * DAY_MS, 90 * DAY_MS, 366 * DAY_MS};

struct world {
    struct fixture_random random;
    struct store *store;
    int64_t now_ms;
    uint64_t n_grants;
    uint32_t by_temporary, last_refused, kept; /* Coverage counters. */
};

#define ONE_OF(world, items) (items)[fixture_pick(&(world)->random, ARRAY_LEN(items))]

static uint32_t standing_of(const struct world *world, const char *person)
{
    return store_standing_roles(world->store, slice_str(person), (struct slice){0}, world->now_ms) & ADMIN_ROLE_MASK;
}

static struct command some_command(struct world *world)
{
    const char *person = ONE_OF(world, people), *member = ONE_OF(world, members);
    const uint32_t roles = fixture_pick(&world->random, 2 * ROLE_AUDITOR);
    const int64_t span_ms = -ONE_OF(world, spans_ms);
    const struct account alias = {
        .issuer = slice_str(CERTIFICATE_ISSUER), .id = slice_str(person), .person = slice_str(ONE_OF(world, people))};
    switch (fixture_pick(&world->random, 16)) {
    case 0:
        return give_roles(member, 0);
    case 1:
    case 2:
        return give_roles(member, roles | ROLE_REQUESTER);
    case 3:
    case 4:
        return give_roles_until(member, roles, span_ms);
    case 5:
        return lock_on(LOCK_SUBJECT, person, roles % 2 == 0 ? 0 : span_ms);
    case 6:
        return roles < 4 ? offboard_one(person) : fixture_about(COMMAND_REVOKE, world->n_grants, person);
    case 7:
        return start_campaign_on(roles % 2 == 0 ? "a" : "b", roles < 8 ? NULL : "lapse/roles/operator", span_ms);
    case 8:
        return roles == 0 ? put_account(person, &alias) : give_roles("user:app1", ROLE_APPROVER);
    case 9:
    case 10:
        return request_role(++world->n_grants, person, roles < 10 ? ROLE_OPERATOR : ROLE_APPROVER << roles % 3);
    case 11:
        return fixture_advance(1 + roles % 3);
    default:
        return lift_lock(ONE_OF(world, locks));
    }
}

/* Picks a random caller, usually an operator. */
static const char *some_caller(struct world *world)
{
    const char *caller = ONE_OF(world, people);
    for (int i = 0; i < 6 && (admin_roles_at(world->store, caller, world->now_ms) & ROLE_OPERATOR) == 0; i++)
        caller = ONE_OF(world, people);
    return caller;
}

static uint32_t admin_roles_allowed(const struct world *world, const char *person)
{
    struct role_binding binding;
    struct grant grant;
    char member[LIMIT_PRINCIPAL + 1];
    uint32_t roles = 0;
    for (uint32_t i = 0; store_role_at(world->store, i, &binding); i++) {
        expect(slice_to_cstr(binding.member, member, sizeof member));
        const struct role_expiry term = role_expiry_of(world->store, member);
        expect_eq((binding.roles & ADMIN_ROLE_MASK) != 0, term.owner.len > 0 && term.expires_ms > 0, "%s", member);
        bool may_be_last = (binding.roles & ROLE_OPERATOR) != 0 && !term.short_lived && strchr(member, '*') == NULL;
        if (principal_matches(binding.member, slice_str(person)) && (world->now_ms < term.expires_ms || may_be_last))
            roles |= binding.roles;
    }
    for (uint64_t i = world->n_grants; i > 0 && i + 40 > world->n_grants; i--)
        if (store_get(world->store, fixture_id(i), &grant) && grant.state == GRANT_ACTIVE &&
            world->now_ms < grant.deadline_ms && slice_equal(grant.subject, slice_str(person)))
            roles |= admin_role_of_resource(grant.resource);
    return roles;
}

static bool survives_years_of_nothing(const struct world *world)
{
    struct store *later = restored_from(world->store);
    for (int64_t days = 1; days < 1000; days *= 3)
        catch_up_to(later, world->now_ms + days * DAY_MS);
    bool survives = fixture_has_operator(later);
    store_free(later);
    return survives;
}

static void run_step(struct world *world, unsigned long long seed, uint32_t number)
{
    if (fixture_pick(&world->random, 12) == 0)
        world->now_ms += ONE_OF(world, spans_ms);
    const char *caller = some_caller(world);
    struct command command = some_command(world);
    if (command.type != COMMAND_REQUEST && command.type != COMMAND_ADVANCE)
        command = sent_by(caller, command);
    const bool is_temporary = command.type != COMMAND_ADVANCE && (standing_of(world, caller) & ROLE_OPERATOR) == 0;
    uint32_t before[ARRAY_LEN(people)];
    (void)fixture_apply(world->store, fixture_about(COMMAND_APPROVE, world->n_grants, "user:app1"), world->now_ms);
    for (size_t i = 0; i < ARRAY_LEN(people); i++)
        before[i] = standing_of(world, people[i]);
    const struct store_outcome outcome = fixture_apply(world->store, command, world->now_ms);

    expect(fixture_has_operator(world->store), "seed %llu step %u: command %d", seed, number, command.type);
    expect(number % 50 != 0 || survives_years_of_nothing(world), "seed %llu step %u", seed, number);
    for (size_t i = 0; i < ARRAY_LEN(people); i++) {
        const uint32_t now = standing_of(world, people[i]);
        expect_eq(admin_roles_at(world->store, people[i], world->now_ms) & ~admin_roles_allowed(world, people[i]), 0,
                  "seed %llu step %u: %s", seed, number, people[i]);
        expect(!is_temporary || ((now & ~before[i]) == 0 && (before[i] & ~now & ROLE_OPERATOR) == 0),
               "seed %llu step %u: command %d of %s changes %s", seed, number, command.type, caller, people[i]);
        world->kept += role_expiry_of(world->store, people[i]).kept_until_ms != 0;
    }
    world->by_temporary += strstr(outcome.error.message, "temporary operator") != NULL;
    world->last_refused += strstr(outcome.error.message, "last operator") != NULL;
}

Test(admin_roles_model, the_last_operator_is_never_lost_and_no_admin_role_outlives_its_expiry)
{
    const char *from = getenv("STORE_MODEL_SEED");
    const uint64_t first = from == NULL ? 1 : strtoull(from, NULL, 10);
    struct world world = {0};
    for (uint64_t seed = first; seed < first + 12; seed++) {
        world.random.state = seed;
        world.store = admin_roles_store();
        world.now_ms = T0;
        world.n_grants = 0;
        for (uint32_t i = 0; i < 600; i++)
            run_step(&world, seed, i);
        store_free(world.store);
    }
    expect(world.by_temporary > 10 && world.last_refused > 10 && world.kept > 10, "the runs are worth something");
}
