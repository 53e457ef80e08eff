/* Checks that requests, approvals, uses and access checks comply with the policies, approval steps, locks and
 * tokens. */
#include <inttypes.h>

#include "base/check.h"
#include "tests/sim/oracle/oracle_governance.h"
#include "tests/sim/workload/workload_logins.h"

#define G "governance"

struct governed_grant_seen *access_find(const struct governance_model *model, struct grant_id id)
{
    for (uint32_t i = model->n_grants; i-- > 0;) {
        if (grant_id_compare(model->grants[i].id, id) == 0) {
            return &model->grants[i];
        }
    }
    return NULL;
}

static void fail_event(struct governance_model *model, const struct store_event *event, const char *what)
{
    sim_fail(model->sim, G, "revision %" PRIu64 " (%s): %s", event->revision, store_event_name(event->type), what);
}

static bool any_matches(const struct policy_patterns *patterns, struct slice principal)
{
    for (uint32_t i = 0; i < patterns->n; i++) {
        if (governed_matches(patterns->items[i], principal)) {
            return true;
        }
    }
    return false;
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

static bool shares_action(const struct policy_rule *rule, const struct grant *grant)
{
    for (uint32_t i = 0; i < rule->actions.n; i++) {
        for (uint32_t k = 0; k < grant->n_actions; k++) {
            if (slice_equal(rule->actions.items[i], grant->actions[k])) {
                return true;
            }
        }
    }
    return rule->actions.n == 0;
}

static bool rule_overlaps_resource(const struct policy_rule *rule, struct slice resource)
{
    for (uint32_t i = 0; i < rule->resources.n; i++) {
        if (resource_overlaps(rule->resources.items[i], resource)) {
            return true;
        }
    }
    return false;
}

static bool rule_covers_resource(const struct policy_rule *rule, struct slice resource)
{
    for (uint32_t i = 0; i < rule->resources.n; i++) {
        struct slice pattern = rule->resources.items[i];
        if (slice_equal(pattern, resource) || resource_covers(pattern, resource)) {
            return true;
        }
    }
    return false;
}

static bool rule_denies_grant(const struct policy_rule *rule, const struct grant *grant)
{
    return rule->deny &&
           (any_matches(&rule->requesters, grant->requester) || any_matches(&rule->requesters, grant->subject)) &&
           (rule->subjects.n == 0 || any_matches(&rule->subjects, grant->subject)) &&
           rule_overlaps_resource(rule, grant->resource) && shares_action(rule, grant);
}

static const struct policy *find_policy(const struct governance_model *model, struct slice name)
{
    for (uint32_t i = 0; i < model->n_policies; i++) {
        if (slice_equal(model->policies[i]->name, name)) {
            return model->policies[i];
        }
    }
    return NULL;
}

static const struct policy_rule *find_rule(const struct policy *policy, struct slice name)
{
    for (uint32_t i = 0; policy != NULL && i < policy->n_rules; i++) {
        if (slice_equal(policy->rules[i].name, name)) {
            return &policy->rules[i];
        }
    }
    return NULL;
}

/* Returns whether the grant or an ancestor has ended or is past its deadline, even if the event is still to come. */
static bool has_ended_by(const struct governance_model *model, const struct governed_grant_seen *seen, int64_t now_ms)
{
    while (seen != NULL) {
        int64_t end_ms = seen->state == GRANT_PENDING ? seen->pending_until_ms : seen->deadline_ms;
        if (grant_state_is_ended(seen->state) || (end_ms != 0 && end_ms <= now_ms)) {
            return true;
        }
        seen = grant_id_is_zero(seen->parent) ? NULL : access_find(model, seen->parent);
    }
    return false;
}

/* --- Extensions --------------------------------------------------------------------------------------------------- */

static const struct governed_grant_seen *find_extended(const struct governance_model *model, struct grant_id extends)
{
    return grant_id_is_zero(extends) ? NULL : access_find(model, extends);
}

/* Returns whether `id` is `old` or extends it, directly or indirectly. */
static bool is_or_extends(const struct governance_model *model, struct grant_id id,
                          const struct governed_grant_seen *old)
{
    const struct governed_grant_seen *seen = access_find(model, id);
    while (seen != NULL && seen != old) {
        seen = find_extended(model, seen->extends);
    }
    return seen == old;
}

/* Returns whether the grant has a live extension under the same policy, which is counted in its place. */
static bool has_live_extension(const struct governance_model *model, const struct governed_grant_seen *seen,
                               int64_t now_ms)
{
    for (uint32_t i = 0; i < model->n_grants; i++) {
        const struct governed_grant_seen *other = &model->grants[i];
        if (grant_id_compare(other->extends, seen->id) == 0 && strcmp(other->policy, seen->policy) == 0 &&
            !has_ended_by(model, other, now_ms)) {
            return true;
        }
    }
    return false;
}

static const char *check_extension(const struct governance_model *model, const struct store_event *event)
{
    const struct grant *grant = event->grant;
    const struct governed_grant_seen *old = find_extended(model, grant->extends), *first = old;
    if (old == NULL || old->state != GRANT_ACTIVE || has_ended_by(model, old, event->time_ms)) {
        return "the extended grant is not active";
    }
    if (!slice_equal(grant->subject, slice_str(old->subject)) ||
        !slice_equal(grant->resource, slice_str(old->resource)) ||
        !(governed_same(grant->requester, slice_str(old->requester)) ||
          governed_same(grant->requester, grant->subject))) {
        return "the extended grant belongs to another principal, or covers different access";
    }
    for (uint32_t i = 0; i < model->n_grants; i++) {
        const struct governed_grant_seen *other = &model->grants[i];
        if (grant_id_compare(other->extends, old->id) == 0 && grant_id_compare(other->id, grant->id) != 0 &&
            !has_ended_by(model, other, event->time_ms) && model->bulk_revocations == 0) {
            return "the extended grant already has an extension";
        }
    }
    while (find_extended(model, first->extends) != NULL) {
        first = find_extended(model, first->extends);
    }
    return grant->access_started_ms == first->activated_ms && grant->deadline_ms > old->deadline_ms
               ? NULL
               : "the extension's start differs from the first grant's, or its deadline is not later than the previous "
                 "one";
}

void access_given_up(struct governance_model *model, struct grant_id id, const struct store *store)
{
    const struct governed_grant_seen *named = access_find(model, id);
    for (uint32_t i = 0; named != NULL && i < model->n_grants; i++) {
        const struct governed_grant_seen *other = &model->grants[i];
        bool same = grant_id_compare(other->extends, id) == 0 || grant_id_compare(named->extends, other->id) == 0;
        if (same && !has_ended_by(model, other, store_time_ms(store))) {
            sim_fail(model->sim, G,
                     "a grant is completed or revoked, but its extension or the grant that it extends stays live");
        }
    }
}

/* Counts the subject's live grants under the policy, including the requested grant but not the grants that it
 * extends. A grant without remaining uses does not count. */
static uint32_t count_concurrent(const struct governance_model *model, const struct store_event *event)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < model->n_grants; i++) {
        const struct governed_grant_seen *seen = &model->grants[i];
        n += slice_equal(slice_str(seen->policy), event->grant->policy) &&
             governed_same(slice_str(seen->subject), event->grant->subject) &&
             !has_ended_by(model, seen, event->time_ms) && !has_live_extension(model, seen, event->time_ms) &&
             !seen->is_used_up && !is_or_extends(model, event->grant->extends, seen);
    }
    return n;
}

