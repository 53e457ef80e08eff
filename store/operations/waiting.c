#include "store/operations/waiting.h"

#include <stdio.h>
#include <stdlib.h>

#include "store/grants/transition.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/groups.h"
#include "store/lookup/rules.h"
#include "store/operations/decision.h"
#include "store/operations/limits.h"
#include "store/policy/basis.h"
#include "store/policy/policy_decision.h"
#include "store/state/subject_index.h"

bool waiting_is_for(const struct store *store, struct slice requester, const struct grant *terms)
{
    return !slice_equal(terms->subject, requester) && grant_id_is_zero(terms->extends) &&
           !groups_are_known(store, terms->subject);
}

static bool is_pending(const struct store *store, uint32_t slot, int64_t now_ms)
{
    return state_at(store, slot, now_ms) == GRANT_PENDING;
}

struct waiting_count {
    const struct apply *apply;
    uint32_t n, own; /* All pending requests, and those of the caller. */
};

static bool count_pending(struct subject_search *search, uint32_t slot)
{
    struct waiting_count *count = search->arg;
    const struct store *store = count->apply->store;
    if (is_pending(store, slot, count->apply->now_ms)) {
        count->n++;
        count->own +=
            slice_equal(store_string(store, store_record(store, slot)->requester), count->apply->command->principal);
    }
    return count->n < LIMIT_WAITING_PER_PERSON;
}

lapse_result waiting_check_capacity(struct apply *apply, struct slice subject)
{
    const uint32_t planned = apply_planned_pending(apply);
    struct waiting_count count = {.apply = apply, .n = planned, .own = planned};
    subject_index_search(apply->store,
                         &(struct subject_search){
                             .subject = subject, .criterion = SUBJECT_PENDING, .visit = count_pending, .arg = &count});
    if (count.n < LIMIT_WAITING_PER_PERSON && count.own < LIMIT_WAITING_PER_REQUESTER)
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                      "too many requests are waiting: %u wait until %.*s logs in for the first time, including %u of "
                      "yours (the limits are %u and %u); cancel some of them",
                      count.n, TRUNCATED(subject), count.own, LIMIT_WAITING_PER_PERSON, LIMIT_WAITING_PER_REQUESTER);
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
                     TRUNCATED(grant->subject))
               : lapse_ok();
}

/* --- After the first login ---------------------------------------------------------------------------------------- */

/* Denies the request, with a reason for the requester. The reason is truncated at a character boundary. */
static void deny_request(struct apply *apply, uint32_t slot, struct slice subject)
{
    char text[LIMIT_REASON];
    int len = snprintf(text, sizeof text, "%.*s has logged in for the first time: %s", TRUNCATED(subject),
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

struct waiting_requests {
    const struct store *store;
    uint32_t *slots;
    uint32_t n, capacity;
};

static bool collect_request(struct subject_search *search, uint32_t slot)
{
    struct waiting_requests *requests = search->arg;
    const struct grant_record *record = store_record(requests->store, slot);
    if (record->requester != record->subject) {
        ARRAY_GROW(requests->slots, requests->n, requests->capacity);
        requests->slots[requests->n++] = slot;
    }
    return true;
}

static int compare_requests(const void *a, const void *b, void *store)
{
    const uint64_t x = u48_get(store_record(store, *(const uint32_t *)a)->requested_revision);
    const uint64_t y = u48_get(store_record(store, *(const uint32_t *)b)->requested_revision);
    return x < y ? -1 : x > y;
}

void waiting_resume(struct apply *apply)
{
    struct store *store = apply->store;
    struct waiting_requests requests = {.store = store};
    subject_index_search(store, &(struct subject_search){.subject = store_string(store, apply->arrived),
                                                         .criterion = SUBJECT_PENDING,
                                                         .visit = collect_request,
                                                         .arg = &requests});
    if (requests.n > 0)
        qsort_r(requests.slots, requests.n, sizeof requests.slots[0], compare_requests, store);
    for (uint32_t i = 0; i < requests.n; i++)
        if (is_pending(store, requests.slots[i], apply->now_ms))
            resume_request(apply, requests.slots[i]);
    free(requests.slots);
}
