/* Counts what a policy's limits are about.
 *
 * The index of subjects leads to all grants of a subject that are in memory. Ended grants leave it after an hour, and
 * so that is the longest window. There are no counters of their own, which could go wrong.
 *
 * Grants that extend one another are one access: at any time they count once, by the last of them that is under this
 * policy. And what a request extends doesn't count against it. */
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
    string_id *resources; /* asked for in the window */
    uint32_t n_resources;
    uint32_t *extended; /* what the request extends, the newest first; the subject's list has the oldest first */
    uint32_t n_extended;
};

/* --- counting ----------------------------------------------------------------------------------------------------- */

static void count_end(struct usage_count *count, uint32_t slot)
{
    struct grant grant;
    slot_read(count->store, slot, &grant);
    if (!resource_overlaps(grant.resource, count->request->terms->resource))
        return;
    /* A grant that counts as ended, but whose event is still to come, has ended just now. */
    int64_t since_ms = grant.ended_ms == 0 ? 0 : count->request->now_ms - grant.ended_ms;
    if (count->usage.since_end_ms < 0 || since_ms < count->usage.since_end_ms)
        count->usage.since_end_ms = since_ms;
}

static bool is_live(const struct usage_count *count, uint32_t slot)
{
    return !grant_state_is_ended(state_at(count->store, slot, count->request->now_ms));
}

/* Its extension counts in its place. */
static bool goes_on(const struct usage_count *count, uint32_t slot)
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
        count->usage.concurrent += !goes_on(count, slot);
    else if (!extended)
        count_end(count, slot);
    if ((int64_t)u48_get(record->requested_ms) > now_ms - count->limits->window_ms) {
        count->usage.requests++;
        /* Most subjects ask for the same resource again: repeated ones are noted once. */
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

/* The order of string ids differs between processes; their number doesn't. */
static uint32_t count_different(struct usage_count *count)
{
    uint32_t different = 0;
    count->resources[count->n_resources++] = strings_find(&count->store->strings, count->request->terms->resource);
    qsort(count->resources, count->n_resources, sizeof count->resources[0], compare_strings);
    for (uint32_t i = 0; i < count->n_resources; i++)
        different += i == 0 || count->resources[i] != count->resources[i - 1];
    return different;
}

/* At most `looks` of them: they have the same subject. */
static void collect_extended(struct usage_count *count, uint32_t looks)
{
    struct grant_id extends = count->request->terms->extends;
    if (grant_id_is_zero(extends))
        return;
    count->extended = mem_alloc(looks * sizeof count->extended[0]);
    for (uint32_t slot = slot_find(count->store, extends); slot != 0 && count->n_extended < looks;
         slot = extension_previous(count->store, slot))
        count->extended[count->n_extended++] = slot;
}

void policy_usage_count(const struct store *store, const struct policy_request *request, const struct policy *policy,
                        const struct policy_rule *rule, struct policy_usage *usage)
{
    const struct index_list *list = index_find(store, INDEX_SUBJECT, request->terms->subject);
    uint32_t looks = list == NULL ? 0 : list->count;
    struct usage_count count = {.store = store, .request = request, .limits = &rule->limits};
    count.usage.since_end_ms = -1;
    count.usage.overflow = looks > LIMIT_POLICY_LOOKS;
    count.policy = strings_find(&store->strings, policy->name);
    if (!count.usage.overflow && count.policy != 0) {
        count.resources = mem_alloc((looks + 1) * sizeof count.resources[0]);
        collect_extended(&count, looks);
        for (uint32_t slot = list == NULL ? 0 : list->head; slot != 0;
             slot = index_next(store, INDEX_SUBJECT, list->string, slot))
            count_grant(&count, slot);
        count.usage.resources = count_different(&count);
        free(count.resources);
        free(count.extended);
    }
    *usage = count.usage;
}
