/* APPROVE: checks that the caller may approve now, and decides the request after the last approval.
 *
 *   PENDING -- approval --> PENDING -- ... -- last approval --+--> APPROVED --> ACTIVE
 *                                                             '--> PENDING, until its subject logs in (waiting.h)
 *
 * A grant's steps are those that its rule had at the time of the request. An approval counts for the first incomplete
 * step, and each person counts once. permissions.c checks that the caller has the role and is not approving their own
 * request.
 *
 * An approval may shorten the request. The shortest duration of all approvals determines the deadline. */
#include "store/operations/apply_approve.h"

#include "base/duration.h"
#include "proto/command/levels.h"
#include "store/grants/transition.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/extensions.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/groups.h"
#include "store/lookup/permissions.h"
#include "store/lookup/policy_index.h"
#include "store/lookup/rules.h"
#include "store/operations/decision.h"
#include "store/operations/waiting.h"
#include "store/policy/basis.h"
#include "store/policy/policy_decision.h"
#include "store/tasks/task_requests.h"

/* The current step, and the number of approvals that it still needs. */
struct approval_step {
    uint32_t step, missing;
    struct slice approvers;
};

static struct approval_step current_step(const struct grant *grant)
{
    uint32_t before = grant->n_approvals;
    for (uint32_t i = 0; i < grant->n_steps; i++) {
        const struct grant_step *step = &grant->steps[i];
        if (before < step->count)
            return (struct approval_step){i, step->count - before, step->approvers};
        before -= step->count;
    }
    return (struct approval_step){.missing = 1};
}

static bool has_approved(const struct store *store, const struct grant *grant, struct slice caller)
{
    for (uint32_t i = 0; i < grant->n_approvals; i++)
        if (accounts_same(store, grant->approvals[i].approver, caller))
            return true;
    return false;
}

static bool comes_later(const struct grant *grant, const struct approval_step *current, const struct principal *caller)
{
    for (uint32_t i = current->step + 1; i < grant->n_steps; i++)
        if (principal_is_in_any(grant->steps[i].approvers, caller))
            return true;
    return false;
}

static lapse_result check_step(struct apply *apply, const struct grant *grant)
{
    struct slice caller = apply->command->principal, any = slice_str("any other approver");
    struct login login;
    struct principal approver = groups_of_caller(apply->store, caller, apply->command->login, &login);
    struct approval_step current = current_step(grant);
    struct slice waits_for = current.approvers.len > 0 ? current.approvers : any;
    const char *plural = current.missing == 1 ? "" : "s";
    if (has_approved(apply->store, grant, caller))
        return lapse_fail(
            apply_error(apply), LAPSE_PERMISSION_DENIED,
            "%.*s has approved it already and counts only once; the request needs %u more approval%s from %.*s",
            TRUNCATED(caller), current.missing, plural, TRUNCATED(waits_for));
    if (principal_is_in_any(current.approvers, &approver))
        return lapse_ok();
    if (comes_later(grant, &current, &approver))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "%.*s cannot approve yet: step %u of %u comes first and needs %u more approval%s from %.*s",
                          TRUNCATED(caller), current.step + 1, grant->n_steps, current.missing, plural,
                          TRUNCATED(waits_for));
    return lapse_fail(
        apply_error(apply), LAPSE_PERMISSION_DENIED,
        "step %u of %u needs %u more approval%s from %.*s, and %.*s is not one of them; ask one of these approvers",
        current.step + 1, grant->n_steps, current.missing, plural, TRUNCATED(waits_for), TRUNCATED(caller));
}

static lapse_result check_login(struct apply *apply, const struct grant *grant)
{
    const struct command *command = apply->command;
    struct login login;
    bool found = store_login_of_caller(apply->store, command->principal, command->login, &login);
    return login_meets(found ? &login : NULL, grant->login_within_ms, grant->login_by, apply->now_ms,
                       apply_error(apply));
}

/* Returns true if the current version of the request's policy would give the same access after the caller's approval
 * alone. */
static bool is_allowed_by_current_version(struct apply *apply, const struct grant *grant)
{
    const struct command *command = apply->command;
    struct grant current;
    struct login login;
    const struct principal approver = groups_of_caller(apply->store, command->principal, command->login, &login);
    return policies_decide_again(apply, grant, &current) && grant_approvals_needed(&current) <= 1 &&
           principal_is_in_any(current_step(&current).approvers, &approver) &&
           current.token_rule == grant->token_rule && current.delegation_depth >= grant->delegation_depth &&
           (current.self_approval || !grant->self_approval) &&
           slice_equal(current.binding.spiffe_id, grant->binding.spiffe_id) &&
           lapse_is_ok(check_login(apply, &current));
}

/* Rejects an approval by the policy's author if it would be the only one, unless the author is a standing operator. The
 * cluster cannot tell which workloads a person controls, so a temporary operator could otherwise write a rule for their
 * own workload and approve its request. The starter policy, which predates cluster time, has no real author.
 *
 * The author of a replaced or removed version is not stored and may be the caller, so the current version must allow
 * such a request too. */
