/* Tests which data a caller may see, given its roles: what a role's scope restricts, and what lifts the restriction. */

#include "node/calls/call_path_internal.h"
#include "tests/sim/system/runtime/wrap.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

static const struct core_context context;
static struct store *store;

WRAP(const struct store *, replica_store, (const struct replica *replica))
{
    return store;
}

WRAP(int64_t, node_clock_time_ms, (const struct node_clock *clock))
{
    return T0;
}

static void setup(void)
{
    store = fixture_store(NULL);
}

static void teardown(void)
{
    store_free(store);
}

TestSuite(visibility, .init = setup, .fini = teardown);

static void set_roles(const char *member, uint32_t roles, const char *scope)
{
    const struct command command = {
        .type = COMMAND_SET_ROLES,
        .principal = slice_str("user:ops"),
        .set_roles = {.member = slice_str(member), .roles = roles, .scope = slice_str(scope)}};
    (void)fixture_must(store, command, T0);
}

static bool may_see(const char *principal, const char *resource)
{
    const struct grant grant = {
        .subject = slice_str("user:dev1"), .requester = slice_str("user:dev1"), .resource = slice_str(resource)};
    struct core_call *call = core_call_new(CORE_GET, principal, 1000);
    call->context = &context;
    core_call_look_up_caller(call);
    bool seen = core_call_may_see(call, &grant);
    expect(seen || !core_call_sees_all(call));
    core_call_free(call);
    return seen;
}

Test(visibility, an_enforcer_without_a_scope_sees_everything)
{
    set_roles("user:edge", ROLE_ENFORCER, "");
    expect(may_see("user:edge", "db/prod/orders"));
    expect(may_see("user:edge", "anything"));
}

Test(visibility, an_enforcer_with_a_scope_sees_what_overlaps_it)
{
    set_roles("user:edge", ROLE_ENFORCER, "db/prod/* web/a");
    expect(may_see("user:edge", "db/prod/orders"));
    expect(may_see("user:edge", "db/*"), "a wider grant reaches into it");
    expect(may_see("user:edge", "web/a"));
    expect_not(may_see("user:edge", "web/b"));
    expect_not(may_see("user:edge", "db/test/orders"));
}

Test(visibility, the_bindings_of_a_principal_add_up)
{
    set_roles("user:edge", ROLE_ENFORCER, "web/a");
    set_roles("user:ed*", ROLE_ENFORCER, "db/test/*");
    set_roles("user:x*", ROLE_ENFORCER, "");
    expect(may_see("user:edge", "web/a"));
    expect(may_see("user:edge", "db/test/orders"));
    expect_not(may_see("user:edge", "db/prod/orders"), "the others' bindings are not its own");
    set_roles("user:e*", ROLE_ENFORCER, "");
    expect(may_see("user:edge", "db/prod/orders"), "one without a scope lifts the limit");
}

Test(visibility, another_role_that_sees_everything_lifts_the_limit_and_a_requesters_does_not)
{
    set_roles("user:edge", ROLE_ENFORCER | ROLE_REQUESTER, "web/a");
    expect_not(may_see("user:edge", "db/prod/orders"));
    set_roles("user:edge", ROLE_ENFORCER | ROLE_AUDITOR, "web/a");
    expect(may_see("user:edge", "db/prod/orders"));
}

Test(visibility, other_principals_see_only_their_own_data)
{
    set_roles("user:dev1", ROLE_REQUESTER, "");
    set_roles("user:dev2", ROLE_REQUESTER, "");
    expect(may_see("user:dev1", "db/prod/orders"));
    expect_not(may_see("user:dev2", "db/prod/orders"));
    expect_not(may_see("user:outsider", "db/prod/orders"));
}

Test(visibility, visibility_agrees_with_the_store_on_what_an_enforcer_guards)
{
    static const char *const resources[] = {"a/b", "a/*", "b/c/d", "b/*", "c", "*"};
    set_roles("user:edge", ROLE_ENFORCER, "a/b b/c/*");
    set_roles("user:*", ROLE_ENFORCER, "c");
    for (size_t i = 0; i < sizeof resources / sizeof resources[0]; i++)
        expect_eq(may_see("user:edge", resources[i]),
                  store_guards(store, slice_str("user:edge"), slice_str(resources[i])), "%s", resources[i]);
}
