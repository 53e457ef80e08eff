/* Break-glass reviews. Each break-glass grant has an open review until another person has checked how it was used.
 *
 *   ACTIVATED --> open --+-- CLOSE_REVIEW --> removed (the event has the verdict)
 *                        '-- due --> overdue: blocks its requester and subject --> CLOSE_REVIEW --> removed
 *
 * A review contains all data needed to close it, because the grant may have been removed by then. Each request checks
 * whether its principals are blocked, so overdue reviews are indexed, in name order. There are usually few overdue
 * reviews, and checking the maximum of LIMIT_REVIEWS takes 0.2 ms. */
#include "store/grants/reviews.h"

#include "store/grants/limits.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/groups.h"
#include "store/lookup/review_index.h"
#include "store/lookup/role_grants.h"

bool reviews_have_capacity(const struct store *store)
{
    return store->objects.kinds[OBJECT_REVIEW].n < LIMIT_REVIEWS;
}

/* Scans all reviews, which takes about 1 ms at the limit. Only break-glass requests call this function. */
uint32_t reviews_of_requester(const struct store *store, struct slice principal)
{
    uint32_t n = 0;
    const struct object *object;
    for (uint32_t i = 0; (object = object_at(&store->objects, OBJECT_REVIEW, i)) != NULL; i++) {
        struct review review;
        reviews_read(object, &review);
        n += accounts_same(store, review.requester, principal);
    }
    return n;
}

/* --- From open to overdue ----------------------------------------------------------------------------------------- */

static struct object object_of(struct apply *apply, struct review *review)
{
    review->revision = apply->store->revision + 1; /* The revision of the event that follows. */
    review_encode(review, &apply->store->scratch);
    return (struct object){.kind = OBJECT_REVIEW,
                           .name = review->name,
                           .value = buf_slice(&apply->store->scratch),
                           .due_ms = review->overdue || review->verdict != 0 ? 0 : review->due_ms};
}

static const char *check_review(const struct store *store, const struct object *object)
{
    struct review review;
    const char *reason = review_decode(object->value, &review);
    if (reason != NULL)
        return reason;
    bool is_valid = slice_equal(review.name, object->name) && object->due_ms == (review.overdue ? 0 : review.due_ms);
    is_valid = is_valid && review.verdict == 0 && review.comment.len == 0 && review.closed_by.len == 0 &&
               review.closed_ms == 0;
    is_valid =
        is_valid && review.revision > 0 && review.revision <= store->revision && review.opened_ms <= store->time_ms;
    return is_valid ? NULL : "a review has inconsistent fields";
}

/* Joins the approvers' names with spaces. `text` must have capacity for all of them. */
static struct slice join_approvers(const struct grant *grant, char *text)
{
    size_t len = 0;
    for (uint32_t i = 0; i < grant->n_approvals; i++) {
        struct slice approver = grant->approvals[i].approver;
        if (i > 0)
            text[len++] = ' ';
        memcpy(text + len, approver.data, approver.len);
        len += approver.len;
    }
    return slice_of(text, len);
}

void reviews_open(struct apply *apply, uint32_t slot)
{
    struct grant grant;
    char id[GRANT_ID_TEXT_SIZE], approvers[LIMIT_APPROVALS * (LIMIT_PRINCIPAL + 1)];
    slot_read(apply->store, slot, &grant);
    grant_id_format(grant.id, id);
    int64_t within_ms = grant.review_within_ms > 0 ? grant.review_within_ms : LIMIT_REVIEW_MS_DEFAULT;
    struct review review = {.name = slice_str(id),
                            .subject = grant.subject,
                            .requester = grant.requester,
                            .responsible = grant.responsible,
                            .resource = grant.resource,
                            .justification = grant.justification,
                            .policy = grant.policy,
                            .rule = grant.rule,
                            .reviewers = grant.reviewers,
                            .opened_ms = apply->now_ms,
                            .due_ms = apply->now_ms + within_ms,
                            .approvers = join_approvers(&grant, approvers)};
    const struct object object = object_of(apply, &review);
    objects_publish(apply, STORE_EVENT_REVIEW_OPENED, &object);
}

