/* Policies in the store: as objects they are bytes; the index has them decoded, in the order in which they decide.
 *
 *   APPLY_POLICY --> object (version = its event's revision) --> on_put() --> index, sorted by (priority, name)
 *   REQUEST      --> policies_decide(): policy_decide() over the index, with what this store knows of the subject
 *
 * A version is the revision of the event that made it. So no version of a name ever comes back, whatever was removed in
 * between, and a grant's version leads to its event in the audit log. */
#include "proto/policy/policy.h"
#include "store/lookup/limits.h"
#include "store/limits.h"

#include <stdlib.h>

#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "store/grants/bulk_revocations.h"
#include "store/policy/basis.h"
#include "store/changes/governance.h"
#include "store/policy/power.h"
#include "store/policy/policy_usage.h"

struct policy_index {
    struct policy **policies; /* by (priority, name) */
    uint32_t n, capacity;
    uint32_t n_rules;
    struct buf joined; /* what the last decision made of patterns */
};

#define JOINED_BYTES ((LIMIT_STEPS + 2) * LIMIT_STEP_PATTERNS)

/* --- the index ---------------------------------------------------------------------------------------------------- */

static struct policy_index *index_of(struct store *store)
{
    if (store->policies == NULL) {
        store->policies = mem_calloc(1, sizeof *store->policies);
        buf_init(&store->policies->joined, JOINED_BYTES);
    }
    return store->policies;
}

static bool is_before(const struct policy *a, const struct policy *b)
{
    return a->priority != b->priority ? a->priority < b->priority : slice_compare(a->name, b->name) < 0;
}

static void on_put(struct store *store, const struct object *object)
{
    struct policy_index *index = index_of(store);
    struct policy *policy = NULL;
    lapse_result result = policy_decode(object->value, &policy, NULL);
    CHECK(lapse_is_ok(result));
    ARRAY_GROW(index->policies, index->n, index->capacity);
    uint32_t at = index->n++;
    for (; at > 0 && is_before(policy, index->policies[at - 1]); at--)
        index->policies[at] = index->policies[at - 1];
    index->policies[at] = policy;
    index->n_rules += policy->n_rules;
}

static uint32_t place_in(const struct policy_index *index, struct slice name)
{
    uint32_t i = 0;
    while (i < index->n && !slice_equal(index->policies[i]->name, name))
        i++;
    return i;
}

static void on_remove(struct store *store, const struct object *object)
{
    struct policy_index *index = store->policies;
    uint32_t at = place_in(index, object->name);
    CHECK(at < index->n);
    index->n_rules -= index->policies[at]->n_rules;
    policy_free(index->policies[at]);
    index->n--;
    memmove(index->policies + at, index->policies + at + 1, (index->n - at) * sizeof(struct policy *));
}

/* NULL when there is none of that name. */
static const struct policy *find(const struct store *store, struct slice name)
{
    const struct policy_index *index = store->policies;
    uint32_t i = index == NULL ? 0 : place_in(index, name);
    return index == NULL || i == index->n ? NULL : index->policies[i];
}

uint64_t policies_version(const struct store *store, struct slice name)
{
    const struct policy *policy = find(store, name);
    return policy == NULL ? 0 : policy->version;
}

bool policies_changed_since(const struct store *store, struct slice name, uint64_t revision)
{
    const struct policy *policy = find(store, name);
    return policy == NULL || policy->revision > revision;
}

static uint32_t rules_in_all(const struct store *store)
{
    return store->policies == NULL ? 0 : store->policies->n_rules;
}

void policies_each_resource(const struct store *store, store_name_cb visit, void *arg)
{
    const struct policy_index *index = store->policies;
    for (uint32_t p = 0; index != NULL && p < index->n; p++)
        for (uint32_t r = 0; r < index->policies[p]->n_rules; r++) {
            const struct policy_patterns *resources = &index->policies[p]->rules[r].resources;
            for (uint32_t i = 0; i < resources->n; i++)
                visit(arg, resources->items[i]);
        }
}

