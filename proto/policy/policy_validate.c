/* Validates the format, limits and consistency of policies.
 *
 * Each check records the field and item (struct policy_position), so that the author can locate the error. Rules are
 * checked individually first, and then against each other (policy_cover.c). A rule that can never apply is also
 * rejected, because it cannot be what its author intended. */
#include "base/arrays.h"
#include "proto/policy/limits.h"
#include "proto/policy/policy_internal.h"

#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "proto/policy/login.h"
#include "proto/policy/admin_roles.h"

/* The location that is being checked. */
struct site {
    struct policy_position position;
    const struct policy_rule *rule;
    struct lapse_error *error;
};

static struct lapse_error *error_at(struct site *site, const char *member, int item)
{
    site->position.member = member;
    site->position.item = item;
    return site->error;
}

/* Prefixes the error message of a failed check with the rule and the field. */
static lapse_result prefix_error(struct site *site, lapse_result result)
{
    struct lapse_error inner;
    if (lapse_is_ok(result) || site->error == NULL)
        return result;
    inner = *site->error;
    if (site->rule == NULL)
        return lapse_fail(site->error, inner.code, "policy: %s: %s", site->position.member, inner.message);
    return lapse_fail(site->error, inner.code, "rule %.*s: %s: %s", (int)site->rule->name.len,
                      (const char *)site->rule->name.data, site->position.member, inner.message);
}

#define REFUSE(site, member, item, ...)                                                                                \
    prefix_error(site, lapse_fail(error_at(site, member, item), LAPSE_INVALID_ARGUMENT, __VA_ARGS__))

/* --- Lists of patterns -------------------------------------------------------------------------------------------- */

/* Returns true if a prefix ends within a trust domain. For example, "spiffe://example.org" also matches the IDs of
 * example.org.elsewhere.net. */
static bool ends_in_domain(struct slice stem)
{
    static const char scheme[] = "spiffe://";
    size_t len = sizeof scheme - 1;
    return stem.len > len && memcmp(stem.data, scheme, len) == 0 &&
           memchr(stem.data + len, '/', stem.len - len) == NULL;
}

static lapse_result principal_pattern(struct slice pattern, struct lapse_error *error)
{
    if (pattern.len == 1 && pattern.data[0] == '*')
        return lapse_ok();
    if (!pattern_is_prefix(pattern))
        return principal_validate(pattern, "pattern", error);
    pattern.len--;
    if (ends_in_domain(pattern))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "\"%.*s*\" also matches other trust domains with this prefix; write %.*s/*", (int)pattern.len,
                          (const char *)pattern.data, (int)pattern.len, (const char *)pattern.data);
    return principal_validate(pattern, "pattern", error);
}

static lapse_result people_pattern(struct slice pattern, struct lapse_error *error)
{
    lapse_result result = principal_pattern(pattern, error);
    if (lapse_is_ok(result) && !principal_is_person(pattern) && !principal_is_group(pattern))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "only a user can be responsible; write user:NAME, user:* or group:NAME");
    return result;
}

