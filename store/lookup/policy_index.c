#include "store/lookup/policy_index.h"

#include <stdlib.h>

#include "proto/policy/admin_roles.h"

static struct policy_index *index_of(struct store *store)
{
    if (store->policies == NULL) {
        store->policies = mem_calloc(1, sizeof *store->policies);
        buf_init(&store->policies->joined, POLICY_JOINED_BYTES);
    }
    return store->policies;
}

static bool is_before(const struct policy *a, const struct policy *b)
{
    return a->priority != b->priority ? a->priority < b->priority : slice_compare(a->name, b->name) < 0;
}

void policy_index_add(struct store *store, const struct object *object)
{
    struct policy_index *index = index_of(store);
    struct policy *policy = NULL;
    lapse_result result = policy_decode(object->value, &policy, NULL);
    CHECK(lapse_is_ok(result));
    ARRAY_GROW(index->policies, index->n, index->capacity);
    uint32_t at = index->n++;
    for (; at > 0 && is_before(policy, index->policies[at - 1]); at--)
        index->policies[at] = index->policies[at - 1];
    index->policies[at] = policy;
    index->n_rules += policy->n_rules;
}

static uint32_t position_in(const struct policy_index *index, struct slice name)
{
    uint32_t i = 0;
    while (i < index->n && !slice_equal(index->policies[i]->name, name))
        i++;
    return i;
}

void policy_index_remove(struct store *store, const struct object *object)
{
    struct policy_index *index = store->policies;
    uint32_t at = position_in(index, object->name);
    CHECK(at < index->n);
    index->n_rules -= index->policies[at]->n_rules;
    policy_free(index->policies[at]);
    index->n--;
    memmove(index->policies + at, index->policies + at + 1, (index->n - at) * sizeof(struct policy *));
}

const struct policy *policies_find(const struct store *store, struct slice name)
{
    const struct policy_index *index = store->policies;
    uint32_t i = index == NULL ? 0 : position_in(index, name);
    return index == NULL || i == index->n ? NULL : index->policies[i];
}

uint64_t policies_version(const struct store *store, struct slice name)
{
    const struct policy *policy = policies_find(store, name);
    return policy == NULL ? 0 : policy->version;
}

bool policies_changed_since(const struct store *store, struct slice name, uint64_t revision)
{
    const struct policy *policy = policies_find(store, name);
    return policy == NULL || policy->revision > revision;
}

void policies_each_resource(const struct store *store, store_name_cb visit, void *arg)
{
    const struct policy_index *index = store->policies;
    for (uint32_t p = 0; index != NULL && p < index->n; p++)
        for (uint32_t r = 0; r < index->policies[p]->n_rules; r++) {
            const struct policy_patterns *resources = &index->policies[p]->rules[r].resources;
            for (uint32_t i = 0; i < resources->n; i++)
                visit(arg, resources->items[i]);
        }
}

bool policies_offer_role(const struct store *store, uint32_t role)
{
    const struct policy_index *index = store->policies;
    for (uint32_t p = 0; index != NULL && p < index->n; p++)
        for (uint32_t r = 0; r < index->policies[p]->n_rules; r++) {
            const struct policy_rule *rule = &index->policies[p]->rules[r];
            for (uint32_t i = 0; i < rule->resources.n && !rule->deny; i++)
                if (admin_role_of_resource(rule->resources.items[i]) == role)
                    return true;
        }
    return false;
}

bool policies_purposes_differ(const struct store *store, struct slice a, struct slice b)
{
    const struct policy_index *index = store->policies;
    return index != NULL && policy_purposes_differ((const struct policy *const *)index->policies, index->n, a, b);
}

static void visit_all(const struct policy_patterns *patterns, store_name_cb visit, void *arg)
{
    for (uint32_t i = 0; i < patterns->n; i++)
        visit(arg, patterns->items[i]);
}

void policies_each_person(const struct store *store, store_name_cb visit, void *arg)
{
    const struct policy_index *index = store->policies;
    for (uint32_t p = 0; index != NULL && p < index->n; p++)
        for (uint32_t r = 0; r < index->policies[p]->n_rules; r++) {
            const struct policy_rule *rule = &index->policies[p]->rules[r];
            const struct policy_patterns *lists[] = {&rule->requesters, &rule->subjects, &rule->delegates,
                                                     &rule->reviewers, &rule->responsible};
            for (size_t i = 0; i < ARRAY_LEN(lists); i++)
                visit_all(lists[i], visit, arg);
            for (uint32_t s = 0; s < rule->n_steps; s++)
                visit_all(&rule->steps[s].approvers, visit, arg);
        }
}

void store_each_denied_group(const struct store *store, store_name_cb visit, void *arg)
{
    const struct policy_index *index = store->policies;
    for (uint32_t p = 0; index != NULL && p < index->n; p++)
        for (struct denied_group denied = {index->policies[p]}; denied_group_next(&denied);)
            visit(arg, denied.pattern);
}

void policies_free(struct store *store)
{
    struct policy_index *index = store->policies;
    if (index == NULL)
        return;
    for (uint32_t i = 0; i < index->n; i++)
        policy_free(index->policies[i]);
    free(index->policies);
    buf_free(&index->joined);
    free(index);
    store->policies = NULL;
}

bool policies_disallow(const struct store *store, uint32_t slot)
{
    struct grant grant;
    const struct policy *policy = policies_find(store, store_string(store, store_record(store, slot)->policy));
    if (policy == NULL)
        return false;
    slot_read(store, slot, &grant);
    return grant.policy_version > 0 && grant.policy_version < policy->version && !policy_still_allows(policy, &grant);
}

const struct policy *policies_replaced(const struct store *store, const struct grant *grant)
{
    const struct policy *policy = grant->policy_version == 0 ? NULL : policies_find(store, grant->policy);
    return policy != NULL && policy->revoke_disallowed && grant->policy_version < policy->version ? policy : NULL;
}
