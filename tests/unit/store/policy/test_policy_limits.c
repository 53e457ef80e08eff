/* Tests what a policy's limits count, and which grants are revoked when the policy changes. */

#include "tests/unit/store/store_policy_fixture.h"
#include "tests/unit/unit.h"

/* --- limits ------------------------------------------------------------------------------------------------------- */

static struct store *limited_store(struct policy_limits limits, bool automatic)
{
    struct store *store = fixture_store(NULL);
    struct policy_rule rule;
    struct policy policy = fixture_open_policy(&rule);
    rule.limits = limits;
    rule.automatic = automatic;
    fixture_must(store, fixture_applying(&policy), T0);
    return store;
}

static struct store_outcome request_for(struct store *store, uint64_t number, const char *subject, const char *resource,
                                        int64_t time_ms)
{
    struct command command = fixture_request(number);
    command.request.terms.subject = S(subject);
    command.request.terms.resource = S(resource);
    return fixture_apply(store, command, time_ms);
}

static void expect_past_limit(struct store_outcome outcome, const char *says)
{
    expect_eq(outcome.error.code, LAPSE_RESOURCE_EXHAUSTED, "%s", outcome.error.message);
    expect_not_null(strstr(outcome.error.message, says), "%s", outcome.error.message);
}

static void expect_taken(struct store_outcome outcome)
{
    expect_eq(outcome.error.code, LAPSE_OK, "%s", outcome.error.message);
}

Test(store_policy_limits, concurrency_counts_live_grants_and_open_requests_of_one_subject)
{
    struct store *store = limited_store((struct policy_limits){.concurrent = 2}, false);
    expect_taken(request_for(store, 1, "user:dev1", "a", T0));
    expect_taken(request_for(store, 2, "user:dev1", "b", T0));
    expect_past_limit(request_for(store, 3, "user:dev1", "c", T0), "at most 2 grants and open requests");
    expect_taken(request_for(store, 4, "user:dev2", "c", T0));
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
    expect_past_limit(request_for(store, 3, "user:dev1", "c", T0), "at most 2");
    fixture_must(store, fixture_about(COMMAND_DENY, 2, "user:app1"), T0);
    expect_taken(request_for(store, 3, "user:dev1", "c", T0));
    expect_past_limit(request_for(store, 5, "user:dev1", "c", T0 + 59999), "at most 2");
    /* The grant is past its deadline, whether or not ADVANCE has run. */
    expect_taken(request_for(store, 5, "user:dev1", "c", T0 + 60000));
    store_free(store);
}

Test(store_policy_limits, a_subject_is_counted_under_its_other_name)
{
    struct store *store = limited_store((struct policy_limits){.concurrent = 1}, false);
    expect_taken(request_for(store, 1, "user:dev1", "a", T0));
    expect_past_limit(request_for(store, 2, "user:dev1", "a", T0), "at most 1");
    expect_taken(request_for(store, 3, "user:dev2", "a", T0));
    /* From "user:" to the SPIFFE ID of the requester's domain. */
    struct command roles = {.type = COMMAND_SET_ROLES, .principal = S("user:ops"), .set_roles.roles = ROLE_REQUESTER};
    roles.set_roles.member = S("user:req1");
    fixture_must(store, roles, T0);
    struct command command = fixture_request(4);
    command.principal = S("user:req1");
    command.request.terms.subject = S("user:dev2");
    expect_past_limit(fixture_apply(store, command, T0), "at most 1");
    command.request.terms.subject = S("user:dev3");
    expect_taken(fixture_apply(store, command, T0));
    store_free(store);
}

Test(store_policy_limits, requests_are_counted_in_a_window_regardless_of_their_outcome)
{
    struct store *store = limited_store((struct policy_limits){.requests = 2, .window_ms = MINUTES(10)}, false);
    expect_taken(request_for(store, 1, "user:dev1", "a", T0));
    fixture_must(store, fixture_about(COMMAND_CANCEL, 1, "user:req1"), T0);
    expect_taken(request_for(store, 2, "user:dev1", "a", T0 + MINUTES(5)));
    expect_past_limit(request_for(store, 3, "user:dev1", "a", T0 + MINUTES(10) - 1), "at most 2 requests in 10m");
    expect_taken(request_for(store, 3, "user:dev1", "a", T0 + MINUTES(10)));
    store_free(store);
}

