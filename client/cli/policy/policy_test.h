/* Tests of policies, for CI: a file of requests with expected decisions, decided offline by the cluster's own code
 * (proto/policy/policy.h). The file's form: lapse-policy(5). Pure except for reading the file. */
#ifndef LAPSE_CLIENT_CLI_POLICY_POLICY_TEST_H
#define LAPSE_CLIENT_CLI_POLICY_POLICY_TEST_H

#include "base/arena.h"
#include "client/cli/policy/policy_yaml.h"

enum policy_expect {
    POLICY_DENY,
    POLICY_ALLOW, /* one of the next two; only in expectations */
    POLICY_AUTOMATIC,
    POLICY_APPROVAL, /* approvers decide */
    POLICY_HOLD      /* over a limit: an approver has to decide */
};

/* A request, with what the cluster would know about its requester. */
struct policy_case {
    struct slice requester, subject, resource, justification, ticket, policy, spiffe_id, certificate;
    struct policy_patterns actions, networks;
    struct policy_patterns groups,
        subject_groups; /* groups of the requester; groups of the subject, if it is another person */
    struct slice login_by;
    struct policy_patterns claims;               /* of the requester's login */
    struct slice responsible, login_responsible; /* as the request names them; as the login or the task does */
    struct policy_patterns responsible_groups;
    int64_t login_age_ms; /* time since the requester's login; -1: not given */
    int64_t duration_ms;
    int64_t extends_ms; /* duration of the extended grant; 0: extends none */
    uint32_t max_uses;
    bool break_glass, eligible, passes_on;
    uint32_t concurrent, requests, resources;
    int64_t since_end_ms; /* -1: none has ended */
};

struct policy_test {
    struct slice name;
    const struct yaml_at *at;
    struct policy_case request;
    int expect;           /* enum policy_expect */
    struct slice rule;    /* the expected rule, "RULE" or "POLICY/RULE"; empty: any */
    struct slice because; /* expected part of the refusal's message; empty: any */
};

struct policy_tests {
    struct yaml_tree *tree;
    struct policy_patterns domains; /* the cluster's own domains, for canonical names */
    struct policy_test *tests;
    uint32_t n;
};

/* As policy_yaml_read. An invalid request is a fault of the file. */
lapse_result policy_tests_read(const char *path, struct policy_tests *tests, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result policy_tests_parse(struct slice bytes, const char *path, struct policy_tests *tests,
                                struct lapse_error *error) LAPSE_MUST_USE;
void policy_tests_free(struct policy_tests *tests); /* accepts a zeroed one */

struct policy_outcome {
    bool as_expected;
    enum policy_expect got;
    struct policy_decision decision; /* not for POLICY_DENY */
    struct lapse_error refusal;      /* POLICY_DENY */
    char verdict[600];               /* "allowed by web/read, after approval"; with the expectation if it differs */
};

/* Makes the names in a request canonical. */
lapse_result policy_case_name(struct policy_case *asked, struct slice own, struct arena *arena,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* `policies`: valid, sorted by (priority, name). */
void policy_test_run(const struct policy_test *test, const struct policy *const *policies, uint32_t n,
                     struct policy_outcome *outcome);
/* Sorts as the cluster does. INVALID_ARGUMENT: two have the same name. */
lapse_result policies_sort(const struct policy **policies, uint32_t n, struct lapse_error *error) LAPSE_MUST_USE;

/* The keys of a test and of its request, for a test of the manual. */
extern const struct yaml_key policy_test_keys[], policy_case_keys[];

#endif
