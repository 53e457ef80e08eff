/* Tests which policy rule decides a request, what the rule requires, and the messages of refusals. */

#include "tests/unit/proto/policy/policy_fixture.h"
#include "tests/unit/unit.h"

#define NOW 1767225600000LL

/* Facts that a store would provide. */
struct known {
    bool eligible;
    struct policy_usage usage;
    int asked_usage;
};

static bool known_eligible(void *arg, const struct policy_request *request)
{
    (void)request;
    return ((struct known *)arg)->eligible;
}

static void known_usage(void *arg, const struct policy_request *request, const struct policy *policy,
                        const struct policy_rule *rule, struct policy_usage *usage)
{
    struct known *known = arg;
    (void)request;
    (void)policy;
    (void)rule;
    known->asked_usage++;
    *usage = known->usage;
}

/* A request by dev1 for itself: read db/prod/orders for one hour. */
static struct grant default_request(void)
{
    return (struct grant){.subject = S("user:dev1"),
                          .resource = S("db/prod/orders"),
                          .actions = {S("read")},
                          .n_actions = 1,
                          .justification = S("look into the failed orders"),
                          .duration_ms = HOURS(1)};
}

struct outcome {
    lapse_result result;
    struct policy_decision decision;
    struct lapse_error error;
};

static struct outcome decide_among(const struct policy *const *policies, uint32_t n, const char *requester,
                                   const struct grant *grant, struct known *known)
{
    struct outcome outcome = {0};
    struct policy_request request = {S(requester), grant, NOW};
    struct policy_lookups lookups = {known, known_eligible, known_usage};
    outcome.result =
        policy_decide(policies, n, &request, known == NULL ? NULL : &lookups, &outcome.decision, &outcome.error);
    return outcome;
}

static struct outcome decide_one(const struct policy *policy, const struct grant *grant)
{
    return decide_among(&policy, 1, "user:dev1", grant, NULL);
}

static void expect_rule(struct outcome outcome, const char *rule)
{
    expect_eq(outcome.result.code, LAPSE_OK, "%s", outcome.error.message);
    expect(slice_equal(outcome.decision.rule->name, S(rule)), "%.*s", (int)outcome.decision.rule->name.len,
           (const char *)outcome.decision.rule->name.data);
}

static void expect_refusal(struct outcome outcome, enum lapse_code code, const char *says)
{
    expect_eq(outcome.result.code, code, "%s instead of %s", lapse_code_name(outcome.result.code), says);
    expect_eq(outcome.error.code, outcome.result.code);
    expect_not_null(strstr(outcome.error.message, says), "\"%s\" instead of \"%s\"", outcome.error.message, says);
    expect_null(outcome.decision.rule);
}

/* --- principals, resources and actions ---------------------------------------------------------------------------- */

static const struct policy developers = {
    .name = {(const uint8_t *)"dev", 3},
    RULES({.name = {(const uint8_t *)"self", 4},
           .requesters = LIST({(const uint8_t *)"user:dev*", 9}),
           .resources = LIST({(const uint8_t *)"db/prod/*", 9}),
           .actions = LIST({(const uint8_t *)"read", 4}, {(const uint8_t *)"write", 5})},
          {.name = {(const uint8_t *)"for-agents", 10},
           .requesters = LIST({(const uint8_t *)"user:dev*", 9}),
           .subjects = LIST({(const uint8_t *)"agent:*", 7}),
           .resources = LIST({(const uint8_t *)"db/test/*", 9})}),
};

