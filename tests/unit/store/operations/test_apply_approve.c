/* Tests approvals: steps, quorum, permitted approvers, automatic and manual approval, and delegation. Approvals are
 * part of the store's state, so they must be included in the digest, views, snapshots and indexes. */
#include <stdio.h>

#include "base/check.h"
#include "proto/grant/lock.h"
#include "store/limits.h"
#include "store/operations/limits.h"
#include "store/state/internal.h"
#include "tests/unit/store/governed_fixture.h"
#include "tests/unit/unit.h"

#define ORDERS "db/prod/orders"

static struct store_outcome approve_grant(struct store *store, uint64_t number, const char *who)
{
    struct command command = fixture_about(COMMAND_APPROVE, number, who);
    command.approve.comment = slice_str("looks right");
    return fixture_apply(store, command, store_time_ms(store) + 1);
}

static void expect_refusal(struct store_outcome outcome, enum lapse_code code, const char *says)
{
    expect_eq(outcome.error.code, code, "%s: %s", lapse_code_name(outcome.error.code), outcome.error.message);
    expect_not_null(strstr(outcome.error.message, says), "\"%s\" lacks \"%s\"", outcome.error.message, says);
}

static void expect_accepted(struct store_outcome outcome)
{
    expect_eq(outcome.error.code, LAPSE_OK, "%s", outcome.error.message);
}

static struct grant get_grant(const struct store *store, uint64_t number)
{
    struct grant grant;
    expect(store_get(store, fixture_id(number), &grant));
    return grant;
}

/* Returns a rule that needs two of a1, a2 and a3, then one of b1 and b2. */
static struct policy_rule two_steps(void)
{
    struct policy_rule rule = governed_rule("two-steps", "db/*");
    governed_step(&rule, 2, "user:a1 user:a2 user:a3");
    governed_step(&rule, 1, "user:b*");
    return rule;
}

static struct store *store_of(struct policy_rule rule)
{
    struct store *store = governed_store(&rule, 1);
    fixture_must(store, fixture_request(1), T0);
    return store;
}

Test(store_approvals, a_grant_is_active_once_every_step_has_its_approvers)
{
    struct store *store = store_of(two_steps());
    static const char *const whom[] = {"user:a2", "user:a1", "user:b1"};
    for (int i = 0; i < 3; i++) {
        expect_eq(fixture_state(store, 1), GRANT_PENDING);
        expect_accepted(approve_grant(store, 1, whom[i]));
    }
    struct grant grant = get_grant(store, 1);
    expect_eq(grant.state, GRANT_ACTIVE);
    expect_eq(grant.n_approvals, 3);
    for (uint32_t i = 0; i < 3; i++) {
        expect(slice_equal(grant.approvals[i].approver, slice_str(whom[i])));
        expect(slice_equal(grant.approvals[i].comment, slice_str("looks right")));
        expect_eq(grant.approvals[i].time_ms, T0 + 1 + i);
        expect_eq(grant.approvals[i].revision, grant.requested_revision + 1 + i);
    }
    expect_eq(grant.approved_ms, T0 + 3);
    expect_eq(grant.approved_revision, grant.approvals[2].revision);
    expect_eq(grant.deadline_ms, T0 + 3 + 60000);
    expect(slice_equal(grant.rule, slice_str("two-steps")));
    store_free(store);
}

Test(store_approvals, a_later_step_waits_for_the_earlier_steps)
{
    struct store *store = store_of(two_steps());
    expect_refusal(approve_grant(store, 1, "user:b1"), LAPSE_FAILED_PRECONDITION,
                   "needs 2 more approvals from user:a1 user:a2 user:a3");
    expect_accepted(approve_grant(store, 1, "user:a1"));
    expect_refusal(approve_grant(store, 1, "user:b1"), LAPSE_FAILED_PRECONDITION,
                   "needs 1 more approval from user:a1 user:a2 user:a3");
    expect_accepted(approve_grant(store, 1, "user:a3"));
    expect_refusal(approve_grant(store, 1, "user:a2"), LAPSE_PERMISSION_DENIED, "needs 1 more approval from user:b*");
    expect_accepted(approve_grant(store, 1, "user:b1"));
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    store_free(store);
}

