#include <stdio.h>

#include "base/check.h"
#include "store/limits.h"
#include "store/state/limits.h"
#include "tests/unit/store/shares_fixture.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

static struct store_outcome approve_grant(struct store *store, uint64_t number, int64_t time_ms)
{
    return fixture_must(store, fixture_about(COMMAND_APPROVE, number, "user:app1"), time_ms);
}

static struct grant get_grant(const struct store *store, uint64_t number)
{
    struct grant grant;
    bool found = store_get(store, fixture_id(number), &grant);
    expect(found);
    return grant;
}

Test(store, an_approved_grant_is_active_until_its_deadline)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0 + 10);
    expect_eq(store_next_due_ms(store), T0 + 10 + LIMIT_PENDING_MS_DEFAULT);
    struct store_outcome outcome = approve_grant(store, 1, T0 + 20);
    expect_eq(outcome.n_events, 2, "APPROVED, then ACTIVATED");
    struct grant grant = get_grant(store, 1);
    expect_eq(grant.state, GRANT_ACTIVE);
    expect_eq(grant.deadline_ms, T0 + 20 + 60000);
    expect_eq(grant.activated_revision, grant.approved_revision + 1);
    expect_eq(grant.n_approvals, 1);
    expect(slice_equal(grant.approvals[0].approver, slice_str("user:app1")));
    expect_eq(store_next_due_ms(store), grant.deadline_ms);
    fixture_must(store, fixture_advance(10), grant.deadline_ms - 1);
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    fixture_must(store, fixture_advance(10), grant.deadline_ms);
    grant = get_grant(store, 1);
    expect_eq(grant.state, GRANT_EXPIRED);
    expect_eq(grant.ended_by.len, 0);
    expect_eq(grant.ended_revision, store_revision(store));
    store_free(store);
}

Test(store, a_grant_for_later_waits_for_its_not_before)
{
    struct store *store = fixture_store(NULL);
    struct command request = fixture_request(1);
    request.request.terms.not_before_ms = T0 + 5000;
    fixture_must(store, request, T0);
    expect_eq(approve_grant(store, 1, T0).n_events, 1);
    expect_eq(get_grant(store, 1).deadline_ms, T0 + 5000 + 60000);
    fixture_must(store, fixture_advance(1), T0 + 4999);
    expect_eq(fixture_state(store, 1), GRANT_APPROVED);
    fixture_must(store, fixture_advance(1), T0 + 5000);
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    store_free(store);
}

Test(store, G3_a_grant_is_expired_after_its_deadline_even_without_an_advance)
{
    static const enum command_type commands[] = {COMMAND_USE, COMMAND_COMPLETE, COMMAND_REVOKE};
    static const char *const by[] = {"user:ep", "user:req1", "user:ops"};
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0);
    approve_grant(store, 1, T0);
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        struct store_outcome outcome = fixture_apply(store, fixture_about(commands[i], 1, by[i]), T0 + 60000);
        expect_eq(outcome.error.code, LAPSE_FAILED_PRECONDITION);
        expect_not_null(strstr(outcome.error.message, "past its deadline"));
    }
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE, "its end is an event of ADVANCE");
    struct command late = fixture_request(2);
    fixture_must(store, late, T0 + 60000);
    int64_t lapses = T0 + 60000 + LIMIT_PENDING_MS_DEFAULT;
    struct store_outcome outcome = fixture_apply(store, fixture_about(COMMAND_APPROVE, 2, "user:app1"), lapses);
    expect_eq(outcome.error.code, LAPSE_FAILED_PRECONDITION);
    expect_not_null(strstr(outcome.error.message, "not decided in time"));
    store_free(store);
}

/* The cluster was down, and later records what happened in the meantime. */
Test(store, access_ends_at_its_deadline_however_late_that_is_recorded)
{
    struct store *store = fixture_store(NULL);
    struct command undecided = fixture_request(2), later = fixture_request(3);
    undecided.request.terms.pending_until_ms = T0 + 5000;
    later.request.terms.not_before_ms = T0 + 30000;
    fixture_must(store, fixture_request(1), T0);
    approve_grant(store, 1, T0);
    fixture_must(store, undecided, T0);
    fixture_must(store, later, T0);
    approve_grant(store, 3, T0);
    fixture_must(store, fixture_advance(10), T0 + 600000);
    expect_eq(get_grant(store, 1).ended_ms, T0 + 60000);
    expect_eq(get_grant(store, 1).end_recorded_ms, T0 + 600000);
    expect_eq(get_grant(store, 2).ended_ms, T0 + 5000);
    struct grant missed = get_grant(store, 3);
    expect_eq(missed.state, GRANT_EXPIRED);
    expect_eq(missed.ended_ms, missed.deadline_ms);
    expect_eq(missed.activated_ms, missed.deadline_ms, "it never allowed anything");
    store_free(store);
}

