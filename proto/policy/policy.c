/* Matches patterns of principals, which are exact names or prefixes. Both sides are canonical
 * (proto/grant/principal.h), so comparing bytes is sufficient. */
#include "proto/policy/policy_internal.h"

bool principal_matches(struct slice pattern, struct slice principal)
{
    if (pattern.len == 0 || principal.len == 0)
        return false;
    if (pattern_is_prefix(pattern))
        return slice_starts_with(principal, slice_of(pattern.data, pattern.len - 1));
    return slice_equal(pattern, principal);
}

bool principal_may_be_in(struct slice pattern, const struct principal *principal)
{
    const struct groups *groups = &principal->groups;
    bool may_be = principal_matches(pattern, principal->name) || (groups->unknown && principal_is_group(pattern));
    for (uint32_t i = 0; i < groups->n && !may_be; i++)
        may_be = principal_matches(pattern, groups->names[i]);
    return may_be;
}

bool principal_is_in(struct slice pattern, const struct principal *principal)
{
    struct principal sure = *principal;
    sure.groups.unknown = false;
    sure.groups.n -= sure.groups.past;
    return principal_may_be_in(pattern, &sure);
}

bool policy_principal_in(const struct policy_patterns *patterns, const struct principal *principal, bool perhaps)
{
    for (uint32_t i = 0; i < patterns->n; i++)
        if (perhaps ? principal_may_be_in(patterns->items[i], principal)
                    : principal_is_in(patterns->items[i], principal))
            return true;
    return false;
}

bool denied_group_next(struct denied_group *at)
{
    for (; at->policy != NULL && at->rule_index < at->policy->n_rules; at->rule_index++, at->next_item = 0) {
        at->rule = &at->policy->rules[at->rule_index];
        const struct policy_patterns *requesters = &at->rule->requesters, *subjects = &at->rule->subjects;
        while (at->rule->deny && at->next_item < requesters->n + subjects->n) {
            const uint32_t i = at->next_item++;
            at->pattern = i < requesters->n ? requesters->items[i] : subjects->items[i - requesters->n];
            if (principal_is_group(at->pattern))
                return true;
        }
    }
    return false;
}

bool principal_matches_any(struct slice patterns, struct slice principal)
{
    struct slice pattern;
    if (patterns.len == 0)
        return principal.len > 0;
    while (scope_next(&patterns, &pattern))
        if (principal_matches(pattern, principal))
            return true;
    return false;
}

bool principal_is_in_any(struct slice patterns, const struct principal *principal)
{
    struct slice pattern;
    if (patterns.len == 0)
        return principal->name.len > 0;
    while (scope_next(&patterns, &pattern))
        if (principal_is_in(pattern, principal))
            return true;
    return false;
}
