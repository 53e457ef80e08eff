#include "client/audit/reports/node_gaps.h"

#include "client/audit/reports/use_gaps.h"

/* A tracker has two objects, whose keys are the IDs of grants. "counting" maps the name of each node that counts the
 * grant to the time of its last recorded use. "lost" has the array of the grant's permanent gaps. */

json_t *node_gaps_new(void)
{
    return json_pack("{s:{}, s:{}}", "counting", "lost");
}

/* Returns the member `key` of `object`. If it is missing, `create` provides its value. */
static json_t *require_member(json_t *object, const char *key, json_t *(*create)(void))
{
    if (json_object_get(object, key) == NULL)
        json_object_set_new(object, key, create());
    return json_object_get(object, key);
}

static json_t *create_gap(const char *node, const json_t *last_ms)
{
    return use_gap_new(node, "NODE_LOST", json_integer_value(last_ms),
                       "crashed or lost its quorum while it counted checks, and has no record after this time");
}

void node_gaps_add(json_t *tracker, const struct lapse_grant_use *use)
{
    json_t *counting = json_object_get(tracker, "counting"), *nodes = json_object_get(counting, use->grant_id);
    const json_t *last_ms = json_object_get(nodes, use->point);
    if (use->counting == LAPSE_USE_COUNTING_FINISHED) {
        (void)json_object_del(nodes, use->point);
        if (json_object_size(nodes) == 0)
            (void)json_object_del(counting, use->grant_id);
        return;
    }
    const bool is_start = use->counting == LAPSE_USE_COUNTING_STARTED;
    if (is_start && last_ms != NULL)
        json_array_append_new(require_member(json_object_get(tracker, "lost"), use->grant_id, json_array),
                              create_gap(use->point, last_ms));
    if (is_start || last_ms != NULL)
        json_object_set_new(require_member(counting, use->grant_id, json_object), use->point,
                            json_integer(use->last_ms));
}

bool node_gaps_is_counting(const json_t *tracker, const char *grant_id)
{
    return json_object_get(json_object_get(tracker, "counting"), grant_id) != NULL;
}

void node_gaps_list(const json_t *tracker, const char *grant_id, bool has_ended, json_t *list)
{
    json_t *nodes = has_ended ? json_object_get(json_object_get(tracker, "counting"), grant_id) : NULL, *last_ms;
    const char *node;
    (void)json_array_extend(list, json_object_get(json_object_get(tracker, "lost"), grant_id));
    json_object_foreach (nodes, node, last_ms)
        json_array_append_new(list, create_gap(node, last_ms));
}
