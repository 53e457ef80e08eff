/* Sends a guard's messages, in the order of urgency: acks, exposure reports, pings, session reports, uses, batches of
 * use.
 *
 * A node limits the messages of one stream, so a token bucket counts them here. Acks, exposure reports and pings may
 * use the last tokens. */
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/wire.h"
#include "client/lib/guard/ending_times.h"
#include "client/lib/guard/guard_internal.h"
#include "client/lib/guard/limits.h"
#include "proto/command/exposure.h"
#include "proto/command/levels.h"
#include "proto/lapse/v1/enforcement.pb.h"

#define TOKENS_MAX (LIMIT_GUARD_MESSAGES_PER_SECOND / 10)
#define TOKENS_LEFT_TO_ACKS 100
#define PING_GAP_US 60000 /* Minimum interval between pings. A node accepts 20 pings per second. */
#define REPORT_RETRY_US 100000
/* While the cluster refuses session reports, for example because its disks are full, the pause between attempts doubles
 * up to this maximum, and each attempt sends only REFUSED_REPORTS_IN_FLIGHT reports. Otherwise the retries would use up
 * the point's rate limit at its node. */
#define REFUSED_REPORTS_PAUSE_US_MAX 1000000
#define REFUSED_REPORTS_IN_FLIGHT 8u
#define REFUSALS_PAUSE_US 900000

/* --- Messages ----------------------------------------------------------------------------------------------------- */

void guard_registration(const struct lapse_guard *guard, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    const struct guard_settings *settings = &guard->settings;
    size_t mark = wire_begin(&writer, lapse_v1_SubscribeRequest_registration_tag);
    wire_put_bytes(&writer, lapse_v1_Registration_id_tag, slice_str(settings->id));
    wire_put_bytes(&writer, lapse_v1_Registration_instance_tag, slice_of(guard->instance, sizeof guard->instance));
    for (size_t i = 0; i < settings->n_scope; i++)
        wire_put_bytes(&writer, lapse_v1_Registration_scope_tag, slice_str(settings->scope[i]));
    wire_put_uint(&writer, lapse_v1_Registration_lease_ms_tag, settings->lease_ms);
    if (guard->state.complete) {
        wire_put_uint(&writer, lapse_v1_Registration_epoch_tag, guard->state.epoch);
        wire_put_uint(&writer, lapse_v1_Registration_revision_tag, guard->state.revision);
    }
    wire_put_bytes(&writer, lapse_v1_Registration_head_tag, slice_of(guard->head.bytes, guard->head.len));
    wire_put_uint(&writer, lapse_v1_Registration_termination_tag, settings->termination);
    /* The grace period is how long a revocation must wait beyond the lease if this point is unreachable. */
    wire_put_uint(&writer, lapse_v1_Registration_grace_ms_tag,
                  settings->pause_ms +
                      (settings->termination == LAPSE_TERMINATION_ALWAYS ? settings->terminate_timeout_ms : 0));
    wire_put_bytes(&writer, lapse_v1_Registration_address_tag, slice_str(settings->address));
    wire_put_uint(&writer, lapse_v1_Registration_level_tag, level_newest());
    if (guard->state.known.epoch != 0) {
        size_t inner = wire_begin(&writer, lapse_v1_Registration_known_tag);
        wire_put_uint(&writer, lapse_v1_History_epoch_tag, guard->state.known.epoch);
        wire_put_uint(&writer, lapse_v1_History_revision_tag, guard->state.known.revision);
        if (guard->state.known.has_hash)
            wire_put_bytes(&writer, lapse_v1_History_hash_tag,
                           slice_of(guard->state.known.hash, sizeof guard->state.known.hash));
        wire_put_bytes(&writer, lapse_v1_History_cluster_tag, slice_str(link_bound_cluster(guard->client->link)));
        wire_end(&writer, inner);
    }
    wire_put_bytes(&writer, lapse_v1_Registration_process_tag, slice_of(guard->process_id, sizeof guard->process_id));
    wire_put_bytes(&writer, lapse_v1_Registration_advisory_tag, slice_str(settings->advisory));
    wire_put_bytes(&writer, REGISTRATION_LOCATIONS_TAG, buf_slice(&settings->locations));
    wire_put_uint(&writer, lapse_v1_Registration_max_work_ms_tag, settings->max_work_ms);
    wire_put_uint(&writer, lapse_v1_Registration_max_stale_ms_tag, settings->max_stale_ms);
    wire_put_uint(&writer, lapse_v1_Registration_synchronize_first_tag, true);
    wire_put_uint(&writer, lapse_v1_Registration_confined_tag, settings->is_confined);
    wire_end(&writer, mark);
    CHECK(!writer.failed);
}

