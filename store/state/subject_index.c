/* Each large subject has an AVL tree of its grants, ordered by (policy, resource, revision of the request). The grants
 * of one policy, and within it those of one resource or subtree, are therefore a contiguous range.
 *
 * Each criterion gives a grant a numeric key, and selects the grant if that key exceeds a threshold. A node stores the
 * greatest keys in its subtree, so a search skips every subtree in which it would select nothing. */
#include "store/state/subject_index.h"

#include "base/check.h"
#include "base/minmax.h"
#include "proto/grant/patterns.h"
#include "proto/grant/prospect.h"
#include "store/memory/pair.h"
#include "store/state/limits.h"

/* The criteria below this number have a time or a revision as their key. The keys of the others are 0 or 1. */
#define TIME_CRITERIA SUBJECT_LIVE

struct summary {
    struct u48 times[TIME_CRITERIA];
    uint8_t flags; /* One bit for each further criterion. */
};

struct node {
    uint32_t children[2]; /* The lesser and the greater subtree, as items of store->subject_nodes. */
    uint32_t slot;
    struct summary own, subtree;
    uint8_t height;
};

static struct node *node_at(const struct store *store, uint32_t item)
{
    return item_pool_at(&store->subject_nodes, item);
}

void subject_index_init(struct store *store)
{
    item_pool_init(&store->subject_nodes, sizeof(struct node));
}

void subject_index_free(struct store *store)
{
    item_pool_free(&store->subject_nodes);
}

/* --- Keys --------------------------------------------------------------------------------------------------------- */

/* Returns the earliest time at which a live grant can end without an event of its own, apart from bulk revocations.
 * Returns 0 for a grant that has no uses left. */
static uint64_t compute_due_ms(const struct store *store, uint32_t slot)
{
    const struct grant_record *record = store_record(store, slot);
    struct grant terms;
    if (parent_index_parent(store, slot) != 0)
        return 0;
    if (record->state != GRANT_PENDING && record->uses == 0)
        return u48_get(record->deadline_ms);
    slot_read_shared(store, slot, &terms);
    if (record->state != GRANT_PENDING)
        return record->uses == terms.max_uses ? 0 : u48_get(record->deadline_ms);
    return (uint64_t)pending_until_ms(&terms, (int64_t)u48_get(record->requested_ms));
}

static bool is_denied(const struct store *store, const struct grant_record *record)
{
    struct slice by, reason;
    if (record->state != GRANT_DENIED && record->state != GRANT_REVOKED)
        return false;
    pair_split(store_string(store, record->ending), &by, &reason);
    return by.len > 0 && !slice_equal(by, store_string(store, record->subject));
}

/* Returns the revision of the grant's denial or else of its approval by an approver, or 0 if there is neither. */
static uint64_t get_review_revision(const struct store *store, const struct grant_record *record)
{
    if (is_denied(store, record))
        return u48_get(record->revision);
    return record->n_approvals > 0 ? u48_get(record->approved_revision) : 0;
}

static bool is_task_or_tool(const struct store *store, uint32_t slot)
{
    struct grant grant;
    slot_read(store, slot, &grant);
    return !grant_id_is_zero(grant.task_id) || resource_overlaps(slice_str(PRESENTER_RESOURCES), grant.resource);
}

static uint64_t compute_key(const struct store *store, uint32_t slot, enum subject_criterion criterion)
{
    const struct grant_record *record = store_record(store, slot);
    const bool is_live = !grant_state_is_ended((enum grant_state)record->state);
    switch (criterion) {
    case SUBJECT_REQUESTED_AFTER:
        return u48_get(record->requested_ms) + 1;
    case SUBJECT_ENDED_AFTER:
        return is_live ? 0 : u48_get(record->end_recorded_ms) + 1;
    case SUBJECT_ACTIVE_AFTER:
        return record->state == GRANT_ACTIVE ? u48_get(record->deadline_ms) + 1 : 0;
    case SUBJECT_DUE_BY:
        return is_live ? U48_MAX - compute_due_ms(store, slot) : 0;
    case SUBJECT_REVIEWED_AFTER:
        return get_review_revision(store, record) + 1;
    case SUBJECT_LIVE:
        return is_live;
    case SUBJECT_PENDING:
        return record->state == GRANT_PENDING;
    case SUBJECT_DENIED_TASK_OR_TOOL:
        return is_denied(store, record) && is_task_or_tool(store, slot);
    case SUBJECT_LIVE_OR_REVIEWED:
        return is_live || get_review_revision(store, record) > 0;
    case SUBJECT_ALL:
        break;
    }
    return 1;
}

