/* Tests policy files: parsing, error locations, writing, expected decisions and diffs. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "client/limits.h"
#include "client/cli/policy/limits.h"
#include "client/cli/policy/policy_diff.h"
#include "client/cli/policy/policy_test.h"
#include "tests/support/policy_text.h"
#include "tests/unit/unit.h"

static struct policy_file parse_policy(const char *text)
{
    struct policy_file file = {0};
    struct lapse_error error;
    lapse_result result = policy_yaml_parse(slice_str(text), "p.yaml", &file, &error);
    expect(lapse_is_ok(result), "%s", error.message);
    return file;
}

static void assert_refused(const char *text, const char *place, const char *words)
{
    struct policy_file file = {0};
    struct lapse_error error = {.message = ""};
    lapse_result result = policy_yaml_parse(slice_str(text), "p.yaml", &file, &error);
    expect_eq(result.code, LAPSE_INVALID_ARGUMENT, "accepted:\n%s", text);
    expect_eq(strncmp(error.message, place, strlen(place)), 0, "not at %s: %s", place, error.message);
    expect_not_null(strstr(error.message, words), "not \"%s\": %s", words, error.message);
    expect_null(file.tree);
}

static void assert_slice(struct slice got, const char *wanted)
{
    expect(slice_equal(got, slice_str(wanted)), "\"%.*s\" is not \"%s\"", (int)got.len, (const char *)got.data, wanted);
}

#define RULE "policy: p\nrules:\n  - name: r\n    requesters: [\"*\"]\n    resources: [\"*\"]\n"

static const char everything[] =
    "policy: prod\n"
    "description: 'all keys: # each'\n"
    "priority: 7\n"
    "on_change: end\n"
    "source: git@1f3c\n"
    "rules:\n"
    "  - name: no\n"
    "    deny: true\n"
    "    description: never\n"
    "    requesters: [user:ext-*]\n"
    "    subjects: [user:a, user:b]\n"
    "    resources: [db/x]\n"
    "    actions: [read]\n"
    "  - name: yes-rule\n"
    "    break_glass: true\n"
    "    requesters:\n"
    "      - user:oncall*\n"
    "    resources: [\"*\"]\n"
    "    max_duration: 1h30m\n"
    "    max_uses: 12\n"
    "    eligibility: required\n"
    "    justification: {required: true, min_length: 20}\n"
    "    ticket: {pattern: 'INC-\\.?'}\n"
    "    binding: [network, spiffe_id]\n"
    "    approval:\n"
    "      self: true\n"
    "      steps:\n"
    "        - {count: 2, approvers: [user:lead-*]}\n"
    "        - approvers: [user:dba-*]\n"
    "    decide_within: 45m\n"
    "    limits: {concurrent: 3, requests: 4, resources: 5, window: 10m, cool_down: 30s, excess: hold}\n"
    "    delegation: {depth: 2, to: [user:helper]}\n"
    "    review: {within: 8h, reviewers: [user:sec-*]}\n"
    "    token: bound\n";

/* --- Reading ------------------------------------------------------------------------------------------------------ */

Test(policy_yaml, every_key_sets_its_field)
{

    struct policy_file file = parse_policy(everything);
    const struct policy *policy = &file.policy;
    assert_slice(policy->name, "prod");
    assert_slice(policy->description, "all keys: # each");
    assert_slice(policy->source, "git@1f3c");
    expect_eq(policy->priority, 7);
    expect(policy->revoke_disallowed);
    expect_eq(policy->n_rules, 2);
    expect(policy->rules[0].deny);
    assert_slice(policy->rules[0].description, "never");
    assert_slice(policy->rules[0].subjects.items[1], "user:b");
    assert_slice(policy->rules[0].actions.items[0], "read");
    const struct policy_rule *rule = &policy->rules[1];
    expect(rule->break_glass && rule->eligibility && rule->self_approval && !rule->automatic && !rule->deny);
    assert_slice(rule->requesters.items[0], "user:oncall*");
    expect_eq(rule->max_duration_ms, 90 * 60000);
    expect_eq(rule->max_uses, 12);
    expect(rule->justification.required && !rule->ticket.required);
    expect_eq(rule->justification.min_length, 20);
    assert_slice(rule->ticket.pattern, "INC-\\.?");
    expect(rule->bind_spiffe_id && !rule->bind_certificate && rule->bind_network);
    expect_eq(rule->n_steps, 2);
    expect_eq(rule->steps[0].count, 2);
    assert_slice(rule->steps[1].approvers.items[0], "user:dba-*");
    expect_eq(rule->decide_within_ms, 45 * 60000);
    expect_eq(rule->limits.concurrent, 3);
    expect_eq(rule->limits.requests, 4);
    expect_eq(rule->limits.resources, 5);
    expect_eq(rule->limits.window_ms, 600000);
    expect_eq(rule->limits.cool_down_ms, 30000);
    expect(rule->limits.hold);
    expect_eq(rule->delegation_depth, 2);
    assert_slice(rule->delegates.items[0], "user:helper");
    expect_eq(rule->review_within_ms, 8 * 3600000);
    assert_slice(rule->reviewers.items[0], "user:sec-*");
    expect_eq(rule->token, TOKEN_RULE_BOUND);
    policy_file_free(&file);
}

