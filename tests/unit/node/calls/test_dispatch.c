/* Tests a call's turns and its memory on the core loop, with a real store. The test replaces the replica. */
#include "base/wire.h"
#include "node/calls/call_path_internal.h"
#include "node/calls/denials.h"
#include "node/handlers/handlers_internal.h"
#include "node/handlers/uses.h"
#include "node/limits.h"
#include "proto/lapse/v1/grants.pb.h"
#include "tests/sim/system/runtime/wrap.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

#define DEADLINE_MS (T0 + 60000) /* Of a grant that is approved at T0. */

static struct turns turns;
static struct core_context context = {.turns = &turns, .has_quorum = true};
static struct call_path path = {.context = &context};
static struct handlers handlers;
static struct store *store;
static int64_t now_us = 1;
static unsigned n_responses;
static int64_t read_timeout_ms;

WRAP(int64_t, clock_boot_us, (void))
{
    return now_us;
}

WRAP(const struct store *, replica_store, (const struct replica *replica))
{
    return store;
}

WRAP(bool, replica_precedes_restore, (const struct replica *replica))
{
    return false;
}

WRAP(void, replica_read, (struct replica * replica, struct replica_read *read, int64_t timeout_ms))
{
    read_timeout_ms = timeout_ms;
}

WRAP(enum use_admission, uses_count, (struct uses * uses, struct core_call *call, const struct grant *grant))
{
    return USE_ALLOWED;
}

WRAP(void, denials_count_check,
     (struct denials * denials, struct core_call *call, enum grant_verdict verdict, const struct grant *nearest))
{
}

WRAP(void, denials_count_call, (struct denials * denials, struct core_call *call))
{
}

static void set_up(void)
{
    store = fixture_store(NULL);
    context.clock = node_clock_new();
    turns_init(&turns);
    (void)fixture_must(store, fixture_request(1), T0);
    (void)fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
}

static void tear_down(void)
{
    node_clock_free(context.clock);
    store_free(store);
}

TestSuite(dispatch, .init = set_up, .fini = tear_down);

static void count_response(struct core_call *call)
{
    n_responses++;
}

static struct core_call *create_call(enum core_op op)
{
    struct core_call *call = core_call_new(op, "user:ep", 5000);
    call->spec = &core_ops[op];
    call->handlers = &handlers;
    call->context = &context;
    call->path = &path;
    call->names = store_local_domains(store)->revision;
    call->turn_owner = turns_owner(call->principal);
    call->on_response = count_response;
    return call;
}

/* Runs a check whose quorum responds at `read_ms`, and which then waits for its turn. Returns the decision. */
static bool check_after_waiting(int64_t read_ms, int64_t wait_ms)
{
    struct core_call *call = create_call(CORE_CHECK);
    call->state.check = (struct grant_query){slice_str("user:dev1"), slice_str("db/prod/orders"), slice_str("read")};
    n_responses = 0;
    core_call_run(&call->mail);
    turns_serve(&turns);
    turns_exhaust(&turns);
    call->read.done(&call->read, lapse_ok(), read_ms);
    expect_eq(n_responses, 0, "the check waits for a turn");
    now_us += wait_ms * 1000;
    turns_serve(&turns);
    expect_eq(n_responses, 1);
    expect_eq(call->error.code, LAPSE_OK, "%s", call->error.message);

    bool is_allowed = false;
    struct wire_reader reader = wire_reader(buf_slice(&call->response));
    for (struct wire_field field; wire_next(&reader, &field);)
        is_allowed |= field.number == lapse_v1_CheckResponse_allowed_tag && field.value != 0;
    core_call_free(call);
    return is_allowed;
}

Test(dispatch, G3_a_check_that_has_waited_for_its_turn_uses_the_current_time)
{
    expect(check_after_waiting(DEADLINE_MS - 1000, 900));
    expect_not(check_after_waiting(DEADLINE_MS - 1000, 1000));
    expect_not(check_after_waiting(DEADLINE_MS - 1000, 985), "this node's clock may be slow");
}

/* Lets a read with a timeout of 5 s wait for its first turn, and returns its status. */
static enum lapse_code start_after_waiting(int64_t wait_ms, bool is_cancelled)
{
    struct core_call *call = create_call(CORE_GET);
    call->deadline_us = now_us + call->timeout_ms * 1000;
    read_timeout_ms = 0;
    turns_exhaust(&turns);
    core_call_run(&call->mail);
    now_us += wait_ms * 1000;
    if (is_cancelled)
        core_call_abandon(call);
    turns_serve(&turns);
    const enum lapse_code code = call->error.code;
    expect_eq(read_timeout_ms > 0, code == LAPSE_OK);
    core_call_free(call);
    return code;
}