Test(store_approvals, an_approver_counts_once_under_all_names)
{
    struct policy_rule rule = governed_rule("quorum", "db/*");
    governed_step(&rule, 2, "");
    struct store *store = store_of(rule);
    expect_accepted(approve_grant(store, 1, "user:a1"));
    expect_refusal(approve_grant(store, 1, "user:a1"), LAPSE_PERMISSION_DENIED, "has approved it already");
    expect_refusal(approve_grant(store, 1, "user:a1"), LAPSE_PERMISSION_DENIED, "has approved it already");
    expect_eq(get_grant(store, 1).n_approvals, 1);
    expect_accepted(approve_grant(store, 1, "user:a2"));
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    store_free(store);
}

Test(store_approvals, a_refusal_names_the_eligible_approvers)
{
    struct store *store = store_of(two_steps());
    expect_refusal(approve_grant(store, 1, "user:app1"), LAPSE_PERMISSION_DENIED, "user:a1 user:a2 user:a3");
    expect_refusal(approve_grant(store, 1, "host:nobody"), LAPSE_PERMISSION_DENIED, "approver role");
    store_free(store);
}

Test(store_approvals, neither_requester_nor_subject_approves)
{
    struct store *store = store_of(governed_rule("any", "db/*"));
    static const char *const own[] = {"user:req1", "user:dev1"};
    for (size_t i = 0; i < ARRAY_LEN(own); i++)
        expect_refusal(approve_grant(store, 1, own[i]), LAPSE_PERMISSION_DENIED,
                       "approvers cannot decide requests for themselves");
    expect_accepted(approve_grant(store, 1, "user:a1"));
    store_free(store);
}

Test(store_approvals, self_approval_lets_the_requester_but_not_another_subject)
{
    struct policy_rule rule = governed_rule("self", "db/*");
    governed_step(&rule, 2, "");
    rule.self_approval = true;
    struct store *store = store_of(rule);
    expect_refusal(approve_grant(store, 1, "user:dev1"), LAPSE_PERMISSION_DENIED,
                   "approvers cannot decide requests for themselves");
    expect_accepted(approve_grant(store, 1, "user:req1"));
    expect_refusal(approve_grant(store, 1, "user:req1"), LAPSE_PERMISSION_DENIED, "has approved it already");
    expect_accepted(approve_grant(store, 1, "user:a1"));
    /* Under this rule, a requester who is also the subject may approve too. */
    struct command request = fixture_request(2);
    request.request.terms.subject = slice_str("user:req1");
    fixture_must(store, request, store_time_ms(store));
    expect_accepted(approve_grant(store, 2, "user:req1"));
    expect_accepted(approve_grant(store, 2, "user:a1"));
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE);
    store_free(store);
}

Test(store_approvals, an_approver_may_still_deny_a_pending_request)
{
    struct store *store = store_of(two_steps());
    expect_accepted(approve_grant(store, 1, "user:a1"));
    fixture_must(store, fixture_about(COMMAND_DENY, 1, "user:a1"), store_time_ms(store));
    struct grant grant = get_grant(store, 1);
    expect_eq(grant.state, GRANT_DENIED);
    expect_eq(grant.n_approvals, 1);
    expect_eq(grant.approved_revision, 0);
    expect_eq(grant.approvals[0].revision, grant.requested_revision + 1);
    expect_refusal(approve_grant(store, 1, "user:a2"), LAPSE_FAILED_PRECONDITION, "DENIED");
    store_free(store);
}

