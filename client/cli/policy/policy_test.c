#include "client/cli/policy/policy_test.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/arrays.h"
#include "base/check.h"
#include "net/tls/certificate.h"
#include "proto/policy/names.h"
#include "client/lib/text/value.h"

/* The current time for all tests. Its value is arbitrary, because rules depend only on durations. */
#define NOW_MS 1800000000000
#define CASE(member_) offsetof(struct policy_case, member_)
#define TEST(member_) offsetof(struct policy_test, member_)
#define END {.name = NULL}

static const struct yaml_key binding_keys[] = {
    {"spiffe_id", NULL, YAML_STRING, CASE(spiffe_id)},
    {"certificate_sha256", NULL, YAML_STRING, CASE(certificate)},
    {"networks", NULL, YAML_STRINGS, CASE(networks)},
    END,
};
static const struct yaml_key history_keys[] = {
    {"concurrent", NULL, YAML_NUMBER, CASE(concurrent)},
    {"requests", NULL, YAML_NUMBER, CASE(requests)},
    {"resources", NULL, YAML_NUMBER, CASE(resources)},
    {"since_end", NULL, YAML_DURATION, CASE(since_end_ms)},
    END,
};
static const struct yaml_key login_keys[] = {
    {"age", NULL, YAML_DURATION, CASE(login_age_ms)},
    {"by", NULL, YAML_STRING, CASE(login_by)},
    {"claims", NULL, YAML_STRINGS, CASE(claims)},
    {"responsible", NULL, YAML_STRING, CASE(login_responsible)},
    END,
};
const struct yaml_key policy_case_keys[] = {
    {"requester", NULL, YAML_STRING, CASE(requester), .has_names = true},
    {"groups", NULL, YAML_STRINGS, CASE(groups), .has_names = true},
    {"login", NULL, YAML_KEYS, .keys = login_keys},
    {"subject", NULL, YAML_STRING, CASE(subject), .has_names = true},
    {"subject_groups", NULL, YAML_STRINGS, CASE(subject_groups), .has_names = true},
    {"responsible", NULL, YAML_STRING, CASE(responsible), .has_names = true},
    {"responsible_groups", NULL, YAML_STRINGS, CASE(responsible_groups), .has_names = true},
    {"resource", NULL, YAML_STRING, CASE(resource)},
    {"actions", NULL, YAML_STRINGS, CASE(actions)},
    {"duration", NULL, YAML_DURATION, CASE(duration_ms)},
    {"justification", NULL, YAML_STRING, CASE(justification)},
    {"ticket", NULL, YAML_STRING, CASE(ticket)},
    {"binding", NULL, YAML_KEYS, .keys = binding_keys},
    {"max_uses", NULL, YAML_NUMBER, CASE(max_uses)},
    {"break_glass", NULL, YAML_FLAG, CASE(break_glass)},
    {"policy", NULL, YAML_STRING, CASE(policy)},
    {"passes_on", NULL, YAML_FLAG, CASE(passes_on)},
    {"extends", NULL, YAML_DURATION, CASE(extends_ms)},
    {"eligible", NULL, YAML_FLAG, CASE(eligible)},
    {"history", NULL, YAML_KEYS, .keys = history_keys},
    END,
};
const struct yaml_key policy_test_keys[] = {
    {"name", NULL, YAML_STRING, TEST(name), .required = true},
    {"request", NULL, YAML_OWN, 0},
    {"expect", NULL, YAML_CHOICE, TEST(expect), "deny allow automatic approval hold", .required = true},
    {"rule", NULL, YAML_STRING, TEST(rule)},
    {"because", NULL, YAML_STRING, TEST(because)},
    END,
};
static const struct yaml_key file_keys[] = {
    {"domains", NULL, YAML_STRINGS, offsetof(struct policy_tests, domains)},
    {"request", NULL, YAML_OWN, 0},
    {"tests", NULL, YAML_OWN, 0, .required = true},
    END,
};

/* --- Reading ------------------------------------------------------------------------------------------------------ */

