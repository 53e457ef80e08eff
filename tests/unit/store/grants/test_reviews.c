/* Tests break-glass access, which is immediate and short. Another person must review it in time, or further requests by
 * the requester and for the subject are rejected. */
#include <stdio.h>

#include "base/check.h"
#include "proto/policy/review.h"
#include "store/grants/limits.h"
#include "store/limits.h"
#include "store/operations/limits.h"
#include "tests/unit/store/shares_fixture.h"
#include "tests/unit/store/governed_fixture.h"
#include "tests/unit/store/logins_fixture.h"
#include "tests/unit/unit.h"

#define WITHIN 10000

static void expect_refusal(struct store_outcome outcome, enum lapse_code code, const char *says)
{
    expect_eq(outcome.error.code, code, "%s: %s", lapse_code_name(outcome.error.code), outcome.error.message);
    expect_not_null(strstr(outcome.error.message, says), "\"%s\" lacks \"%s\"", outcome.error.message, says);
}

/* Returns a store with a break-glass rule that user:b* reviews, and a normal rule for all other requests. */
static struct store *glass_store(bool automatic)
{
    struct policy_rule rules[] = {governed_rule("glass", "db/*"), governed_rule("normal", "db/*")};
    rules[0].break_glass = true;
    rules[0].automatic = automatic;
    rules[0].review_within_ms = WITHIN;
    governed_reviewers(&rules[0], "user:b*");
    return governed_store(rules, 2);
}

static struct command break_glass_request(uint64_t number)
{
    struct command command = fixture_request(number);
    command.request.terms.break_glass = true;
    return command;
}

/* Returns a break-glass request. Requesters vary with `number`, so that none exceeds its limit. */
static struct command glass_of_many(uint64_t number)
{
    static char who[32];
    struct command command = break_glass_request(number);
    (void)snprintf(who, sizeof who, "user:req%llu", (unsigned long long)number / LIMIT_REVIEWS_PER_REQUESTER + 2);
    command.principal = slice_str(who);
    return command;
}

static void let_many_request(struct store *store)
{
    struct command command = {
        .type = COMMAND_SET_ROLES, .principal = slice_str("user:ops"), .set_roles.roles = ROLE_REQUESTER};
    command.set_roles.member = slice_str("user:req*");
    fixture_must(store, command, T0);
}

static struct command close_review_command(uint64_t number, const char *who)
{
    struct command command = fixture_about(COMMAND_CLOSE_REVIEW, number, who);
    command.close_review.verdict = REVIEW_JUSTIFIED;
    command.close_review.comment = slice_str("the orders were lost indeed");
    return command;
}

static struct review review_of(const struct store *store, uint64_t number)
{
    char id[GRANT_ID_TEXT_SIZE];
    struct review review;
    grant_id_format(fixture_id(number), id);
    const struct object *object = store_object(store, OBJECT_REVIEW, slice_str(id));
    expect_not_null(object);
    expect_null(review_decode(object->value, &review));
    return review;
}

static uint64_t n_reviews(const struct store *store)
{
    struct store_counts counts;
    store_counts(store, &counts);
    return counts.objects[OBJECT_REVIEW];
}

struct told {
    enum store_event_type types[16];
    struct review last;
    uint32_t n;
};

static void on_event(void *arg, const struct store_event *event)
{
    static uint8_t bytes[REVIEW_BYTES_MAX];
    struct told *told = arg;
    if (told->n < 16)
        told->types[told->n] = event->type;
    told->n++;
    if (event->object == NULL)
        return;
    memcpy(bytes, event->object->value.data, event->object->value.len);
    expect_null(review_decode(slice_of(bytes, event->object->value.len), &told->last));
    expect_eq(told->last.revision, event->revision);
}

static void apply_and_record(struct store *store, struct command command, int64_t time_ms, struct told *told)
{
    struct store_outcome outcome;
    store_apply(store, &command, time_ms, on_event, told, &outcome);
    expect_eq(outcome.error.code, LAPSE_OK, "%s", outcome.error.message);
}

