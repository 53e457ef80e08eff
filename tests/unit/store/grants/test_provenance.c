/* Revoking by the origin of grants: each filter selects its grants, and leaves access that another live grant still
 * allows. */
#include <stdio.h>

#include "base/check.h"
#include "tests/unit/store/governed_fixture.h"
#include "tests/unit/unit.h"

static struct command revoke_by(struct store_filter filter)
{
    return (struct command){.type = COMMAND_BULK_REVOKE,
                            .principal = slice_str("user:ops"),
                            .bulk_revoke = {.reason = slice_str("key leaked"), .filter = filter}};
}

static bool is_allowed(const struct store *store, const char *spiffe_id)
{
    struct grant grant;
    bool found;
    const struct grant_query query = {.subject = slice_str("user:dev1"),
                                      .resource = slice_str("db/prod/orders"),
                                      .action = slice_str("read"),
                                      .spiffe_id = slice_str(spiffe_id)};
    return store_check(store, &query, store_time_ms(store), &grant, &found) == GRANT_ALLOWS;
}

#define IDENTITY "spiffe://example.org/ci/deploy"

/* Returns a store with three grants. Grant 1 matches every field of a filter. Grant 2 allows the same access but has
 * other field values. Grant 3 is the parent of grant 1. */
static struct store *two_that_overlap(void)
{
    struct store *store = fixture_store(NULL);
    struct command parent = fixture_request(3), marked = fixture_request(1), other = fixture_request(2);
    parent.request.terms.resource = slice_str("db/*");
    parent.request.terms.labels[0] = (struct grant_label){slice_str("team"), slice_str("blues")};
    parent.request.terms.n_labels = 1;
    fixture_must(store, parent, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 3, "user:app1"), T0);
    marked.principal = slice_str("user:req2");
    marked.request.terms.parent = fixture_id(3);
    marked.request.terms.ticket = slice_str("INC-1");
    marked.request.terms.binding.spiffe_id = slice_str(IDENTITY);
    marked.request.terms.labels[0] = (struct grant_label){slice_str("team"), slice_str("blue")};
    marked.request.terms.n_labels = 1;
    fixture_must(store, marked, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app2"), T0);
    other.request.terms.ticket = slice_str("INC-10");
    other.request.terms.resource = slice_str("db/prod/*");
    other.request.terms.labels[0] = (struct grant_label){slice_str("team"), slice_str("blu")};
    other.request.terms.n_labels = 1;
    fixture_must(store, other, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 2, "user:app1"), T0);
    return store;
}

Test(provenance, access_through_another_live_grant_survives_any_revocation)
{
    const struct {
        const char *what;
        struct store_filter filter;
    } ways[] = {
        {"requester", {.requester = slice_str("user:req2")}},
        {"person", {.person = slice_str("user:req2")}},
        {"approver", {.approver = slice_str("user:app2")}},
        {"ticket", {.ticket = slice_str("INC-1")}},
        {"binding", {.binding = slice_str(IDENTITY)}},
        {"label", {.label = slice_str("team=blue")}},
        {"parent", {.parent = fixture_id(3)}},
        {"resource", {.resource = slice_str("db/prod/orders")}},
        {"several",
         {.label = slice_str("team=blue"), .binding = slice_str(IDENTITY), .subject = slice_str("user:dev1")}},
    };
    for (size_t i = 0; i < ARRAY_LEN(ways); i++) {
        struct store *store = two_that_overlap();
        fixture_must(store, revoke_by(ways[i].filter), T0);
        expect_eq(fixture_state(store, 1), GRANT_REVOKED, "%s", ways[i].what);
        expect_eq(fixture_state(store, 2), GRANT_ACTIVE, "%s", ways[i].what);
        expect_eq(fixture_state(store, 3), GRANT_ACTIVE, "%s", ways[i].what);
        expect(is_allowed(store, IDENTITY), "%s", ways[i].what);
        store_free(store);
    }
}

Test(provenance, when_both_are_revoked_nothing_is_allowed)
{
    struct store *store = two_that_overlap();
    fixture_must(store, revoke_by((struct store_filter){.person = slice_str("user:dev1")}), T0);
    expect(!is_allowed(store, IDENTITY));
    store_free(store);
}

Test(provenance, a_user_matches_as_subject_and_as_requester_under_all_names)
{
    struct store *store = fixture_store(NULL);
    struct command requests[] = {fixture_request(1), fixture_request(2), fixture_request(3), fixture_request(4)};
    requests[0].principal = slice_str("user:req1");
    requests[1].request.terms.subject = slice_str("user:req1");
    requests[1].principal = slice_str("user:req2");
    requests[2].request.terms.subject = slice_str("user:req1");
    requests[2].principal = slice_str("user:req2");
    requests[3].request.terms.subject = slice_str("user:req11");
    requests[3].principal = slice_str("user:req2");
    for (size_t i = 0; i < ARRAY_LEN(requests); i++)
        fixture_must(store, requests[i], T0);
    fixture_must(store, revoke_by((struct store_filter){.person = slice_str("user:req1")}), T0);
    expect_eq(fixture_state(store, 1), GRANT_CANCELLED);
    expect_eq(fixture_state(store, 2), GRANT_CANCELLED);
    expect_eq(fixture_state(store, 3), GRANT_CANCELLED);
    expect_eq(fixture_state(store, 4), GRANT_PENDING);
    store_free(store);
}