Test(store, a_request_times_out_at_its_absolute_deadline)
{
    struct store *store = fixture_store(NULL);
    struct command request = fixture_request(1);
    request.request.terms.duration_ms = 0;
    request.request.terms.deadline_ms = T0 + 1000;
    fixture_must(store, request, T0);
    expect_eq(store_next_due_ms(store), T0 + 1000);
    expect_eq(fixture_apply(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0 + 1000).error.code,
              LAPSE_FAILED_PRECONDITION);
    fixture_must(store, fixture_advance(1), T0 + 1000);
    expect_eq(fixture_state(store, 1), GRANT_TIMED_OUT);
    store_free(store);
}

Test(store, time_never_runs_backwards)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0 + 500);
    fixture_must(store, fixture_request(2), T0);
    expect_eq(get_grant(store, 2).requested_ms, T0 + 500);
    fixture_apply(store, fixture_advance(1), INT64_MAX);
    expect_leq(store_time_ms(store), LIMIT_TIME_MS_MAX);
    fixture_apply(store, fixture_advance(1), INT64_MIN);
    store_free(store);
}

Test(store, uses_are_counted_and_the_last_one_ends_the_grant)
{
    struct store *store = fixture_store(NULL);
    struct command request = fixture_request(1), use = fixture_about(COMMAND_USE, 1, "user:ep");
    request.request.terms.max_uses = 5;
    fixture_must(store, request, T0);
    approve_grant(store, 1, T0);
    use.use.count = 4;
    expect_eq(fixture_must(store, use, T0).n_events, 1);
    use.use.count = 2;
    struct store_outcome outcome = fixture_apply(store, use, T0);
    expect_eq(outcome.error.code, LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(get_grant(store, 1).uses, 4);
    use.use.count = 1;
    expect_eq(fixture_must(store, use, T0).n_events, 2, "USED, then EXHAUSTED");
    expect_eq(fixture_state(store, 1), GRANT_EXHAUSTED);
    store_free(store);
}

Test(store, a_repeated_request_id_gets_the_first_outcome)
{
    struct store *store = fixture_store(NULL);
    struct command request = fixture_request(1);
    request.key = fixture_key(1);
    struct store_outcome first = fixture_must(store, request, T0);
    fixture_must(store, fixture_request(2), T0 + 5);
    /* The retry uses a different grant ID. */
    request.request.grant = fixture_id(3);
    struct store_outcome again = fixture_must(store, request, T0 + 10);
    expect(again.repeated);
    expect_eq(again.n_events, 0);
    expect_eq(again.revision, first.revision);
    expect_eq(again.time_ms, T0);
    expect_eq(grant_id_compare(again.grant, fixture_id(1)), 0);
    request.request.terms.ticket = slice_str("OPS-2");
    expect_eq(fixture_apply(store, request, T0 + 10).error.code, LAPSE_ALREADY_EXISTS);
    expect_not(fixture_must(store, request, T0 + LIMIT_REQUEST_ID_WINDOW_MS).repeated, "past the window");
    store_free(store);
}

Test(store, a_refused_command_is_not_remembered)
{
    struct store *store = fixture_store(NULL);
    struct command request = fixture_request(1);
    request.key = fixture_key(1);
    request.principal = slice_str("user:new");
    expect_eq(fixture_apply(store, request, T0).error.code, LAPSE_PERMISSION_DENIED);
    struct command bind = {
        .type = COMMAND_SET_ROLES, .principal = slice_str("user:ops"), .set_roles.roles = ROLE_REQUESTER};
    bind.set_roles.member = slice_str("user:new");
    fixture_must(store, bind, T0);
    expect_not(fixture_must(store, request, T0).repeated);
    store_free(store);
}

Test(store, the_oldest_request_ids_are_forgotten_first)
{
    struct store *store = fixture_store(&(struct store_options){.request_ids_max = 2});
    for (uint64_t i = 1; i <= 3; i++) {
        struct command request = fixture_request(i);
        request.key = fixture_key(i);
        fixture_must(store, request, T0);
    }
    struct command request = fixture_request(3);
    request.key = fixture_key(2);
    request.request.grant = fixture_id(9);
    expect(fixture_must(store, request, T0).repeated);
    request.key = fixture_key(1);
    expect_not(fixture_must(store, request, T0).repeated);
    store_free(store);
}

Test(store, the_last_operator_cannot_be_removed)
{
    struct store *store = fixture_store(NULL);
    struct command bind = {
        .type = COMMAND_SET_ROLES, .principal = slice_str("user:ops"), .set_roles.member = slice_str("user:ops")};
    expect_eq(fixture_apply(store, bind, T0).error.code, LAPSE_FAILED_PRECONDITION);
    bind.set_roles.roles = ROLE_AUDITOR;
    expect_eq(fixture_apply(store, bind, T0).error.code, LAPSE_FAILED_PRECONDITION);
    bind.set_roles.member = slice_str("user:root2");
    bind.set_roles.roles = ROLE_OPERATOR;
    fixture_must(store, bind, T0);
    bind.set_roles.member = slice_str("user:ops");
    bind.set_roles.roles = 0;
    fixture_must(store, bind, T0);
    expect_eq(store_roles_of(store, slice_str("user:ops")), 0);
    expect_eq(store_roles_of(store, slice_str("user:root2")), ROLE_OPERATOR);
    store_free(store);
}

Test(store, roles_are_the_union_of_all_bindings_that_match)
{
    static const struct {
        const char *member;
        uint32_t roles;
    } bindings[] = {{"a*", 1}, {"ab*", 2}, {"abc*", 4}, {"abc", 8}, {"b*", 16}, {"ab.c*", 8}, {"ab!*", 16}};
    struct store *store = fixture_store(NULL);
    for (size_t i = 0; i < ARRAY_LEN(bindings); i++) {
        struct command bind = {.type = COMMAND_SET_ROLES, .principal = slice_str("user:ops")};
        bind.set_roles.member = slice_str(bindings[i].member);
        bind.set_roles.roles = bindings[i].roles;
        fixture_must(store, bind, T0);
    }
    expect_eq(store_roles_of(store, slice_str("abc")), 15);
    expect_eq(store_roles_of(store, slice_str("abcd")), 7);
    expect_eq(store_roles_of(store, slice_str("ab.cd")), 11);
    expect_eq(store_roles_of(store, slice_str("abz")), 3);
    expect_eq(store_roles_of(store, slice_str("a")), 1);
    expect_eq(store_roles_of(store, slice_str("c")), 0);
    expect_eq(store_roles_of(store, slice_str("")), 0);
    /* These are the roles that a caller gains by choosing the bytes of its own name after "a" or "ab". */
    expect_eq(store_roles_by_choice(store, slice_str("abc"), 1), 14);
    expect_eq(store_roles_by_choice(store, slice_str("abc"), 2), 12);
    expect_eq(store_roles_by_choice(store, slice_str("abcd"), 3), 0);
    expect_eq(store_roles_by_choice(store, slice_str("abc"), 3), 0, "nothing was");
    struct role_binding before = {0}, binding;
    uint32_t n = 0;
    for (; store_role_at(store, n, &binding); n++) {
        expect(n == 0 || slice_compare(before.member, binding.member) < 0);
        before = binding;
    }
    expect_eq(n, 12);
    store_free(store);
}

static struct command child_of(uint64_t parent, uint64_t number)
{
    struct command request = fixture_request(number);
    request.request.terms.parent = fixture_id(parent);
    return request;
}

Test(store, a_child_has_no_more_than_its_parent)
{
    struct store *store = fixture_store(NULL);
    struct command request = fixture_request(1);
    request.request.terms.resource = slice_str("db/prod/*");
    fixture_must(store, request, T0);
    expect_eq(fixture_apply(store, child_of(1, 2), T0).error.code, LAPSE_FAILED_PRECONDITION, "not decided yet");
    approve_grant(store, 1, T0);
    request = child_of(1, 2);
    request.request.terms.resource = slice_str("db/*");
    expect_eq(fixture_apply(store, request, T0).error.code, LAPSE_PERMISSION_DENIED);
    request = child_of(1, 2);
    request.request.terms.actions[1] = slice_str("write");
    request.request.terms.n_actions = 2;
    expect_eq(fixture_apply(store, request, T0).error.code, LAPSE_PERMISSION_DENIED);
    request = child_of(1, 2);
    request.request.terms.subject = slice_str("user:dev2");
    expect_eq(fixture_apply(store, request, T0).error.code, LAPSE_PERMISSION_DENIED,
              "the parent belongs to another user");
    expect_eq(fixture_apply(store, child_of(7, 2), T0).error.code, LAPSE_NOT_FOUND);
    fixture_must(store, child_of(1, 2), T0);
    approve_grant(store, 2, T0 + 30000);
    expect_eq(get_grant(store, 2).deadline_ms, T0 + 60000, "its parent's");
    store_free(store);
}

/* A delegated grant is bound to its own subject, because only the parent's subject can present the identity in the
 * parent's binding. */
Test(store, a_delegated_grant_is_bound_to_its_subject)
{
    struct store *store = fixture_store(NULL);
    struct command parent = fixture_request(1);
    parent.request.terms.binding.spiffe_id = slice_str("spiffe://x/user/dev1");
    fixture_must(store, parent, T0);
    approve_grant(store, 1, T0);
    struct command child = child_of(1, 2);
    fixture_must(store, child, T0);
    expect(slice_equal(get_grant(store, 2).binding.spiffe_id, slice_str("spiffe://x/user/dev1")), "its holder's own");
    child = child_of(1, 3);
    child.principal = slice_str("user:dev1");
    struct command roles = {.type = COMMAND_SET_ROLES,
                            .principal = slice_str("user:ops"),
                            .set_roles = {.member = slice_str("user:dev1"), .roles = ROLE_REQUESTER}};
    fixture_must(store, roles, T0);
    child.request.terms.subject = slice_str("spiffe://x/helper/a");
    fixture_must(store, child, T0);
    expect(slice_equal(get_grant(store, 3).binding.spiffe_id, slice_str("spiffe://x/helper/a")));
    child.request.grant = fixture_id(4);
    child.request.terms.binding.spiffe_id = slice_str("spiffe://x/helper/b");
    expect_eq(fixture_apply(store, child, T0).error.code, LAPSE_PERMISSION_DENIED);
    store_free(store);
}

Test(store, descendants_have_a_limited_depth)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0);
    approve_grant(store, 1, T0);
    for (uint64_t i = 2; i <= LIMIT_GRANT_DEPTH; i++) {
        fixture_must(store, child_of(i - 1, i), T0);
        approve_grant(store, i, T0);
    }
    expect_eq(fixture_apply(store, child_of(LIMIT_GRANT_DEPTH, 99), T0).error.code, LAPSE_FAILED_PRECONDITION);
    expect_eq(fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0).n_events, LIMIT_GRANT_DEPTH);
    struct grant last = get_grant(store, LIMIT_GRANT_DEPTH);
    expect_eq(last.state, GRANT_REVOKED);
    expect(slice_equal(last.reason, slice_str("parent ended")));
    expect(slice_equal(last.ended_by, slice_str("user:ops")));
    store_free(store);
}