bool policies_offer_role(const struct store *store, uint32_t role)
{
    const struct policy_index *index = store->policies;
    for (uint32_t p = 0; index != NULL && p < index->n; p++)
        for (uint32_t r = 0; r < index->policies[p]->n_rules; r++) {
            const struct policy_rule *rule = &index->policies[p]->rules[r];
            for (uint32_t i = 0; i < rule->resources.n && !rule->deny; i++)
                if (power_role_of(rule->resources.items[i]) == role)
                    return true;
        }
    return false;
}

bool policies_purposes_differ(const struct store *store, struct slice a, struct slice b)
{
    const struct policy_index *index = store->policies;
    return index != NULL && policy_purposes_differ((const struct policy *const *)index->policies, index->n, a, b);
}

static void visit_all(const struct policy_patterns *patterns, store_name_cb visit, void *arg)
{
    for (uint32_t i = 0; i < patterns->n; i++)
        visit(arg, patterns->items[i]);
}

void policies_each_person(const struct store *store, store_name_cb visit, void *arg)
{
    const struct policy_index *index = store->policies;
    for (uint32_t p = 0; index != NULL && p < index->n; p++)
        for (uint32_t r = 0; r < index->policies[p]->n_rules; r++) {
            const struct policy_rule *rule = &index->policies[p]->rules[r];
            const struct policy_patterns *lists[] = {&rule->requesters, &rule->subjects, &rule->delegates,
                                                     &rule->reviewers, &rule->responsible};
            for (size_t i = 0; i < ARRAY_LEN(lists); i++)
                visit_all(lists[i], visit, arg);
            for (uint32_t s = 0; s < rule->n_steps; s++)
                visit_all(&rule->steps[s].approvers, visit, arg);
        }
}

void policies_free(struct store *store)
{
    struct policy_index *index = store->policies;
    if (index == NULL)
        return;
    for (uint32_t i = 0; i < index->n; i++)
        policy_free(index->policies[i]);
    free(index->policies);
    buf_free(&index->joined);
    free(index);
    store->policies = NULL;
}

/* --- objects of a snapshot ---------------------------------------------------------------------------------------- */

static const char *check_decoded(const struct store *store, const struct object *object, const struct policy *policy)
{
    if (!slice_equal(policy->name, object->name) || object->due_ms != 0 || policy->removed.len > 0)
        return "a policy under another name";
    if (policy->version == 0 || policy->version != policy->revision || policy->revision > store->revision ||
        policy->applied_by.len == 0 || policy->applied_ms == 0 || policy->applied_ms > store->time_ms)
        return "a policy that was never applied";
    return policy->n_rules > LIMIT_POLICY_RULES - rules_in_all(store) ? "too many rules" : NULL;
}

static const char *check(const struct store *store, const struct object *object)
{
    struct policy *policy;
    if (!lapse_is_ok(policy_decode(object->value, &policy, NULL)))
        return "bad policy";
    const char *why = check_decoded(store, object, policy);
    policy_free(policy);
    return why;
}

const struct object_module policy_module = {.check = check, .on_put = on_put, .on_remove = on_remove};

/* --- APPLY_POLICY, REMOVE_POLICY ---------------------------------------------------------------------------------- */

lapse_result policies_validate(const struct command *command, struct lapse_error *error)
{
    struct policy *policy;
    if (command->type == COMMAND_REMOVE_POLICY)
        return object_name_validate(command->name, "policy", error);
    lapse_result result = policy_decode(command->value, &policy, error);
    if (!lapse_is_ok(result))
        return result;
    if (policy->version != 0 || policy->applied_by.len > 0 || policy->applied_ms != 0 || policy->revision != 0 ||
        policy->removed.len > 0)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "policy: version, applied_by, applied_ms, revision and removed are the cluster's; leave "
                            "them out");
    policy_free(policy);
    return result;
}