Test(policy_yaml, omitted_keys_get_the_schema_default)
{
    struct policy_file file =
        parse_policy(RULE "    token: allowed\n    eligibility: optional\n    limits: {excess: refuse}\n");
    const struct policy_rule *rule = &file.policy.rules[0];
    expect_eq(file.policy.priority, 0);
    expect(!file.policy.revoke_disallowed && !rule->limits.hold && !rule->eligibility);
    expect_eq(rule->n_steps, 0);
    expect_eq(rule->max_duration_ms, 0);
    expect_eq(rule->token, TOKEN_RULE_ALLOWED);
    policy_file_free(&file);
}

Test(policy_yaml, a_syntax_error_is_reported_with_line_and_column)
{
    static const struct {
        const char *text, *place, *words;
    } faults[] = {
        {"", "p.yaml:1:1: ", "empty"},
        {"# only a comment\n", "p.yaml:2:1: ", "empty"},
        {"policy: p\nrequestors: [a]\n", "p.yaml:2:1: ", "unknown key \"requestors\"; valid keys: policy, description"},
        {"policy: p\nprioritie: 1\n", "p.yaml:2:1: ", "did you mean \"priority\"?"},
        {RULE "    ticket: {patern: x}\n", "p.yaml:6:14: ", "did you mean \"pattern\"?"},
        {RULE "    <<: {deny: true}\n", "p.yaml:6:5: ", "unknown key \"<<\""},
        {"policy: p\nrules: []\npolicy: q\n", "p.yaml:3:1: ", "duplicate key \"policy\", first defined in line 1"},
        {"policy: &a p\n", "p.yaml:1:9: ", "anchors"},
        {"policy: !!str p\n", "p.yaml:1:9: ", "tags"},
        {"policy: p\nrules: *a\n", "p.yaml:2:8: ", "aliases"},
        {"policy: p\nrules:\n  - name: r\n    resources: [*]\n", "p.yaml:4:18: ", "\"*\""},
        {"policy: p\n---\npolicy: q\n", "p.yaml:2:1: ", "second document"},
        {"policy: [[[[[[[[[x]]]]]]]]]\n", "p.yaml:1:16: ", "nested more than 8 levels deep"},
        {"[policy]: p\n", "p.yaml:1:1: ", "a key must be a string"},
        {"policy: p\nrules:\n\t- name: r\n", "p.yaml:3:1: ", "indent with spaces"},
        {"policy: p: q\n", "p.yaml:1:10: ", "mapping values"},
        {"policy: p\nx: \"a\x01\"\n", "p.yaml:2:6: ", "control characters"},
        {"policy: p\nx: \xC3\n", "p.yaml:2:5: ", "UTF-8"},
        {"policy: \"p\\0\"\nrules: [x]\n", "p.yaml:1:9: ", "NUL"},
        {"- policy: p\n", "p.yaml:1:1: ", "must be a map, not a list"},
        {"policy: p\n", "p.yaml:1:1: ", "\"rules\" is missing"},
        {"rules: [x]\n", "p.yaml:1:1: ", "\"policy\" is missing"},
        {"policy: p\nrules: x\n", "p.yaml:2:8: ", "a list of at least one rule"},
        {"policy: p\nrules: []\n", "p.yaml:2:8: ", "a list of at least one rule"},
        {"policy: p\nrules: [x]\n", "p.yaml:2:9: ", "must be a map, not a string"},
        {"policy: p\nrules:\n  - requesters: [a]\n", "p.yaml:3:5: ", "\"name\" is missing"},
        {"policy:\n", "p.yaml:1:8: ", "the key has no value"},
        {"policy: ~\nrules: [x]\n", "p.yaml:1:9: ", "the key has no value"},
        {"policy: p\nrules:\n  - name: r\n    resources:\n", "p.yaml:4:15: ", "the key has no value"},
        {"policy: p\nrules:\n  - name: r\n    resources: db\n",
         "p.yaml:4:16: ", "\"resources\" must be a list, not a string"},
        {RULE "    subjects: []\n", "p.yaml:6:15: ", "the list is empty"},
        {RULE "    ticket: {}\n", "p.yaml:6:13: ", "the map is empty"},
        {RULE "    deny: yes\n", "p.yaml:6:11: ", "\"yes\" is neither true nor false"},
        {RULE "    deny: \"true\"\n", "p.yaml:6:11: ", "neither true nor false"},
        {RULE "    max_uses: 010\n", "p.yaml:6:15: ", "\"010\" is not a whole number"},
        {RULE "    max_uses: 4294967296\n", "p.yaml:6:15: ", "not a whole number"},
        {RULE "    max_uses: -1\n", "p.yaml:6:15: ", "not a whole number"},
        {RULE "    max_uses: 1e3\n", "p.yaml:6:15: ", "not a whole number"},
        {RULE "    max_duration: 60\n", "p.yaml:6:19: ", "not a duration like 30s"},
        {RULE "    max_duration: 0s\n", "p.yaml:6:19: ", "not a duration"},
        {RULE "    token: maybe\n", "p.yaml:6:12: ", "not one of: allowed forbidden bound"},
        {RULE "    binding: [ip]\n", "p.yaml:6:15: ", "not one of: spiffe_id certificate network"},
        {RULE "    binding: [network, network]\n", "p.yaml:6:24: ", "listed twice"},
        {RULE "    approval: {steps: [{count: 1}, {count: 1}, {count: 1}, {count: 1}, {count: 1}]}\n",
         "p.yaml:6:23: ", "more than 4"},
    };
    for (size_t i = 0; i < ARRAY_LEN(faults); i++)
        assert_refused(faults[i].text, faults[i].place, faults[i].words);
}