static lapse_result person_check(struct slice name, const struct policy_patterns *groups, const char *field,
                                 struct lapse_error *error)
{
    if (principal_is_group(name))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "%s must be a user or a workload, not a group; list its groups in \"%s\"", field,
                          strcmp(field, "subject") == 0 ? "subject_groups" : "groups");
    if (groups->n > LIMIT_LOGIN_GROUPS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "more than %d groups", LIMIT_LOGIN_GROUPS);
    for (uint32_t i = 0; i < groups->n; i++)
        if (!principal_is_group(groups->items[i]))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a group must be written as in policies: group:NAME");
    return principal_validate(name, field, error);
}

static lapse_result workload_check(const struct policy_case *test_request, struct lapse_error *error)
{
    const struct slice responsible =
        test_request->responsible.len > 0 ? test_request->responsible : test_request->login_responsible;
    if (test_request->responsible.len > 0 && test_request->login_responsible.len > 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the login and the request cannot both name a responsible person; omit one of them");
    if (test_request->claims.n > LIMIT_STORED_CLAIMS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "more than %d claims", LIMIT_STORED_CLAIMS);
    lapse_result result = stored_claims_validate(test_request->claims.items, test_request->claims.n, error);
    if (lapse_is_ok(result) && responsible.len > 0)
        result = person_validate(responsible, "responsible", error);
    return result;
}

/* Validates the request as a cluster does before it evaluates policies. */
static lapse_result case_check(const struct policy_case *test_request, struct lapse_error *error)
{
    uint8_t thumbprint[32];
    lapse_result result = person_check(test_request->requester, &test_request->groups, "requester", error);
    if (lapse_is_ok(result) && test_request->subject.len > 0)
        result = person_check(test_request->subject, &test_request->subject_groups, "subject", error);
    if (lapse_is_ok(result))
        result = resource_validate(test_request->resource, true, error);
    if (lapse_is_ok(result) && (test_request->actions.n == 0 || test_request->actions.n > LIMIT_ACTIONS))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a request must have 1 to %u actions", LIMIT_ACTIONS);
    for (uint32_t i = 0; i < test_request->actions.n && lapse_is_ok(result); i++)
        result = action_validate(test_request->actions.items[i], error);
    if (lapse_is_ok(result) && test_request->networks.n > LIMIT_NETWORKS)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "more than %u networks", LIMIT_NETWORKS);
    for (uint32_t i = 0; i < test_request->networks.n && lapse_is_ok(result); i++)
        result = network_validate(test_request->networks.items[i], error);
    if (lapse_is_ok(result) && test_request->certificate.len > 0 &&
        !certificate_parse_thumbprint(test_request->certificate, thumbprint))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "certificate_sha256 must be 64 hex digits");
    if (lapse_is_ok(result))
        result = workload_check(test_request, error);
    if (lapse_is_ok(result) && test_request->duration_ms == 0)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the request needs a duration");
    return result;
}

/* Rejects contradictory expectations, because such a test could never fail or never pass. */
static lapse_result expectation_check(const struct policy_tests *tests, const struct policy_test *test,
                                      struct lapse_error *error)
{
    if (test->rule.len > 0 && test->expect == POLICY_DENY)
        return yaml_fail(tests->tree, yaml_member(test->at, "rule"), error,
                         "\"rule\" names the rule that allows a request; with \"expect: deny\", use \"because\"");
    if (test->because.len > 0 && test->expect != POLICY_DENY)
        return yaml_fail(tests->tree, yaml_member(test->at, "because"), error,
                         "\"because\" matches a part of a refusal, and requires \"expect: deny\"");
    return lapse_ok();
}