static void mark_overdue(struct apply *apply, const struct object *object)
{
    struct review review;
    reviews_read(object, &review);
    review.overdue = true;
    const struct object overdue = object_of(apply, &review);
    objects_publish(apply, STORE_EVENT_REVIEW_OVERDUE, &overdue);
}

const struct object_module review_module = {.check = check_review, .due = mark_overdue};

/* --- CLOSE_REVIEW ------------------------------------------------------------------------------------------------- */

lapse_result reviews_validate(const struct command *command, struct lapse_error *error)
{
    if (command->close_review.verdict != REVIEW_JUSTIFIED && command->close_review.verdict != REVIEW_MISUSED)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "verdict is missing; specify justified or misused");
    if (command->close_review.comment.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "comment is missing; describe the result of the review");
    return lapse_ok();
}

/* Returns true if `caller` is the grant's requester, its subject, its responsible person or one of its approvers. */
static bool is_involved(const struct store *store, const struct review *review, struct slice caller)
{
    struct slice rest = review->approvers, one;
    bool concerned = accounts_same(store, review->requester, caller) || accounts_same(store, review->subject, caller) ||
                     (review->responsible.len > 0 && accounts_same(store, review->responsible, caller));
    while (!concerned && scope_next(&rest, &one))
        concerned = accounts_same(store, one, caller);
    return concerned;
}

static lapse_result check_reviewer(const struct store *store, const struct command *command,
                                   const struct review *review, struct lapse_error *error)
{
    struct slice caller = command->principal;
    struct login login;
    struct principal reviewer = groups_of_caller(store, caller, command->login, &login);
    if (is_involved(store, review, caller))
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          "the requester, subject or approver of a grant cannot review it; ask another approver%s%.*s",
                          review->reviewers.len > 0 ? ", one of " : "", TRUNCATED(review->reviewers));
    if (!principal_is_in_any(review->reviewers, &reviewer))
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          "only these reviewers may close the review: %.*s; ask one of them",
                          TRUNCATED(review->reviewers));
    return lapse_ok();
}

struct slice store_reviewed_requester(const struct store *store, struct grant_id grant, struct slice caller,
                                      struct slice login, int64_t now_ms)
{
    const struct command command = {
        .type = COMMAND_CLOSE_REVIEW, .principal = caller, .login = login, .close_review.grant = grant};
    char id[GRANT_ID_TEXT_SIZE];
    struct review review;
    grant_id_format(grant, id);
    const struct object *object = object_find(&store->objects, OBJECT_REVIEW, slice_str(id));
    if (object == NULL)
        return (struct slice){0};
    reviews_read(object, &review);
    int64_t until_ms;
    const bool is_approver = (store_standing_roles(store, caller, login, now_ms) & ROLE_APPROVER) != 0 ||
                             ((store_roles_at(store, caller, login, now_ms, &until_ms) & ROLE_APPROVER) != 0 &&
                              lapse_is_ok(role_grants_permit(store, &command, 0, NULL)));
    return is_approver && lapse_is_ok(check_reviewer(store, &command, &review, NULL)) ? review.requester
                                                                                      : (struct slice){0};
}

lapse_result reviews_apply(struct apply *apply)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    char id[GRANT_ID_TEXT_SIZE];
    struct review review;
    grant_id_format(command->close_review.grant, id);
    const struct object *object = object_find(&store->objects, OBJECT_REVIEW, slice_str(id));
    if (object == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "no review of grant %s is open; check the list of open reviews", id);
    reviews_read(object, &review);
    lapse_result result = check_reviewer(store, command, &review, apply_error(apply));
    if (!apply_acts(apply, result))
        return result;
    review.verdict = command->close_review.verdict;
    review.comment = command->close_review.comment;
    review.closed_by = command->principal;
    review.closed_ms = apply->now_ms;
    const struct object closed = object_of(apply, &review);
    objects_delete(apply, STORE_EVENT_REVIEW_CLOSED, OBJECT_REVIEW, object->name, &closed);
    return lapse_ok();
}
