/* Tests the detection of a growing backlog of session reports, with audit logs whose backlog is known. */
#include <math.h>

#include "base/check.h"
#include "bench/lapse/backlog.h"
#include "tests/unit/unit.h"

#define N 400
#define REPORTS BACKLOG_REPORTS_PER_REVOCATION

/* Returns the growth in a log of N revocations, in which `recorded(i)` reports precede revocation i. */
static double compute_growth(size_t (*recorded)(size_t i))
{
    static uint64_t revocation_revisions[N], report_revisions[N * REPORTS];
    struct backlog_revisions revocations = {revocation_revisions}, reports = {report_revisions};
    uint64_t revision = 1;
    for (size_t i = 0; i < N; i++) {
        while (reports.n < recorded(i))
            reports.at[reports.n++] = revision++;
        revocations.at[revocations.n++] = revision++;
    }
    return backlog_compute_growth(&revocations, &reports);
}

static size_t record_late(size_t i)
{
    return i < N / 5 ? 0 : (i - N / 5) * REPORTS;
}

static size_t record_with_a_final_pause(size_t i)
{
    return (i < N - N / 5 ? i : N - N / 5) * REPORTS;
}

static size_t record_two_thirds(size_t i)
{
    return i * REPORTS * 2 / 3;
}

static size_t record_nothing(size_t i)
{
    (void)i;
    return 0;
}

Test(backlog, a_constant_delay_and_a_single_pause_are_no_growth)
{
    expect_eq(lround(100 * compute_growth(record_late)), 0);
    expect_eq(lround(100 * compute_growth(record_with_a_final_pause)), 0);
}

Test(backlog, the_growth_is_the_share_of_the_reports_that_stay_unrecorded)
{
    expect_eq(lround(100 * compute_growth(record_two_thirds)), 33);
    expect_eq(lround(100 * compute_growth(record_nothing)), 100);
}
