/* Tests how long checks wait for the record of a first use, and what a crash can hide. The store is real, and the test
 * replaces the replica and the clock. */
#include "base/check.h"
#include "node/context/context.h"
#include "node/handlers/uses.h"
#include "node/limits.h"
#include "proto/grant/use.h"
#include "proto/model.h"
#include "tests/sim/system/runtime/wrap.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

#define GRANTS 400u
#define WAITERS_MAX 2048u
#define SEEDS 20
#define STEPS 2000

static struct core_context context = {.config.node_id = 1, .has_quorum = true};
static struct store *store;
static struct uses *uses;
static int64_t now_ms;
static uint32_t n_waiting;
static struct replica_write *pending; /* The write in progress, or NULL. */
static struct command pending_command;

/* What has happened to each grant, by its number. */
static struct history {
    uint64_t n_allowed, n_recorded;
    bool has_ended;
    bool is_counting; /* The last mark is USE_COUNTING_STARTED. */
    bool has_gap;     /* USE_COUNTING_STARTED has followed itself. */
} histories[GRANTS + 1];

WRAP(int64_t, clock_boot_ms, (void))
{
    return now_ms;
}

WRAP(int64_t, clock_boot_us, (void))
{
    return now_ms * 1000;
}

WRAP(const struct store *, replica_store, (const struct replica *replica))
{
    return store;
}

WRAP(void, replica_write,
     (struct replica * replica, struct replica_write *write, const struct command *command, int64_t timeout_ms))
{
    expect_null(pending);
    pending = write;
    pending_command = *command;
    pending_command.record_use.node = slice_str("node 1"); /* The original is on the stack. */
}

/* Evaluates a check as its handler does. The call's revision is the number of its grant. */
static void run_check(struct core_call *call)
{
    struct history *history = &histories[call->revision];
    const struct grant grant = {.id = fixture_id(call->revision)};
    if (!history->has_ended && uses_count(uses, call, &grant) == USE_SUSPENDED) {
        n_waiting++;
        return;
    }
    history->n_allowed += !history->has_ended;
    core_call_free(call);
}

WRAP(void, core_call_run_again, (struct core_call * call))
{
    n_waiting--;
    run_check(call);
}

static void start_check(uint32_t grant)
{
    struct core_call *call = core_call_new(CORE_CHECK, "user:ep", 5000);
    call->context = &context;
    call->roles = ROLE_ENFORCER;
    call->revision = grant;
    call->time_ms = T0 + now_ms;
    call->deadline_us = (now_ms + call->timeout_ms) * 1000;
    call->state.check = (struct grant_query){slice_str("user:dev1"), slice_str("db/prod/orders"), slice_str("read")};
    run_check(call);
}

static void advance_clock(int64_t ms)
{
    now_ms += ms;
    uses_flush(uses);
}

static void end_grant(uint32_t number)
{
    const struct grant grant = {.id = fixture_id(number), .state = GRANT_REVOKED};
    histories[number].has_ended = true;
    uses_on_event(uses, &(struct store_event){.grant = &grant});
}

static struct history *find_history(struct slice text)
{
    struct grant_id id;
    uint32_t number = 1;
    expect(lapse_is_ok(grant_id_parse(text, &id)));
    while (number < GRANTS && grant_id_compare(id, fixture_id(number)) != 0)
        number++;
    return &histories[number];
}

/* Applies the pending write to the store and to the histories. */
static void apply_write(void)
{
    struct use_batch batch;
    struct grant_use use;
    (void)fixture_must(store, pending_command, T0 + now_ms);
    expect(lapse_is_ok(use_batch_decode(pending_command.record_use.batch, &batch, NULL)));
    while (grant_use_next(&batch.uses, &use)) {
        struct history *history = find_history(use.grant_id);
        history->n_recorded += use.count;
        history->has_gap |= history->is_counting && use.counting == USE_COUNTING_STARTED;
        if (use.counting != 0)
            history->is_counting = use.counting == USE_COUNTING_STARTED;
    }
}

static void complete_write(enum lapse_code code)
{
    struct replica_write *write = pending;
    if (code == LAPSE_OK)
        apply_write();
    pending = NULL;
    write->done(write, &(struct store_outcome){.error.code = code});
    uses_flush(uses);
}

static void commit_all(void)
{
    for (uses_housekeep(uses); pending != NULL; uses_housekeep(uses))
        complete_write(LAPSE_OK);
}

/* Discards the node's memory. The clients of its waiting checks receive no response. */
static void crash_node(void)
{
    struct history before[ARRAY_LEN(histories)];
    memcpy(before, histories, sizeof before);
    context.is_closing = true;
    advance_clock(LIMIT_FIRST_USE_WAIT_MS);
    context.is_closing = false;
    memcpy(histories, before, sizeof before);
    expect_eq(n_waiting, 0);
    pending = NULL;
    uses_free(uses);
    uses = uses_new(&context);
}

