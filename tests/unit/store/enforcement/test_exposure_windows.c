/* Exposures that describe their grants by a window instead of a list (E3 in docs/design/exposures.md). */
#include <stdio.h>

#include "base/minmax.h"
#include "proto/command/receipts.h"
#include "proto/grant/lock.h"
#include "proto/model.h"
#include "store/changes/objects.h"
#include "store/enforcement/limits.h"
#include "store/exposures.h"
#include "store/state/internal.h"
#include "tests/unit/store/tasks_fixture.h"
#include "tests/unit/unit.h"

#define DAY_MS (24LL * HOUR_MS)
#define FILLER "spiffe://a/filler"

/* --- Helpers. They apply each command at the store's current time. ------------------------------------------------ */

static uint64_t must_apply(struct store *store, struct command command)
{
    return fixture_must(store, command, T0).revision;
}

static void advance_by(struct store *store, int64_t duration_ms)
{
    const int64_t time_ms = store_time_ms(store) + duration_ms;
    fixture_must(store, fixture_advance(1), time_ms);
    tasks_advance(store, time_ms);
}

/* Ends the grants that are due within `duration_ms`, and then lets the store remove them. */
static void outlast_retention(struct store *store, int64_t duration_ms)
{
    advance_by(store, duration_ms);
    advance_by(store, HOUR_MS);
}

/* A grant on mcp/work starts a task, and a grant on db/manual needs an approver. All others are automatic. */
static struct store *new_store(void)
{
    struct store *store = store_with_issuer();
    struct slice all = S("*"), resources[] = {S("mcp/work"), S("db/manual"), all};
    struct policy_rule rules[] = {
        {.name = S("work"), .automatic = true, .budget = {.time_ms = 4 * HOUR_MS, .helpers = 8, .pause_ms = 1}},
        {.name = S("manual")},
        {.name = S("rest"), .automatic = true}};
    for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
        rules[i].requesters = rules[i].subjects = (struct policy_patterns){&all, 1};
        rules[i].resources = (struct policy_patterns){&resources[i], 1};
        rules[i].delegation_depth = 3;
    }
    must_apply(store, give_roles("spiffe://a/*", ROLE_REQUESTER));
    must_apply(store, fixture_applying(&(struct policy){.name = S("p"), .rules = rules, .n_rules = ARRAY_LEN(rules)}));
    return store;
}

static void add_point(struct store *store, uint64_t instance, const char *scope, enum termination_mode ends)
{
    char id[32];
    (void)snprintf(id, sizeof id, "pod-%d", (int)instance);
    struct command command = fixture_register(id, instance, scope);
    command.register_point.ends = ends;
    command.register_point.lists_presenters = store_level(store) >= LEVEL_SEVENTH;
    must_apply(store, command);
}

static void activate(struct store *store, uint64_t number, const char *subject, const char *resource,
                     int64_t duration_ms)
{
    struct command command = task_request(number, subject, NULL, resource);
    command.request.terms.duration_ms = duration_ms;
    must_apply(store, command);
}

static void add_fillers(struct store *store, const char *resource, int64_t duration_ms)
{
    for (uint64_t i = 0; i <= LIMIT_EXPOSURE_GRANTS; i++)
        activate(store, 1000000 + i, FILLER, resource, duration_ms);
}

static struct command revocation_by(struct store_filter filter)
{
    return (struct command){.type = COMMAND_BULK_REVOKE, .principal = S("user:ops"), .bulk_revoke.filter = filter};
}

static struct command offboard_command(const char *person)
{
    return (struct command){
        .type = COMMAND_OFFBOARD, .principal = S("user:ops"), .offboard = {.subject = S(person), .reason = S("left")}};
}

static struct command lock_command(enum lock_kind kind, const char *target)
{
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    expect(lapse_is_ok(lock_encode(&(struct lock){.kind = kind, .target = S(target), .reason = S("stolen")}, &value)));
    const struct command command = {.type = COMMAND_LOCK, .principal = S("user:ops"), .lock.lock = keep(&value)};
    buf_free(&value);
    return command;
}

/* Finishes bulk revocations, and lets the points confirm all open barriers. */
static void confirm_barriers(struct store *store)
{
    struct barrier barrier = {.id = 0};
    struct random_id instance;
    advance_by(store, 0);
    while (store_barrier_next_open(store, barrier.id, &barrier))
        for (uint32_t at = 0; store_barrier_next_waiting(store, barrier.id, &at, &instance);) {
            uint64_t number;
            memcpy(&number, instance.bytes, sizeof number);
            must_apply(store, fixture_receipt(barrier.id, number, RECEIPT_ENFORCED, T0));
        }
}

static bool is_enforced(struct store *store, struct command command)
{
    const uint64_t id = must_apply(store, command);
    confirm_barriers(store);
    expect(points_barrier(store, id).done);
    return points_barrier(store, id).outcome == OUTCOME_ENFORCED;
}

struct listing {
    uint32_t n;
    struct exposure last;
};

static bool note_exposure(void *arg, const struct exposure *exposure, struct slice cursor)
{
    (void)cursor;
    struct listing *listing = arg;
    listing->n++;
    listing->last = *exposure;
    return true;
}

static struct listing list_for(const struct store *store, const char *subject)
{
    struct listing listing = {0};
    store_exposure_list(store, &(struct exposure_selector){.subject = S(subject), .include_check_only = true}, S(""),
                        note_exposure, &listing);
    return listing;
}

static uint32_t count_objects(const struct store *store, enum object_kind kind)
{
    return store->objects.kinds[kind].n;
}

static const char *format_name(const char *prefix, uint64_t number, char name[64])
{
    (void)snprintf(name, 64, "%s%d", prefix, (int)number);
    return name;
}

/* --- Registered instances ----------------------------------------------------------------------------------------- */

#define EARLY "spiffe://a/early"
#define UNRELATED "spiffe://a/unrelated"

/* Registers an instance of the process 1. */
static void add_instance(struct store *store, uint64_t instance)
{
    struct command command = fixture_register("pod", instance, "db/*");
    command.register_point.ends = TERMINATION_WHILE_RUNNING;
    command.register_point.process = fixture_random_id(1);
    command.register_point.lists_presenters = store_level(store) >= LEVEL_SEVENTH;
    must_apply(store, command);
}

/* Returns a store with instance 1. EARLY's grant has expired at the revision `*confirmed`, and AGENT's grant
 * afterwards. HELPER's grant is active. */
static struct store *store_with_expired_grants(uint64_t *confirmed)
{
    struct store *store = new_store();
    add_instance(store, 1);
    activate(store, 1, EARLY, "db/orders", MINUTE_MS);
    activate(store, 2, AGENT, "db/orders", 2 * MINUTE_MS);
    activate(store, 3, HELPER, "db/orders", DAY_MS);
    activate(store, 4, UNRELATED, "web/shop", DAY_MS);
    advance_by(store, MINUTE_MS);
    *confirmed = store_revision(store);
    advance_by(store, MINUTE_MS);
    return store;
}

/* Offboards the person. Instance 1 has confirmed only the revision `confirmed`, and misses its deadline. */
static bool is_enforced_unconfirmed(struct store *store, const char *person, uint64_t confirmed)
{
    const uint64_t id = must_apply(store, offboard_command(person));
    const struct receipt receipt = {id, fixture_random_id(1), RECEIPT_FAILED, T0, .confirmed_revision = confirmed};
    struct buf bytes;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    expect(lapse_is_ok(receipts_add(&bytes, &receipt)));
    advance_by(store, 0);
    must_apply(store, (struct command){.type = COMMAND_RECORD_RECEIPTS, .record_receipts.receipts = buf_slice(&bytes)});
    buf_free(&bytes);
    expect(points_barrier(store, id).done);
    return points_barrier(store, id).outcome == OUTCOME_ENFORCED;
}

