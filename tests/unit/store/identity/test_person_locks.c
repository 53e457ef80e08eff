/* Locks, offboarding and SCIM deactivation apply to all names of a person, and to the person's tasks. */
#include "proto/grant/lock.h"
#include "store/limits.h"
#include "store/lookup/lock_lookup.h"
#include "tests/unit/store/tasks_fixture.h"
#include "tests/unit/unit.h"

#define FIRST "user:dev1"
#define SECOND "user:laptop"
#define THIRD "user:desktop"

static const struct task_budget budget = {.time_ms = HOUR_MS, .helpers = 2};

static struct command add_name(const char *person, const char *name)
{
    return put_account("user:ops",
                       &(struct account){.person = S(person), .issuer = S(CERTIFICATE_ISSUER), .id = S(name)});
}

static struct command by_operator(enum command_type type, const char *name)
{
    return fixture_named(type, "user:ops", name);
}

static struct command lock_subject(const char *name)
{
    struct command command = by_operator(COMMAND_LOCK, NULL);
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    expect(
        lapse_is_ok(lock_encode(&(struct lock){.kind = LOCK_SUBJECT, .target = S(name), .reason = S("lost")}, &value)));
    command.lock.lock = keep(&value);
    buf_free(&value);
    return command;
}

static struct command offboard_command(const char *name)
{
    return (struct command){
        .type = COMMAND_OFFBOARD, .principal = S("user:ops"), .offboard = {.subject = S(name), .reason = S("left")}};
}

static struct command bulk_revoke(struct store_filter filter)
{
    return (struct command){.type = COMMAND_BULK_REVOKE, .principal = S("user:ops"), .bulk_revoke.filter = filter};
}

/* Returns a store in which FIRST has an account at the issuer and the alias SECOND. */
static struct store *store_with_person(void)
{
    struct store *store = tasks_store(budget, false);
    const struct account account = {.person = S(FIRST), .issuer = S("corp"), .id = S(FIRST)};
    fixture_must(store, put_account("user:ops", &account), T0);
    fixture_must(store, give_roles(FIRST, ROLE_REQUESTER), T0);
    fixture_must(store, give_roles(SECOND, ROLE_REQUESTER), T0);
    fixture_must(store, add_name(FIRST, SECOND), T0);
    return store;
}

/* Checks whether the name is locked in two ways: by querying the store, and by evaluating only the stored locks, as a
 * guard does. */
static void expect_locked(const struct store *store, const char *name, bool is_locked)
{
    const struct grant_query queries[] = {
        {.subject = S(name), .resource = S("db/x")},
        {.subject = S(HELPER), .resource = S("db/x"), .spiffe_id = S(name)},
    };
    for (const struct grant_query *query = queries; query < queries + ARRAY_LEN(queries); query++) {
        const struct object *object;
        bool is_denied = false;
        for (uint32_t i = 0; (object = store_object_at(store, OBJECT_LOCK, i)) != NULL; i++) {
            struct lock lock;
            expect(lapse_is_ok(lock_decode(object->value, &lock, NULL)));
            is_denied = is_denied || lock_denies(&lock, query, T0);
        }
        expect_eq(is_denied, is_locked, "%s at a guard", name);
        expect_eq(locks_deny(store, query, T0), is_locked, "%s in the store", name);
    }
}

/* Advances until the bulk revocation has revoked all of its grants. */
static struct barrier finish_revocation(struct store *store, uint64_t id)
{
    while (points_barrier(store, id).revision == 0)
        fixture_must(store, fixture_advance(100), store_time_ms(store));
    return points_barrier(store, id);
}

static void expect_revoked_before(const struct store *store, uint64_t number, const struct barrier *barrier)
{
    struct grant grant;
    expect(store_get(store, fixture_id(number), &grant));
    expect_eq(grant.state, GRANT_REVOKED, "grant %u", (unsigned)number);
    expect(grant.revision <= barrier->revision, "grant %u", (unsigned)number);
}

Test(person_locks, a_lock_on_any_name_denies_all_names)
{
    const char *const names[] = {FIRST, SECOND, THIRD};
    for (size_t locked = 0; locked < ARRAY_LEN(names); locked++) {
        struct store *store = store_with_person();
        fixture_must(store, add_name(FIRST, THIRD), T0);
        fixture_must(store, lock_subject(names[locked]), T0);
        store = tasks_restored(store);
        for (size_t i = 0; i < ARRAY_LEN(names); i++)
            expect_locked(store, names[i], true);
        expect_locked(store, "user:dev2", false);
        points_finish(store);
    }
}