Test(policy_decide, a_rule_applies_to_its_requesters_subjects_resources_and_actions)
{
    static const struct {
        const char *requester, *subject, *resource, *actions[2];
        const char *rule; /* NULL: none */
    } cases[] = {
        {"user:dev1", "user:dev1", "db/prod/orders", {"read"}, "self"},
        {"user:dev1", "user:dev1", "db/prod/orders", {"read", "write"}, "self"},
        {"user:dev1", "user:dev1", "db/prod/*", {"read"}, "self"},
        {"user:dev1", "user:dev1", "db/*", {"read"}, NULL},
        {"user:dev1", "user:dev1", "db/prod", {"read"}, NULL},
        {"user:dev1", "user:dev1", "*", {"read"}, NULL},
        {"user:dev1", "user:dev1", "db/prod/orders", {"drop", "read"}, NULL},
        {"user:dev1", "user:dev2", "db/prod/orders", {"read"}, NULL},
        {"user:ops1", "user:ops1", "db/prod/orders", {"read"}, NULL},
        {"user:dev1", "agent:a", "db/test/x", {"drop"}, "for-agents"},
        {"user:dev1", "user:dev1", "db/test/x", {"drop"}, NULL},
        {"user:dev1", "agent:a", "db/prod/orders", {"read"}, NULL},
    };
    const struct policy *policies[] = {&developers};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct grant grant = default_request();
        grant.subject = S(cases[i].subject);
        grant.resource = S(cases[i].resource);
        grant.n_actions = cases[i].actions[1] == NULL ? 1 : 2;
        for (uint32_t a = 0; a < grant.n_actions; a++)
            grant.actions[a] = S(cases[i].actions[a]);
        struct outcome outcome = decide_among(policies, 1, cases[i].requester, &grant, NULL);
        if (cases[i].rule != NULL)
            expect_rule(outcome, cases[i].rule);
        else
            expect_refusal(outcome, LAPSE_PERMISSION_DENIED, "no rule of any policy allows this requester");
    }
}

/* --- order -------------------------------------------------------------------------------------------------------- */

Test(policy_decide, the_first_rule_whose_requirements_are_met_decides)
{
    struct policy first = {.name = S("a"),
                           RULES({.name = S("short"),
                                  .requesters = LIST(S("*")),
                                  .resources = LIST(S("*")),
                                  .max_duration_ms = MINUTES(10),
                                  .automatic = true},
                                 {.name = S("ticket"),
                                  .requesters = LIST(S("*")),
                                  .resources = LIST(S("*")),
                                  .max_duration_ms = HOURS(2),
                                  .ticket = {.required = true}})};
    struct policy second = {.name = S("b"),
                            RULES({.name = S("long"), .requesters = LIST(S("*")), .resources = LIST(S("*"))})};
    const struct policy *policies[] = {&first, &second};
    struct grant grant = default_request();
    grant.duration_ms = MINUTES(10);
    expect_rule(decide_among(policies, 2, "user:dev1", &grant, NULL), "short");
    grant.duration_ms = MINUTES(10) + 1;
    expect_rule(decide_among(policies, 2, "user:dev1", &grant, NULL), "long");
    grant.ticket = S("OPS-1");
    expect_rule(decide_among(policies, 2, "user:dev1", &grant, NULL), "ticket");
    grant.duration_ms = HOURS(3);
    struct outcome outcome = decide_among(policies, 2, "user:dev1", &grant, NULL);
    expect_rule(outcome, "long");
    expect_eq(outcome.decision.policy, &second);
}

Test(policy_decide, a_refusal_names_the_first_requirement_of_the_first_rule_that_matched)
{
    struct policy policy = {
        .name = S("db"),
        RULES(
            {.name = S("other"), .requesters = LIST(S("user:ops*")), .resources = LIST(S("*")), .max_duration_ms = 1},
            {.name = S("short"), .requesters = LIST(S("*")), .resources = LIST(S("*")), .max_duration_ms = MINUTES(10)},
            {.name = S("ticket"),
             .requesters = LIST(S("*")),
             .resources = LIST(S("*")),
             .ticket = {.required = true}})};
    struct grant grant = default_request();
    expect_refusal(decide_one(&policy, &grant), LAPSE_FAILED_PRECONDITION,
                   "policy db, rule short: a grant may last at most 10m");
}

Test(policy_decide, a_request_that_names_a_policy_is_allowed_by_that_one_only)
{
    struct policy a = {.name = S("a"),
                       RULES({.name = S("any"), .requesters = LIST(S("*")), .resources = LIST(S("*"))})};
    struct policy b = {
        .name = S("b"),
        RULES({.name = S("ops"), .requesters = LIST(S("user:ops*")), .resources = LIST(S("*"))},
              {.name = S("never"), .deny = true, .requesters = LIST(S("*")), .resources = LIST(S("db/prod/secrets"))})};
    const struct policy *policies[] = {&a, &b};
    struct grant grant = default_request();
    grant.policy = S("a");
    expect_rule(decide_among(policies, 2, "user:dev1", &grant, NULL), "any");
    grant.policy = S("b");
    expect_refusal(decide_among(policies, 2, "user:dev1", &grant, NULL), LAPSE_PERMISSION_DENIED,
                   "no rule of policy b allows");
    grant.policy = S("c");
    expect_refusal(decide_among(policies, 2, "user:dev1", &grant, NULL), LAPSE_PERMISSION_DENIED, "policy c not found");
    grant.policy = S("a");
    grant.resource = S("db/prod/secrets");
    expect_refusal(decide_among(policies, 2, "user:dev1", &grant, NULL), LAPSE_PERMISSION_DENIED,
                   "policy b, rule never denies this");
}

