/* What a revocation reports about sessions that were open before it: by what each point ends, and after the point has
 * gone. */
#include <stdio.h>

#include "base/check.h"
#include "proto/grant/lock.h"
#include "store/enforcement/limits.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

static void register_point(struct store *store, const char *id, uint64_t instance, enum point_ends ends)
{
    struct command command = fixture_register(id, instance, SCOPE);
    command.ends = ends;
    command.calls = ends == POINT_ENDS_ASKS;
    fixture_must(store, command, T0);
}

static struct receipt first_receipt;

static void keep_first(void *arg, const struct receipt *receipt, struct slice point)
{
    (void)point;
    uint32_t *n = arg;
    if ((*n)++ == 0)
        first_receipt = *receipt;
}

static struct barrier revoke(struct store *store, uint64_t grant, int64_t time_ms)
{
    uint64_t id = fixture_must(store, fixture_about(COMMAND_REVOKE, grant, "user:ops"), time_ms).revision;
    return points_barrier(store, id);
}

Test(store_not_ended, a_point_that_ends_nothing_can_t_say_that_it_has_enforced)
{
    struct store *store = fixture_store(NULL);
    uint32_t n = 0;
    register_point(store, "edge-1", 1, POINT_ENDS_NOTHING);
    register_point(store, "edge-2", 2, POINT_ENDS_SESSIONS);
    points_activate(store, 1);
    uint64_t id = points_revoke(store, 1);
    fixture_must(store, fixture_receipt(id, 1, RECEIPT_ENFORCED, T0 + 2), T0 + 2);
    fixture_must(store, fixture_receipt(id, 2, RECEIPT_ENFORCED, T0 + 2), T0 + 2);
    struct barrier barrier = points_barrier(store, id);
    expect(barrier.done && barrier.enforced == 1 && barrier.received == 1 && barrier.not_ended == 1);
    expect(store_barrier_receipts(store, id, keep_first, &n));
    expect(first_receipt.level == RECEIPT_RECEIVED && first_receipt.not_ended);
    points_finish(store);
}

Test(store_not_ended, only_a_point_that_always_ends_what_it_let_in_may_be_waited_out_for_it)
{
    static const struct {
        enum point_ends ends;
        enum point_end how;
        bool not_ended;
    } cases[] = {
        {POINT_ENDS_NOTHING, POINT_END_LAPSED, true},   {POINT_ENDS_NOTHING, POINT_END_LEFT, true},
        {POINT_ENDS_SESSIONS, POINT_END_LAPSED, true},  {POINT_ENDS_SESSIONS, POINT_END_FENCED, true},
        {POINT_ENDS_SESSIONS, POINT_END_LEFT, false},   {POINT_ENDS_SESSIONS, POINT_END_LEFT_OPEN, true},
        {POINT_ENDS_ALWAYS, POINT_END_LAPSED, false},   {POINT_ENDS_ALWAYS, POINT_END_LEFT, false},
        {POINT_ENDS_ALWAYS, POINT_END_LEFT_OPEN, true}, {POINT_ENDS_ASKS, POINT_END_LAPSED, true},
        {POINT_ENDS_ASKS, POINT_END_LEFT, false},       {POINT_ENDS_ASKS, POINT_END_LEFT_OPEN, true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct store *store = fixture_store(NULL);
        register_point(store, "edge-1", 1, cases[i].ends);
        points_activate(store, 1);
        points_activate(store, 2);
        uint64_t id = points_revoke(store, 1);
        fixture_must(store, points_end(1, cases[i].how), T0 + 5);
        struct barrier barrier = points_barrier(store, id);
        expect(barrier.done && barrier.not_ended == cases[i].not_ended, "case %zu", i);
        /* The point is named as long as a session may go on under an earlier grant. */
        barrier = revoke(store, 2, T0 + 6);
        expect(barrier.done && barrier.points == cases[i].not_ended && barrier.not_ended == cases[i].not_ended,
               "case %zu", i);
        points_finish(store);
    }
}

Test(store_not_ended, one_that_has_gone_has_nothing_to_do_with_later_grants)
{
    struct store *store = fixture_store(NULL);
    struct points_log log;
    register_point(store, "edge-1", 1, POINT_ENDS_SESSIONS);
    fixture_must(store, points_end(1, POINT_END_LAPSED), T0 + 5);
    struct command request = fixture_request(1);
    fixture_must(store, request, T0 + 6);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0 + 6);
    expect_eq(revoke(store, 1, T0 + 7).points, 0);
    /* A lock concerns everybody with an open session. Nobody waits, and the answer's revision is the lock's own. */
    struct lock lock = {.kind = LOCK_SUBJECT, .target = slice_str("user:dev1"), .reason = slice_str("laptop stolen")};
    struct buf value;
    buf_init(&value, 2048);
    expect(lapse_is_ok(lock_encode(&lock, &value)));
    struct command command = {.type = COMMAND_LOCK, .principal = slice_str("user:ops"), .value = buf_slice(&value)};
    struct store_outcome outcome = points_told(store, command, T0 + 8, &log);
    buf_free(&value);
    struct barrier barrier = points_barrier(store, outcome.revision);
    expect(barrier.done && barrier.points == 1 && barrier.not_ended == 1);
    expect_eq(log.revisions[0], outcome.revision);
    expect_eq(log.types[log.n - 1], STORE_EVENT_ENFORCED);
    points_finish(store);
}