Test(store_policy_limits, different_resources_are_counted_in_a_window)
{
    struct store *store = limited_store((struct policy_limits){.resources = 2, .window_ms = MINUTES(10)}, false);
    expect_taken(request_for(store, 1, "user:dev1", "a", T0));
    expect_taken(request_for(store, 2, "user:dev1", "b", T0 + 1));
    expect_taken(request_for(store, 3, "user:dev1", "a", T0 + 2));
    expect_past_limit(request_for(store, 4, "user:dev1", "c", T0 + 3), "at most 2 different resources");
    expect_taken(request_for(store, 4, "user:dev1", "b", T0 + 4));
    /* "b" is still in the window, and "a" was last requested at T0 + 2. */
    expect_past_limit(request_for(store, 5, "user:dev1", "c", T0 + MINUTES(10) + 1), "at most 2 different");
    expect_taken(request_for(store, 5, "user:dev1", "c", T0 + MINUTES(10) + 2));
    store_free(store);
}

Test(store_policy_limits, after_the_end_of_a_grant_its_resource_cools_down)
{
    struct store *store = limited_store((struct policy_limits){.cool_down_ms = MINUTES(2)}, false);
    expect_taken(request_for(store, 1, "user:dev1", "db/prod/orders", T0));
    fixture_must(store, fixture_about(COMMAND_CANCEL, 1, "user:req1"), T0);
    expect_past_limit(request_for(store, 2, "user:dev1", "db/prod/orders", T0), "cool-down of 2m after its end");
    expect_past_limit(request_for(store, 2, "user:dev1", "db/prod/*", T0 + MINUTES(2) - 1), "cool-down of 2m");
    expect_taken(request_for(store, 2, "user:dev1", "db/test/*", T0));
    expect_taken(request_for(store, 3, "user:dev2", "db/prod/orders", T0));
    expect_taken(request_for(store, 4, "user:dev1", "db/prod/orders", T0 + MINUTES(2)));
    store_free(store);
}

Test(store_policy_limits, the_latest_end_counts_in_whatever_order_grants_ended)
{
    struct store *store = limited_store((struct policy_limits){.cool_down_ms = MINUTES(2)}, false);
    expect_taken(request_for(store, 1, "user:dev1", "a", T0));
    expect_taken(request_for(store, 2, "user:dev1", "a", T0));
    fixture_must(store, fixture_about(COMMAND_CANCEL, 2, "user:req1"), T0);
    fixture_must(store, fixture_about(COMMAND_CANCEL, 1, "user:req1"), T0 + MINUTES(1));
    expect_past_limit(request_for(store, 3, "user:dev1", "a", T0 + MINUTES(3) - 1), "cool-down of 2m");
    expect_taken(request_for(store, 3, "user:dev1", "a", T0 + MINUTES(3)));
    expect_taken(request_for(store, 4, "user:dev1", "a", T0 + MINUTES(3)));
    fixture_must(store, fixture_about(COMMAND_CANCEL, 3, "user:req1"), T0 + MINUTES(3));
    fixture_must(store, fixture_about(COMMAND_CANCEL, 4, "user:req1"), T0 + MINUTES(4));
    expect_past_limit(request_for(store, 5, "user:dev1", "a", T0 + MINUTES(6) - 1), "cool-down of 2m");
    expect_taken(request_for(store, 5, "user:dev1", "a", T0 + MINUTES(6)));
    store_free(store);
}

Test(store_policy_limits, a_limit_counts_only_grants_of_its_own_policy)
{
    struct store *store = limited_store((struct policy_limits){.concurrent = 2}, false);
    struct policy_rule rule;
    struct policy policy = fixture_open_policy(&rule);
    policy.name = S("other");
    policy.priority = 1;
    fixture_must(store, fixture_applying(&policy), T0);
    struct command command = fixture_request(1);
    command.request.terms.policy = S("other");
    fixture_must(store, command, T0);
    expect_taken(request_for(store, 2, "user:dev1", "a", T0));
    expect_taken(request_for(store, 3, "user:dev1", "a", T0));
    expect_past_limit(request_for(store, 4, "user:dev1", "a", T0), "policy p, rule r: a subject may have at most 2");
    command = fixture_request(4);
    command.request.terms.policy = S("other");
    fixture_must(store, command, T0);
    store_free(store);
}