static void set_lock(struct store *store, const char *who, bool on)
{
    struct buf value;
    char name[LOCK_NAME_SIZE];
    const struct lock wanted = {.kind = LOCK_SUBJECT, .target = slice_str(who), .reason = slice_str("stolen laptop")};
    struct command command = {.type = on ? COMMAND_LOCK : COMMAND_UNLOCK, .principal = slice_str("user:ops")};
    buf_init(&value, 512);
    expect(lapse_is_ok(lock_encode(&wanted, &value)));
    if (on)
        command.lock.lock = buf_slice(&value);
    else
        command.unlock.name = lock_name(LOCK_SUBJECT, wanted.target, name);
    fixture_must(store, command, store_time_ms(store));
    buf_free(&value);
}

Test(store_approvals, an_approval_does_not_count_while_its_approver_is_locked)
{
    struct store *store = store_of(two_steps());
    expect_accepted(approve_grant(store, 1, "user:a1"));
    expect_accepted(approve_grant(store, 1, "user:a2"));
    set_lock(store, "user:a1", true);
    expect_refusal(approve_grant(store, 1, "user:b1"), LAPSE_FAILED_PRECONDITION,
                   "the earlier approver user:a1 is locked");
    set_lock(store, "user:a1", false);
    expect_accepted(approve_grant(store, 1, "user:b1"));
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    store_free(store);
}

Test(store_approvals, a_request_of_a_locked_requester_cannot_be_approved)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0);
    set_lock(store, "user:req1", true);
    expect_refusal(approve_grant(store, 1, "user:app1"), LAPSE_FAILED_PRECONDITION,
                   "user:req1 is locked (stolen laptop)");
    set_lock(store, "user:req1", false);
    expect_accepted(approve_grant(store, 1, "user:app1"));
    store_free(store);
}

Test(store_approvals, an_undecided_request_times_out_with_its_approvals)
{
    struct policy_rule rule = two_steps();
    rule.decide_within_ms = 5000;
    struct store *store = store_of(rule);
    expect_accepted(approve_grant(store, 1, "user:a1"));
    fixture_must(store, fixture_advance(10), T0 + 4999);
    expect_eq(fixture_state(store, 1), GRANT_PENDING);
    fixture_must(store, fixture_advance(10), T0 + 5000);
    expect_eq(fixture_state(store, 1), GRANT_TIMED_OUT);
    expect_eq(get_grant(store, 1).n_approvals, 1);
    expect_refusal(approve_grant(store, 1, "user:a2"), LAPSE_FAILED_PRECONDITION, "TIMED_OUT");
    store_free(store);
}

/* --- automatic ---------------------------------------------------------------------------------------------------- */

struct told {
    enum store_event_type types[8];
    struct slice actors[8];
    uint32_t n;
};

static void on_event(void *arg, const struct store_event *event)
{
    struct told *told = arg;
    if (told->n < 8) {
        told->types[told->n] = event->type;
        told->actors[told->n] = event->actor;
        expect(event->grant == NULL || event->grant->automatic);
    }
    told->n++;
}

Test(store_approvals, an_automatic_rule_grants_in_one_command_without_an_approver)
{
    struct policy_rule rule = governed_rule("automatic", "db/*");
    rule.automatic = true;
    struct store *store = governed_store(&rule, 1);
    struct command request = fixture_request(1);
    struct told told = {.n = 0};
    struct store_outcome outcome;
    store_apply(store, &request, T0, on_event, &told, &outcome);
    expect_eq(outcome.error.code, LAPSE_OK, "%s", outcome.error.message);
    expect_eq(told.n, 3);
    expect_eq(told.types[0], STORE_EVENT_REQUESTED);
    expect_eq(told.types[1], STORE_EVENT_APPROVED);
    expect_eq(told.types[2], STORE_EVENT_ACTIVATED);
    for (int i = 0; i < 3; i++)
        expect(slice_equal(told.actors[i], slice_str("user:req1")));
    struct grant grant = get_grant(store, 1);
    expect_eq(grant.state, GRANT_ACTIVE);
    expect(grant.automatic);
    expect_eq(grant.n_approvals, 0);
    expect_eq(grant.approved_ms, T0);
    expect_eq(grant.approved_revision, grant.requested_revision + 1);
    expect_eq(grant.activated_revision, grant.requested_revision + 2);
    expect_eq(grant.deadline_ms, T0 + 60000);
    expect(slice_equal(grant.policy, slice_str("test")));
    expect(slice_equal(grant.rule, slice_str("automatic")));
    fixture_must(store, fixture_advance(10), T0 + 60000);
    expect_eq(fixture_state(store, 1), GRANT_EXPIRED);
    store_free(store);
}

