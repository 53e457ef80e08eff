/* Tests the findings of `lapse review` on synthetic data. */
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "client/audit/auditor/audit_match.h"
#include "client/audit/records/review_analysis.h"
#include "tests/unit/unit.h"

#define MINUTE 60000LL
#define HOUR (60 * MINUTE)
#define DAY (24 * HOUR)
#define NOW (1767225600000LL + 30 * DAY)
#define FROM (NOW - 10 * DAY)

static const struct review_limits limits = {.dormant_ms = 30 * DAY,
                                            .expires_ms = 14 * DAY,
                                            .long_ms = 12 * HOUR,
                                            .gap_ms = 10 * MINUTE,
                                            .in_a_row = 3,
                                            .standing_share = 50};

/* Returns the number of findings of this kind, and stores the last one in `last`. */
static size_t count_findings(const struct review_result *review, enum review_kind kind,
                             const struct review_finding **last)
{
    size_t n = 0;
    for (size_t i = 0; i < review->n; i++)
        if (review->findings[i].kind == kind) {
            n++;
            if (last != NULL)
                *last = &review->findings[i];
        }
    return n;
}

static struct review_result of_spans(const struct review_span *spans, size_t n)
{
    struct review_result review;
    const struct review_input input = {.from_ms = FROM, .now_ms = NOW, .spans = spans, .n_spans = n};
    review_analyze(&input, &limits, &review);
    return review;
}

static struct review_result of_eligibility(struct lapse_eligibility e)
{
    struct review_result review;
    const struct review_input input = {.from_ms = FROM, .now_ms = NOW, .eligibilities = &e, .n_eligibilities = 1};
    review_analyze(&input, &limits, &review);
    return review;
}

static const char *const orders[] = {"db/prod/orders"}, *const top[] = {"db/*"}, *const everything[] = {"*"};

static struct lapse_eligibility compliant_eligibility(void)
{
    return (struct lapse_eligibility){.name = "orders",
                                      .member = "user:dev1",
                                      .resources = orders,
                                      .n_resources = 1,
                                      .expires_ms = NOW + 60 * DAY,
                                      .put_ms = NOW - 60 * DAY,
                                      .used_ms = NOW - DAY,
                                      .uses = 3};
}

static struct review_span build_span(const char *subject, const char *resource, int64_t begin_ms, int64_t length_ms)
{
    return (struct review_span){.subject = subject,
                                .resource = resource,
                                .ticket = "T-1",
                                .begin_ms = begin_ms,
                                .end_ms = begin_ms + length_ms,
                                .length_ms = length_ms};
}

Test(review_analysis, compliant_access_has_no_finding)
{
    struct review_result review = of_eligibility(compliant_eligibility());
    expect_eq(review.n, 0);
    review_free(&review);
    struct review_span one = build_span("user:dev1", "db/prod/orders", NOW - HOUR, HOUR);
    review = of_spans(&one, 1);
    expect_eq(review.n, 0);
    review_free(&review);
}

Test(review_analysis, eligibility_that_was_never_or_long_not_used_is_dormant)
{
    const struct review_finding *found;
    struct lapse_eligibility e = compliant_eligibility();
    e.uses = 0, e.used_ms = 0;
    struct review_result review = of_eligibility(e);
    expect_eq(count_findings(&review, REVIEW_DORMANT, &found), 1);
    expect_str_eq(found->name, "orders");
    expect_not_null(strstr(found->detail, "never used"));
    review_free(&review);
    e.put_ms = NOW - 29 * DAY;
    review = of_eligibility(e);
    expect_eq(review.n, 0, "too new to be called unused");
    review_free(&review);
    e = compliant_eligibility();
    e.used_ms = NOW - 30 * DAY;
    review = of_eligibility(e);
    expect_eq(count_findings(&review, REVIEW_DORMANT, &found), 1);
    expect_not_null(strstr(found->detail, "30d"), "%s", found->detail);
    expect_eq(found->number, 30 * DAY);
    review_free(&review);
}

Test(review_analysis, eligibility_that_expires_soon_is_reported)
{
    struct lapse_eligibility e = compliant_eligibility();
    e.expires_ms = NOW + 14 * DAY;
    struct review_result review = of_eligibility(e);
    expect_eq(count_findings(&review, REVIEW_ENDS_SOON, NULL), 1);
    review_free(&review);
    e.expires_ms++;
    review = of_eligibility(e);
    expect_eq(review.n, 0);
    review_free(&review);
}

