/* Reports the guard's denials to its node (docs/design/audit.md#denials).
 *
 *   a pong renews the lease --> the overflow --> rows --> DenialProgress; at most LIMIT_REFUSALS_PER_REPORT messages
 *
 * A report directly follows a renewal, which shows that the node runs and has a quorum. The denials of an outage thus
 * stay in the table until the outage is over. Reports are not acknowledged or repeated. DenialProgress numbers the rows
 * instead, so that a reader detects every loss. */
#include "base/minmax.h"
#include "client/lib/guard/guard_thread.h"
#include "client/lib/guard/stream/guard_loop.h"
#include "client/lib/guard/view/guard_refusals.h"
#include "proto/lapse/v1/enforcement.pb.h"

/* Minimum interval between reports. */
#define PAUSE_US 800000
/* Maximum interval between reports, which bounds how far a gap extends into the time before a crash. */
#define IDLE_US 60000000
/* Maximum number of rows in a report to a node that does not accept DenialProgress. Its rate limit is lower. */
#define ROWS_WITHOUT_PROGRESS 32u

static int64_t to_cluster_ms(const struct guard_denials *denials, int64_t local_us)
{
    return denials->offset_ms == 0 ? 0 : max_i64(local_us / 1000 + denials->offset_ms, 0);
}

void guard_denials_init(struct lapse_guard *guard, bool is_inherited)
{
    guard->loop->denials =
        (struct guard_denials){.progress.inherited = is_inherited, .started_us = guard_now_us(guard)};
}

void guard_record_gap(struct lapse_guard *guard, const char *reason, int64_t since_us)
{
    const int64_t now_us = guard_now_us(guard);
    const struct guard_denial gap = {
        .reason = slice_str(reason), .is_observed = true, .duration_us = max_i64(now_us - since_us, 0)};
    guard_refusals_count(guard->refusals, &gap, now_us);
}

void guard_withhold_reports_from(struct lapse_guard *guard, int64_t time_us)
{
    const int64_t previous_us = atomic_exchange(&guard->loop->denials.withhold_us, time_us);
    if (previous_us != 0 && guard_now_us(guard) >= previous_us)
        guard_wake(guard);
}

void guard_denials_on_pong(struct lapse_guard *guard, const struct guard_pong *pong)
{
    struct guard_denials *denials = &guard->loop->denials;
    struct guard_sender *sender = &guard->loop->stream.sender;
    if (pong->time_us == 0)
        return;
    denials->offset_ms = (pong->time_us - guard->loop->stream.last_contact_us) / 1000;
    if (denials->progress.started_ms == 0)
        denials->progress.started_ms = denials->sent_ms = to_cluster_ms(denials, denials->started_us);
    sender->may_report_denials = true;
    sender->accepts_denial_progress = pong->accepts_denial_progress;
    sender->requests_denial_progress = pong->requests_denial_progress;
}

static void send_row(struct lapse_guard *guard, const struct guard_refusal *row)
{
    struct guard_denials *denials = &guard->loop->denials;
    const struct lapse_refusal refusal = {.subject = row->subject,
                                          .resource = row->resource,
                                          .action = row->action,
                                          .reason = row->reason,
                                          .grant_id = row->grant,
                                          .first_ms = to_cluster_ms(denials, row->total.first_us),
                                          .last_ms = to_cluster_ms(denials, row->total.last_us),
                                          .count = row->total.count,
                                          .observed = row->is_observed,
                                          .terminated = row->is_termination};
    denials->progress.refusals_sent++;
    /* An older node would store any other row as a denied check. The row's number reveals that it is missing. */
    if (guard->loop->stream.sender.accepts_denial_progress || (!row->is_observed && !row->is_termination))
        guard_send_request(guard, lapse_v1_SubscribeRequest_refusal_tag, &schema_refusal, &refusal);
}

void guard_denials_send(struct lapse_guard *guard, int64_t now_us, bool is_closing)
{
    struct guard_denials *denials = &guard->loop->denials;
    struct lapse_denial_progress *progress = &denials->progress;
    struct guard_sender *sender = &guard->loop->stream.sender;
    struct guard_refusal row;
    const bool is_due = sender->may_report_denials && now_us >= denials->earliest_us && guard_may_send(guard) &&
                        !guard_withholds_reports(guard);
    sender->may_report_denials = false;
    if (!is_due && !is_closing)
        return;

    const uint32_t rows_max = sender->accepts_denial_progress ? LIMIT_REFUSALS_PER_REPORT : ROWS_WITHOUT_PROGRESS;
    progress->refusals_before = progress->refusals_sent;
    if (guard_refusals_take_overflow(guard->refusals, &row))
        send_row(guard, &row);
    while (progress->refusals_sent - progress->refusals_before < rows_max - 1 && guard_may_send(guard) &&
           guard_refusals_take(guard->refusals, &row))
        send_row(guard, &row);
    if (progress->refusals_sent == progress->refusals_before && !is_closing && !sender->requests_denial_progress &&
        now_us < denials->idle_us)
        return;

    const int64_t oldest_us = guard_refusals_oldest_us(guard->refusals);
    progress->from_ms = denials->sent_ms;
    progress->through_ms = to_cluster_ms(denials, min_i64(oldest_us, now_us));
    progress->last = is_closing && oldest_us == INT64_MAX;
    if (sender->accepts_denial_progress)
        guard_send_request(guard, lapse_v1_SubscribeRequest_denial_progress_tag, &schema_denial_progress, progress);
    denials->sent_ms = to_cluster_ms(denials, guard_now_us(guard));
    denials->earliest_us = now_us + PAUSE_US;
    denials->idle_us = now_us + IDLE_US;
    if (oldest_us < now_us) /* With a long lease, the remaining rows need an earlier pong. */
        sender->ping_due_us = min_i64(sender->ping_due_us, denials->earliest_us);
}
