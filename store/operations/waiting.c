#include "store/operations/waiting.h"

#include <stdio.h>

#include "store/grants/transition.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/groups.h"
#include "store/lookup/rules.h"
#include "store/operations/decision.h"
#include "store/operations/limits.h"
#include "store/policy/basis.h"
#include "store/policy/policy_decision.h"

bool waiting_is_for(const struct store *store, struct slice requester, const struct grant *terms)
{
    return !slice_equal(terms->subject, requester) && grant_id_is_zero(terms->extends) &&
           !groups_are_known(store, terms->subject);
}

static bool is_pending(const struct store *store, uint32_t slot, int64_t now_ms)
{
    return state_at(store, slot, now_ms) == GRANT_PENDING;
}

lapse_result waiting_check_capacity(struct apply *apply, struct slice subject)
{
    const struct store *store = apply->store;
    const struct index_list *list = index_find(store, INDEX_SUBJECT, subject);
    uint32_t n = 0, own = 0;
    for (uint32_t slot = list == NULL ? 0 : list->head; slot != 0;
         slot = index_next(store, INDEX_SUBJECT, list->string, slot))
        if (is_pending(store, slot, apply->now_ms)) {
            n++;
            own += slice_equal(store_string(store, store_record(store, slot)->requester), apply->command->principal);
        }
    if (n < LIMIT_WAITING_PER_PERSON && own < LIMIT_WAITING_PER_REQUESTER)
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                      "too many requests are waiting: %u wait until %.*s logs in for the first time, including %u of "
                      "yours (the limits are %u and %u); cancel some of them",
                      n, SHOWN(subject), own, LIMIT_WAITING_PER_PERSON, LIMIT_WAITING_PER_REQUESTER);
}

bool waiting_is_complete(const struct grant *grant)
{
    return grant->state == GRANT_PENDING && grant->n_approvals == grant_approvals_needed(grant);
}

lapse_result waiting_refuse_more(struct apply *apply, const struct grant *grant)
{
    return waiting_is_complete(grant)
               ? lapse_fail(
                     apply_error(apply), LAPSE_FAILED_PRECONDITION,
                     "the request is already approved, and the grant starts when %.*s has logged in for the first time",
                     SHOWN(grant->subject))
               : lapse_ok();
}

/* --- After the first login ---------------------------------------------------------------------------------------- */

/* Denies the request, with a reason for the requester. The reason is truncated at a character boundary. */
static void deny_request(struct apply *apply, uint32_t slot, struct slice subject)
{
    char text[LIMIT_REASON];
    int len = snprintf(text, sizeof text, "%.*s has logged in for the first time: %s", SHOWN(subject),
                       apply_error(apply)->message);
    struct slice reason = slice_of(text, (size_t)len < sizeof text ? (size_t)len : sizeof text - 1);
    while (!slice_is_text(reason, true))
        reason.len--;
    *apply_error(apply) = (struct lapse_error){.code = LAPSE_OK};
    transition_end(apply, slot, transitions_find(COMMAND_DENY, GRANT_PENDING), (struct slice){0}, reason);
}

static void resume_request(struct apply *apply, uint32_t slot)
{
    struct grant grant;
    struct decision decision;
    slot_read(apply->store, slot, &grant);
    bool complete = waiting_is_complete(&grant);
    lapse_result result = policies_confirm(apply, &grant);
    if (lapse_is_ok(result) && complete)
        result = decision_check_locks(apply, slot, &grant);
    if (lapse_is_ok(result) && complete)
        result = basis_permit(apply, &grant);
    if (lapse_is_ok(result) && complete)
        result = decision_check_review(apply, &grant, grant.requester);
    if (lapse_is_ok(result) && complete)
        result = decision_compute(apply, &grant, parent_index_parent(apply->store, slot), &decision);
    if (!lapse_is_ok(result)) {
        deny_request(apply, slot, grant.subject);
    } else if (complete) {
        transition_edit(apply, slot);
        decision_carry_out(apply, slot, &decision);
    }
}

void waiting_resume(struct apply *apply)
{
    const struct store *store = apply->store;
    struct slice subject = store_string(store, apply->arrived);
    const struct index_list *list = index_find(store, INDEX_SUBJECT, subject);
    for (uint32_t slot = list == NULL ? 0 : list->head, next; slot != 0; slot = next) {
        next = index_next(store, INDEX_SUBJECT, apply->arrived, slot);
        if (is_pending(store, slot, apply->now_ms) &&
            !slice_equal(store_string(store, store_record(store, slot)->requester), subject))
            resume_request(apply, slot);
    }
}