static bool is_eligible(const struct governance_model *model, const struct store_event *event)
{
    for (uint32_t i = 0; i < model->n_eligibilities; i++) {
        const struct live_eligibility *live = &model->eligibilities[i];
        struct slice resource = slice_str(live->resource);
        bool wide = slice_equal(resource, event->grant->resource) || resource_covers(resource, event->grant->resource);
        if (wide && governed_matches(slice_str(live->member), event->grant->requester) &&
            event->time_ms < live->expires_ms) {
            return true;
        }
    }
    return false;
}

static const char *check_rule(const struct governance_model *model, const struct policy_rule *rule,
                              const struct store_event *event)
{
    const struct grant *grant = event->grant;
    if (rule == NULL || rule->deny || rule->break_glass != grant->break_glass) {
        return "no such rule allows requests of this kind";
    }
    bool subject = rule->subjects.n == 0 ? governed_same(grant->subject, grant->requester)
                                         : any_matches(&rule->subjects, grant->subject);
    if (!any_matches(&rule->requesters, grant->requester) || !subject || !rule_covers_resource(rule, grant->resource)) {
        return "the rule covers other principals or other access";
    }
    bool extends = !grant_id_is_zero(grant->extends);
    int64_t asked_ms = extends ? grant->deadline_ms - grant->access_started_ms : grant->duration_ms;
    if (rule->max_duration_ms != 0 && asked_ms > rule->max_duration_ms) {
        return "the duration exceeds the rule's limit";
    }
    if (rule->eligibility && !is_eligible(model, event)) {
        return "the requester is not eligible";
    }
    if (grant->n_steps != rule->n_steps || grant->self_approval != rule->self_approval ||
        grant->automatic != (rule->automatic && !grant->needs_manual_approval) ||
        (grant->needs_manual_approval && !rule->limits.hold && grant->manual_approval_reason.len == 0)) {
        return "the grant does not require the approvals that its rule specifies";
    }
    if (rule->limits.concurrent != 0 && model->bulk_revocations == 0 &&
        count_concurrent(model, event) > rule->limits.concurrent) {
        return "the subject has more concurrent grants than the rule allows";
    }
    return NULL;
}