static bool is_key_selected(const struct subject_search *search, uint64_t key)
{
    if (key == 0 || search->criterion >= TIME_CRITERIA)
        return key != 0;
    return search->criterion == SUBJECT_DUE_BY ? (int64_t)(U48_MAX - key) <= search->time_ms
                                               : (int64_t)key - 1 > search->time_ms;
}

static bool is_summary_selected(const struct subject_search *search, const struct summary *summary)
{
    return is_key_selected(search, search->criterion < TIME_CRITERIA
                                       ? u48_get(summary->times[search->criterion])
                                       : summary->flags & 1u << (search->criterion - TIME_CRITERIA));
}

static struct summary summarize_grant(const struct store *store, uint32_t slot)
{
    struct summary summary = {.flags = 0};
    _Static_assert(SUBJECT_ALL - TIME_CRITERIA < 8, "each criterion needs a bit in the flags");
    for (enum subject_criterion criterion = 0; criterion <= SUBJECT_ALL; criterion++)
        if (criterion < TIME_CRITERIA)
            summary.times[criterion] = u48_of(compute_key(store, slot, criterion));
        else
            summary.flags |= (uint8_t)(compute_key(store, slot, criterion) << (criterion - TIME_CRITERIA));
    return summary;
}

/* --- The tree ----------------------------------------------------------------------------------------------------- */

static int height_of(const struct store *store, uint32_t item)
{
    return item == 0 ? 0 : node_at(store, item)->height;
}

/* Recomputes the node's height and summary from its children. */
static void refresh_node(const struct store *store, struct node *node)
{
    node->subtree = node->own;
    node->height = 1;
    for (int side = 0; side < 2; side++) {
        if (node->children[side] == 0)
            continue;
        const struct node *child = node_at(store, node->children[side]);
        node->height = (uint8_t)max_i64(node->height, child->height + 1);
        node->subtree.flags |= child->subtree.flags;
        for (int i = 0; i < TIME_CRITERIA; i++)
            if (u48_get(child->subtree.times[i]) > u48_get(node->subtree.times[i]))
                node->subtree.times[i] = child->subtree.times[i];
    }
}

/* Makes the child on `side` the root of the subtree, and returns it. */
static uint32_t rotate_subtree(const struct store *store, uint32_t item, int side)
{
    struct node *node = node_at(store, item);
    const uint32_t root = node->children[side];
    node->children[side] = node_at(store, root)->children[!side];
    node_at(store, root)->children[!side] = item;
    refresh_node(store, node);
    refresh_node(store, node_at(store, root));
    return root;
}

/* Restores the balance and the summary of a subtree in which one child has changed. Returns the subtree's root. */
static uint32_t balance_subtree(const struct store *store, uint32_t item)
{
    struct node *node = node_at(store, item);
    const int difference = height_of(store, node->children[1]) - height_of(store, node->children[0]);
    if (difference >= -1 && difference <= 1) {
        refresh_node(store, node);
        return item;
    }
    const int side = difference > 0;
    const struct node *taller = node_at(store, node->children[side]);
    if (height_of(store, taller->children[!side]) > height_of(store, taller->children[side]))
        node->children[side] = rotate_subtree(store, node->children[side], !side);
    return rotate_subtree(store, item, side);
}

/* Compares by content, because the IDs of strings differ between nodes. */
static int compare_strings(const struct store *store, string_id a, string_id b)
{
    return a == b ? 0 : slice_compare(store_string(store, a), store_string(store, b));
}