Test(person_locks, a_lock_is_sent_again_when_a_name_is_removed)
{
    for (int is_second_locked = 0; is_second_locked < 2; is_second_locked++) {
        struct store *store = store_with_person();
        struct points_log log = {0};
        fixture_must(store, lock_subject(is_second_locked ? SECOND : FIRST), T0);
        (void)points_apply_logged(store, by_operator(COMMAND_REMOVE_ACCOUNT, CERTIFICATE_ISSUER " " SECOND), T0, &log);
        expect(log.n == 2 && log.types[1] == STORE_EVENT_LOCKED);
        expect_locked(store, FIRST, !is_second_locked);
        expect_locked(store, SECOND, is_second_locked);
        expect_refused(store, add_name(FIRST, SECOND), LAPSE_FAILED_PRECONDITION, "is locked");
        points_finish(store);
    }
}

Test(person_locks, an_operator_cannot_lock_their_own_other_name)
{
    struct store *store = store_with_person();
    fixture_must(store, add_name("user:ops", THIRD), T0);
    expect_refused(store, lock_subject(THIRD), LAPSE_FAILED_PRECONDITION, "cannot lock yourself");
    points_finish(store);
}

Test(person_locks, lifting_an_offboarding_unlocks_all_names)
{
    struct store *store = store_with_person();
    fixture_must(store, offboard_command(FIRST), T0);
    fixture_must(store, by_operator(COMMAND_UNLOCK, "subject:" SECOND), T0);
    expect_locked(store, FIRST, false);
    expect_locked(store, SECOND, false);
    points_finish(store);
}

static struct command unlock_as_of(const char *name, uint64_t revision)
{
    struct command command = by_operator(COMMAND_UNLOCK, name);
    command.unlock.revision = revision;
    return command;
}

Test(person_locks, G5_an_unlock_with_a_revision_lifts_no_later_lock_on_any_name)
{
    struct store *store = store_with_person();
    fixture_must(store, lock_subject(FIRST), T0);
    uint64_t seen = store_revision(store);
    fixture_must(store, lock_subject(FIRST), T0);
    expect_refused(store, unlock_as_of("subject:" FIRST, seen), LAPSE_FAILED_PRECONDITION, "after you read");
    expect_refused(store, unlock_as_of("subject:" FIRST, store_revision(store) + 1), LAPSE_INVALID_ARGUMENT, "ahead");

    /* A lock does not replace an offboarding, but gives it a new revision. */
    fixture_must(store, offboard_command(FIRST), T0);
    seen = store_revision(store);
    fixture_must(store, lock_subject(SECOND), T0);
    store = tasks_restored(store);
    expect_refused(store, unlock_as_of("subject:" FIRST, seen), LAPSE_FAILED_PRECONDITION, "after you read");
    expect_locked(store, FIRST, true);

    /* A retry has read a later revision. */
    struct command unlock = unlock_as_of("subject:" FIRST, store_revision(store));
    unlock.key.bytes[0] = 1;
    fixture_must(store, unlock, T0);
    expect_locked(store, SECOND, false);
    fixture_must(store, lock_subject(FIRST), T0);
    unlock.unlock.revision = store_revision(store);
    expect(fixture_apply(store, unlock, T0).repeated);
    expect_locked(store, FIRST, true);
    points_finish(store);
}

Test(person_locks, G5_enabling_with_a_revision_does_not_undo_a_later_deactivation)
{
    struct store *store = store_with_person();
    struct command enable = by_operator(COMMAND_ENABLE_ACCOUNT, "corp " FIRST);
    enable.enable_account.revision = store_revision(store);
    fixture_must(store, scim_disable(store, FIRST), T0);
    expect_refused(store, enable, LAPSE_FAILED_PRECONDITION, "after you read");
    expect_locked(store, FIRST, true);
    enable.enable_account.revision = store_revision(store);
    fixture_must(store, enable, T0);
    expect_locked(store, FIRST, false);
    points_finish(store);
}

