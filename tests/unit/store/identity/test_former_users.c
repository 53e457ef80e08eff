/* Tests that the records of former users, which never expire, do not use up the capacity for current users. See
 * docs/design/store.md#tables-whose-entries-do-not-expire. */
#include <stdio.h>

#include "proto/grant/lock.h"
#include "store/changes/objects.h"
#include "store/limits.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/limits.h"
#include "store/lookup/lock_lookup.h"
#include "store/operations/limits.h"
#include "tests/unit/store/tasks_fixture.h"
#include "tests/unit/unit.h"

#define S(text) slice_str(text)

/* Returns the name of a former user. It is valid until the next call. */
static const char *former(uint32_t number)
{
    static char name[32];
    (void)snprintf(name, sizeof name, "user:former%06u", number);
    return name;
}

static struct command offboard_command(const char *name)
{
    return (struct command){
        .type = COMMAND_OFFBOARD, .principal = S("user:ops"), .offboard = {.subject = S(name), .reason = S("left")}};
}

static struct slice encode_lock(const struct lock *lock)
{
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(lock_encode(lock, &value)));
    const struct slice bytes = keep(&value);
    buf_free(&value);
    return bytes;
}

static struct command lock_command(const char *name)
{
    struct command command = fixture_named(COMMAND_LOCK, "user:ops", NULL);
    command.lock.lock = encode_lock(&(struct lock){.kind = LOCK_SUBJECT, .target = S(name), .reason = S("lost")});
    return command;
}

static struct command add_account(const char *issuer, const char *id, const char *person)
{
    return put_account("user:ops", &(struct account){.issuer = S(issuer), .id = S(id), .person = S(person)});
}

/* Stores the locks of `n` offboardings directly, which is much faster than their commands. */
static void write_offboardings(struct store *store, uint32_t n)
{
    char name[LOCK_NAME_SIZE];
    for (uint32_t i = 0; i < n; i++) {
        struct lock lock = {.kind = LOCK_SUBJECT,
                            .target = S(former(i)),
                            .reason = S("left"),
                            .locked_by = S("user:ops"),
                            .locked_ms = T0,
                            .revision = 1,
                            .offboarded = true};
        lock.name = lock_name(LOCK_SUBJECT, lock.target, name);
        objects_write(store, &(struct object){.kind = OBJECT_LOCK, .name = lock.name, .value = encode_lock(&lock)});
    }
}

static bool is_denied(const struct store *store, const char *name)
{
    return locks_deny(store, &(struct grant_query){.subject = S(name), .resource = S("db/x")}, T0);
}

/* --- Offboardings ------------------------------------------------------------------------------------------------- */

Test(former_users, offboardings_and_locks_have_separate_limits)
{
    struct store *store = store_with_issuer();
    char name[32];
    for (uint32_t i = 0; i < LIMIT_LOCKS; i++)
        fixture_must(store, offboard_command(former(i)), T0);
    for (uint32_t i = 0; i < LIMIT_LOCKS; i++) {
        (void)snprintf(name, sizeof name, "user:locked%u", i);
        fixture_must(store, lock_command(name), T0);
    }
    store = tasks_restored(store);
    expect_refused(store, lock_command("user:dev1"), LAPSE_RESOURCE_EXHAUSTED, "4096 locks");
    fixture_must(store, offboard_command("user:dev2"), T0);
    fixture_must(store, offboard_command("user:locked0"), T0); /* The offboarding frees the slot of the lock. */
    fixture_must(store, lock_command("user:dev1"), T0);
    expect(is_denied(store, former(0)) && is_denied(store, "user:dev1") && is_denied(store, "user:dev2"));
    points_finish(store);
}

Test(former_users, G8_an_offboarding_needs_a_slot_for_each_name_and_displaces_no_other)
{
    struct store *store = store_with_issuer();
    fixture_must(store, add_account(CERTIFICATE_ISSUER, "user:laptop", "user:dev1"), T0);
    write_offboardings(store, LIMIT_OFFBOARDINGS - 1);
    expect_refused(store, offboard_command("user:dev1"), LAPSE_RESOURCE_EXHAUSTED, "262144 offboarded names");
    fixture_must(store, offboard_command("user:dev2"), T0);
    fixture_must(store, offboard_command("user:dev2"), T0);
    fixture_must(store, lock_command("user:dev1"), T0);
    store = tasks_restored(store);
    expect_refused(store, offboard_command("user:dev1"), LAPSE_RESOURCE_EXHAUSTED, "262144 offboarded names");
    expect_eq(store_offboardings_usage(store).used, LIMIT_OFFBOARDINGS);
    expect(is_denied(store, former(0)) && is_denied(store, "user:laptop"));

    fixture_must(store, fixture_named(COMMAND_UNLOCK, "user:ops", "subject:user:dev2"), T0);
    fixture_must(store, offboard_command("user:dev3"), T0);
    store_free(store);
}

struct search {
    const char *name;
    uint32_t n_visited;
    bool is_found;
};

static void visit_name(void *arg, struct slice name)
{
    struct search *search = arg;
    search->n_visited++;
    search->is_found = search->is_found || principal_matches(S(search->name), name);
}