Test(store_not_ended, the_next_process_of_its_id_answers_for_what_was_left_behind)
{
    struct store *store = fixture_store(NULL);
    register_point(store, "edge-1", 1, POINT_ENDS_SESSIONS);
    points_activate(store, 1);
    points_activate(store, 2);
    fixture_must(store, points_end(1, POINT_END_LAPSED), T0 + 5);
    /* One that would not end it doesn't answer for it. */
    register_point(store, "edge-1", 2, POINT_ENDS_NOTHING);
    expect_eq(revoke(store, 1, T0 + 6).points, 2);
    register_point(store, "edge-1", 3, POINT_ENDS_SESSIONS);
    fixture_must(store, points_end(2, POINT_END_FENCED), T0 + 7);
    struct barrier barrier = revoke(store, 2, T0 + 8);
    expect(barrier.points == 2 && !barrier.done, "the second one ends nothing and has left, the third is there");
    fixture_must(store, fixture_receipt(barrier.id, 3, RECEIPT_ENFORCED, T0 + 9), T0 + 9);
    expect_eq(points_barrier(store, barrier.id).not_ended, 1);
    points_finish(store);
}

Test(store_not_ended, a_process_that_was_restarted_is_not_named_for_what_its_successor_ends)
{
    struct store *store = fixture_store(NULL);
    register_point(store, "edge-1", 1, POINT_ENDS_SESSIONS);
    points_activate(store, 1);
    points_activate(store, 2);
    uint64_t before = points_revoke(store, 1);
    register_point(store, "edge-1", 2, POINT_ENDS_SESSIONS);
    uint64_t after = points_revoke(store, 2);
    fixture_must(store, fixture_receipt(after, 2, RECEIPT_ENFORCED, T0 + 2), T0 + 2);
    fixture_must(store, points_end(1, POINT_END_FENCED), T0 + 5);
    expect(points_barrier(store, before).done && points_barrier(store, before).not_ended == 1, "who knows when");
    expect(points_barrier(store, after).done && points_barrier(store, after).not_ended == 0);
    points_finish(store);
}

Test(store_not_ended, those_that_have_gone_are_bounded_and_registrations_don_t_count_them)
{
    struct store *store = fixture_store(NULL);
    char id[16];
    for (uint64_t i = 1; i <= LIMIT_POINTS_GONE_PER_PRINCIPAL + 10; i++) {
        (void)snprintf(id, sizeof id, "edge-%llu", (unsigned long long)i);
        register_point(store, id, i, POINT_ENDS_SESSIONS);
        fixture_must(store, points_end(i, POINT_END_LAPSED), T0 + 1);
    }
    expect_eq(store_points(store), LIMIT_POINTS_GONE_PER_PRINCIPAL);
    points_finish(store);
}

