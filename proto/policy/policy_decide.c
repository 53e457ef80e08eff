/* Determines which rule allows a request. Rules are evaluated in the order of priority, policy name and position:
 * - A matching deny rule refuses the request.
 * - Otherwise, the first matching rule whose requirements are met is selected. Its limits then determine whether the
 *   request is allowed, needs manual approval, or is refused.
 * - If no rule is selected, the first matching rule with an unmet requirement provides the error message.
 *
 * Deny rules apply regardless of their position, and match more broadly than allow rules. An allow rule must cover the
 * resource and list all actions, whereas one overlap and one action are sufficient to deny. Otherwise a broader request
 * could bypass a rule that denies a narrower one.
 *
 * A fallback rule does not apply to a resource that an ordinary rule overlaps. Otherwise a request that fails the
 * ordinary rule would fall through to the fallback rule. */
#include "base/arrays.h"
#include "base/shell.h"
#include "proto/policy/limits.h"
#include "proto/policy/policy_internal.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/text.h"
#include "proto/policy/admin_roles.h"

#define NAME_FORMAT "policy %.*s, rule %.*s"
#define NAME_ARGS(policy, rule)                                                                                        \
    (int)(policy)->name.len, (const char *)(policy)->name.data, (int)(rule)->name.len, (const char *)(rule)->name.data

/* A request, prepared once for all rules. */
struct query {
    const struct policy *const *policies;
    uint32_t n_policies;
    /* Caches whether an ordinary allow rule overlaps the resource (is_named). */
    enum { NAMED_UNKNOWN, NAMED_NO, NAMED_YES } named;
    const struct policy_request *request;
    const struct grant *terms;
    struct principal requester, subject;
    bool for_itself; /* The subject is the requester. */
    bool for_role;   /* The request is for an admin role. */
};

static struct query new_query(const struct policy *const *policies, uint32_t n, const struct policy_request *request)
{
    struct query query = {
        .policies = policies,
        .n_policies = n,
        .request = request,
        .terms = request->terms,
        .requester = {request->requester, request->groups},
        .subject = {request->terms->subject, request->subject_groups},
        .for_itself = slice_equal(request->terms->subject, request->requester),
        .for_role = admin_role_of_resource(request->terms->resource) != 0,
    };
    if (request->long_ago)
        query.requester.groups.unknown = query.subject.groups.unknown = true;
    return query;
}

/* --- Matching principals, resources and actions ------------------------------------------------------------------- */

/* Returns true for an existing grant, for which uncertain groups match allow rules but not deny rules. */
static bool is_lenient(const struct query *query)
{
    return query->request->long_ago || query->request->granted;
}

static uint32_t actions_in(const struct policy_patterns *actions, const struct grant *terms)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < terms->n_actions; i++)
        n += slices_contain(actions->items, actions->n, terms->actions[i]);
    return n;
}

static bool resource_in(const struct policy_patterns *resources, struct slice resource,
                        bool (*pattern_matches)(struct slice pattern, struct slice resource))
{
    for (uint32_t i = 0; i < resources->n; i++)
        if (pattern_matches(resources->items[i], resource))
            return true;
    return false;
}

/* Returns true if a deny rule matches. With `perhaps`, a possible match through uncertain or unknown groups is
 * sufficient. */
static bool is_denied_by(const struct policy_rule *rule, const struct query *query, bool perhaps)
{
    const struct grant *terms = query->terms;
    const struct principal *subject = &query->subject;
    perhaps = perhaps && !is_lenient(query);
    bool subject_perhaps = perhaps && !query->request->waits;
    return resource_in(&rule->resources, terms->resource, resource_overlaps) &&
           (rule->actions.n == 0 || actions_in(&rule->actions, terms) > 0) &&
           (policy_principal_in(&rule->requesters, &query->requester, perhaps) ||
            policy_principal_in(&rule->requesters, subject, subject_perhaps)) &&
           (rule->subjects.n == 0 || policy_principal_in(&rule->subjects, subject, subject_perhaps));
}

