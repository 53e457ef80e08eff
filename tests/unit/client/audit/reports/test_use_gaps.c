/* Tests when a grant without a use record is known to be unused, and when records of a grant may be lost. */
#include <string.h>

#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/unused.h"
#include "proto/grant/use.h"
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
                                .ended = "LEASE_EXPIRED",
                                .state = "",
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
    struct use_knowledge known;
    use_gaps_evaluate(gaps, &span, &known);
    unused_explain(&known, detail);
    const bool is_never = known.until_ms != 0;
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
    struct lapse_point left = build_point(0);
    left.ended = "LEFT";
    expect_says(gaps_with(left, 12 * HOUR), active, "edge-1 has not declared that it reports all use");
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

Test(use_gaps, a_result_that_awaits_a_report_has_the_time_of_that_report)
{
    const struct use_span recent = {"db/prod/orders", 10 * HOUR, NOW - 60000, NOW - 60000};
    struct use_gaps *waiting = gaps_with(build_point(NOW - 120000), 0);
    struct use_gaps *late = gaps_with(build_point(15 * HOUR), 0), *lost = gaps_with(build_point(NOW - 120000), NOW);
    struct use_knowledge known;
    use_gaps_evaluate(waiting, &recent, &known);
    expect_eq(known.final_ms, recent.ended_ms + 305000);
    use_gaps_evaluate(late, &expired, &known);
    expect_eq(known.final_ms, 0, "the report is overdue");
    use_gaps_evaluate(lost, &recent, &known);
    expect_eq(known.final_ms, 0, "the report never arrives");
    expect_says(waiting, recent, "the result is final by");
    use_gaps_free(late);
    use_gaps_free(lost);
}

/* Frees `gaps`. `cause` is "" if the grant must have no gap. */
static void expect_gap(struct use_gaps *gaps, struct use_span span, const char *cause)
{
    json_t *list = json_array();
    use_gaps_list(gaps, &span, list);
    expect_eq(json_array_size(list), *cause == '\0' ? 0u : 1u);
    expect_str_eq(audit_text(json_array_get(list, 0), "cause"), cause);
    json_decref(list);
    use_gaps_free(gaps);
}

Test(use_gaps, a_lost_point_is_a_gap_unless_it_has_reported_after_the_grants_end)
{
    struct use_span elsewhere = expired;
    elsewhere.resource = "web/shop";
    expect_gap(gaps_with(build_point(12 * HOUR), 13 * HOUR), expired, "POINT_LOST");
    expect_gap(gaps_with(build_point(12 * HOUR), 13 * HOUR), active, "POINT_LOST");
    expect_gap(gaps_with(build_point(0), 13 * HOUR), expired, "POINT_LOST");
    expect_gap(gaps_with(build_point(20 * HOUR + 2999), 21 * HOUR), expired, "POINT_LOST");
    expect_gap(gaps_with(build_point(20 * HOUR + 3000), 21 * HOUR), expired, "");
    expect_gap(gaps_with(build_point(0), 21 * HOUR), expired, "");
    expect_gap(gaps_with(build_point(8 * HOUR), 9 * HOUR), expired, "");
    expect_gap(gaps_with(build_point(12 * HOUR), 13 * HOUR), elsewhere, "");
    expect_gap(gaps_with(build_point(12 * HOUR), 0), expired, "");
}

/* Returns the gaps for a point that crashes, is replaced at `fenced_ms`, and whose lease expires in hour 11. */
static struct use_gaps *gaps_with_replaced_point(int64_t fenced_ms)
{
    struct lapse_event event = {.type = LAPSE_EVENT_POINT_FENCED, .time_ms = fenced_ms, .point = build_point(8 * HOUR)};
    struct use_gaps *gaps = use_gaps_new();
    event.point.fenced = true;
    use_gaps_listed(gaps, 0, NOW);
    use_gaps_add_event(gaps, &event);
    event.type = LAPSE_EVENT_POINT_ENDED;
    event.time_ms = 11 * HOUR;
    use_gaps_add_event(gaps, &event);
    return gaps;
}

Test(use_gaps, reviews_and_evidence_agree_that_a_replaced_instance_is_no_gap_for_later_grants)
{
    expect_gap(gaps_with_replaced_point(expired.activated_ms - 1), expired, "");
    expect_says(gaps_with_replaced_point(expired.activated_ms - 1), expired, "never used");
    expect_gap(gaps_with_replaced_point(expired.activated_ms), expired, "POINT_LOST");
    expect_says(gaps_with_replaced_point(expired.activated_ms), expired, "stopped without sending");
}

Test(use_gaps, an_export_shows_a_replaced_instance_that_had_synchronized_since_its_registration)
{
    struct lapse_event event = {.type = LAPSE_EVENT_POINT_REGISTERED, .time_ms = HOUR, .point = build_point(0)};
    struct use_gaps *gaps = use_gaps_new();
    event.point.synchronizing = true;
    use_gaps_add_event(gaps, &event);
    event = (struct lapse_event){.type = LAPSE_EVENT_POINT_FENCED, .time_ms = 13 * HOUR, .point = build_point(HOUR)};
    use_gaps_add_event(gaps, &event);
    expect_gap(gaps, expired, USE_GAP_OVERDUE);
}

Test(use_gaps, each_way_to_lose_records_has_its_cause)
{
    struct lapse_point point[8];
    for (size_t i = 0; i < 8; i++)
        point[i] = build_point(12 * HOUR);
    point[0].use_complete = true;
    expect_gap(gaps_with(point[0], 13 * HOUR), expired, "");
    point[1].synchronizing = true;
    expect_gap(gaps_with(point[1], 13 * HOUR), expired, "");
    point[2].ended = "LEFT"; /* The cluster has rejected the last batch, for example because its disks were full. */
    expect_gap(gaps_with(point[2], 13 * HOUR), expired, "POINT_LOST");
    point[3].use_lost_ms = 11 * HOUR;
    expect_gap(gaps_with(point[3], 0), expired, "RECORDS_DROPPED");
    point[4].fenced = true; /* Without a record of that, it has happened before the grant's request. */
    expect_gap(gaps_with(point[4], 0), expired, "");
    struct use_gaps *fenced = gaps_with(point[4], 0);
    use_gaps_add_event(
        fenced, &(struct lapse_event){.type = LAPSE_EVENT_POINT_FENCED, .time_ms = 13 * HOUR, .point = point[4]});
    expect_gap(fenced, expired, USE_GAP_OVERDUE);
    point[5].last_contact_ms = NOW - 4000;
    expect_gap(gaps_with(point[5], 0), expired, USE_GAP_OVERDUE);
    point[6].last_contact_ms = NOW - 1000;
    expect_gap(gaps_with(point[6], 0), expired, "");
    point[7].id = POINT_BEFORE_RESTORE;
    expect_gap(gaps_with(point[7], 13 * HOUR), expired, "");
    point[7].registered_ms = 12 * HOUR;
    expect_gap(gaps_with(point[7], 13 * HOUR), expired, "RESTORED");
}
