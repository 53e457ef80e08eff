/* Reads the recorded denials, for `lapse why` and `lapse denials`. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/calls/denials.h"
#include "node/handlers/handlers_internal.h"

void handle_explain(struct core_call *call)
{
    const struct grant_query *explained = &call->state.explain.query;
    if (!slice_equal(explained->subject, slice_str(call->principal)) &&
        (call->roles & (ROLE_OPERATOR | ROLE_AUDITOR)) == 0) {
        core_call_refuse(call, LAPSE_PERMISSION_DENIED,
                         "only operators and auditors may view the refusals of other principals: ask one of them, or "
                         "query your own refusals");
        return;
    }
    int64_t at_ms = call->state.explain.at_ms, now_ms = call->time_ms;
    if (at_ms <= 0) /* The time is relative to now. */
        at_ms = at_ms < -now_ms ? 0 : now_ms + at_ms;
    const struct denial_query query = {explained->subject, explained->resource, explained->action, at_ms};
    struct explain_response head = {.epoch = call->epoch,
                                    .revision = call->revision,
                                    .time_ms = call->time_ms,
                                    .node_id = call->context->config.node_id,
                                    .subject = explained->subject};
    struct refusal *found = mem_calloc(LIMIT_REFUSALS_FOUND, sizeof *found);
    struct grant nearest;
    bool is_near = false;
    if (explained->resource.len > 0) {
        enum grant_verdict verdict = store_check(core_call_store(call), explained, call->time_ms, &nearest, &is_near);
        head.verdict = slice_str(grant_verdict_name(verdict));
        head.grant = is_near && core_call_may_see(call, &nearest) ? &nearest : NULL;
        head.valid_for_ms = verdict == GRANT_ALLOWS ? nearest.deadline_ms - call->time_ms : 0;
    }
    struct wire_writer writer = wire_writer(&call->response);
    explain_response_write(&writer, &head);
    uint32_t n = denial_table_find(denials_get_table(call->handlers->parts.denials), &query, found);
    for (uint32_t i = 0; i < n; i++)
        refusal_put(&writer, API_FIELD_EXPLAIN_RESPONSE_REFUSALS, &found[i]);
    free(found);
    core_call_finish(call, proto_written(&writer));
}

void handle_denials(struct core_call *call)
{
    const struct core_denials *query = &call->state.denials;
    struct denials *denials = call->handlers->parts.denials;
    const struct denial_filter filter = {query->resource, query->since_ms, query->until_ms};
    struct wire_writer writer = wire_writer(&call->response);
    char token[17] = "";
    list_denials_response_write(
        &writer, &(struct list_denials_response){.epoch = call->epoch,
                                                 .revision = call->revision,
                                                 .time_ms = call->time_ms,
                                                 .node_id = call->context->config.node_id,
                                                 .retained_since_ms = denials_retained_since_ms(denials)});
    if (query->lists_progress)
        denials_request_progress(denials);
    const uint64_t next =
        query->lists_progress
            ? denial_coverage_list(denials_get_coverage(denials), query->cursor, query->page_size, &writer)
            : denial_table_list(denials_get_table(denials), &filter, query->cursor, query->page_size, &writer);
    if (next != 0)
        (void)snprintf(token, sizeof token, "%016" PRIx64, next);
    list_denials_response_write(&writer, &(struct list_denials_response){.next_page_token = slice_str(token)});
    core_call_finish(call, proto_written(&writer));
}