/* Returns true if the rule accepts the subject, which may be the requester itself, one of the rule's subjects, or a
 * delegate. */
static bool accepts_subject(const struct policy_rule *rule, const struct query *query)
{
    bool perhaps = is_lenient(query);
    if (query->request->passes_on && policy_principal_in(&rule->delegates, &query->subject, perhaps))
        return true;
    return rule->subjects.n == 0 ? query->for_itself : policy_principal_in(&rule->subjects, &query->subject, perhaps);
}

/* Returns true if an ordinary allow rule overlaps the requested resource. The rules are scanned once per request. */
static bool is_named(struct query *query)
{
    for (uint32_t p = 0; query->named == NAMED_UNKNOWN && p < query->n_policies; p++)
        for (uint32_t r = 0; r < query->policies[p]->n_rules; r++) {
            const struct policy_rule *rule = &query->policies[p]->rules[r];
            if (!rule->deny && !rule->fallback &&
                resource_in(&rule->resources, query->terms->resource, resource_overlaps))
                query->named = NAMED_YES;
        }
    if (query->named == NAMED_UNKNOWN)
        query->named = NAMED_NO;
    return query->named == NAMED_YES;
}

static bool rule_matches(const struct policy_rule *rule, struct query *query)
{
    const struct grant *terms = query->terms;
    return rule->break_glass == terms->break_glass && resource_in(&rule->resources, terms->resource, resource_covers) &&
           (!query->for_role || resource_in(&rule->resources, terms->resource, slice_equal)) &&
           (rule->actions.n == 0 || actions_in(&rule->actions, terms) == terms->n_actions) &&
           policy_principal_in(&rule->requesters, &query->requester, is_lenient(query)) &&
           accepts_subject(rule, query) && !(rule->fallback && is_named(query));
}

/* --- Requirements ------------------------------------------------------------------------------------------------- */

struct requirement {
    const struct policy *policy;
    const struct policy_rule *rule;
    struct lapse_error *error;
};

#define UNMET(at, format, ...)                                                                                         \
    lapse_fail((at)->error, LAPSE_FAILED_PRECONDITION, NAME_FORMAT ": " format, NAME_ARGS((at)->policy, (at)->rule),   \
               __VA_ARGS__)

struct duration_text {
    char text[32];
};

/* Formats a duration in the largest unit that divides it, such as "4h", "90m", "30s" or "1500ms". */
static struct duration_text duration_text(int64_t ms)
{
    static const struct {
        int64_t ms;
        const char *name;
    } units[] = {{86400000, "d"}, {3600000, "h"}, {60000, "m"}, {1000, "s"}, {1, "ms"}};
    struct duration_text out;
    size_t i = 0;
    while (ms % units[i].ms != 0)
        i++;
    (void)snprintf(out.text, sizeof out.text, "%lld%s", (long long)(ms / units[i].ms), units[i].name);
    return out;
}

/* Returns the requested duration. For an extension, it is the total duration of the series. */
static int64_t requested_duration_ms(const struct policy_request *request)
{
    const struct grant *terms = request->terms;
    if (terms->access_started_ms > 0)
        return terms->deadline_ms - terms->access_started_ms;
    if (terms->duration_ms > 0)
        return terms->duration_ms;
    return terms->deadline_ms - max_i64(terms->not_before_ms, request->now_ms);
}

static lapse_result require_duration(const struct requirement *at, const struct policy_request *request)
{
    int64_t max_ms = at->rule->max_duration_ms;
    if (admin_role_of_resource(request->terms->resource) != 0)
        max_ms = max_ms == 0 ? LIMIT_ROLE_GRANT_MS_DEFAULT : min_i64(max_ms, LIMIT_ROLE_GRANT_MS_MAX);
    if (max_ms == 0 || requested_duration_ms(request) <= max_ms)
        return lapse_ok();
    if (request->terms->access_started_ms > 0)
        return UNMET(at,
                     "the limit is %s from the start of the first grant to the end of its extensions; request a "
                     "shorter duration",
                     duration_text(max_ms).text);
    return UNMET(at, "a grant may last at most %s; request a shorter duration", duration_text(max_ms).text);
}