Test(store_reviews, a_break_glass_grant_is_active_immediately_and_opens_its_review)
{
    struct store *store = glass_store(true);
    struct told told = {.n = 0};
    apply_and_record(store, break_glass_request(1), T0, &told);
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    expect_eq(told.n, 4);
    expect_eq(told.types[2], STORE_EVENT_ACTIVATED);
    expect_eq(told.types[3], STORE_EVENT_REVIEW_OPENED);
    struct review review = review_of(store, 1);
    expect(slice_equal(review.subject, slice_str("user:dev1")));
    expect(slice_equal(review.requester, slice_str("user:req1")));
    expect(slice_equal(review.justification, slice_str("restore one order")));
    expect(slice_equal(review.rule, slice_str("glass")));
    expect_eq(review.opened_ms, T0);
    expect_eq(review.due_ms, T0 + WITHIN);
    expect_not(review.overdue);
    store_free(store);
}

Test(store_reviews, a_review_opens_when_the_grant_becomes_active_and_not_before)
{
    struct store *store = glass_store(false);
    struct told told = {.n = 0};
    apply_and_record(store, break_glass_request(1), T0, &told);
    expect_eq(n_reviews(store), 0);
    apply_and_record(store, fixture_about(COMMAND_APPROVE, 1, "user:b1"), T0 + 5, &told);
    expect_eq(told.types[told.n - 1], STORE_EVENT_REVIEW_OPENED);
    expect_eq(review_of(store, 1).opened_ms, T0 + 5);
    expect(slice_equal(review_of(store, 1).approvers, slice_str("user:b1")));
    store_free(store);
}