static const char *check_policies(const struct governance_model *model, const struct store_event *event)
{
    const struct grant *grant = event->grant;
    if (model->n_policies == 0) {
        return grant->policy.len > 0 || grant->break_glass ? "the grant names a policy, but no policy exists" : NULL;
    }
    const struct policy *policy = find_policy(model, grant->policy);
    if (policy == NULL || policy->version != grant->policy_version) {
        return "the grant's policy is not in force";
    }
    for (uint32_t i = 0; i < model->n_policies; i++) {
        for (uint32_t k = 0; k < model->policies[i]->n_rules; k++) {
            if (rule_denies_grant(&model->policies[i]->rules[k], grant)) {
                return "a deny rule matches the grant";
            }
        }
    }
    return check_rule(model, find_rule(policy, grant->rule), event);
}

static bool is_barred(const struct governance_model *model, struct slice principal)
{
    for (uint32_t i = 0; i < model->n_reviews; i++) {
        const struct open_review *review = &model->reviews[i];
        if (review->overdue && (governed_same(slice_str(review->requester), principal) ||
                                governed_same(slice_str(review->subject), principal))) {
            return true;
        }
    }
    return false;
}

static bool is_locked(const struct governance_model *model, const struct store_event *event, struct slice principal,
                      struct slice resource)
{
    return governed_lock(model, event->revision, event->time_ms, principal, resource) != NULL;
}

static void check_requested(struct governance_model *model, const struct store_event *event)
{
    const struct grant *grant = event->grant;
    const struct slice none = {0};
    const char *wrong = check_policies(model, event);
    model->counts.requests++;
    model->counts.break_glass += grant->break_glass;
    if (is_locked(model, event, grant->subject, grant->resource) || is_locked(model, event, grant->requester, none)) {
        wrong = "it is locked";
    } else if (is_barred(model, grant->requester) || is_barred(model, grant->subject)) {
        wrong = "a review is overdue";
    }
    if (wrong == NULL && !grant_id_is_zero(grant->extends)) {
        wrong = check_extension(model, event);
        model->counts.extensions++;
    }
    if (wrong != NULL) {
        fail_event(model, event, wrong);
    }
}

/* --- revoke_disallowed -------------------------------------------------------------------------------------------- */

/* Returns true if no rule of the policy still covers the grant. Such a grant must be revoked, although the store may
 * also revoke others. */
static bool is_disallowed(const struct policy *policy, const struct governed_grant_seen *seen)
{
    struct slice requester = slice_str(seen->requester), subject = slice_str(seen->subject);
    for (uint32_t i = 0; i < policy->n_rules; i++) {
        const struct policy_rule *rule = &policy->rules[i];
        if (!rule->deny && rule->break_glass == seen->break_glass && any_matches(&rule->requesters, requester) &&
            any_matches(&rule->subjects, subject) && rule_covers_resource(rule, slice_str(seen->resource))) {
            return false;
        }
    }
    return true;
}