static lapse_result require_text(const struct requirement *at, const char *what, const struct policy_text *rule,
                                 struct slice text)
{
    if (text.len == 0)
        return rule->required ? UNMET(at, "the request needs a %s; add one", what) : lapse_ok();
    if (text_length(text) < rule->min_length)
        return UNMET(at, "the %s needs at least %u visible characters; add more detail", what, rule->min_length);
    if (!text_matches(rule->pattern, text))
        return UNMET(at, "the %s must match the pattern %.*s", what, (int)rule->pattern.len,
                     (const char *)rule->pattern.data);
    return lapse_ok();
}

struct slice policy_own_spiffe_id(const struct policy_request *request)
{
    struct slice subject = request->terms->subject;
    bool has_one = slice_starts_with(subject, slice_str("spiffe://")) || slice_starts_with(subject, slice_str("user:"));
    return has_one ? subject : (struct slice){0};
}

/* Requires a binding to the subject's own SPIFFE ID. A binding to another principal's ID would let that principal's
 * certificate obtain access as the subject. */
static lapse_result require_own_spiffe_id(const struct requirement *at, const struct policy_request *request)
{
    struct slice given = request->terms->binding.spiffe_id, subject = request->terms->subject;
    if (given.len == 0 && policy_own_spiffe_id(request).len == 0)
        return UNMET(at, "the grant must be bound to the SPIFFE ID of %.*s; add it to the request", (int)subject.len,
                     (const char *)subject.data);
    if (given.len > 0 && !slice_equal(given, subject))
        return UNMET(at,
                     "the grant must be bound to the SPIFFE ID of its subject, not to another's; omit the ID or "
                     "specify that of %.*s",
                     (int)subject.len, (const char *)subject.data);
    return lapse_ok();
}

static lapse_result require_binding(const struct requirement *at, const struct policy_request *request)
{
    const struct policy_rule *rule = at->rule;
    const struct grant_binding *binding = &request->terms->binding;
    lapse_result result = rule->bind_spiffe_id ? require_own_spiffe_id(at, request) : lapse_ok();
    if (!lapse_is_ok(result))
        return result;
    const char *missing = rule->bind_certificate && binding->certificate_sha256.len == 0 ? "certificate"
                          : rule->bind_network && binding->n_networks == 0               ? "network"
                                                                                         : NULL;
    return missing == NULL ? lapse_ok() : UNMET(at, "the grant must be bound to a %s; add one to the request", missing);
}

static lapse_result require_uses(const struct requirement *at, uint32_t max_uses)
{
    uint32_t most = at->rule->max_uses;
    if (most == 0 || (max_uses > 0 && max_uses <= most))
        return lapse_ok();
    return UNMET(at, "the grant must have a use limit; set max_uses to at most %u", most);
}

static lapse_result require_login(const struct requirement *at, const struct policy_request *request)
{
    /* A list of exactly this size loses its last byte, so its last method matches no login. That is a replicated rule,
     * so a larger buffer would need a new feature level. */
    char by[LIMIT_STEP_PATTERNS];
    struct lapse_error error;
    const struct policy_patterns *ways = &at->rule->login_by;
    size_t len = 0;
    for (uint32_t i = 0; i < ways->n; i++)
        len += (size_t)snprintf(by + len, sizeof by - len, "%s%.*s", i > 0 ? " " : "", (int)ways->items[i].len,
                                (const char *)ways->items[i].data);
    if (request->long_ago || request->granted || request->any_login ||
        lapse_is_ok(login_meets(request->login, at->rule->login_within_ms, slice_of(by, len), request->now_ms, &error)))
        return lapse_ok();
    return UNMET(at, "%s", error.message);
}

