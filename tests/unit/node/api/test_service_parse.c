/* Tests how long a revocation waits, and which waits a caller may request. */

#include "base/check.h"
#include "base/clock.h"
#include "node/api/service_parse.h"
#include "tests/unit/unit.h"

#define ENFORCED lapse_v1_WaitLevel_ENFORCED
#define OMITTED (-2)

Test(service_parse, a_wait_ends_a_little_before_the_calls_deadline)
{
    static const struct {
        int64_t timeout_ms;
        uint32_t asked_ms;
        int64_t expected_ms;
    } cases[] = {
        {60000, 0, 59500},                                       /* The deadline margin is at most 500 ms. */
        {2000, 0, 1900},                                         /* The margin is 5 % of the timeout. */
        {100, 0, 80},                                            /* The margin is at least 20 ms. */
        {15, 0, 0},        {2000, 700, 700}, {2000, 1999, 1900}, /* a longer requested wait is capped */
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        expect_eq(revoke_wait_ms(cases[i].timeout_ms, false, cases[i].asked_ms), cases[i].expected_ms, "case %zu", i);
}

Test(service_parse, without_a_deadline_the_requested_wait_applies_within_bounds)
{
    expect_eq(revoke_wait_ms(5000, true, 0), 4750);
    expect_eq(revoke_wait_ms(5000, true, 30000), 30000);
    expect_eq(revoke_wait_ms(5000, true, 600000), 600000);
    expect_eq(revoke_wait_ms(5000, true, 7200000), 3600000);
}

static const char *const some_id = "01JD8Z5M3N0V6Q2R4T8W9X1Y7Z";

static lapse_result parse_request(int wait, uint32_t wait_ms, struct core_call *copy)
{
    struct core_call *call = core_call_new(CORE_WRITE, "user:ops", 1000);
    lapse_v1_EndRequest message = {.which_optional_wait = wait == OMITTED ? 0 : lapse_v1_EndRequest_wait_tag,
                                   .wait = (lapse_v1_WaitLevel)(wait == OMITTED ? 0 : wait),
                                   .wait_ms = wait_ms};
    struct lapse_error error = {0};
    strcpy(message.grant_id, some_id);
    lapse_result result = parse_revoke(call, &message, &error);
    expect(lapse_is_ok(result) || strstr(error.message, "wait") != NULL, "%s", error.message);
    *copy = *call;
    core_call_free(call);
    return result;
}

Test(service_parse, the_wait_level_is_validated)
{
    struct core_call call;
    int64_t before_us = clock_boot_us();
    expect_eq(parse_request(ENFORCED, 0, &call).code, LAPSE_OK);
    expect_eq(call.state.wait.level, ENFORCED);
    expect_geq(call.state.wait.until_us, before_us + 950 * 1000);
    expect_eq(parse_request(0, 0, &call).code, LAPSE_OK);
    expect_eq(call.state.wait.level, 0);
    expect_eq(parse_request(3, 0, &call).code, LAPSE_INVALID_ARGUMENT);
    expect_eq(parse_request(-1, 0, &call).code, LAPSE_INVALID_ARGUMENT);
    expect_eq(parse_request(0, 5, &call).code, LAPSE_INVALID_ARGUMENT);
}

Test(service_parse, a_request_without_a_wait_level_waits_for_enforcement)
{
    struct core_call call;
    for (uint32_t wait_ms = 0; wait_ms <= 5; wait_ms += 5) {
        expect_eq(parse_request(OMITTED, wait_ms, &call).code, LAPSE_OK);
        expect_eq(call.state.wait.level, ENFORCED);
    }
}

Test(service_parse, a_bulk_revocation_carries_its_filter)
{
    struct core_call *call = core_call_new(CORE_BULK_REVOKE, "user:ops", 1000);
    lapse_v1_BulkRevokeRequest message = {.reason = "left"};
    struct command command;
    expect_eq(parse_bulk_revoke(call, &message, NULL).code, LAPSE_INVALID_ARGUMENT);
    message.has_filter = true;
    message.filter.states_count = 1;
    message.filter.states[0] = lapse_v1_GrantState_ACTIVE;
    expect_eq(parse_bulk_revoke(call, &message, NULL).code, LAPSE_INVALID_ARGUMENT, "all that are active");
    strcpy(message.filter.subject, "user:dev1");
    expect_eq(parse_bulk_revoke(call, &message, NULL).code, LAPSE_OK);
    expect(lapse_is_ok(command_decode(buf_slice(&call->write.command), &command)));
    expect_eq(command.type, COMMAND_BULK_REVOKE);
    expect(slice_equal(command.bulk_revoke.filter.subject, slice_str("user:dev1")));
    expect(slice_equal(command.bulk_revoke.reason, slice_str("left")));
    core_call_free(call);
}