Test(person_locks, G5_a_disabled_person_is_denied_at_guards_until_they_are_enabled)
{
    struct store *store = store_with_person();
    fixture_must(store, lock_subject(FIRST), T0);
    fixture_must(store, scim_disable(store, FIRST), T0);
    fixture_must(store, by_operator(COMMAND_UNLOCK, "subject:" FIRST), T0);
    store = tasks_restored(store);
    expect_locked(store, FIRST, true);
    expect_locked(store, SECOND, true);
    expect_locked(store, "user:dev2", false);
    expect_refused(store, by_operator(COMMAND_UNLOCK, "leaver:" FIRST), LAPSE_FAILED_PRECONDITION, "lapse scim enable");
    fixture_must(store, by_operator(COMMAND_ENABLE_ACCOUNT, "corp " FIRST), T0);
    expect_locked(store, FIRST, false);
    expect_locked(store, SECOND, false);
    points_finish(store);
}

Test(person_locks, guards_follow_the_removal_of_the_names_and_accounts_of_a_retired_person)
{
    struct store *store = store_with_person();
    fixture_must(store, scim_disable(store, FIRST), T0);
    tasks_advance(store, T0 + 31 * 24LL * HOUR_MS);
    expect_locked(store, SECOND, true);
    fixture_must(store, by_operator(COMMAND_REMOVE_ACCOUNT, CERTIFICATE_ISSUER " " SECOND), T0);
    expect_locked(store, FIRST, true);
    expect_locked(store, SECOND, false);
    fixture_must(store, by_operator(COMMAND_REMOVE_ACCOUNT, "corp " FIRST), T0);
    expect_locked(store, FIRST, false);
    points_finish(store);
}

Test(person_locks, G5_a_barrier_covers_a_name_that_is_removed_after_its_command)
{
    for (int way = 0; way < 5; way++) {
        struct store *store = store_with_person();
        fixture_must(store, fixture_register("gateway", 7, "db/*"), T0);
        fixture_must(store, task_request(1, SECOND, way < 3 ? SECOND : HELPER, "db/x"), T0);
        const struct command commands[] = {
            offboard_command(FIRST), lock_subject(FIRST), bulk_revoke((struct store_filter){.person = S(FIRST)}),
            bulk_revoke((struct store_filter){.responsible = S(SECOND)}),
            bulk_revoke((struct store_filter){.person = S(HELPER), .responsible = S(SECOND)})};
        struct unverified_session session = fixture_unverified(1, 1);
        session.subject = fixture_get(store, 1).subject;
        session.resource = S("db/x");
        fixture_must(store, fixture_report(7, (struct exposure_report){.version = 2}, &session, 1), T0);
        const uint64_t id = finish_revocation(store, fixture_must(store, commands[way], T0).revision).id;
        fixture_must(store, fixture_receipt(id, 7, RECEIPT_ENFORCED, T0), T0);
        expect_eq(points_barrier(store, id).outcome, OUTCOME_FAILED, "way %d", way);
        fixture_must(store, by_operator(COMMAND_REMOVE_ACCOUNT, CERTIFICATE_ISSUER " " SECOND), T0);
        store = tasks_restored(store);
        expect_eq(points_barrier(store, id).outcome, OUTCOME_FAILED, "way %d, after the removal", way);
        points_finish(store);
    }
}

Test(person_locks, G5_the_grants_of_all_names_are_revoked_under_one_barrier)
{
    for (int way = 0; way < 6; way++) {
        const bool needs_scan = way >= 3;
        struct store *store = store_with_person();
        struct points_log log = {0};
        fixture_must(store, task_request(1, FIRST, NULL, "db/x"), T0);
        fixture_must(store, task_request(2, SECOND, NULL, "db/x"), T0);
        fixture_must(store, task_request(3, needs_scan ? SECOND : AGENT, HELPER, "db/x"), T0);
        (void)points_apply_logged(
            store, way % 3 == 2 ? scim_disable(store, FIRST) : offboard_command(way % 3 == 0 ? FIRST : SECOND), T0,
            &log);
        expect_eq(fixture_state(store, 1), GRANT_REVOKED, "way %d", way);
        expect_eq(fixture_state(store, 2), GRANT_REVOKED, "way %d", way);
        expect_eq(fixture_state(store, 3), needs_scan ? GRANT_REVOKED : GRANT_ACTIVE, "way %d", way);
        uint32_t revocations = 0;
        for (uint32_t i = 0; i < log.n; i++)
            revocations += log.types[i] == STORE_EVENT_BULK_REVOCATION_STARTED;
        expect_eq(revocations, 1, "way %d", way);
        points_finish(store);
    }
}

