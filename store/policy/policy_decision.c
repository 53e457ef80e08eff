#include "store/policy/policy_decision.h"

#include "proto/policy/admin_roles.h"
#include "store/grants/limits.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/groups.h"
#include "store/lookup/policy_index.h"
#include "store/policy/basis.h"
#include "store/policy/eligibility.h"
#include "store/policy/policy_usage.h"

struct lookup_context {
    struct apply *apply;
    struct slice eligibility; /* Name of the eligibility that was found. */
};

static bool is_eligible(void *arg, const struct policy_request *request)
{
    struct lookup_context *context = arg;
    const struct principal requester = {request->requester, request->groups};
    if (context->eligibility.len == 0)
        context->eligibility =
            eligibility_find(context->apply->store, &requester, request->terms, request->now_ms, NULL);
    return context->eligibility.len > 0;
}

static void count_usage(void *arg, const struct policy_request *request, const struct policy *policy,
                        const struct policy_rule *rule, struct policy_usage *usage)
{
    const struct lookup_context *context = arg;
    policy_usage_count(context->apply, request, policy, rule, usage);
}

/* Appends the patterns, separated by spaces, to a buffer that has capacity for all patterns of a rule. */
static struct slice join_patterns(struct buf *joined, const struct policy_patterns *patterns)
{
    size_t start = joined->len;
    for (uint32_t i = 0; i < patterns->n; i++) {
        if (i > 0)
            joined->data[joined->len++] = ' ';
        memcpy(joined->data + joined->len, patterns->items[i].data, patterns->items[i].len);
        joined->len += patterns->items[i].len;
    }
    return slice_of(joined->data + start, joined->len - start);
}

static void fill_patterns(struct buf *joined, const struct policy_rule *rule, struct grant *terms)
{
    lapse_result result = buf_reserve(joined, POLICY_JOINED_BYTES - joined->len);
    CHECK(lapse_is_ok(result));
    buf_clear(joined);
    terms->n_steps = rule->n_steps;
    for (uint32_t i = 0; i < rule->n_steps; i++) {
        terms->steps[i].count = rule->steps[i].count == 0 ? 1 : rule->steps[i].count;
        terms->steps[i].approvers = join_patterns(joined, &rule->steps[i].approvers);
    }
    terms->reviewers = join_patterns(joined, &rule->reviewers);
    terms->login_by = join_patterns(joined, &rule->login_by);
}

/* Returns the request's timeout. If neither the rule nor the request sets one, the result is 0 for the default, so that
 * many grants can share their parameters. */
static int64_t pending_until(const struct policy_rule *rule, const struct grant *terms, int64_t now_ms)
{
    int64_t within_ms = rule->decide_within_ms > 0 ? rule->decide_within_ms : LIMIT_PENDING_MS_DEFAULT;
    if (rule->decide_within_ms == 0 && terms->pending_until_ms == 0)
        return 0;
    return terms->pending_until_ms == 0 || terms->pending_until_ms > now_ms + within_ms ? now_ms + within_ms
                                                                                        : terms->pending_until_ms;
}

static void fill_from_rule(struct apply *apply, const struct policy_decision *decision,
                           const struct policy_request *request, struct grant *terms)
{
    const struct policy_rule *rule = decision->rule;
    if (rule->bind_spiffe_id && terms->binding.spiffe_id.len == 0)
        terms->binding.spiffe_id = policy_own_spiffe_id(request);
    terms->policy = decision->policy->name;
    terms->policy_version = decision->policy->version;
    terms->rule = rule->name;
    policy_fill_responsible(rule, request, terms);
    terms->needs_manual_approval = decision->needs_manual_approval;
    terms->automatic = rule->automatic && !decision->needs_manual_approval;
    terms->self_approval = rule->self_approval;
    terms->delegation_depth = rule->delegation_depth;
    terms->token_rule = rule->token;
    if (admin_role_of_resource(terms->resource) != 0)
        terms->token_rule = TOKEN_RULE_FORBIDDEN;
    terms->login_within_ms = rule->login_within_ms;
    terms->review_within_ms = 0;
    if (rule->break_glass)
        terms->review_within_ms = rule->review_within_ms > 0 ? rule->review_within_ms : LIMIT_REVIEW_MS_DEFAULT;
    terms->pending_until_ms = pending_until(rule, terms, apply->now_ms);
    fill_patterns(&apply->store->policies->joined, rule, terms);
}

/* Applies the built-in rule, which requires one approver if the cluster has no policies. A request that names a policy
 * is rejected, because a grant must never name a policy that did not decide it. */
static lapse_result decide_by_builtin_rule(struct apply *apply, struct grant *terms)
{
    if (terms->policy.len > 0)
        return lapse_fail(
            apply_error(apply), LAPSE_PERMISSION_DENIED,
            "policy %.*s not found, and the cluster has no policies; omit the policy to use the built-in rule",
            (int)terms->policy.len, (const char *)terms->policy.data);
    if (admin_role_of_resource(terms->resource) != 0)
        return lapse_fail(
            apply_error(apply), LAPSE_PERMISSION_DENIED,
            "a request for a role needs a policy with a rule that names %.*s, but the cluster has no policies",
            TRUNCATED(terms->resource));
    if (!terms->break_glass)
        return basis_fill(apply, NULL, NULL, terms);
    return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                      "break-glass access needs a policy with a break-glass rule, but the cluster has no policies");
}