/* Returns true if the login has one of the values that the rule accepts for the claim `name`, which ends with "=". */
static bool has_claim(const struct policy_patterns *accepted, struct slice name, const struct grant *terms)
{
    for (uint32_t a = 0; a < accepted->n; a++)
        for (uint32_t i = 0; i < terms->n_claims && slice_starts_with(accepted->items[a], name); i++)
            if (principal_matches(accepted->items[a], terms->claims[i]))
                return true;
    return false;
}

static lapse_result require_claims(const struct requirement *at, const struct grant *terms)
{
    const struct policy_patterns *accepted = &at->rule->claims;
    for (uint32_t i = 0; i < accepted->n; i++) {
        const struct slice claim = accepted->items[i];
        const uint8_t *value = (const uint8_t *)memchr(claim.data, '=', claim.len) + 1;
        if (!has_claim(accepted, slice_of(claim.data, (size_t)(value - claim.data)), terms))
            return UNMET(at,
                         "the login must have the claim %.*s; log in with a token that has it, through an issuer that "
                         "lists it under keep",
                         (int)claim.len, (const char *)claim.data);
    }
    return lapse_ok();
}

void policy_propose_responsible(struct grant *terms, struct slice requester, struct slice inherited,
                                struct slice by_login)
{
    const struct slice none = {0};
    const struct slice candidates[] = {
        [RESPONSIBLE_BY_INHERITANCE] = inherited,
        [RESPONSIBLE_BY_LOGIN] = by_login,
        [RESPONSIBLE_BY_REQUEST] = slice_equal(terms->responsible, requester) ? none : terms->responsible,
        [RESPONSIBLE_BY_REQUESTER] =
            principal_is_person(requester) && !principal_is_person(terms->subject) ? requester : none};
    for (uint32_t by = 1; by < ARRAY_LEN(candidates); by++)
        if (candidates[by].len > 0) {
            terms->responsible = candidates[by];
            terms->responsible_by = by;
            return;
        }
}

/* Returns true if a request that involves a workload has none of the responsible people that the rule lists. Groups are
 * checked only at the time of the request, not for an existing grant. */
static bool lacks_responsible(const struct policy_rule *rule, const struct policy_request *request)
{
    const struct grant *terms = request->terms;
    if (rule->responsible.n == 0 || (principal_is_person(terms->subject) && principal_is_person(request->requester)))
        return false;
    const bool exists = request->granted || request->long_ago;
    const struct principal person = {terms->responsible,
                                     exists ? (struct groups){.unknown = true} : request->responsible_groups};
    return person.name.len == 0 || !policy_principal_in(&rule->responsible, &person, exists);
}

static lapse_result require_responsible(const struct requirement *at, const struct policy_request *request)
{
    const struct grant *terms = request->terms;
    if (at->rule->responsible.n == 0 && terms->responsible_by == RESPONSIBLE_BY_REQUEST && !request->granted &&
        !request->long_ago)
        return UNMET(at, "%s", "the request must not name a responsible person; omit responsible");
    if (!lacks_responsible(at->rule, request))
        return lapse_ok();
    const struct slice first = at->rule->responsible.items[0];
    const bool is_open = terms->responsible.len == 0 || terms->responsible_by == RESPONSIBLE_BY_REQUESTER;
    if (is_open && !request->granted && !request->long_ago && principal_is_person(first) && !pattern_is_prefix(first))
        return lapse_ok();
    if (terms->responsible.len == 0)
        return UNMET(at, "the request needs a responsible person who matches a pattern such as %.*s; specify one",
                     (int)first.len, (const char *)first.data);
    return UNMET(at, "%.*s is not allowed as the responsible person; specify a user who matches a pattern such as %.*s",
                 (int)terms->responsible.len, (const char *)terms->responsible.data, (int)first.len,
                 (const char *)first.data);
}

void policy_fill_responsible(const struct policy_rule *rule, const struct policy_request *request, struct grant *terms)
{
    if (!lacks_responsible(rule, request))
        return;
    terms->responsible = rule->responsible.items[0];
    terms->responsible_by = RESPONSIBLE_BY_POLICY;
}