/* Returns the side of `node` on which another grant belongs. */
static int side_of(const struct store *store, const struct node *node, uint32_t slot)
{
    const struct grant_record *a = store_record(store, slot), *b = store_record(store, node->slot);
    int order = compare_strings(store, a->policy, b->policy);
    if (order == 0)
        order = compare_strings(store, a->resource, b->resource);
    return order != 0 ? order > 0 : u48_get(a->requested_revision) > u48_get(b->requested_revision);
}

/* Inserts the grant into the subtree, or updates its node. Returns the subtree's root. */
static uint32_t put_grant(struct store *store, uint32_t item, uint32_t slot)
{
    if (item == 0) {
        item = item_pool_acquire(&store->subject_nodes);
        node_at(store, item)->slot = slot;
        links_at(store, slot)->has_subject_node = 1;
    }
    struct node *node = node_at(store, item);
    if (node->slot == slot) {
        node->own = summarize_grant(store, slot);
    } else {
        const int side = side_of(store, node, slot);
        node->children[side] = put_grant(store, node->children[side], slot);
    }
    return balance_subtree(store, item);
}

/* Removes the grant, which must be in the subtree. Returns the subtree's root. */
static uint32_t remove_grant(struct store *store, uint32_t item, uint32_t slot)
{
    CHECK(item != 0);
    struct node *node = node_at(store, item);
    if (node->slot != slot) {
        const int side = side_of(store, node, slot);
        node->children[side] = remove_grant(store, node->children[side], slot);
    } else if (node->children[0] == 0 || node->children[1] == 0) {
        const uint32_t child = node->children[node->children[0] == 0];
        item_pool_release(&store->subject_nodes, item);
        return child;
    } else {
        const struct node *next = node_at(store, node->children[1]);
        while (next->children[0] != 0)
            next = node_at(store, next->children[0]);
        node->slot = next->slot;
        node->own = next->own;
        node->children[1] = remove_grant(store, node->children[1], node->slot);
    }
    return balance_subtree(store, item);
}

void subject_index_add(struct store *store, uint32_t slot)
{
    struct index_list *list = index_subject_list(store, slot);
    if (list->root != 0)
        list->root = put_grant(store, list->root, slot);
    else if (list->count > LIMIT_SUBJECT_SCAN)
        for (slot = list->head; slot != 0; slot = links_at(store, slot)->index[INDEX_SUBJECT].next)
            list->root = put_grant(store, list->root, slot);
}

void subject_index_update(struct store *store, uint32_t slot)
{
    if (links_at(store, slot)->has_subject_node)
        subject_index_add(store, slot);
}

void subject_index_remove(struct store *store, uint32_t slot)
{
    if (!links_at(store, slot)->has_subject_node)
        return;
    struct index_list *list = index_subject_list(store, slot);
    list->root = remove_grant(store, list->root, slot);
}

/* --- Searching ---------------------------------------------------------------------------------------------------- */

/* A contiguous range of a tree: the grants of one policy on one resource, or on all resources with one prefix. */
struct range {
    const struct store *store;
    struct subject_search *search;
    string_id policy;
    struct slice resource;
    bool is_prefix;
    string_id visited; /* With `is_once_per_resource`, the last visited resource, at which the range now ends. */
};

/* Returns a negative number if the grant is before the range, a positive one if it is after it, and otherwise 0. */
static int compare_with_range(const struct range *range, uint32_t slot)
{
    const struct grant_record *record = store_record(range->store, slot);
    const struct slice resource = store_string(range->store, record->resource);
    if (record->policy != range->policy)
        return compare_strings(range->store, record->policy, range->policy);
    if (range->visited != 0 && compare_strings(range->store, record->resource, range->visited) >= 0)
        return 1;
    if (range->is_prefix && (range->resource.len == 0 || slice_starts_with(resource, range->resource)))
        return 0;
    return slice_compare(resource, range->resource);
}

