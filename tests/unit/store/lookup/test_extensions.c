/* Tests extensions: what they inherit, how long they can prolong access, and which grants end together. */

#include "base/check.h"
#include "proto/grant/terms.h"
#include "store/limits.h"
#include "store/points.h"
#include "store/remaining_access.h"
#include "tests/unit/store/store_policy_fixture.h"
#include "tests/unit/unit.h"

#define SECONDS(n) (T0 + (n) * 1000)

/* Returns an extension request by the grant's requester, for the grant's original duration. */
static struct command extension_request(uint64_t old, uint64_t number)
{
    struct command command = {
        .type = COMMAND_REQUEST, .principal = S("user:req1"), .request.grant = fixture_id(number)};
    command.request.terms.extends = fixture_id(old);
    command.request.terms.justification = S("the index takes longer");
    return command;
}

static void approve_grant(struct store *store, uint64_t number, int64_t time_ms)
{
    fixture_must(store, fixture_about(COMMAND_APPROVE, number, "user:app1"), time_ms);
}

static void expect_refused(struct store *store, struct command command, int64_t time_ms, enum lapse_code code,
                           const char *says)
{
    struct store_outcome outcome = fixture_apply(store, command, time_ms);
    expect_eq(outcome.error.code, code, "%s: %s", lapse_code_name(outcome.error.code), outcome.error.message);
    expect_not_null(strstr(outcome.error.message, says), "%s", outcome.error.message);
}

/* Activates grant 1 for one minute from T0. */
static void give_first(struct store *store)
{
    fixture_must(store, fixture_request(1), T0);
    approve_grant(store, 1, T0);
}

/* Activates grants 1 to `last` at T0. Each extends the previous one. */
static void activate_chain(struct store *store, uint64_t last)
{
    give_first(store);
    for (uint64_t i = 2; i <= last; i++) {
        fixture_must(store, extension_request(i - 1, i), T0);
        approve_grant(store, i, T0);
    }
}

/* Returns a store that approves the requests of user:req1 automatically, within these limits. */
static struct store *limited_store(struct policy_limits limits, int64_t max_duration_ms)
{
    struct store *store = fixture_store(NULL);
    struct policy_rule rule;
    struct policy policy = fixture_open_policy(&rule);
    rule.automatic = true;
    rule.limits = limits;
    rule.max_duration_ms = max_duration_ms;
    fixture_must(store, fixture_applying(&policy), T0);
    return store;
}

/* --- basics ------------------------------------------------------------------------------------------------------- */

Test(store_extensions, an_extension_has_the_same_access_and_a_later_deadline)
{
    struct store *store = fixture_store(NULL);
    struct command first = fixture_request(1);
    first.request.terms.binding.spiffe_id = S("spiffe://example.org/ci");
    first.request.terms.labels[0] = (struct grant_label){S("team"), S("data")};
    first.request.terms.n_labels = 1;
    fixture_must(store, first, T0);
    approve_grant(store, 1, SECONDS(10));
    fixture_must(store, extension_request(1, 2), SECONDS(30));
    approve_grant(store, 2, SECONDS(40));
    struct grant grant = fixture_get(store, 2), old = fixture_get(store, 1);
    expect_eq(grant.state, GRANT_ACTIVE);
    expect_eq(old.state, GRANT_ACTIVE, "both grants are active until the first deadline");
    expect_eq(grant.activated_ms, SECONDS(40));
    expect_eq(grant.deadline_ms, old.deadline_ms + 60000);
    expect_eq(grant.access_started_ms, SECONDS(10));
    expect_eq(grant_id_compare(grant.extends, old.id), 0);
    expect(slice_equal(grant.subject, S("user:dev1")) && slice_equal(grant.resource, S("db/prod/orders")));
    expect(grant.n_actions == 1 && slice_equal(grant.actions[0], S("read")));
    expect(slice_equal(grant.binding.spiffe_id, S("spiffe://example.org/ci")));
    expect(grant.n_labels == 1 && slice_equal(grant.labels[0].value, S("data")));
    expect(slice_equal(grant.justification, S("the index takes longer")));
    expect_eq(grant_id_compare(store_extension(store, old.id), grant.id), 0);
    expect(grant_id_is_zero(store_extension(store, grant.id)));
    store_free(store);
}