/* A message that is being encoded. */
struct outgoing_message {
    struct buf bytes;
    struct wire_writer writer;
    size_t mark;
};

/* `tag` selects a member of SubscribeRequest. */
static void send_begin(struct outgoing_message *message, uint32_t tag)
{
    buf_init(&message->bytes, LIMIT_MESSAGE_IN);
    message->writer = wire_writer(&message->bytes);
    message->mark = wire_begin(&message->writer, tag);
}

static void send_end(struct lapse_guard *guard, struct outgoing_message *message)
{
    wire_end(&message->writer, message->mark);
    /* Encoding cannot fail, because each member's size limit is below the limit of the whole message. */
    CHECK(!message->writer.failed);
    if (!grpc_request_send(guard->stream.request, buf_slice(&message->bytes)))
        guard->stream.full = true;
    buf_free(&message->bytes);
    guard->tokens--;
}

/* Returns whether a message that is not urgent may be sent. */
static bool may_send(const struct lapse_guard *guard)
{
    return guard->tokens > TOKENS_LEFT_TO_ACKS && !guard->stream.full;
}

/* --- Acks --------------------------------------------------------------------------------------------------------- */

/* Returns true if all unconfirmed revisions came from pongs. They need no separate acknowledgement, because the next
 * ping confirms them. */
static bool is_quiet(const struct lapse_guard *guard)
{
    const struct guard_stream *stream = &guard->stream;
    return stream->enforced != 0 && stream->enforced == stream->received && stream->enforced >= stream->awaited;
}

/* Limits a revision to those that this stream has delivered, because the node rejects a later one. */
static uint64_t limit_to_stream(const struct lapse_guard *guard, uint64_t revision)
{
    return guard->stream.repeated != 0 && guard->stream.repeated < revision ? guard->stream.repeated : revision;
}

static bool acks_due(const struct lapse_guard *guard)
{
    return !is_quiet(guard) && (limit_to_stream(guard, guard->state.received) != guard->stream.received ||
                                limit_to_stream(guard, guard->state.enforced) != guard->stream.enforced);
}

static bool is_stream_usable(const struct lapse_guard *guard)
{
    const struct guard_stream *stream = &guard->stream;
    return stream->request != NULL && stream->admitted && !stream->half_closed && stream->fault.code == LAPSE_OK;
}

/* Returns whether the cache's revisions may be confirmed. They are meaningless to a node that is about to send a
 * snapshot. */
static bool can_confirm(const struct lapse_guard *guard)
{
    return guard->stream.settled && guard->state.complete && !guard->state.resyncing;
}

void guard_send_acks(struct lapse_guard *guard, int64_t now_us)
{
    int64_t gained = (now_us - guard->tokens_us) * LIMIT_GUARD_MESSAGES_PER_SECOND / 1000000;
    if (gained > 0) {
        guard->tokens_us = now_us;
        guard->tokens = guard->tokens + gained < TOKENS_MAX ? guard->tokens + gained : TOKENS_MAX;
    }
    if (!is_stream_usable(guard) || !can_confirm(guard) || guard->tokens <= 0 || !acks_due(guard))
        return;

    struct guard_stream *stream = &guard->stream;
    const uint64_t received = limit_to_stream(guard, guard->state.received);
    const uint64_t enforced = limit_to_stream(guard, guard->state.enforced);
    CHECK(enforced <= received); /* guard_state_enforce limits `enforced`. */
    struct outgoing_message message;
    send_begin(&message, lapse_v1_SubscribeRequest_ack_tag);
    wire_put_uint(&message.writer, lapse_v1_Ack_received_tag, received);
    wire_put_uint(&message.writer, lapse_v1_Ack_enforced_tag, enforced);
    send_end(guard, &message);
    stream->received = received;
    stream->enforced = enforced;
    if (stream->unconfirmed_us != 0 && enforced >= guard->state.revision) {
        histogram_add(&guard_confirmation_times, guard_now_us(guard) - stream->unconfirmed_us);
        stream->unconfirmed_us = 0;
    }
}

/* --- Pings -------------------------------------------------------------------------------------------------------- */

/* Returns when the next ping is due. Pings to a silent node stop, because they would exceed its rate limit when they
 * arrive together. */
static int64_t next_ping_us(const struct guard_stream *stream)
{
    return stream->pending_pings < GUARD_PINGS ? max_i64(stream->ping_due_us, stream->pinged_us + PING_GAP_US)
                                               : INT64_MAX;
}

