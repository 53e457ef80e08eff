/* Tests the shares of written bytes on a virtual clock. */
#include "base/check.h"
#include "node/calls/write_shares.h"
#include "node/limits.h"
#include "store/command_table.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

#define SECOND_US INT64_C(1000000)
#define MIB (UINT64_C(1024) * 1024)
#define DAY_MINUTES 1440
#define RUN_MS 20000

static struct write_shares shares;
static struct write_capacity capacity = {.writes_per_second = 1000, .reserve_bytes = 64 * MIB};
static int64_t now_us = 1000 * SECOND_US;

static void update_shares(void)
{
    write_shares_update(&shares, &capacity, now_us);
}

static void teardown(void)
{
    write_shares_free(&shares);
}

TestSuite(write_shares, .init = update_shares, .fini = teardown);

static struct write_account *get_account(const char *principal)
{
    return write_shares_get_account(&shares, slice_str(principal));
}

static void charge(const char *principal, enum write_kind kind, uint64_t bytes)
{
    write_shares_charge(&shares, get_account(principal), kind, &(struct write_size){bytes, bytes}, now_us);
}

static bool is_ready(const char *principal, enum write_kind kind)
{
    return write_shares_ready_us(&shares, get_account(principal), kind) <= now_us;
}

static bool has_space(const char *principal, enum write_kind kind)
{
    return write_shares_has_disk_space(&shares, get_account(principal), kind);
}

static void pass_minutes(int n)
{
    for (; n > 0; n--) {
        now_us += 60 * SECOND_US;
        update_shares();
    }
}

/* Writes as fast as the rate allows, and expects `per_second` writes on average, apart from the initial burst. */
static void expect_rate(const char *principal, enum write_kind kind, uint64_t bytes, int commit_ms, int per_second)
{
    int proposed[RUN_MS] = {0}, total = 0;
    for (int ms = 0; ms < RUN_MS; ms++) {
        now_us += 1000;
        for (int i = 0; ms >= commit_ms && i < proposed[ms - commit_ms]; i++) {
            charge(principal, kind, bytes);
            write_account_release(get_account(principal), kind, bytes);
        }
        for (; is_ready(principal, kind); proposed[ms]++, total++)
            write_account_reserve(get_account(principal), kind, bytes);
    }
    expect_geq(total, per_second * (RUN_MS / 1000));
    expect_leq(total, per_second * (RUN_MS / 1000 + 1) + 1);
}

Test(write_shares, G8_writes_are_weighted_by_size_and_delay_only_their_own_rate)
{
    expect_rate("small", WRITE_ORDINARY, 100, 5, 1000);
    expect_rate("large", WRITE_ORDINARY, 10 * LIMIT_WRITE_BYTES, 5, 100);
    expect_not(is_ready("large", WRITE_ORDINARY));
    expect(is_ready("large", WRITE_ENDING) && is_ready("large", WRITE_DELEGATED));
    expect(is_ready("bystander", WRITE_ORDINARY));
}

Test(write_shares, G8_a_low_setting_and_slow_commits_allow_a_thousand_endings_per_second)
{
    capacity.writes_per_second = 1;
    update_shares();
    expect_rate("typical", WRITE_ORDINARY, 400, 5, 1);
    /* A follower's write takes two round trips of 100 ms, and a disk sync. */
    expect_rate("typical", WRITE_ENDING, 700, 400, 1000);
    expect_rate("typical", WRITE_DELEGATED, 400, 400, 1000);
    expect_rate("large", WRITE_ENDING, 10 * LIMIT_ENDING_WRITE_BYTES, 400, 100);
}

Test(write_shares, a_write_that_exceeds_the_burst_is_proposed_alone_and_its_debt_is_bounded)
{
    write_account_reserve(get_account("p"), WRITE_ENDING, MIB);
    now_us += 10 * SECOND_US;
    expect_not(is_ready("p", WRITE_ENDING));
    write_account_release(get_account("p"), WRITE_ENDING, MIB);
    charge("p", WRITE_ENDING, 100 * MIB);
    now_us += 20 * SECOND_US;
    expect_not(is_ready("p", WRITE_ENDING));
    now_us += 10 * SECOND_US;
    expect(is_ready("p", WRITE_ENDING));
}

static int count_in_flight(const char *principal, enum write_kind kind, int64_t evaluation_us)
{
    int n = 0;
    for (; is_ready(principal, kind); n++)
        write_account_reserve(get_account(principal), kind, write_shares_weigh_time(&shares, kind, evaluation_us));
    return n;
}

