/* Reads policy files and policy test files from memory. `path` appears in error messages. */
#ifndef LAPSE_TESTS_SUPPORT_POLICY_TEXT_H
#define LAPSE_TESTS_SUPPORT_POLICY_TEXT_H

#include "client/cli/policy/policy_test.h"
#include "client/cli/policy/policy_yaml.h"

static inline lapse_result policy_yaml_parse(struct slice bytes, const char *path, struct policy_file *file,
                                             struct lapse_error *error)
{
    struct yaml_tree *tree;
    lapse_result result = yaml_parse(bytes, path, &tree, error);
    return lapse_is_ok(result) ? policy_yaml_from_tree(tree, file, error) : result;
}

static inline lapse_result policy_tests_parse(struct slice bytes, const char *path, struct policy_tests *tests,
                                              struct lapse_error *error)
{
    struct yaml_tree *tree;
    lapse_result result = yaml_parse(bytes, path, &tree, error);
    return lapse_is_ok(result) ? policy_tests_from_tree(tree, tests, error) : result;
}

#endif