Test(provenance, a_version_of_a_policy_is_revoked_and_the_next_one_stays)
{
    struct policy_rule rule = governed_rule("all", "db/*");
    rule.automatic = true;
    struct store *store = governed_store(&rule, 1);
    struct grant grant;
    fixture_must(store, fixture_request(1), T0);
    rule.max_duration_ms = 120000;
    fixture_must(store, governed_policy(&rule, 1), T0);
    fixture_must(store, fixture_request(2), T0);
    expect(store_get(store, fixture_id(1), &grant));
    struct store_filter filter = {.policy = slice_str("test"), .policy_version = grant.policy_version};
    expect(store_filter_matches(&filter, &grant));
    expect(store_get(store, fixture_id(2), &grant));
    expect(!store_filter_matches(&filter, &grant));
    fixture_must(store, revoke_by(filter), T0);
    expect_eq(fixture_state(store, 1), GRANT_REVOKED);
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE);
    expect(is_allowed(store, ""));
    store_free(store);
}

Test(provenance, an_empty_or_invalid_filter_is_rejected)
{
    const struct {
        struct store_filter filter;
        const char *word;
    } bad[] = {
        {{.policy_version = 7}, "would match every grant"},
        {{.subject = slice_str("user:dev1"), .policy_version = 7}, "without a policy"},
        {{.label = slice_str("team")}, "key=value"},
        {{.label = slice_str("=blue")}, "key=value"},
        {{.binding = slice_str("not one")}, "binding"},
        {{.person = slice_str("user:*")}, "person"},
    };
    struct store *store = fixture_store(NULL);
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct store_outcome outcome = fixture_apply(store, revoke_by(bad[i].filter), T0);
        expect_eq(outcome.error.code, LAPSE_INVALID_ARGUMENT, "%s", bad[i].word);
        expect_not_null(strstr(outcome.error.message, bad[i].word), "%s", outcome.error.message);
    }
    store_free(store);
}

/* A policy that revokes the grants that it no longer allows */

#define MANY 7500u /* More grants than one command examines. */
#define FEW 999u   /* Few enough grants that one command examines all. */

/* Returns a store with `n` grants of up to a minute. The test later limits the rule to 30 s, which only every third
 * grant satisfies. */
static struct store *before_the_change(uint32_t n)
{
    struct policy_rule rule = governed_rule("all", "db/*");
    rule.automatic = true;
    struct store *store = governed_store(&rule, 1);
    for (uint32_t i = 1; i <= n; i++) {
        struct command command = fixture_request(i);
        command.request.terms.duration_ms = i % 3 == 0 ? 30000 : 60000;
        fixture_must(store, command, T0);
    }
    return store;
}

static struct command stricter_policy(void)
{
    static struct buf bytes;
    struct policy_rule rule = governed_rule("all", "db/*");
    rule.automatic = true;
    rule.max_duration_ms = 30000;
    struct policy policy = {.name = slice_str("test"), .rules = &rule, .n_rules = 1, .revoke_disallowed = true};
    buf_free(&bytes);
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(policy_encode(&policy, &bytes)));
    return (struct command){
        .type = COMMAND_APPLY_POLICY, .principal = slice_str("user:ops"), .apply_policy.policy = buf_slice(&bytes)};
}

static uint32_t grant_states(const struct store *store, enum grant_state state)
{
    uint32_t n = 0;
    for (uint32_t i = 1; i <= MANY; i++)
        n += fixture_state(store, i) == state;
    return n;
}

/* Advances until nothing is due, and checks that the right grants were revoked. Returns the number of commands. */
static uint32_t finish_the_change(struct store *store, uint32_t n)
{
    struct store *twin = NULL;
    uint32_t slices = 0;
    for (; store_next_due_ms(store) <= T0; slices++) {
        struct buf bytes = fixture_snapshot(store, 5000);
        struct lapse_error error = {0};
        twin = fixture_restore(buf_slice(&bytes), 5000, NULL, &error);
        expect_not_null(twin, "%s", error.message);
        fixture_must(store, fixture_advance(LIMIT_ADVANCE_BATCH), T0);
        fixture_must(twin, fixture_advance(LIMIT_ADVANCE_BATCH), T0);
        expect(fixture_same_digest(store, twin), "a restored store behaves identically");
        store_free(twin);
        buf_free(&bytes);
    }
    expect_eq(grant_states(store, GRANT_ACTIVE), n / 3);
    expect_eq(grant_states(store, GRANT_REVOKED), n - n / 3);
    return slices;
}

Test(provenance, a_policy_that_revokes_very_many_grants_does_so_in_slices)
{
    struct store *store = before_the_change(MANY);
    fixture_must(store, stricter_policy(), T0);
    expect_gt(grant_states(store, GRANT_ACTIVE), MANY / 3, "not in one command");
    expect_geq(finish_the_change(store, MANY), 3);
    store_free(store);
}

Test(provenance, a_policy_that_revokes_few_grants_does_so_in_its_own_command)
{
    struct store *store = before_the_change(FEW);
    struct policy_rule rule = governed_rule("all", "db/*");
    fixture_must(store, stricter_policy(), T0);
    expect_eq(grant_states(store, GRANT_ACTIVE), FEW / 3);
    struct store_outcome outcome = fixture_apply(store, fixture_about(COMMAND_USE, FEW - 1, "user:ep"), T0);
    expect_eq(outcome.error.code, LAPSE_FAILED_PRECONDITION);
    (void)finish_the_change(store, FEW);
    fixture_must(store, governed_policy(&rule, 1), T0);
    store_free(store);
}