static void report_truncated(struct store *store, uint64_t instance, uint64_t version, uint64_t after_revision)
{
    const struct exposure_report report = {
        .version = version, .revision = store_revision(store), .truncated = true, .after_revision = after_revision};
    must_apply(store, fixture_report(instance, report, NULL, 0));
}

Test(store_exposure_windows, E3_a_missed_confirmation_concerns_only_the_grants_since_the_last_confirmation)
{
    uint64_t confirmed;
    struct store *store = store_with_expired_grants(&confirmed);
    expect(is_enforced_unconfirmed(store, UNRELATED, confirmed));
    expect(is_enforced_unconfirmed(store, EARLY, confirmed));
    expect_not(is_enforced_unconfirmed(store, HELPER, confirmed));
    activate(store, 5, HELPER2, "db/orders", MINUTE_MS);
    outlast_retention(store, MINUTE_MS);
    expect_neq(fixture_state(store, 2), 0);
    expect_neq(fixture_state(store, 5), 0);
    store = tasks_restored(store);
    expect_not(is_enforced_unconfirmed(store, AGENT, 0));
    expect_not(is_enforced_unconfirmed(store, HELPER2, 0));
    expect_eq(list_for(store, UNRELATED).n, 0);
    points_finish(store);
}

Test(store_exposure_windows, E3_a_missed_confirmation_concerns_any_presenter_of_a_bearer_token)
{
    uint64_t confirmed;
    struct store *store = store_with_expired_grants(&confirmed);
    struct command token = fixture_about(COMMAND_SET_TOKEN, 4, UNRELATED);
    token.set_token.token_sha256 = key(4);
    must_apply(store, token);
    expect(is_enforced_unconfirmed(store, "user:dev1", confirmed), "the token's grant is outside the scope");
    token = fixture_about(COMMAND_SET_TOKEN, 3, HELPER);
    token.set_token.token_sha256 = key(3);
    must_apply(store, token);
    expect_not(is_enforced_unconfirmed(store, "user:dev2", confirmed));
    points_finish(store);
}

Test(store_exposure_windows, E6_the_window_of_a_truncated_report_only_grows)
{
    uint64_t confirmed;
    struct store *store = store_with_expired_grants(&confirmed);
    report_truncated(store, 1, 2, confirmed);
    report_truncated(store, 1, 3, store_revision(store));
    expect(is_enforced(store, offboard_command(UNRELATED)));
    expect(list_for(store, EARLY).n == 0 && list_for(store, AGENT).n == 1 && list_for(store, HELPER).n == 1);
    report_truncated(store, 1, 4, confirmed - 1);
    expect(list_for(store, EARLY).n == 1 && list_for(store, UNRELATED).n == 0);
    report_truncated(store, 1, 5, 0);
    report_truncated(store, 1, 6, confirmed);
    expect_eq(list_for(store, UNRELATED).n, 1);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    expect(list_for(store, UNRELATED).last.grants_dropped);
    points_finish(store);
}

Test(store_exposure_windows, E6_the_window_of_a_truncated_report_passes_to_the_next_instance)
{
    for (int is_widened = 0; is_widened < 2; is_widened++) {
        uint64_t confirmed;
        struct store *store = store_with_expired_grants(&confirmed);
        if (is_widened)
            add_fillers(store, "db/orders", DAY_MS);
        report_truncated(store, 1, 2, confirmed);
        struct command end = points_end(1, POINT_END_LEASE_EXPIRED);
        end.deregister_point.confirmed_revision = store_revision(store);
        must_apply(store, end);
        expect_eq(list_for(store, AGENT).last.kind, EXPOSURE_ABSENT);
        expect(list_for(store, EARLY).n == 0 && list_for(store, UNRELATED).n == 0);
        add_instance(store, 2);
        report_truncated(store, 2, 2, 1);
        points_settle(store, store_revision(store));
        outlast_retention(store, 0);
        store = tasks_restored(store);
        expect(list_for(store, AGENT).n == 1 && list_for(store, AGENT).last.kind == EXPOSURE_TRUNCATED);
        expect(list_for(store, EARLY).n == 0 && list_for(store, UNRELATED).n == 0);
        must_apply(store, points_end(2, POINT_END_LEASE_EXPIRED));
        expect(list_for(store, AGENT).last.grants_dropped, "a list or a scan would miss the removed grant");
        points_finish(store);
    }
}

Test(store_exposure_windows, E6_sessions_of_an_earlier_instance_have_no_window_without_its_exposure)
{
    uint64_t confirmed;
    struct store *store = store_with_expired_grants(&confirmed);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    must_apply(store, fixture_attest(list_for(store, AGENT).last.id, (struct exposure_selector){.grant = {{0}}}));
    add_instance(store, 2);
    report_truncated(store, 2, 2, 1);
    expect_eq(list_for(store, AGENT).n, 1);
    points_finish(store);
}

/* Instance 1 reports a session under the grant, and ends. Instance 2 then sends a report that omits the session. */
static void omit_earlier_session(struct store *store, uint64_t grant, const char *subject, const char *presenter)
{
    const struct unverified_session session = {.id = fixture_random_id(9),
                                               .grants = fixture_unverified(9, grant).grants,
                                               .subject = S(subject),
                                               .presenter = S(presenter)};
    must_apply(store, fixture_report(1, (struct exposure_report){2, store_revision(store)}, &session, 1));
    struct command end = points_end(1, POINT_END_LEASE_EXPIRED);
    end.deregister_point.confirmed_revision = store_revision(store);
    must_apply(store, end);
    add_instance(store, 2);
    report_truncated(store, 2, 2, 1);
}

Test(store_exposure_windows, E6_a_truncated_report_keeps_the_presenter_of_a_session_of_an_earlier_instance_exposed)
{
    for (int is_other = 0; is_other < 2; is_other++) {
        uint64_t confirmed;
        struct store *store = store_with_expired_grants(&confirmed);
        omit_earlier_session(store, 2, AGENT, is_other ? HELPER2 : AGENT);
        expect_eq(is_enforced(store, lock_command(LOCK_SUBJECT, HELPER2)), !is_other);
        points_finish(store);
    }
}

Test(store_exposure_windows, E6_a_leftover_of_an_old_grant_stays_exposed_across_a_truncated_report)
{
    uint64_t confirmed;
    struct store *store = store_with_expired_grants(&confirmed);
    advance_by(store, 50 * MINUTE_MS);
    omit_earlier_session(store, 2, AGENT, AGENT);
    points_settle(store, store_revision(store));
    advance_by(store, 24 * MINUTE_MS);
    expect_eq(fixture_state(store, 2), 0);
    must_apply(store, points_end(2, POINT_END_LEASE_EXPIRED));
    expect_not(is_enforced(store, offboard_command(AGENT)));
    points_finish(store);
}

Test(store_exposure_windows, E6_a_scan_is_incomplete_once_an_old_grant_of_an_inherited_window_is_removed)
{
    uint64_t confirmed;
    struct store *store = store_with_expired_grants(&confirmed);
    add_fillers(store, "db/orders", DAY_MS);
    advance_by(store, 50 * MINUTE_MS);
    report_truncated(store, 1, 2, confirmed);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    advance_by(store, 24 * MINUTE_MS);
    expect_eq(fixture_state(store, 2), 0);
    expect(list_for(store, AGENT).last.grants_dropped);
    points_finish(store);
}