static lapse_result require_terms(const struct requirement *at, const struct policy_request *request)
{
    const struct grant *terms = request->terms;
    if (at->rule->no_wildcards && pattern_is_prefix(terms->resource))
        return UNMET(at, "%s", "no wildcard is allowed; request one resource by its full name");
    lapse_result result = request->previews ? lapse_ok() : require_duration(at, request);
    if (lapse_is_ok(result))
        result = require_login(at, request);
    if (request->previews)
        return result;
    if (lapse_is_ok(result))
        result = require_claims(at, terms);
    if (lapse_is_ok(result))
        result = require_responsible(at, request);
    if (lapse_is_ok(result))
        result = require_binding(at, request);
    if (lapse_is_ok(result))
        result = require_uses(at, terms->max_uses);
    if (lapse_is_ok(result))
        result = require_text(at, "justification", &at->rule->justification, terms->justification);
    if (lapse_is_ok(result))
        result = require_text(at, "ticket", &at->rule->ticket, terms->ticket);
    return result;
}

static lapse_result require_all(const struct requirement *at, const struct policy_request *request,
                                const struct policy_lookups *lookups)
{
    lapse_result result = require_terms(at, request);
    if (!lapse_is_ok(result) || !at->rule->eligibility || lookups == NULL || lookups->eligible(lookups->arg, request))
        return result;
    return UNMET(at, "%s", "the requester needs an eligibility for the resource and the actions; ask an operator");
}

/* --- Limits ------------------------------------------------------------------------------------------------------- */

#define PAST_LIMIT(at, format, ...)                                                                                    \
    lapse_fail((at)->error, LAPSE_RESOURCE_EXHAUSTED, NAME_FORMAT ": " format, NAME_ARGS((at)->policy, (at)->rule),    \
               __VA_ARGS__)

/* Checks the limits that can send a request to manual approval instead of refusing it. */
static lapse_result check_rate_limits(const struct requirement *at, const struct policy_usage *usage)
{
    const struct policy_limits *limits = &at->rule->limits;
    if (limits->requests > 0 && (usage->overflow || usage->requests >= limits->requests))
        return PAST_LIMIT(at, "a subject may have at most %u request%s in %s; try again later", limits->requests,
                          limits->requests == 1 ? "" : "s", duration_text(limits->window_ms).text);
    if (limits->resources > 0 && (usage->overflow || usage->resources > limits->resources))
        return PAST_LIMIT(at, "a subject may request at most %u %s in %s; try again later", limits->resources,
                          limits->resources == 1 ? "resource" : "different resources",
                          duration_text(limits->window_ms).text);
    if (limits->cool_down_ms > 0 &&
        (usage->overflow || (usage->since_end_ms >= 0 && usage->since_end_ms < limits->cool_down_ms)))
        return PAST_LIMIT(at,
                          "the subject's previous grant or request for this access has just ended; wait for the "
                          "cool-down of %s after its end",
                          duration_text(limits->cool_down_ms).text);
    return lapse_ok();
}

static lapse_result check_limits(const struct requirement *at, const struct policy_request *request,
                                 const struct policy_lookups *lookups, bool *held)
{
    const struct policy_limits *limits = &at->rule->limits;
    struct policy_usage usage = {.since_end_ms = -1};
    if (lookups == NULL ||
        (limits->concurrent == 0 && limits->requests == 0 && limits->resources == 0 && limits->cool_down_ms == 0))
        return lapse_ok();
    lookups->usage(lookups->arg, request, at->policy, at->rule, &usage);
    if (limits->concurrent > 0 && (usage.overflow || usage.concurrent >= limits->concurrent))
        return PAST_LIMIT(at, "a subject may have at most %u %s at a time; drop or cancel one", limits->concurrent,
                          limits->concurrent == 1 ? "grant or open request" : "grants and open requests");
    lapse_result result = check_rate_limits(at, &usage);
    if (lapse_is_ok(result) || !limits->hold)
        return result;
    *held = true;
    if (at->error != NULL)
        *at->error = (struct lapse_error){.code = LAPSE_OK};
    return lapse_ok();
}

