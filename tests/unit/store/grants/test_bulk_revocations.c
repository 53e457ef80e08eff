/* Tests BulkRevoke: which grants it selects, that they count as ended immediately, and that the result does not depend
 * on batches, order or restores. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "store/enforcement/limits.h"
#include "store/limits.h"
#include "store/lookup/bulk_revocation_match.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

#define MANY 5000u /* More grants than one command can revoke. */

/* What a store has reported, in a form in which two stores can be compared. */
struct telling {
    uint64_t hash, n_events, n_revoked, n_cancelled;
    uint64_t began, ended; /* Revisions at which the latest bulk revocation started and completed. */
    size_t bytes;
    uint64_t grants; /* The number of grants in the BULK_REVOCATION_COMPLETED event. */
};

static void on_event(void *arg, const struct store_event *event)
{
    struct telling *telling = arg;
    uint64_t parts[5] = {event->revision, (uint64_t)event->time_ms, event->type};
    if (event->grant != NULL)
        memcpy(&parts[3], event->grant->id.bytes, sizeof event->grant->id.bytes);
    if (event->bulk_revocation != NULL)
        parts[3] = event->bulk_revocation->id, parts[4] = event->bulk_revocation->grants;
    for (size_t i = 0; i < 5; i++)
        telling->hash = (telling->hash ^ parts[i]) * 0x9E3779B97F4A7C15ULL;
    telling->n_events++;
    telling->bytes += event->encoded.len;
    telling->n_revoked += event->type == STORE_EVENT_REVOKED;
    telling->n_cancelled += event->type == STORE_EVENT_CANCELLED;
    if (event->type == STORE_EVENT_BULK_REVOCATION_STARTED)
        telling->began = event->revision;
    if (event->type == STORE_EVENT_BULK_REVOCATION_COMPLETED) {
        telling->ended = event->revision;
        telling->grants = event->bulk_revocation->grants;
    }
}

static struct store_outcome apply_and_record(struct store *store, struct command command, int64_t time_ms,
                                             struct telling *telling)
{
    struct store_outcome outcome;
    store_apply(store, &command, time_ms, on_event, telling, &outcome);
    return outcome;
}

static struct command bulk_revocation_of(struct store_filter filter)
{
    return (struct command){.type = COMMAND_BULK_REVOKE,
                            .principal = slice_str("user:ops"),
                            .bulk_revoke = {.reason = slice_str("laptop stolen"), .filter = filter}};
}

static struct command by_subject(const char *subject)
{
    return bulk_revocation_of((struct store_filter){.subject = slice_str(subject)});
}

static struct command by_resource(const char *resource)
{
    return bulk_revocation_of((struct store_filter){.resource = slice_str(resource)});
}

static void request_grant(struct store *store, uint64_t number, const char *subject)
{
    struct command command = fixture_request(number);
    command.request.terms.subject = slice_str(subject);
    fixture_must(store, command, T0);
}

static void approve_grant(struct store *store, uint64_t number)
{
    fixture_must(store, fixture_about(COMMAND_APPROVE, number, "user:app1"), T0);
}

/* Activates `n` grants of user:dev1, numbered from `first`. */
static void activate_grants(struct store *store, uint64_t first, uint32_t n)
{
    for (uint64_t i = first; i < first + n; i++) {
        request_grant(store, i, "user:dev1");
        approve_grant(store, i);
    }
}

static void advance_to_end(struct store *store, struct telling *telling)
{
    while (store_next_due_ms(store) <= T0)
        (void)apply_and_record(store, fixture_advance(LIMIT_ADVANCE_BATCH), T0, telling);
}

static struct store *copy_of(struct store *store)
{
    struct lapse_error error = {0};
    struct buf bytes = fixture_snapshot(store, 10000);
    struct store *copy = fixture_restore(buf_slice(&bytes), 10000, NULL, &error);
    expect_not_null(copy, "%s", error.message);
    struct buf again = fixture_snapshot(copy, 10000);
    expect(slice_equal(buf_slice(&bytes), buf_slice(&again)));
    buf_free(&bytes);
    buf_free(&again);
    expect(fixture_same_digest(store, copy));
    return copy;
}

