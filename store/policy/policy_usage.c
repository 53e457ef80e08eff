/* Counts the usage to which a policy's limits apply.
 *
 * The subject index lists all stored grants of a subject. Ended grants are removed after an hour, so the window of a
 * policy's rate limit is at most one hour. There are no separate counters that could become inconsistent.
 *
 * Grants that extend one another form one access. Such a series counts as one concurrent grant, represented by its last
 * grant under this policy. The grants that a request extends do not count towards the limits for that request. */
#include "store/policy/policy_usage.h"

#include <stdlib.h>

#include "store/lookup/extensions.h"
#include "store/lookup/grant_state.h"

struct usage_count {
    const struct store *store;
    const struct policy_request *request;
    const struct policy_limits *limits;
    string_id policy;
    struct policy_usage usage;
    string_id *resources; /* The resources that were requested within the window. */
    uint32_t n_resources;
    /* The grants that the request extends, newest first. The subject's list has the oldest first. */
    uint32_t *extended;
    uint32_t n_extended;
};

/* --- Counting ----------------------------------------------------------------------------------------------------- */

static void count_end(struct usage_count *count, uint32_t slot)
{
    struct grant grant;
    slot_read(count->store, slot, &grant);
    if (!resource_overlaps(grant.resource, count->request->terms->resource))
        return;
    /* A grant that has effectively ended, but whose final event is still pending, is treated as having ended just
     * now. */
    int64_t since_ms = grant.ended_ms == 0 ? 0 : count->request->now_ms - grant.ended_ms;
    if (count->usage.since_end_ms < 0 || since_ms < count->usage.since_end_ms)
        count->usage.since_end_ms = since_ms;
}

static bool is_live(const struct usage_count *count, uint32_t slot)
{
    return !grant_state_is_ended(state_at(count->store, slot, count->request->now_ms));
}

/* Returns true if a live extension is counted instead of this grant. */
static bool is_continued(const struct usage_count *count, uint32_t slot)
{
    uint32_t next = extension_next(count->store, slot);
    return next != 0 && store_record(count->store, next)->policy == count->policy && is_live(count, next);
}

static void count_grant(struct usage_count *count, uint32_t slot)
{
    const struct record *record = store_record(count->store, slot);
    int64_t now_ms = count->request->now_ms;
    bool extended = count->n_extended > 0 && count->extended[count->n_extended - 1] == slot;
    count->n_extended -= extended;
    if (record->policy != count->policy)
        return;
    if (!extended && is_live(count, slot))
        count->usage.concurrent += !is_continued(count, slot);
    else if (!extended)
        count_end(count, slot);
    if ((int64_t)u48_get(record->requested_ms) > now_ms - count->limits->window_ms) {
        count->usage.requests++;
        /* Most subjects request the same resource repeatedly, so consecutive duplicates are recorded once. */
        if (count->limits->resources > 0 &&
            (count->n_resources == 0 || count->resources[count->n_resources - 1] != record->resource))
            count->resources[count->n_resources++] = record->resource;
    }
}

static int compare_strings(const void *a, const void *b)
{
    string_id x = *(const string_id *)a, y = *(const string_id *)b;
    return x < y ? -1 : x > y;
}

/* Counts the distinct resources. The order of string IDs differs between processes, but their number does not. */
static uint32_t count_different(struct usage_count *count)
{
    uint32_t different = 0;
    count->resources[count->n_resources++] = strings_find(&count->store->strings, count->request->terms->resource);
    qsort(count->resources, count->n_resources, sizeof count->resources[0], compare_strings);
    for (uint32_t i = 0; i < count->n_resources; i++)
        different += i == 0 || count->resources[i] != count->resources[i - 1];
    return different;
}

/* Collects the extended grants. There are at most `n_grants`, because they have the same subject. */
static void collect_extended(struct usage_count *count, uint32_t n_grants)
{
    struct grant_id extends = count->request->terms->extends;
    if (grant_id_is_zero(extends))
        return;
    count->extended = mem_alloc(n_grants * sizeof count->extended[0]);
    for (uint32_t slot = slot_find(count->store, extends); slot != 0 && count->n_extended < n_grants;
         slot = extension_previous(count->store, slot))
        count->extended[count->n_extended++] = slot;
}

void policy_usage_count(const struct store *store, const struct policy_request *request, const struct policy *policy,
                        const struct policy_rule *rule, struct policy_usage *usage)
{
    const struct index_list *list = index_find(store, INDEX_SUBJECT, request->terms->subject);
    uint32_t n_grants = list == NULL ? 0 : list->count;
    struct usage_count count = {.store = store, .request = request, .limits = &rule->limits};
    count.usage.since_end_ms = -1;
    count.usage.overflow = n_grants > LIMIT_POLICY_GRANT_SCAN;
    count.policy = strings_find(&store->strings, policy->name);
    if (!count.usage.overflow && count.policy != 0) {
        count.resources = mem_alloc((n_grants + 1) * sizeof count.resources[0]);
        collect_extended(&count, n_grants);
        for (uint32_t slot = list == NULL ? 0 : list->head; slot != 0;
             slot = index_next(store, INDEX_SUBJECT, list->string, slot))
            count_grant(&count, slot);
        count.usage.resources = count_different(&count);
        free(count.resources);
        free(count.extended);
    }
    *usage = count.usage;
}