static lapse_result check_version(struct apply *apply, const struct policy *was)
{
    uint64_t expected = apply->command->revision;
    if (expected == 0 || (was != NULL && was->version == expected))
        return lapse_ok();
    if (was == NULL)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "the policy is not applied, so it has no version %llu; look at the list of policies",
                          (unsigned long long)expected);
    return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                      "the policy has version %llu, not %llu; look at what has changed and apply again",
                      (unsigned long long)was->version, (unsigned long long)expected);
}

static lapse_result check_room(struct apply *apply, const struct policy *was, const struct policy *policy)
{
    const struct store *store = apply->store;
    uint32_t others = rules_in_all(store) - (was == NULL ? 0 : was->n_rules);
    if (was == NULL && store->objects.kinds[OBJECT_POLICY].n == LIMIT_POLICIES)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "%u policies are applied, which is the limit; remove one", LIMIT_POLICIES);
    if (policy->n_rules > LIMIT_POLICY_RULES - others)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "the policies would have %u rules in all; the limit is %u", others + policy->n_rules,
                          LIMIT_POLICY_RULES);
    return lapse_ok();
}

/* The policy's bytes as they would be kept. */
static lapse_result encode(struct apply *apply, const struct policy *policy, struct buf *bytes)
{
    buf_init(bytes, LIMIT_OBJECT_BYTES);
    if (lapse_is_ok(policy_encode(policy, bytes)))
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_INVALID_ARGUMENT, "policy has more than %u bytes; make two of it",
                      LIMIT_OBJECT_BYTES);
}

/* Applying the same policy again changes nothing: so it can be applied with each run from a repository. */
static lapse_result is_applied(struct apply *apply, const struct policy *was, const struct policy *policy, bool *same)
{
    struct policy as_was = *policy;
    struct buf bytes = {0};
    as_was.version = was->version;
    as_was.revision = was->revision;
    as_was.applied_by = was->applied_by;
    as_was.applied_ms = was->applied_ms;
    lapse_result result = encode(apply, &as_was, &bytes);
    const struct object *object = object_find(&apply->store->objects, OBJECT_POLICY, policy->name);
    *same = lapse_is_ok(result) && slice_equal(buf_slice(&bytes), object->value);
    buf_free(&bytes);
    return result;
}

static lapse_result tell_unchanged(struct apply *apply, const struct policy *was)
{
    apply->outcome->repeated = true;
    apply->outcome->revision = was->revision;
    apply->outcome->time_ms = was->applied_ms;
    return lapse_ok();
}

static struct store_filter filter_of(const struct policy *policy)
{
    return (struct store_filter){.policy = policy->name};
}

/* Whether one command can tell that the policy's new version hits no more people than may lose access at once. */
static bool hits_few(const struct apply *apply, const struct index_list *list)
{
    const struct store *store = apply->store;
    string_id subjects[LIMIT_BULK_REVOCATION_JUDGED];
    uint32_t n = 0;
    if (list->count > ARRAY_LEN(subjects))
        return false;
    for (uint32_t slot = list->head; slot != 0; slot = index_next(store, INDEX_POLICY, list->string, slot)) {
        uint32_t i = 0;
        while (i < n && subjects[i] != store_record(store, slot)->subject)
            i++;
        if (i == n && !grant_state_is_ended(state_at(store, slot, apply->now_ms)) && policies_disallow(store, slot))
            subjects[n++] = store_record(store, slot)->subject;
    }
    return n <= store_lifecycle(store).movers_max;
}

/* Revokes the grants under earlier versions that this one no longer allows. If those of many people may be among them,
 * that is left to movers.c, which counts first. */
static void end_disallowed(struct apply *apply, const struct policy *policy)
{
    const struct index_list *list = index_find(apply->store, INDEX_POLICY, policy->name);
    if (!policy->end_disallowed || list == NULL || !hits_few(apply, list))
        return;
    const struct bulk_revocation bulk_revocation = {.filter = filter_of(policy),
                                                    .by = apply->command->principal,
                                                    .reason =
                                                        slice_str("a newer version of its policy doesn't allow it")};
    bulk_revocations_begin(apply, &bulk_revocation, true);
}