Test(store_approvals, an_automatic_grant_waits_for_its_not_before)
{
    struct policy_rule rule = governed_rule("automatic", "db/*");
    rule.automatic = true;
    struct store *store = governed_store(&rule, 1);
    struct command request = fixture_request(1);
    request.request.terms.not_before_ms = T0 + 1000;
    fixture_must(store, request, T0);
    expect_eq(fixture_state(store, 1), GRANT_APPROVED);
    expect_eq(get_grant(store, 1).deadline_ms, T0 + 61000);
    expect_eq(store_next_due_ms(store), T0 + 1000);
    fixture_must(store, fixture_advance(10), T0 + 1000);
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    store_free(store);
}

Test(store_approvals, a_request_sent_to_manual_approval_waits_for_an_approver)
{
    struct policy_rule rule = governed_rule("automatic", "db/*");
    rule.automatic = true;
    rule.limits = (struct policy_limits){.requests = 2, .window_ms = 60000, .hold = true};
    struct store *store = governed_store(&rule, 1);
    for (uint64_t i = 1; i <= 3; i++)
        fixture_must(store, fixture_request(i), T0);
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE);
    expect_eq(fixture_state(store, 3), GRANT_PENDING);
    expect(get_grant(store, 3).needs_manual_approval);
    expect_accepted(approve_grant(store, 3, "user:a1"));
    expect_eq(fixture_state(store, 3), GRANT_ACTIVE);
    store_free(store);
}

/* --- delegation --------------------------------------------------------------------------------------------------- */

static struct command child_of(uint64_t number, uint64_t parent)
{
    struct command command = fixture_request(number);
    command.request.terms.parent = fixture_id(parent);
    return command;
}

Test(store_approvals, depth_is_limited_by_every_ancestor_rule)
{
    struct policy_rule rules[] = {governed_rule("shallow", ORDERS), governed_rule("deep", "db/*")};
    rules[0].automatic = rules[1].automatic = true;
    rules[0].delegation_depth = 0;
    rules[1].delegation_depth = 2;
    struct store *store = governed_store(rules, 2);
    struct command root = fixture_request(1);
    root.request.terms.resource = slice_str("db/prod/*");
    fixture_must(store, root, T0);
    expect_eq(get_grant(store, 1).delegation_depth, 2);
    struct command child = child_of(2, 1);
    child.request.terms.resource = slice_str("db/prod/*");
    fixture_must(store, child, T0);
    expect_eq(get_grant(store, 2).delegation_depth, 1);
    child.request.grant = fixture_id(3);
    child.request.terms.parent = fixture_id(2);
    fixture_must(store, child, T0);
    expect_eq(get_grant(store, 3).delegation_depth, 0, "limited to the depth that its ancestors allow");
    child.request.grant = fixture_id(4);
    child.request.terms.parent = fixture_id(3);
    expect_refusal(fixture_apply(store, child, T0), LAPSE_PERMISSION_DENIED, "allows no further delegation");
    /* This rule allows no delegation. */
    fixture_must(store, fixture_request(5), T0);
    expect_refusal(fixture_apply(store, child_of(6, 5), T0), LAPSE_PERMISSION_DENIED, "allows no further delegation");
    store_free(store);
}

