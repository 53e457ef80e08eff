/* Policy tests for CI. A test file (see lapse-policy(5)) lists requests and expected decisions. The cluster's own code
 * (proto/policy/policy.h) decides them offline. The only I/O is reading the file. */
#ifndef LAPSE_CLIENT_CLI_POLICY_POLICY_TEST_H
#define LAPSE_CLIENT_CLI_POLICY_POLICY_TEST_H

#include "base/arena.h"
#include "client/cli/policy/policy_yaml.h"

enum policy_expect {
    POLICY_DENY,
    POLICY_ALLOW, /* The request is allowed, automatically or after approval; used only in expectations. */
    POLICY_AUTOMATIC,
    POLICY_APPROVAL, /* The request needs approval. */
    POLICY_HOLD      /* A limit is exceeded, so manual approval is required. */
};

/* A request, with the facts that the cluster would have about its requester. */
struct policy_case {
    struct slice requester, subject, resource, justification, ticket, policy, spiffe_id, certificate;
    struct policy_patterns actions, networks;
    struct policy_patterns groups,
        subject_groups; /* Groups of the requester, and of the subject if that is another person. */
    struct slice login_by;
    struct policy_patterns claims; /* Claims of the requester's login. */
    /* The responsible person that the request names, and the responsible person of the requester's login or task. */
    struct slice responsible, login_responsible;
    struct policy_patterns responsible_groups;
    int64_t login_age_ms; /* Time since the requester's login; -1: not given. */
    int64_t duration_ms;
    int64_t extends_ms; /* Duration of the grant being extended; 0: not an extension. */
    uint32_t max_uses;
    bool break_glass, eligible, passes_on;
    uint32_t concurrent, requests, resources;
    int64_t since_end_ms; /* Time since the previous grant ended; -1: no grant has ended. */
};

struct policy_test {
    struct slice name;
    const struct yaml_at *at;
    struct policy_case request;
    int expect;           /* enum policy_expect */
    struct slice rule;    /* The expected rule, "RULE" or "POLICY/RULE"; empty: any rule. */
    struct slice because; /* Expected substring of the refusal; empty: any refusal. */
};

struct policy_tests {
    struct yaml_tree *tree;
    struct policy_patterns domains; /* The cluster's local domains, for canonical names. */
    struct policy_test *tests;
    uint32_t n;
};

/* Reads a test file. Fails as policy_yaml_read does. An invalid request is reported as an error in the file. */
lapse_result policy_tests_read(const char *path, struct policy_tests *tests, struct lapse_error *error) LAPSE_MUST_USE;
/* Works like policy_tests_read for a parsed file. Takes ownership of `tree`, also on failure. */
lapse_result policy_tests_from_tree(struct yaml_tree *tree, struct policy_tests *tests,
                                    struct lapse_error *error) LAPSE_MUST_USE;
void policy_tests_free(struct policy_tests *tests); /* Accepts a zeroed struct. */

struct policy_outcome {
    bool as_expected;
    enum policy_expect got;
    struct policy_decision decision; /* Set unless the result is POLICY_DENY. */
    struct lapse_error refusal;      /* Set for POLICY_DENY. */
    char verdict[600];               /* The result as a sentence, with the expectation if that differs. */
};

/* Canonicalizes the names in a request. */
lapse_result policy_case_name(struct policy_case *test_request, struct slice own, struct arena *arena,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Runs one test. `policies` must be valid and sorted by (priority, name). */
void policy_test_run(const struct policy_test *test, const struct policy *const *policies, uint32_t n,
                     struct policy_outcome *outcome);
/* Sorts policies as the cluster does. Returns INVALID_ARGUMENT if two have the same name. */
lapse_result policies_sort(const struct policy **policies, uint32_t n, struct lapse_error *error) LAPSE_MUST_USE;

/* The keys of a test and of its request. They are exported for the test of the manual. */
extern const struct yaml_key policy_test_keys[], policy_case_keys[];

#endif