Test(store, children_beyond_one_command_end_with_the_next_advances_and_allow_nothing_meanwhile)
{
    const uint64_t n = 3 * LIMIT_CASCADE;
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0);
    approve_grant(store, 1, T0);
    for (uint64_t i = 2; i < 2 + n; i++) {
        fixture_must(store, child_of(1, i), T0);
        approve_grant(store, i, T0);
    }
    expect_eq(fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0).n_events, 1 + LIMIT_CASCADE);
    expect_eq(fixture_state(store, 1 + n), GRANT_ACTIVE);
    struct store_outcome use = fixture_apply(store, fixture_about(COMMAND_USE, 1 + n, "user:ep"), T0);
    expect_eq(use.error.code, LAPSE_FAILED_PRECONDITION);
    expect_not_null(strstr(use.error.message, "ended with its parent"));
    struct grant_query query = {slice_str("user:dev1"), slice_str("db/prod/orders"), slice_str("read"), {0}, {0}, {0}};
    struct grant grant;
    bool found;
    expect_eq(store_check(store, &query, T0, &grant, &found), GRANT_NOT_ACTIVE);
    expect_leq(store_next_due_ms(store), T0);
    struct lapse_error error;
    struct buf bytes = fixture_snapshot(store, 1000);
    struct store *restored = fixture_restore(buf_slice(&bytes), 1000, NULL, &error);
    buf_free(&bytes);
    struct store *both[] = {store, restored};
    for (int i = 0; i < 2; i++) {
        expect_eq(fixture_must(both[i], fixture_advance(100), T0).n_events, 100);
        expect_eq(fixture_must(both[i], fixture_advance(10000), T0).n_events, 2 * LIMIT_CASCADE - 100);
        expect_eq(fixture_state(both[i], 1 + n), GRANT_REVOKED);
    }
    expect(fixture_same_digest(store, restored));
    store_free(store);
    store_free(restored);
}

