/* The initial policy of a new cluster (docs/design/governance.md#the-starter-policy). Operators see its descriptions in
 * `lapse policy show starter`. */
#include "proto/policy/policy.h"

#define TEXT(literal) {(const uint8_t *)(literal), sizeof(literal) - 1}

static struct slice all[] = {TEXT("*")};

static struct policy_rule rule = {
    .name = TEXT("one-resource-for-an-hour"),
    .description = TEXT("Request one resource by its full name, for yourself, for at most one hour, with a reason. "
                        "Another user must approve."),
    .fallback = true,
    .requesters = {all, 1},
    .resources = {all, 1},
    .no_wildcards = true,
    .max_duration_ms = 60 * 60 * 1000,
    .justification = {.required = true},
    .token = TOKEN_RULE_BOUND,
};

const struct policy policy_starter = {
    .name = TEXT("starter"),
    .description =
        TEXT("Applies to resources that no other rule names. To allow more, edit this policy or add another."),
    .rules = &rule,
    .n_rules = 1,
};