/* Returns how many of the two matchers select grant 1. They are called directly, because a command would find no
 * candidate in the index of a member, even if a matcher ignored that member. */
static int count_matches(const struct store *store, struct bulk_revocation_entry entry)
{
    const uint32_t slot = slot_find(store, fixture_id(1));
    struct bulk_revocation shown;
    struct grant grant;
    entry.id = store_revision(store);
    entry.person_names = (struct bulk_revocation_names){.names = {entry.person}, .n = entry.person != 0};
    entry.responsible_names = (struct bulk_revocation_names){.names = {entry.responsible}, .n = entry.responsible != 0};
    bulk_revocation_show(store, &entry, &shown);
    slot_read(store, slot, &grant);
    return bulk_revocation_covers(store, &entry, slot) + store_filter_matches(&shown.filter, &grant);
}

Test(store_bulk_revocations, both_matchers_compare_every_member_of_the_filter)
{
    struct store *store = fixture_store(NULL);
    activate_grants(store, 1, 1);
    const string_id other = strings_intern(&store->strings, slice_str("other"));
    expect_eq(count_matches(store, (struct bulk_revocation_entry){0}), 2);
#define EXPECT_NO_MATCH(name, value)                                                                                   \
    expect_eq(count_matches(store, (struct bulk_revocation_entry){.name = value}), 0, #name);
#define OTHER_STRING(name) EXPECT_NO_MATCH(name, other)
#define OTHER_ID(name) EXPECT_NO_MATCH(name, fixture_id(2))
#define OTHER_NUMBER(name, type) EXPECT_NO_MATCH(name, 1u << GRANT_DENIED)
    FILTER_STRINGS(OTHER_STRING)
    FILTER_IDS(OTHER_ID)
    FILTER_NUMBERS(OTHER_NUMBER)
    strings_unref(&store->strings, other);
    store_free(store);
}

Test(store_bulk_revocations, an_operator_ends_all_grants_that_match_and_no_others)
{
    struct store *store = fixture_store(NULL);
    struct telling telling = {0};
    struct grant grant;
    request_grant(store, 1, "user:dev1");
    request_grant(store, 2, "user:dev1");
    approve_grant(store, 2);
    request_grant(store, 3, "user:dev2");
    approve_grant(store, 3);
    uint64_t before = store_revision(store);
    struct store_outcome outcome = apply_and_record(store, by_subject("user:dev1"), T0, &telling);
    expect_eq(outcome.error.code, LAPSE_OK);
    expect_eq(outcome.revision, before + 1, "that of BULK_REVOCATION_STARTED");
    expect_eq(telling.began, before + 1);
    expect_eq(telling.ended, before + 4);
    expect_eq(telling.grants, 2);
    expect_eq(store_revision(store), telling.ended);
    expect_eq(fixture_state(store, 1), GRANT_CANCELLED, "a request was never a grant");
    expect_eq(fixture_state(store, 2), GRANT_REVOKED);
    expect_eq(fixture_state(store, 3), GRANT_ACTIVE);
    expect(store_get(store, fixture_id(2), &grant));
    expect(slice_equal(grant.ended_by, slice_str("user:ops")));
    expect(slice_equal(grant.reason, slice_str("laptop stolen")));
    store_free(store);
}

Test(store_bulk_revocations, requires_an_operator_and_a_nonempty_filter)
{
    struct store *store = fixture_store(NULL);
    struct command command = by_subject("user:dev1");
    command.principal = slice_str("user:app1");
    expect_eq(fixture_apply(store, command, T0).error.code, LAPSE_PERMISSION_DENIED);
    command = bulk_revocation_of((struct store_filter){.states = 1u << GRANT_ACTIVE});
    expect_eq(fixture_apply(store, command, T0).error.code, LAPSE_INVALID_ARGUMENT);
    command = by_subject("user:dev1");
    command.bulk_revoke.filter.states = 1u << GRANT_EXPIRED;
    expect_eq(fixture_apply(store, command, T0).error.code, LAPSE_INVALID_ARGUMENT);
    store_free(store);
}

Test(store_bulk_revocations, states_restrict_the_selection)
{
    struct store *store = fixture_store(NULL);
    struct command later = fixture_request(3), bulk_revocation = by_resource("db/*");
    request_grant(store, 1, "user:dev1");
    request_grant(store, 2, "user:dev1");
    approve_grant(store, 2);
    later.request.terms.not_before_ms = T0 + 1000;
    fixture_must(store, later, T0);
    approve_grant(store, 3);
    bulk_revocation.bulk_revoke.filter.states = 1u << GRANT_APPROVED;
    fixture_must(store, bulk_revocation, T0);
    expect_eq(fixture_state(store, 1), GRANT_PENDING);
    expect_eq(fixture_state(store, 2), GRANT_ACTIVE);
    expect_eq(fixture_state(store, 3), GRANT_REVOKED);
    store_free(store);
}

Test(store_bulk_revocations, an_empty_bulk_revocation_starts_and_completes)
{
    struct store *store = fixture_store(NULL);
    struct telling telling = {0};
    expect_eq(apply_and_record(store, by_subject("user:nobody"), T0, &telling).n_events, 2);
    expect_eq(apply_and_record(store, by_resource("nothing/*"), T0, &telling).n_events, 2);
    expect_eq(apply_and_record(store, bulk_revocation_of((struct store_filter){.parent = fixture_id(9)}), T0, &telling)
                  .n_events,
              2);
    expect_eq(telling.grants, 0);
    expect(store_next_due_ms(store) > T0);
    store_free(store);
}

Test(store_bulk_revocations, a_repeated_request_id_has_the_first_outcome)
{
    struct store *store = fixture_store(NULL);
    struct command command = by_subject("user:dev1");
    command.key = fixture_key(1);
    activate_grants(store, 1, 3);
    struct store_outcome first = fixture_must(store, command, T0);
    activate_grants(store, 10, 1);
    struct store_outcome second = fixture_must(store, command, T0);
    expect(second.repeated);
    expect_eq(second.revision, first.revision);
    expect_eq(fixture_state(store, 10), GRANT_ACTIVE);
    command.bulk_revoke.filter.subject = slice_str("user:dev2");
    expect_eq(fixture_apply(store, command, T0).error.code, LAPSE_ALREADY_EXISTS);
    store_free(store);
}

static void expect_refused(struct store *store, struct command command, int64_t time_ms)
{
    struct store_outcome outcome = fixture_apply(store, command, time_ms);
    expect_eq(outcome.error.code, LAPSE_FAILED_PRECONDITION, "command %d: %s", (int)command.type,
              outcome.error.message);
}

static enum grant_verdict check_access(const struct store *store)
{
    struct grant grant;
    bool found;
    struct grant_query query = {slice_str("user:dev1"), slice_str("db/prod/orders"), slice_str("read"), {0}, {0}, {0}};
    return store_check(store, &query, T0, &grant, &found);
}

Test(store_bulk_revocations, a_selected_grant_counts_as_ended_before_its_event)
{
    static const char *const filters[] = {"subject", "subtree"};
    for (size_t i = 0; i < 2; i++) {
        struct store *store = fixture_store(NULL);
        struct telling telling = {0};
        struct command below = fixture_request(MANY + 10);
        activate_grants(store, 1, MANY);
        request_grant(store, MANY + 1, "user:dev1");
        struct command bulk_revocation = i == 0 ? by_subject("user:dev1") : by_resource("db/prod/*");
        expect_eq(apply_and_record(store, bulk_revocation, T0, &telling).error.code, LAPSE_OK);
        expect_eq(telling.ended, 0, "%s: not all in one command", filters[i]);
        expect(store_next_due_ms(store) <= T0);
        expect_eq(fixture_state(store, MANY), GRANT_ACTIVE, "not reached yet");
        expect_neq(check_access(store), GRANT_ALLOWS);
        expect_refused(store, fixture_about(COMMAND_USE, MANY, "user:ep"), T0);
        expect_refused(store, fixture_about(COMMAND_REVOKE, MANY, "user:ops"), T0);
        expect_refused(store, fixture_about(COMMAND_COMPLETE, MANY, "user:dev1"), T0);
        expect_refused(store, fixture_about(COMMAND_APPROVE, MANY + 1, "user:app1"), T0);
        below.request.terms.parent = fixture_id(MANY);
        expect_refused(store, below, T0);
        activate_grants(store, MANY + 2, 1);
        expect_eq(check_access(store), GRANT_ALLOWS, "later grants are not affected");
        advance_to_end(store, &telling);
        expect_eq(telling.grants, MANY + 1);
        expect_eq(telling.n_revoked, MANY);
        expect_eq(telling.n_cancelled, 1);
        expect_eq(fixture_state(store, MANY + 2), GRANT_ACTIVE);
        store_free(store);
    }
}

Test(store_bulk_revocations, a_selected_grant_is_not_activated_while_it_waits_for_revocation)
{
    struct store *store = fixture_store(NULL);
    struct telling telling = {0};
    struct command later = fixture_request(MANY + 1), child = fixture_request(MANY + 2);
    struct command roles = {
        .type = COMMAND_SET_ROLES, .principal = slice_str("user:ops"), .set_roles.roles = ROLE_REQUESTER};
    struct grant grant;
    activate_grants(store, 1, MANY);
    later.request.terms.not_before_ms = T0 + 10;
    fixture_must(store, later, T0);
    approve_grant(store, MANY + 1);
    /* The filter does not select this child grant, but it selects the parent. */
    roles.set_roles.member = slice_str("user:dev1");
    fixture_must(store, roles, T0);
    child.principal = roles.set_roles.member;
    child.request.terms.subject = slice_str("user:dev2");
    child.request.terms.parent = fixture_id(MANY);
    child.request.terms.not_before_ms = T0 + 10;
    fixture_must(store, child, T0);
    approve_grant(store, MANY + 2);
    expect_eq(apply_and_record(store, by_subject("user:dev1"), T0, &telling).error.code, LAPSE_OK);
    expect_refused(store, fixture_about(COMMAND_REVOKE, MANY + 1, "user:ops"), T0);
    expect_refused(store, fixture_about(COMMAND_REVOKE, MANY + 2, "user:ops"), T0);
    (void)apply_and_record(store, fixture_advance(4), T0 + 10, &telling);
    expect_eq(fixture_state(store, MANY), GRANT_ACTIVE, "not reached yet");
    expect_eq(fixture_state(store, MANY + 1), GRANT_REVOKED);
    expect(store_get(store, fixture_id(MANY + 2), &grant));
    expect_eq(grant.state, GRANT_REVOKED);
    expect(slice_equal(grant.reason, slice_str("parent ended")));
    expect(slice_equal(grant.ended_by, slice_str("user:ops")));
    while (store_next_due_ms(store) <= T0 + 10)
        (void)apply_and_record(store, fixture_advance(LIMIT_ADVANCE_BATCH), T0 + 10, &telling);
    expect_eq(telling.grants, MANY + 1);
    store_free(store);
}

Test(store_bulk_revocations, an_approval_after_the_bulk_revocation_does_not_add_a_grant_to_it)
{
    struct store *store = fixture_store(NULL);
    struct telling telling = {0};
    activate_grants(store, 1, MANY);
    request_grant(store, MANY + 1, "user:dev1");
    struct command bulk_revocation = bulk_revocation_of((struct store_filter){.approver = slice_str("user:app1")});
    expect_eq(apply_and_record(store, bulk_revocation, T0, &telling).error.code, LAPSE_OK);
    approve_grant(store, MANY + 1);
    expect_eq(telling.ended, 0, "the bulk revocation is still in progress");
    fixture_must(store, fixture_about(COMMAND_USE, MANY + 1, "user:ep"), T0);
    advance_to_end(store, &telling);
    expect_eq(telling.grants, MANY);
    expect_eq(fixture_state(store, MANY + 1), GRANT_ACTIVE);
    store_free(store);
}

Test(store_bulk_revocations, descendants_end_with_their_ancestors)
{
    struct store *store = fixture_store(NULL);
    struct telling telling = {0};
    struct command child = fixture_request(2);
    struct grant grant;
    struct command parent = fixture_request(1);
    parent.request.terms.ticket = slice_str("T-1");
    parent.request.terms.resource = slice_str("db/prod/*");
    fixture_must(store, parent, T0);
    approve_grant(store, 1);
    child.request.terms.parent = fixture_id(1);
    fixture_must(store, child, T0);
    approve_grant(store, 2);
    struct command bulk_revocation = bulk_revocation_of((struct store_filter){.ticket = slice_str("T-1")});
    expect_eq(apply_and_record(store, bulk_revocation, T0, &telling).n_events, 4);
    expect(store_get(store, fixture_id(2), &grant));
    expect_eq(grant.state, GRANT_REVOKED);
    expect(slice_equal(grant.reason, slice_str("parent ended")));
    expect(slice_equal(grant.ended_by, slice_str("user:ops")));
    expect_eq(telling.grants, 2);
    store_free(store);
}

Test(store_bulk_revocations, a_short_bulk_revocation_does_not_wait_for_a_long_one)
{
    struct store *store = fixture_store(NULL);
    struct telling telling = {0};
    struct grant grant;
    struct command mine = fixture_request(MANY + 1);
    activate_grants(store, 1, MANY);
    mine.request.terms.ticket = slice_str("T-1");
    fixture_must(store, mine, T0);
    approve_grant(store, MANY + 1);
    (void)apply_and_record(store, by_resource("db/*"), T0, &telling);
    expect_eq(telling.ended, 0);
    struct command bulk_revocation = bulk_revocation_of((struct store_filter){.ticket = slice_str("T-1")});
    bulk_revocation.bulk_revoke.reason = slice_str("ticket closed");
    struct store_outcome outcome = apply_and_record(store, bulk_revocation, T0, &telling);
    expect_eq(telling.ended, outcome.revision + 2,
              "it also revokes the grants that the long one selects, because its barrier must not wait");
    expect(store_get(store, fixture_id(MANY + 1), &grant));
    expect(slice_equal(grant.reason, slice_str("ticket closed")));
    advance_to_end(store, &telling);
    expect_eq(telling.grants, MANY);
    expect_eq(telling.n_revoked, MANY + 1, "each ends once (G4)");
    store_free(store);
}

#define LARGE_GRANTS 900u

static uint64_t count_live(const struct store *store)
{
    struct store_counts counts;
    store_counts(store, &counts);
    return counts.live;
}

/* Returns a store with few enough grants for one batch, whose events exceed LIMIT_BATCH_EVENT_BYTES. */
static struct store *new_store_with_large_grants(void)
{
    struct store *store = fixture_store(NULL);
    char justification[LIMIT_JUSTIFICATION];
    memset(justification, 'x', sizeof justification);
    for (uint64_t number = 1; number <= LARGE_GRANTS; number++) {
        struct command command = fixture_request(number);
        command.request.terms.justification = slice_of(justification, sizeof justification);
        fixture_must(store, command, T0);
        approve_grant(store, number);
    }
    return store;
}

Test(store_bulk_revocations, G11_the_size_of_its_events_limits_a_batch)
{
    const struct command commands[] = {by_subject("user:dev1"), by_resource("db/*"),
                                       bulk_revocation_of((struct store_filter){.person = slice_str("user:dev1")}),
                                       fixture_advance(1000)};
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        struct store *store = new_store_with_large_grants();
        struct telling telling = {0};
        const int64_t time_ms = commands[i].type == COMMAND_ADVANCE ? T0 + 60000 : T0;
        uint32_t batches = 0;
        for (; count_live(store) > 0 && batches < 10; batches++, telling.bytes = 0) {
            (void)apply_and_record(store, batches == 0 ? commands[i] : fixture_advance(1000), time_ms, &telling);
            expect(telling.bytes < LIMIT_BATCH_EVENT_BYTES + 4096, "command %zu", i);
            struct buf snapshot = fixture_snapshot(store, 65536);
            struct store *restored = fixture_restore(buf_slice(&snapshot), 65536, NULL, NULL);
            expect(restored != NULL && fixture_same_digest(store, restored));
            store_free(restored);
            buf_free(&snapshot);
        }
        expect_eq(count_live(store), 0);
        expect(batches > 1, "command %zu", i);
        expect_eq(telling.grants, commands[i].type == COMMAND_ADVANCE ? 0 : LARGE_GRANTS);
        store_free(store);
    }
}