static void send_ping(struct lapse_guard *guard)
{
    struct guard_stream *stream = &guard->stream;
    uint64_t confirmed = can_confirm(guard) ? stream->enforced : 0;
    if (confirmed != 0 && is_quiet(guard))
        confirmed = limit_to_stream(guard, guard->state.enforced);
    struct outgoing_message message;
    send_begin(&message, lapse_v1_SubscribeRequest_ping_tag);
    int64_t sent_us = guard_now_us(guard);
    wire_put_uint(&message.writer, lapse_v1_Ping_sequence_tag, guard_state_ping(&guard->state, sent_us));
    wire_put_uint(&message.writer, lapse_v1_Ping_confirmed_tag, confirmed);
    send_end(guard, &message);
    stream->pinged_us = sent_us;
    stream->pending_pings++;
    /* Add a jitter of 10% in either direction, so that points do not ping simultaneously. */
    const int64_t interval_us = guard_ping_interval_us(guard->lease_ms * 1000ll);
    uint32_t spread = (uint32_t)(guard->state.next_ping * 2654435761u ^ (uint32_t)guard->stream.opened_us);
    stream->ping_due_us = sent_us + interval_us - interval_us / 10 + spread % (interval_us / 5);
    if (stream->was_refused)
        stream->ping_due_us =
            min_i64(stream->ping_due_us, sent_us + guard_ping_retry_us(guard->state.valid_until_us - sent_us));
}

uint64_t guard_send_early_ping(struct lapse_guard *guard, struct grpc_request *request, int64_t now_us)
{
    const uint64_t sequence = guard_state_ping(&guard->state, now_us);
    struct outgoing_message message;
    send_begin(&message, lapse_v1_SubscribeRequest_ping_tag);
    wire_put_uint(&message.writer, lapse_v1_Ping_sequence_tag, sequence);
    wire_end(&message.writer, message.mark);
    (void)grpc_request_send(request, buf_slice(&message.bytes));
    buf_free(&message.bytes);
    return sequence;
}

/* --- Sessions ----------------------------------------------------------------------------------------------------- */

/* Sends an exposure report if one is due. Returns when to try again. Call it under the lock. */
static int64_t send_exposures(struct lapse_guard *guard, int64_t now_us)
{
    struct guard_exposures *exposures = &guard->sessions.exposures;
    const uint64_t settled = guard_sessions_settled(&guard->sessions);
    /* A new instance reports at once, because its snapshot can take minutes. Until then, `settled` is 0. */
    const bool may_report = (can_confirm(guard) && guard->stream.repeated == 0) || !guard->state.complete;
    const int64_t due_us = may_report ? guard_exposures_due_us(exposures, settled) : INT64_MAX;
    if (due_us > now_us || guard->tokens <= 0)
        return max_i64(due_us, now_us + 1000);
    struct outgoing_message message;
    send_begin(&message, lapse_v1_SubscribeRequest_exposures_tag);
    guard_exposures_write(exposures, settled, &message.writer);
    send_end(guard, &message);
    return INT64_MAX;
}

/* Sends the queued session reports. Returns when more can be sent. Call it under the lock. */
static int64_t send_reports(struct lapse_guard *guard, int64_t now_us)
{
    struct guard_sessions *sessions = &guard->sessions;
    const uint32_t in_flight_max =
        guard->stream.reports_pause_us == 0 ? LIMIT_GUARD_REPORTS_IN_FLIGHT : REFUSED_REPORTS_IN_FLIGHT;
    while (!TAILQ_EMPTY(&sessions->round_robin) && sessions->n_in_flight < in_flight_max && !guard->stream.full) {
        if (!may_send(guard) || now_us < guard->stream.reports_retry_us)
            return max_i64(now_us + 1000, guard->stream.reports_retry_us);
        const struct session_report *report = session_reports_take(sessions);
        struct outgoing_message message;
        send_begin(&message, report->ended ? lapse_v1_SubscribeRequest_session_ended_tag
                                           : lapse_v1_SubscribeRequest_session_started_tag);
        if (report->ended) {
            wire_put_bytes(&message.writer, lapse_v1_SessionEnded_session_tag,
                           slice_of(report->session, sizeof report->session));
            wire_put_uint(&message.writer, lapse_v1_SessionEnded_ended_ms_tag, (uint64_t)report->ended_ms);
            wire_put_bytes(&message.writer, lapse_v1_SessionEnded_record_tag, slice_str(report->record));
            wire_put_uint(&message.writer, lapse_v1_SessionEnded_tool_call_outcome_tag, report->tool_call_outcome);
            wire_put_uint(&message.writer, lapse_v1_SessionEnded_barrier_tag, report->barrier);
            wire_put_bytes(&message.writer, lapse_v1_SessionEnded_advisory_tag, slice_str(report->advisory));
            wire_put_bytes(&message.writer, lapse_v1_SessionEnded_failure_tag, slice_str(report->failure));
            wire_put_uint(&message.writer, lapse_v1_SessionEnded_sequence_tag, report->sequence);
            wire_put_bytes(&message.writer, lapse_v1_SessionEnded_grant_id_tag, slice_str(report->grant));
            wire_put_bytes(&message.writer, lapse_v1_SessionEnded_description_tag, slice_str(report->description));
            wire_put_uint(&message.writer, lapse_v1_SessionEnded_started_ms_tag, (uint64_t)report->started_ms);
        } else {
            wire_put_bytes(&message.writer, lapse_v1_SessionStarted_session_tag,
                           slice_of(report->session, sizeof report->session));
            wire_put_bytes(&message.writer, lapse_v1_SessionStarted_grant_id_tag, slice_str(report->grant));
            wire_put_bytes(&message.writer, lapse_v1_SessionStarted_description_tag, slice_str(report->description));
            wire_put_uint(&message.writer, lapse_v1_SessionStarted_started_ms_tag, (uint64_t)report->started_ms);
            wire_put_uint(&message.writer, lapse_v1_SessionStarted_sequence_tag, report->sequence);
        }
        send_end(guard, &message);
    }
    return INT64_MAX;
}