Test(store_exposure_windows, E6_repeated_lease_expiries_lose_no_grant_of_a_truncated_report)
{
    for (int is_widened = 0; is_widened < 2; is_widened++) {
        uint64_t confirmed, instance = 1;
        struct store *store = store_with_expired_grants(&confirmed);
        if (is_widened)
            add_fillers(store, "db/orders", DAY_MS);
        report_truncated(store, instance, 2, confirmed);
        for (; fixture_state(store, 2) != 0; instance++) {
            must_apply(store, points_end(instance, POINT_END_LEASE_EXPIRED));
            add_instance(store, instance + 1);
            report_truncated(store, instance + 1, 2, 1);
            points_settle(store, store_revision(store));
            advance_by(store, 6 * MINUTE_MS);
        }
        must_apply(store, points_end(instance, POINT_END_LEASE_EXPIRED));
        expect(list_for(store, AGENT).last.grants_dropped, "a list or a scan would miss the removed grant");
        points_finish(store);
    }
}

/* --- The settled revision ----------------------------------------------------------------------------------------- */

/* Simulates two outages, between which the cluster runs too briefly for a lease to expire. */
static void pass_two_outages(struct store *store)
{
    advance_by(store, HOUR_MS + 2 * MINUTE_MS);
    advance_by(store, 7 * MINUTE_MS);
}

Test(store_exposure_windows, G5_a_grant_outlasts_any_outage_until_every_instance_has_confirmed_its_end)
{
    enum { LOST, TRUNCATED, CONFIRMED, CASES };
    for (int i = LOST; i < CASES; i++) {
        uint64_t confirmed;
        struct store *store = store_with_expired_grants(&confirmed);
        const uint64_t ended = store_revision(store);
        expect_eq(store_unsettled_revision(store), confirmed);
        points_settle(store, i == CONFIRMED ? ended : confirmed);
        points_settle(store, 1); /* A delayed proposal changes nothing. */
        store = tasks_restored(store);
        expect(fixture_state(store, 1) == GRANT_EXPIRED && store_unsettled_revision(store) == 0);
        pass_two_outages(store);
        expect(fixture_state(store, 1) == 0 && (fixture_state(store, 2) == 0) == (i == CONFIRMED));
        expect_eq(store_unsettled_revision(store), i == CONFIRMED ? 0 : ended);
        if (i == TRUNCATED) {
            report_truncated(store, 1, 2, confirmed);
            points_settle(store, store_revision(store));
        } else {
            must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
        }
        advance_by(store, 0);
        expect_eq(fixture_state(store, 2) == 0, i != LOST);
        expect_eq(is_enforced(store, offboard_command(AGENT)), i == CONFIRMED, "case %d", i);
        expect(is_enforced(store, offboard_command(UNRELATED)));
        points_finish(store);
    }
}

Test(store_exposure_windows, E3_the_settled_revision_covers_no_later_end)
{
    uint64_t confirmed;
    struct store *store = store_with_expired_grants(&confirmed);
    points_settle(store, store_revision(store) + 100);
    outlast_retention(store, DAY_MS);
    expect(fixture_state(store, 2) == 0 && fixture_state(store, 3) == GRANT_EXPIRED);
    must_apply(store, points_end(1, POINT_END_LEFT));
    advance_by(store, 0);
    expect_eq(fixture_state(store, 3), 0, "no instance is registered");
    points_finish(store);
}

Test(store_exposure_windows, E3_a_window_shows_that_its_old_grants_were_removed_right_after_the_end_of_the_instance)
{
    uint64_t confirmed;
    struct store *store = store_with_expired_grants(&confirmed);
    add_fillers(store, "db/orders", DAY_MS);
    pass_two_outages(store);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    expect_not(list_for(store, AGENT).last.grants_dropped);
    advance_by(store, 0);
    expect(fixture_state(store, 2) == 0 && list_for(store, AGENT).last.grants_dropped);
    expect_eq(list_for(store, UNRELATED).n, 0);
    points_finish(store);
}

/* Only the task links its AI agent to the grant that a helper has requested for itself. */
Test(store_exposure_windows, G5_a_task_outlasts_its_retention_until_the_ends_of_its_grants_are_confirmed)
{
    for (int is_confirmed = 0; is_confirmed < 2; is_confirmed++) {
        struct store *store = new_store();
        add_instance(store, 1);
        activate(store, 1, AGENT, "mcp/work", MINUTE_MS);
        must_apply(store, task_request(2, AGENT, HELPER, "web/shop"));
        activate(store, 3, HELPER, "db/orders", 2 * MINUTE_MS);
        advance_by(store, MINUTE_MS);
        points_settle(store, store_revision(store));
        advance_by(store, 4 * HOUR_MS);
        if (is_confirmed)
            points_settle(store, store_revision(store));
        pass_two_outages(store);
        expect_eq(count_objects(store, OBJECT_TASK), !is_confirmed);
        must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
        expect_eq(is_enforced(store, offboard_command(AGENT)), is_confirmed);
        expect(is_enforced(store, offboard_command(UNRELATED)));
        points_finish(store);
    }
}

/* --- Removed relatives -------------------------------------------------------------------------------------------- */

/* Returns AGENT's request to extend the grant `previous` by `duration_ms`, with a ticket of its own. */
static struct command extension_command(uint64_t number, uint64_t previous, const char *ticket, int64_t duration_ms)
{
    return (struct command){.type = COMMAND_REQUEST,
                            .principal = S(AGENT),
                            .request = {.grant = fixture_id(number),
                                        .terms = {.extends = fixture_id(previous),
                                                  .justification = S("unfinished"),
                                                  .ticket = S(ticket),
                                                  .duration_ms = duration_ms}}};
}

static struct command revoke_command(uint64_t number)
{
    return fixture_about(COMMAND_REVOKE, number, "user:ops");
}

/* Lets the store remove all grants that end within `duration_ms`, unless an exposure names them. */
static void remove_ended(struct store *store, int64_t duration_ms)
{
    advance_by(store, duration_ms);
    points_settle(store, store_revision(store));
    advance_by(store, HOUR_MS);
}

/* Returns a store at `level` with instance 1, which supports the newest level. */
static struct store *store_at_level(uint32_t level)
{
    fixture_use_level(level);
    struct store *store = new_store();
    struct command point = fixture_register("pod", 1, "db/*");
    point.register_point.ends = TERMINATION_WHILE_RUNNING;
    point.register_point.feature_level = level_newest();
    must_apply(store, point);
    return store;
}

/* Raises the level if necessary, and returns the store that the snapshot yields. */
static struct store *raise_and_restore(struct store *store)
{
    if (store_level(store) < LEVEL_SIXTH)
        must_apply(store, fixture_raise_level(LEVEL_SIXTH));
    return tasks_restored(store);
}

/* Reports HELPER's session under a grant that the store does not have. */
static void report_removed_grant(struct store *store, uint64_t number)
{
    struct unverified_session session = fixture_unverified(9, number);
    session.subject = S(HELPER);
    session.resource = S("db/orders");
    expect_eq(fixture_state(store, number), 0);
    must_apply(store, fixture_report(1, (struct exposure_report){2, store_revision(store)}, &session, 1));
}

Test(store_exposure_windows, G5_a_revocation_fails_while_a_removed_derived_grant_has_a_session)
{
    for (uint32_t level = LEVEL_FIFTH; level <= LEVEL_SIXTH; level++) {
        struct store *store = store_at_level(level);
        activate(store, 1, AGENT, "db/orders", DAY_MS);
        activate(store, 2, AGENT, "db/orders", DAY_MS);
        activate(store, 3, UNRELATED, "db/orders", DAY_MS);
        struct command child = task_request(4, AGENT, HELPER, "db/orders");
        child.request.terms.parent = fixture_id(1);
        must_apply(store, child);
        child.request.grant = fixture_id(5);
        child.request.terms.parent = fixture_id(2);
        must_apply(store, child);
        remove_ended(store, MINUTE_MS);
        report_removed_grant(store, 4);
        expect_eq(is_enforced(store, revoke_command(2)), level == LEVEL_FIFTH, "the rules of level 5 must not change");
        store = raise_and_restore(store);
        activate(store, 6, UNRELATED, "db/orders", DAY_MS);
        expect_not(is_enforced(store, revoke_command(1)), "level %u", level);
        expect_eq(is_enforced(store, revoke_command(3)), level == LEVEL_SIXTH, "only an older grant lacks its marks");
        expect(is_enforced(store, revoke_command(6)));
        points_finish(store);
    }
}