Test(store_bulk_revocations, the_barrier_is_open_from_the_beginning_and_has_its_revision_at_the_end)
{
    struct store *store = fixture_store(NULL);
    struct telling telling = {0};
    struct barrier barrier;
    activate_grants(store, 1, MANY);
    struct store_outcome outcome = apply_and_record(store, by_resource("db/prod/*"), T0, &telling);
    expect(store_barrier_get(store, outcome.revision, &barrier));
    expect_eq(barrier.revision, 0);
    expect_not(barrier.done);
    expect(slice_equal(barrier.scope, slice_str("db/prod/*")));
    advance_to_end(store, &telling);
    expect(store_barrier_get(store, outcome.revision, &barrier));
    expect_eq(barrier.revision, telling.ended);
    expect_eq(barrier.grants, MANY);
    outcome = apply_and_record(store, by_subject("user:dev1"), T0, &telling);
    expect(store_barrier_get(store, outcome.revision, &barrier));
    expect(slice_equal(barrier.scope, slice_str("*")));
    store_free(store);
}

Test(store_bulk_revocations, concurrent_bulk_revocations_are_limited)
{
    struct store *store = fixture_store(NULL);
    struct telling telling = {0};
    activate_grants(store, 1, MANY);
    for (uint32_t i = 0; i < LIMIT_BULK_REVOCATIONS - LIMIT_BULK_REVOCATIONS_RESERVED; i++)
        expect_eq(apply_and_record(store, by_resource("db/*"), T0, &telling).error.code, LAPSE_OK);
    expect_eq(apply_and_record(store, by_resource("db/*"), T0, &telling).error.code, LAPSE_RESOURCE_EXHAUSTED);
    struct store *copy = copy_of(store);
    expect_eq(apply_and_record(copy, by_resource("db/*"), T0, &telling).error.code, LAPSE_RESOURCE_EXHAUSTED);
    store_free(copy);
    expect_eq(apply_and_record(store, by_subject("user:dev2"), T0, &telling).error.code, LAPSE_OK, "a short one");
    advance_to_end(store, &telling);
    expect_eq(telling.n_revoked, MANY);
    expect_eq(apply_and_record(store, by_resource("db/*"), T0, &telling).error.code, LAPSE_OK);
    store_free(store);
}