/* --- deny rules --------------------------------------------------------------------------------------------------- */

Test(policy_decide, a_deny_rule_applies_at_any_position_and_gives_its_reason)
{
    struct policy policy = {.name = S("db"),
                            RULES({.name = S("any"), .requesters = LIST(S("*")), .resources = LIST(S("*"))},
                                  {.name = S("freeze"),
                                   .description = S("the quarter is being closed"),
                                   .deny = true,
                                   .requesters = LIST(S("user:dev1")),
                                   .resources = LIST(S("db/prod/*"))})};
    struct grant grant = default_request();
    expect_refusal(decide_one(&policy, &grant), LAPSE_PERMISSION_DENIED,
                   "policy db, rule freeze denies this request: the quarter is being closed");
    grant.resource = S("db/test/orders");
    expect_rule(decide_one(&policy, &grant), "any");
}

Test(policy_decide, a_wider_request_does_not_bypass_a_deny_rule)
{
    struct policy policy = {.name = S("db"),
                            RULES({.name = S("any"), .requesters = LIST(S("*")), .resources = LIST(S("*"))},
                                  {.name = S("keep"),
                                   .deny = true,
                                   .requesters = LIST(S("*")),
                                   .resources = LIST(S("db/prod/*")),
                                   .actions = LIST(S("delete"))})};
    struct grant grant = default_request();
    expect_rule(decide_one(&policy, &grant), "any");
    grant.actions[0] = S("delete");
    expect_refusal(decide_one(&policy, &grant), LAPSE_PERMISSION_DENIED, "rule keep denies");
    grant.resource = S("db/*");
    expect_refusal(decide_one(&policy, &grant), LAPSE_PERMISSION_DENIED, "rule keep denies");
    grant.resource = S("*");
    grant.actions[1] = S("read");
    grant.n_actions = 2;
    expect_refusal(decide_one(&policy, &grant), LAPSE_PERMISSION_DENIED, "rule keep denies");
    grant.resource = S("db/test/x");
    expect_rule(decide_one(&policy, &grant), "any");
}

Test(policy_decide, a_deny_rule_applies_to_requester_and_subject)
{
    struct policy policy = {
        .name = S("db"),
        RULES({.name = S("any"), .requesters = LIST(S("*")), .subjects = LIST(S("*")), .resources = LIST(S("*"))},
              {.name = S("out"), .deny = true, .requesters = LIST(S("user:dev1")), .resources = LIST(S("*"))},
              {.name = S("robots"),
               .deny = true,
               .requesters = LIST(S("user:*")),
               .subjects = LIST(S("robot:*")),
               .resources = LIST(S("*"))})};
    const struct policy *policies[] = {&policy};
    struct grant grant = default_request();
    grant.subject = S("user:dev2");
    expect_refusal(decide_among(policies, 1, "user:dev1", &grant, NULL), LAPSE_PERMISSION_DENIED, "out");
    expect_rule(decide_among(policies, 1, "user:dev2", &grant, NULL), "any");
    grant.subject = S("user:dev1");
    expect_refusal(decide_among(policies, 1, "user:dev2", &grant, NULL), LAPSE_PERMISSION_DENIED, "out");
    grant.subject = S("robot:r");
    expect_refusal(decide_among(policies, 1, "user:dev2", &grant, NULL), LAPSE_PERMISSION_DENIED, "robots");
    expect_rule(decide_among(policies, 1, "spiffe://x/host/h", &grant, NULL), "any");
}

/* --- requirements ------------------------------------------------------------------------------------------------- */

/* A rule with every requirement. */
static struct policy strict_policy(void)
{
    static struct slice everybody = {(const uint8_t *)"*", 1};
    static struct policy_rule rule;
    rule = (struct policy_rule){.name = S("r"),
                                .requesters = {&everybody, 1},
                                .resources = {&everybody, 1},
                                .max_duration_ms = HOURS(1),
                                .justification = {.min_length = 10},
                                .ticket = {.required = true, .pattern = S("OPS-[0-9]+")},
                                .bind_spiffe_id = true,
                                .bind_certificate = true,
                                .bind_network = true,
                                .max_uses = 5,
                                .eligibility = true};
    return (struct policy){.name = S("p"), .rules = &rule, .n_rules = 1};
}