uint64_t policies_end_disallowed(struct apply *apply, struct slice name, uint32_t *judged_max)
{
    const struct policy *policy = find(apply->store, name);
    const struct index_list *list = index_find(apply->store, INDEX_POLICY, name);
    const uint64_t before = apply->store->revision;
    if (!policy->end_disallowed || list == NULL || list->count > *judged_max)
        return 0;
    *judged_max -= list->count;
    end_disallowed(apply, policy);
    return apply->store->revision > before ? before + 1 : 0;
}

static lapse_result check_apply(struct apply *apply, const struct policy *was, const struct policy *policy)
{
    lapse_result result = check_version(apply, was);
    return lapse_is_ok(result) ? check_room(apply, was, policy) : result;
}

static lapse_result put(struct apply *apply, struct policy *policy)
{
    struct buf bytes;
    policy->version = policy->revision = apply->store->revision + 1;
    policy->applied_by = apply->command->principal;
    policy->applied_ms = apply->now_ms;
    lapse_result result = encode(apply, policy, &bytes);
    if (apply_acts(apply, result)) {
        governance_put(apply, STORE_EVENT_POLICY_APPLIED,
                       &(struct object){.kind = OBJECT_POLICY, .name = policy->name, .value = buf_slice(&bytes)});
        if (!apply->is_item)
            end_disallowed(apply, policy);
        movers_lost(apply, slice_str("*"));
    }
    buf_free(&bytes);
    return result;
}

static lapse_result apply_policy(struct apply *apply)
{
    struct policy *policy;
    bool same = false;
    lapse_result result = policy_decode(apply->command->value, &policy, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    const struct policy *was = find(apply->store, policy->name);
    result = check_apply(apply, was, policy);
    if (lapse_is_ok(result) && was != NULL)
        result = is_applied(apply, was, policy, &same);
    if (lapse_is_ok(result))
        result = same ? tell_unchanged(apply, was) : put(apply, policy);
    policy_free(policy);
    return result;
}

/* Grants under the policy go on. After the last policy the built-in rule holds again. */
static lapse_result remove_policy(struct apply *apply)
{
    const struct command *command = apply->command;
    const struct policy *was = find(apply->store, command->name);
    struct buf bytes;
    if (was == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "no policy %.*s is applied; look at the list of policies", (int)command->name.len,
                          (const char *)command->name.data);
    if (!apply_acts(apply, lapse_ok()))
        return lapse_ok();
    struct policy last = *was;
    last.removed = command->text;
    /* The reason comes on top of what was kept. */
    buf_init(&bytes, LIMIT_OBJECT_BYTES + LIMIT_REASON + 8);
    lapse_result result = policy_encode(&last, &bytes);
    CHECK(lapse_is_ok(result));
    governance_remove(apply, STORE_EVENT_POLICY_REMOVED, OBJECT_POLICY, command->name,
                      &(struct object){.kind = OBJECT_POLICY, .name = command->name, .value = buf_slice(&bytes)});
    movers_lost(apply, slice_str("*"));
    buf_free(&bytes);
    return result;
}

lapse_result policies_apply(struct apply *apply)
{
    return apply->command->type == COMMAND_APPLY_POLICY ? apply_policy(apply) : remove_policy(apply);
}

bool policies_disallow(const struct store *store, uint32_t slot)
{
    struct grant grant;
    const struct policy *policy = find(store, store_string(store, store_record(store, slot)->policy));
    if (policy == NULL)
        return false;
    slot_read(store, slot, &grant);
    return grant.policy_version > 0 && grant.policy_version < policy->version && !policy_still_allows(policy, &grant);
}

const struct policy *policies_replaced(const struct store *store, const struct grant *grant)
{
    const struct policy *policy = grant->policy_version == 0 ? NULL : find(store, grant->policy);
    return policy != NULL && policy->end_disallowed && grant->policy_version < policy->version ? policy : NULL;
}

struct keeping {
    const struct store *store;
    struct basis_cost *cost;
};

static bool is_eligible_today(void *arg, const struct policy_request *request)
{
    const struct keeping *keeping = arg;
    const struct store *store = keeping->store;
    const struct principal requester = {request->requester, request->groups};
    return eligibility_find(store, &requester, request->terms, store->time_ms, &keeping->cost->eligibilities).len > 0;
}

bool policies_keep(const struct store *store, const struct policy_request *request, struct basis_cost *cost)
{
    const struct policy_index *index = store->policies;
    const struct policy_lookups lookups = {.arg = &(struct keeping){store, cost}, .eligible = is_eligible_today};
    cost->rules += index == NULL ? 0 : index->n_rules;
    return index != NULL &&
           policy_keeps((const struct policy *const *)index->policies, index->n, request, &lookups, true);
}

/* --- requests ----------------------------------------------------------------------------------------------------- */

struct lookup_context {
    struct apply *apply;
    struct slice eligibility; /* the name of the one that was found */
};

static bool eligible(void *arg, const struct policy_request *request)
{
    struct lookup_context *context = arg;
    const struct principal requester = {request->requester, request->groups};
    if (context->eligibility.len == 0)
        context->eligibility =
            eligibility_find(context->apply->store, &requester, request->terms, request->now_ms, NULL);
    return context->eligibility.len > 0;
}

static void usage(void *arg, const struct policy_request *request, const struct policy *policy,
                  const struct policy_rule *rule, struct policy_usage *usage)
{
    const struct lookup_context *context = arg;
    policy_usage_count(context->apply->store, request, policy, rule, usage);
}

/* The patterns with a space between them, in a buffer that has room for all of a rule. */
static struct slice join(struct buf *joined, const struct policy_patterns *patterns)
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
    lapse_result result = buf_reserve(joined, JOINED_BYTES - joined->len);
    CHECK(lapse_is_ok(result));
    buf_clear(joined);
    terms->n_steps = rule->n_steps;
    for (uint32_t i = 0; i < rule->n_steps; i++) {
        terms->steps[i].count = rule->steps[i].count == 0 ? 1 : rule->steps[i].count;
        terms->steps[i].approvers = join(joined, &rule->steps[i].approvers);
    }
    terms->reviewers = join(joined, &rule->reviewers);
    terms->login_by = join(joined, &rule->login_by);
}