Test(store, ended_grants_are_dropped_after_their_retention_without_an_event)
{
    struct store *store = fixture_store(&(struct store_options){.ended_retention_ms = 1000});
    fixture_must(store, fixture_request(1), T0);
    fixture_must(store, fixture_about(COMMAND_CANCEL, 1, "user:req1"), T0);
    expect_eq(store_next_due_ms(store), T0 + 1000);
    uint64_t revision = store_revision(store);
    expect_eq(fixture_must(store, fixture_advance(1), T0 + 1000).n_events, 0);
    expect_eq(fixture_state(store, 1), 0);
    expect_eq(store_revision(store), revision);
    expect_eq(store_next_due_ms(store), T0 + LIMIT_ROLE_EXPIRY_MS_DEFAULT, "only the role bindings expire");
    store_free(store);
}

Test(store, G8_a_full_store_refuses_requests_and_still_ends_grants)
{
    struct store *store = fixture_store(&(struct store_options){.live_grants_max = 2, .ended_grants_max = 1});
    fixture_must(store, fixture_request(1), T0);
    fixture_must(store, fixture_request(2), T0);
    expect_eq(fixture_apply(store, fixture_request(3), T0).error.code, LAPSE_RESOURCE_EXHAUSTED);
    fixture_must(store, fixture_about(COMMAND_CANCEL, 1, "user:req1"), T0);
    fixture_must(store, fixture_request(3), T0);
    fixture_must(store, fixture_about(COMMAND_CANCEL, 2, "user:req1"), T0 + 1);
    expect_eq(fixture_state(store, 1), 0, "left early");
    expect_eq(fixture_state(store, 2), GRANT_CANCELLED);
    store_free(store);
}

