/* Tests when a grant without a use record is known to be unused, and when that is unknown. */
#include <string.h>

#include "client/audit/reports/unused.h"
#include "tests/unit/unit.h"

#define HOUR 3600000LL
#define NOW (1000 * HOUR)

/* Returns a point that has guarded db/prod/... since the first hour. */
static struct lapse_point build_point(int64_t through_ms)
{
    static const char *const scope[] = {"db/prod/*"};
    static const uint8_t instance[16] = {1};
    return (struct lapse_point){.id = "edge-1",
                                .instance = {instance, sizeof instance},
                                .scope = scope,
                                .n_scope = 1,
                                .lease_ms = 3000,
                                .registered_ms = HOUR,
                                .use_through_ms = through_ms};
}

/* Returns the gaps for one point. If `ended_ms` is 0, the point is still registered. */
static struct use_gaps *gaps_with(struct lapse_point point, int64_t ended_ms)
{
    struct use_gaps *gaps = use_gaps_new();
    if (ended_ms == 0)
        use_gaps_add_point(gaps, &point);
    use_gaps_listed(gaps, 0, NOW);
    if (ended_ms != 0)
        use_gaps_add_event(gaps,
                           &(struct lapse_event){.type = LAPSE_EVENT_POINT_ENDED, .time_ms = ended_ms, .point = point});
    return gaps;
}

/* The span of a ten-hour grant that expired in hour 20. */
static const struct use_span expired = {"db/prod/orders", 10 * HOUR, 20 * HOUR, 20 * HOUR};
static const struct use_span active = {"db/prod/orders", 10 * HOUR, NOW + HOUR, 0};

/* Frees `gaps`. */
static void expect_says(struct use_gaps *gaps, struct use_span span, const char *words)
{
    char detail[UNUSED_DETAIL_SIZE];
    bool is_never = unused_is_never(gaps, &span, detail);
    expect_not_null(strstr(detail, words), "\"%s\" lacks \"%s\"", detail, words);
    expect_eq(is_never, strncmp(words, "never used", 10) == 0, "%s", detail);
    use_gaps_free(gaps);
}

Test(use_gaps, never_used_requires_a_report_from_each_point_until_the_grant_ends)
{
    struct use_span revoked = expired, elsewhere = expired;
    revoked.ended_ms = 15 * HOUR;
    elsewhere.resource = "web/shop";
    expect_says(gaps_with(build_point(20 * HOUR), 0), expired, "never used");
    expect_says(gaps_with(build_point(20 * HOUR - 1), 0), expired, "edge-1 has not reported since");
    expect_says(gaps_with(build_point(15 * HOUR + 2999), 0), revoked, "edge-1 has not reported since");
    expect_says(gaps_with(build_point(15 * HOUR + 3000), 0), revoked, "never used");
    expect_says(gaps_with(build_point(0), 0), elsewhere, "never used");
    expect_says(gaps_with(build_point(NOW - 60000), 0), active, "never used, up to");
    expect_says(gaps_with(build_point(NOW - HOUR), 0), active, "edge-1 has not reported since");
}

Test(use_gaps, a_point_that_does_not_report_all_use_provides_no_usage_data)
{
    expect_says(gaps_with(build_point(0), 0), expired, "edge-1 has not declared that it reports all use");
    expect_says(gaps_with(build_point(0), 12 * HOUR), active, "edge-1 has not declared that it reports all use");
    expect_says(gaps_with(build_point(0), 9 * HOUR), expired, "never used");
    expect_says(gaps_with(build_point(NOW), 0), (struct use_span){"lapse/roles/auditor", HOUR, 2 * HOUR, 2 * HOUR},
                "use of a Lapse role");
}

Test(use_gaps, an_expired_lease_or_dropped_uses_leave_a_gap_but_a_clean_exit_does_not)
{
    struct lapse_point left = build_point(12 * HOUR), dropped = build_point(NOW);
    left.use_complete = true;
    dropped.use_lost_ms = 11 * HOUR;
    expect_says(gaps_with(build_point(12 * HOUR), 13 * HOUR), expired,
                "edge-1 stopped without sending its last usage report");
    expect_says(gaps_with(build_point(21 * HOUR), 22 * HOUR), expired, "never used");
    expect_says(gaps_with(left, 13 * HOUR), expired, "never used");
    expect_says(gaps_with(dropped, 0), expired, "edge-1 has dropped usage records");
}

Test(use_gaps, nothing_is_known_of_the_time_before_a_restore_or_the_oldest_record)
{
    struct use_gaps *restored = gaps_with(build_point(NOW), 0), *forgetful = use_gaps_new();
    use_gaps_add_event(restored, &(struct lapse_event){.type = LAPSE_EVENT_EPOCH_STARTED, .time_ms = 11 * HOUR});
    expect_says(restored, expired, "restored");
    use_gaps_listed(forgetful, 11 * HOUR, NOW);
    expect_says(forgetful, expired, "oldest record");
    expect_says(use_gaps_new(), expired, "list of enforcement points is incomplete");
}