/* --- Evaluation --------------------------------------------------------------------------------------------------- */

/* The result of the rules that have been evaluated so far. */
struct search {
    struct policy_decision allowed, unmet, denied;
};

static bool may_allow(const struct policy *policy, const struct grant *terms)
{
    return terms->policy.len == 0 || slice_equal(terms->policy, policy->name);
}

/* Evaluates the rules of one policy. Returns true if no further rule can change the result. */
static bool search_policy(struct search *search, const struct policy *policy, struct query *query,
                          const struct policy_lookups *lookups)
{
    bool named = may_allow(policy, query->terms);
    for (uint32_t i = 0; i < policy->n_rules; i++) {
        const struct policy_rule *rule = &policy->rules[i];
        const struct policy_decision here = {.policy = policy, .rule = rule};
        if (rule->deny) {
            if (is_denied_by(rule, query, true)) {
                search->denied = here;
                return true;
            }
        } else if (named && search->allowed.rule == NULL && rule_matches(rule, query)) {
            const struct requirement at = {.policy = policy, .rule = rule};
            if (lapse_is_ok(require_all(&at, query->request, lookups)))
                search->allowed = here;
            else if (search->unmet.rule == NULL)
                search->unmet = here;
        }
    }
    return false;
}

static lapse_result refuse_denied(const struct policy_decision *denied, const struct query *query,
                                  struct lapse_error *error)
{
    struct slice reason = denied->rule->description;
    if (!is_denied_by(denied->rule, query, false))
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          NAME_FORMAT " denies this request to a group, and the groups of %.*s are unknown; that user "
                                      "must log in first (lapse login)",
                          NAME_ARGS(denied->policy, denied->rule), (int)query->terms->subject.len,
                          (const char *)query->terms->subject.data);
    return lapse_fail(error, LAPSE_PERMISSION_DENIED, NAME_FORMAT " denies this request%s%.*s",
                      NAME_ARGS(denied->policy, denied->rule), reason.len > 0 ? ": " : "", (int)reason.len,
                      (const char *)reason.data);
}

/* Appends advice on how an operator can allow more. The advice is used if only a fallback rule applies, which means
 * that no policy covers the resource specifically. */
static lapse_result add_how_to_widen(lapse_result result, const struct policy *policy, struct lapse_error *error)
{
    if (error == NULL)
        return result;
    const size_t len = strlen(error->message);
    if (!cstr_append(error->message, sizeof error->message,
                     ". To allow more, an operator can edit the policy: lapse policy show %s",
                     SHELL_SLICE(policy->name, "POLICY")))
        error->message[len] = '\0';
    return result;
}

static lapse_result refuse_unmatched(struct query *query, struct lapse_error *error)
{
    const struct policy *const *policies = query->policies;
    const struct grant *terms = query->terms;
    const uint32_t n = query->n_policies;
    uint32_t i = 0;
    while (i < n && !may_allow(policies[i], terms))
        i++;
    if (i == n && terms->policy.len > 0)
        return lapse_fail(
            error, LAPSE_PERMISSION_DENIED,
            "policy %.*s not found; specify another policy, or omit it to use the first policy that allows the request",
            (int)terms->policy.len, (const char *)terms->policy.data);
    lapse_result result =
        lapse_fail(error, LAPSE_PERMISSION_DENIED,
                   "no rule of %s%.*s allows this requester to request this combination of subject, resource and "
                   "actions%s; request access that a policy rule covers",
                   terms->policy.len > 0 ? "policy " : "any policy", (int)terms->policy.len,
                   (const char *)terms->policy.data, terms->break_glass ? " as break-glass access" : "");
    for (; i < n; i++)
        for (uint32_t r = 0; r < policies[i]->n_rules; r++)
            if (policies[i]->rules[r].fallback && may_allow(policies[i], terms) && !is_named(query))
                return add_how_to_widen(result, policies[i], error);
    return result;
}

