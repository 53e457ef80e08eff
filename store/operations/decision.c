#include "store/operations/decision.h"

#include "proto/policy/admin_roles.h"
#include "store/grants/reviews.h"
#include "store/grants/transition.h"
#include "store/lookup/cluster_lookup.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/policy_index.h"
#include "store/lookup/rules.h"
#include "store/operations/limits.h"
#include "store/tasks/task_requests.h"

/* Returns true if any pattern is a group. The members of a group are unknown until they log in. */
static bool has_group(struct slice patterns)
{
    struct slice pattern;
    while (scope_next(&patterns, &pattern))
        if (principal_is_group(pattern))
            return true;
    return false;
}

/* Returns true if enough people could ever approve this step. A prefix or a group with the role may represent any
 * number of people. */
static bool has_approvers(const struct apply *apply, const struct grant *terms, const struct grant_step *step)
{
    const struct roles *roles = &apply->store->roles;
    uint32_t found = 0;
    for (uint32_t i = 0; i < roles->n && found < step->count; i++) {
        struct slice member = role_member(&roles->entries[i]);
        if ((roles->entries[i].roles & ROLE_APPROVER) == 0)
            continue;
        if (pattern_is_prefix(member) || principal_is_group(member) || has_group(step->approvers))
            return true;
        bool own = slice_equal(member, apply->command->principal) || slice_equal(member, terms->responsible);
        bool subject = slice_equal(member, terms->subject);
        found += (terms->self_approval ? own || !subject : !own && !subject) &&
                 principal_matches_any(step->approvers, member);
    }
    /* If a policy lets users request the approver role, there can always be enough approvers, except for a request for
     * a role. */
    return found == step->count ||
           (admin_role_of_resource(terms->resource) == 0 && policies_offer_role(apply->store, ROLE_APPROVER));
}

lapse_result decision_check_approvers(struct apply *apply, const struct grant *terms)
{
    const struct grant_step any = {.count = 1};
    uint32_t n = grant_approvals_needed(terms) == 0 ? 0 : terms->n_steps == 0 ? 1 : terms->n_steps;
    for (uint32_t i = 0; i < n; i++) {
        const struct grant_step *step = terms->n_steps == 0 ? &any : &terms->steps[i];
        struct slice approvers = step->approvers.len > 0 ? step->approvers : slice_str("any other approver");
        if (!has_approvers(apply, terms, step))
            return lapse_fail(
                apply_error(apply), LAPSE_FAILED_PRECONDITION,
                "this request could never be approved: it needs %u approval%s from %.*s, and too few of them have the "
                "approver role. An operator can assign the role with `lapse cluster roles set`",
                step->count, step->count == 1 ? "" : "s", TRUNCATED(approvers));
    }
    return lapse_ok();
}

/* Returns the deadline of the grant that `terms` extends, or 0 if it extends none. */
static int64_t find_extended_deadline(const struct store *store, const struct grant *terms)
{
    const uint32_t slot = grant_id_is_zero(terms->extends) ? 0 : slot_find(store, terms->extends);
    return slot == 0 ? 0 : (int64_t)u48_get(store_record(store, slot)->deadline_ms);
}

int64_t decision_requested_duration(const struct store *store, const struct grant *grant)
{
    if (grant->duration_ms > 0)
        return grant->duration_ms;
    return grant->deadline_ms -
           max_i64(max_i64(grant->not_before_ms, grant->requested_ms), find_extended_deadline(store, grant));
}

lapse_result decision_compute(struct apply *apply, const struct grant *terms, uint32_t parent,
                              struct decision *decision)
{
    struct store *store = apply->store;
    int64_t start_ms = max_i64(terms->not_before_ms, apply->now_ms);
    int64_t deadline_ms = grant_deadline_is_fixed(terms)
                              ? terms->deadline_ms
                              : cluster_time_after(apply->store, start_ms, terms->duration_ms);
    /* An approver's duration counts from the start. That of an extension is added to the access that still remains. */
    if (terms->approved_duration_ms > 0)
        deadline_ms = min_i64(deadline_ms, max_i64(cluster_time_after(store, start_ms, terms->approved_duration_ms),
                                                   find_extended_deadline(store, terms) + terms->approved_duration_ms));
    *decision = (struct decision){start_ms, deadline_ms};
    lapse_result result = tasks_limit_deadline(apply, terms, start_ms, &decision->deadline_ms);
    if (!lapse_is_ok(result) || parent == 0)
        return result;
    const struct grant_record *record = store_record(store, parent);
    int64_t parent_deadline_ms = (int64_t)u48_get(record->deadline_ms);
    if (decision->deadline_ms > parent_deadline_ms)
        decision->deadline_ms = parent_deadline_ms;
    if (decision->deadline_ms <= start_ms)
        return lapse_fail(
            apply_error(apply), LAPSE_FAILED_PRECONDITION,
            "the parent grant expires before this grant would start; request a new one with an earlier not_before");
    struct grant above;
    slot_read_shared(store, parent, &above);
    if (record->state == GRANT_APPROVED && start_ms < above.not_before_ms)
        return lapse_fail(
            apply_error(apply), LAPSE_FAILED_PRECONDITION,
            "the parent grant is not active yet; approve this request after the parent has become active");
    return lapse_ok();
}

void decision_carry_out(struct apply *apply, uint32_t slot, const struct decision *decision)
{
    const struct transition *approved = transitions_find(COMMAND_APPROVE, GRANT_PENDING);
    record_edit(&apply->store->records, slot)->deadline_ms = u48_of((uint64_t)decision->deadline_ms);
    tasks_start(apply, slot);
    if (decision->start_ms > apply->now_ms) {
        transition_move(apply, slot, approved);
        return;
    }
    transition_pass(apply, slot, approved);
    transition_activate(apply, slot);
}

lapse_result decision_check_review(struct apply *apply, const struct grant *terms, struct slice requester)
{
    if (!terms->break_glass)
        return lapse_ok();
    if (!reviews_have_capacity(apply->store))
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "%u break-glass reviews are open, which is the limit; ask an approver to close some",
                          LIMIT_REVIEWS);
    if (reviews_of_requester(apply->store, requester) >= LIMIT_REVIEWS_PER_REQUESTER)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "%u break-glass reviews of %.*s are open, which is the limit; ask an approver to close some",
                          LIMIT_REVIEWS_PER_REQUESTER, TRUNCATED(requester));
    return lapse_ok();
}

/* A locked principal must not contribute to any access. Neither the subject nor the requester may be locked, and the
 * approvals of a locked approver do not count until the lock is lifted. */
lapse_result decision_check_locks(struct apply *apply, uint32_t slot, const struct grant *grant)
{
    struct slice none = {0};
    lapse_result result = locks_permit_grant(apply, slot);
    if (lapse_is_ok(result))
        result = locks_permit(apply, grant->requester, none);
    for (uint32_t i = 0; i < grant->n_approvals && lapse_is_ok(result); i++) {
        struct slice approver = grant->approvals[i].approver;
        if (locks_of_principal(apply->store, approver, apply->now_ms) != NULL)
            result = lapse_fail(
                apply_error(apply), LAPSE_FAILED_PRECONDITION,
                "the earlier approver %.*s is locked; request the grant again, or ask an operator to lift the lock",
                TRUNCATED(approver));
    }
    return result;
}