static lapse_result claim_pattern(struct slice pattern, struct lapse_error *error)
{
    lapse_result result = stored_claims_validate(&pattern, 1, error);
    if (lapse_is_ok(result) && memchr(pattern.data, '*', pattern.len - 1) != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a claim pattern may have only one asterisk, at its end, where it matches any suffix");
    return result;
}

static lapse_result resource_pattern(struct slice pattern, struct lapse_error *error)
{
    return resource_validate(pattern, true, error);
}

typedef lapse_result (*pattern_fn)(struct slice pattern, struct lapse_error *error);

static lapse_result check_patterns(struct site *site, const char *member, const struct policy_patterns *patterns,
                                   pattern_fn check)
{
    if (patterns->n > LIMIT_RULE_PATTERNS)
        return REFUSE(site, member, -1, "has %u patterns; the limit is %u. Split the rule into two rules", patterns->n,
                      LIMIT_RULE_PATTERNS);
    for (uint32_t i = 0; i < patterns->n; i++) {
        lapse_result result = prefix_error(site, check(patterns->items[i], error_at(site, member, (int)i)));
        if (!lapse_is_ok(result))
            return result;
        if (slices_contain(patterns->items, i, patterns->items[i]))
            return REFUSE(site, member, (int)i, "\"%.*s\" is listed twice", (int)patterns->items[i].len,
                          (const char *)patterns->items[i].data);
    }
    return lapse_ok();
}

/* Validates a list of patterns that each grant stores as one string, separated by spaces. */
static lapse_result check_joined(struct site *site, const char *member, const struct policy_patterns *patterns)
{
    size_t len = 0;
    lapse_result result = check_patterns(site, member, patterns, principal_pattern);
    for (uint32_t i = 0; lapse_is_ok(result) && i < patterns->n; i++)
        len += patterns->items[i].len + (i > 0);
    if (lapse_is_ok(result) && len > LIMIT_STEP_PATTERNS)
        result = REFUSE(site, member, -1, "the patterns have %zu bytes in total; shorten them to at most %d", len,
                        LIMIT_STEP_PATTERNS);
    return result;
}

/* --- Numbers and strings ------------------------------------------------------------------------------------------ */

static lapse_result check_ms(struct site *site, const char *member, int64_t ms, int64_t max)
{
    if (ms >= 0 && ms <= max)
        return lapse_ok();
    return REFUSE(site, member, -1, "must be at most %lld s", (long long)(max / 1000));
}

static lapse_result check_count(struct site *site, const char *member, uint32_t count, uint32_t max)
{
    if (count <= max)
        return lapse_ok();
    return REFUSE(site, member, -1, "must be at most %u", max);
}

/* Validates a TextRule. It rejects a rule that no string can meet, because no length fits both the pattern and the
 * field. */
static lapse_result check_text(struct site *site, const char *member, const struct policy_text *text, uint32_t max)
{
    uint32_t fewest = 0, most = UINT32_MAX;
    lapse_result result = check_count(site, member, text->min_length, max);
    if (!lapse_is_ok(result) || text->pattern.len == 0)
        return result;
    result = prefix_error(site, text_pattern_validate(text->pattern, error_at(site, member, -1)));
    if (!lapse_is_ok(result))
        return result;
    text_pattern_lengths(text->pattern, &fewest, &most);
    if (fewest > max)
        return REFUSE(site, member, -1, "the pattern requires %u characters, but the field may have at most %u", fewest,
                      max);
    if (most < text->min_length)
        return REFUSE(site, member, -1, "min_length is %u, but the pattern matches at most %u characters",
                      text->min_length, most);
    return result;
}

/* --- Approvals ---------------------------------------------------------------------------------------------------- */

/* Returns true if the step accepts an unknown number of approvers: it lists none, a pattern or a group. */
static bool is_open(const struct policy_step *step)
{
    for (uint32_t i = 0; i < step->approvers.n; i++)
        if (pattern_is_prefix(step->approvers.items[i]) || principal_is_group(step->approvers.items[i]))
            return true;
    return step->approvers.n == 0;
}

/* Returns the rule's only possible requester if that principal cannot approve, or an empty slice. */
static struct slice only_requester(const struct policy_rule *rule)
{
    const struct policy_patterns *requesters = &rule->requesters;
    bool one = requesters->n == 1 && !pattern_is_prefix(requesters->items[0]);
    return one && !rule->self_approval ? requesters->items[0] : (struct slice){0};
}

/* Returns true if the steps in the bit set `chosen` list enough people, given that each person can approve a grant
 * once. All chosen steps must list individual people. */
static bool has_enough_people(const struct policy_rule *rule, uint32_t chosen)
{
    struct slice persons[LIMIT_STEPS * LIMIT_RULE_PATTERNS], requester = only_requester(rule);
    uint32_t n = 0, needed = 0;
    for (uint32_t s = 0; s < rule->n_steps; s++) {
        const struct policy_step *step = &rule->steps[s];
        if ((chosen & 1u << s) == 0)
            continue;
        needed += step->count == 0 ? 1 : step->count;
        for (uint32_t i = 0; i < step->approvers.n; i++)
            if (!slice_equal(requester, step->approvers.items[i]) &&
                !slices_contain(persons, n, step->approvers.items[i]))
                persons[n++] = step->approvers.items[i];
    }
    return n >= needed;
}

/* Checks Hall's condition for the steps that list individual people: every subset of these steps must have enough
 * people. */
static lapse_result check_people(struct site *site, const struct policy_rule *rule)
{
    uint32_t open = 0;
    for (uint32_t s = 0; s < rule->n_steps; s++)
        open |= (uint32_t)is_open(&rule->steps[s]) << s;
    for (uint32_t chosen = 1; chosen < 1u << rule->n_steps; chosen++)
        if ((chosen & open) == 0 && !has_enough_people(rule, chosen))
            return REFUSE(site, "steps", 31 - __builtin_clz(chosen),
                          "requires more approvers than it lists (each user counts once, and the requester counts only "
                          "if self_approval is set); list more approvers");
    return lapse_ok();
}

static lapse_result check_steps(struct site *site, const struct policy_rule *rule)
{
    uint32_t total = 0;
    if (rule->n_steps > LIMIT_STEPS)
        return REFUSE(site, "steps", -1, "has %u steps; the limit is %d", rule->n_steps, LIMIT_STEPS);
    for (uint32_t s = 0; s < rule->n_steps; s++) {
        const struct policy_step *step = &rule->steps[s];
        lapse_result result = check_joined(site, "steps", &step->approvers);
        if (!lapse_is_ok(result)) {
            site->position.item = (int)s;
            return result;
        }
        total += step->count > LIMIT_APPROVALS ? LIMIT_APPROVALS + 1 : step->count == 0 ? 1 : step->count;
    }
    if (total > LIMIT_APPROVALS)
        return REFUSE(site, "steps", -1, "requires more than %d approvals, which is the limit; reduce the counts",
                      LIMIT_APPROVALS);
    return check_people(site, rule);
}

static lapse_result check_approval(struct site *site, const struct policy_rule *rule)
{
    lapse_result result = check_steps(site, rule);
    if (lapse_is_ok(result) && rule->automatic && rule->n_steps > 0)
        result =
            REFUSE(site, "automatic", -1, "cannot be combined with approval steps; remove one of the two settings");
    if (lapse_is_ok(result) && rule->automatic && rule->approve_together)
        result = REFUSE(site, "approve_together", -1,
                        "cannot be combined with automatic, which needs no approver; remove one of the two settings");
    if (lapse_is_ok(result) && rule->automatic && rule->self_approval)
        result = REFUSE(site, "self_approval", -1,
                        "cannot be combined with automatic, which needs no approver; remove one of the two settings");
    if (lapse_is_ok(result))
        result = check_ms(site, "decide_within_ms", rule->decide_within_ms, LIMIT_PENDING_MS_MAX);
    return result;
}

/* --- Other fields of a rule --------------------------------------------------------------------------------------- */

static lapse_result check_limits(struct site *site, const struct policy_limits *limits)
{
    bool windowed = limits->requests > 0 || limits->resources > 0;
    lapse_result result = check_ms(site, "limits", limits->window_ms, LIMIT_POLICY_WINDOW_MS);
    if (lapse_is_ok(result))
        result = check_ms(site, "limits", limits->cool_down_ms, LIMIT_POLICY_WINDOW_MS);
    if (lapse_is_ok(result) && windowed != (limits->window_ms > 0))
        result = REFUSE(site, "limits", -1,
                        windowed ? "a limit on requests or resources requires a time window; set window"
                                 : "a window requires a limit on requests or resources; set one of them");
    if (lapse_is_ok(result) && limits->hold && !windowed && limits->cool_down_ms == 0)
        result = REFUSE(site, "limits", -1,
                        "manual approval above a limit requires requests, resources or cool_down; set one of them");
    return result;
}

static bool has_budget(const struct policy_rule *rule)
{
    const struct task_budget *budget = &rule->budget;
    return budget->time_ms != 0 || budget->uses > 0 || budget->helpers > 0 || budget->requests > 0 ||
           budget->pause_ms != 0;
}

static lapse_result check_budget(struct site *site, const struct policy_rule *rule)
{
    if (has_budget(rule) && rule->budget.time_ms == 0)
        return REFUSE(site, "budget", -1, "a task must have a time limit; set time");
    if (has_budget(rule) && rule->in_task)
        return REFUSE(site, "in_task", -1,
                      "cannot be combined with budget, which starts a new task; remove one of the two settings");
    lapse_result result = check_ms(site, "budget_time", rule->budget.time_ms, LIMIT_DURATION_MS_MAX);
    if (lapse_is_ok(result))
        result = check_count(site, "budget_uses", rule->budget.uses, LIMIT_USES_MAX);
    if (lapse_is_ok(result))
        result = check_count(site, "budget_helpers", rule->budget.helpers, LIMIT_TASK_HELPERS);
    return lapse_is_ok(result) ? check_ms(site, "budget_pause", rule->budget.pause_ms, LIMIT_TASK_PAUSE_MS_MAX)
                               : result;
}

static lapse_result check_break_glass(struct site *site, const struct policy_rule *rule)
{
    if (!rule->break_glass && rule->review_within_ms != 0)
        return REFUSE(site, "review_within_ms", -1,
                      "applies only to break-glass rules; set break_glass or remove this setting");
    if (!rule->break_glass && rule->reviewers.n > 0)
        return REFUSE(site, "reviewers", -1,
                      "applies only to break-glass rules; set break_glass or remove this setting");
    lapse_result result = check_ms(site, "review_within_ms", rule->review_within_ms, LIMIT_REVIEW_MS_MAX);
    return lapse_is_ok(result) ? check_joined(site, "reviewers", &rule->reviewers) : result;
}

/* Returns the name of a field that is set although a deny rule does not allow it, or NULL. */
static const char *find_field_invalid_for_deny(const struct policy_rule *rule)
{
    const struct policy_limits *limits = &rule->limits;
    const struct {
        bool set;
        const char *member;
    } members[] = {
        {rule->break_glass, "break_glass"},
        {rule->max_duration_ms != 0, "max_duration_ms"},
        {rule->eligibility, "eligibility"},
        {rule->automatic, "automatic"},
        {rule->self_approval, "self_approval"},
        {rule->approve_together, "approve_together"},
        {rule->n_steps > 0, "steps"},
        {rule->decide_within_ms != 0, "decide_within_ms"},
        {rule->justification.required || rule->justification.min_length > 0 || rule->justification.pattern.len > 0,
         "justification"},
        {rule->ticket.required || rule->ticket.min_length > 0 || rule->ticket.pattern.len > 0, "ticket"},
        {rule->bind_spiffe_id, "bind_spiffe_id"},
        {rule->bind_certificate, "bind_certificate"},
        {rule->bind_network, "bind_network"},
        {rule->max_uses != 0, "max_uses"},
        {limits->concurrent != 0 || limits->requests != 0 || limits->resources != 0 || limits->window_ms != 0 ||
             limits->cool_down_ms != 0 || limits->hold,
         "limits"},
        {rule->delegation_depth != 0, "delegation_depth"},
        {rule->delegates.n > 0, "delegates"},
        {rule->review_within_ms != 0, "review_within_ms"},
        {rule->reviewers.n > 0, "reviewers"},
        {rule->login_within_ms != 0, "login_within_ms"},
        {rule->login_by.n > 0, "login_by"},
        {rule->outlives_basis, "outlives_basis"},
        {has_budget(rule), "budget"},
        {rule->in_task, "in_task"},
        {rule->no_wildcards, "no_wildcards"},
        {rule->fallback, "fallback"},
        {rule->responsible.n > 0, "responsible"},
        {rule->claims.n > 0, "claims"},
        {rule->token != TOKEN_RULE_ALLOWED, "token"},
    };
    for (size_t i = 0; i < ARRAY_LEN(members); i++)
        if (members[i].set)
            return members[i].member;
    return NULL;
}

static lapse_result check_scope(struct site *site, const struct policy_rule *rule)
{
    lapse_result result = prefix_error(site, object_name_validate(rule->name, "name", error_at(site, "name", -1)));
    if (lapse_is_ok(result))
        result = prefix_error(
            site, text_validate(rule->description, LIMIT_REASON, "description", error_at(site, "description", -1)));
    if (lapse_is_ok(result) && rule->requesters.n == 0)
        result = REFUSE(site, "requesters", -1,
                        "is missing; list the requesters that the rule applies to, or \"*\" for all");
    if (lapse_is_ok(result) && rule->resources.n == 0)
        result =
            REFUSE(site, "resources", -1, "is missing; list the resources that the rule applies to, or \"*\" for all");
    if (lapse_is_ok(result))
        result = check_patterns(site, "requesters", &rule->requesters, principal_pattern);
    if (lapse_is_ok(result))
        result = check_patterns(site, "subjects", &rule->subjects, principal_pattern);
    if (lapse_is_ok(result))
        result = check_patterns(site, "resources", &rule->resources, resource_pattern);
    if (lapse_is_ok(result))
        result = check_patterns(site, "actions", &rule->actions, action_validate);
    return result;
}

static lapse_result check_requirements(struct site *site, const struct policy_rule *rule)
{
    lapse_result result = check_ms(site, "max_duration_ms", rule->max_duration_ms, LIMIT_DURATION_MS_MAX);
    if (lapse_is_ok(result))
        result = check_ms(site, "login_within_ms", rule->login_within_ms, LIMIT_LOGIN_MS_MAX);
    if (lapse_is_ok(result))
        result = check_joined(site, "login_by", &rule->login_by);
    if (lapse_is_ok(result))
        result = check_text(site, "justification", &rule->justification, LIMIT_JUSTIFICATION);
    if (lapse_is_ok(result))
        result = check_text(site, "ticket", &rule->ticket, LIMIT_TICKET);
    if (lapse_is_ok(result))
        result = check_count(site, "max_uses", rule->max_uses, LIMIT_USES_MAX);
    if (lapse_is_ok(result))
        result = check_limits(site, &rule->limits);
    if (lapse_is_ok(result))
        result = check_count(site, "delegation_depth", rule->delegation_depth, LIMIT_GRANT_DEPTH - 1);
    if (lapse_is_ok(result))
        result = check_patterns(site, "delegates", &rule->delegates, principal_pattern);
    if (lapse_is_ok(result))
        result = check_patterns(site, "responsible", &rule->responsible, people_pattern);
    if (lapse_is_ok(result))
        result = check_patterns(site, "claims", &rule->claims, claim_pattern);
    if (lapse_is_ok(result) && rule->token > TOKEN_RULE_BOUND)
        result = REFUSE(site, "token", -1, "must be allowed, forbidden or bound");
    return result;
}

static lapse_result check_rule(struct site *site, const struct policy_rule *rule)
{
    lapse_result result = check_scope(site, rule);
    const char *member = lapse_is_ok(result) && rule->deny ? find_field_invalid_for_deny(rule) : NULL;
    if (member != NULL)
        return REFUSE(
            site, member, -1,
            "cannot be combined with deny, which rejects every matching request; remove one of the two settings");
    if (lapse_is_ok(result))
        result = check_requirements(site, rule);
    if (lapse_is_ok(result))
        result = check_approval(site, rule);
    if (lapse_is_ok(result))
        result = check_break_glass(site, rule);
    if (lapse_is_ok(result))
        result = check_budget(site, rule);
    if (lapse_is_ok(result) && rule->purpose.len > 0)
        result = prefix_error(site, object_name_validate(rule->purpose, "purpose", error_at(site, "purpose", -1)));
    return result;
}

/* --- The whole policy --------------------------------------------------------------------------------------------- */

static lapse_result check_reachable(struct site *site, const struct policy *policy, uint32_t i)
{
    const struct policy_rule *rule = &policy->rules[i], *hider;
    for (uint32_t before = 0; before < i; before++)
        if (slice_equal(policy->rules[before].name, rule->name))
            return REFUSE(site, "name", -1, "an earlier rule has that name; rule names must be unique");
    hider = policy_rule_hidden_by(policy, i);
    if (hider == NULL)
        return lapse_ok();
    /* A resource pattern never matches the resource of a role, so this rule would apply although an earlier rule
     * appears to shadow it. The rule is still rejected, because all feature levels must reject the same policies. */
    for (uint32_t r = 0; r < rule->resources.n && !hider->deny; r++)
        if (admin_role_of_resource(rule->resources.items[r]) != 0)
            return REFUSE(site, "name", -1,
                          "this rule grants a role, so it must come before rule %.*s or be in a policy of its own",
                          (int)hider->name.len, (const char *)hider->name.data);
    return REFUSE(
        site, "name", -1,
        "this rule is unreachable, because rule %.*s %s every request that it matches; remove it or move it up",
        (int)hider->name.len, (const char *)hider->name.data, hider->deny ? "denies" : "decides");
}

static lapse_result check_rules(struct site *site, const struct policy *policy)
{
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; lapse_is_ok(result) && i < policy->n_rules; i++) {
        site->position.rule = (int)i;
        site->rule = &policy->rules[i];
        result = check_rule(site, site->rule);
    }
    /* Compare the rules with each other only after all have been validated, because only valid rules can shadow one
     * another. */
    for (uint32_t i = 0; lapse_is_ok(result) && i < policy->n_rules; i++) {
        site->position.rule = (int)i;
        site->rule = &policy->rules[i];
        result = check_reachable(site, policy, i);
    }
    return result;
}