/* Pauses the session reports after a refusal. The other refusals of the same attempt do not extend the pause. */
static void pause_reports(struct guard_stream *stream, int64_t now_us)
{
    if (now_us < stream->reports_retry_us)
        return;
    stream->reports_pause_us =
        min_i64(max_i64(2 * stream->reports_pause_us, REPORT_RETRY_US), REFUSED_REPORTS_PAUSE_US_MAX);
    stream->reports_retry_us = now_us + stream->reports_pause_us;
}

bool guard_reports_result(struct lapse_guard *guard, const struct guard_write_result *result)
{
    const enum lapse_code code = (enum lapse_code)result->code;
    const int64_t now_us = guard_now_us(guard);
    const bool is_exposures = strcmp(result->request_id, EXPOSURE_REPORT_ID) == 0;
    if (!is_exposures && !slice_starts_with(slice_str(result->request_id), slice_str(SESSION_REPORT_ID)))
        return false;
    /* These codes reject the report itself, so a retry would fail again. */
    const bool is_final = code == LAPSE_OK || code == LAPSE_INVALID_ARGUMENT || code == LAPSE_PERMISSION_DENIED ||
                          code == LAPSE_NOT_FOUND || code == LAPSE_ALREADY_EXISTS || code == LAPSE_FAILED_PRECONDITION;
    pthread_mutex_lock(&guard->lock);
    if (is_exposures)
        guard_exposures_conclude(&guard->sessions.exposures, code == LAPSE_OK, now_us + REPORT_RETRY_US);
    else
        session_reports_conclude(&guard->sessions, strtoull(result->request_id + strlen(SESSION_REPORT_ID), NULL, 10),
                                 !is_final);
    pthread_mutex_unlock(&guard->lock);
    if (!is_exposures && is_final)
        guard->stream.reports_pause_us = 0;
    else if (!is_exposures)
        pause_reports(&guard->stream, now_us);
    return true;
}

/* --- Uses --------------------------------------------------------------------------------------------------------- */

static void send_uses(struct lapse_guard *guard, int64_t now_us)
{
    for (struct guard_use *use = TAILQ_FIRST(&guard->uses); use != NULL && may_send(guard);
         use = TAILQ_NEXT(use, entry))
        if (!use->sent && !use->done && use->again_us <= now_us) {
            char grant[GRANT_ID_TEXT_SIZE];
            struct outgoing_message message;
            grant_id_format(use->grant, grant);
            send_begin(&message, lapse_v1_SubscribeRequest_use_tag);
            wire_put_bytes(&message.writer, lapse_v1_UseReport_request_id_tag, slice_str(use->request_id));
            wire_put_bytes(&message.writer, lapse_v1_UseReport_grant_id_tag, slice_str(grant));
            wire_put_uint(&message.writer, lapse_v1_UseReport_count_tag, use->count);
            send_end(guard, &message);
            use->sent = use->ever_sent = true;
        }
}