static lapse_result parse_test(struct policy_tests *tests, const struct yaml_at *at, struct policy_test *test,
                               struct lapse_error *error)
{
    const struct yaml_at *defaults = yaml_member(yaml_root(tests->tree), "request");
    struct lapse_error fault;
    *test = (struct policy_test){.at = at, .request = {.since_end_ms = -1, .login_age_ms = -1}};
    lapse_result result = yaml_decode(tests->tree, at, policy_test_keys, test, error);
    const struct yaml_at *request = lapse_is_ok(result) ? yaml_member(at, "request") : NULL;
    if (lapse_is_ok(result) && defaults != NULL)
        result = yaml_decode(tests->tree, defaults, policy_case_keys, &test->request, error);
    if (lapse_is_ok(result) && request != NULL)
        result = yaml_decode(tests->tree, request, policy_case_keys, &test->request, error);
    if (lapse_is_ok(result))
        result = expectation_check(tests, test, error);
    if (lapse_is_ok(result) && !lapse_is_ok(case_check(&test->request, &fault)))
        result = yaml_fail(tests->tree, request == NULL ? at : request, error, "%s", fault.message);
    return result;
}

static lapse_result parse_tests(struct policy_tests *tests, struct lapse_error *error)
{
    const struct yaml_at *root = yaml_root(tests->tree);
    lapse_result result = yaml_decode(tests->tree, root, file_keys, tests, error);
    if (!lapse_is_ok(result))
        return result;
    const struct yaml_at *list = yaml_member(root, "tests");
    if (list->kind != YAML_IS_LIST || list->n == 0)
        return yaml_fail(tests->tree, list, error, "\"tests\" must be a list of at least one test");
    tests->tests = yaml_memory(tests->tree, list->n * sizeof *tests->tests);
    for (const struct yaml_at *at = list->first; at != NULL && lapse_is_ok(result); at = at->next)
        result = parse_test(tests, at, &tests->tests[tests->n++], error);
    return result;
}

lapse_result policy_tests_from_tree(struct yaml_tree *tree, struct policy_tests *tests, struct lapse_error *error)
{
    struct policy_tests taken = {.tree = tree};
    lapse_result result = parse_tests(&taken, error);
    if (lapse_is_ok(result))
        *tests = taken;
    else
        yaml_tree_free(tree);
    return result;
}

lapse_result policy_tests_read(const char *path, struct policy_tests *tests, struct lapse_error *error)
{
    struct yaml_tree *tree;
    lapse_result result = yaml_read_file(path, &tree, error);
    return lapse_is_ok(result) ? policy_tests_from_tree(tree, tests, error) : result;
}

void policy_tests_free(struct policy_tests *tests)
{
    yaml_tree_free(tests->tree);
    *tests = (struct policy_tests){0};
}

/* --- Deciding ----------------------------------------------------------------------------------------------------- */

lapse_result policy_case_name(struct policy_case *test_request, struct slice own, struct arena *arena,
                              struct lapse_error *error)
{
    lapse_result result = name_canonical(&test_request->requester, "requester", own, arena, error);
    if (lapse_is_ok(result))
        result = name_canonical(&test_request->subject, "subject", own, arena, error);
    if (lapse_is_ok(result))
        result = name_canonical(&test_request->responsible, "responsible", own, arena, error);
    if (lapse_is_ok(result))
        result = name_canonical(&test_request->login_responsible, "responsible", own, arena, error);
    for (uint32_t i = 0; i < test_request->responsible_groups.n && lapse_is_ok(result); i++)
        result = name_canonical(&test_request->responsible_groups.items[i], "responsible_groups", own, arena, error);
    for (uint32_t i = 0; i < test_request->groups.n && lapse_is_ok(result); i++)
        result = name_canonical(&test_request->groups.items[i], "groups", own, arena, error);
    for (uint32_t i = 0; i < test_request->subject_groups.n && lapse_is_ok(result); i++)
        result = name_canonical(&test_request->subject_groups.items[i], "subject_groups", own, arena, error);
    return lapse_is_ok(result) ? name_canonical(&test_request->spiffe_id, "binding.spiffe_id", own, arena, error)
                               : result;
}