Test(review_analysis, eligibility_is_broad_by_its_resource_or_its_member)
{
    const struct review_finding *found;
    struct lapse_eligibility e = compliant_eligibility();
    e.resources = top;
    struct review_result review = of_eligibility(e);
    expect_eq(count_findings(&review, REVIEW_BROAD, &found), 1);
    expect_str_eq(found->what, "db/*");
    expect_not_null(strstr(found->detail, "any action"));
    review_free(&review);
    e = compliant_eligibility();
    e.member = "spiffe://example.org/user/*";
    review = of_eligibility(e);
    expect_eq(count_findings(&review, REVIEW_BROAD, NULL), 1);
    review_free(&review);
}

Test(review_analysis, top_level_patterns_are_broad_or_wide)
{
    static const char *const broad[] = {"*", "db/*"}, *const narrow[] = {"db/prod/*", "db", "db/prod/orders", ""};
    static const char *const wide[] = {
        "user:*", "spiffe://example.org/*",  "spiffe://example.org/user/*", "spiffe://exam*",
        "s*",     "spiffe://example.org/us*"};
    static const char *const named[] = {"user:dev*", "user:dev1", "spiffe://example.org/user/dev*",
                                        "spiffe://example.org/ci/deploy/*", ""};
    for (size_t i = 0; i < ARRAY_LEN(broad); i++)
        expect(audit_resource_is_wide(broad[i]), "%s", broad[i]);
    for (size_t i = 0; i < ARRAY_LEN(narrow); i++)
        expect_not(audit_resource_is_wide(narrow[i]), "%s", narrow[i]);
    for (size_t i = 0; i < ARRAY_LEN(wide); i++)
        expect(review_member_is_wide(wide[i]), "%s", wide[i]);
    for (size_t i = 0; i < ARRAY_LEN(named); i++)
        expect_not(review_member_is_wide(named[i]), "%s", named[i]);
}

Test(review_analysis, broad_long_and_ticketless_grants_are_counted_by_subject_and_resource)
{
    const struct review_finding *found;
    struct review_span spans[] = {build_span("user:dev1", "db/*", NOW - 4 * DAY, HOUR),
                                  build_span("user:dev1", "db/prod/orders", NOW - 3 * DAY, 13 * HOUR),
                                  build_span("user:dev1", "db/*", NOW - 2 * DAY, HOUR),
                                  build_span("user:dev2", "db/prod/orders", NOW - 3 * DAY, 12 * HOUR),
                                  build_span("user:dev1", "db/prod/orders", NOW - DAY, 12 * HOUR + MINUTE)};
    spans[3].ticket = "";
    struct review_result review = of_spans(spans, 5);
    expect_eq(count_findings(&review, REVIEW_BROAD, &found), 1);
    expect_eq(found->number, 2);
    expect_eq(count_findings(&review, REVIEW_LONG, &found), 1);
    expect_str_eq(found->principal, "user:dev1");
    expect_eq(found->number, 13 * HOUR);
    expect_eq(count_findings(&review, REVIEW_NO_TICKET, &found), 1);
    expect_str_eq(found->principal, "user:dev2");
    review_free(&review);
}

Test(review_analysis, consecutive_grants_form_a_run_in_any_order)
{
    const struct review_finding *found;
    struct review_span spans[] = {
        build_span("user:dev1", "db/prod/orders", NOW - 5 * HOUR + 15 * MINUTE,
                   HOUR), /* Starts 10 minutes after the third span ends. */
        build_span("user:dev1", "db/prod/orders", NOW - 7 * HOUR, HOUR),
        build_span("user:dev1", "db/prod/orders", NOW - 6 * HOUR + 5 * MINUTE, HOUR),
        build_span("user:dev1", "db/prod/users", NOW - 4 * HOUR, HOUR),  /* Another resource. */
        build_span("user:dev2", "db/prod/orders", NOW - 4 * HOUR, HOUR), /* Another subject. */
    };
    struct review_result review = of_spans(spans, 5);
    expect_eq(count_findings(&review, REVIEW_RENEWED, &found), 1);
    expect_eq(found->number, 3);
    expect_str_eq(found->what, "db/prod/orders");
    review_free(&review);
    spans[0].begin_ms += 1;
    review = of_spans(spans, 5);
    expect_eq(count_findings(&review, REVIEW_RENEWED, NULL), 0, "a longer pause than the gap");
    review_free(&review);
}

