/* Tests for which times the denials of an enforcement point are known to be complete. */
#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/denial_gaps.h"
#include "tests/unit/unit.h"

#define START 100000LL
#define NOW 900000LL

static struct lapse_point build_point(uint32_t level)
{
    static const char *const scope[] = {"web/*"};
    return (struct lapse_point){.id = "agent-1",
                                .scope = scope,
                                .n_scope = 1,
                                .lease_ms = 3000,
                                .registered_ms = START,
                                .level = level,
                                .state = ""};
}

static struct lapse_denial_progress build_report(int64_t from_ms, int64_t through_ms, uint64_t before, uint64_t sent)
{
    return (struct lapse_denial_progress){.point = "agent-1",
                                          .started_ms = START,
                                          .from_ms = from_ms,
                                          .through_ms = through_ms,
                                          .refusals_before = before,
                                          .refusals_sent = sent};
}

/* Compares the gaps with `expected`, which has the cause and the seconds of each, and frees them. */
static void expect_gaps(struct denial_gaps *gaps, const char *expected)
{
    char text[256] = "";
    json_t *list = json_array();
    (void)denial_gaps_list(gaps, list);
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *gap = json_array_get(list, i);
        expect(cstr_append(text, sizeof text, "%s %d-%d;", audit_text(gap, "cause"),
                           (int)(audit_number(gap, "time_ms") / 1000), (int)(audit_number(gap, "until_ms") / 1000)));
    }
    expect_str_eq(text, expected);
    json_decref(list);
    denial_gaps_free(gaps);
}

Test(denial_gaps, every_lost_report_with_a_denial_is_a_gap_and_no_other)
{
    enum { REPORTS = 5, STEP = (NOW - START) / REPORTS };
    const struct lapse_point point = build_point(7);
    for (unsigned has_denial = 0; has_denial < 1u << REPORTS; has_denial++)
        for (unsigned lost = 0; lost < 1u << (REPORTS - 1); lost++) {
            struct denial_gaps *gaps = denial_gaps_new("", START, NOW);
            json_t *list = json_array();
            denial_gaps_add_point(gaps, &point, 0);
            for (unsigned i = REPORTS; i-- > 0;) { /* The nodes respond in any order. */
                const uint64_t before = (uint64_t)__builtin_popcount(has_denial & ((1u << i) - 1));
                const struct lapse_denial_progress report = build_report(
                    START + (int64_t)i * STEP, START + (i + 1LL) * STEP, before, before + (has_denial >> i & 1));
                if ((lost >> i & 1) == 0)
                    denial_gaps_add_progress(gaps, &report);
            }
            expect_eq(denial_gaps_list(gaps, list), 0);
            unsigned named = 0;
            for (size_t k = 0; k < json_array_size(list); k++)
                for (unsigned i = 0; i < REPORTS; i++)
                    if (audit_number(json_array_get(list, k), "time_ms") <= START + (int64_t)i * STEP &&
                        audit_number(json_array_get(list, k), "until_ms") >= START + (i + 1LL) * STEP)
                        named |= 1u << i;
            expect_eq(named & has_denial, lost & has_denial);
            expect_eq(json_array_size(list) == 0, (lost & has_denial) == 0);
            json_decref(list);
            denial_gaps_free(gaps);
        }
}

Test(denial_gaps, an_older_point_is_a_gap_only_in_its_scope_and_while_it_ran)
{
    const struct lapse_point point = build_point(6);
    const char *const cases[][2] = {{"web/wiki", "POINT_TOO_OLD 200-500;NO_POINT 500-900;"},
                                    {"db/*", "NO_POINT 200-900;"}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct denial_gaps *gaps = denial_gaps_new(cases[i][0], 200000, NOW);
        denial_gaps_add_point(gaps, &point, 500000);
        expect_gaps(gaps, cases[i][1]);
    }
}

Test(denial_gaps, the_time_before_a_first_start_is_a_gap_but_not_that_before_a_later_registration)
{
    const char *const expected[] = {"POINT_NOT_STARTED 50-100;", ""};
    for (size_t i = 0; i < ARRAY_LEN(expected); i++) {
        struct denial_gaps *gaps = denial_gaps_new("", i == 0 ? START / 2 : 2 * START, NOW);
        struct lapse_point point = build_point(7);
        const struct lapse_denial_progress report = build_report(START, NOW, 0, 9);
        point.registered_ms = 3 * START;
        denial_gaps_add_point(gaps, &point, 0);
        denial_gaps_add_progress(gaps, &report);
        expect_gaps(gaps, expected[i]);
    }
}

Test(denial_gaps, a_point_that_has_stopped_is_a_gap_after_a_crash_or_while_it_is_absent)
{
    const char *const expected[] = {"POINT_LOST 400-500;NO_POINT 500-900;", "NO_POINT 500-900;", "POINT_LOST 400-900;",
                                    "POINT_ABSENT 400-900;"};
    for (size_t i = 0; i < ARRAY_LEN(expected); i++) {
        struct denial_gaps *gaps = denial_gaps_new("", START, NOW);
        struct lapse_point point = build_point(7);
        struct lapse_denial_progress report = build_report(START, 400000, 0, 9);
        report.last = i % 2 == 1;
        denial_gaps_add_point(gaps, &point, 500000);
        point.absent_since_ms = 500000;
        if (i >= 2)
            denial_gaps_add_point(gaps, &point, 0);
        denial_gaps_add_progress(gaps, &report);
        expect_gaps(gaps, expected[i]);
    }
}