/* Returns a request with a unique justification of maximum length. */
static struct command large_request(uint64_t i, const char *requester, char text[LIMIT_JUSTIFICATION + 1])
{
    struct command request = fixture_request(i);
    (void)snprintf(text, LIMIT_JUSTIFICATION + 1, "%01024llu", (unsigned long long)i);
    request.principal = request.request.terms.subject = slice_str(requester);
    request.request.terms.justification = slice_str(text);
    return request;
}

static uint32_t request_until_refused(struct store *store, uint64_t first, const char *requester)
{
    char text[LIMIT_JUSTIFICATION + 1];
    uint32_t n = 0;
    while (fixture_apply(store, large_request(first + n, requester, text), T0).error.code == LAPSE_OK)
        n++;
    return n;
}

Test(store, G8_live_grants_of_one_requester_are_bounded_by_size)
{
    const struct store_options options = {.requester_bytes_max = 100 * 1024};
    struct store *store = fixture_store(&options);
    char text[LIMIT_JUSTIFICATION + 1];
    uint32_t n = request_until_refused(store, 1, "user:req1");
    expect(n > 50 && n < 100, "%u grants of more than a KiB each", n);
    expect(fixture_share_percent(store, STORE_SHARE_LIVE_BYTES, "user:req1") >= 100);
    struct store_outcome refused = fixture_apply(store, large_request(1000, "user:req1", text), T0);
    expect_eq(refused.error.code, LAPSE_RESOURCE_EXHAUSTED);
    expect(strstr(refused.error.message, "user:req1") != NULL, "%s", refused.error.message);
    expect_eq(request_until_refused(store, 2000, "user:req2"), n, "another one has as much");
    struct lapse_error error;
    struct buf snapshot = fixture_snapshot(store, 1 << 20);
    struct store *restored = fixture_restore(buf_slice(&snapshot), 1 << 20, &options, &error);
    buf_free(&snapshot);
    expect_eq(fixture_apply(restored, large_request(1000, "user:req1", text), T0).error.code, LAPSE_RESOURCE_EXHAUSTED,
              "also after a restart");
    store_free(restored);
    fixture_must(store, fixture_about(COMMAND_CANCEL, 1, "user:req1"), T0);
    fixture_must(store, large_request(1000, "user:req1", text), T0);
    store_free(store);
}

Test(store, G8_ended_grants_are_dropped_early_when_they_use_too_much_memory)
{
    struct store *store = fixture_store(&(struct store_options){.ended_bytes_max = 100 * 1024});
    struct store_counts counts;
    char text[LIMIT_JUSTIFICATION + 1];
    for (uint64_t i = 1; i <= 1000; i++) {
        fixture_must(store, large_request(i, "user:req1", text), T0 + (int64_t)i);
        fixture_must(store, fixture_about(COMMAND_CANCEL, i, "user:req1"), T0 + (int64_t)i);
    }
    store_counts(store, &counts);
    expect(counts.ended > 50 && counts.ended < 100, "%llu", (unsigned long long)counts.ended);
    expect_eq(fixture_state(store, 1000), GRANT_CANCELLED, "the newest stay");
    store_free(store);
}

Test(store, memory_of_long_strings_is_freed_when_their_grants_are_dropped)
{
    struct store *store = fixture_store(&(struct store_options){.ended_retention_ms = 1});
    struct store_counts before, full, after;
    char text[LIMIT_JUSTIFICATION + 1];
    store_counts(store, &before);
    for (uint64_t i = 1; i <= 4000; i++)
        fixture_must(store, large_request(i, "user:req1", text), T0);
    store_counts(store, &full);
    for (uint64_t i = 1; i <= 4000; i++)
        fixture_must(store, fixture_about(COMMAND_CANCEL, i, "user:req1"), T0);
    while (store_next_due_ms(store) <= T0 + 10)
        fixture_must(store, fixture_advance(1000), T0 + 10);
    store_counts(store, &after);
    expect(full.bytes > before.bytes + 4000 * LIMIT_JUSTIFICATION);
    expect(after.bytes + 3900 * LIMIT_JUSTIFICATION < full.bytes, "%llu of %llu are left",
           (unsigned long long)after.bytes, (unsigned long long)full.bytes);
    store_free(store);
}

/* Listing */

struct seen {
    uint32_t times[400];
    uint32_t n, stop_after;
};

static bool count_visit(void *arg, const struct grant *grant)
{
    struct seen *seen = arg;
    seen->times[grant->id.bytes[14] << 8 | grant->id.bytes[15]]++;
    seen->n++;
    return seen->stop_after == 0 || seen->n % seen->stop_after != 0;
}