static lapse_result check_author(struct apply *apply, const struct grant *grant)
{
    const struct store *store = apply->store;
    const struct command *command = apply->command;
    if (grant->policy_version == 0 || grant_approvals_needed(grant) > 1 ||
        (store_standing_roles(store, command->principal, command->login, apply->now_ms) & ROLE_OPERATOR) != 0)
        return lapse_ok();
    const struct policy *policy = policies_find(store, grant->policy);
    if (policy == NULL || (policy->version != grant->policy_version && !is_allowed_by_current_version(apply, grant)))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "policy %.*s was %s after this request and no longer allows this approval; request the grant "
                          "again, or ask an approver who is a standing operator",
                          TRUNCATED(grant->policy), policy == NULL ? "removed" : "changed");
    if (policy->applied_ms <= 1 || !accounts_same(store, policy->applied_by, command->principal))
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                      "%.*s applied policy %.*s and is not a standing operator, so another person must approve "
                      "requests under it; ask another approver",
                      TRUNCATED(command->principal), TRUNCATED(policy->name));
}

/* Rejects the extension of a revoked grant. REVOKE cancels such a request itself, but a bulk revocation affects only
 * matching grants and may leave it pending. A grant that the store has removed may have been revoked, too. */
static lapse_result check_extended(struct apply *apply, uint32_t slot)
{
    struct grant terms;
    uint32_t extended = extension_previous(apply->store, slot);
    slot_read_shared(apply->store, slot, &terms);
    if (extended == 0 && !grant_id_is_zero(terms.extends) && apply->store->level >= LEVEL_SIXTH)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "the grant that this request extends has ended and is no longer stored; deny the request, "
                          "and ask the requester to request a new grant");
    if (extended == 0 || state_at(apply->store, extended, apply->now_ms) != GRANT_REVOKED)
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                      "the grant that this request extends has been revoked; deny the request, and ask the requester "
                      "to request a new grant");
}

/* Applies the approver's duration to `grant`, which is a copy. Sets `*duration_ms` to that duration, or to 0 if the
 * approver allows the requested one. */
static lapse_result shorten_request(struct apply *apply, struct grant *grant, int64_t *duration_ms)
{
    const int64_t wanted_ms = (int64_t)apply->command->approve.duration_ms;
    const int64_t requested_ms = wanted_ms == 0 ? 0 : decision_requested_duration(apply->store, grant);
    if (wanted_ms > requested_ms) {
        char wanted[32], requested[32];
        duration_format(wanted_ms, wanted, sizeof wanted);
        duration_format(requested_ms, requested, sizeof requested);
        return lapse_fail(apply_error(apply), LAPSE_OUT_OF_RANGE,
                          "cannot approve the request for %s: it is for %s, and an approver can only shorten it; "
                          "specify a shorter duration, or omit it",
                          wanted, requested);
    }
    *duration_ms = wanted_ms < requested_ms ? wanted_ms : 0;
    if (*duration_ms == 0)
        return lapse_ok();
    grant->requested_duration_ms = requested_ms;
    if (grant->approved_duration_ms == 0 || wanted_ms < grant->approved_duration_ms)
        grant->approved_duration_ms = wanted_ms;
    return lapse_ok();
}

static void add_approval(struct apply *apply, uint32_t slot, int64_t duration_ms, bool last)
{
    struct store *store = apply->store;
    const struct grant_approval approval = {.approver = apply->command->principal,
                                            .time_ms = apply->now_ms,
                                            .comment = apply->command->approve.comment,
                                            .revision = store->revision + 1,
                                            .duration_ms = duration_ms};
    uint32_t i = store_record(store, slot)->n_approvals;
    approvals_add(store, slot, &approval, last);
    index_add_approval(store, slot, i);
}

lapse_result approve_validate(const struct command *command, struct lapse_error *error)
{
    if (command->approve.duration_ms <= LIMIT_DURATION_MS_MAX)
        return lapse_ok();
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "duration must be between 1 and %lld ms, or 0 for the requested one",
                      (long long)LIMIT_DURATION_MS_MAX);
}

lapse_result apply_approve(struct apply *apply)
{
    uint32_t slot;
    const struct transition *transition = NULL;
    struct grant grant;
    struct decision decision;
    int64_t duration_ms = 0;
    lapse_result result = apply_find(apply, &slot, &transition);
    if (!lapse_is_ok(result))
        return result;
    slot_read(apply->store, slot, &grant);
    result = waiting_refuse_more(apply, &grant);
    if (lapse_is_ok(result))
        result = decision_check_locks(apply, slot, &grant);
    if (lapse_is_ok(result))
        result = check_extended(apply, slot);
    if (lapse_is_ok(result))
        result = basis_permit(apply, &grant);
    if (lapse_is_ok(result))
        result = check_step(apply, &grant);
    if (lapse_is_ok(result))
        result = check_author(apply, &grant);
    if (lapse_is_ok(result))
        result = tasks_permit_approval(apply, &grant);
    if (lapse_is_ok(result))
        result = check_login(apply, &grant);
    if (lapse_is_ok(result))
        result = decision_check_review(apply, &grant, grant.requester);
    if (lapse_is_ok(result))
        result = shorten_request(apply, &grant, &duration_ms);
    if (lapse_is_ok(result))
        result = decision_compute(apply, &grant, parent_index_parent(apply->store, slot), &decision);
    if (!apply_acts(apply, result))
        return result;
    bool last = grant.n_approvals + 1 == grant_approvals_needed(&grant) &&
                !waiting_is_for(apply->store, grant.requester, &grant);
    (void)transition_edit(apply, slot);
    add_approval(apply, slot, duration_ms, last);
    if (duration_ms != 0)
        approvals_set_requested_duration(apply->store, slot, grant.requested_duration_ms);
    if (last) {
        decision_carry_out(apply, slot, &decision);
        return lapse_ok();
    }
    struct transition waits = *transition;
    waits.next = GRANT_PENDING;
    transition_move(apply, slot, &waits);
    return lapse_ok();
}