static struct grant complete_request(void)
{
    static const uint8_t certificate[32];
    struct grant grant = default_request();
    grant.ticket = S("OPS-12");
    grant.binding.spiffe_id = S("user:dev1");
    grant.binding.certificate_sha256 = slice_of(certificate, sizeof certificate);
    grant.binding.networks[0] = S("10.0.0.0/8");
    grant.binding.n_networks = 1;
    grant.max_uses = 5;
    return grant;
}

Test(policy_decide, each_requirement_that_is_not_met_is_reported)
{
    struct policy policy = strict_policy();
    const struct policy *policies[] = {&policy};
    struct known known = {.eligible = true};
    struct grant good = complete_request(), grant = good;
    expect_rule(decide_among(policies, 1, "user:dev1", &grant, &known), "r");
#define EXPECT(change, says)                                                                                           \
    do {                                                                                                               \
        grant = good;                                                                                                  \
        change;                                                                                                        \
        expect_refusal(decide_among(policies, 1, "user:dev1", &grant, &known), LAPSE_FAILED_PRECONDITION, says);       \
    } while (0)
    EXPECT(grant.duration_ms++, "policy p, rule r: a grant may last at most 1h; request a shorter duration");
    EXPECT((grant.duration_ms = 0, grant.deadline_ms = NOW + HOURS(1) + 1), "at most 1h");
    EXPECT((grant.access_started_ms = NOW - 9, grant.deadline_ms = NOW - 8 + HOURS(1)), "limit is 1h from the start");
    EXPECT(grant.justification = S("too short"), "the justification needs at least 10 visible characters");
    EXPECT(grant.justification = S("\xC3\xA9\xC3\xA9\xC3\xA9\xC3\xA9\xC3\xA9"), "at least 10 visible characters");
    EXPECT(grant.justification = S("          "), "at least 10 visible characters");
    EXPECT(grant.justification = S("  now\u00a0          \u200b\u200b\u200b "), "at least 10 visible characters");
    EXPECT(grant.ticket = S(""), "needs a ticket");
    EXPECT(grant.ticket = S("INC-12"), "the ticket must match the pattern OPS-[0-9]+");
    EXPECT(grant.binding.spiffe_id = S("user:dev2"), "not to another's");
    EXPECT(grant.binding.certificate_sha256 = S(""), "bound to a certificate");
    EXPECT(grant.binding.n_networks = 0, "bound to a network");
    EXPECT(grant.max_uses = 0, "set max_uses to at most 5");
    EXPECT(grant.max_uses = 6, "set max_uses to at most 5");
    known.eligible = false;
    EXPECT((void)0, "needs an eligibility");
#undef EXPECT
}

Test(policy_decide, a_workload_need_not_specify_its_own_spiffe_id)
{
    struct policy policy = {
        .name = S("p"),
        RULES({.name = S("r"), .requesters = LIST(S("*")), .resources = LIST(S("*")), .bind_spiffe_id = true})};
    const struct policy *policies[] = {&policy};
    struct grant grant = default_request();
    grant.subject = S("spiffe://x/ci/deploy");
    expect_rule(decide_among(policies, 1, "spiffe://x/ci/deploy", &grant, NULL), "r");
    grant.binding.spiffe_id = S("spiffe://x/ci/test");
    expect_refusal(decide_among(policies, 1, "spiffe://x/ci/deploy", &grant, NULL), LAPSE_FAILED_PRECONDITION,
                   "not to another's");
    const struct policy_request request = {.requester = S("spiffe://x/ci/deploy"), .terms = &grant};
    expect(slice_equal(policy_own_spiffe_id(&request), S("spiffe://x/ci/deploy")));
}

