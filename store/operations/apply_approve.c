/* APPROVE: who may approve now, and what follows from the last approval.
 *
 *   PENDING -- approval --> PENDING -- ... -- the last one --> APPROVED --> ACTIVE
 *                                                            ' PENDING, while it waits for its subject: waiting.h
 *
 * A grant's steps are those of its rule when it was requested. An approval counts for the first step that isn't
 * complete; one person's approval counts once. rules.c checks that the caller has the role, and doesn't decide for
 * themselves. */
#include "base/check.h"
#include "base/minmax.h"
#include "proto/policy/policy.h"
#include "store/policy/basis.h"
#include "store/lookup/extensions.h"
#include "store/changes/governance.h"
#include "store/policy/power.h"
#include "store/tasks/tasks.h"
#include "store/limits.h"
#include "store/operations/apply_grants.h"
#include "store/operations/limits.h"
#include "store/operations/waiting.h"

/* The step whose turn it is, and how many approvals it still needs. */
struct turn {
    uint32_t step, missing;
    struct slice approvers;
};

static struct turn turn_of(const struct grant *grant)
{
    uint32_t before = grant->n_approvals;
    for (uint32_t i = 0; i < grant->n_steps; i++) {
        const struct grant_step *step = &grant->steps[i];
        if (before < step->count)
            return (struct turn){i, step->count - before, step->approvers};
        before -= step->count;
    }
    return (struct turn){.missing = 1};
}

static bool has_approved(const struct store *store, const struct grant *grant, struct slice who)
{
    for (uint32_t i = 0; i < grant->n_approvals; i++)
        if (accounts_same(store, grant->approvals[i].approver, who))
            return true;
    return false;
}

static bool comes_later(const struct grant *grant, const struct turn *turn, const struct principal *who)
{
    for (uint32_t i = turn->step + 1; i < grant->n_steps; i++)
        if (principal_is_in_any(grant->steps[i].approvers, who))
            return true;
    return false;
}

static lapse_result check_turn(struct apply *apply, const struct grant *grant)
{
    struct slice who = apply->command->principal, any = slice_str("any other approver");
    struct login login;
    struct principal approver = groups_of_caller(apply->store, who, apply->command->login, &login);
    struct turn turn = turn_of(grant);
    struct slice waits_for = turn.approvers.len > 0 ? turn.approvers : any;
    if (has_approved(apply->store, grant, who))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "%.*s has approved it already and counts once; it takes %u more of %.*s", SHOWN(who),
                          turn.missing, SHOWN(waits_for));
    if (principal_is_in_any(turn.approvers, &approver))
        return lapse_ok();
    if (comes_later(grant, &turn, &approver))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "it is not the turn of %.*s yet: step %u of %u comes first and takes %u more of %.*s",
                          SHOWN(who), turn.step + 1, grant->n_steps, turn.missing, SHOWN(waits_for));
    return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                      "step %u of %u takes %u more of %.*s, and %.*s is not one of them; ask one who is", turn.step + 1,
                      grant->n_steps, turn.missing, SHOWN(waits_for), SHOWN(who));
}

/* Nobody knows who is in a group before they log in. */
static bool has_group(struct slice patterns)
{
    struct slice pattern;
    while (scope_next(&patterns, &pattern))
        if (principal_is_group(pattern))
            return true;
    return false;
}

/* Whether enough people could ever approve this step. A prefix or a group that has the role may stand for many. */
static bool has_approvers(const struct apply *apply, const struct grant *terms, const struct grant_step *step)
{
    const struct roles *roles = &apply->store->roles;
    uint32_t found = 0;
    for (uint32_t i = 0; i < roles->n && found < step->count; i++) {
        struct slice member = role_member(&roles->entries[i]);
        if ((roles->entries[i].roles & ROLE_APPROVER) == 0)
            continue;
        if (member.data[member.len - 1] == '*' || principal_is_group(member) || has_group(step->approvers))
            return true;
        bool own = slice_equal(member, apply->command->principal) || slice_equal(member, terms->responsible);
        bool subject = slice_equal(member, terms->subject);
        found += (terms->self_approval ? own || !subject : !own && !subject) &&
                 principal_matches_any(step->approvers, member);
    }
    /* Somebody may ask for the role, and then approve anything but a role. */
    return found == step->count ||
           (power_role_of(terms->resource) == 0 && policies_offer_role(apply->store, ROLE_APPROVER));
}

lapse_result decision_check_approvers(struct apply *apply, const struct grant *terms)
{
    const struct grant_step any = {.count = 1};
    uint32_t n = grant_approvals_needed(terms) == 0 ? 0 : terms->n_steps == 0 ? 1 : terms->n_steps;
    for (uint32_t i = 0; i < n; i++) {
        const struct grant_step *step = terms->n_steps == 0 ? &any : &terms->steps[i];
        struct slice whom = step->approvers.len > 0 ? step->approvers : slice_str("any other approver");
        if (!has_approvers(apply, terms, step))
            return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                              "nobody could approve this: it takes %u of %.*s, and there are not so many with the role "
                              "approver; an operator gives it with `lapse cluster roles set`",
                              step->count, SHOWN(whom));
    }
    return lapse_ok();
}