/* Converts the request as the store does: sorts actions, fills in the subject. */
static void fill_grant(const struct policy_case *test_request, uint8_t thumbprint[32], struct grant *terms)
{
    *terms = (struct grant){.subject = test_request->subject.len > 0 ? test_request->subject : test_request->requester,
                            .requester = test_request->requester,
                            .resource = test_request->resource,
                            .justification = test_request->justification,
                            .ticket = test_request->ticket,
                            .policy = test_request->policy,
                            .duration_ms = test_request->duration_ms,
                            .max_uses = test_request->max_uses,
                            .break_glass = test_request->break_glass,
                            .binding.spiffe_id = test_request->spiffe_id};
    for (; terms->n_claims < test_request->claims.n; terms->n_claims++)
        terms->claims[terms->n_claims] = test_request->claims.items[terms->n_claims];
    terms->responsible = test_request->responsible;
    policy_propose_responsible(terms, test_request->requester, (struct slice){0}, test_request->login_responsible);
    if (test_request->extends_ms > 0) {
        terms->access_started_ms = NOW_MS;
        terms->deadline_ms = NOW_MS + test_request->extends_ms + test_request->duration_ms;
    }
    for (; terms->n_actions < test_request->actions.n; terms->n_actions++)
        terms->actions[terms->n_actions] = test_request->actions.items[terms->n_actions];
    qsort(terms->actions, terms->n_actions, sizeof terms->actions[0], compare_slices);
    for (; terms->binding.n_networks < test_request->networks.n; terms->binding.n_networks++)
        terms->binding.networks[terms->binding.n_networks] = test_request->networks.items[terms->binding.n_networks];
    if (test_request->certificate.len > 0) {
        CHECK(certificate_parse_thumbprint(test_request->certificate, thumbprint));
        terms->binding.certificate_sha256 = slice_of(thumbprint, 32);
    }
}

static bool look_up_eligibility(void *arg, const struct policy_request *request)
{
    (void)request;
    return ((const struct policy_case *)arg)->eligible;
}

static void look_up_usage(void *arg, const struct policy_request *request, const struct policy *policy,
                          const struct policy_rule *rule, struct policy_usage *used)
{
    const struct policy_case *test_request = arg;
    (void)request, (void)policy, (void)rule;
    *used = (struct policy_usage){.concurrent = test_request->concurrent,
                                  .requests = test_request->requests,
                                  .resources = test_request->resources > 0 ? test_request->resources : 1,
                                  .since_end_ms = test_request->since_end_ms};
}

static struct login login_of(const struct policy_patterns *groups)
{
    struct login login = {.authenticated_ms = NOW_MS, .n_groups = groups->n};
    for (uint32_t i = 0; i < groups->n; i++)
        login.groups[i] = groups->items[i];
    return login;
}

static lapse_result decide_case(struct policy_case *test_request, const struct policy *const *policies, uint32_t n,
                                struct policy_decision *decision, struct lapse_error *error)
{
    uint8_t thumbprint[32];
    struct grant terms;
    fill_grant(test_request, thumbprint, &terms);
    bool is_own = slice_equal(terms.subject, test_request->requester);
    bool logged_in = test_request->groups.n > 0 || test_request->login_by.len > 0 || test_request->login_age_ms >= 0 ||
                     test_request->claims.n > 0;
    struct login requester = login_of(&test_request->groups), subject = login_of(&test_request->subject_groups);
    requester.authenticated_by = test_request->login_by;
    requester.authenticated_ms -= test_request->login_age_ms > 0 ? test_request->login_age_ms : 0;
    struct policy_request request = {.requester = test_request->requester,
                                     .terms = &terms,
                                     .now_ms = NOW_MS,
                                     .passes_on = test_request->passes_on,
                                     .login = logged_in ? &requester : NULL,
                                     .groups = login_groups(&requester),
                                     .subject_groups = login_groups(is_own ? &requester : &subject),
                                     .responsible_groups = {.names = test_request->responsible_groups.items,
                                                            .n = test_request->responsible_groups.n}};
    if (terms.responsible_by == RESPONSIBLE_BY_REQUESTER)
        request.responsible_groups = request.groups;
    struct policy_lookups lookups = {test_request, look_up_eligibility, look_up_usage};
    return policy_decide(policies, n, &request, &lookups, decision, error);
}

