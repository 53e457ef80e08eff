#include "client/audit/records/use_source.h"

#include "base/check.h"
#include "base/limits.h"
#include "client/audit/records/record_source.h"
#include "client/lib/api.h"

static const struct lapse_audit_callbacks callbacks = {unused_add_record, NULL};

/* Reads the range of the node's records. If that range starts at revision 1, its time is not needed, so a node that is
 * still fetching its oldest records causes no delay. */
static lapse_result read_range(struct lapse_client *client, uint32_t timeout_ms, struct record_range *range,
                               struct lapse_error *error)
{
    struct lapse_audit_head newest;
    lapse_result result = lapse_audit_head(client, NULL, timeout_ms, &newest, error);
    if (!lapse_is_ok(result))
        return result;
    if (newest.oldest_revision == 1 && newest.n_lost == 0)
        range->first = 1;
    else
        result = record_source_first(client, timeout_ms, range, error);
    range->last = newest.head.revision;
    lapse_audit_head_free(&newest);
    return result;
}

lapse_result use_source_points(struct lapse_client *client, uint32_t timeout_ms, struct use_gaps *gaps,
                               struct lapse_error *error)
{
    char token[1024] = "";
    const struct lapse_list_points_args args = {.page_size = LIMIT_PAGE, .page_token = token};
    struct lapse_cluster_status status;
    struct lapse_point_list page;
    struct record_range oldest = {0};
    lapse_result result = lapse_cluster_status(client, NULL, timeout_ms, &status, error);
    if (!lapse_is_ok(result))
        return result;
    do {
        result = lapse_list_points(client, &args, timeout_ms, &page, error);
        if (!lapse_is_ok(result))
            break;
        for (size_t i = 0; i < page.n_points; i++)
            use_gaps_add_point(gaps, &page.points[i]);
        snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_point_list_free(&page);
    } while (*token != '\0');
    if (lapse_is_ok(result))
        result = read_range(client, timeout_ms, &oldest, error);
    if (lapse_is_ok(result))
        use_gaps_listed(gaps, oldest.first > 1 ? oldest.first_ms : 0, status.time_ms);
    lapse_cluster_status_free(&status);
    return result;
}

static lapse_result read_gaps(struct lapse_client *client, uint32_t timeout_ms, const struct record_range *range,
                              uint64_t from_revision, struct unused *unused, struct lapse_error *error)
{
    static const enum lapse_event_type types[] = {LAPSE_EVENT_POINT_FENCED, LAPSE_EVENT_POINT_ENDED,
                                                  LAPSE_EVENT_LEVEL_RAISED, LAPSE_EVENT_EPOCH_STARTED};
    const struct lapse_audit_tail_args wanted = {{.types = types, .n_types = ARRAY_LEN(types)},
                                                 from_revision > range->first ? from_revision : range->first,
                                                 range->last};
    return record_source_read(client, timeout_ms, &wanted, &callbacks, unused, error);
}

lapse_result use_source_gaps(struct lapse_client *client, uint32_t timeout_ms, uint64_t from_revision,
                             struct unused *unused, struct lapse_error *error)
{
    struct record_range range = {0};
    lapse_result result = read_range(client, timeout_ms, &range, error);
    return lapse_is_ok(result) ? read_gaps(client, timeout_ms, &range, from_revision, unused, error) : result;
}

lapse_result use_source_eligibility(struct lapse_client *client, uint32_t timeout_ms, struct unused *unused,
                                    struct lapse_error *error)
{
    char token[1024] = "";
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = token};
    struct lapse_eligibility_list page;
    do {
        lapse_result result = lapse_list_eligibilities(client, &args, timeout_ms, &page, error);
        if (!lapse_is_ok(result))
            return result;
        for (size_t i = 0; i < page.n_eligibilities; i++)
            unused_add_eligibility(unused, &page.eligibilities[i]);
        snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_eligibility_list_free(&page);
    } while (*token != '\0');
    return lapse_ok();
}

lapse_result use_source_all(struct lapse_client *client, uint32_t timeout_ms, int64_t since_ms, struct unused *unused,
                            struct lapse_error *error)
{
    static const enum lapse_grant_state states[] = {LAPSE_STATE_PENDING, LAPSE_STATE_APPROVED, LAPSE_STATE_ACTIVE};
    static const struct lapse_filter live = {.states = states, .n_states = ARRAY_LEN(states)};
    /* A grant's final event contains its uses so far. Later uses follow in USE_RECORDED events. */
    static const enum lapse_event_type types[] = {LAPSE_EVENT_EXPIRED,   LAPSE_EVENT_REVOKED,     LAPSE_EVENT_COMPLETED,
                                                  LAPSE_EVENT_EXHAUSTED, LAPSE_EVENT_DENIED,      LAPSE_EVENT_CANCELLED,
                                                  LAPSE_EVENT_TIMED_OUT, LAPSE_EVENT_USE_RECORDED};
    struct record_source source;
    lapse_result result = use_source_points(client, timeout_ms, unused_gaps(unused), error);
    if (lapse_is_ok(result))
        result = use_source_eligibility(client, timeout_ms, unused, error);
    if (lapse_is_ok(result))
        result = record_source_grants(client, timeout_ms, &live, unused_add_grant, unused, NULL, error);
    if (lapse_is_ok(result))
        result = record_source_open(client, timeout_ms, &source, error);
    if (!lapse_is_ok(result))
        return result;
    const struct record_range *range = &source.range;
    const int64_t from_ms = range->until_ms - since_ms;
    const struct lapse_audit_tail_args wanted = {
        {.types = types, .n_types = ARRAY_LEN(types), .from_ms = from_ms > range->first_ms ? from_ms : 0},
        range->first,
        range->last};
    result = record_source_read(client, timeout_ms, &wanted, &callbacks, unused, error);
    static const enum lapse_event_type activated = LAPSE_EVENT_ACTIVATED;
    static const struct lapse_audit_callbacks for_older = {unused_add_older_record, NULL};
    const int64_t parents_ms = unused_parents_since_ms(unused);
    const struct lapse_audit_tail_args older = {
        {.types = &activated, .n_types = 1, .from_ms = parents_ms > range->first_ms ? parents_ms : 0, .to_ms = from_ms},
        range->first,
        range->last};
    if (lapse_is_ok(result) && parents_ms < wanted.filter.from_ms)
        result = record_source_read(client, timeout_ms, &older, &for_older, unused, error);
    if (lapse_is_ok(result))
        result = read_gaps(client, timeout_ms, range, 0, unused, error);
    record_source_close(&source);
    return result;
}