static bool passes_on(const struct apply *apply, const struct grant *terms)
{
    uint32_t parent = grant_id_is_zero(terms->parent) ? 0 : slot_find(apply->store, terms->parent);
    return parent != 0 && slice_equal(store_string(apply->store, store_record(apply->store, parent)->subject),
                                      apply->command->principal);
}

/* Returns the requester with its groups. `login_buf` holds the groups of a requester that presented a token without a
 * login. */
static struct principal requester_of(const struct apply *apply, struct login *login, struct login *login_buf)
{
    const struct command *command = apply->command;
    struct principal caller = groups_of_caller(apply->store, command->principal, command->login, login);
    if (apply->token_slot != 0 && command->login.len == 0)
        caller.groups = groups_of_token_holder(apply->store, command->principal, login_buf);
    return caller;
}

bool policies_allow_part(const struct apply *apply, const struct grant *terms)
{
    const struct policy_index *index = apply->store->policies;
    struct login login, login_buf;
    const struct principal caller = requester_of(apply, &login, &login_buf);
    const struct policy_request request = {
        .requester = caller.name, .terms = terms, .groups = caller.groups, .subject_groups = caller.groups};
    return index != NULL && policy_allows_part((const struct policy *const *)index->policies, index->n, &request);
}

static struct groups groups_of_responsible(const struct store *store, const struct grant *terms,
                                           struct login *login_buf)
{
    return terms->responsible.len == 0 ? (struct groups){0} : groups_of(store, terms->responsible, login_buf);
}

lapse_result policies_decide(struct apply *apply, struct grant *terms)
{
    struct policy_index *index = apply->store->policies;
    struct lookup_context context = {.apply = apply};
    const struct policy_lookups lookups = {&context, is_eligible, count_usage};
    struct login requester, subject, responsible;
    struct policy_decision decision;
    if (index == NULL || index->n == 0)
        return decide_by_builtin_rule(apply, terms);
    const struct principal caller = requester_of(apply, &requester, &subject);
    bool own = slice_equal(terms->subject, caller.name);
    const struct policy_request request = {
        .requester = caller.name,
        .terms = terms,
        .now_ms = apply->now_ms,
        .passes_on = passes_on(apply, terms),
        .login = requester.key.len > 0 ? &requester : NULL,
        .groups = caller.groups,
        .subject_groups = own ? caller.groups : groups_of(apply->store, terms->subject, &subject),
        .responsible_groups = groups_of_responsible(apply->store, terms, &responsible),
        .waits = apply->waits,
        .previews = apply->previews,
        .any_login = apply->any_login};
    lapse_result result = policy_decide((const struct policy *const *)index->policies, index->n, &request, &lookups,
                                        &decision, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    apply->rule = decision.rule;
    apply->eligibility = decision.rule->eligibility ? context.eligibility : (struct slice){0};
    fill_from_rule(apply, &decision, &request, terms);
    if (terms->responsible_by == RESPONSIBLE_BY_POLICY)
        terms->responsible = accounts_person(apply->store, terms->responsible);
    return basis_fill(apply, decision.rule, &request, terms);
}

/* Holds the logins that a stored request borrows. */
struct request_logins {
    struct login login, requester, subject, responsible;
};

/* Returns the request for a stored grant, with the current logins and groups of its principals. */
static struct policy_request stored_request(const struct store *store, const struct grant *grant, int64_t now_ms,
                                            struct request_logins *logins)
{
    return (struct policy_request){
        .requester = grant->requester,
        .terms = grant,
        .now_ms = now_ms,
        .passes_on = !grant_id_is_zero(grant->parent),
        .login = store_login(store, grant->requester, (struct slice){0}, &logins->login) ? &logins->login : NULL,
        .groups = groups_of(store, grant->requester, &logins->requester),
        .subject_groups = groups_of(store, grant->subject, &logins->subject),
        .responsible_groups = groups_of_responsible(store, grant, &logins->responsible)};
}

/* Evaluates the request as it was submitted, but with the requester's current groups. */
lapse_result policies_confirm(struct apply *apply, const struct grant *grant)
{
    const struct policy_index *index = apply->store->policies;
    struct grant terms = *grant;
    struct request_logins logins;
    terms.policy = (struct slice){0};
    const struct policy_request request = stored_request(apply->store, &terms, grant->requested_ms, &logins);
    return index == NULL
               ? lapse_ok()
               : policy_confirm((const struct policy *const *)index->policies, index->n, &request, apply_error(apply));
}

/* Counts the usage without the pending request that is being evaluated. */
static void count_other_usage(void *arg, const struct policy_request *request, const struct policy *policy,
                              const struct policy_rule *rule, struct policy_usage *usage)
{
    count_usage(arg, request, policy, rule, usage);
    usage->concurrent -= usage->concurrent > 0;
    usage->requests -= usage->requests > 0 && request->terms->requested_ms > request->now_ms - rule->limits.window_ms;
}

bool policies_decide_again(struct apply *apply, const struct grant *grant, struct grant *terms)
{
    const struct policy_index *index = apply->store->policies;
    const struct policy_lookups lookups = {&(struct lookup_context){.apply = apply}, is_eligible, count_other_usage};
    struct request_logins logins;
    struct policy_decision decision;
    const struct policy_request request = stored_request(apply->store, grant, apply->now_ms, &logins);
    if (index == NULL || !lapse_is_ok(policy_decide((const struct policy *const *)index->policies, index->n, &request,
                                                    &lookups, &decision, NULL)))
        return false;
    *terms = *grant;
    fill_from_rule(apply, &decision, &request, terms);
    return true;
}