Test(store_policy_limits, an_automatic_rule_falls_back_to_manual_approval_past_its_limit)
{
    struct store *store =
        limited_store((struct policy_limits){.requests = 1, .window_ms = MINUTES(10), .hold = true}, true);
    expect_taken(request_for(store, 1, "user:dev1", "a", T0));
    struct grant grant = fixture_get(store, 1);
    expect(grant.automatic && !grant.needs_manual_approval);
    expect_eq(grant.state, GRANT_ACTIVE, "%s", grant_state_name(grant.state));
    expect_taken(request_for(store, 2, "user:dev1", "a", T0));
    grant = fixture_get(store, 2);
    expect(!grant.automatic && grant.needs_manual_approval);
    expect_eq(grant.state, GRANT_PENDING, "%s", grant_state_name(grant.state));
    fixture_must(store, fixture_about(COMMAND_APPROVE, 2, "user:app1"), T0);
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE);
    store_free(store);
}

Test(store_policy_limits, a_subject_with_too_many_grants_in_memory_is_past_every_limit)
{
    struct store *store = fixture_store(NULL);
    struct policy_rule rule;
    struct policy policy = fixture_open_policy(&rule);
    rule.automatic = true; /* one requester cannot have so many pending requests */
    fixture_must(store, fixture_applying(&policy), T0);
    for (uint32_t i = 1; i <= LIMIT_POLICY_GRANT_SCAN + 1;
         i++) /* If the policy had a limit here, each request would scan all earlier requests. */
        expect_taken(request_for(store, i, "user:dev1", "a", T0));
    rule.limits.concurrent = UINT32_MAX;
    fixture_must(store, fixture_applying(&policy), T0);
    expect_past_limit(request_for(store, LIMIT_POLICY_GRANT_SCAN + 2, "user:dev1", "a", T0), "at most");
    expect_taken(request_for(store, LIMIT_POLICY_GRANT_SCAN + 2, "user:dev2", "a", T0));
    store_free(store);
}

/* --- revoking grants that are no longer allowed ------------------------------------------------------------------- */

Test(store_policy_limits, a_version_may_revoke_grants_that_it_no_longer_allows)
{
    struct store *store = fixture_store(NULL);
    struct policy_rule rule;
    struct policy policy = fixture_open_policy(&rule);
    struct event_log emitted = {0};
    fixture_must(store, fixture_request(1), T0); /* Requested before any policy exists. */
    fixture_must(store, fixture_applying(&policy), T0);
    expect_taken(request_for(store, 2, "user:dev1", "db/prod/x", T0));
    expect_taken(request_for(store, 3, "user:dev1", "db/test/x", T0));
    expect_taken(request_for(store, 4, "user:dev2", "db/prod/y", T0));
    fixture_must(store, fixture_about(COMMAND_APPROVE, 2, "user:app1"), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 3, "user:app1"), T0);
    rule.resources = (struct policy_patterns)LIST(S("db/test/*"));
    policy.revoke_disallowed = true;
    struct store_outcome outcome = fixture_apply_logged(store, fixture_applying(&policy), T0 + 1, &emitted);
    expect_eq(outcome.error.code, LAPSE_OK, "%s", outcome.error.message);
    static const enum store_event_type told[] = {STORE_EVENT_POLICY_APPLIED, STORE_EVENT_BULK_REVOCATION_STARTED,
                                                 STORE_EVENT_REVOKED, STORE_EVENT_CANCELLED,
                                                 STORE_EVENT_BULK_REVOCATION_COMPLETED};
    for (uint32_t i = 0; i < 5; i++)
        expect_eq(emitted.types[i], told[i], "%u: %s", i, store_event_name(emitted.types[i]));
    expect_eq(fixture_state(store, 1), GRANT_PENDING);
    expect_eq(fixture_state(store, 2), GRANT_REVOKED);
    expect_eq(fixture_state(store, 3), GRANT_ACTIVE);
    expect_eq(fixture_state(store, 4), GRANT_CANCELLED);
    struct grant ended = fixture_get(store, 2);
    expect(slice_equal(ended.ended_by, S("user:ops")));
    expect(slice_equal(ended.reason, S("a newer version of its policy does not allow it")));
    buf_free(&emitted.policy);
    store_free(store);
}

