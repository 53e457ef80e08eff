/* Evaluates sample requests under both sets of policies. A request is lost for one of three reasons, and each reason
 * has its own samples:
 *
 *    its rule was changed or removed                 all that the rule names
 *    a new deny rule matches it                      all that both rules name
 *    its rule is a fallback, and a new rule names    the resources that both rules name
 *    its resource
 *
 * A pattern serves as its own sample. Only patterns that are at least as wide match it, so it represents the principals
 * or resources that no narrower pattern names. */
#include "client/cli/policy/policy_losses.h"

#include <stdio.h>

#include "base/check.h"
#include "proto/policy/admin_roles.h"

#define WHOLE(text) (int)(text).len, (const char *)(text).data
/* Placeholder for any action, or any last segment of a resource, that no rule names. It cannot collide with a real
 * name, because it is not valid in a policy. */
#define UNNAMED "?"

/* A sample that represents the principals that match one or two patterns. */
struct sample_principal {
    struct slice name, groups[2];
    uint32_t n_groups;
};

struct search {
    struct policy_set before, after;
    json_t *found; /* A JSON object whose keys describe the requests that are no longer allowed. */
    size_t max;
    const struct policy_rule *rule; /* The allow rule whose requests are sampled. */
    const struct policy *other_policy;
    const struct policy_rule *other; /* The new rule that may restrict the requests of `rule`, or NULL. */
    struct sample_principal requester, subject;
    struct slice resource;
};

/* --- Samples ------------------------------------------------------------------------------------------------------ */

/* Restricts the sample to the principals that also match `pattern`. Returns false if there are none. */
static bool narrow_principal(struct sample_principal *sample, struct slice pattern)
{
    if (principal_is_group(pattern)) {
        if (sample->n_groups == 0 || !principal_matches(pattern, sample->groups[0]))
            sample->groups[sample->n_groups++] = pattern;
        return narrow_principal(sample, slice_str("user:*")); /* Only people are in groups. */
    }
    if (principal_matches(pattern, sample->name))
        return true;
    const bool is_narrower = principal_matches(sample->name, pattern);
    sample->name = pattern;
    return is_narrower;
}

/* Computes the sample for the pair `i` of a pattern in `first` and one in `second`. An empty list matches all
 * principals. Returns false if no principal matches both patterns. */
static bool sample_pair(const struct policy_patterns *first, const struct policy_patterns *second, uint32_t i,
                        struct sample_principal *sample)
{
    *sample = (struct sample_principal){.name = slice_str("*")};
    return (first->n == 0 || narrow_principal(sample, first->items[i % first->n])) &&
           (second->n == 0 || narrow_principal(sample, second->items[first->n == 0 ? i : i / first->n]));
}

static uint32_t count_pairs(const struct policy_patterns *first, const struct policy_patterns *second)
{
    return (first->n == 0 ? 1 : first->n) * (second->n == 0 ? 1 : second->n);
}

static struct groups groups_of_sample(const struct sample_principal *sample)
{
    return (struct groups){.names = sample->groups, .n = sample->n_groups};
}

/* Returns true if the policies allow the current sample with this action, and sets `decision`. */
static bool is_allowed(const struct search *search, struct policy_set set, struct slice action,
                       struct policy_decision *decision)
{
    char path[LIMIT_RESOURCE + sizeof UNNAMED];
    const bool is_subtree = search->resource.data[search->resource.len - 1] == '*';
    (void)snprintf(path, sizeof path, "%.*s%s", (int)search->resource.len - is_subtree,
                   (const char *)search->resource.data, is_subtree ? UNNAMED : "");
    const struct grant terms = {.subject = search->subject.name,
                                .resource = slice_str(path),
                                .actions = {action},
                                .n_actions = 1,
                                .break_glass = search->rule->break_glass};
    const struct policy_request request = {.requester = search->requester.name,
                                           .terms = &terms,
                                           .groups = groups_of_sample(&search->requester),
                                           .subject_groups = groups_of_sample(&search->subject),
                                           .previews = true,
                                           .any_login = true};
    return lapse_is_ok(policy_decide(set.policies, set.n, &request, NULL, decision, NULL));
}

/* --- Descriptions ------------------------------------------------------------------------------------------------- */

static void describe_principal(struct buf *out, const struct sample_principal *sample)
{
    const bool shows_name = sample->n_groups == 0 || !slice_equal(sample->name, slice_str("user:*"));
    const struct slice name = slice_equal(sample->name, slice_str("*")) ? slice_str("any principal") : sample->name;
    if (shows_name)
        CHECK(lapse_is_ok(buf_printf(out, "%.*s", WHOLE(name))));
    for (uint32_t i = 0; i < sample->n_groups; i++)
        CHECK(lapse_is_ok(buf_printf(out, "%s%.*s", shows_name || i > 0 ? " in " : "", WHOLE(sample->groups[i]))));
}