static struct command offboard_command(const char *who)
{
    return (struct command){.type = COMMAND_OFFBOARD,
                            .principal = slice_str("user:ops"),
                            .offboard = {.subject = slice_str(who), .reason = slice_str("left")}};
}

Test(store_bulk_revocations, offboardings_succeed_when_other_bulk_revocations_have_reached_the_limit)
{
    struct store *store = fixture_store(NULL);
    struct telling telling = {0};
    activate_grants(store, 1, MANY);
    for (uint32_t i = 0; i < LIMIT_BULK_REVOCATIONS - LIMIT_BULK_REVOCATIONS_RESERVED; i++)
        (void)apply_and_record(store, by_resource("db/*"), T0, &telling);
    for (uint32_t i = 0; i < LIMIT_BULK_REVOCATIONS_RESERVED - 1; i++)
        fixture_must(store, offboard_command("user:dev1"), T0);
    struct store_outcome outcome = fixture_apply(store, offboard_command("user:dev1"), T0);
    expect_eq(outcome.error.code, LAPSE_RESOURCE_EXHAUSTED);
    expect_not_null(strstr(outcome.error.message, "lock the subject meanwhile"), "%s", outcome.error.message);
    /* Offboarding a person with few grants needs no slot in the queue of bulk revocations. */
    fixture_must(store, offboard_command("user:dev2"), T0);
    struct store *copy = copy_of(store);
    advance_to_end(copy, &telling);
    fixture_must(copy, offboard_command("user:dev1"), T0);
    store_free(copy);
    store_free(store);
}

