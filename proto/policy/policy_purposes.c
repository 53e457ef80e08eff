/* Determines whether resources serve the same purpose according to the rules. Tasks use this after a refusal
 * (docs/design/ai-agents.md#tasks). */
#include "base/arrays.h"
#include "proto/policy/limits.h"
#include "proto/policy/policy.h"

struct purposes {
    struct slice names[LIMIT_PURPOSES];
    uint32_t n;
};

/* Collects the purposes of all rules that overlap the resource. Returns false if the purposes are unknown, because no
 * such rule covers the resource or there are too many. */
static bool find_purposes(const struct policy *const *policies, uint32_t n, struct slice resource,
                          struct purposes *found)
{
    bool covered = false;
    for (uint32_t p = 0; p < n; p++)
        for (uint32_t r = 0; r < policies[p]->n_rules; r++) {
            const struct policy_rule *rule = &policies[p]->rules[r];
            for (uint32_t i = 0; rule->purpose.len > 0 && i < rule->resources.n; i++) {
                covered = covered || resource_covers(rule->resources.items[i], resource);
                if (!resource_overlaps(rule->resources.items[i], resource) ||
                    slices_contain(found->names, found->n, rule->purpose))
                    continue;
                if (found->n == LIMIT_PURPOSES)
                    return false;
                found->names[found->n++] = rule->purpose;
            }
        }
    return covered;
}

bool policy_purposes_differ(const struct policy *const *policies, uint32_t n, struct slice a, struct slice b)
{
    struct purposes of_a = {.n = 0}, of_b = {.n = 0};
    if (!find_purposes(policies, n, a, &of_a) || !find_purposes(policies, n, b, &of_b))
        return false;
    for (uint32_t i = 0; i < of_a.n; i++)
        if (slices_contain(of_b.names, of_b.n, of_a.names[i]))
            return false;
    return true;
}