Test(dispatch, a_call_that_has_waited_for_its_turn_runs_only_while_its_caller_waits)
{
    expect_eq(start_after_waiting(1, true), LAPSE_CANCELLED);
    expect_eq(start_after_waiting(5000, false), LAPSE_DEADLINE_EXCEEDED);
    expect_eq(start_after_waiting(4000, false), LAPSE_OK);
    expect_eq(read_timeout_ms, 1001, "the remaining time is rounded up");
}

Test(dispatch, after_a_pause_a_write_needs_a_new_confirmation_of_its_caller)
{
    struct core_call *call = create_call(CORE_WRITE);
    struct replica_write proposal = {.owner = call};
    const int64_t pause_us = (LIMIT_CALLER_CONFIRMATION_MS + 1) * 1000;
    call->write.needs_confirmation = true;
    call->write.confirmed_us = now_us;
    expect_eq(core_call_check_caller(&proposal), REPLICA_CALLER_WAITING);
    now_us += pause_us;
    expect_eq(core_call_check_caller(&proposal), REPLICA_CALLER_UNCONFIRMED);
    call->write.confirmed_us = now_us;
    now_us += pause_us;
    expect_eq(core_call_check_caller(&proposal), REPLICA_CALLER_WAITING, "slow loops must not starve the write");
    expect_eq(core_call_check_caller(&proposal), REPLICA_CALLER_UNCONFIRMED, "a resend needs its own confirmation");
    call->write.confirmed_us = now_us;
    now_us += 20 * pause_us;
    expect_eq(core_call_check_caller(&proposal), REPLICA_CALLER_UNCONFIRMED, "the node was paused again");
    call->write.confirmed_us = now_us;
    expect_eq(core_call_check_caller(&proposal), REPLICA_CALLER_WAITING);
    core_call_free(call);
}

Test(dispatch, G8_a_rejected_write_is_charged_once_whether_or_not_it_has_entered_the_log)
{
    struct write_shares *shares = &path.writes.shares;
    const struct store_outcome rejection = {.error.code = LAPSE_FAILED_PRECONDITION};
    const struct command command = fixture_about(COMMAND_APPROVE, 1, "user:app1");
    const struct write_payer payer = write_find_payer(store, &command, ROLE_APPROVER);
    context.has_served = true;
    write_shares_update(shares, &(struct write_capacity){.writes_per_second = 1}, now_us);
    struct write_account *account = write_shares_get_account(shares, payer.principal);
    for (int n_writes = 1; n_writes <= 2; n_writes++) {
        struct core_call *call = create_call(CORE_WRITE);
        call->write.ticket = (struct write_ticket){.account = account, .kind = payer.kind};
        account->n_references++;
        write_account_reserve(account, payer.kind, 0);
        call->write.proposal.was_applied = n_writes == 2;
        if (call->write.proposal.was_applied)
            call_path_on_applied(&path, &command, &rejection);
        writes_finish(call, &rejection);
        expect_eq(account->rates[payer.kind].paid_until_ns / 1000 - now_us, n_writes * 1000000);
        core_call_free(call);
    }
    write_shares_free(shares);
}

/* Completes a call with a response of `bytes` bytes, and returns its status. */
static enum lapse_code respond_with(struct memory_account *account, enum core_op op, size_t bytes)
{
    static const uint8_t zeros[1 << 20];
    const int64_t balance = account->bytes;
    struct core_call *call = create_call(op);
    call->memory.account = account;
    expect(lapse_is_ok(buf_append(&call->write.command, zeros, op == CORE_WRITE)));
    expect(lapse_is_ok(buf_append(&call->response, zeros, bytes)));
    core_call_return(call);
    const enum lapse_code code = call->error.code;
    expect_eq(call->response.len, code == LAPSE_OK ? bytes : 0);
    expect_gt(account->bytes, balance + (int64_t)call->response.len);
    core_call_free(call);
    expect_eq(account->bytes, balance);
    return code;
}

Test(dispatch, G8_only_large_reads_of_a_principal_beyond_its_share_are_rejected)
{
    struct memory_pool pool = {.size = 2 << 20};
    struct memory_account greedy = {&pool, "greedy"}, bystander = {&pool, "bystander"};
    memory_charge_set(&(struct memory_charge){&greedy}, 1 << 20);
    expect_eq(respond_with(&greedy, CORE_GET, LIMIT_SMALL_RESPONSE_BYTES + 1), LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(respond_with(&greedy, CORE_GET, LIMIT_SMALL_RESPONSE_BYTES), LAPSE_OK);
    expect_eq(respond_with(&greedy, CORE_WRITE, 1 << 20), LAPSE_OK);
    expect_eq(respond_with(&bystander, CORE_LIST, 1 << 20), LAPSE_OK);
}
