#include "node/edge/report_batch.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/log.h"
#include "base/minmax.h"
#include "node/edge/edge_internal.h"
#include "node/limits.h"

struct gathered_reports {
    struct buf encoded; /* The command's field `reports`. Empty once the batch is submitted. */
    struct batched_report *reports[REPORTS_PER_COMMAND];
    uint32_t n;
};

void report_batch_open(struct edge *edge)
{
    CHECK(uv_timer_init(edge->loop, &edge->reports.timer) == 0);
    edge->reports.timer.data = edge;
}

void report_batch_close(struct edge *edge)
{
    CHECK(edge->reports.gathered == NULL);
    uv_close((uv_handle_t *)&edge->reports.timer, NULL);
}

static void on_batch_written(struct core_call *call)
{
    struct gathered_reports *batch = call->owner;
    const enum lapse_code code = call->error.code;
    /* These two codes mean that no leader has decided in time, which would also happen to a single report. */
    const bool is_rejected = code != LAPSE_OK && code != LAPSE_UNAVAILABLE && code != LAPSE_UNKNOWN;
    const uint64_t rejected = is_rejected ? UINT64_MAX : call->state.rejected_reports;
    if (code == LAPSE_OK && !call->write.repeated)
        log_info("wrote a batch of reports", LOG_U64("reports", batch->n), LOG_U64("revision", call->revision));
    for (uint32_t i = 0; i < batch->n; i++)
        batch->reports[i]->done(batch->reports[i], (rejected >> i & 1) != 0 ? NULL : &call->error);
    free(batch);
    core_call_free(call);
}

bool report_batch_submit(struct edge *edge)
{
    struct gathered_reports *batch = edge->reports.gathered;
    if (batch == NULL)
        return false;
    edge->reports.gathered = NULL;
    CHECK(uv_timer_stop(&edge->reports.timer) == 0);

    struct core_call *call = core_call_new(CORE_REPORTS, "", CALL_TIMEOUT_MS_DEFAULT);
    const struct command command = {.type = COMMAND_RECORD_REPORTS,
                                    .record_reports.reports = buf_slice(&batch->encoded)};
    CHECK(lapse_is_ok(command_encode(&command, &call->write.command)));
    buf_free(&batch->encoded);
    call->requested_us = INT64_MAX;
    for (uint32_t i = 0; i < batch->n; i++)
        call->requested_us = min_i64(call->requested_us, batch->reports[i]->received_us);
    call->owner = batch;
    call->reply_to = &edge->mailbox;
    call->on_response = on_batch_written;
    if (core_submit(edge->core, call))
        return true;
    (void)lapse_fail(&call->error, LAPSE_RESOURCE_EXHAUSTED, "this node is overloaded: retry later");
    core_call_return(call);
    return false;
}

static void on_timeout(uv_timer_t *timer)
{
    (void)report_batch_submit(timer->data);
}

void report_batch_add(struct edge *edge, struct batched_report *report, struct slice command)
{
    struct gathered_reports *batch = edge->reports.gathered;
    if (batch == NULL || !lapse_is_ok(reports_add(&batch->encoded, command))) {
        (void)report_batch_submit(edge);
        batch = edge->reports.gathered = mem_calloc(1, sizeof *batch);
        buf_init(&batch->encoded, REPORTS_BYTES_MAX);
        /* The largest report is a batch of usage records, which has at most LIMIT_USE_BATCH short records. */
        CHECK(lapse_is_ok(reports_add(&batch->encoded, command)));
        CHECK(uv_timer_start(&edge->reports.timer, on_timeout, LIMIT_REPORT_GATHER_MS, 0) == 0);
    }
    batch->reports[batch->n++] = report;
    if (batch->n == REPORTS_PER_COMMAND)
        (void)report_batch_submit(edge);
}

void report_batch_flush(struct edge *edge)
{
    (void)report_batch_submit(edge);
    /* The call has no result. It is freed on the core loop, so it may outlive the edge. If it fails, the reports are
     * written after their usual wait. */
    struct core_call *call = core_call_new(CORE_FLUSH_REPORTS, "", CALL_TIMEOUT_MS_DEFAULT);
    call->awaits_reports = true;
    call->on_response = core_call_free;
    if (!core_submit(edge->core, call))
        core_call_free(call);
}