/* Validates a request for a role. Nodes check only the subject and state of a role grant, so the grant must have no
 * other conditions, because nodes would not enforce them. Returns NULL on success, or a static error message. */
static const char *find_fault_for_role(const struct query *query)
{
    const struct grant *terms = query->terms;
    const struct grant_binding *binding = &terms->binding;
    if (!query->for_itself)
        return "cannot be requested for another subject; the subject must request it";
    if (!grant_id_is_zero(terms->parent))
        return "cannot be derived from another grant; omit the parent";
    if (terms->n_actions != 1 || !slice_equal(terms->actions[0], slice_str(ADMIN_ROLE_ACTION)))
        return "has only one action; request \"" ADMIN_ROLE_ACTION "\"";
    if (terms->max_uses > 0 || binding->certificate_sha256.len > 0 || binding->n_networks > 0 ||
        (binding->spiffe_id.len > 0 && !slice_equal(binding->spiffe_id, terms->subject)))
        return "cannot have a use limit, and can be bound only to its subject; omit the limit and other bindings";
    return NULL;
}

lapse_result policy_decide(const struct policy *const *policies, uint32_t n, const struct policy_request *request,
                           const struct policy_lookups *lookups, struct policy_decision *decision,
                           struct lapse_error *error)
{
    struct query query = new_query(policies, n, request);
    const char *fault = query.for_role ? find_fault_for_role(&query) : NULL;
    struct search search = {0};
    if (fault != NULL)
        return lapse_fail(error, LAPSE_PERMISSION_DENIED, "a role %s", fault);
    for (uint32_t i = 0; i < n && !search_policy(&search, policies[i], &query, lookups); i++)
        continue;
    if (search.denied.rule != NULL)
        return refuse_denied(&search.denied, &query, error);
    if (search.allowed.rule != NULL) {
        const struct requirement at = {search.allowed.policy, search.allowed.rule, error};
        lapse_result result = check_limits(&at, request, lookups, &search.allowed.needs_manual_approval);
        if (lapse_is_ok(result))
            *decision = search.allowed;
        return result;
    }
    if (search.unmet.rule == NULL && query.for_role)
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          "no %srule names exactly %.*s for this requester, and a wildcard pattern never grants a "
                          "role; ask an operator to add a rule",
                          request->terms->break_glass ? "break-glass " : "", (int)request->terms->resource.len,
                          (const char *)request->terms->resource.data);
    if (search.unmet.rule == NULL)
        return refuse_unmatched(&query, error);
    const struct requirement at = {search.unmet.policy, search.unmet.rule, error};
    lapse_result result = require_all(&at, request, lookups);
    return at.rule->fallback ? add_how_to_widen(result, at.policy, error) : result;
}

bool policy_allows_part(const struct policy *const *policies, uint32_t n, const struct policy_request *request)
{
    struct query query = new_query(policies, n, request);
    const struct grant *terms = request->terms;
    bool by_ordinary = false, by_fallback = false, is_all_named = false;
    for (uint32_t p = 0; p < n; p++)
        for (uint32_t r = 0; r < policies[p]->n_rules; r++) {
            const struct policy_rule *rule = &policies[p]->rules[r];
            const bool covers = resource_in(&rule->resources, terms->resource, resource_covers);
            if (rule->deny && covers && is_denied_by(rule, &query, true))
                return false;
            is_all_named = is_all_named || (covers && !rule->deny && !rule->fallback);
            if (!rule->deny && !rule->break_glass &&
                resource_in(&rule->resources, terms->resource, resource_overlaps) &&
                (rule->actions.n == 0 || actions_in(&rule->actions, terms) == terms->n_actions) &&
                policy_principal_in(&rule->requesters, &query.requester, false) && accepts_subject(rule, &query))
                *(rule->fallback ? &by_fallback : &by_ordinary) = true;
        }
    return by_ordinary || (by_fallback && !is_all_named);
}

static struct search search_all(const struct policy *const *policies, uint32_t n, const struct policy_request *request)
{
    struct query query = new_query(policies, n, request);
    struct search search = {0};
    for (uint32_t i = 0; i < n && !search_policy(&search, policies[i], &query, NULL); i++)
        continue;
    return search;
}