Test(store_approvals, the_built_in_rule_does_not_widen_what_a_rule_above_allows)
{
    struct policy_rule rule = governed_rule("one", "db/*");
    rule.automatic = true;
    rule.delegation_depth = 1;
    struct store *store = store_of(rule);
    struct command remove = {
        .type = COMMAND_REMOVE_POLICY, .principal = slice_str("user:ops"), .remove_policy.name = slice_str("test")};
    fixture_must(store, remove, T0);
    fixture_must(store, child_of(2, 1), T0);
    expect_accepted(approve_grant(store, 2, "user:a1"));
    expect_refusal(fixture_apply(store, child_of(3, 2), T0), LAPSE_PERMISSION_DENIED, "allows no further delegation");
    store_free(store);
}

Test(store_approvals, an_automatic_child_ends_with_its_parent_and_not_after_it)
{
    struct policy_rule rule = governed_rule("automatic", "db/*");
    rule.automatic = true;
    rule.delegation_depth = 1;
    struct store *store = store_of(rule);
    struct command child = child_of(2, 1);
    child.request.terms.duration_ms = 3600000;
    fixture_must(store, child, T0);
    expect_eq(get_grant(store, 2).deadline_ms, T0 + 60000);
    child = child_of(3, 1);
    child.request.terms.not_before_ms = T0 + 60000;
    expect_refusal(fixture_apply(store, child, T0), LAPSE_FAILED_PRECONDITION, "parent grant expires before");
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0);
    expect_eq(fixture_state(store, 2), GRANT_REVOKED);
    store_free(store);
}

/* --- storage of approvals ----------------------------------------------------------------------------------------- */

static bool count_visit(void *arg, const struct grant *grant)
{
    (void)grant;
    ++*(uint32_t *)arg;
    return true;
}

static uint32_t listed_for(const struct store *store, const char *approver)
{
    struct store_filter filter = {.approver = slice_str(approver)};
    uint64_t cursor = 0;
    uint32_t n = 0;
    while (store_list(store, &filter, &cursor, 3, count_visit, &n)) {
    }
    return n;
}

/* Returns a store with the requests 1 to `n`. a1 approves all of them, a2 every second request, and b1 every fourth. */
static struct store *store_with_many(uint64_t n)
{
    struct store *store = store_of(two_steps());
    for (uint64_t i = 2; i <= n; i++)
        fixture_must(store, fixture_request(i), T0);
    for (uint64_t i = 1; i <= n; i++)
        expect_accepted(approve_grant(store, i, "user:a1"));
    for (uint64_t i = 2; i <= n; i += 2)
        expect_accepted(approve_grant(store, i, "user:a2"));
    for (uint64_t i = 4; i <= n; i += 4)
        expect_accepted(approve_grant(store, i, "user:b1"));
    return store;
}

Test(store_approvals, every_approver_can_list_the_grants_that_they_approved)
{
    struct store *store = store_with_many(40);
    expect_eq(listed_for(store, "user:a1"), 40);
    expect_eq(listed_for(store, "user:a2"), 20);
    expect_eq(listed_for(store, "user:b1"), 10);
    expect_eq(listed_for(store, "user:b2"), 0);
    struct command bulk_revocation = {
        .type = COMMAND_BULK_REVOKE,
        .principal = slice_str("user:ops"),
        .bulk_revoke = {.reason = slice_str("a2 was never asked"), .filter = {.approver = slice_str("user:a2")}}};
    fixture_must(store, bulk_revocation, store_time_ms(store));
    for (uint64_t i = 1; i <= 40; i++)
        expect_eq(fixture_state(store, i), i % 2 != 0 ? GRANT_PENDING : i % 4 == 0 ? GRANT_REVOKED : GRANT_CANCELLED);
    /* When ended grants are removed, they also leave their approvers' lists of approved grants. */
    fixture_must(store, fixture_advance(1000), store_time_ms(store) + LIMIT_ENDED_RETENTION_MS);
    expect_eq(listed_for(store, "user:a1"), 20);
    expect_eq(listed_for(store, "user:a2"), 0);
    store_free(store);
}

