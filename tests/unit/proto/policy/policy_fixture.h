/* Macros that abbreviate policies and requests in tests. */
#ifndef LAPSE_TESTS_UNIT_PROTO_POLICY_POLICY_FIXTURE_H
#define LAPSE_TESTS_UNIT_PROTO_POLICY_POLICY_FIXTURE_H

#include "proto/policy/policy.h"

#define S(text) slice_str(text)
/* A list of patterns, each given as a slice. */
#define LIST(...)                                                                                                      \
    {.items = (struct slice[]){__VA_ARGS__}, .n = sizeof((struct slice[]){__VA_ARGS__}) / sizeof(struct slice)}
#define RULES(...)                                                                                                     \
    .rules = (struct policy_rule[]){__VA_ARGS__},                                                                      \
    .n_rules = sizeof((struct policy_rule[]){__VA_ARGS__}) / sizeof(struct policy_rule)

#define MINUTES(n) ((n) * 60000LL)
#define HOURS(n) ((n) * 3600000LL)

#endif
