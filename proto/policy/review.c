#include "proto/policy/review.h"

#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"

static bool has_valid_names(const struct review *review)
{
    struct slice rest = review->approvers, one;
    bool is_valid =
        lapse_is_ok(principal_validate(review->subject, "subject", NULL)) &&
        lapse_is_ok(principal_validate(review->requester, "requester", NULL)) &&
        (review->responsible.len == 0 || lapse_is_ok(person_validate(review->responsible, "responsible", NULL)));
    while (is_valid && scope_next(&rest, &one))
        is_valid = lapse_is_ok(principal_validate(one, "approver", NULL));
    return is_valid;
}

static bool has_valid_strings(const struct review *review)
{
    return lapse_is_ok(resource_validate(review->resource, true, NULL)) &&
           lapse_is_ok(text_validate(review->justification, LIMIT_JUSTIFICATION, "justification", NULL)) &&
           lapse_is_ok(printable_validate(review->policy, LIMIT_POLICY, "policy", NULL)) &&
           lapse_is_ok(printable_validate(review->rule, LIMIT_POLICY, "rule", NULL)) &&
           lapse_is_ok(text_validate(review->comment, LIMIT_REASON, "comment", NULL)) &&
           review->reviewers.len <= LIMIT_STEP_PATTERNS;
}

const char *review_decode(struct slice bytes, struct review *out)
{
    struct review review = {.verdict = 0};
    struct grant_id id;
    if (!review_read(bytes, &review))
        return "a review has a field that is unknown, empty, out of order or invalid";
    if (!lapse_is_ok(grant_id_parse(review.name, &id)) || !has_valid_names(&review) || !has_valid_strings(&review))
        return "a review has an invalid string";
    if (review.opened_ms <= 0 || review.due_ms <= review.opened_ms)
        return "a review has inconsistent times";
    *out = review;
    return NULL;
}

void review_encode(const struct review *review, struct buf *out)
{
    buf_clear(out);
    struct wire_writer writer = wire_writer(out);
    review_write(&writer, review);
    CHECK(!writer.failed);
}