/* Runs the bulk revocation in two stores, and restores one of them from its snapshot before each batch. Both stores
 * must have the same events, digests and snapshots. */
static void restored_goes_on_equally(struct command bulk_revocation, uint32_t n)
{
    struct store *store = fixture_store(NULL);
    struct telling a = {0}, b = {0};
    struct command root = fixture_request(1);
    root.request.terms.resource = slice_str("db/*");
    root.request.terms.duration_ms = 600000;
    fixture_open(store, "P");
    fixture_must(store, root, T0);
    approve_grant(store, 1);
    /* The order of the grants' IDs differs from the order of their requests, and so does the order of their slots in a
     * restored store. */
    for (uint64_t i = 0; i < n; i++) {
        struct command command = fixture_request(2 + (i * 7919) % n);
        command.request.terms.subject = slice_str("user:dev1");
        command.request.terms.ticket = slice_str("T-1");
        command.request.terms.policy = slice_str("P");
        command.request.terms.parent = fixture_id(1);
        if (i % 5 == 0)
            command.request.terms.pending_until_ms = T0 + 3;
        if (i % 50 == 7)
            command.principal = slice_str("user:req2");
        fixture_must(store, command, T0);
        if (i % 6 != 0) /* at most LIMIT_PENDING_PER_REQUESTER stay pending */
            approve_grant(store, 2 + (i * 7919) % n);
    }
    struct store *copy = copy_of(store), *by_id = copy_of(store);
    store_free(store);
    store = by_id;
    int64_t now = T0;
    uint32_t every = getenv("LAPSE_FEW") == NULL ? 1 : 50; /* batches between two restores */
    (void)apply_and_record(store, bulk_revocation, now, &a);
    (void)apply_and_record(copy, bulk_revocation, now, &b);
    expect_eq(a.ended, 0);
    for (uint32_t i = 0; a.ended == 0; i++) {
        expect(i < 200, "it comes to an end");
        if (i % every == 0) {
            struct store *next = copy_of(copy);
            store_free(copy);
            copy = next;
        }
        now += i % 3 == 0;
        struct command advance = fixture_advance(1 + (i * 97 + 900) % 2000);
        (void)apply_and_record(store, advance, now, &a);
        (void)apply_and_record(copy, advance, now, &b);
        expect_eq(a.hash, b.hash, "slice %u", i);
        expect(i % every != 0 || fixture_same_digest(store, copy), "slice %u", i);
        expect_eq(store_next_due_ms(store), store_next_due_ms(copy));
    }
    expect_eq(a.n_events, b.n_events);
    expect(a.grants >= n / 60);
    store_free(store);
    store_free(copy);
}