Test(store_approvals, a_bulk_revocation_filters_by_the_time_of_the_matching_approval)
{
    struct store *store = store_of(two_steps());
    uint64_t many = LIMIT_BULK_REVOCATION_AT_ONCE + 1;
    for (uint64_t i = 2; i <= many + 1; i++)
        fixture_must(store, fixture_request(i), T0);
    for (uint64_t i = 1; i <= many; i++)
        expect_accepted(approve_grant(store, i, "user:a1"));
    expect_accepted(approve_grant(store, many + 1, "user:a2"));
    struct command bulk_revocation = {
        .type = COMMAND_BULK_REVOKE,
        .principal = slice_str("user:ops"),
        .bulk_revoke = {.reason = slice_str("a1 has left"), .filter = {.approver = slice_str("user:a1")}}};
    fixture_must(store, bulk_revocation, store_time_ms(store));
    /* a2 approved before the bulk revocation began, a1 afterwards. */
    expect_accepted(approve_grant(store, many + 1, "user:a1"));
    expect_refusal(approve_grant(store, many, "user:a2"), LAPSE_FAILED_PRECONDITION, "revoked by a bulk revocation");
    while (store_next_due_ms(store) <= store_time_ms(store))
        fixture_must(store, fixture_advance(LIMIT_ADVANCE_BATCH), store_time_ms(store));
    expect_eq(fixture_state(store, many), GRANT_CANCELLED);
    expect_eq(fixture_state(store, many + 1), GRANT_PENDING);
    store_free(store);
}

static struct store *restored_from(struct slice bytes)
{
    struct lapse_error error = {0};
    struct store *restored = fixture_restore(bytes, 777, NULL, &error);
    expect_not_null(restored, "%s", error.message);
    return restored;
}

Test(store_approvals, a_restored_store_has_all_approvals_and_continues)
{
    struct store *store = store_with_many(40);
    struct buf bytes = fixture_snapshot(store, 333);
    struct store *restored = restored_from(buf_slice(&bytes));
    expect(fixture_same_digest(store, restored));
    struct buf again = fixture_snapshot(restored, 99999);
    expect(slice_equal(buf_slice(&bytes), buf_slice(&again)));
    expect_eq(listed_for(restored, "user:a2"), 20);
    struct store *both[] = {store, restored};
    for (int i = 0; i < 2; i++) {
        expect_refusal(approve_grant(both[i], 2, "user:a2"), LAPSE_PERMISSION_DENIED, "already");
        expect_accepted(approve_grant(both[i], 2, "user:b2"));
        expect_accepted(approve_grant(both[i], 1, "user:a3"));
        fixture_must(both[i], fixture_advance(1000), T0 + LIMIT_PENDING_MS_DEFAULT);
        fixture_must(both[i], fixture_advance(1000), T0 + 2 * LIMIT_PENDING_MS_DEFAULT);
    }
    expect(fixture_same_digest(store, restored));
    expect_eq(listed_for(restored, "user:a1"), 0);
    buf_free(&bytes);
    buf_free(&again);
    store_free(store);
    store_free(restored);
}

struct approval_order {
    uint64_t hash;
    uint32_t n;
};

static bool order_visit(void *arg, const struct grant *grant)
{
    struct approval_order *order = arg;
    for (size_t i = 0; i < sizeof grant->id.bytes; i++)
        order->hash = (order->hash ^ grant->id.bytes[i]) * 1099511628211ULL;
    order->n++;
    return true;
}

static struct approval_order order_of(const struct store *store, const char *approver)
{
    struct store_filter filter = {.approver = slice_str(approver)};
    struct approval_order order = {.hash = 1469598103934665603ULL};
    uint64_t cursor = 0;
    while (store_list(store, &filter, &cursor, 3, order_visit, &order)) {
    }
    return order;
}

/* Bulk revocations traverse the approvers' lists of grants, and must end the same grants in the same order on every
 * node. */