/* When neither the rule nor the request says anything, it is 0, for the default: so many grants can share their
 * terms. */
static int64_t pending_until(const struct policy_rule *rule, const struct grant *terms, int64_t now_ms)
{
    int64_t within_ms = rule->decide_within_ms > 0 ? rule->decide_within_ms : LIMIT_PENDING_MS_DEFAULT;
    if (rule->decide_within_ms == 0 && terms->pending_until_ms == 0)
        return 0;
    return terms->pending_until_ms == 0 || terms->pending_until_ms > now_ms + within_ms ? now_ms + within_ms
                                                                                        : terms->pending_until_ms;
}

static void fill(struct apply *apply, const struct policy_decision *decision, const struct policy_request *request,
                 struct grant *terms)
{
    const struct policy_rule *rule = decision->rule;
    if (rule->bind_spiffe_id && terms->binding.spiffe_id.len == 0)
        terms->binding.spiffe_id = policy_own_spiffe_id(request);
    terms->policy = decision->policy->name;
    terms->policy_version = decision->policy->version;
    terms->rule = rule->name;
    policy_fill_responsible(rule, request, terms);
    terms->held = decision->held;
    terms->automatic = rule->automatic && !decision->held;
    terms->self_approval = rule->self_approval;
    terms->delegation_depth = rule->delegation_depth;
    terms->token_rule = rule->token;
    if (power_role_of(terms->resource) != 0)
        terms->token_rule = TOKEN_RULE_FORBIDDEN;
    terms->login_within_ms = rule->login_within_ms;
    terms->review_within_ms = 0;
    if (rule->break_glass)
        terms->review_within_ms = rule->review_within_ms > 0 ? rule->review_within_ms : LIMIT_REVIEW_MS_DEFAULT;
    terms->pending_until_ms = pending_until(rule, terms, apply->now_ms);
    fill_patterns(&apply->store->policies->joined, rule, terms);
}