Test(store_extensions, each_string_is_inherited_unless_overridden)
{
    struct store *store = fixture_store(NULL);
    struct command first = fixture_request(1), same = extension_request(1, 2), other = extension_request(2, 3);
#define GIVE(name, ...) first.request.terms.name = S("a " #name), other.request.terms.name = S("another " #name);
    GRANT_STRINGS(GIVE)
    fixture_must(store, first, T0);
    approve_grant(store, 1, T0);
    fixture_must(store, same, T0);
    approve_grant(store, 2, T0);
    fixture_must(store, other, T0);
    struct grant second = fixture_get(store, 2), third = fixture_get(store, 3);
#define EXPECT(name, ...)                                                                                              \
    expect(slice_equal(second.name, S("a " #name)) && slice_equal(third.name, S("another " #name)));
    GRANT_STRINGS(EXPECT)
    store_free(store);
}

Test(store_extensions, a_late_approval_moves_no_deadline)
{
    struct store *store = fixture_store(NULL);
    give_first(store);
    fixture_must(store, extension_request(1, 2), SECONDS(59));
    fixture_must(store, fixture_advance(9), SECONDS(60));
    expect_eq(fixture_state(store, 1), GRANT_EXPIRED);
    approve_grant(store, 2, SECONDS(90));
    expect_eq(fixture_get(store, 2).deadline_ms, SECONDS(120));
    fixture_must(store, extension_request(2, 3), SECONDS(90));
    expect_refused(store, fixture_about(COMMAND_APPROVE, 3, "user:app1"), SECONDS(180), LAPSE_FAILED_PRECONDITION,
                   "was not decided in time");
    store_free(store);
}

Test(store_extensions, a_later_deadline_may_be_specified)
{
    struct store *store = fixture_store(NULL);
    struct command more = extension_request(1, 2);
    give_first(store);
    more.request.terms.deadline_ms = SECONDS(60);
    expect_refused(store, more, SECONDS(1), LAPSE_OUT_OF_RANGE, "already valid until that time");
    more.request.terms.deadline_ms = SECONDS(61);
    fixture_must(store, more, SECONDS(1));
    approve_grant(store, 2, SECONDS(1));
    expect_eq(fixture_get(store, 2).deadline_ms, SECONDS(61));
    store_free(store);
}

/* --- what can't be extended --------------------------------------------------------------------------------------- */

Test(store_extensions, only_an_active_grant_can_be_extended)
{
    struct store *store = fixture_store(NULL);
    expect_refused(store, extension_request(1, 2), T0, LAPSE_NOT_FOUND, "cannot extend grant");
    fixture_must(store, fixture_request(1), T0);
    expect_refused(store, extension_request(1, 2), T0, LAPSE_FAILED_PRECONDITION, "is PENDING");
    approve_grant(store, 1, T0);
    expect_refused(store, extension_request(1, 2), SECONDS(60), LAPSE_FAILED_PRECONDITION, "is EXPIRED");
    fixture_must(store, fixture_request(3), SECONDS(60));
    approve_grant(store, 3, SECONDS(60));
    fixture_must(store, fixture_about(COMMAND_REVOKE, 3, "user:ops"), SECONDS(60));
    expect_refused(store, extension_request(3, 4), SECONDS(60), LAPSE_FAILED_PRECONDITION, "is REVOKED");
    store_free(store);
}

Test(store_extensions, a_user_cannot_extend_the_grant_of_another)
{
    struct store *store = fixture_store(NULL);
    struct command more = extension_request(1, 2);
    give_first(store);
    more.principal = S("user:req2");
    expect_refused(store, more, T0, LAPSE_PERMISSION_DENIED, "only the requester or the subject");
    more.principal = S("user:dev1");
    expect_refused(store, more, T0, LAPSE_PERMISSION_DENIED, "requires the requester role; ask an operator");
    struct command roles = {.type = COMMAND_SET_ROLES, .principal = S("user:ops"), .set_roles.roles = ROLE_REQUESTER};
    roles.set_roles.member = S("user:dev1");
    fixture_must(store, roles, T0);
    fixture_must(store, more, T0);
    store_free(store);
}

Test(store_extensions, derived_counted_and_break_glass_grants_cannot_be_extended)
{
    struct store *store = fixture_store(NULL);
    struct command part = fixture_request(2), counted = fixture_request(3);
    give_first(store);
    part.request.terms.parent = fixture_id(1);
    part.principal = S("user:req1");
    counted.request.terms.max_uses = 3;
    fixture_must(store, part, T0);
    fixture_must(store, counted, T0);
    approve_grant(store, 2, T0);
    approve_grant(store, 3, T0);
    expect_refused(store, extension_request(2, 9), T0, LAPSE_FAILED_PRECONDITION, "was derived from another grant");
    expect_refused(store, extension_request(3, 9), T0, LAPSE_FAILED_PRECONDITION, "has a use limit");
    struct policy_rule rule;
    struct policy policy = fixture_open_policy(&rule);
    rule.break_glass = rule.automatic = true;
    fixture_must(store, fixture_applying(&policy), T0);
    struct command emergency = fixture_request(4);
    emergency.request.terms.break_glass = true;
    fixture_must(store, emergency, T0);
    expect_refused(store, extension_request(4, 9), T0, LAPSE_FAILED_PRECONDITION, "is a break-glass grant");
    store_free(store);
}

Test(store_extensions, an_extension_cannot_change_the_parameters)
{
    struct store *store = fixture_store(NULL);
    give_first(store);
    struct command wider = extension_request(1, 2), later = extension_request(1, 2), forged = extension_request(1, 2);
    wider.request.terms.resource = S("*");
    later.request.terms.not_before_ms = SECONDS(3000);
    forged.request.terms.access_started_ms = SECONDS(50);
    expect_refused(store, wider, T0, LAPSE_INVALID_ARGUMENT, "omit subject, resource");
    expect_refused(store, later, T0, LAPSE_INVALID_ARGUMENT, "starts immediately");
    expect_refused(store, forged, T0, LAPSE_INVALID_ARGUMENT, "the cluster sets policy_version");
    store_free(store);
}

Test(store_extensions, a_grant_has_one_extension_at_a_time)
{
    struct store *store = fixture_store(NULL);
    give_first(store);
    fixture_must(store, extension_request(1, 2), T0);
    expect_refused(store, extension_request(1, 3), T0, LAPSE_FAILED_PRECONDITION, "has an extension");
    fixture_must(store, fixture_about(COMMAND_DENY, 2, "user:app1"), T0);
    expect(grant_id_is_zero(store_extension(store, fixture_id(1))));
    fixture_must(store, extension_request(1, 3), T0);
    approve_grant(store, 3, T0);
    expect_refused(store, extension_request(1, 4), T0, LAPSE_FAILED_PRECONDITION, "extend that one");
    fixture_must(store, extension_request(3, 4), T0);
    store_free(store);
}

Test(store_extensions, the_number_of_active_extensions_is_limited_and_they_end_together)
{
    struct store *store = fixture_store(NULL);
    uint64_t last = LIMIT_EXTENSIONS + 1;
    activate_chain(store, last);
    expect_refused(store, extension_request(last, last + 1), T0, LAPSE_FAILED_PRECONDITION, "are all active");
    /* Accepted, because the first grant has expired. */
    fixture_must(store, extension_request(last, last + 1), SECONDS(60));
    fixture_must(store, fixture_about(COMMAND_REVOKE, 4, "user:ops"), SECONDS(60));
    for (uint64_t i = 2; i <= last; i++)
        expect_eq(fixture_state(store, i), GRANT_REVOKED, "%llu", (unsigned long long)i);
    expect_eq(fixture_state(store, last + 1), GRANT_CANCELLED);
    store_free(store);
}

/* --- ending extended access --------------------------------------------------------------------------------------- */

Test(store_extensions, revoking_one_grant_of_a_chain_revokes_all)
{
    for (uint64_t named = 1; named <= 3; named++) {
        struct store *store = fixture_store(NULL);
        activate_chain(store, 3);
        fixture_must(store, extension_request(3, 4), T0);
        struct store_outcome outcome = fixture_must(store, fixture_about(COMMAND_REVOKE, named, "user:ops"), T0);
        for (uint64_t i = 1; i <= 3; i++)
            expect_eq(fixture_state(store, i), GRANT_REVOKED, "%llu", (unsigned long long)i);
        expect_eq(fixture_state(store, 4), GRANT_CANCELLED, "the extension can no longer be approved");
        expect_eq(outcome.n_events, 4);
        expect_eq(fixture_get(store, named).revision, outcome.revision, "its barrier follows all of the revocations");
        store_free(store);
    }
}

/* Returns a store with the chain 1, 2, 3, of which only grant 2 is revoked. The chain 8, 9 has the same subject,
 * resource and start, but another action. */
static struct store *store_with_revoked_middle(void)
{
    struct store *store = fixture_store(&(struct store_options){.ended_retention_ms = 1000});
    struct command middle = extension_request(1, 2), last = extension_request(2, 3), other = fixture_request(8);
    middle.request.terms.ticket = S("INC-2");
    last.request.terms.ticket = S("INC-3");
    other.request.terms.actions[0] = S("write");
    give_first(store);
    const struct command requests[] = {middle, last, other, extension_request(8, 9)};
    const uint64_t numbers[] = {2, 3, 8, 9};
    for (size_t i = 0; i < ARRAY_LEN(requests); i++) {
        fixture_must(store, requests[i], T0);
        approve_grant(store, numbers[i], T0);
    }
    const struct command revocation = {
        .type = COMMAND_BULK_REVOKE, .principal = S("user:ops"), .bulk_revoke.filter.ticket = S("INC-2")};
    fixture_must(store, revocation, T0);
    fixture_must(store, fixture_advance(100), T0);
    expect(fixture_state(store, 2) == GRANT_REVOKED && fixture_state(store, 3) == GRANT_ACTIVE);
    return store;
}

static struct store *restore_store(struct store *store)
{
    struct buf snapshot = fixture_snapshot(store, 4096);
    struct store *restored = fixture_restore(buf_slice(&snapshot), 4096, NULL, &(struct lapse_error){0});
    buf_free(&snapshot);
    store_free(store);
    return restored;
}

Test(store_extensions, G5_a_revoked_middle_grant_does_not_hide_the_rest_of_its_chain)
{
    enum { STORED, EXTENDED_AGAIN, REMOVED, RESTORED, CASES };
    for (int i = 0; i < 2 * CASES; i++) {
        struct store *store = store_with_revoked_middle();
        if (i / 2 == EXTENDED_AGAIN) {
            fixture_must(store, extension_request(1, 4), T0);
            approve_grant(store, 4, T0);
        }
        if (i / 2 >= REMOVED)
            fixture_must(store, fixture_advance(100), SECONDS(2));
        expect_eq(fixture_state(store, 2), i / 2 >= REMOVED ? 0 : GRANT_REVOKED);
        if (i / 2 == RESTORED)
            store = restore_store(store);
        fixture_must(store, fixture_about(COMMAND_REVOKE, i % 2 == 0 ? 1 : 3, "user:ops"), store_time_ms(store));
        expect(fixture_state(store, 1) == GRANT_REVOKED && fixture_state(store, 3) == GRANT_REVOKED, "case %d", i);
        expect_neq(fixture_state(store, 4), GRANT_ACTIVE, "case %d", i);
        expect(fixture_state(store, 8) == GRANT_ACTIVE && fixture_state(store, 9) == GRANT_ACTIVE, "case %d", i);
        store_free(store);
    }
}

Test(store_extensions, G4_a_derived_grant_is_not_in_the_chain_of_its_parent)
{
    struct store *store = fixture_store(&(struct store_options){.ended_retention_ms = 1000});
    struct command derived = fixture_request(3);
    activate_chain(store, 2);
    derived.request.terms.parent = fixture_id(2);
    derived.request.terms.duration_ms = 120000;
    fixture_must(store, derived, T0);
    approve_grant(store, 3, T0);
    fixture_must(store, fixture_advance(100), SECONDS(61));
    fixture_must(store, fixture_advance(100), SECONDS(63));
    expect_eq(fixture_state(store, 1), 0, "the store has removed the first grant of the chain");
    fixture_must(store, fixture_about(COMMAND_REVOKE, 3, "user:req1"), SECONDS(63));
    expect(fixture_state(store, 2) == GRANT_ACTIVE && fixture_state(store, 3) == GRANT_REVOKED);
    store_free(store);
}

/* Returns a store with the chain 1, 2, in which grant 3 derives from grant 1. Grant 4 allows the same access. A bulk
 * revocation has selected grants 1 and 4, and has revoked as many older grants as one command may. */
static struct store *store_with_selected_first(void)
{
    struct store *store = fixture_store(NULL);
    struct command requests[] = {fixture_request(1), extension_request(1, 2), fixture_request(3), fixture_request(4)};
    for (uint64_t i = 0; i < LIMIT_BULK_REVOCATION_AT_ONCE; i++) {
        struct command older = fixture_request(100 + i);
        older.request.terms.ticket = S("INC-1");
        older.request.terms.resource = S("web/other");
        fixture_must(store, older, T0);
        approve_grant(store, 100 + i, T0);
    }
    requests[0].request.terms.ticket = requests[3].request.terms.ticket = S("INC-1");
    requests[1].request.terms.ticket = requests[2].request.terms.ticket = S("INC-2");
    requests[2].request.terms.parent = fixture_id(1);
    for (size_t i = 0; i < ARRAY_LEN(requests); i++) {
        fixture_must(store, requests[i], T0);
        approve_grant(store, i + 1, T0);
    }
    fixture_must(store,
                 (struct command){.type = COMMAND_BULK_REVOKE,
                                  .principal = S("user:ops"),
                                  .bulk_revoke = {.filter.ticket = S("INC-1"), .reason = S("leak")}},
                 T0);
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE, "the grant has no event yet");
    return store;
}

Test(store_extensions, G5_the_end_of_a_chain_does_not_skip_a_grant_that_a_bulk_revocation_has_selected)
{
    for (int i = 0; i < 2; i++) {
        struct store *store = store_with_selected_first();
        const struct store_outcome outcome =
            fixture_must(store, fixture_about(i == 0 ? COMMAND_REVOKE : COMMAND_COMPLETE, 2, "user:req1"), T0);
        const struct grant first = fixture_get(store, 1), derived = fixture_get(store, 3);
        expect(first.state == GRANT_REVOKED && derived.state == GRANT_REVOKED);
        expect_lt(derived.ended_revision, outcome.revision, "the command's barrier follows their events");
        expect(slice_equal(first.ended_by, S("user:ops")) && slice_equal(first.reason, S("leak")));
        expect_eq(fixture_state(store, 4), GRANT_ACTIVE, "other grants keep their place in the bulk revocation");
        const uint64_t barrier = first.ended_revision - LIMIT_BULK_REVOCATION_AT_ONCE - 1;
        struct barrier bulk;
        store = restore_store(store);
        fixture_must(store, fixture_advance(100), T0);
        expect(store_barrier_get(store, barrier, &bulk) && bulk.done);
        expect_eq(bulk.grants, LIMIT_BULK_REVOCATION_AT_ONCE + 3);
        store_free(store);
    }
}

static bool reject_remaining(void *arg, const struct grant *grant, struct slice to_lock)
{
    (void)arg, (void)grant, (void)to_lock;
    expect(false, "no grant remains that a command could revoke");
    return true;
}

Test(store_extensions, the_remaining_access_is_incomplete_while_a_selected_grant_has_no_event)
{
    struct store *store = store_with_selected_first();
    const uint64_t barrier = fixture_must(store, fixture_about(COMMAND_REVOKE, 2, "user:ops"), T0).revision;
    expect_eq(store_barrier_remaining(store, barrier, T0, reject_remaining, NULL), REMAINING_SELECTED);
    fixture_must(store, fixture_advance(100), T0);
    expect_eq(store_barrier_remaining(store, barrier, T0, reject_remaining, NULL), REMAINING_COMPLETE);
    store_free(store);
}

Test(store_extensions, completing_one_grant_of_a_chain_completes_all)
{
    struct store *store = fixture_store(NULL);
    activate_chain(store, 2);
    fixture_must(store, fixture_about(COMMAND_COMPLETE, 2, "user:dev1"), T0);
    expect_eq(fixture_state(store, 1), GRANT_COMPLETED);
    expect_eq(fixture_state(store, 2), GRANT_COMPLETED);
    store_free(store);
}

Test(store_extensions, without_its_extension_a_grant_lasts_until_its_deadline)
{
    struct store *store = fixture_store(NULL);
    give_first(store);
    fixture_must(store, extension_request(1, 2), T0);
    fixture_must(store, fixture_about(COMMAND_CANCEL, 2, "user:req1"), T0);
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    fixture_must(store, fixture_advance(9), SECONDS(60));
    expect_eq(fixture_state(store, 1), GRANT_EXPIRED);
    store_free(store);
}

Test(store_extensions, a_bulk_revoked_grant_cannot_be_extended)
{
    struct store *store = fixture_store(NULL);
    struct command many = {.type = COMMAND_BULK_REVOKE, .principal = S("user:ops")};
    many.bulk_revoke.filter.approver = S("user:app1");
    give_first(store);
    fixture_must(store, extension_request(1, 2), T0);
    fixture_must(store, many, T0);
    expect_eq(fixture_state(store, 1), GRANT_REVOKED);
    expect_eq(fixture_state(store, 2), GRANT_PENDING);
    expect_refused(store, fixture_about(COMMAND_APPROVE, 2, "user:app2"), T0, LAPSE_FAILED_PRECONDITION,
                   "has been revoked");
    store_free(store);
}

/* --- limits ------------------------------------------------------------------------------------------------------- */

Test(store_extensions, grant_limits_and_cool_downs_ignore_the_extended_grant)
{
    struct store *store =
        limited_store((struct policy_limits){.concurrent = 1, .cool_down_ms = MINUTES(10)}, MINUTES(60));
    fixture_must(store, fixture_request(1), T0);
    expect_refused(store, fixture_request(9), T0, LAPSE_RESOURCE_EXHAUSTED, "at most 1 grant or open request");
    fixture_must(store, extension_request(1, 2), SECONDS(50));
    fixture_must(store, extension_request(2, 3), SECONDS(55)); /* Grants 1 and 2 are both active. */
    fixture_must(store, fixture_advance(9), SECONDS(130));
    fixture_must(store, extension_request(3, 4), SECONDS(130)); /* Grants 1 and 2 have both expired. */
    expect_refused(store, fixture_request(9), SECONDS(130), LAPSE_RESOURCE_EXHAUSTED,
                   "at most 1 grant or open request");
    expect_refused(store, fixture_request(9), SECONDS(240), LAPSE_RESOURCE_EXHAUSTED, "has just ended");
    store_free(store);
}

Test(store_extensions, an_extended_grant_counts_once_for_others)
{
    struct store *store = limited_store((struct policy_limits){.concurrent = 2}, MINUTES(60));
    fixture_must(store, fixture_request(1), T0);
    fixture_must(store, extension_request(1, 2), T0);
    fixture_must(store, extension_request(2, 3), T0);
    fixture_must(store, fixture_request(4), T0);
    expect_refused(store, fixture_request(9), T0, LAPSE_RESOURCE_EXHAUSTED, "at most 2 grants");
    store_free(store);
}

Test(store_extensions, a_denied_extension_cools_down_like_any_request)
{
    struct store *store = fixture_store(NULL);
    struct policy_rule rule;
    struct policy policy = fixture_open_policy(&rule);
    rule.limits.cool_down_ms = MINUTES(10);
    fixture_must(store, fixture_applying(&policy), T0);
    give_first(store);
    fixture_must(store, extension_request(1, 2), T0);
    fixture_must(store, fixture_about(COMMAND_DENY, 2, "user:app1"), T0);
    expect_refused(store, extension_request(1, 3), SECONDS(1), LAPSE_RESOURCE_EXHAUSTED, "has just ended");
    store_free(store);
}

Test(store_extensions, the_maximum_duration_applies_to_the_whole_chain)
{
    struct store *store = limited_store((struct policy_limits){0}, 150000);
    struct command less = extension_request(2, 3);
    fixture_must(store, fixture_request(1), T0);
    fixture_must(store, extension_request(1, 2), SECONDS(59));
    expect_refused(store, extension_request(2, 3), SECONDS(119), LAPSE_FAILED_PRECONDITION,
                   "limit is 150s from the start");
    less.request.terms.duration_ms = 30000;
    fixture_must(store, less, SECONDS(119));
    less = extension_request(3, 4);
    less.request.terms.duration_ms = 1;
    expect_refused(store, less, SECONDS(149), LAPSE_FAILED_PRECONDITION, "limit is 150s");
    store_free(store);
}

Test(store_extensions, without_a_policy_the_maximum_duration_of_the_cluster_applies)
{
    struct store *store = fixture_store(NULL);
    struct command first = fixture_request(1), more = extension_request(1, 2);
    first.request.terms.duration_ms = LIMIT_DURATION_MS_MAX - 10;
    fixture_must(store, first, T0);
    approve_grant(store, 1, T0);
    more.request.terms.duration_ms = 11;
    expect_refused(store, more, T0 + LIMIT_DURATION_MS_MAX - 11, LAPSE_OUT_OF_RANGE, "more than 30 days after");
    more.request.terms.duration_ms = 10;
    fixture_must(store, more, T0 + LIMIT_DURATION_MS_MAX - 11);
    store_free(store);
}