static void record_loss(struct search *search, struct slice action, const struct policy_decision *was)
{
    struct buf line;
    buf_init(&line, SIZE_MAX);
    if (slice_equal(action, slice_str(UNNAMED)))
        action = slice_str("any action");
    describe_principal(&line, &search->requester);
    CHECK(lapse_is_ok(buf_printf(&line, ": %.*s on %.*s%s%s", WHOLE(action), WHOLE(search->resource),
                                 search->rule->break_glass ? " as break-glass access" : "",
                                 search->rule->subjects.n > 0 ? " for " : "")));
    if (search->rule->subjects.n > 0)
        describe_principal(&line, &search->subject);
    CHECK(
        lapse_is_ok(buf_printf(&line, " (was allowed by %.*s/%.*s", WHOLE(was->policy->name), WHOLE(was->rule->name))));
    if (search->other != NULL)
        CHECK(lapse_is_ok(buf_printf(&line, "%s %.*s/%.*s %s", search->other->deny ? ";" : ", which is a fallback;",
                                     WHOLE(search->other_policy->name), WHOLE(search->other->name),
                                     search->other->deny ? "denies it" : "now names the resource")));
    CHECK(lapse_is_ok(buf_printf(&line, ")")));
    CHECK(json_object_setn_new(search->found, (const char *)line.data, line.len, json_true()) == 0);
    buf_free(&line);
}

/* --- The search --------------------------------------------------------------------------------------------------- */

static bool is_full(const struct search *search)
{
    return json_object_size(search->found) >= search->max;
}

/* Returns the rule's restrictions on principals and actions. A new rule restricts other rules by principal or action
 * only if it is a deny rule. */
static const struct policy_rule *restrictions_of(const struct policy_rule *rule)
{
    static const struct policy_rule none;
    return rule != NULL && rule->deny ? rule : &none;
}

static void try_actions(struct search *search)
{
    struct slice any = slice_str(admin_role_of_resource(search->resource) != 0 ? ADMIN_ROLE_ACTION : UNNAMED);
    const struct policy_patterns *denied = &restrictions_of(search->other)->actions;
    const struct policy_patterns actions = denied->n > 0                 ? *denied
                                           : search->rule->actions.n > 0 ? search->rule->actions
                                                                         : (struct policy_patterns){&any, 1};
    struct policy_decision was, now;
    for (uint32_t i = 0; i < actions.n && !is_full(search); i++)
        if (is_allowed(search, search->before, actions.items[i], &was) && was.rule == search->rule &&
            !is_allowed(search, search->after, actions.items[i], &now))
            record_loss(search, actions.items[i], &was);
}

static void try_subjects(struct search *search)
{
    const struct policy_patterns *own = &search->rule->subjects, *denied = &restrictions_of(search->other)->subjects;
    search->subject = search->requester;
    if (own->n == 0)
        try_actions(search);
    for (uint32_t i = 0; own->n > 0 && i < count_pairs(own, denied); i++)
        if (sample_pair(own, denied, i, &search->subject))
            try_actions(search);
}

/* Samples the requesters that the rule and `denied` have in common. */
static void try_requesters(struct search *search, const struct policy_patterns *denied)
{
    const struct policy_patterns *own = &search->rule->requesters;
    for (uint32_t i = 0; i < count_pairs(own, denied) && !is_full(search); i++)
        if (sample_pair(own, denied, i, &search->requester))
            try_subjects(search);
}

static void try_resource(struct search *search, struct slice resource)
{
    const struct policy_rule *other = restrictions_of(search->other);
    search->resource = resource;
    try_requesters(search, &other->requesters);
    if (search->rule->subjects.n == 0 && other->subjects.n > 0) /* The requester is also the subject. */
        try_requesters(search, &other->subjects);
}

static void try_resources(struct search *search)
{
    const struct policy_patterns *own = &search->rule->resources;
    for (const struct slice *resource = own->items; resource < own->items + own->n; resource++) {
        if (search->other == NULL)
            try_resource(search, *resource);
        for (uint32_t i = 0; search->other != NULL && i < search->other->resources.n; i++) {
            const struct slice named = search->other->resources.items[i];
            if (resource_overlaps(*resource, named))
                try_resource(search, resource_covers(*resource, named) ? named : *resource);
        }
    }
}

static bool contains_policy(struct policy_set set, const struct policy *policy)
{
    for (uint32_t i = 0; i < set.n; i++)
        if (set.policies[i] == policy)
            return true;
    return false;
}

/* Samples the requests of the current rule that each rule of a changed policy may restrict. */
static void try_other_rules(struct search *search, const struct policy *policy)
{
    search->other_policy = policy;
    for (uint32_t i = 0; i < policy->n_rules; i++) {
        search->other = &policy->rules[i];
        if (search->other->deny || (search->rule->fallback && !search->other->fallback))
            try_resources(search);
    }
}

static void try_rules(struct search *search, const struct policy *policy, const struct policy *changed)
{
    search->other = NULL;
    for (uint32_t i = 0; i < policy->n_rules && !is_full(search); i++) {
        search->rule = &policy->rules[i];
        if (!search->rule->deny && changed == NULL)
            try_resources(search);
        else if (!search->rule->deny)
            try_other_rules(search, changed);
    }
}

json_t *policy_losses_find(struct policy_set before, struct policy_set after, size_t max)
{
    struct search search = {.before = before, .after = after, .found = json_object(), .max = max};
    for (uint32_t b = 0; b < before.n; b++)
        if (!contains_policy(after, before.policies[b]))
            try_rules(&search, before.policies[b], NULL);
    for (uint32_t a = 0; a < after.n; a++) {
        if (contains_policy(before, after.policies[a]))
            continue;
        for (uint32_t b = 0; b < before.n; b++)
            try_rules(&search, before.policies[b], after.policies[a]);
    }
    json_t *losses = json_array(), *value;
    const char *description;
    json_object_foreach (search.found, description, value) {
        json_array_append_new(losses, json_string(description));
    }
    json_decref(search.found);
    return losses;
}
