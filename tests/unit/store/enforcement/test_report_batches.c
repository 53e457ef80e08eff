/* Tests RECORD_REPORTS, which must have the same effect as its reports have as separate commands. */
#include "base/check.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

static struct store *new_store_with_point(void)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, fixture_register("edge-1", 1, SCOPE), T0);
    points_activate(store, 1);
    return store;
}

static struct command start_session(uint64_t id)
{
    return points_session(COMMAND_REPORT_SESSION_START, id, 1, 1);
}

static bool is_open(const struct store *store, uint64_t id)
{
    struct session session;
    return store_session_get(store, fixture_random_id(id), &session);
}

Test(report_batches, a_batch_has_the_effect_of_its_reports_in_order)
{
    struct store *batched = new_store_with_point(), *single = new_store_with_point();
    struct command reports[] = {start_session(5), start_session(6), points_session(COMMAND_REPORT_SESSION_END, 5, 1, 0),
                                fixture_record_use(1, (struct use_batch){.sequence = 1}, 1,
                                                   (struct grant_use){.count = 3, .first_ms = T0, .last_ms = T0})};
    for (uint32_t i = 0; i < ARRAY_LEN(reports); i++) {
        reports[i].key = fixture_key(100 + i);
        fixture_must(single, reports[i], T0 + 1);
    }
    const struct store_outcome outcome = fixture_must(batched, fixture_reports(reports, ARRAY_LEN(reports)), T0 + 1);
    expect(outcome.rejected_reports == 0 && !outcome.repeated);
    expect_eq(outcome.n_events, 4);
    expect_eq(outcome.revision, store_revision(single));
    const struct store_digest a = store_digest(batched), b = store_digest(single);
    expect_arr_eq(&a, &b, sizeof a);
    points_finish(batched);
    points_finish(single);
}

Test(report_batches, a_rejected_report_does_not_affect_the_others)
{
    struct store *store = new_store_with_point();
    struct command reports[REPORTS_PER_COMMAND];
    for (uint32_t i = 0; i < REPORTS_PER_COMMAND; i++)
        reports[i] = start_session(100 + i);
    reports[0].principal = slice_str("user:dev1");                     /* The principal is not an enforcer. */
    reports[2].report_session_start.session = (struct random_id){0};   /* The report is malformed. */
    reports[63] = points_session(COMMAND_REPORT_SESSION_END, 9, 1, 0); /* The session is unknown. */
    const struct store_outcome outcome = fixture_must(store, fixture_reports(reports, REPORTS_PER_COMMAND), T0 + 1);
    expect_eq(outcome.rejected_reports, 1u | 1u << 2 | UINT64_C(1) << 63);
    expect_eq(outcome.n_events, REPORTS_PER_COMMAND - 3);
    expect(!is_open(store, 100) && is_open(store, 101) && is_open(store, 162));
    points_finish(store);
}

Test(report_batches, a_batch_of_retries_and_rejected_reports_changes_nothing)
{
    struct store *store = new_store_with_point();
    struct store_outcome foreseen;
    const struct command reports[] = {start_session(5), points_session(COMMAND_REPORT_SESSION_END, 9, 1, 0)};
    const struct command batch = fixture_reports(reports, ARRAY_LEN(reports));
    expect(store_would_change(store, &batch, T0 + 1, &foreseen));
    expect_not(is_open(store, 5));
    fixture_must(store, batch, T0 + 1);
    fixture_must(store, points_session(COMMAND_REPORT_SESSION_END, 5, 1, 0), T0 + 2);
    expect_not(store_would_change(store, &batch, T0 + 3, &foreseen));
    expect(foreseen.error.code == LAPSE_OK && foreseen.rejected_reports == 2);
    expect_eq(fixture_must(store, batch, T0 + 3).n_events, 0);
    expect_not(is_open(store, 5), "a second copy of the batch must not open the session again");
    points_finish(store);
}

Test(report_batches, a_batch_contains_only_reports_of_enforcement_points)
{
    struct store *store = new_store_with_point();
    struct command reports[REPORTS_PER_COMMAND + 1], decoded;
    struct buf bytes;
    for (uint32_t i = 0; i < ARRAY_LEN(reports); i++)
        reports[i] = start_session(100 + i);
    expect_eq(fixture_apply(store, fixture_reports(reports, 0), T0).error.code, LAPSE_INVALID_ARGUMENT);
    expect_eq(fixture_apply(store, fixture_reports(reports, ARRAY_LEN(reports)), T0).error.code,
              LAPSE_INVALID_ARGUMENT);
    reports[1].principal = (struct slice){0};
    expect_eq(fixture_apply(store, fixture_reports(reports, 2), T0).error.code, LAPSE_INVALID_ARGUMENT);

    reports[1] = fixture_about(COMMAND_REVOKE, 1, "user:ops");
    const struct command batch = fixture_reports(reports, 2);
    expect_eq(fixture_apply(store, batch, T0).error.code, LAPSE_INVALID_ARGUMENT);
    expect(fixture_state(store, 1) == GRANT_ACTIVE && !is_open(store, 100));
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    expect(lapse_is_ok(command_encode(&batch, &bytes)));
    expect_not(lapse_is_ok(command_decode(buf_slice(&bytes), &decoded)));
    buf_free(&bytes);
    points_finish(store);
}