static struct store *listed_store(uint64_t n)
{
    static const char *const resources[] = {"db/prod/orders", "db/test/*", "ssh/web1"};
    static const char *const subjects[] = {"user:dev1", "user:dev2"};
    struct store *store = fixture_store(&(struct store_options){.ended_retention_ms = 1});
    fixture_open(store, "prod");
    for (uint64_t i = 1; i <= n; i++) {
        struct command request = fixture_request(i);
        request.request.terms.resource = slice_str(resources[i % 3]);
        request.request.terms.subject = slice_str(subjects[i % 2]);
        request.request.terms.ticket = i % 5 == 0 ? slice_str("OPS-1") : (struct slice){0};
        request.request.terms.policy = slice_str("prod");
        fixture_must(store, request, T0);
        if (i % 4 == 0)
            approve_grant(store, i, T0);
    }
    return store;
}

static uint32_t list_all(struct store *store, const struct store_filter *filter, uint32_t scan_max, struct seen *seen)
{
    uint64_t cursor = 0;
    uint32_t calls = 0;
    while (store_list(store, filter, &cursor, scan_max, count_visit, seen))
        expect_lt(++calls, 10000);
    return seen->n;
}

Test(store, every_filter_lists_exactly_what_matches)
{
    const struct store_filter filters[] = {
        {.states = 0},
        {.subject = slice_str("user:dev1")},
        {.resource = slice_str("db/*")},
        {.resource = slice_str("ssh/web1")},
        {.requester = slice_str("user:req1")},
        {.approver = slice_str("user:app1")},
        {.ticket = slice_str("OPS-1")},
        {.policy = slice_str("prod"), .subject = slice_str("user:dev2")},
        {.states = 1u << GRANT_ACTIVE},
        {.ticket = slice_str("OPS-1"), .resource = slice_str("db/test/*"), .states = 1u << GRANT_PENDING},
        {.ticket = slice_str("none")},
    };
    struct store *store = listed_store(300);
    for (size_t f = 0; f < ARRAY_LEN(filters); f++)
        for (uint32_t scan = 1; scan <= 1000; scan *= 10) {
            struct seen seen = {.stop_after = scan == 10 ? 3 : 0};
            uint32_t expected = 0;
            list_all(store, &filters[f], scan, &seen);
            for (uint64_t i = 1; i <= 300; i++) {
                struct grant grant = get_grant(store, i);
                bool matches = store_filter_matches(&filters[f], &grant);
                expected += matches;
                expect_eq(seen.times[i], matches, "filter %zu, grant %llu", f, (unsigned long long)i);
            }
            expect_eq(seen.n, expected);
        }
    store_free(store);
}

Test(store, a_listing_finds_every_spelling_of_a_ticket)
{
    /* All but the last are one ticket. Earlier releases have stored surrounding spaces. */
    static const char *const tickets[] = {"OPS-1", "ops-1", " OPS-1", "Ops-1\u00A0", "OPS-11"};
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct store *store = listed_store(0);
        struct fixture_random random = {seed};
        const struct store_filter filter = {.ticket = slice_str(tickets[fixture_pick(&random, 4)])};
        const uint32_t n_spellings = 1 + fixture_pick(&random, 4);
        struct seen seen = {0};
        bool is_expected[400] = {false}, has_more = true;
        /* The requests after the first hundred arrive between two pages, and may add spellings. */
        for (uint64_t i = 1, cursor = 0; i < ARRAY_LEN(is_expected) && has_more; i++) {
            const uint32_t spelling =
                fixture_pick(&random, 3) == 0 ? 4 : fixture_pick(&random, i <= 100 ? n_spellings : 4);
            struct command request = fixture_request(i);
            request.request.terms.ticket = slice_str(tickets[spelling]);
            fixture_must(store, request, T0);
            is_expected[i] = spelling < 4;
            has_more = i < 100 || store_list(store, &filter, &cursor, 2 + fixture_pick(&random, 8), count_visit, &seen);
        }
        for (uint64_t i = 1; i <= 100; i++)
            expect_eq(seen.times[i], is_expected[i], "seed %d, grant %d", (int)seed, (int)i);
        store_free(store);
    }
}

Test(store, a_listing_continues_while_grants_are_added_and_removed)
{
    struct store_filter filters[] = {{.states = 0}, {.policy = slice_str("prod")}, {.subject = slice_str("user:dev1")}};
    for (size_t f = 0; f < ARRAY_LEN(filters); f++) {
        struct store *store = listed_store(300);
        struct seen seen = {0};
        uint64_t cursor = 0, next = 301;
        bool gone[400] = {false};
        struct fixture_random random = {f};
        int64_t now = T0;
        while (store_list(store, &filters[f], &cursor, 1 + fixture_pick(&random, 8), count_visit, &seen)) {
            /* Between two pages, end some random grants and add one. */
            for (int k = 0; k < 3; k++) {
                uint64_t victim = 1 + fixture_pick(&random, 300);
                enum grant_state state = fixture_state(store, victim);
                if (state == GRANT_PENDING)
                    fixture_must(store, fixture_about(COMMAND_CANCEL, victim, "user:ops"), now);
                if (state == GRANT_ACTIVE)
                    fixture_must(store, fixture_about(COMMAND_REVOKE, victim, "user:ops"), now);
                gone[victim] = true;
            }
            now += 2;
            fixture_must(store, fixture_advance(100), now);
            if (next < 390)
                fixture_must(store, fixture_request(next++), now);
        }
        for (uint64_t i = 1; i <= 300; i++) {
            expect_leq(seen.times[i], 1);
            if (!gone[i]) {
                struct grant grant = get_grant(store, i);
                expect_eq(seen.times[i], store_filter_matches(&filters[f], &grant), "grant %llu",
                          (unsigned long long)i);
            }
        }
        store_free(store);
    }
}