Test(policy_decide, a_requester_delegates_its_grants_to_subjects_that_the_rule_names)
{
    struct policy policy = {.name = S("p"),
                            RULES({.name = S("r"),
                                   .requesters = LIST(S("*")),
                                   .resources = LIST(S("*")),
                                   .delegation_depth = 1,
                                   .delegates = LIST(S("user:helper*"))})};
    const struct policy *policies[] = {&policy};
    struct grant grant = default_request();
    struct policy_request request = {S("user:dev1"), &grant, NOW, true};
    struct policy_decision decision;
    grant.subject = S("user:helper1");
    expect(lapse_is_ok(policy_decide(policies, 1, &request, NULL, &decision, NULL)));
    request.passes_on = false;
    expect_eq(policy_decide(policies, 1, &request, NULL, &decision, NULL).code, LAPSE_PERMISSION_DENIED);
    request.passes_on = true;
    grant.subject = S("user:dev2");
    expect_eq(policy_decide(policies, 1, &request, NULL, &decision, NULL).code, LAPSE_PERMISSION_DENIED);
}

Test(policy_decide, a_deadline_is_measured_from_the_start_of_the_grant)
{
    struct policy policy = strict_policy();
    struct grant grant = complete_request();
    grant.duration_ms = 0;
    grant.deadline_ms = NOW + HOURS(1);
    expect_rule(decide_one(&policy, &grant), "r");
    grant.not_before_ms = NOW + HOURS(2);
    grant.deadline_ms = NOW + HOURS(3);
    expect_rule(decide_one(&policy, &grant), "r");
    grant.not_before_ms--;
    expect_refusal(decide_one(&policy, &grant), LAPSE_FAILED_PRECONDITION, "at most 1h");
}

Test(policy_decide, an_optional_field_must_match_its_pattern_if_given)
{
    struct policy policy = {.name = S("p"),
                            RULES({.name = S("r"),
                                   .requesters = LIST(S("*")),
                                   .resources = LIST(S("*")),
                                   .ticket = {.pattern = S("OPS-[0-9]+")}})};
    struct grant grant = default_request();
    expect_rule(decide_one(&policy, &grant), "r");
    grant.ticket = S("none");
    expect_refusal(decide_one(&policy, &grant), LAPSE_FAILED_PRECONDITION, "must match the pattern");
}

Test(policy_decide, break_glass_needs_a_rule_for_it_and_that_rule_serves_nothing_else)
{
    struct policy policy = {
        .name = S("p"),
        RULES({.name = S("glass"), .break_glass = true, .requesters = LIST(S("*")), .resources = LIST(S("db/*"))},
              {.name = S("plain"), .requesters = LIST(S("*")), .resources = LIST(S("*"))})};
    struct grant grant = default_request();
    expect_rule(decide_one(&policy, &grant), "plain");
    grant.break_glass = true;
    expect_rule(decide_one(&policy, &grant), "glass");
    grant.resource = S("host/a");
    expect_refusal(decide_one(&policy, &grant), LAPSE_PERMISSION_DENIED, "as break-glass");
}

/* --- limits ------------------------------------------------------------------------------------------------------- */

static struct policy limited_policy(bool hold)
{
    static struct slice everybody = {(const uint8_t *)"*", 1};
    static struct policy_rule rules[2];
    rules[0] = (struct policy_rule){.name = S("limited"),
                                    .requesters = {&everybody, 1},
                                    .resources = {&everybody, 1},
                                    .max_duration_ms = HOURS(1),
                                    .automatic = true,
                                    .limits = {.concurrent = 2,
                                               .requests = 5,
                                               .resources = 3,
                                               .window_ms = MINUTES(10),
                                               .cool_down_ms = MINUTES(1),
                                               .hold = hold}};
    rules[1] = (struct policy_rule){
        .name = S("lax"), .requesters = {&everybody, 1}, .resources = {&everybody, 1}, .automatic = true};
    return (struct policy){.name = S("p"), .rules = rules, .n_rules = 2};
}

static struct outcome decide_used(bool hold, struct policy_usage usage)
{
    struct policy policy = limited_policy(hold);
    const struct policy *policies[] = {&policy};
    struct known known = {.usage = usage};
    struct grant grant = default_request();
    return decide_among(policies, 1, "user:dev1", &grant, &known);
}

Test(policy_decide, a_rule_allows_requests_up_to_its_limits)
{
    struct outcome outcome = decide_used(
        false, (struct policy_usage){.concurrent = 1, .requests = 4, .resources = 3, .since_end_ms = MINUTES(1)});
    expect_rule(outcome, "limited");
    expect_not(outcome.decision.needs_manual_approval);
    expect_rule(decide_used(false, (struct policy_usage){.since_end_ms = -1}), "limited");
}