Test(former_users, G11_the_search_for_a_name_does_not_visit_all_offboardings)
{
    struct store *store = store_with_issuer();
    write_offboardings(store, 8 * LIMIT_SUGGESTION_SCAN);
    fixture_must(store, add_account("corp", "user:left", "user:left"), T0);
    fixture_must(store, scim_disable(store, "user:left"), T0);
    const struct search expected[] = {{"user:former000000", .is_found = true}, {"user:former020000", .is_found = true},
                                      {"user:former032767", .is_found = true}, {"user:former03*", .is_found = true},
                                      {"user:left", .is_found = true},         {"user:former02000", .is_found = false}};
    for (size_t i = 0; i < ARRAY_LEN(expected); i++) {
        struct search search = {.name = expected[i].name};
        store_each_name(store, LOCK_SUBJECT, S(search.name), visit_name, &search);
        expect_eq(search.is_found, expected[i].is_found, "%s", search.name);
        expect_lt(search.n_visited, 3 * LIMIT_SUGGESTION_SCAN, "%s", search.name);
    }
    store_free(store);
}

/* --- Accounts ----------------------------------------------------------------------------------------------------- */

static void expect_counted(const struct store *store, uint32_t at_corp, uint32_t in_total)
{
    expect_eq(accounts_count_at(store, S("corp")), at_corp);
    expect_eq(accounts_count(store), in_total);
}

Test(former_users, an_account_counts_unless_its_person_is_offboarded_or_disabled)
{
    struct store *store = store_with_issuer();
    fixture_must(store, put_issuer("corp2"), T0);
    fixture_must(store, add_account("corp", "user:dev1", "user:dev1"), T0);
    fixture_must(store, add_account("corp2", "user:dev1", "user:dev1"), T0);
    fixture_must(store, add_account(CERTIFICATE_ISSUER, "user:laptop", "user:dev1"), T0);
    fixture_must(store, add_account("corp", "user:dev2", "user:dev2"), T0);
    fixture_must(store, lock_command("user:dev2"), T0);
    expect_counted(store, 2, 4);
    fixture_must(store, offboard_command("user:laptop"), T0);
    expect_counted(store, 1, 1);
    fixture_must(store, scim_disable(store, "user:dev1"), T0);
    store = tasks_restored(store);
    expect_counted(store, 1, 1);
    fixture_must(store, fixture_named(COMMAND_UNLOCK, "user:ops", "subject:user:dev1"), T0);
    expect_counted(store, 1, 1);
    fixture_must(store, fixture_named(COMMAND_REMOVE_ACCOUNT, "user:ops", "corp2 user:dev1"), T0);
    expect_counted(store, 1, 1);
    fixture_must(store, fixture_named(COMMAND_ENABLE_ACCOUNT, "user:ops", "corp user:dev1"), T0);
    expect_counted(store, 2, 3);
    points_finish(store);
}

Test(former_users, new_users_can_log_in_after_the_whole_quota_of_accounts_was_offboarded)
{
    struct store *store = store_with_issuer();
    for (uint32_t i = 0; i < LIMIT_ACCOUNTS; i++)
        fixture_must(store, add_account("corp", former(i), former(i)), T0);
    expect_refused(store, log_in("user:dev1", 1, NULL), LAPSE_RESOURCE_EXHAUSTED, "accounts for issuer corp");
    expect_refused(store, add_account("corp", "user:dev2", "user:dev2"), LAPSE_RESOURCE_EXHAUSTED, "65536 accounts");
    expect(store_accounts_usage(store).used == LIMIT_ACCOUNTS && store_accounts_usage(store).limit == LIMIT_ACCOUNTS);

    write_offboardings(store, LIMIT_ACCOUNTS);
    fixture_must(store, log_in("user:dev1", 1, NULL), T0);
    fixture_must(store, add_account("corp", "user:dev2", "user:dev2"), T0);
    store = tasks_restored(store);
    expect_counted(store, 2, 2);
    expect(store_accounts_usage(store).used == 2 && store_accounts_usage(store).limit == LIMIT_ACCOUNTS / 2);

    struct login renamed = login_of("user:newcomer", 2, NULL);
    renamed.issuer_subject = S(former(0));
    expect_refused(store, issuer_command(COMMAND_LOG_IN, renamed), LAPSE_FAILED_PRECONDITION, "offboarded");
    store_free(store);
}

Test(former_users, G8_a_login_can_replace_its_placeholder_in_a_full_table_of_accounts)
{
    struct store *store = store_with_issuer();
    for (uint32_t i = 0; i < LIMIT_ACCOUNTS - 1; i++)
        fixture_must(store, add_account("corp", former(i), former(i)), T0);
    const struct account placeholder = {.person = S("user:ops"), .key = key(1), .until_ms = -60000};
    fixture_must(store, put_account("user:ops", &placeholder), T0);
    fixture_must(store, log_in("user:ops", 1, NULL), T0);
    expect_counted(store, LIMIT_ACCOUNTS, LIMIT_ACCOUNTS);
    store_free(store);
}