lapse_result decision_make(struct apply *apply, const struct grant *terms, uint32_t parent, struct decision *decision)
{
    struct store *store = apply->store;
    int64_t start_ms = max_i64(terms->not_before_ms, apply->now_ms);
    int64_t deadline_ms = grant_deadline_is_fixed(terms)
                              ? terms->deadline_ms
                              : cluster_time_after(apply->store, start_ms, terms->duration_ms);
    *decision = (struct decision){start_ms, deadline_ms};
    lapse_result result = tasks_cut_deadline(apply, terms, start_ms, &decision->deadline_ms);
    if (!lapse_is_ok(result) || parent == 0)
        return result;
    const struct record *record = store_record(store, parent);
    int64_t parent_deadline_ms = (int64_t)u48_get(record->deadline_ms);
    if (decision->deadline_ms > parent_deadline_ms)
        decision->deadline_ms = parent_deadline_ms;
    if (decision->deadline_ms <= start_ms)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "its parent ends before it would start; request a new one with an earlier not_before");
    struct grant above;
    slot_read_shared(store, parent, &above);
    if (record->state == GRANT_APPROVED && start_ms < above.not_before_ms)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "its parent is not active yet; approve it once the parent is");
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
    if (!reviews_have_room(apply->store))
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "%u break-glass reviews are open, which is the limit; have some closed", LIMIT_REVIEWS);
    if (reviews_of_requester(apply->store, requester) >= LIMIT_REVIEWS_PER_REQUESTER)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "%u break-glass reviews of %.*s are open, which is the limit; have some closed",
                          LIMIT_REVIEWS_PER_REQUESTER, SHOWN(requester));
    return lapse_ok();
}

/* Nobody who is locked helps anybody to access: neither the subject nor the requester may be locked, and an approver's
 * approvals don't count until their lock is lifted. */
lapse_result decision_check_locks(struct apply *apply, uint32_t slot, const struct grant *grant)
{
    struct slice none = {0};
    lapse_result result = locks_permit_grant(apply, slot);
    if (lapse_is_ok(result))
        result = locks_permit(apply, grant->requester, none);
    for (uint32_t i = 0; i < grant->n_approvals && lapse_is_ok(result); i++) {
        struct slice approver = grant->approvals[i].approver;
        if (locks_of_principal(apply->store, approver, apply->now_ms) != NULL)
            result = lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                                "%.*s, who approved it before, is locked: request it anew, or have the lock lifted",
                                SHOWN(approver));
    }
    return result;
}

/* REVOKE withdraws a request to extend the grant along with it; a bulk revocation, which takes what matches, may
 * not. */
static lapse_result check_extended(struct apply *apply, uint32_t slot)
{
    uint32_t extended = extension_previous(apply->store, slot);
    if (extended == 0 || state_at(apply->store, extended, apply->now_ms) != GRANT_REVOKED)
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                      "the grant that it extends has been revoked; deny it, and have a new one requested");
}

static void add_approval(struct apply *apply, uint32_t slot, bool last)
{
    struct store *store = apply->store;
    const struct grant_approval approval = {.approver = apply->command->principal,
                                            .time_ms = apply->now_ms,
                                            .comment = apply->command->text,
                                            .revision = store->revision + 1};
    uint32_t i = store_record(store, slot)->n_approvals;
    approvals_add(store, slot, &approval, last);
    index_add_approval(store, slot, i);
}

static lapse_result check_login(struct apply *apply, const struct grant *grant)
{
    const struct command *command = apply->command;
    struct login login;
    bool found = store_login_of_caller(apply->store, command->principal, command->login, &login);
    return login_meets(found ? &login : NULL, grant->login_within_ms, grant->login_by, apply->now_ms,
                       apply_error(apply));
}

lapse_result apply_approve(struct apply *apply)
{
    uint32_t slot;
    const struct transition *transition = NULL;
    struct grant grant;
    struct decision decision;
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
        result = check_turn(apply, &grant);
    if (lapse_is_ok(result))
        result = tasks_permit_approval(apply, &grant);
    if (lapse_is_ok(result))
        result = check_login(apply, &grant);
    if (lapse_is_ok(result))
        result = decision_check_review(apply, &grant, grant.requester);
    if (lapse_is_ok(result))
        result = decision_make(apply, &grant, parent_index_parent(apply->store, slot), &decision);
    if (!apply_acts(apply, result))
        return result;
    bool last = grant.n_approvals + 1 == grant_approvals_needed(&grant) &&
                !waiting_is_for(apply->store, grant.requester, &grant);
    (void)transition_edit(apply, slot);
    add_approval(apply, slot, last);
    if (last) {
        decision_carry_out(apply, slot, &decision);
        return lapse_ok();
    }
    struct transition waits = *transition;
    waits.next = GRANT_PENDING;
    transition_move(apply, slot, &waits);
    return lapse_ok();
}