Test(store_bulk_revocations, continues_after_a_restore_during_an_index_scan)
{
    restored_goes_on_equally(by_subject("user:dev1"), MANY);
    restored_goes_on_equally(bulk_revocation_of((struct store_filter){.approver = slice_str("user:app1")}), 2 * MANY);
    restored_goes_on_equally(bulk_revocation_of((struct store_filter){.ticket = slice_str("T-1")}), MANY);
    restored_goes_on_equally(bulk_revocation_of((struct store_filter){.policy = slice_str("P")}), MANY);
    restored_goes_on_equally(by_resource("db/prod/orders"), MANY);
}

Test(store_bulk_revocations, continues_after_a_restore_during_a_scan_with_few_matches)
{
    struct command bulk_revocation = by_subject("user:dev1");
    bulk_revocation.bulk_revoke.filter.requester = slice_str("user:req2");
    restored_goes_on_equally(bulk_revocation, 3 * LIMIT_BULK_REVOCATION_INDEX_SCAN + 100);
}

Test(store_bulk_revocations, continues_after_a_restore_during_a_scan_of_children)
{
    restored_goes_on_equally(bulk_revocation_of((struct store_filter){.parent = fixture_id(1)}), MANY);
}

Test(store_bulk_revocations, continues_after_a_restore_while_it_collects_or_revokes_grants)
{
    restored_goes_on_equally(by_resource("db/prod/*"), 2 * LIMIT_BULK_REVOCATION_SCAN + 1000);
    restored_goes_on_equally(
        bulk_revocation_of((struct store_filter){.requester = slice_str("user:req1"), .states = 1u << GRANT_ACTIVE}),
        2 * MANY);
}