void access_swept(struct governance_model *model, const struct store_event *event)
{
    const struct policy *policy = find_policy(model, event->bulk_revocation->filter.policy);
    for (uint32_t i = 0; policy != NULL && i < model->n_grants; i++) {
        const struct governed_grant_seen *seen = &model->grants[i];
        if (slice_equal(slice_str(seen->policy), policy->name) && seen->policy_version < policy->version &&
            !has_ended_by(model, seen, event->time_ms) && is_disallowed(policy, seen)) {
            fail_event(model, event, "a grant of an earlier policy version remains, although no rule covers it now");
        }
    }
    model->counts.disallowed++;
}

/* --- Approvals ---------------------------------------------------------------------------------------------------- */

static const char *check_approver(const struct governance_model *model, const struct store_event *event)
{
    const struct grant *grant = event->grant;
    const struct grant_approval *last = &grant->approvals[grant->n_approvals - 1];
    bool requester = governed_same(last->approver, grant->requester);
    bool subject = governed_same(last->approver, grant->subject);
    const struct slice none = {0};
    if (!slice_equal(last->approver, event->actor) || last->revision != event->revision) {
        return "the approval has the wrong approver or the wrong time";
    }
    if ((requester && !grant->self_approval) || (subject && !(requester && grant->self_approval))) {
        return "a principal approves its own access";
    }
    for (uint32_t i = 0; i + 1 < grant->n_approvals; i++) {
        if (governed_same(grant->approvals[i].approver, last->approver)) {
            return "somebody approves twice";
        }
    }
    bool locked =
        is_locked(model, event, grant->subject, grant->resource) || is_locked(model, event, grant->requester, none);
    for (uint32_t i = 0; i < grant->n_approvals; i++) {
        locked = locked || is_locked(model, event, grant->approvals[i].approver, none);
    }
    if (grant->n_steps == 1 && slice_equal(grant->steps[0].approvers, slice_str(SIM_GROUP)) &&
        !login_in_group(model, last->approver, event->time_ms)) {
        return "the approval step requires a group, and the approver is not a member";
    }
    return locked ? "it is locked" : NULL;
}

/* Matches the approvals to the steps in order. Returns the violation, or NULL. */
static const char *check_steps(const struct grant *grant)
{
    uint32_t at = 0;
    for (uint32_t i = 0; i < grant->n_steps; i++) {
        for (uint32_t k = 0; k < grant->steps[i].count; k++, at++) {
            if (at == grant->n_approvals) {
                return "an approval is missing";
            }
            struct slice patterns = grant->steps[i].approvers, pattern;
            bool fits = patterns.len == 0;
            while (scope_next(&patterns, &pattern)) {
                /* Group membership was checked at each approval. */
                fits = fits || slice_equal(pattern, slice_str(SIM_GROUP)) ||
                       governed_matches(pattern, grant->approvals[at].approver);
            }
            if (!fits) {
                return "an approver does not match the approval step";
            }
        }
    }
    uint32_t needed = grant->n_steps > 0 ? at : grant->automatic ? 0 : 1;
    return grant->n_approvals == needed ? NULL : "the grant does not have the required number of approvals";
}

static void check_approved(struct governance_model *model, const struct store_event *event,
                           const struct governed_grant_seen *seen)
{
    const struct grant *grant = event->grant;
    const char *wrong = NULL;
    uint32_t before = seen->n_approvals;
    /* An event without an actor means that the grant had all its approvals, and its subject has now logged in for the
     * first time. */
    bool waited = event->actor.len == 0;
    if (grant->n_approvals != before + (grant->automatic || waited ? 0 : 1)) {
        wrong = "the approval count is wrong";
    } else if (grant->state != GRANT_PENDING && login_is_unseen(model, grant)) {
        wrong = "the subject's groups are unknown";
    } else if (!grant->automatic && !waited) {
        wrong = check_approver(model, event);
    }
    if (wrong == NULL && grant->state != GRANT_PENDING) {
        wrong = check_steps(grant);
    }
    const struct governed_grant_seen *old = find_extended(model, grant->extends);
    if (old != NULL && old->state == GRANT_REVOKED) {
        wrong = "the extended grant was revoked";
    }
    model->counts.approvals++;
    model->counts.several += grant->n_approvals > 1;
    model->counts.automatic += grant->automatic;
    model->counts.waited += waited;
    if (wrong != NULL) {
        fail_event(model, event, wrong);
    }
}