lapse_result policy_confirm(const struct policy *const *policies, uint32_t n, const struct policy_request *request,
                            struct lapse_error *error)
{
    struct policy_request before = *request;
    before.subject_groups = (struct groups){0};
    const struct search then = search_all(policies, n, &before), now = search_all(policies, n, request);
    if (now.denied.rule != NULL) {
        struct query query = new_query(policies, n, request);
        return refuse_denied(&now.denied, &query, error);
    }
    if (now.allowed.rule == then.allowed.rule)
        return lapse_ok();
    return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                      "based on the subject's groups, " NAME_FORMAT
                      " applies to %.*s, but a different rule decided the request; request the grant again",
                      NAME_ARGS(now.allowed.policy, now.allowed.rule), (int)request->terms->subject.len,
                      (const char *)request->terms->subject.data);
}

struct policy policy_for(const struct policy *policy, const struct principal *requester, struct policy_rule *rules)
{
    struct policy theirs = *policy;
    theirs.rules = rules;
    theirs.n_rules = 0;
    for (uint32_t i = 0; i < policy->n_rules; i++)
        if (policy_principal_in(&policy->rules[i].requesters, requester, policy->rules[i].deny))
            rules[theirs.n_rules++] = policy->rules[i];
    return theirs;
}

/* Returns true if `joined` consists of exactly these patterns, separated by spaces. */
static bool is_joined(struct slice joined, const struct policy_patterns *patterns)
{
    struct slice pattern;
    for (uint32_t i = 0; i < patterns->n; i++)
        if (!scope_next(&joined, &pattern) || !slice_equal(pattern, patterns->items[i]))
            return false;
    return joined.len == 0;
}

/* Returns true if `rule` requires no approvals beyond those of the grant. Without this check, a rule that gives all
 * users access with two approvals would keep a grant that a group obtained without any. */
static bool needs_no_other_approvals(const struct policy *policy, const struct policy_rule *rule,
                                     const struct grant *grant)
{
    if (rule->automatic || (slice_equal(policy->name, grant->policy) && slice_equal(rule->name, grant->rule)))
        return true;
    if (grant->automatic || (grant->self_approval && !rule->self_approval))
        return false;
    if (rule->n_steps == 0) /* One approval by any approver is sufficient. */
        return true;
    bool same = rule->n_steps == grant->n_steps;
    for (uint32_t i = 0; same && i < rule->n_steps; i++)
        same = rule->steps[i].count <= grant->steps[i].count &&
               is_joined(grant->steps[i].approvers, &rule->steps[i].approvers);
    return same;
}

bool policy_keeps(const struct policy *const *policies, uint32_t n, const struct policy_request *request,
                  const struct policy_lookups *lookups, bool approvals)
{
    struct query query = new_query(policies, n, request);
    bool allowed = false;
    for (uint32_t p = 0; p < n; p++)
        for (uint32_t r = 0; r < policies[p]->n_rules; r++) {
            const struct requirement at = {.policy = policies[p], .rule = &policies[p]->rules[r]};
            if (at.rule->deny && is_denied_by(at.rule, &query, false))
                return false;
            allowed = allowed || (!at.rule->deny && rule_matches(at.rule, &query) &&
                                  (!approvals || needs_no_other_approvals(at.policy, at.rule, request->terms)) &&
                                  lapse_is_ok(require_all(&at, request, lookups)));
        }
    return allowed;
}

bool policy_still_allows(const struct policy *policy, const struct grant *grant)
{
    /* Compute the total duration as at the time of the request. */
    const struct policy_request request = {.requester = grant->requester,
                                           .terms = grant,
                                           .now_ms = grant->requested_ms,
                                           .passes_on = !grant_id_is_zero(grant->parent),
                                           .long_ago = true};
    const struct search search = search_all(&policy, 1, &request);
    return search.denied.rule == NULL && search.allowed.rule != NULL;
}