Test(store, children_are_listed_by_their_parent)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_request(1), T0);
    approve_grant(store, 1, T0);
    for (uint64_t i = 2; i < 50; i++)
        fixture_must(store, i % 2 == 0 ? child_of(1, i) : fixture_request(i), T0);
    fixture_must(store, fixture_about(COMMAND_CANCEL, 10, "user:req1"), T0);
    struct seen seen = {0};
    struct store_filter filter = {.parent = fixture_id(1)};
    expect_eq(list_all(store, &filter, 5, &seen), 24);
    expect_eq(seen.times[10], 1, "an ended one, too");
    filter.parent = fixture_id(77);
    expect_eq(list_all(store, &filter, 5, &(struct seen){0}), 0);
    store_free(store);
}

Test(store, an_arbitrary_cursor_is_harmless)
{
    struct store *store = listed_store(100);
    struct fixture_random random = {5};
    struct store_filter filters[] = {{.states = 0}, {.policy = slice_str("prod")}, {.parent = fixture_id(1)}};
    for (int i = 0; i < 20000; i++) {
        struct seen seen = {0};
        uint64_t cursor = fixture_random(&random);
        (void)store_list(store, &filters[i % 3], &cursor, 10, count_visit, &seen);
        expect_leq(seen.n, 10);
    }
    store_free(store);
}

/* Checking */

static enum grant_verdict check_access(struct store *store, const char *subject, const char *resource,
                                       const char *action, int64_t now_ms, uint64_t *number)
{
    struct grant_query query = {.subject = slice_str(subject)};
    struct grant grant;
    bool found;
    query.resource = slice_str(resource);
    query.action = slice_str(action);
    enum grant_verdict verdict = store_check(store, &query, now_ms, &grant, &found);
    *number = found ? grant.id.bytes[15] : 0;
    return verdict;
}

Test(store, a_check_finds_the_grant_with_the_latest_deadline_that_allows)
{
    struct store *store = fixture_store(NULL);
    for (uint64_t i = 1; i <= 3; i++) {
        struct command request = fixture_request(i);
        request.request.terms.duration_ms = i == 2 ? 90000 : 60000;
        request.request.terms.resource = i == 3 ? slice_str("db/*") : slice_str("db/prod/orders");
        fixture_must(store, request, T0);
        approve_grant(store, i, T0);
    }
    uint64_t number;
    expect_eq(check_access(store, "user:dev1", "db/prod/orders", "read", T0, &number), GRANT_ALLOWS);
    expect_eq(number, 2);
    expect_eq(check_access(store, "user:dev1", "db/test", "read", T0, &number), GRANT_ALLOWS);
    expect_eq(number, 3);
    expect_eq(check_access(store, "user:dev1", "db/prod/orders", "write", T0, &number), GRANT_OTHER_ACTION);
    expect_eq(check_access(store, "user:dev1", "ssh/web1", "read", T0, &number), GRANT_OTHER_RESOURCE);
    expect_eq(check_access(store, "user:dev2", "db/prod/orders", "read", T0, &number), GRANT_NOT_ACTIVE);
    expect_eq(number, 0);
    expect_eq(check_access(store, "user:dev1", "db/prod/orders", "read", T0 + 90000, &number), GRANT_PAST_DEADLINE);
    store_free(store);
}

/* Grants 1 (of another resource, ended last), 2 (other actions) and 3 have ended. Only grant 3 would have allowed the
 * access. */
Test(store, a_refusal_names_the_grant_that_would_have_allowed_and_has_just_ended)
{
    for (int many = 0; many <= 1; many++) { /* Also covers the lookup by resource. */
        struct store *store = fixture_store(NULL);
        uint64_t number, n = many ? 100 : 4;
        for (uint64_t i = 1; i <= n; i++) {
            struct command request = fixture_request(i);
            request.request.terms.resource =
                i <= 3 ? slice_str(i == 1 ? "db/test" : "db/prod/orders") : slice_str("ssh/web1");
            request.request.terms.actions[0] = slice_str(i == 2 ? "write" : "read");
            request.request.terms.n_actions = 1;
            fixture_must(store, request, T0);
            approve_grant(store, i, T0);
        }
        for (uint64_t i = 3; i >= 1; i--)
            (void)fixture_must(store, fixture_about(COMMAND_REVOKE, i, "user:ops"), T0);
        expect_eq(check_access(store, "user:dev1", "db/prod/orders", "read", T0, &number), GRANT_NOT_ACTIVE);
        expect_eq(number, 3);
        expect_eq(check_access(store, "user:dev1", "db/prod/orders", "write", T0, &number), GRANT_NOT_ACTIVE);
        expect_eq(number, 2);
        store_free(store);
    }
}