/* --- Use ---------------------------------------------------------------------------------------------------------- */

static void check_activated(struct governance_model *model, const struct store_event *event)
{
    const char *wrong = check_steps(event->grant);
    model->awaits_review = event->grant->break_glass;
    model->awaited = event->grant->id;
    if (wrong != NULL) {
        fail_event(model, event, wrong);
    }
}

static void check_token_set(struct governance_model *model, const struct store_event *event,
                            struct governed_grant_seen *seen)
{
    struct slice token = event->grant->token_sha256;
    model->counts.tokens++;
    bool has_valid_token = seen->has_token && !login_of_token_has_ended(model, seen, event->revision, event->time_ms);
    if (has_valid_token || token.len != sizeof(seen->token)) {
        fail_event(model, event, "the grant already has a valid token, or the event sets none");
        return;
    }
    for (uint32_t i = 0; i < model->n_grants; i++) {
        const struct governed_grant_seen *other = &model->grants[i];
        if (other->has_token && memcmp(other->token, token.data, token.len) == 0 &&
            !has_ended_by(model, other, event->time_ms)) {
            fail_event(model, event, "another live grant has that token");
        }
    }
    if (event->grant->token_rule == TOKEN_RULE_FORBIDDEN ||
        is_locked(model, event, event->grant->subject, event->grant->resource)) {
        fail_event(model, event, "the grant's rule or a lock forbids a token");
    }
    const struct slice login = event->grant->token_login_key;
    seen->is_token_of_login = login.len > 0 && login_find(model, login) != NULL;
    if (seen->is_token_of_login) {
        memcpy(seen->token_login, login.data, login.len);
    }
    seen->has_token = true;
    memcpy(seen->token, token.data, token.len);
}

/* --- Event dispatch ----------------------------------------------------------------------------------------------- */

static struct governed_grant_seen *track_grant(struct governance_model *model, const struct grant *grant)
{
    struct governed_grant_seen *seen = access_find(model, grant->id);
    if (seen == NULL) {
        model->grants = model_grown(model->grants, model->n_grants, &model->grants_max, sizeof(*model->grants));
        seen = &model->grants[model->n_grants++];
        *seen = (struct governed_grant_seen){.id = grant->id,
                                             .parent = grant->parent,
                                             .extends = grant->extends,
                                             .policy_version = grant->policy_version,
                                             .break_glass = grant->break_glass};
        bool fits = slice_to_cstr(grant->subject, seen->subject, TEXT) &&
                    slice_to_cstr(grant->requester, seen->requester, TEXT) &&
                    slice_to_cstr(grant->resource, seen->resource, TEXT) &&
                    slice_to_cstr(grant->policy, seen->policy, TEXT);
        CHECK(fits);
    }
    seen->state = grant->state;
    seen->is_used_up = grant->max_uses > 0 && grant->uses == grant->max_uses;
    seen->activated_ms = grant->activated_ms;
    seen->deadline_ms = grant->deadline_ms;
    seen->pending_until_ms = grant->pending_until_ms;
    return seen;
}

void access_event(struct governance_model *model, const struct store_event *event)
{
    struct governed_grant_seen *seen = track_grant(model, event->grant);
    switch (event->type) {
    case STORE_EVENT_REQUESTED:
        check_requested(model, event);
        break;
    case STORE_EVENT_APPROVED:
        check_approved(model, event, seen);
        break;
    case STORE_EVENT_ACTIVATED:
        check_activated(model, event);
        break;
    case STORE_EVENT_USED:
        /* A use does not name its resource. The enforcement point applies a lock on a part of the grant's subtree. */
        if (is_locked(model, event, event->grant->subject, (struct slice){0}) ||
            governed_is_wholly_locked(model, event->revision, event->time_ms, event->grant->resource)) {
            fail_event(model, event, "it is locked");
        }
        break;
    case STORE_EVENT_SESSION_STARTED:
        if (is_locked(model, event, event->grant->subject, event->grant->resource)) {
            fail_event(model, event, "it is locked");
        }
        break;
    case STORE_EVENT_TOKEN_SET:
        check_token_set(model, event, seen);
        break;
    default:
        break;
    }
    seen->n_approvals = event->grant->n_approvals;
}