Test(policy_decide, past_a_limit_a_rule_refuses_and_no_weaker_rule_applies)
{
    expect_refusal(decide_used(false, (struct policy_usage){.concurrent = 2, .since_end_ms = -1}),
                   LAPSE_RESOURCE_EXHAUSTED,
                   "policy p, rule limited: a subject may have at most 2 grants and open requests at a time");
    expect_refusal(decide_used(false, (struct policy_usage){.requests = 5, .since_end_ms = -1}),
                   LAPSE_RESOURCE_EXHAUSTED, "at most 5 requests in 10m");
    expect_refusal(decide_used(false, (struct policy_usage){.resources = 4, .since_end_ms = -1}),
                   LAPSE_RESOURCE_EXHAUSTED, "at most 3 different resources in 10m");
    expect_refusal(decide_used(false, (struct policy_usage){.since_end_ms = MINUTES(1) - 1}), LAPSE_RESOURCE_EXHAUSTED,
                   "cool-down of 1m after its end");
    expect_refusal(decide_used(false, (struct policy_usage){.overflow = true, .since_end_ms = -1}),
                   LAPSE_RESOURCE_EXHAUSTED, "at most 2 grants");
}

Test(policy_decide, manual_approval_covers_all_limits_except_concurrency)
{
    static const struct policy_usage held[] = {
        {.requests = 5, .since_end_ms = -1}, {.resources = 4, .since_end_ms = -1}, {.since_end_ms = 0}};
    for (size_t i = 0; i < 3; i++) {
        struct outcome outcome = decide_used(true, held[i]);
        expect_rule(outcome, "limited");
        expect(outcome.decision.needs_manual_approval);
        expect_eq(outcome.error.code, LAPSE_OK);
        expect_eq(outcome.error.message[0], '\0');
    }
    expect_refusal(decide_used(true, (struct policy_usage){.concurrent = 2, .since_end_ms = -1}),
                   LAPSE_RESOURCE_EXHAUSTED, "at most 2 grants");
    expect_refusal(decide_used(true, (struct policy_usage){.overflow = true, .since_end_ms = -1}),
                   LAPSE_RESOURCE_EXHAUSTED, "at most 2 grants");
}

Test(policy_decide, subject_history_is_queried_only_for_a_rule_with_limits)
{
    struct policy policy = limited_policy(false);
    const struct policy *policies[] = {&policy};
    struct known known = {.usage = {.since_end_ms = -1}};
    struct grant grant = default_request();
    grant.duration_ms = HOURS(2);
    expect_rule(decide_among(policies, 1, "user:dev1", &grant, &known), "lax");
    expect_eq(known.asked_usage, 0);
    grant.duration_ms = HOURS(1);
    expect_rule(decide_among(policies, 1, "user:dev1", &grant, &known), "limited");
    expect_eq(known.asked_usage, 1);
}

/* --- still allowed ------------------------------------------------------------------------------------------------ */