Test(review_analysis, a_run_is_reported_by_its_longest_grant)
{
    const struct review_finding *found;
    struct review_span spans[] = {build_span("user:dev1", "a", NOW - 9 * HOUR, 5 * HOUR),
                                  build_span("user:dev1", "a", NOW - 8 * HOUR, HOUR),
                                  build_span("user:dev1", "a", NOW - 4 * HOUR, HOUR)};
    struct review_result review = of_spans(spans, 3);
    expect_eq(count_findings(&review, REVIEW_RENEWED, &found), 1);
    expect_eq(found->number, 3, "the third begins as the first ends");
    review_free(&review);
}

Test(review_analysis, most_of_the_time_is_standing_access_and_overlaps_count_once)
{
    const struct review_finding *found;
    struct review_span spans[] = {
        /* Three days of this span are within the reviewed period. */
        build_span("user:dev1", "a", FROM - 5 * DAY, 8 * DAY),
        build_span("user:dev1", "a", FROM + DAY, 3 * DAY), /* This span overlaps the first, and adds 1 day of access. */
        /* This span adds 1 day, for a total of 5 of the period's 10 days. */
        build_span("user:dev1", "a", NOW - DAY, 5 * DAY),
    };
    struct review_result review = of_spans(spans, 3);
    expect_eq(count_findings(&review, REVIEW_STANDING, NULL), 0, "half is not more than half");
    review_free(&review);
    spans[1].end_ms += 3 * HOUR;
    review = of_spans(spans, 3);
    expect_eq(count_findings(&review, REVIEW_STANDING, &found), 1);
    expect_eq(found->number, 51);
    review_free(&review);
}

Test(review_analysis, roles_that_are_bound_by_prefix_are_reported_as_wide)
{
    static const char *const requester[] = {"requester"}, *const admin_roles[] = {"requester", "operator"};
    const struct lapse_role_binding roles[] = {
        {.member = "user:dev*", .roles = requester, .n_roles = 1},
        {.member = "user:*", .roles = requester, .n_roles = 1},
        {.member = "user:ops*", .roles = admin_roles, .n_roles = 2},
        {.member = "user:ops", .roles = admin_roles, .n_roles = 2},
    };
    const struct review_finding *found;
    struct review_result review;
    const struct review_input input = {.from_ms = FROM, .now_ms = NOW, .roles = roles, .n_roles = ARRAY_LEN(roles)};
    review_analyze(&input, &limits, &review);
    expect_eq(review.n, 2);
    expect_eq(count_findings(&review, REVIEW_WIDE_ROLE, &found), 2);
    expect_str_eq(found->principal, "user:ops*");
    expect_str_eq(found->what, "requester,operator");
    review_free(&review);
}

Test(review_analysis, an_eligibility_for_all_resources_is_reported_as_broad)
{
    struct lapse_eligibility e = compliant_eligibility();
    e.resources = everything;
    struct review_result review = of_eligibility(e);
    expect_eq(count_findings(&review, REVIEW_BROAD, NULL), 1);
    review_free(&review);
}

/* A prober's grants are not merged into one finding if one of them is not for a probe. */
Test(review_analysis, the_short_grants_of_a_prober_are_one_finding)
{
    static const char *const roles[] = {"requester", "prober"};
    const struct lapse_role_binding prober = {.member = "user:probe", .roles = roles, .n_roles = 2};
    const struct review_finding *found;
    struct review_span spans[40];
    struct review_result review;
    const struct review_input input = {
        .from_ms = FROM, .now_ms = NOW, .roles = &prober, .n_roles = 1, .spans = spans, .n_spans = ARRAY_LEN(spans)};
    for (size_t i = 0; i < ARRAY_LEN(spans); i++) {
        spans[i] = build_span("user:probe", "db/prod/orders", NOW - DAY + (int64_t)i * MINUTE, MINUTE);
        spans[i].ticket = "";
    }
    review_analyze(&input, &limits, &review);
    expect_eq(review.n, 1);
    expect_eq(count_findings(&review, REVIEW_PROBE, &found), 1);
    expect_eq(found->number, 40);
    review_free(&review);
    spans[0].begin_ms = FROM;
    spans[0].end_ms = NOW;
    review_analyze(&input, &limits, &review);
    expect_eq(review.n, 2);
    expect_eq(count_findings(&review, REVIEW_STANDING, &found), 1, "it has access all the time: that is no test");
    review_free(&review);
    spans[7].length_ms = 11 * MINUTE;
    review_analyze(&input, &limits, &review);
    expect_eq(count_findings(&review, REVIEW_PROBE, NULL), 0);
    expect(count_findings(&review, REVIEW_RENEWED, NULL) == 1 && count_findings(&review, REVIEW_NO_TICKET, NULL) == 1);
    review_free(&review);
}