Test(person_locks, a_revocation_in_progress_keeps_its_names_after_an_account_change_and_a_restore)
{
    const uint32_t n = LIMIT_BULK_REVOCATION_AT_ONCE + 10;
    struct store *store = store_with_person();
    for (uint32_t i = 1; i <= n; i++)
        fixture_must(store, task_request(i, SECOND, NULL, "db/x"), T0);
    fixture_must(store, task_request(n + 1, AGENT, THIRD, "db/x"), T0);
    const uint64_t id = fixture_must(store, bulk_revoke((struct store_filter){.person = S(FIRST)}), T0).revision;
    expect_eq(fixture_state(store, n), GRANT_ACTIVE, "the revocation must still be in progress");
    fixture_must(store, by_operator(COMMAND_REMOVE_ACCOUNT, CERTIFICATE_ISSUER " " SECOND), T0);
    fixture_must(store, add_name(FIRST, THIRD), T0);
    store = tasks_restored(store);
    expect_eq(finish_revocation(store, id).grants, n);
    expect_eq(fixture_state(store, n + 1), GRANT_ACTIVE);
    points_finish(store);
}

/* Starts task 1, whose root grant lasts one minute, and gives a helper grant 2 for ten minutes. */
static void start_task(struct store *store, const char *requester, const char *agent)
{
    struct command helper = task_request(2, agent, HELPER, "mcp/db/inner");
    helper.request.terms.duration_ms = 10 * MINUTE_MS;
    fixture_must(store, task_request(1, requester, agent, "mcp/work/a"), T0);
    const struct grant grant = task_create_grant(store, helper, T0);
    expect(task_has(&grant, 1));
}

Test(person_locks, G5_offboarding_ends_a_task_whose_first_grant_has_expired)
{
    const struct {
        const char *requester, *agent, *offboarded;
    } cases[] = {{AGENT, AGENT, AGENT}, {SECOND, SECOND, FIRST}, {SECOND, AGENT, FIRST}, {HELPER2, AGENT, HELPER2}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct store *store = store_with_person();
        start_task(store, cases[i].requester, cases[i].agent);
        tasks_advance(store, T0 + 2 * MINUTE_MS);
        expect_eq(fixture_state(store, 1), GRANT_EXPIRED);
        fixture_must(store, offboard_command("user:dev2"), T0 + 2 * MINUTE_MS);
        expect_eq(task_numbered(store, 1).state, TASK_ACTIVE);
        const uint64_t id = fixture_must(store, offboard_command(cases[i].offboarded), T0 + 2 * MINUTE_MS).revision;
        const struct barrier barrier = points_barrier(store, id);
        expect_revoked_before(store, 2, &barrier);
        expect(task_numbered(store, 1).state == TASK_REVOKED && task_numbered(store, 1).ended_ms > 0, "case %zu", i);
        points_finish(store);
    }
}

Test(person_locks, G5_a_lock_and_a_deactivation_end_a_task_that_has_no_live_grant)
{
    const int64_t later_ms = T0 + 11 * MINUTE_MS;
    for (int is_lock = 0; is_lock < 2; is_lock++) {
        struct store *store = store_with_person();
        const struct command command = is_lock ? lock_subject(SECOND) : scim_disable(store, FIRST);
        start_task(store, FIRST, AGENT);
        tasks_advance(store, later_ms);
        fixture_must(store, command, later_ms);
        expect(task_numbered(store, 1).state == TASK_REVOKED && task_numbered(store, 1).barrier_id != 0);
        points_finish(store);
    }
}

Test(person_locks, G5_a_bulk_revocation_of_a_root_grant_waits_for_the_helpers_of_its_task)
{
    for (int is_queued = 0; is_queued < 2; is_queued++) {
        struct store *store = store_with_person();
        fixture_must(store, fixture_register("gateway", 7, "mcp/db/*"), T0);
        start_task(store, AGENT, AGENT);
        for (uint32_t i = 0; is_queued && i < LIMIT_TASK_GRANTS - 2; i++)
            fixture_must(store, task_request(10 + i, AGENT, HELPER, "mcp/db/inner"), T0);
        const uint64_t id =
            fixture_must(store, bulk_revoke((struct store_filter){.resource = S("mcp/work/a")}), T0).revision;
        store = tasks_restored(store);
        const struct barrier barrier = finish_revocation(store, id);
        expect_revoked_before(store, 2, &barrier);
        expect(barrier.points == 1 && !barrier.done, "the helper's enforcement point must confirm");
        points_finish(store);
    }
}