Test(write_shares, G8_only_few_slow_writes_are_in_flight_at_any_rate)
{
    expect_eq(count_in_flight("fast", WRITE_ORDINARY, 50), 500);
    expect_eq(count_in_flight("slow", WRITE_ORDINARY, 1600), 10);
    expect_eq(count_in_flight("slow", WRITE_ENDING, 1600), 500);
    expect_eq(count_in_flight("slow", WRITE_DELEGATED, 1600), 500);
    expect_eq(count_in_flight("descheduled", WRITE_ORDINARY, SECOND_US), 4);
    capacity.writes_per_second = 10000000;
    update_shares();
    expect_eq(count_in_flight("unlimited", WRITE_ORDINARY, 1600), 10);
}

Test(write_shares, a_backlog_of_old_entries_is_not_a_burst)
{
    for (int64_t time_us = now_us - 60 * SECOND_US; time_us < now_us; time_us += 1000)
        write_shares_charge(&shares, get_account("p"), WRITE_ORDINARY, &(struct write_size){0}, time_us);
    expect(is_ready("p", WRITE_ORDINARY));
}

Test(write_shares, G8_a_share_of_the_reserve_lasts_until_the_disks_have_recovered)
{
    charge("bystander", WRITE_ENDING, 100 * MIB);
    capacity.are_disks_full = true;
    update_shares();
    charge("hostile", WRITE_ENDING, 4 * MIB);
    expect(has_space("hostile", WRITE_ENDING));
    charge("hostile", WRITE_ENDING, 1);
    pass_minutes(DAY_MINUTES);
    for (int minutes = 0; minutes <= 2; minutes += 2) {
        capacity.are_disks_full = false;
        update_shares();
        expect(has_space("hostile", WRITE_ENDING));
        pass_minutes(minutes);
        capacity.are_disks_full = true;
        update_shares();
        expect_eq(has_space("hostile", WRITE_ENDING), minutes > 0);
        expect(has_space("bystander", WRITE_ENDING));
    }
}

Test(write_shares, an_idle_account_is_freed_unless_it_has_a_reference)
{
    charge("idle", WRITE_ORDINARY, 2000);
    get_account("waiting")->n_references++;
    pass_minutes(1);
    expect_eq(HASH_COUNT(shares.accounts), 1);
    expect_str_eq(shares.accounts->principal, "waiting");
}

Test(write_shares, a_link_is_charged_for_each_grant_and_a_disk_for_each_event_and_receipt)
{
    const struct grant grants[] = {{.id = fixture_id(1)}, {.id = fixture_id(2)}};
    struct write_size size = {0};
    for (size_t i = 0; i < 4; i++)
        write_size_add_event(&size, &(struct store_event){.grant = &grants[i / 2],
                                                          .encoded.len = 100 * (i + 1),
                                                          .barrier_id = 7,
                                                          .has_barrier_points = true,
                                                          .barrier_points = 10});
    expect_eq(size.link_bytes, 200 + 400);
    expect_eq(size.disk_bytes, 1000 + 10 * 64);
}

Test(write_shares, G8_no_share_applies_to_the_cluster_to_points_or_to_an_operator_who_ends_access)
{
    struct store *store = fixture_store(NULL);
    for (enum command_type type = 1; type <= COMMAND_LAST; type++) {
        const struct command_spec *spec = command_spec_of(type);
        struct command command = {.type = type};
        /* Logins, SCIM changes, expiries, receipts and deregistrations have no principal. */
        expect_eq(write_find_payer(store, &command, 0).kind, WRITE_EXEMPT);
        command.principal = slice_str("user:caller");
        expect_neq(write_find_payer(store, &command, ROLE_REQUESTER | ROLE_APPROVER).kind, WRITE_EXEMPT);
        if (spec->needs == NEEDS_NOTHING || (spec->callers.permitted & BY_OPERATOR) != 0)
            expect_eq(write_find_payer(store, &command, ROLE_OPERATOR).kind, WRITE_EXEMPT);
        if (type == COMMAND_USE || (spec->callers.permitted & BY_ENFORCER) != 0)
            expect_eq(write_find_payer(store, &command, ROLE_ENFORCER).kind, WRITE_EXEMPT);
    }
    store_free(store);
}

Test(write_shares, G8_only_an_enforcer_can_charge_a_subject)
{
    struct store *store = fixture_store(NULL);
    struct command commands[] = {fixture_request(1), fixture_about(COMMAND_USE, 1, "user:ep")};
    fixture_must(store, commands[0], T0);
    commands[0].request.terms.requested_via = commands[0].principal;
    commands[1].use.count = 1;
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        struct write_payer payer = write_find_payer(store, &commands[i], ROLE_ENFORCER);
        expect(payer.kind == WRITE_DELEGATED && slice_equal(payer.principal, slice_str("user:dev1")));
        payer = write_find_payer(store, &commands[i], ROLE_REQUESTER);
        expect(payer.kind == WRITE_ORDINARY && slice_equal(payer.principal, commands[i].principal));
    }
    store_free(store);
}