Test(store_reviews, a_grant_without_break_glass_has_no_review)
{
    struct store *store = glass_store(true);
    fixture_must(store, fixture_request(1), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:a1"), T0);
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    expect_eq(n_reviews(store), 0);
    store_free(store);
}

Test(store_reviews, break_glass_cannot_be_scheduled)
{
    struct store *store = glass_store(true);
    struct command later = break_glass_request(1);
    later.request.terms.not_before_ms = T0 + 1;
    expect_refusal(fixture_apply(store, later, T0), LAPSE_OUT_OF_RANGE, "must start immediately");
    fixture_must(store, later, T0 + 1);
    store_free(store);
}

Test(store_reviews, a_closed_review_is_removed_and_its_event_has_the_verdict)
{
    struct store *store = glass_store(true);
    struct told told = {.n = 0};
    fixture_must(store, break_glass_request(1), T0);
    struct command command = close_review_command(1, "user:b1");
    command.close_review.verdict = REVIEW_MISUSED;
    apply_and_record(store, command, T0 + 7, &told);
    expect_eq(told.types[0], STORE_EVENT_REVIEW_CLOSED);
    expect_eq(told.last.verdict, (uint32_t)REVIEW_MISUSED);
    expect(slice_equal(told.last.closed_by, slice_str("user:b1")));
    expect(slice_equal(told.last.comment, command.close_review.comment));
    expect_eq(told.last.closed_ms, T0 + 7);
    expect_eq(n_reviews(store), 0);
    expect_refusal(fixture_apply(store, close_review_command(1, "user:b1"), T0 + 8), LAPSE_NOT_FOUND,
                   "no review of grant");
    fixture_must(store, fixture_advance(10), T0 + WITHIN);
    fixture_must(store, break_glass_request(2), T0 + WITHIN);
    store_free(store);
}

Test(store_reviews, only_an_uninvolved_reviewer_closes_a_review)
{
    struct store *store = glass_store(false);
    struct command bind = {.type = COMMAND_SET_ROLES,
                           .principal = slice_str("user:ops"),
                           .set_roles = {.member = slice_str("user:b3"), .roles = ROLE_REQUESTER | ROLE_APPROVER}};
    fixture_must(store, bind, T0);
    struct command request = break_glass_request(1);
    request.principal = slice_str("user:b3");
    request.request.terms.subject = slice_str("user:b4");
    fixture_must(store, request, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:b1"), T0);
    static const char *const own[] = {"user:b3", "user:b4", "user:b1"};
    for (size_t i = 0; i < ARRAY_LEN(own); i++)
        expect_refusal(fixture_apply(store, close_review_command(1, own[i]), T0), LAPSE_PERMISSION_DENIED,
                       "cannot review it");
    expect_refusal(fixture_apply(store, close_review_command(1, "user:a1"), T0), LAPSE_PERMISSION_DENIED,
                   "may close the review: user:b*");
    expect_refusal(fixture_apply(store, close_review_command(1, "host:b1"), T0), LAPSE_PERMISSION_DENIED,
                   "only an approver");
    fixture_must(store, close_review_command(1, "user:b2"), T0);
    store_free(store);
}

Test(store_reviews, an_approver_of_the_grant_is_refused_after_the_grant_has_left)
{
    struct store *store = glass_store(false);
    fixture_must(store, break_glass_request(1), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:b1"), T0);
    fixture_must(store, fixture_advance(10), T0 + 60000);
    fixture_must(store, fixture_advance(10), T0 + 60000 + LIMIT_ENDED_RETENTION_MS);
    expect_eq(fixture_state(store, 1), 0);
    int64_t now = store_time_ms(store);
    expect_refusal(fixture_apply(store, close_review_command(1, "user:b1"), now), LAPSE_PERMISSION_DENIED,
                   "cannot review it");
    /* While the review is open, no other grant can use the removed grant's ID. */
    struct command again = break_glass_request(1);
    again.principal = slice_str("user:req2");
    again.request.terms.subject = slice_str("user:dev2");
    expect_refusal(fixture_apply(store, again, now), LAPSE_ALREADY_EXISTS, "new ID");
    fixture_must(store, close_review_command(1, "user:b2"), now);
    store_free(store);
}

Test(store_reviews, an_overdue_review_bars_requester_and_subject_until_it_is_closed)
{
    struct store *store = glass_store(true);
    struct told told = {.n = 0};
    fixture_must(store, break_glass_request(1), T0);
    expect_eq(store_next_due_ms(store), T0 + WITHIN);
    fixture_must(store, fixture_request(2), T0 + WITHIN - 1);
    apply_and_record(store, fixture_advance(10), T0 + WITHIN, &told);
    expect_eq(told.types[0], STORE_EVENT_REVIEW_OVERDUE);
    expect(review_of(store, 1).overdue);
    int64_t now = T0 + WITHIN;
    /* An overdue review blocks the requester's requests for any subject, and any requests for the subject. This
     * includes break-glass requests and the persons' other names. */
    struct command requests[] = {fixture_request(3), fixture_request(4), break_glass_request(5), fixture_request(6)};
    requests[0].request.terms.subject = slice_str("user:dev2");
    requests[1].principal = slice_str("user:req2");
    requests[3].principal = slice_str("user:req2");
    requests[3].request.terms.subject = slice_str("user:dev1");
    for (size_t i = 0; i < ARRAY_LEN(requests); i++)
        expect_refusal(fixture_apply(store, requests[i], now), LAPSE_FAILED_PRECONDITION,
                       "is blocked, because the review of");
    struct command other = fixture_request(7);
    other.principal = slice_str("user:req2");
    other.request.terms.subject = slice_str("user:dev2");
    fixture_must(store, other, now);
    fixture_must(store, close_review_command(1, "user:b1"), now);
    for (size_t i = 0; i < ARRAY_LEN(requests); i++)
        fixture_must(store, requests[i], now);
    store_free(store);
}

Test(store_reviews, an_overdue_review_bars_the_persons_other_name)
{
    const struct account other = {
        .issuer = slice_str(CERTIFICATE_ISSUER), .id = slice_str("user:req2"), .person = slice_str("user:req1")};
    struct store *store = glass_store(true);
    struct command request = fixture_request(2);
    let_many_request(store);
    fixture_must(store, put_account("user:ops", &other), T0);
    fixture_must(store, break_glass_request(1), T0);
    fixture_must(store, fixture_advance(10), T0 + WITHIN);
    request.principal = request.request.terms.subject = slice_str("user:req2");
    expect_refusal(fixture_apply(store, request, T0 + WITHIN), LAPSE_FAILED_PRECONDITION, "is blocked");
    store_free(store);
}

Test(store_reviews, a_restored_store_keeps_bars_and_due_reviews)
{
    struct lapse_error error = {0};
    struct store *store = glass_store(true);
    fixture_must(store, break_glass_request(1), T0);
    fixture_must(store, fixture_advance(10), T0 + WITHIN);
    struct command second = break_glass_request(2);
    second.principal = slice_str("user:req2");
    second.request.terms.subject = slice_str("user:dev2");
    fixture_must(store, second, T0 + WITHIN);
    struct buf bytes = fixture_snapshot(store, 500);
    struct store *restored = fixture_restore(buf_slice(&bytes), 500, NULL, &error);
    expect_not_null(restored, "%s", error.message);
    struct store *both[] = {store, restored};
    for (int i = 0; i < 2; i++) {
        expect_refusal(fixture_apply(both[i], break_glass_request(3), T0 + WITHIN), LAPSE_FAILED_PRECONDITION,
                       "is blocked");
        expect_eq(store_next_due_ms(both[i]), T0 + 2 * WITHIN);
        fixture_must(both[i], fixture_advance(10), T0 + 2 * WITHIN);
        expect(review_of(both[i], 2).overdue);
        fixture_must(both[i], close_review_command(1, "user:b1"), T0 + 2 * WITHIN);
        fixture_must(both[i], close_review_command(2, "user:b1"), T0 + 2 * WITHIN);
        fixture_must(both[i], break_glass_request(3), T0 + 2 * WITHIN);
    }
    expect(fixture_same_digest(store, restored));
    buf_free(&bytes);
    store_free(store);
    store_free(restored);
}

Test(store_reviews, one_requester_cannot_exhaust_break_glass_for_others)
{
    struct store *store = glass_store(true);
    let_many_request(store);
    struct command other = break_glass_request(LIMIT_REVIEWS_PER_REQUESTER + 1), same = other;
    other.principal = slice_str("user:req2");
    same.principal = slice_str("user:req1");
    for (uint64_t i = 1; i <= LIMIT_REVIEWS_PER_REQUESTER; i++) {
        fixture_must(store, break_glass_request(i), T0);
        const uint64_t percent = 100 * i / LIMIT_REVIEWS_PER_REQUESTER;
        expect_eq(fixture_share_percent(store, STORE_SHARE_REVIEWS, "user:req1"), percent >= 80 ? percent : 0);
    }
    expect_refusal(fixture_apply(store, break_glass_request(LIMIT_REVIEWS_PER_REQUESTER + 1), T0),
                   LAPSE_RESOURCE_EXHAUSTED, "reviews of user:req1 are open");
    struct command role = {
        .type = COMMAND_SET_ROLES, .principal = slice_str("user:ops"), .set_roles.roles = ROLE_REQUESTER};
    role.set_roles.member = same.principal;
    fixture_must(store, role, T0);
    expect_refusal(fixture_apply(store, same, T0), LAPSE_RESOURCE_EXHAUSTED, "are open");
    fixture_must(store, other, T0);
    fixture_must(store, close_review_command(1, "user:b1"), T0);
    fixture_must(store, break_glass_request(LIMIT_REVIEWS_PER_REQUESTER + 2), T0);
    store_free(store);
}

Test(store_reviews, without_capacity_for_the_review_a_request_and_an_approval_are_refused)
{
    struct policy_rule rules[] = {governed_rule("asked", "db/prod/*"), governed_rule("glass", "db/*"),
                                  governed_rule("ordinary", "db/*")};
    rules[0].break_glass = rules[1].break_glass = true;
    rules[1].automatic = true;
    struct store *store = governed_store(rules, 3);
    let_many_request(store);
    fixture_must(store, break_glass_request(1), T0);
    for (uint64_t i = 2; i <= LIMIT_REVIEWS + 1; i++) {
        struct command command = glass_of_many(i);
        command.request.terms.resource = slice_str("db/test/orders");
        fixture_must(store, command, T0);
    }
    expect_eq(n_reviews(store), LIMIT_REVIEWS);
    struct command one_more = glass_of_many(LIMIT_REVIEWS + 2);
    one_more.request.terms.resource = slice_str("db/test/orders");
    expect_refusal(fixture_apply(store, one_more, T0), LAPSE_RESOURCE_EXHAUSTED, "reviews are open");
    expect_refusal(fixture_apply(store, fixture_about(COMMAND_APPROVE, 1, "user:a1"), T0), LAPSE_RESOURCE_EXHAUSTED,
                   "reviews are open");
    fixture_must(store, fixture_request(LIMIT_REVIEWS + 3), T0);
    fixture_must(store, close_review_command(3, "user:b1"), T0);
    fixture_must(store, one_more, T0);
    fixture_must(store, close_review_command(2, "user:b1"), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:a1"), T0);
    expect_eq(review_of(store, 1).due_ms, T0 + LIMIT_REVIEW_MS_DEFAULT);
    store_free(store);
}

Test(store_reviews, a_close_without_verdict_or_comment_is_refused)
{
    struct store *store = glass_store(true);
    fixture_must(store, break_glass_request(1), T0);
    struct command command = close_review_command(1, "user:b1");
    command.close_review.verdict = 0;
    expect_refusal(fixture_apply(store, command, T0), LAPSE_INVALID_ARGUMENT, "verdict");
    command.close_review.verdict = 3;
    expect_refusal(fixture_apply(store, command, T0), LAPSE_INVALID_ARGUMENT, "verdict");
    command = close_review_command(1, "user:b1");
    command.close_review.comment = (struct slice){0};
    expect_refusal(fixture_apply(store, command, T0), LAPSE_INVALID_ARGUMENT, "comment");
    store_free(store);
}

/* Decoding is strict: empty, misordered, unknown and truncated fields are rejected. */
Test(store_reviews, malformed_review_bytes_are_rejected)
{
    struct store *store = glass_store(false);
    fixture_must(store, break_glass_request(1), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:b1"), T0);
    struct review review = review_of(store, 1), decoded;
    struct buf bytes;
    buf_init(&bytes, REVIEW_BYTES_MAX);
    review_encode(&review, &bytes);
    expect_null(review_decode(buf_slice(&bytes), &decoded));
    /* An encoding that is truncated within the required names and times must be rejected. */
    for (size_t len = 0; len < 100; len++)
        expect_not_null(review_decode(slice_of(bytes.data, len), &decoded), "cut at %zu", len);
    lapse_result result = buf_append(&bytes, "\x0a\x00", 2);
    expect(lapse_is_ok(result));
    expect_not_null(review_decode(buf_slice(&bytes), &decoded), "a field out of order");
    review.due_ms = review.opened_ms;
    review_encode(&review, &bytes);
    expect_not_null(review_decode(buf_slice(&bytes), &decoded), "no time to review");
    buf_free(&bytes);
    store_free(store);
}

static bool is_reviewer(const struct store *store, uint64_t number, const char *who)
{
    const struct slice requester =
        store_reviewed_requester(store, fixture_id(number), slice_str(who), (struct slice){0}, store_time_ms(store));
    expect(requester.len == 0 || slice_equal(requester, slice_str("user:req1")));
    return requester.len > 0;
}

Test(store_reviews, only_a_user_who_may_close_an_open_review_is_its_reviewer)
{
    struct store *store = glass_store(false);
    fixture_must(store, break_glass_request(1), T0);
    expect(!is_reviewer(store, 1, "user:b1"), "the review opens with the access");
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:b2"), T0);
    fixture_must(store, fixture_request(2), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 2, "user:a1"), T0);
    expect(is_reviewer(store, 1, "user:b1"));
    expect(!is_reviewer(store, 1, "user:b2"), "the grant's approver");
    expect(!is_reviewer(store, 1, "user:a1"), "an approver whom the rule does not name");
    expect(!is_reviewer(store, 2, "user:b1"), "another grant of the requester");
    fixture_must(store, close_review_command(1, "user:b1"), T0);
    expect(!is_reviewer(store, 1, "user:b1"), "the review is closed");
    store_free(store);
}