Test(store_exposure_windows, G5_a_revocation_fails_while_a_child_of_a_removed_extension_has_a_session)
{
    struct store *store = store_at_level(LEVEL_SIXTH);
    activate(store, 1, AGENT, "db/orders", DAY_MS);
    must_apply(store, extension_command(2, 1, "T-2", HOUR_MS));
    struct command child = task_request(3, AGENT, HELPER, "db/orders");
    child.request.terms.parent = fixture_id(2);
    must_apply(store, child);
    expect(is_enforced(store, revocation_by((struct store_filter){.ticket = S("T-2")})));
    remove_ended(store, 0);
    store = tasks_restored(store);
    expect_eq(fixture_state(store, 2), 0);
    report_removed_grant(store, 3);
    expect_not(is_enforced(store, revoke_command(1)));
    points_finish(store);
}

/* The exposure lists only the first grant, and stands for the sessions that have moved to its extension (P10). */
Test(store_exposure_windows, G5_a_command_that_covers_a_removed_extension_matches_the_exposure_of_its_predecessor)
{
    enum { NOT_EXTENDED, EXTENDED, EXTENDED_AT_LEVEL_5, CASES };
    const struct command covering[] = {
        revocation_by((struct store_filter){.ticket = S("T-2")}),
        {.type = COMMAND_VERIFY_REVOCATIONS, .principal = S("user:ops")},
    };
    const struct command unrelated[] = {
        revocation_by((struct store_filter){.ticket = S("T-2"), .subject = S(UNRELATED)}),
        {.type = COMMAND_VERIFY_REVOCATIONS, .principal = S("user:ops"), .verify_revocations.requester = S(UNRELATED)},
    };
    for (int i = NOT_EXTENDED; i < CASES; i++) {
        struct store *store = store_at_level(i == EXTENDED_AT_LEVEL_5 ? LEVEL_FIFTH : LEVEL_SIXTH);
        activate(store, 1, AGENT, "db/orders", MINUTE_MS);
        must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
        if (i != NOT_EXTENDED)
            must_apply(store, extension_command(2, 1, "T-2", HOUR_MS));
        expect_eq(is_enforced(store, covering[0]), i == NOT_EXTENDED);
        remove_ended(store, MINUTE_MS);
        store = raise_and_restore(store);
        expect(fixture_state(store, 1) == GRANT_EXPIRED && fixture_state(store, 2) == 0);
        for (size_t k = 0; k < ARRAY_LEN(covering); k++) {
            expect_eq(is_enforced(store, covering[k]), i == NOT_EXTENDED, "case %d, command %zu", i, k);
            expect(is_enforced(store, unrelated[k]), "case %d, command %zu", i, k);
        }
        points_finish(store);
    }
}

Test(store_exposure_windows, G5_a_barrier_whose_extension_is_removed_at_the_capacity_limit_still_covers_the_series)
{
    struct store *store = store_at_level(LEVEL_SIXTH);
    activate(store, 1, AGENT, "db/orders", MINUTE_MS);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    must_apply(store, extension_command(2, 1, "T-2", HOUR_MS));
    activate(store, 3, UNRELATED, "db/other", DAY_MS);
    add_instance(store, 2);
    advance_by(store, MINUTE_MS);
    const uint64_t covering = must_apply(store, revoke_command(2)), unrelated = must_apply(store, revoke_command(3));
    store->ended_max = 1;
    activate(store, 4, UNRELATED, "web/shop", MINUTE_MS);
    advance_by(store, MINUTE_MS);
    expect(fixture_state(store, 2) == 0 && fixture_state(store, 3) == 0);
    confirm_barriers(store);
    expect_eq(points_barrier(store, covering).outcome, OUTCOME_NOT_ENDED);
    expect_eq(points_barrier(store, unrelated).outcome, OUTCOME_ENFORCED);
    const struct command attestation =
        fixture_attest(list_for(store, AGENT).last.id, (struct exposure_selector){.grant = fixture_id(99)});
    expect_neq(fixture_apply(store, attestation, T0).error.code, LAPSE_OK, "an unknown ID selects no listed grant");
    store_free(store);
}

Test(store_exposure_windows, G5_revoking_the_last_extension_of_a_series_with_a_gap_waits_for_its_whole_task)
{
    struct store *store = store_at_level(LEVEL_SIXTH);
    add_point(store, 2, "mcp/*", TERMINATION_WHILE_RUNNING);
    activate(store, 1, AGENT, "mcp/work", MINUTE_MS);
    must_apply(store, points_end(2, POINT_END_LEASE_EXPIRED)); /* Its exposure keeps the first grant. */
    must_apply(store, extension_command(2, 1, "T-2", MINUTE_MS));
    must_apply(store, extension_command(3, 2, "T-3", 2 * HOUR_MS));
    activate(store, 4, AGENT, "db/orders", 2 * HOUR_MS);
    remove_ended(store, 2 * MINUTE_MS);
    expect(fixture_state(store, 1) == GRANT_EXPIRED && fixture_state(store, 2) == 0);
    const uint64_t id = must_apply(store, revocation_by((struct store_filter){.resource = S("mcp/work")}));
    advance_by(store, 0);
    expect_eq(fixture_state(store, 4), GRANT_REVOKED);
    expect_eq(points_barrier(store, id).points, 1, "the barrier must wait for the point of the task's other grant");
    points_finish(store);
}

Test(store_exposure_windows, G5_a_repeated_revocation_covers_a_task_whose_first_grant_is_removed)
{
    struct store *store = store_at_level(LEVEL_SIXTH);
    activate(store, 1, AGENT, "mcp/work", MINUTE_MS);
    must_apply(store, extension_command(2, 1, "T-2", 2 * HOUR_MS));
    activate(store, 3, AGENT, "db/orders", 2 * HOUR_MS);
    remove_ended(store, MINUTE_MS);
    expect_eq(fixture_state(store, 1), 0);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    for (int run = 0; run < 2; run++)
        expect_not(is_enforced(store, revocation_by((struct store_filter){.ticket = S("T-2")})), "run %d", run);
    expect(is_enforced(store, revocation_by((struct store_filter){.subject = S(UNRELATED)})));
    expect(is_enforced(store, offboard_command(UNRELATED)));
    points_finish(store);
}