/* The built-in rule. A request that names a policy is refused: a grant never bears the name of a policy that didn't
 * decide it. */
static lapse_result decide_without(struct apply *apply, struct grant *terms)
{
    if (terms->policy.len > 0)
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "no policy %.*s has been applied, nor any other; name none to ask under the built-in rule",
                          (int)terms->policy.len, (const char *)terms->policy.data);
    if (power_role_of(terms->resource) != 0)
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "a role needs a policy with a rule that names %.*s; none is applied", SHOWN(terms->resource));
    if (!terms->break_glass)
        return basis_fill(apply, NULL, NULL, terms);
    return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                      "break-glass needs a policy with a break-glass rule; none is applied");
}

static bool passes_on(const struct apply *apply, const struct grant *terms)
{
    uint32_t parent = grant_id_is_zero(terms->parent) ? 0 : slot_find(apply->store, terms->parent);
    return parent != 0 && slice_equal(store_string(apply->store, store_record(apply->store, parent)->subject),
                                      apply->command->principal);
}

/* The groups of somebody who has shown a token and no login lie in `room`. */
static struct principal requester_of(const struct apply *apply, struct login *login, struct login *room)
{
    const struct command *command = apply->command;
    struct principal caller = groups_of_caller(apply->store, command->principal, command->login, login);
    if (apply->token_slot != 0 && command->login.len == 0)
        caller.groups = groups_of_token_holder(apply->store, command->principal, room);
    return caller;
}

bool policies_allow_part(const struct apply *apply, const struct grant *terms)
{
    const struct policy_index *index = apply->store->policies;
    struct login login, room;
    const struct principal caller = requester_of(apply, &login, &room);
    const struct policy_request request = {
        .requester = caller.name, .terms = terms, .groups = caller.groups, .subject_groups = caller.groups};
    return index != NULL && policy_allows_part((const struct policy *const *)index->policies, index->n, &request);
}

static struct groups groups_of_responsible(const struct store *store, const struct grant *terms, struct login *room)
{
    return terms->responsible.len == 0 ? (struct groups){0} : groups_of(store, terms->responsible, room);
}

lapse_result policies_decide(struct apply *apply, struct grant *terms)
{
    struct policy_index *index = apply->store->policies;
    struct lookup_context context = {.apply = apply};
    const struct policy_lookups asked = {&context, eligible, usage};
    struct login requester, subject, responsible;
    struct policy_decision decision;
    if (index == NULL || index->n == 0)
        return decide_without(apply, terms);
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
    lapse_result result = policy_decide((const struct policy *const *)index->policies, index->n, &request, &asked,
                                        &decision, apply_error(apply));
    if (!lapse_is_ok(result))
        return result;
    apply->rule = decision.rule;
    apply->eligibility = decision.rule->eligibility ? context.eligibility : (struct slice){0};
    fill(apply, &decision, &request, terms);
    if (terms->responsible_by == RESPONSIBLE_BY_POLICY)
        terms->responsible = accounts_person(apply->store, terms->responsible);
    return basis_fill(apply, decision.rule, &request, terms);
}

/* As the grant was requested then, but with the requester's groups of today. */
lapse_result policies_confirm(struct apply *apply, const struct grant *grant)
{
    const struct policy_index *index = apply->store->policies;
    struct grant terms = *grant;
    struct login login, requester, subject, responsible;
    terms.policy = (struct slice){0};
    const struct policy_request request = {
        .requester = grant->requester,
        .terms = &terms,
        .now_ms = grant->requested_ms,
        .passes_on = !grant_id_is_zero(grant->parent),
        .login = store_login(apply->store, grant->requester, (struct slice){0}, &login) ? &login : NULL,
        .groups = groups_of(apply->store, grant->requester, &requester),
        .subject_groups = groups_of(apply->store, grant->subject, &subject),
        .responsible_groups = groups_of_responsible(apply->store, grant, &responsible)};
    return index == NULL
               ? lapse_ok()
               : policy_confirm((const struct policy *const *)index->policies, index->n, &request, apply_error(apply));
}