/* --- Comparing with the expectation ------------------------------------------------------------------------------- */

static const char *const expect_words[] = {"refused", "allowed", "allowed automatically", "allowed after approval",
                                           "held"};

/* Returns whether `wanted`, which is "RULE" or "POLICY/RULE", names the deciding rule. An empty string matches any
 * rule. */
static bool rule_is(struct slice wanted, const struct policy_decision *decision)
{
    struct slice policy = decision->policy->name, rule = decision->rule->name;
    if (wanted.len == 0 || slice_equal(wanted, rule))
        return true;
    return wanted.len == policy.len + 1 + rule.len && memcmp(wanted.data, policy.data, policy.len) == 0 &&
           wanted.data[policy.len] == '/' && memcmp(wanted.data + policy.len + 1, rule.data, rule.len) == 0;
}

static bool is_expected(const struct policy_test *test, const struct policy_outcome *outcome)
{
    bool kind = test->expect == (int)outcome->got ||
                (test->expect == POLICY_ALLOW && (outcome->got == POLICY_AUTOMATIC || outcome->got == POLICY_APPROVAL));
    if (outcome->got == POLICY_DENY)
        return kind && (test->because.len == 0 || memmem(outcome->refusal.message, strlen(outcome->refusal.message),
                                                         test->because.data, test->because.len) != NULL);
    return kind && rule_is(test->rule, &outcome->decision);
}

static void verdict_put(const struct policy_test *test, struct policy_outcome *outcome)
{
    char got[LAPSE_ERROR_MESSAGE_SIZE + 40];
    struct slice about = test->rule.len > 0 ? test->rule : test->because;
    const char *connector = about.len == 0 ? "" : test->rule.len > 0 ? " by " : " because of ";
    if (outcome->got == POLICY_DENY)
        snprintf(got, sizeof got, "refused: %s", outcome->refusal.message);
    else
        snprintf(got, sizeof got, "%s by %.*s/%.*s", expect_words[outcome->got],
                 (int)outcome->decision.policy->name.len, (const char *)outcome->decision.policy->name.data,
                 (int)outcome->decision.rule->name.len, (const char *)outcome->decision.rule->name.data);
    if (outcome->as_expected)
        snprintf(outcome->verdict, sizeof outcome->verdict, "%s", got);
    else
        snprintf(outcome->verdict, sizeof outcome->verdict, "should be %s%s%.*s, but is %s", expect_words[test->expect],
                 connector, about.len > 80 ? 80 : (int)about.len, (const char *)about.data, got);
}

void policy_test_run(const struct policy_test *test, const struct policy *const *policies, uint32_t n,
                     struct policy_outcome *outcome)
{
    struct policy_case test_request = test->request;
    *outcome = (struct policy_outcome){.got = POLICY_DENY};
    if (lapse_is_ok(decide_case(&test_request, policies, n, &outcome->decision, &outcome->refusal)))
        outcome->got = outcome->decision.needs_manual_approval ? POLICY_HOLD
                       : outcome->decision.rule->automatic     ? POLICY_AUTOMATIC
                                                               : POLICY_APPROVAL;
    outcome->as_expected = is_expected(test, outcome);
    verdict_put(test, outcome);
}

static int by_priority(const void *a, const void *b)
{
    const struct policy *one = *(const struct policy *const *)a, *two = *(const struct policy *const *)b;
    if (one->priority != two->priority)
        return one->priority < two->priority ? -1 : 1;
    return slice_compare(one->name, two->name);
}

lapse_result policies_sort(const struct policy **policies, uint32_t n, struct lapse_error *error)
{
    for (uint32_t i = 0; i < n; i++)
        for (uint32_t j = i + 1; j < n; j++)
            if (slice_equal(policies[i]->name, policies[j]->name))
                return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "two of the files define the policy \"%.*s\"",
                                  (int)policies[i]->name.len, (const char *)policies[i]->name.data);
    qsort(policies, n, sizeof *policies, by_priority);
    return lapse_ok();
}