Test(policy_yaml, a_contradiction_is_reported_with_its_position_and_yaml_keys)
{
    static const struct {
        const char *text, *place, *words;
    } faults[] = {
        {"policy: a b\nrules:\n  - {name: r, requesters: ['*'], resources: ['*']}\n", "p.yaml:1:9: ", "policy"},
        {"policy: p\nrules:\n  - {name: r, requesters: [user:a, 'a b'], resources: ['*']}\n",
         "p.yaml:3:36: ", "requesters"},
        {"policy: p\nrules:\n  - {name: r, resources: ['*']}\n", "p.yaml:3:5: ", "requesters"},
        {RULE "    max_duration: 60d\n", "p.yaml:6:19: ", "rule r: max_duration: must be"},
        {RULE "    deny: true\n    binding: [network]\n",
         "p.yaml:7:14: ", "rule r: binding: cannot be combined with deny"},
        {RULE "    review: {within: 2h}\n", "p.yaml:6:22: ", "rule r: review.within: applies only to break-glass"},
        {RULE "    approval: {automatic: true, self: true}\n", "p.yaml:6:39: ", "approval.self: cannot be combined"},
        {RULE "    approval:\n      steps:\n        - {count: 1}\n        - {approvers: [user:a, user:a]}\n",
         "p.yaml:9:11: ", "approval.steps: "},
        {RULE "    ticket: {pattern: '[a'}\n", "p.yaml:6:13: ", "ticket: "},
        {RULE "  - {name: r, requesters: [user:a], resources: [b]}\n", "p.yaml:6:12: ", "name"},
        {RULE "  - {name: s, requesters: [user:a], resources: [b]}\n", "p.yaml:6:12: ", "is unreachable"},
    };
    for (size_t i = 0; i < ARRAY_LEN(faults); i++)
        assert_refused(faults[i].text, faults[i].place, faults[i].words);
}

/* Returns `head`, then `each` repeated `n` times, then `tail`. */
static char *repeat_string(const char *head, size_t n, const char *each, const char *tail)
{
    char *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    fputs(head, out);
    for (size_t i = 0; i < n; i++)
        fprintf(out, each, i); // NOLINT: the tests' own formats
    fputs(tail, out);
    expect_eq(fclose(out), 0);
    return text;
}