Test(store, relative_times_count_from_cluster_time)
{
    struct store *store = fixture_store(NULL);
    struct command request = fixture_request(1);
    struct grant grant;
    request.request.terms.duration_ms = 0;
    request.request.terms.deadline_ms = -60000;
    request.request.terms.not_before_ms = -2000;
    request.request.terms.pending_until_ms = -5000;
    fixture_must(store, request, T0 + 7);
    expect(store_get(store, fixture_id(1), &grant));
    expect_eq(grant.deadline_ms, T0 + 60007);
    expect_eq(grant.not_before_ms, T0 + 2007);
    expect_eq(grant.pending_until_ms, T0 + 5007);
    request = fixture_request(2);
    request.request.terms.duration_ms = 0;
    request.request.terms.deadline_ms = -2000;
    request.request.terms.not_before_ms = -60000;
    struct store_outcome outcome = fixture_apply(store, request, T0 + 7);
    expect_eq(outcome.error.code, LAPSE_OUT_OF_RANGE);
    store_free(store);
}

Test(store, a_request_without_a_possible_approver_is_refused_immediately)
{
    struct store *store = fixture_store(NULL);
    struct command roles = {.type = COMMAND_SET_ROLES, .principal = slice_str("user:ops")};
    roles.set_roles.member = slice_str("user:app1");
    fixture_must(store, roles, T0);
    struct command request = fixture_request(1);
    fixture_must(store, request, T0); /* app2 can approve it. */
    request = fixture_request(2);
    request.request.terms.subject = slice_str("user:app2");
    struct store_outcome outcome = fixture_apply(store, request, T0);
    expect_eq(outcome.error.code, LAPSE_FAILED_PRECONDITION);
    expect_not_null(strstr(outcome.error.message, "could never be approved"), "%s", outcome.error.message);
    roles.set_roles.member = slice_str("user:lead*");
    roles.set_roles.roles = ROLE_APPROVER;
    fixture_must(store, roles, T0);
    fixture_must(store, request, T0);
    store_free(store);
}

Test(store, a_check_through_the_resource_index_gives_the_same_result)
{
    struct store *store = fixture_store(NULL);
    char resource[32];
    for (uint64_t i = 1; i <= 200; i++) {
        struct command request = fixture_request(i);
        (void)snprintf(resource, sizeof resource, i == 150 ? "db/r150/*" : "db/r%d", (int)i);
        request.request.terms.resource = slice_str(resource);
        fixture_must(store, request, T0);
        approve_grant(store, i, T0);
    }
    uint64_t number;
    expect_eq(check_access(store, "user:dev1", "db/r77", "read", T0, &number), GRANT_ALLOWS);
    expect_eq(number, 77);
    expect_eq(check_access(store, "user:dev1", "db/r150/a/b", "read", T0, &number), GRANT_ALLOWS);
    expect_eq(number, 150);
    expect_eq(check_access(store, "user:dev1", "db/r150", "read", T0, &number), GRANT_OTHER_RESOURCE);
    expect_eq(check_access(store, "user:dev1", "db/r77", "write", T0, &number), GRANT_OTHER_ACTION);
    store_free(store);
}

Test(store, a_grant_is_read_back_as_requested)
{
    struct store *store = fixture_store(NULL);
    fixture_open(store, "prod");
    struct command request = fixture_request(1);
    request.request.terms.task = slice_str("task-7");
    request.request.terms.ticket = slice_str("OPS-1");
    request.request.terms.policy = slice_str("prod");
    request.request.terms.labels[0] = (struct grant_label){slice_str("env"), slice_str("prod")};
    request.request.terms.n_labels = 1;
    request.request.terms.binding.networks[0] = slice_str("10.0.0.0/8");
    request.request.terms.binding.n_networks = 1;
    request.request.terms.pending_until_ms = T0 + 77;
    fixture_must(store, request, T0);
    struct grant grant = get_grant(store, 1);
    expect(slice_equal(grant.justification, request.request.terms.justification));
    expect(slice_equal(grant.task, slice_str("task-7")));
    expect(slice_equal(grant.policy, slice_str("prod")));
    expect(slice_equal(grant.requester, slice_str("user:req1")));
    expect_eq(grant.n_labels, 1);
    expect(slice_equal(grant.labels[0].value, slice_str("prod")));
    expect_eq(grant.binding.n_networks, 1);
    expect_eq(grant.pending_until_ms, T0 + 77);
    expect_eq(grant.duration_ms, 60000);
    store_free(store);
}
