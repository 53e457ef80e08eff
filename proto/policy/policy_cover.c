/* Finds shadowed rules, which can never apply because another rule always takes precedence.
 *
 * The analysis is conservative. Every rule that it reports is shadowed, but it may miss rules that are shadowed in more
 * subtle ways. */
#include "proto/policy/admin_roles.h"
#include "proto/policy/limits.h"
#include "proto/policy/policy_internal.h"

/* Returns true if `outer` matches all principals that `inner` matches. */
static bool principal_pattern_covers(struct slice outer, struct slice inner)
{
    if (slice_equal(outer, inner))
        return true;
    size_t stem = outer.len - 1;
    return outer.data[stem] == '*' && inner.len >= stem && memcmp(outer.data, inner.data, stem) == 0;
}

typedef bool (*covers_fn)(struct slice outer, struct slice inner);

static bool covers_all(const struct policy_patterns *outer, const struct policy_patterns *inner, covers_fn covers)
{
    for (uint32_t i = 0; i < inner->n; i++) {
        uint32_t o = 0;
        while (o < outer->n && !covers(outer->items[o], inner->items[i]))
            o++;
        if (o == outer->n)
            return false;
    }
    return true;
}

static bool covers_request(const struct policy_rule *outer, const struct policy_rule *inner)
{
    /* An empty list of actions matches every action. */
    return covers_all(&outer->requesters, &inner->requesters, principal_pattern_covers) &&
           covers_all(&outer->resources, &inner->resources, resource_covers) &&
           (outer->actions.n == 0 ||
            (inner->actions.n > 0 && covers_all(&outer->actions, &inner->actions, slice_equal)));
}

/* Returns true if `deny` covers all subjects of `rule`. Without subjects, an allow rule applies to the requester
 * itself, and a deny rule applies to every subject. */
static bool denies_subjects(const struct policy_rule *deny, const struct policy_rule *rule)
{
    const struct policy_patterns all = {&(struct slice){(const uint8_t *)"*", 1}, 1};
    const struct policy_patterns *implied = rule->deny ? &all : &rule->requesters;
    const struct policy_patterns *subjects = rule->subjects.n > 0 ? &rule->subjects : implied;
    return deny->subjects.n == 0 || (covers_all(&deny->subjects, subjects, principal_pattern_covers) &&
                                     covers_all(&deny->subjects, &rule->delegates, principal_pattern_covers));
}

static bool covers_subjects(const struct policy_rule *outer, const struct policy_rule *inner)
{
    if (!covers_all(&outer->delegates, &inner->delegates, principal_pattern_covers))
        return false;
    if (outer->subjects.n == 0 || inner->subjects.n == 0)
        return outer->subjects.n == inner->subjects.n;
    return covers_all(&outer->subjects, &inner->subjects, principal_pattern_covers);
}

static bool text_no_stricter(const struct policy_text *outer, const struct policy_text *inner)
{
    return outer->required <= inner->required && outer->min_length <= inner->min_length &&
           (outer->pattern.len == 0 || slice_equal(outer->pattern, inner->pattern));
}

static int64_t longest_ms(const struct policy_rule *rule)
{
    return rule->max_duration_ms > 0 ? rule->max_duration_ms : LIMIT_DURATION_MS_MAX;
}

/* Returns true if `outer` limits a role to the default duration, whereas `inner` allows that role for longer. */
static bool shortens_role(const struct policy_rule *outer, const struct policy_rule *inner)
{
    if (outer->max_duration_ms > 0 || inner->max_duration_ms <= LIMIT_ROLE_GRANT_MS_DEFAULT)
        return false;
    for (uint32_t i = 0; i < inner->resources.n; i++)
        if (admin_role_of_resource(inner->resources.items[i]) != 0 &&
            covers_all(&outer->resources, &(struct policy_patterns){&inner->resources.items[i], 1}, slice_equal))
            return true;
    return false;
}

static bool login_no_stricter(const struct policy_rule *outer, const struct policy_rule *inner)
{
    return (outer->login_within_ms == 0 ||
            (inner->login_within_ms > 0 && inner->login_within_ms <= outer->login_within_ms)) &&
           (outer->login_by.n == 0 ||
            (inner->login_by.n > 0 && covers_all(&outer->login_by, &inner->login_by, slice_equal)));
}

/* Returns true if every request that meets the requirements of `inner` also meets those of `outer`. It must compare
 * each requirement that require_all() in policy_decide.c checks. */
static bool is_no_stricter(const struct policy_rule *outer, const struct policy_rule *inner)
{
    /* A rule that lists responsible people accepts requests that name a responsible person, whereas a rule without that
     * list rejects them. */
    return outer->responsible.n + inner->responsible.n == 0 &&
           (outer->claims.n == 0 || (covers_all(&outer->claims, &inner->claims, slice_equal) &&
                                     covers_all(&inner->claims, &outer->claims, slice_equal))) &&
           longest_ms(outer) >= longest_ms(inner) && !shortens_role(outer, inner) && login_no_stricter(outer, inner) &&
           outer->eligibility <= inner->eligibility && outer->no_wildcards <= inner->no_wildcards &&
           outer->fallback <= inner->fallback && text_no_stricter(&outer->justification, &inner->justification) &&
           text_no_stricter(&outer->ticket, &inner->ticket) && outer->bind_spiffe_id <= inner->bind_spiffe_id &&
           outer->bind_certificate <= inner->bind_certificate && outer->bind_network <= inner->bind_network &&
           (outer->max_uses == 0 || (inner->max_uses > 0 && inner->max_uses <= outer->max_uses));
}

static bool shadows_rule(const struct policy_rule *other, bool before, const struct policy_rule *rule)
{
    if (!covers_request(other, rule))
        return false;
    if (other->deny)
        return denies_subjects(other, rule) && (before || !rule->deny);
    return before && !rule->deny && other->break_glass == rule->break_glass && covers_subjects(other, rule) &&
           is_no_stricter(other, rule);
}

const struct policy_rule *policy_rule_hidden_by(const struct policy *policy, uint32_t i)
{
    for (uint32_t other = 0; other < policy->n_rules; other++)
        if (other != i && shadows_rule(&policy->rules[other], other < i, &policy->rules[i]))
            return &policy->rules[other];
    return NULL;
}