/* Visits the selected grants of the subtree in descending order. Returns false if the visitor has stopped. */
static bool search_subtree(struct range *range, uint32_t item)
{
    struct subject_search *search = range->search;
    if (item == 0 || !is_summary_selected(search, &node_at(range->store, item)->subtree))
        return true;
    const struct node *node = node_at(range->store, item);
    const int order = compare_with_range(range, node->slot);
    if (order <= 0 && !search_subtree(range, node->children[1]))
        return false;
    const string_id resource = store_record(range->store, node->slot)->resource;
    if (order == 0 && resource != range->visited && is_summary_selected(search, &node->own)) {
        if (search->is_once_per_resource)
            range->visited = resource;
        if (!search->visit(search, node->slot))
            return false;
    }
    return order < 0 || search_subtree(range, node->children[0]);
}

/* Searches the grants of one policy: those on or within the resource, and then those on each wider pattern. */
static bool search_policy(const struct store *store, struct subject_search *search, uint32_t root, string_id policy)
{
    const struct slice resource = search->resource;
    const bool is_subtree =
        pattern_is_prefix(resource) && (resource.len == 1 || resource.data[resource.len - 2] == '/');
    struct range range = {store, search, policy, slice_of(resource.data, resource.len - is_subtree),
                          .is_prefix = is_subtree || resource.len == 0};
    struct patterns patterns;
    if (!search_subtree(&range, root))
        return false;
    patterns_begin(&patterns, resource);
    for (struct slice pattern; resource.len > 0 && patterns_next(&patterns, &pattern);)
        if (!slice_equal(pattern, resource) && !search_subtree(&(struct range){store, search, policy, pattern}, root))
            return false;
    return true;
}

/* Returns a grant of the first policy after that of the grant `after`, which may be 0, or 0 if there is none. */
static uint32_t find_next_policy(const struct store *store, uint32_t item, uint32_t after)
{
    uint32_t next = 0;
    while (item != 0) {
        const struct node *node = node_at(store, item);
        const bool is_later = after == 0 || compare_strings(store, store_record(store, node->slot)->policy,
                                                            store_record(store, after)->policy) > 0;
        next = is_later ? node->slot : next;
        item = node->children[!is_later];
    }
    return next;
}

/* Adds the string to the first `*n` strings of `set`. Returns false if it was already among them. */
static bool add_to_set(string_id *set, uint32_t *n, string_id string)
{
    for (uint32_t i = 0; i < *n; i++)
        if (set[i] == string)
            return false;
    set[(*n)++] = string;
    return true;
}

static void search_list(const struct store *store, struct subject_search *search, uint32_t tail, string_id policy)
{
    string_id visited[LIMIT_SUBJECT_SCAN];
    uint32_t n_visited = 0;
    for (uint32_t slot = tail; slot != 0; slot = links_at(store, slot)->index[INDEX_SUBJECT].prev) {
        const struct grant_record *record = store_record(store, slot);
        if ((policy == 0 || record->policy == policy) &&
            is_key_selected(search, compute_key(store, slot, search->criterion)) &&
            (search->resource.len == 0 || resource_overlaps(store_string(store, record->resource), search->resource)) &&
            (!search->is_once_per_resource || add_to_set(visited, &n_visited, record->resource)) &&
            !search->visit(search, slot))
            return;
    }
}

void subject_index_search(const struct store *store, struct subject_search *search)
{
    const struct index_list *list = index_find(store, INDEX_SUBJECT, search->subject);
    const string_id policy = strings_find(&store->strings, search->policy);
    CHECK(search->policy.len > 0 || !search->is_once_per_resource);
    if (list == NULL || (search->policy.len > 0 && policy == 0))
        return;
    /* A tree outlives a drop below the limit, but not a restore, so the number of grants selects the method. */
    if (list->count <= LIMIT_SUBJECT_SCAN) {
        search_list(store, search, list->tail, policy);
    } else if (policy != 0) {
        (void)search_policy(store, search, list->root, policy);
    } else {
        uint32_t slot = find_next_policy(store, list->root, 0);
        while (slot != 0 && search_policy(store, search, list->root, store_record(store, slot)->policy))
            slot = find_next_policy(store, list->root, slot);
    }
}