/* Sends a batch of uses if one is ready. Returns when to try again. */
static int64_t send_batch(struct lapse_guard *guard, int64_t now_us)
{
    struct outgoing_message message;
    int64_t due_us = guard_batches_next(guard, now_us);
    if (due_us > now_us)
        return due_us;
    if (guard->batches.bytes.len == 0 || !may_send(guard))
        return guard->stream.full ? INT64_MAX : now_us + 1000;
    send_begin(&message, lapse_v1_SubscribeRequest_use_batch_tag);
    CHECK(lapse_is_ok(buf_append(&message.bytes, guard->batches.bytes.data, guard->batches.bytes.len)));
    send_end(guard, &message);
    guard->stream.has_batch = true;
    return INT64_MAX;
}

/* --- Refusals ----------------------------------------------------------------------------------------------------- */

/* Converts the local time `at_us` to cluster time. Returns 0 if cluster time is unknown. */
static uint64_t moment_ms(const struct lapse_guard *guard, int64_t at_us, int64_t now_us)
{
    int64_t now_ms = guard_state_time_ms(&guard->state, now_us), past_ms = (now_us - at_us) / 1000;
    return now_ms == INT64_MAX || now_ms < past_ms ? 0 : (uint64_t)(now_ms - past_ms);
}

/* Sends recorded denials. They accompany a ping, so they cause no extra wakeup. Each bucket of the denial table
 * contributes at most one row, so a flood of distinct denials neither exceeds the nodes' rate limit nor delays the
 * denials of other subjects. Denials are not acknowledged, and are lost if the node fails. */
static void send_refusals(struct lapse_guard *guard, int64_t now_us)
{
    struct guard_refusal refusal;
    if (now_us < guard->refusals_due_us)
        return;
    guard->refusals_due_us = now_us + REFUSALS_PAUSE_US;
    for (uint32_t set = 0; set < LIMIT_GUARD_REFUSAL_SETS && may_send(guard); set++)
        if (guard_refusals_take(guard->refusals, set, &refusal)) {
            struct outgoing_message message;
            send_begin(&message, lapse_v1_SubscribeRequest_refusal_tag);
            wire_put_bytes(&message.writer, lapse_v1_Refusal_subject_tag, slice_str(refusal.subject));
            wire_put_bytes(&message.writer, lapse_v1_Refusal_resource_tag, slice_str(refusal.resource));
            wire_put_bytes(&message.writer, lapse_v1_Refusal_action_tag, slice_str(refusal.action));
            wire_put_bytes(&message.writer, lapse_v1_Refusal_reason_tag, slice_str(refusal.reason));
            wire_put_bytes(&message.writer, lapse_v1_Refusal_grant_id_tag, slice_str(refusal.grant));
            wire_put_uint(&message.writer, lapse_v1_Refusal_first_ms_tag, moment_ms(guard, refusal.first_us, now_us));
            wire_put_uint(&message.writer, lapse_v1_Refusal_last_ms_tag, moment_ms(guard, refusal.last_us, now_us));
            wire_put_uint(&message.writer, lapse_v1_Refusal_count_tag, refusal.count);
            send_end(guard, &message);
        }
}

/* --- Entry points ------------------------------------------------------------------------------------------------- */

void guard_deregister(struct lapse_guard *guard, bool leaves_work)
{
    struct outgoing_message message;
    guard->refusals_due_us = 0; /* This is the last opportunity to send the recorded denials. */
    send_refusals(guard, guard_now_us(guard));
    send_begin(&message, lapse_v1_SubscribeRequest_goodbye_tag);
    wire_put_uint(&message.writer, lapse_v1_Goodbye_not_ended_tag, leaves_work);
    send_end(guard, &message);
    grpc_request_half_close(guard->stream.request);
    guard->stream.half_closed = true;
}

int64_t guard_send_due(struct lapse_guard *guard, int64_t now_us)
{
    const struct guard_stream *stream = &guard->stream;
    if (!is_stream_usable(guard))
        return INT64_MAX;
    guard_send_acks(guard, now_us);
    if (now_us >= next_ping_us(stream)) {
        send_ping(guard);
        send_refusals(guard, now_us);
    }
    int64_t due_us = next_ping_us(stream);
    pthread_mutex_lock(&guard->lock);
    due_us = min_i64(due_us, send_exposures(guard, now_us));
    due_us = min_i64(due_us, send_reports(guard, now_us));
    send_uses(guard, now_us);
    const struct guard_use *use = TAILQ_FIRST(&guard->uses);
    while (use != NULL && (use->sent || use->done))
        use = TAILQ_NEXT(use, entry);
    bool waits = use != NULL && !stream->full;
    pthread_mutex_unlock(&guard->lock);
    if ((waits || (acks_due(guard) && can_confirm(guard))) && now_us + 1000 < due_us)
        due_us = now_us + 1000; /* Wait until the rate limiter's token bucket has refilled. */
    return min_i64(due_us, send_batch(guard, now_us));
}