Test(policy_yaml, oversized_input_is_rejected)
{
    char *text = repeat_string("policy: p #", LIMIT_YAML_FILE, "%1.0zu", "\n");
    assert_refused(text, "p.yaml: ", "longer than 524288 bytes");
    free(text);
    text = repeat_string("policy: p\nrules: [", LIMIT_YAML_NODES, "a%zu,", "]\n");
    assert_refused(text, "p.yaml:2:", "more than 32768 values");
    free(text);
    text = repeat_string("", LIMIT_YAML_KEYS + 1, "k%zu: x\n", "");
    assert_refused(text, "p.yaml:65:1: ", "more than 64 keys");
    free(text);
    text = repeat_string("policy: p\nrules:\n", LIMIT_RULES_PER_POLICY + 1,
                         "  - {name: r%zu, requesters: [user:a], resources: [b]}\n", "");
    assert_refused(text, "p.yaml:3:3: ", "more than 128 rules");
    free(text);
}

Test(policy_yaml, a_missing_file_is_not_found)
{
    struct policy_file file = {0};
    struct lapse_error error;
    expect_eq(policy_yaml_read("/nonexistent/p.yaml", &file, &error).code, LAPSE_NOT_FOUND);
    expect_not_null(strstr(error.message, "/nonexistent/p.yaml: No such file"), "%s", error.message);
    expect_eq(policy_yaml_read("/tmp", &file, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(error.message, "/tmp: "), "%s", error.message);
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static struct buf encode_policy(const struct policy *policy)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    expect(lapse_is_ok(policy_encode(policy, &bytes)));
    return bytes;
}

/* Checks that the written policy parses to the same policy and is written identically again. Returns the YAML. */
static char *assert_round_trip(const struct policy *policy)
{
    struct buf text, again, bytes = encode_policy(policy), bytes_again;
    buf_init(&text, 1 << 20);
    buf_init(&again, 1 << 20);
    expect(lapse_is_ok(policy_yaml_put(policy, &text)));
    expect(lapse_is_ok(buf_append(&text, "", 1)));
    struct policy_file file = parse_policy((const char *)text.data);
    bytes_again = encode_policy(&file.policy);
    expect(slice_equal(buf_slice(&bytes), buf_slice(&bytes_again)), "%s", (const char *)text.data);
    expect(lapse_is_ok(policy_yaml_put(&file.policy, &again)));
    expect(slice_equal(slice_str((const char *)text.data), buf_slice(&again)));
    policy_file_free(&file);
    buf_free(&again);
    buf_free(&bytes);
    buf_free(&bytes_again);
    return (char *)text.data;
}

Test(policy_yaml, the_printed_policy_equals_the_applied_one)
{
    struct policy_file file = parse_policy(everything);
    free(assert_round_trip(&file.policy));
    policy_file_free(&file);
}

Test(policy_yaml, any_string_survives_a_round_trip)
{
    static const char *const strings[] = {
        "plain",
        "two words",
        "true",
        "NO",
        "null",
        "7",
        "-",
        "a: b",
        "a #b",
        "#",
        "trail:",
        "'single'",
        "\"dou\"",
        "back\\slash",
        "*",
        "&a",
        "!x",
        "%d",
        "@at",
        "[x]",
        "{x}",
        "a,b",
        " lead",
        "tail ",
        "~",
        "\xC3\xA9t\xC3\xA9",
        "\xE2\x80\xA8.",
        "a \xE2\x80\xA8 b",
        "\xEF\xBB\xBFx",
        "x\ty",
        "two\nlines",
        "\xEF\xBF\xBFz",
        "\xF0\x9F\x94\x91",
    };
    for (size_t i = 0; i < ARRAY_LEN(strings); i++) {
        struct policy_file file = parse_policy(RULE);
        file.policy.rules[0].description = slice_str(strings[i]);
        free(assert_round_trip(&file.policy));
        policy_file_free(&file);
    }
}

Test(policy_yaml, long_lists_and_durations_survive_a_round_trip)
{
    char *text =
        repeat_string(RULE "    actions: [", 12, "some-long-action-%zu, ", "]\n    max_duration: 1d1h1m1s1ms\n");
    struct policy_file file = parse_policy(text);
    char *shown = assert_round_trip(&file.policy);
    expect_not_null(strstr(shown, "      - some-long-action-11\n"), "%s", shown);
    expect_not_null(strstr(shown, "    max_duration: 1d1h1m1s1ms\n"), "%s", shown);
    policy_file_free(&file);
    free(shown);
    free(text);
}

Test(policy_yaml, fields_added_by_the_store_are_printed_as_comments)
{
    struct policy_file file = parse_policy(RULE);
    struct buf out;
    file.policy.version = 3;
    file.policy.applied_by = slice_str("user:op");
    file.policy.revision = 99;
    buf_init(&out, 4096);
    expect(lapse_is_ok(policy_yaml_put(&file.policy, &out)));
    static const char comment[] = "# Version 3, applied by user:op at revision 99.\npolicy: p\n";
    expect_eq(memcmp(out.data, comment, sizeof comment - 1), 0, "%.*s", (int)out.len, (const char *)out.data);
    buf_free(&out);
    policy_file_free(&file);
}

/* --- Expected decisions ------------------------------------------------------------------------------------------- */

static void assert_tests_refused(const char *text, const char *place, const char *words)
{
    struct policy_tests tests = {0};
    struct lapse_error error;
    lapse_result result = policy_tests_parse(slice_str(text), "t.yaml", &tests, &error);
    expect_eq(result.code, LAPSE_INVALID_ARGUMENT, "accepted:\n%s", text);
    expect_eq(strncmp(error.message, place, strlen(place)), 0, "not at %s: %s", place, error.message);
    expect_not_null(strstr(error.message, words), "not \"%s\": %s", words, error.message);
}

#define ASKS "request: {requester: user:a, resource: db/x, actions: [read], duration: 1h, justification: because}\n"

Test(policy_test, an_invalid_test_is_rejected_with_line_and_column)
{
    assert_tests_refused("tests: []\n", "t.yaml:1:8: ", "at least one test");
    assert_tests_refused("test: []\n", "t.yaml:1:1: ", "did you mean \"tests\"?");
    assert_tests_refused(ASKS "tests:\n  - expect: deny\n", "t.yaml:3:5: ", "\"name\" is missing");
    assert_tests_refused(ASKS "tests:\n  - name: x\n", "t.yaml:3:5: ", "\"expect\" is missing");
    assert_tests_refused(ASKS "tests:\n  - {name: x, expect: yes}\n", "t.yaml:3:23: ", "deny allow automatic");
    assert_tests_refused(ASKS "tests:\n  - {name: x, expect: deny, rule: r}\n", "t.yaml:3:35: ", "because");
    assert_tests_refused(ASKS "tests:\n  - {name: x, expect: allow, because: r}\n", "t.yaml:3:39: ", "expect: deny");
    assert_tests_refused("tests:\n  - {name: x, expect: deny}\n", "t.yaml:2:5: ", "requester");
    assert_tests_refused(ASKS "tests:\n  - {name: x, expect: deny, request: {resource: /x}}\n",
                         "t.yaml:3:38: ", "resource");
    assert_tests_refused(ASKS "tests:\n  - {name: x, expect: deny, request: {history: {grants: 1}}}\n",
                         "t.yaml:3:49: ", "unknown key");
    assert_tests_refused(ASKS "tests:\n  - {name: x, expect: deny, request: {binding: {certificate_sha256: abc}}}\n",
                         "t.yaml:3:38: ", "64 hex");
    assert_tests_refused(
        "request: {requester: user:a, resource: x, actions: [a]}\ntests:\n  - {name: x, expect: deny}\n",
        "t.yaml:3:5: ", "duration");
}

static struct policy_outcome outcome_of(const char *policy_text, const char *test_text)
{
    struct policy_file file = parse_policy(policy_text);
    struct policy_tests tests;
    struct policy_outcome outcome;
    struct lapse_error error;
    const struct policy *policies[] = {&file.policy};
    char text[1024];
    snprintf(text, sizeof text, ASKS "tests:\n  - {name: t, %s}\n", test_text);
    expect(lapse_is_ok(policy_tests_parse(slice_str(text), "t.yaml", &tests, &error)), "%s", error.message);
    policy_test_run(&tests.tests[0], policies, 1, &outcome);
    policy_tests_free(&tests);
    policy_file_free(&file);
    return outcome;
}

Test(policy_test, the_outcome_is_compared_with_what_is_expected)
{
    static const char automatic[] =
        RULE "    approval: {automatic: true}\n    limits: {requests: 2, window: 1h, excess: hold}\n";
    static const struct {
        const char *policy, *test;
        bool passes;
        const char *verdict;
    } cases[] = {
        {RULE, "expect: approval", true, "allowed after approval by p/r"},
        {RULE, "expect: allow", true, "allowed after approval"},
        {RULE, "expect: automatic", false, "should be allowed automatically, but is allowed after approval by p/r"},
        {RULE, "expect: deny", false, "should be refused, but is allowed after approval by p/r"},
        {RULE, "expect: allow, rule: r", true, "allowed"},
        {RULE, "expect: allow, rule: p/r", true, "allowed"},
        {RULE, "expect: allow, rule: p/s", false, "should be allowed by p/s, but is"},
        {RULE, "expect: allow, rule: q/r", false, "should be allowed by q/r, but is"},
        {automatic, "expect: automatic", true, "allowed automatically by p/r"},
        {automatic, "expect: allow, request: {history: {requests: 9}}", false, "should be allowed, but is held by p/r"},
        {automatic, "expect: hold, request: {history: {requests: 9}}", true, "held by p/r"},
        {RULE "    deny: true\n", "expect: deny", true, "refused: "},
        {RULE "    deny: true\n", "expect: deny, because: p", true, "refused: "},
        {RULE "    deny: true\n", "expect: deny, because: weather", false,
         "should be refused because of weather, but is refused: "},
        {RULE "    eligibility: required\n", "expect: deny", true, "refused: "},
        {RULE "    eligibility: required\n", "expect: allow, request: {eligible: true}", true, "allowed"},
        {RULE "    binding: [certificate]\n", "expect: deny", true, "refused: "},
        {RULE "    binding: [certificate]\n",
         "expect: allow, request: {binding: {certificate_sha256: "
         "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff}}",
         true, "allowed"},
        {RULE "    break_glass: true\n", "expect: deny", true, "refused: "},
        {RULE "    break_glass: true\n", "expect: allow, request: {break_glass: true}", true, "allowed"},
        {RULE "    max_uses: 3\n", "expect: deny", true, "refused: "},
        {RULE "    max_uses: 3\n", "expect: allow, request: {max_uses: 3}", true, "allowed"},
        {RULE, "expect: deny, request: {policy: other}", true, "refused: "},
        {RULE "    limits: {cool_down: 10m}\n", "expect: deny, request: {history: {since_end: 1m}}", true, "refused: "},
        {RULE "    limits: {cool_down: 10m}\n", "expect: allow, request: {history: {since_end: 11m}}", true, "allowed"},
        {RULE "    limits: {cool_down: 10m}\n", "expect: allow", true, "allowed"},
        {RULE "    limits: {concurrent: 2}\n", "expect: deny, request: {history: {concurrent: 2}}", true, "refused: "},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct policy_outcome outcome = outcome_of(cases[i].policy, cases[i].test);
        expect_eq(outcome.as_expected, cases[i].passes, "%s: %s", cases[i].test, outcome.verdict);
        expect_eq(strncmp(outcome.verdict, cases[i].verdict, strlen(cases[i].verdict)), 0, "%s: %s", cases[i].test,
                  outcome.verdict);
    }
}

Test(policy_test, groups_and_the_login_are_specified_in_the_request)
{
    static const char groups[] = "policy: p\nrules:\n  - {name: r, requesters: [group:dba], resources: ['*']}\n",
                      subjects[] = "policy: p\nrules:\n"
                                   "  - {name: r, requesters: ['user:*'], subjects: [group:web], resources: ['*']}\n",
                      login[] = RULE "    login: {within: 15m, by: [phr]}\n";
    static const struct {
        const char *policy, *test;
    } cases[] = {
        {groups, "expect: deny"},
        {groups, "expect: deny, request: {groups: [group:web]}"},
        {groups, "expect: allow, request: {groups: [group:web, group:dba]}"},
        {subjects, "expect: deny, request: {subject: user:b, groups: [group:web]}"},
        {subjects, "expect: allow, request: {subject: user:b, subject_groups: [group:web]}"},
        {subjects, "expect: allow, request: {groups: [group:web]}"},
        {login, "expect: deny, because: lapse login"},
        {login, "expect: deny, because: phr, request: {login: {age: 1m}}"},
        {login, "expect: deny, because: 15 minutes, request: {login: {age: 16m, by: phr}}"},
        {login, "expect: allow, request: {login: {age: 14m, by: phr}}"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct policy_outcome outcome = outcome_of(cases[i].policy, cases[i].test);
        expect(outcome.as_expected, "%s: %s", cases[i].test, outcome.verdict);
    }
    assert_tests_refused(ASKS "tests:\n  - {name: x, expect: deny, request: {requester: group:dba}}\n",
                         "t.yaml:3:38: ", "\"groups\"");
    assert_tests_refused(ASKS "tests:\n  - {name: x, expect: deny, request: {groups: [dba]}}\n",
                         "t.yaml:3:38: ", "group:NAME");
}

Test(policy_test, policies_decide_in_the_order_of_the_cluster)
{
    struct policy_file a = parse_policy(
                           "policy: a\npriority: 2\nrules:\n  - {name: r, requesters: ['*'], resources: ['*']}\n"),
                       b = parse_policy(
                           "policy: b\npriority: 1\nrules:\n  - {name: r, requesters: ['*'], resources: ['*']}\n"),
                       c = parse_policy(
                           "policy: c\npriority: 1\nrules:\n  - {name: r, requesters: ['*'], resources: ['*']}\n");
    const struct policy *policies[] = {&a.policy, &c.policy, &b.policy}, *twice[] = {&a.policy, &a.policy};
    struct lapse_error error;
    expect(lapse_is_ok(policies_sort(policies, 3, &error)));
    expect_eq(policies[0], &b.policy);
    expect_eq(policies[1], &c.policy);
    expect_eq(policies[2], &a.policy);
    expect_eq(policies_sort(twice, 2, &error).code, LAPSE_INVALID_ARGUMENT);
    policy_file_free(&a);
    policy_file_free(&b);
    policy_file_free(&c);
}

static void assert_examples_pass(const char *policy_name, const char *tests_name, uint32_t least)
{
    char path[512];
    struct policy_file file;
    struct policy_tests tests;
    struct policy_outcome outcome;
    struct lapse_error error;
    snprintf(path, sizeof path, "%s/dist/policies/%s", getenv("SOURCE_ROOT"), policy_name);
    expect(lapse_is_ok(policy_yaml_read(path, &file, &error)), "%s", error.message);
    snprintf(path, sizeof path, "%s/dist/policies/%s", getenv("SOURCE_ROOT"), tests_name);
    expect(lapse_is_ok(policy_tests_read(path, &tests, &error)), "%s", error.message);
    const struct policy *policies[] = {&file.policy};
    expect_geq(tests.n, least);
    for (uint32_t i = 0; i < tests.n; i++) {
        policy_test_run(&tests.tests[i], policies, 1, &outcome);
        expect(outcome.as_expected, "%s:%u: %s", tests_name, tests.tests[i].at->line, outcome.verdict);
    }
    free(assert_round_trip(&file.policy));
    policy_tests_free(&tests);
    policy_file_free(&file);
}

Test(policy_test, the_examples_that_come_with_lapse_pass_their_tests)
{
    assert_examples_pass("production.yaml", "production-tests.yaml", 10);
    assert_examples_pass("agents.yaml", "agents-tests.yaml", 8);
}

/* --- Differences -------------------------------------------------------------------------------------------------- */

static void assert_diff(const char *before, const char *after, const char *wanted)
{
    struct policy_file old = {0}, new = parse_policy(after);
    struct buf out;
    if (before != NULL)
        old = parse_policy(before);
    buf_init(&out, 1 << 16);
    expect(lapse_is_ok(policy_diff_put(before == NULL ? NULL : &old.policy, &new.policy, &out)));
    expect(slice_equal(buf_slice(&out), slice_str(wanted)), "got:\n%.*s", (int)out.len, (const char *)out.data);
    if (before != NULL)
        expect_eq(policy_same(&old.policy, &new.policy), *wanted == '\0' || strstr(wanted, "+ source") == wanted);
    buf_free(&out);
    policy_file_free(&old);
    policy_file_free(&new);
}

#define R(name, more) "  - {name: " name ", requesters: [user:" name "], resources: [x]" more "}\n"
#define P "policy: p\nrules:\n"

Test(policy_diff, prints_only_the_lines_that_differ)
{
    assert_diff(P R("a", ""), P R("a", ""), "");
    assert_diff(P R("a", ""), "source: here\n" P R("a", ""), "+ source: here\n");
    assert_diff(P R("a", ""), "priority: 3\n" P R("a", ""), "+ priority: 3\n");
    assert_diff(P R("a", ", max_duration: 2h"), P R("a", ", max_duration: 1h"),
                "  rule a\n-     max_duration: 2h\n+     max_duration: 1h\n");
    assert_diff(P R("a", "") R("b", ""), P R("a", ""),
                "- rule b is removed\n-     name: b\n-     requesters: [user:b]\n-     resources: [x]\n");
    assert_diff(
        P R("a", ""), P R("a", "") R("b", ", token: bound"),
        "+ rule b is new\n+     name: b\n+     requesters: [user:b]\n+     resources: [x]\n+     token: bound\n");
    assert_diff(NULL, P R("a", ""),
                "+ policy: p\n+ rule a is new\n+     name: a\n+     requesters: [user:a]\n+     resources: [x]\n");
}

Test(policy_diff, the_order_of_rules_is_a_difference)
{
    static const char order[] = "  the order of the rules has changed; the first rule that allows a request decides\n";
    char with_new[256];
    assert_diff(P R("a", "") R("b", ""), P R("b", "") R("a", ""), order);
    snprintf(with_new, sizeof with_new,
             "- rule c is removed\n-     name: c\n-     requesters: [user:c]\n-     resources: [x]\n%s", order);
    assert_diff(P R("c", "") R("a", "") R("b", ""), P R("b", "") R("a", ""), with_new);
}

static const char *const reads[] = {"read"};
static struct lapse_grant grant_like(enum lapse_grant_state state)
{
    return (struct lapse_grant){.id = "01JD8Z5M3N0V6Q2R4T8W9X1Y7Z",
                                .state = state,
                                .subject = "user:a",
                                .requester = "user:a",
                                .resource = "x",
                                .actions = reads,
                                .n_actions = 1,
                                .justification = "j",
                                .ticket = "",
                                .policy = "p",
                                .duration_ms = 3600000,
                                .binding.spiffe_id = "",
                                .activated_ms = state == LAPSE_STATE_ACTIVE ? 1000 : 0,
                                .deadline_ms = state == LAPSE_STATE_ACTIVE ? 3601000 : 0};
}

Test(policy_diff, predicts_the_effect_on_a_live_grant)
{
    struct policy_file same = parse_policy(P R("a", "")), other = parse_policy(P R("b", "")),
                       end = parse_policy("on_change: end\n" P R("b", "")),
                       shorter = parse_policy(P R("a", ", max_duration: 30m"));
    struct lapse_grant active = grant_like(LAPSE_STATE_ACTIVE), pending = grant_like(LAPSE_STATE_PENDING);
    expect_eq(policy_effect_of(&same.policy, &active), POLICY_STAYS);
    expect_eq(policy_effect_of(&other.policy, &active), POLICY_OUTLIVES);
    expect_eq(policy_effect_of(&end.policy, &active), POLICY_ENDS);
    expect_eq(policy_effect_of(&shorter.policy, &active), POLICY_OUTLIVES);
    expect_eq(policy_effect_of(&shorter.policy, &pending), POLICY_OUTLIVES);
    expect_eq(policy_effect_of(&end.policy, &pending), POLICY_ENDS);
    expect_str_eq(policy_effect_description(POLICY_ENDS, &active), "no longer allowed; will be revoked");
    expect_str_eq(policy_effect_description(POLICY_ENDS, &pending), "no longer allowed; will be cancelled");
    expect_str_eq(policy_effect_description(POLICY_OUTLIVES, &pending),
                  "no longer allowed; can still be approved (a single approver must be a standing operator)");
    policy_file_free(&same);
    policy_file_free(&other);
    policy_file_free(&end);
    policy_file_free(&shorter);
}

/* --- The manual --------------------------------------------------------------------------------------------------- */

static char *read_manual(void)
{
    char path[512];
    snprintf(path, sizeof path, "%s/docs/man/lapse-policy.5", getenv("SOURCE_ROOT"));
    FILE *in = fopen(path, "r");
    expect_not_null(in, "%s", path);
    char *text = mem_calloc(1, 1 << 17);
    expect_gt(fread(text, 1, (1 << 17) - 1, in), 0);
    fclose(in);
    return text;
}

static void assert_explained(const char *text, const struct yaml_key *keys)
{
    for (; keys->name != NULL; keys++) {
        char item[80];
        snprintf(item, sizeof item, "\n.It Ic %s\n", keys->name);
        expect_not_null(strstr(text, item), "lapse-policy(5) says nothing of \"%s\"", keys->name);
        if (keys->keys != NULL)
            assert_explained(text, keys->keys);
    }
}

Test(policy_yaml, every_key_is_explained_in_the_manual)
{
    char *text = read_manual();
    assert_explained(text, policy_keys);
    assert_explained(text, policy_rule_keys);
    assert_explained(text, policy_test_keys);
    assert_explained(text, policy_case_keys);
    free(text);
}