static void set_up(void)
{
    store = fixture_store(NULL);
    for (uint32_t grant = 1; grant <= GRANTS; grant++) {
        (void)fixture_must(store, fixture_request(grant), T0);
        (void)fixture_must(store, fixture_about(COMMAND_APPROVE, grant, "user:app1"), T0);
    }
    memset(histories, 0, sizeof histories);
    now_ms = 1;
    uses = uses_new(&context);
}

static void tear_down(void)
{
    crash_node();
    uses_free(uses);
    store_free(store);
}

TestSuite(uses, .init = set_up, .fini = tear_down);

Test(uses, a_stalled_write_delays_checks_only_once)
{
    start_check(1);
    advance_clock(0);
    advance_clock(LIMIT_FIRST_USE_WAIT_MS - 1);
    start_check(2);
    expect_eq(n_waiting, 2);
    advance_clock(1);
    start_check(1);
    start_check(3);
    expect_eq(n_waiting, 0);
    complete_write(LAPSE_OK);
    start_check(4);
    expect_eq(n_waiting, 1, "checks wait again after the recovery");
}

Test(uses, no_check_waits_after_a_failed_write_or_without_a_quorum)
{
    start_check(1);
    advance_clock(0);
    complete_write(LAPSE_RESOURCE_EXHAUSTED);
    start_check(2);
    expect_eq(n_waiting, 0);
    advance_clock(LIMIT_FIRST_USE_WAIT_MS);
    commit_all();
    context.has_quorum = false;
    start_check(3);
    expect_eq(n_waiting, 0);
    context.has_quorum = true;
    commit_all();
    for (uint32_t grant = 1; grant <= 3; grant++)
        expect(histories[grant].n_allowed == 1 && histories[grant].n_recorded == 1);
}

Test(uses, G11_waiting_checks_cannot_exhaust_the_calls_of_an_enforcer)
{
    for (uint32_t round = 1; round <= 2; round++) {
        for (uint32_t i = 0; i < 3 * WAITERS_MAX; i++)
            start_check(round);
        expect_eq(n_waiting, WAITERS_MAX);
        commit_all();
        expect_eq(histories[round].n_allowed, (uint64_t)3 * WAITERS_MAX);
    }
}

Test(uses, a_first_use_does_not_wait_for_the_records_of_a_bulk_revocation)
{
    for (uint32_t grant = 2; grant <= GRANTS; grant++)
        start_check(grant);
    commit_all();
    for (uint32_t grant = 2; grant <= GRANTS; grant++)
        end_grant(grant);
    start_check(1);
    advance_clock(0);
    complete_write(LAPSE_OK);
    expect_eq(histories[1].n_allowed, 1);
    commit_all();
    for (uint32_t grant = 2; grant <= GRANTS; grant++)
        expect_not(histories[grant].is_counting);
}

/* Each write commits before the clock advances, so no check stops waiting early. */
static void run_random_step(struct fixture_random *random, bool may_crash)
{
    const uint32_t action = fixture_pick(random, 100), grant = 1 + fixture_pick(random, 100);
    if (action < 60) {
        start_check(grant);
        uses_flush(uses);
    } else if (action < 62) {
        end_grant(grant);
    } else if (action < 85 && pending != NULL) {
        complete_write(LAPSE_OK);
    } else if (action < 99) {
        commit_all();
        advance_clock(fixture_pick(random, 20) == 0 ? fixture_pick(random, LIMIT_USE_PAUSE_MS_MAX) : 100);
        uses_housekeep(uses);
    } else if (may_crash) {
        if (pending != NULL && fixture_pick(random, 2) == 0)
            apply_write();
        crash_node();
    }
}

Test(uses, G9_only_a_crash_leaves_a_gap_and_it_hides_neither_a_first_use_nor_a_wrong_count)
{
    uint32_t n_wrong_counts = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct fixture_random random = {seed};
        const bool may_crash = seed % 2 == 0;
        for (uint32_t step = 0; step < STEPS; step++)
            run_random_step(&random, may_crash);
        commit_all();
        for (uint32_t grant = 1; grant <= GRANTS; grant++)
            end_grant(grant);
        commit_all();
        for (const struct history *history = histories; history <= histories + GRANTS; history++) {
            const bool has_gap = history->has_gap || history->is_counting;
            expect(history->n_allowed == 0 || history->n_recorded > 0, "seed %u", (unsigned)seed);
            expect(has_gap ? may_crash : history->n_recorded >= history->n_allowed, "seed %u", (unsigned)seed);
            n_wrong_counts += history->n_recorded < history->n_allowed;
        }
        tear_down();
        set_up();
    }
    expect_gt(n_wrong_counts, 0, "no crash has lost a use");
}