Test(store_exposure_windows, the_extension_of_a_revoked_grant_is_not_approved_after_the_removal_of_that_grant)
{
    for (uint32_t level = LEVEL_FIFTH; level <= LEVEL_SIXTH; level++) {
        struct store *store = store_at_level(level);
        struct command first = task_request(1, AGENT, NULL, "db/manual");
        first.request.terms.ticket = S("T-1");
        must_apply(store, first);
        must_apply(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"));
        must_apply(store, extension_command(2, 1, "T-2", 3 * HOUR_MS));
        expect(is_enforced(store, revocation_by((struct store_filter){.ticket = S("T-1")})));
        remove_ended(store, 0);
        expect(fixture_state(store, 1) == 0 && fixture_state(store, 2) == GRANT_PENDING);
        expect_eq(fixture_apply(store, fixture_about(COMMAND_APPROVE, 2, "user:app1"), T0).error.code,
                  level == LEVEL_FIFTH ? LAPSE_OK : LAPSE_FAILED_PRECONDITION);
        points_finish(store);
    }
}

/* --- A large scope ------------------------------------------------------------------------------------------------ */

Test(store_exposure_windows, E3_a_lost_fleet_affects_only_the_users_of_100000_grants_also_after_their_removal)
{
    enum { GRANTS = 100000, FLEET = 1000, SAMPLES = 50 };
    struct store *store = new_store();
    char name[64], resource[64];
    for (uint64_t i = 1; i <= FLEET; i++)
        add_point(store, i, "web/*", TERMINATION_WHILE_RUNNING);
    for (uint64_t i = 0; i < GRANTS; i++)
        activate(store, 1 + i, format_name("spiffe://a/user", i, name), format_name("web/", i % 5000, resource),
                 DAY_MS);
    for (uint64_t i = 0; i < 2 * SAMPLES; i++)
        activate(store, 200000 + i, format_name("spiffe://a/outside", i, name), "db/orders", DAY_MS);
    for (uint64_t i = 1; i <= FLEET; i++)
        must_apply(store, points_end(i, POINT_END_LEASE_EXPIRED));
    advance_by(store, 1);
    for (uint64_t i = 0; i < 2 * SAMPLES; i++)
        activate(store, 300000 + i, format_name("spiffe://a/later", i, name), "web/later", DAY_MS);

    for (uint64_t round = 0; round < 2; round++) {
        for (uint64_t i = round * SAMPLES; i < (round + 1) * SAMPLES; i++) {
            expect_not(is_enforced(store, offboard_command(format_name("spiffe://a/user", i * 997, name))), "%s", name);
            expect(is_enforced(store, offboard_command(format_name("spiffe://a/outside", i, name))), "%s", name);
            expect(is_enforced(store, offboard_command(format_name("spiffe://a/later", i, name))), "%s", name);
        }
        expect_not(is_enforced(store, lock_command(LOCK_RESOURCE, format_name("web/", round, resource))));
        expect(is_enforced(store, lock_command(LOCK_RESOURCE, round == 0 ? "web/unused" : "web/later")));
        outlast_retention(store, 7 * DAY_MS);
        expect_eq(fixture_state(store, GRANTS), 0);
        store = tasks_restored(store);
    }
    store_free(store);
}

Test(store_exposure_windows, E3_a_window_excludes_confirmed_ends_and_its_summary_is_removed_with_it)
{
    struct store *store = new_store();
    add_point(store, 1, "web/*", TERMINATION_WHILE_RUNNING);
    add_fillers(store, "web/shop", HOUR_MS);
    activate(store, 1, AGENT, "web/shop", MINUTE_MS);
    activate(store, 2, HELPER, "web/shop", 2 * MINUTE_MS);
    advance_by(store, MINUTE_MS);
    struct command end = points_end(1, POINT_END_LEASE_EXPIRED);
    end.deregister_point.confirmed_revision = store_revision(store);
    advance_by(store, MINUTE_MS);
    must_apply(store, end);
    advance_by(store, 1);
    activate(store, 3, AGENT, "web/shop", MINUTE_MS);
    for (int round = 0; round < 3; round++) {
        expect(list_for(store, AGENT).n == 0 && list_for(store, HELPER).n == 1, "round %d", round);
        outlast_retention(store, DAY_MS);
    }
    expect_gt(count_objects(store, OBJECT_EXPOSURE_SUMMARY), 0);
    must_apply(store, fixture_attest(list_for(store, HELPER).last.id, (struct exposure_selector){0}));
    advance_by(store, 2 * LIMIT_SUMMARY_CLEANUP_MS);
    expect_eq(count_objects(store, OBJECT_EXPOSURE_SUMMARY), 0);
    points_finish(store);
}

Test(store_exposure_windows, E3_an_instance_that_has_not_confirmed_for_long_keeps_its_revoked_grant_exposed)
{
    struct store *store = new_store();
    add_point(store, 1, "web/*", TERMINATION_WHILE_RUNNING);
    activate(store, 1, AGENT, "web/shop", DAY_MS);
    must_apply(store, fixture_receipt(must_apply(store, offboard_command(AGENT)), 1, RECEIPT_FAILED, T0));
    outlast_retention(store, 0);
    expect_neq(fixture_state(store, 1), 0);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    expect_not(is_enforced(store, offboard_command(AGENT)));
    expect(is_enforced(store, offboard_command(HELPER)));
    points_finish(store);
}

Test(store_exposure_windows, E3_a_revocation_that_is_pending_during_a_long_outage_does_not_succeed)
{
    struct store *store = new_store();
    add_point(store, 1, "web/*", TERMINATION_WHILE_RUNNING);
    add_fillers(store, "web/shop", DAY_MS);
    activate(store, 1, AGENT, "web/shop", DAY_MS);
    activate(store, 2, HELPER, "db/orders", DAY_MS);
    const uint64_t id = must_apply(store, offboard_command(AGENT));
    outlast_retention(store, 0);
    expect_neq(fixture_state(store, 1), 0);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    expect(points_barrier(store, id).done);
    expect_eq(points_barrier(store, id).outcome, OUTCOME_NOT_ENDED);
    expect(is_enforced(store, fixture_about(COMMAND_REVOKE, 2, "user:ops")));
    points_finish(store);
}

Test(store_exposure_windows, E3_a_grant_that_expires_unconfirmed_before_a_long_outage_is_exposed)
{
    for (int n_outages = 1; n_outages <= 2; n_outages++) {
        struct store *store = new_store();
        add_point(store, 1, "web/*", TERMINATION_WHILE_RUNNING);
        add_point(store, 2, "db/*", TERMINATION_WHILE_RUNNING);
        activate(store, 1, AGENT, "web/shop", MINUTE_MS);
        activate(store, 2, HELPER, "db/orders", MINUTE_MS);
        advance_by(store, MINUTE_MS);
        for (int i = 0; i < n_outages; i++) {
            advance_by(store, 2 * HOUR_MS);
            store = tasks_restored(store);
        }
        advance_by(store, LIMIT_LEASE_MS_MAX + LIMIT_GRACE_MS_MAX);
        must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
        points_settle(store, store_revision(store));
        advance_by(store, 6 * MINUTE_MS);
        expect_eq(fixture_state(store, 2), 0);
        expect(list_for(store, AGENT).n == 1 && list_for(store, HELPER).n == 0);
        points_finish(store);
    }
}

Test(store_exposure_windows, E4_a_registration_with_the_id_of_an_ended_instance_keeps_its_exposure)
{
    for (int has_report = 0; has_report <= 1; has_report++) {
        struct store *store = new_store();
        add_point(store, 1, "web/*", TERMINATION_WHILE_RUNNING);
        activate(store, 1, AGENT, "web/shop", DAY_MS);
        must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
        add_point(store, 1, "web/*", TERMINATION_WHILE_RUNNING);
        if (has_report)
            must_apply(store, fixture_report(1, (struct exposure_report){2, store_revision(store)}, NULL, 0));
        must_apply(store, points_end(1, POINT_END_LEFT));
        expect_not(is_enforced(store, offboard_command(AGENT)));
        expect(is_enforced(store, offboard_command(HELPER)));
        points_finish(store);
    }
}

Test(store_exposure_windows, E7_a_grant_matches_the_window_of_its_removed_extension)
{
    struct store *store = new_store();
    add_point(store, 1, "web/*", TERMINATION_WHILE_RUNNING);
    add_point(store, 2, "web/shop", TERMINATION_WHILE_RUNNING);
    add_fillers(store, "web/other", DAY_MS);
    activate(store, 1, AGENT, "web/shop", MINUTE_MS);
    must_apply(store, points_end(2, POINT_END_LEASE_EXPIRED)); /* Its list keeps grant 1 in the store. */
    struct command command = task_request(2, AGENT, NULL, "web/shop");
    command.request.terms = (struct grant){.extends = fixture_id(1), .justification = S("not done yet")};
    must_apply(store, command);
    advance_by(store, MINUTE_MS);
    command = points_end(1, POINT_END_LEASE_EXPIRED);
    command.deregister_point.confirmed_revision = store_revision(store);
    must_apply(store, command);
    outlast_retention(store, MINUTE_MS);
    expect(fixture_state(store, 1) == GRANT_EXPIRED && fixture_state(store, 2) == 0);
    struct listing listing = {0};
    store_exposure_list(store, &(struct exposure_selector){.grant = fixture_id(1)}, S(""), note_exposure, &listing);
    expect_eq(listing.n, 2);
    points_finish(store);
}

/* Gives the summary's entries the fingerprints that rules below feature level 4 have written. Those contain two more
 * bits of the hash, which are unknown here, so each entry is replaced by the four candidates. */
static void convert_to_old_fingerprints(struct store *store)
{
    const struct object *object;
    for (uint32_t i = 0; (object = store_object_at(store, OBJECT_EXPOSURE_SUMMARY, i)) != NULL; i++) {
        struct u48 entries[LIMIT_SUMMARY_BUCKET_ENTRIES][4]; /* An entry begins with its fingerprint. */
        char name[LIMIT_OBJECT_NAME];
        const size_t n = 4 * object->value.len / sizeof entries[0];
        CHECK(n <= ARRAY_LEN(entries));
        for (size_t j = 0; j < n; j++) {
            memcpy(entries[j], object->value.data + j / 4 * sizeof entries[0], sizeof entries[0]);
            entries[j][0] = u48_of(u48_get(entries[j][0]) >> 3 << 3 | j % 4 << 1 | 1);
        }
        memcpy(name, object->name.data, object->name.len);
        objects_write(store, &(struct object){OBJECT_EXPOSURE_SUMMARY, slice_of(name, object->name.len),
                                              slice_of(entries, n * sizeof entries[0]), object->due_ms});
    }
}

/* The summary has the same hash for the resources within db/17 and for the subtree db/27. */
Test(store_exposure_windows, E3_the_summary_separates_similar_resources_and_reads_its_older_entries)
{
    for (int is_old = 0; is_old < 2; is_old++) {
        struct store *store = new_store();
        add_point(store, 1, "db/*", TERMINATION_WHILE_RUNNING);
        add_fillers(store, "db/shop", DAY_MS);
        activate(store, 1, AGENT, "db/17/x", MINUTE_MS);
        must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
        outlast_retention(store, MINUTE_MS);
        expect_eq(fixture_state(store, 1), 0);
        expect(is_enforced(store, lock_command(LOCK_RESOURCE, "db/27/x")));
        if (is_old)
            convert_to_old_fingerprints(store);
        expect_not(is_enforced(store, lock_command(LOCK_RESOURCE, "db/17/x")));
        expect_not(is_enforced(store, offboard_command(AGENT)));
        points_finish(store);
    }
}

Test(store_exposure_windows, E6_a_full_bucket_of_the_summary_loses_no_grant)
{
    struct store *store = new_store();
    add_point(store, 1, "web/*", TERMINATION_WHILE_RUNNING);
    add_fillers(store, "web/shop", DAY_MS);
    activate(store, 1, AGENT, "web/shop", MINUTE_MS);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    /* A million grants would take too long, so the test fills the buckets with entries that match nothing. */
    uint8_t entries[LIMIT_SUMMARY_BUCKET_ENTRIES * 24];
    memset(entries, 2, sizeof entries);
    for (uint32_t i = 0; i < LIMIT_SUMMARY_BUCKETS; i++) {
        char name[8];
        (void)snprintf(name, sizeof name, "%04x", i);
        (void)object_put(
            &store->objects, &store->digest,
            &(struct object){OBJECT_EXPOSURE_SUMMARY, S(name), slice_of(entries, sizeof entries), T0 + DAY_MS});
    }
    outlast_retention(store, MINUTE_MS);
    expect_eq(fixture_state(store, 1), 0);
    expect_not(is_enforced(store, offboard_command(AGENT)));
    expect(is_enforced(store, offboard_command(HELPER)));
    store_free(store);
}

Test(store_exposure_windows, E6_a_subject_with_too_many_grants_is_compared_from_the_scope)
{
    for (int is_in_scope = 0; is_in_scope <= 1; is_in_scope++) {
        struct store *store = new_store();
        add_point(store, 1, "web/*", TERMINATION_WHILE_RUNNING);
        add_fillers(store, "web/shop", DAY_MS);
        for (uint64_t i = 0; i <= LIMIT_EXPOSURE_SCAN; i++)
            activate(store, 1 + i, AGENT, is_in_scope && i == LIMIT_EXPOSURE_SCAN ? "web/shop" : "db/x", DAY_MS);
        must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
        expect_eq(list_for(store, AGENT).n, (uint32_t)is_in_scope);
        store_free(store);
    }
}

/* --- A comparison with lists -------------------------------------------------------------------------------------- */

enum probe {
    REVOKE_GRANT,
    OFFBOARD,
    LOCK_PERSON,
    LOCK_PATH,
    LOG_OUT,
    BY_SUBJECT,
    BY_REQUESTER,
    BY_RESPONSIBLE,
    BY_BINDING,
    BY_TICKET,
    BY_LABEL,
    BY_APPROVER,
    BY_PARENT,
    BY_TASK,
    BY_RESOURCE,
    BY_POLICY,
    PROBES
};

/* Three stores get the same commands. The exposures of LISTED list their grants, and keep them in the store. Those of
 * WINDOWED have too many grants for a list. COMPLETE has lists and removes no grants, so it shows which matches of
 * LISTED rest only on an assumption about a removed grant. */
enum twin { COMPLETE, LISTED, WINDOWED, TWINS };

struct twins {
    struct store *stores[TWINS];
    struct fixture_random random;
    uint64_t n_grants;
    uint64_t revisions[TWINS]; /* The results of the last command. They differ, because exposures have events. */
    struct {
        uint64_t ids[TWINS];
        enum probe probe;
    } barriers[256];
    uint32_t n_barriers;
    /* The stores have decided a request differently, because a policy considers the stored ended grants. */
    bool has_diverged;
};

/* How often each probe had which result in the stores with lists, and how often a store matched without need. */
struct tally {
    uint32_t exposed[PROBES], enforced, false_alarms[TWINS];
    uint32_t summarized; /* How many of `exposed` occurred after grants had been removed. */
};

static const char *const people[] = {"user:req1", "user:req2", "user:req3", "user:req4", "user:req5", "user:req6"};
static const char *const workloads[] = {"spiffe://a/1", "spiffe://a/2", "spiffe://a/3", "spiffe://a/4",
                                        "spiffe://a/5", "spiffe://a/6", "spiffe://a/7", "spiffe://a/8"};
static const char *const resources[] = {"db/a",     "db/b",     "db/c/*", "db/c/d", "db/*", "db/manual",
                                        "mcp/work", "mcp/work", "mcp/*",  "web/a",  "web/b"};
static const char *const values[] = {"1", "2", "3", "4", "5", "6"};
static const char *const labels[] = {"k=1", "k=2", "k=3", "k=4", "k=5", "k=6"};
static const char *const approvers[] = {"user:app1", "user:app2"};
#define PICK(twins, array) ((array)[fixture_pick(&(twins)->random, ARRAY_LEN(array))])

static bool by_chance(struct twins *twins, uint32_t percent)
{
    return fixture_pick(&twins->random, 100) < percent;
}

static uint64_t pick_grant(struct twins *twins)
{
    return twins->n_grants - fixture_pick(&twins->random, twins->n_grants < 12 ? (uint32_t)twins->n_grants : 12);
}

static const char *pick_name(struct twins *twins)
{
    if (by_chance(twins, 5))
        return "user:req7"; /* Another name of user:req1. */
    return by_chance(twins, 50) ? PICK(twins, people) : PICK(twins, workloads);
}

/* Returns true if the command has changed all stores. */
static bool apply_to_all(struct twins *twins, struct command command)
{
    struct store *const *stores = twins->stores;
    bool has_changed = true;
    for (size_t i = 0; i < TWINS; i++) {
        const uint64_t before = store_revision(stores[i]);
        const struct store_outcome outcome = fixture_apply(stores[i], command, T0);
        twins->revisions[i] = outcome.revision;
        has_changed &= outcome.error.code == LAPSE_OK && outcome.revision > before;
        confirm_barriers(stores[i]);
    }
    return has_changed;
}

static void request_grant(struct twins *twins)
{
    static const int64_t durations_ms[] = {MINUTE_MS, 30 * MINUTE_MS, 3 * HOUR_MS};
    struct grant other;
    const bool has_other =
        twins->n_grants > 0 && store_get(twins->stores[WINDOWED], fixture_id(pick_grant(twins)), &other);
    char name[LIMIT_PRINCIPAL + 1], resource[LIMIT_RESOURCE + 1];
    const char *requester = pick_name(twins), *subject = by_chance(twins, 50) ? NULL : PICK(twins, workloads);
    struct command command = task_request(++twins->n_grants, requester, subject, PICK(twins, resources));
    struct grant *terms = &command.request.terms;
    const uint32_t kind = has_other ? fixture_pick(&twins->random, 6) : UINT32_MAX;
    if (kind < 3) {
        expect(slice_to_cstr(other.subject, name, sizeof name) &&
               slice_to_cstr(other.resource, resource, sizeof resource));
        command.principal = S(name); /* If that subject has a task, the new grant belongs to it. */
    }
    if (kind == 0)
        *terms = (struct grant){.extends = other.id, .justification = S("not done yet")};
    if (kind == 1) {
        terms->parent = other.id;
        terms->resource = by_chance(twins, 50) ? S(resource) : terms->resource;
    }
    if (kind != 0 && by_chance(twins, 20))
        terms->binding.spiffe_id = S(PICK(twins, workloads));
    if (kind != 0 && by_chance(twins, 40))
        terms->responsible = command.principal;
    if (kind != 0 && by_chance(twins, 40))
        terms->labels[terms->n_labels++] = (struct grant_label){S("k"), S(PICK(twins, values))};
    terms->ticket = S(by_chance(twins, 40) ? PICK(twins, values) : "");
    terms->duration_ms = PICK(twins, durations_ms);
    const bool is_accepted = apply_to_all(twins, command);
    for (size_t i = LISTED; i < TWINS; i++)
        twins->has_diverged |=
            fixture_state(twins->stores[i], twins->n_grants) != fixture_state(twins->stores[COMPLETE], twins->n_grants);
    if (is_accepted && by_chance(twins, 80))
        (void)apply_to_all(twins, fixture_about(COMMAND_APPROVE, twins->n_grants, PICK(twins, approvers)));
}

static struct command make_probe(struct twins *twins, enum probe probe)
{
    struct store_filter filter = {.states = 0};
    switch (probe) {
    case REVOKE_GRANT:
        return fixture_about(COMMAND_REVOKE, pick_grant(twins), "user:ops");
    case OFFBOARD:
        return offboard_command(pick_name(twins));
    case LOCK_PERSON:
        return lock_command(LOCK_SUBJECT, pick_name(twins));
    case LOCK_PATH:
        return lock_command(LOCK_RESOURCE, PICK(twins, resources));
    case LOG_OUT:
        return log_out("user:ops", PICK(twins, people));
    case BY_SUBJECT:
        filter.subject = S(pick_name(twins));
        break;
    case BY_REQUESTER:
        filter.requester = S(pick_name(twins));
        break;
    case BY_RESPONSIBLE:
        filter.responsible = S(PICK(twins, people));
        break;
    case BY_BINDING:
        filter.binding = S(PICK(twins, workloads));
        break;
    case BY_TICKET:
        filter.ticket = S(PICK(twins, values));
        break;
    case BY_LABEL:
        filter.label = S(PICK(twins, labels));
        break;
    case BY_APPROVER:
        filter.approver = S(PICK(twins, approvers));
        break;
    case BY_PARENT:
        filter.parent = fixture_id(1 + fixture_pick(&twins->random, (uint32_t)twins->n_grants));
        break;
    case BY_TASK:
        filter.task_id = fixture_id(1 + fixture_pick(&twins->random, (uint32_t)twins->n_grants));
        break;
    case BY_POLICY:
        filter.policy = S("p");
        filter.resource = S(PICK(twins, resources));
        break;
    case BY_RESOURCE:
    case PROBES:
        filter.resource = S(PICK(twins, resources));
        break;
    }
    return revocation_by(filter);
}

static void compare_barrier(const struct twins *twins, uint32_t i, struct tally *tally, uint64_t seed)
{
    struct barrier barriers[TWINS];
    const enum probe probe = twins->barriers[i].probe;
    for (int twin = COMPLETE; twin < TWINS; twin++)
        if (!store_barrier_get(twins->stores[twin], twins->barriers[i].ids[twin], &barriers[twin]))
            return;
    const uint64_t exposures = min_u64(barriers[COMPLETE].exposures, barriers[LISTED].exposures);
    expect(barriers[WINDOWED].exposures >= exposures &&
               barriers[WINDOWED].outcome >= min_u64(barriers[COMPLETE].outcome, barriers[LISTED].outcome),
           "seed %d: the windows miss access that barrier %d (probe %d) covers", (int)seed, (int)barriers[LISTED].id,
           probe);
    if (tally == NULL)
        return;
    tally->exposed[probe] += exposures > 0;
    tally->summarized += exposures > 0 && count_objects(twins->stores[WINDOWED], OBJECT_EXPOSURE_SUMMARY) > 0;
    tally->enforced += exposures == 0;
    for (int twin = LISTED; twin < TWINS; twin++)
        tally->false_alarms[twin] += exposures == 0 && barriers[twin].exposures > 0;
}

static void run_twins(uint64_t seed, struct tally *tally)
{
    static const char *const scopes[] = {"db/* fill/*", "db/c/d fill/* mcp/*", "db/a db/manual fill/*"};
    struct twins twins = {{new_store(), new_store(), new_store()}, {seed}};
    struct store **stores = twins.stores;
    stores[COMPLETE]->retention_ms = 7 * DAY_MS;
    for (size_t i = 0; i < TWINS; i++)
        add_fillers(stores[i], i == WINDOWED ? "fill/x" : "none/x", 7 * DAY_MS);
    for (uint8_t i = 0; i < ARRAY_LEN(people); i++)
        (void)apply_to_all(&twins, log_in(people[i], 1 + i, NULL));
    const struct account link = {.issuer = S(CERTIFICATE_ISSUER), .id = S("user:req7"), .person = S(people[0])};
    expect(apply_to_all(&twins, put_account("user:ops", &link)));
    for (uint64_t instance = 1; instance <= ARRAY_LEN(scopes); instance++) {
        struct command ends[TWINS] = {points_end(instance, POINT_END_LEASE_EXPIRED)};
        ends[LISTED] = ends[WINDOWED] = ends[COMPLETE];
        for (uint32_t step = 0; step < 40 && !twins.has_diverged; step++) {
            const int64_t pause_ms = step > 20 && by_chance(&twins, 15) ? HOUR_MS : step % 10 == 4 ? MINUTE_MS : 1;
            for (size_t i = 0; i < TWINS; i++) {
                struct store *store = stores[i];
                if (step == 0)
                    add_point(store, instance, scopes[(seed + instance) % ARRAY_LEN(scopes)],
                              TERMINATION_WHILE_RUNNING);
                if (step == 15)
                    ends[i].deregister_point.confirmed_revision = store_revision(store);
                if (step == 20)
                    must_apply(store, ends[i]);
                advance_by(store, pause_ms);
                confirm_barriers(store);
            }
            for (uint32_t i = 0; i < twins.n_barriers && pause_ms > 1; i++)
                compare_barrier(&twins, i, NULL, seed);
            if (step < 20 || by_chance(&twins, 20)) {
                request_grant(&twins);
                continue;
            }
            const enum probe probe = (enum probe)fixture_pick(&twins.random, PROBES);
            if (!apply_to_all(&twins, make_probe(&twins, probe)))
                continue;
            twins.barriers[twins.n_barriers].probe = probe;
            memcpy(twins.barriers[twins.n_barriers].ids, twins.revisions, sizeof twins.revisions);
            compare_barrier(&twins, twins.n_barriers++, tally, seed);
        }
        if (by_chance(&twins, 30))
            for (size_t i = LISTED; i < TWINS; i++)
                stores[i] = tasks_restored(stores[i]);
    }
    store_free(stores[COMPLETE]);
    points_finish(stores[LISTED]);
    points_finish(stores[WINDOWED]);
}

Test(store_exposure_windows, E7_a_window_matches_every_command_that_a_list_of_its_grants_would_match)
{
    struct tally tally = {.enforced = 0};
    const uint64_t n_seeds = getenv("LAPSE_LONG") != NULL ? 300 : 100;
    for (uint64_t seed = 1; seed <= n_seeds; seed++)
        run_twins(seed, &tally);
    for (int probe = 0; probe < PROBES; probe++)
        expect_gt(tally.exposed[probe], 0, "probe %d never matched", probe);
    expect_gt(tally.summarized, tally.enforced / 10);
    /* The few names appear in many roles, and the summary compares one attribute, so false alarms are frequent here. */
    expect_lt(tally.false_alarms[WINDOWED], tally.enforced / 8, "%u of %u", tally.false_alarms[WINDOWED],
              tally.enforced);
    expect_lt(tally.false_alarms[LISTED], tally.enforced / 100, "%u of %u", tally.false_alarms[LISTED], tally.enforced);
}

/* --- Points that name their sessions ------------------------------------------------------------------------------ */

Test(store_exposure_windows, E3_the_grants_that_a_deregistering_point_reports_are_trusted_unless_it_is_locked)
{
    enum { LEFT, LEASE_EXPIRED, LOCKED, UNKNOWN_GRANT, CASES };
    for (int i = LEFT; i < CASES; i++) {
        struct store *store = new_store();
        add_point(store, 1, "web/*", TERMINATION_WHILE_RUNNING);
        activate(store, 1, AGENT, "web/shop", DAY_MS);
        activate(store, 2, HELPER, "web/shop", DAY_MS);
        struct buf grants;
        buf_init(&grants, LIMIT_OBJECT_BYTES);
        struct wire_writer writer = wire_writer(&grants);
        exposed_grant_put(&writer, FIELD_EXPOSURE_REPORT_OPEN_GRANTS, &(struct exposed_grant){fixture_id(1)});
        if (i == UNKNOWN_GRANT)
            exposed_grant_put(&writer, FIELD_EXPOSURE_REPORT_OPEN_GRANTS, &(struct exposed_grant){fixture_id(9)});
        const struct exposure_report report = {2, store_revision(store), .open_grants = buf_slice(&grants)};
        must_apply(store, fixture_report(1, report, NULL, 0));
        buf_free(&grants);
        expect_eq(list_for(store, "").n, 0);
        store = tasks_restored(store);
        if (i == LOCKED)
            must_apply(store, lock_command(LOCK_POINT, "pod-1"));
        must_apply(store, points_end(1, i == LEASE_EXPIRED ? POINT_END_LEASE_EXPIRED : POINT_END_LEFT_OPEN));
        expect_eq(count_objects(store, OBJECT_EXPOSURE), 1);
        expect_not(is_enforced(store, offboard_command(AGENT)), "case %d", i);
        expect_eq(is_enforced(store, offboard_command(HELPER)), i == LEFT, "case %d", i);
        points_finish(store);
    }
}

/* --- Check-only points -------------------------------------------------------------------------------------------- */

Test(store_exposure_windows, a_stopped_check_only_point_counts_until_an_hour_after_the_end_of_each_grant)
{
    struct store *store = new_store();
    add_point(store, 1, "web/*", TERMINATION_NONE);
    activate(store, 1, AGENT, "web/shop", 8 * HOUR_MS);
    activate(store, 2, HELPER, "web/shop", MINUTE_MS);
    must_apply(store, points_end(1, POINT_END_LEFT));
    advance_by(store, MINUTE_MS);
    activate(store, 3, HELPER2, "web/shop", 2 * DAY_MS);
    advance_by(store, LIMIT_CHECK_ONLY_MS - 1);
    expect(list_for(store, HELPER).n == 1 && list_for(store, HELPER2).n == 0 && store_exposures_open(store) == 0);
    advance_by(store, 1);
    expect(is_enforced(store, offboard_command(HELPER)));
    advance_by(store, 5 * HOUR_MS);
    store = tasks_restored(store);
    expect_not(is_enforced(store, fixture_about(COMMAND_REVOKE, 1, "user:ops")));
    expect_eq(list_for(store, "").last.kind, EXPOSURE_CHECK_ONLY);
    advance_by(store, LIMIT_CHECK_ONLY_MS);
    expect(is_enforced(store, offboard_command(AGENT)));
    expect_eq(count_objects(store, OBJECT_EXPOSURE), 0);
    points_finish(store);
}

Test(store_exposure_windows, G11_one_command_searches_the_scopes_of_few_stopped_check_only_points)
{
    enum { FLEET = 20 };
    struct store *store = new_store();
    char scope[64];
    activate(store, 1, AGENT, "web/*", DAY_MS);
    for (uint64_t i = 1; i <= FLEET; i++) {
        add_point(store, i, format_name("web/", i, scope), TERMINATION_NONE);
        must_apply(store, points_end(i, POINT_END_LEFT));
    }
    must_apply(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    expect_eq(count_objects(store, OBJECT_EXPOSURE), FLEET);
    fixture_must(store, fixture_advance(LIMIT_ADVANCE_BATCH), store_time_ms(store) + LIMIT_CHECK_ONLY_MS);
    expect_eq(count_objects(store, OBJECT_EXPOSURE), FLEET - 4);
    advance_by(store, 0);
    expect_eq(count_objects(store, OBJECT_EXPOSURE), 0);
    points_finish(store);
}

Test(store_exposure_windows, deploys_of_check_only_points_leave_one_record_and_affect_no_other_user)
{
    struct store *store = new_store();
    char name[64];
    for (uint64_t i = 0; i <= LIMIT_EXPOSURE_SCAN; i++)
        activate(store, 100 + i, format_name("spiffe://a/user", i, name), "web/shop", DAY_MS);
    activate(store, 1, AGENT, "db/orders", DAY_MS);
    for (uint64_t instance = 1; instance <= 20; instance++) {
        add_point(store, instance, "web/*", TERMINATION_NONE);
        if (instance > 1)
            must_apply(store, points_end(instance - 1, POINT_END_LEFT));
    }
    expect_eq(count_objects(store, OBJECT_EXPOSURE), 1);
    expect(is_enforced(store, offboard_command(AGENT)));
    expect_not(is_enforced(store, offboard_command("spiffe://a/user7")));
    expect(list_for(store, "spiffe://a/user7").n == 2 && list_for(store, AGENT).n == 0);
    expect(slice_equal(list_for(store, "").last.point, S("pod-20")));
    expect_not(is_enforced(store, lock_command(LOCK_POINT, "pod-3")));
    points_finish(store);
}