Test(policy_decide, a_standing_grant_is_still_allowed_while_some_rule_covers_it)
{
    struct policy policy = strict_policy();
    struct grant good = complete_request(), grant;
    good.requester = S("user:dev1");
    good.policy = S("p");
    good.state = GRANT_ACTIVE;
    good.requested_ms = NOW;
    /* The grant was approved late. The rule limits its duration, not the time from request to deadline. */
    good.deadline_ms = NOW + HOURS(50);
    expect(policy_still_allows(&policy, &good));
#define EXPECT_ENDED(change)                                                                                           \
    do {                                                                                                               \
        grant = good;                                                                                                  \
        change;                                                                                                        \
        expect_not(policy_still_allows(&policy, &grant), #change);                                                     \
    } while (0)
    EXPECT_ENDED(grant.duration_ms = HOURS(2));
    EXPECT_ENDED(grant.duration_ms = 0);
    EXPECT_ENDED(grant.subject = S("user:dev2"));
    EXPECT_ENDED(grant.ticket = S(""));
    EXPECT_ENDED(grant.max_uses = 0);
    EXPECT_ENDED(grant.binding.n_networks = 0);
    EXPECT_ENDED(grant.break_glass = true);
#undef EXPECT_ENDED
    struct policy_rule rules[2] = {policy.rules[0],
                                   {.name = S("out"),
                                    .deny = true,
                                    .requesters = policy.rules[0].requesters,
                                    .resources = LIST(S("db/prod/orders"))}};
    policy.rules = rules;
    policy.n_rules = 2;
    expect_not(policy_still_allows(&policy, &good));
}

/* --- the starter policy ------------------------------------------------------------------------------------------- */

Test(policy_decide, the_starter_policy_grants_one_resource_for_an_hour_and_explains_how_to_widen_it)
{
    struct grant grant = default_request();
    expect(lapse_is_ok(policy_validate(&policy_starter, NULL, NULL)));
    expect_rule(decide_one(&policy_starter, &grant), "one-resource-for-an-hour");
#define EXPECT_REFUSED(change, code, says)                                                                             \
    do {                                                                                                               \
        grant = default_request();                                                                                     \
        change;                                                                                                        \
        expect_refusal(decide_one(&policy_starter, &grant), code, says);                                               \
        expect_refusal(decide_one(&policy_starter, &grant), code, "lapse policy show starter");                        \
    } while (0)
    EXPECT_REFUSED(grant.duration_ms++, LAPSE_FAILED_PRECONDITION, "at most 1h");
    EXPECT_REFUSED(grant.resource = S("*"), LAPSE_FAILED_PRECONDITION, "no wildcard");
    EXPECT_REFUSED(grant.resource = S("db/prod/*"), LAPSE_FAILED_PRECONDITION, "no wildcard");
    EXPECT_REFUSED(grant.justification = S(""), LAPSE_FAILED_PRECONDITION, "justification");
    EXPECT_REFUSED(grant.subject = S("user:dev2"), LAPSE_PERMISSION_DENIED, "no rule");
    EXPECT_REFUSED(grant.break_glass = true, LAPSE_PERMISSION_DENIED, "no rule");
#undef EXPECT_REFUSED
    grant = default_request();
    grant.resource = S("lapse/roles/operator");
    grant.actions[0] = S("use");
    expect_refusal(decide_one(&policy_starter, &grant), LAPSE_PERMISSION_DENIED,
                   "a wildcard pattern never grants a role");
}

Test(policy_decide, a_fallback_rule_never_grants_what_another_rule_names)
{
    struct policy own = {
        .name = S("own"),
        RULES({.name = S("strict"),
               .requesters = LIST(S("user:dev1")),
               .resources = LIST(S("db/prod/*")),
               .ticket = {.required = true}},
              {.name = S("never"), .deny = true, .requesters = LIST(S("user:ext-*")), .resources = LIST(S("*"))})};
    const struct policy *orders[][2] = {{&own, &policy_starter}, {&policy_starter, &own}};
    for (size_t i = 0; i < 2; i++) {
        struct grant grant = default_request();
        expect_refusal(decide_among(orders[i], 2, "user:dev1", &grant, NULL), LAPSE_FAILED_PRECONDITION,
                       "needs a ticket");
        grant.subject = S("user:dev2");
        struct outcome other = decide_among(orders[i], 2, "user:dev2", &grant, NULL);
        expect_refusal(other, LAPSE_PERMISSION_DENIED, "no rule");
        expect_null(strstr(other.error.message, "starter"), "to widen that would not help");
        const struct policy_request held = {
            .requester = grant.subject, .terms = &grant, .now_ms = NOW, .granted = true};
        expect_not(policy_keeps(orders[i], 2, &held, NULL, true), "nor does it keep a grant that has lost its rule");
        grant.resource = S("db/prod/*");
        expect_not(policy_allows_part(orders[i], 2, &held), "a preview does not allow a part either");
        grant.resource = S("db/*");
        expect(policy_allows_part(orders[i], 2, &held));
        grant.resource = S("db/test/orders"); /* Only the deny rule names this resource. */
        expect_rule(decide_among(orders[i], 2, "user:dev2", &grant, NULL), "one-resource-for-an-hour");
        expect(policy_keeps(orders[i], 2, &held, NULL, true));
    }
}

Test(policy_decide, a_rule_after_the_starter_rule_is_not_shadowed)
{
    struct policy_rule rules[] = {policy_starter.rules[0], policy_starter.rules[0]};
    const struct policy policy = {.name = S("p"), .rules = rules, .n_rules = 2};
    rules[1].name = S("second");
    expect_not(lapse_is_ok(policy_validate(&policy, NULL, NULL)));
    rules[1].no_wildcards = false;
    expect(lapse_is_ok(policy_validate(&policy, NULL, NULL)));
    rules[1].no_wildcards = true;
    rules[1].fallback = false;
    expect(lapse_is_ok(policy_validate(&policy, NULL, NULL)));
}