Test(store_policy_limits, a_reapplied_policy_revokes_grants_of_its_removed_version)
{
    struct store *store = fixture_store(NULL);
    struct policy_rule rule;
    struct policy policy = fixture_open_policy(&rule);
    fixture_must(store, fixture_applying(&policy), T0);
    expect_taken(request_for(store, 1, "user:dev1", "db/prod/x", T0));
    fixture_must(store, fixture_removing("p"), T0);
    expect_eq(fixture_state(store, 1), GRANT_PENDING);
    rule.max_duration_ms = 1;
    policy.revoke_disallowed = true;
    fixture_must(store, fixture_applying(&policy), T0);
    expect_eq(fixture_state(store, 1), GRANT_CANCELLED);
    store_free(store);
}

/* Enough grants that they are revoked in several batches. The grants with odd numbers are for db/prod. */
#define MANY 6000u

static struct store *store_in_the_middle(struct policy *policy, struct policy_rule *rule)
{
    static struct slice allowed = {(const uint8_t *)"db/test/*", 9};
    struct store *store = fixture_store(NULL);
    *policy = fixture_open_policy(rule);
    fixture_must(store, fixture_applying(policy), T0);
    for (uint32_t i = 1; i <= MANY; i++)
        expect_taken(request_for(store, i, "user:dev1", i % 2 == 0 ? "db/test/x" : "db/prod/x", T0));
    rule->resources = (struct policy_patterns){&allowed, 1};
    policy->revoke_disallowed = true;
    fixture_must(store, fixture_applying(policy), T0 + 1);
    return store;
}

static uint32_t advance_to_the_end(struct store *store)
{
    uint32_t slices = 0;
    for (; store_next_due_ms(store) <= T0 + 2; slices++)
        fixture_must(store, fixture_advance(LIMIT_ADVANCE_BATCH), T0 + 2);
    return slices;
}

Test(store_policy_limits, many_grants_end_in_slices)
{
    struct policy_rule rule;
    struct policy policy;
    struct store *store = store_in_the_middle(&policy, &rule);
    fixture_must(store, fixture_about(COMMAND_APPROVE, MANY, "user:app1"), T0 + 1);
    expect_gt(advance_to_the_end(store), 0);
    for (uint32_t i = 1; i < MANY; i++)
        expect_eq(fixture_state(store, i), i % 2 == 0 ? GRANT_PENDING : GRANT_CANCELLED, "%u", i);
    expect_eq(fixture_state(store, MANY), GRANT_ACTIVE);
    rule.name = S("another");
    fixture_must(store, fixture_applying(&policy), T0 + 3);
    store_free(store);
}

Test(store_policy_limits, a_restored_store_ends_the_same_grants)
{
    struct policy_rule rule;
    struct policy policy;
    struct store *store = store_in_the_middle(&policy, &rule);
    for (int slices = 0; slices < 3; slices++) {
        struct buf snapshot = fixture_snapshot(store, 4096);
        struct lapse_error error = {0};
        struct store *restored = fixture_restore(buf_slice(&snapshot), 1000, NULL, &error);
        expect_not_null(restored, "%s", error.message);
        expect(fixture_same_digest(store, restored));
        fixture_must(store, fixture_advance(LIMIT_ADVANCE_BATCH), T0 + 2);
        fixture_must(restored, fixture_advance(LIMIT_ADVANCE_BATCH), T0 + 2);
        expect(fixture_same_digest(store, restored));
        (void)advance_to_the_end(restored);
        expect_eq(fixture_state(restored, 1), GRANT_CANCELLED);
        expect_eq(fixture_state(restored, MANY - 1), GRANT_CANCELLED);
        expect_eq(fixture_state(restored, MANY - 2), GRANT_PENDING);
        store_free(restored);
        buf_free(&snapshot);
    }
    (void)advance_to_the_end(store);
    store_free(store);
}