Test(store_approvals, a_restored_store_lists_approvals_in_the_order_in_which_they_came)
{
    struct store *store = store_of(two_steps());
    for (uint64_t i = 2; i <= 20; i++)
        fixture_must(store, fixture_request(i), T0);
    for (uint64_t i = 20; i >= 11; i--)
        expect_accepted(approve_grant(store, i, "user:a2"));
    for (uint64_t i = 1; i <= 20; i++)
        expect_accepted(approve_grant(store, i * 7 % 20 + 1, "user:a1"));
    for (uint64_t i = 1; i <= 10; i++)
        expect_accepted(approve_grant(store, i, "user:a2"));
    struct buf bytes = fixture_snapshot(store, 333);
    struct store *restored = restored_from(buf_slice(&bytes));
    static const char *const both[] = {"user:a1", "user:a2"};
    for (int i = 0; i < 2; i++) {
        struct approval_order here = order_of(store, both[i]), there = order_of(restored, both[i]);
        expect_eq(here.n, 20);
        expect_eq(there.n, 20);
        expect_eq(here.hash, there.hash);
    }
    buf_free(&bytes);
    store_free(store);
    store_free(restored);
}

Test(store_approvals, a_view_keeps_the_approvals_from_the_time_of_its_creation)
{
    struct store *store = store_with_many(40);
    struct store_digest then = store_digest(store);
    struct store_view *view = store_freeze(store);
    static const uint8_t hash[TOKEN_HASH_BYTES] = {7};
    struct buf bytes;
    bool done = false;
    buf_init(&bytes, 1u << 26);
    for (uint64_t i = 2; i <= 40; i += 4)
        expect_accepted(approve_grant(store, i, "user:b1"));
    expect_accepted(approve_grant(store, 1, "user:a2"));
    extra_approvals_set_token(store, slot_find(store, fixture_id(4)), slice_of(hash, sizeof hash), (struct slice){0},
                              0);
    fixture_must(store, fixture_advance(1000), T0 + LIMIT_PENDING_MS_DEFAULT);
    fixture_must(store, fixture_advance(1000), T0 + 2 * LIMIT_PENDING_MS_DEFAULT);
    while (!done)
        expect(lapse_is_ok(store_view_read(view, 1000, &bytes, &done)));
    store_view_free(view);
    struct store *restored = restored_from(buf_slice(&bytes));
    struct store_digest seen = store_digest(restored);
    expect_eq(memcmp(&seen, &then, sizeof then), 0);
    expect_eq(get_grant(restored, 2).n_approvals, 2);
    expect_eq(get_grant(restored, 4).token_sha256.len, 0);
    buf_free(&bytes);
    store_free(store);
    store_free(restored);
}

/* Finds the approval's bytes in the snapshot and changes the approver: the digest must reveal it. */
Test(store_approvals, a_changed_approval_in_a_snapshot_is_detected)
{
    struct store *store = store_with_many(4);
    struct buf bytes = fixture_snapshot(store, 99999);
    uint32_t found = 0;
    for (size_t i = 0; i + 7 <= bytes.len; i++) {
        if (memcmp(bytes.data + i, "user:a2", 7) != 0)
            continue;
        struct lapse_error error = {0};
        bytes.data[i + 6] = '3';
        expect_null(fixture_restore(buf_slice(&bytes), 5000, NULL, &error));
        expect_eq(error.code, LAPSE_DATA_LOSS);
        bytes.data[i + 6] = '2';
        found++;
    }
    expect_geq(found, 2);
    buf_free(&bytes);
    store_free(store);
}

Test(store_approvals, a_grant_with_one_approval_needs_no_extra_memory)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0);
    expect_accepted(approve_grant(store, 1, "user:app1"));
    expect_eq(store->extra_approvals.table.n_items, 0);
    expect_eq(get_grant(store, 1).approvals[0].revision, get_grant(store, 1).approved_revision);
    store_free(store);
    store = store_with_many(40);
    expect_eq(store->extra_approvals.table.n_items, 40);
    fixture_must(store, fixture_advance(1000), T0 + LIMIT_PENDING_MS_DEFAULT);
    fixture_must(store, fixture_advance(1000), T0 + 2 * LIMIT_PENDING_MS_DEFAULT);
    expect_eq(store->extra_approvals.table.n_items, 0);
    store_free(store);
}