static lapse_result check_head(struct site *site, const struct policy *policy)
{
    lapse_result result = prefix_error(site, object_name_validate(policy->name, "name", error_at(site, "name", -1)));
    if (lapse_is_ok(result))
        result = prefix_error(
            site, text_validate(policy->description, LIMIT_REASON, "description", error_at(site, "description", -1)));
    if (lapse_is_ok(result))
        result = prefix_error(site,
                              printable_validate(policy->source, LIMIT_REASON, "source", error_at(site, "source", -1)));
    if (lapse_is_ok(result) && policy->applied_by.len > 0)
        result =
            prefix_error(site, principal_validate(policy->applied_by, "applied_by", error_at(site, "applied_by", -1)));
    if (lapse_is_ok(result))
        result = check_ms(site, "applied_ms", policy->applied_ms, LIMIT_TIME_MS_MAX);
    if (lapse_is_ok(result))
        result =
            prefix_error(site, text_validate(policy->removed, LIMIT_REASON, "removed", error_at(site, "removed", -1)));
    if (lapse_is_ok(result) && policy->n_rules == 0)
        result = REFUSE(site, "rules", -1, "is missing; a policy needs at least one rule");
    if (lapse_is_ok(result))
        result = check_count(site, "rules", policy->n_rules, LIMIT_RULES_PER_POLICY);
    return result;
}

lapse_result policy_validate(const struct policy *policy, struct policy_position *position, struct lapse_error *error)
{
    struct site site = {.position = {.rule = -1, .item = -1}, .error = error};
    lapse_result result = check_head(&site, policy);
    if (lapse_is_ok(result))
        result = check_rules(&site, policy);
    if (!lapse_is_ok(result) && position != NULL)
        *position = site.position;
    return result;
}