Test(store_not_ended, the_sessions_of_one_that_has_gone_are_not_open_any_more)
{
    struct store *store = fixture_store(NULL);
    struct session session;
    register_point(store, "edge-1", 1, POINT_ENDS_SESSIONS);
    points_activate(store, 1);
    for (uint64_t id = 1; id <= 100; id++)
        fixture_must(store, points_session(COMMAND_SESSION_BEGIN, id, 1, 1), T0 + 2);
    fixture_must(store, points_end(1, POINT_END_LAPSED), T0 + 5);
    for (uint64_t id = 1; id <= 100; id++)
        expect_not(store_session_get(store, fixture_random_id(id), &session));
    points_finish(store);
}

Test(store_not_ended, a_point_that_only_asks_has_not_failed_when_a_call_goes_on)
{
    struct store *store = fixture_store(NULL);
    uint32_t n = 0;
    register_point(store, "mcp-1", 1, POINT_ENDS_ASKS);
    register_point(store, "mcp-2", 2, POINT_ENDS_ASKS);
    points_activate(store, 1);
    uint64_t id = points_revoke(store, 1);
    fixture_must(store, fixture_receipt(id, 1, RECEIPT_FAILED, T0 + 2), T0 + 2);
    fixture_must(store, fixture_receipt(id, 2, RECEIPT_ENFORCED, T0 + 2), T0 + 2);
    struct barrier barrier = points_barrier(store, id);
    expect(barrier.done && barrier.failed == 0 && barrier.enforced == 1 && barrier.not_ended == 1);
    expect(store_barrier_receipts(store, id, keep_first, &n));
    expect(first_receipt.level == RECEIPT_RECEIVED && first_receipt.not_ended && first_receipt.reason.len > 0);
    points_finish(store);
}

Test(store_not_ended, no_later_process_answers_for_the_calls_of_a_point_that_only_asks)
{
    struct store *store = fixture_store(NULL);
    register_point(store, "mcp-1", 1, POINT_ENDS_ASKS);
    points_activate(store, 1);
    register_point(store, "mcp-1", 2, POINT_ENDS_ASKS);
    fixture_must(store, points_end(1, POINT_END_FENCED), T0 + 5);
    fixture_must(store, points_end(2, POINT_END_LEFT), T0 + 5);
    register_point(store, "mcp-1", 3, POINT_ENDS_ASKS);
    struct barrier barrier = revoke(store, 1, T0 + 6);
    expect(barrier.points == 2 && barrier.not_ended == 1);
    points_finish(store);
}

Test(store_not_ended, a_call_is_recorded_with_its_own_time_also_after_its_grant_has_ended)
{
    struct store *store = fixture_store(NULL);
    struct command begin = points_session(COMMAND_SESSION_BEGIN, 5, 1, 1),
                   end = points_session(COMMAND_SESSION_END, 5, 1, 0);
    struct session seen;
    register_point(store, "mcp-1", 1, POINT_ENDS_ASKS);
    points_activate(store, 1);
    fixture_must(store, fixture_request(2), T0);
    (void)revoke(store, 1, T0 + 6);
    expect_eq(fixture_apply(store, begin, T0 + 7).error.code, LAPSE_FAILED_PRECONDITION, "other sessions aren't");
    begin.calls = end.calls = true;
    begin.until_ms = T0 + 4;
    fixture_must(store, begin, T0 + 7);
    expect(store_session_get(store, fixture_random_id(5), &seen) && seen.began_ms == T0 + 4);
    end.count = CALL_ASKED + 1;
    expect_eq(fixture_apply(store, end, T0 + 8).error.code, LAPSE_INVALID_ARGUMENT);
    begin.session = fixture_random_id(6);
    begin.grant = fixture_id(2);
    expect_eq(fixture_apply(store, begin, T0 + 8).error.code, LAPSE_FAILED_PRECONDITION, "it was never active");
    points_finish(store);
}
