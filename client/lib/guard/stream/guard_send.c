/* Sends a guard's messages, in the order of urgency: acks, exposure reports, pings, session reports, uses, batches of
 * use, denials.
 *
 * A node limits the messages of one stream, so a token bucket counts them here. Acks, exposure reports and pings may
 * use the last tokens. Session reports can have a long backlog, so they leave further tokens to all other messages. */
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/wire.h"
#include "client/lib/guard/ending_times.h"
#include "client/lib/guard/limits.h"
#include "client/lib/guard/stream/guard_loop.h"
#include "proto/command/exposure.h"
#include "proto/command/levels.h"
#include "proto/lapse/v1/enforcement.pb.h"

#define TOKENS_MAX (LIMIT_GUARD_MESSAGES_PER_SECOND / 10)
#define TOKENS_LEFT_TO_ACKS 100
#define TOKENS_LEFT_BY_REPORTS 200
#define PING_GAP_US 60000 /* Minimum interval between pings. A node accepts 20 pings per second. */
/* Minimum interval before a ping that only reports that sessions have become unlisted, or are listed again. */
#define UNLISTED_PING_GAP_US 250000
#define REPORT_RETRY_US 100000
/* While the cluster refuses session reports, for example because its disks are full, the pause between attempts doubles
 * up to this maximum, and each attempt sends only REFUSED_REPORTS_IN_FLIGHT reports. Otherwise the retries would use up
 * the point's rate limit at its node. */
#define REFUSED_REPORTS_PAUSE_US_MAX 1000000
#define REFUSED_REPORTS_IN_FLIGHT 8u

/* --- Messages ----------------------------------------------------------------------------------------------------- */

/* Appends a SubscribeRequest whose member `tag` is `member`. Encoding cannot fail, because each member's size limit is
 * below the limit of the whole message. */
static void encode_request(struct buf *out, uint32_t tag, const struct codec_message *schema, const void *member)
{
    struct wire_writer writer = wire_writer(out);
    const size_t mark = wire_begin(&writer, tag);
    CHECK(lapse_is_ok(codec_encode(schema, member, out)));
    wire_end(&writer, mark);
    CHECK(!writer.failed);
}

void guard_registration(const struct lapse_guard *guard, struct buf *out)
{
    const struct guard_settings *settings = &guard->settings;
    const struct guard_state *state = &guard->writer->state;
    const char *scope[LIMIT_SCOPE_PATTERNS];
    for (size_t i = 0; i < settings->n_scope; i++)
        scope[i] = settings->scope[i];
    struct guard_registration registration = {
        .id = settings->id,
        .instance = {guard->loop->instance, sizeof guard->loop->instance},
        .scope = scope,
        .n_scope = settings->n_scope,
        .lease_ms = settings->lease_ms,
        .epoch = state->complete ? state->epoch : 0,
        .revision = state->complete ? state->revision : 0,
        .ack = {.received = state->received, .enforced = state->enforced},
        .head = {guard->loop->head.bytes, guard->loop->head.len},
        .termination = settings->termination,
        /* The grace period is how long a revocation must wait beyond the lease if this point is unreachable. */
        .grace_ms = settings->pause_ms +
                    (settings->termination == LAPSE_TERMINATION_ALWAYS ? settings->terminate_timeout_ms : 0),
        .address = settings->address,
        .level = level_newest(),
        .process = {guard->process_id, sizeof guard->process_id},
        .advisory = settings->advisory,
        .locations = {settings->locations.data, settings->locations.len},
        .max_work_ms = settings->max_work_ms,
        .max_stale_ms = settings->max_stale_ms,
        .synchronize_first = true,
        .confined = settings->is_confined,
        .supervised_units = settings->supervised_units,
        .lists_presenters = settings->lists_presenters,
        .boot_id = {settings->boot_id, settings->boot_id_len}};
    if (state->known.epoch != 0)
        registration.known =
            (struct lapse_history){.epoch = state->known.epoch,
                                   .revision = state->known.revision,
                                   .hash = {state->known.hash, state->known.has_hash ? sizeof state->known.hash : 0},
                                   .cluster = link_bound_cluster(guard->client->link)};
    encode_request(out, lapse_v1_SubscribeRequest_registration_tag, &schema_guard_registration, &registration);
}

/* Sends an encoded SubscribeRequest on the guard's stream, and frees `bytes`. */
static void send_bytes(struct lapse_guard *guard, struct buf *bytes)
{
    if (!grpc_request_send(guard->loop->stream.attempt.request, buf_slice(bytes)))
        guard->loop->stream.sender.is_full = true;
    buf_free(bytes);
    guard->loop->tokens--;
    guard->loop->stream.sender.was_report_last = false;
}

void guard_send_request(struct lapse_guard *guard, uint32_t tag, const struct codec_message *schema, const void *member)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    encode_request(&bytes, tag, schema, member);
    send_bytes(guard, &bytes);
}

bool guard_may_send(const struct lapse_guard *guard)
{
    return guard->loop->tokens > TOKENS_LEFT_TO_ACKS && !guard->loop->stream.sender.is_full;
}

/* --- Acks --------------------------------------------------------------------------------------------------------- */

/* Returns true if all unconfirmed revisions came from pongs. They need no separate acknowledgement, because the next
 * ping confirms them. */
static bool is_quiet(const struct lapse_guard *guard)
{
    const struct guard_sender *sender = &guard->loop->stream.sender;
    return sender->enforced != 0 && sender->enforced == sender->received &&
           sender->enforced >= guard->loop->stream.awaited;
}

/* Limits a revision to those that this stream has delivered, because the node rejects a later one. */
static uint64_t limit_to_stream(const struct lapse_guard *guard, uint64_t revision)
{
    return min_u64(guard->loop->stream.delivered, revision);
}

static bool acks_due(const struct lapse_guard *guard)
{
    return !is_quiet(guard) &&
           (limit_to_stream(guard, guard->writer->state.received) != guard->loop->stream.sender.received ||
            limit_to_stream(guard, guard->writer->state.enforced) != guard->loop->stream.sender.enforced);
}

/* Returns whether the cache's revisions may be confirmed. They are meaningless to a node that is about to send a
 * snapshot. */
static bool can_confirm(const struct lapse_guard *guard)
{
    return guard->loop->stream.state == GUARD_STREAM_ESTABLISHED && guard->writer->state.complete &&
           !guard->writer->state.resyncing;
}

static void send_acks(struct lapse_guard *guard, int64_t now_us)
{
    int64_t gained = (now_us - guard->loop->tokens_us) * LIMIT_GUARD_MESSAGES_PER_SECOND / 1000000;
    if (gained > 0) {
        guard->loop->tokens_us = now_us;
        guard->loop->tokens = guard->loop->tokens + gained < TOKENS_MAX ? guard->loop->tokens + gained : TOKENS_MAX;
    }
    if (!guard_stream_is_usable(&guard->loop->stream) || !can_confirm(guard) || guard->loop->tokens <= 0 ||
        !acks_due(guard))
        return;

    struct guard_sender *sender = &guard->loop->stream.sender;
    const struct guard_ack ack = {.received = limit_to_stream(guard, guard->writer->state.received),
                                  .enforced = limit_to_stream(guard, guard->writer->state.enforced)};
    CHECK(ack.enforced <= ack.received); /* guard_state_enforce limits `enforced`. */
    /* Record the sample first, so that it is visible by the time a revocation that waits for it returns. */
    if (sender->unconfirmed_us != 0 && ack.enforced >= guard->loop->stream.delivered) {
        histogram_add(&guard_confirmation_times, guard_now_us(guard) - sender->unconfirmed_us);
        sender->unconfirmed_us = 0;
    }
    guard_send_request(guard, lapse_v1_SubscribeRequest_ack_tag, &schema_guard_ack, &ack);
    sender->received = ack.received;
    sender->enforced = ack.enforced;
}

/* Repeats the last acknowledgement with `closing` once lapse_guard_close waits for the reports, so that the cluster
 * stops delaying them. */
static void announce_close(struct lapse_guard *guard)
{
    struct guard_sender *sender = &guard->loop->stream.sender;
    if (!guard->loop->batches.is_closing || sender->has_announced_close)
        return;
    const struct guard_ack ack = {.received = sender->received, .enforced = sender->enforced, .closing = true};
    guard_send_request(guard, lapse_v1_SubscribeRequest_ack_tag, &schema_guard_ack, &ack);
    sender->has_announced_close = true;
}

/* --- Pings -------------------------------------------------------------------------------------------------------- */

/* Returns when the next ping is due. Pings to a silent node stop, because they would exceed its rate limit when they
 * arrive together. */
static int64_t next_ping_us(const struct guard_sender *sender)
{
    return sender->pending_pings < GUARD_PINGS ? max_i64(sender->ping_due_us, sender->pinged_us + PING_GAP_US)
                                               : INT64_MAX;
}

/* Returns Ping.problem, which is a static string or `buffer`. */
static const char *describe_problem(struct lapse_guard *guard, int64_t now_us, char buffer[LIMIT_POINT_PROBLEM + 1])
{
    guard_mutex_lock(guard);
    memcpy(buffer, guard->shared->problem, sizeof guard->shared->problem);
    if (buffer[0] == '\0' && guard_cache_refused(guard->shared->current.cache) > 0)
        cstr_append(buffer, sizeof guard->shared->problem,
                    "its cache was full, so it denies valid grants; restart it with a larger point.grants-max");
    else if (buffer[0] == '\0' && guard_session_time(guard).ms < guard->shared->sessions.overload_until_ms)
        cstr_append(buffer, sizeof guard->shared->problem,
                    "it rejects users within their share, because it has too many %s",
                    guard->shared->sessions.overload);
    guard_mutex_unlock(guard);
    const bool is_stale = guard_state_phase(&guard->writer->state, now_us) == GUARD_STALE;
    return buffer[0] == '\0' && is_stale ? "its lease has expired, so it denies all access" : buffer;
}

/* Returns Ping.unlisted_sessions. It includes the reports that the cluster currently refuses. */
static uint32_t count_unlisted_sessions(struct lapse_guard *guard)
{
    guard_mutex_lock(guard);
    const struct guard_sessions *sessions = &guard->shared->sessions;
    const uint32_t n =
        sessions->n_unlisted + (guard->loop->stream.sender.reports_pause_us != 0 ? sessions->n_reports : 0);
    guard_mutex_unlock(guard);
    return n;
}

/* Returns when to ping again while the node refuses renewals. */
static int64_t compute_retry_time(const struct lapse_guard *guard, int64_t now_us)
{
    return now_us + guard_ping_retry_us(guard_lease_us(guard), guard->writer->state.valid_until_us - now_us,
                                        guard->loop->stream.sender.retries);
}

static void send_ping(struct lapse_guard *guard)
{
    struct guard_sender *sender = &guard->loop->stream.sender;
    uint64_t confirmed = can_confirm(guard) ? sender->enforced : 0;
    if (confirmed != 0 && is_quiet(guard))
        confirmed = limit_to_stream(guard, guard->writer->state.enforced);
    const int64_t sent_us = guard_now_us(guard);
    char problem[LIMIT_POINT_PROBLEM + 1];
    const struct guard_ping ping = {.sequence = guard_state_ping(&guard->writer->state, sent_us),
                                    .confirmed = confirmed,
                                    .problem = describe_problem(guard, sent_us, problem),
                                    .reaches_only_one_node = guard->reaches_only_one_node,
                                    .unlisted_sessions = count_unlisted_sessions(guard)};
    guard_send_request(guard, lapse_v1_SubscribeRequest_ping_tag, &schema_guard_ping, &ping);
    sender->has_unlisted = ping.unlisted_sessions > 0;
    sender->pinged_us = sent_us;
    sender->pending_pings++;
    /* Add a jitter of 10% in either direction, so that points do not ping simultaneously. */
    const int64_t interval_us = guard_ping_interval_us(guard_lease_us(guard));
    uint32_t spread =
        (uint32_t)(guard->writer->state.next_ping * 2654435761u ^ (uint32_t)guard->loop->stream.attempt.opened_us);
    sender->ping_due_us = sent_us + interval_us - interval_us / 10 + spread % (interval_us / 5);
    sender->retries = sender->was_refused ? sender->retries + 1 : 0;
    if (sender->was_refused)
        sender->ping_due_us = min_i64(sender->ping_due_us, compute_retry_time(guard, sent_us));
}

void guard_send_on_pong(struct lapse_guard *guard, bool is_refused)
{
    struct guard_sender *sender = &guard->loop->stream.sender;
    const int64_t arrived_us = guard->loop->stream.last_contact_us,
                  left_us = guard->writer->state.valid_until_us - arrived_us;
    sender->was_refused = is_refused || left_us <= 0;
    /* A shortened renewal needs an earlier ping, so that the next renewal arrives before it is overdue. */
    sender->ping_due_us = min_i64(sender->ping_due_us, sender->was_refused ? compute_retry_time(guard, arrived_us)
                                                                           : arrived_us + left_us * 3 / 8);
}

uint64_t guard_send_early_ping(struct lapse_guard *guard, struct grpc_request *request, int64_t now_us)
{
    char problem[LIMIT_POINT_PROBLEM + 1];
    const struct guard_ping ping = {.sequence = guard_state_ping(&guard->writer->state, now_us),
                                    .problem = describe_problem(guard, now_us, problem),
                                    .unlisted_sessions = count_unlisted_sessions(guard)};
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    encode_request(&bytes, lapse_v1_SubscribeRequest_ping_tag, &schema_guard_ping, &ping);
    (void)grpc_request_send(request, buf_slice(&bytes));
    buf_free(&bytes);
    return ping.sequence;
}

/* --- Sessions ----------------------------------------------------------------------------------------------------- */

/* Sends an exposure report if one is due. Returns when to try again. */
GUARD_NEEDS_MUTEX
static int64_t send_exposures(struct lapse_guard *guard, int64_t now_us)
{
    struct guard_exposures *exposures = &guard->shared->sessions.exposures;
    const uint64_t settled = guard_sessions_settled(&guard->shared->sessions);
    /* A new instance reports at once, because its snapshot can take minutes. Until then, `settled` is 0. */
    const bool may_report = can_confirm(guard) || !guard->writer->state.complete;
    const int64_t due_us = may_report ? guard_exposures_due_us(exposures, settled) : INT64_MAX;
    if (due_us > now_us || guard->loop->tokens <= 0)
        return max_i64(due_us, now_us + 1000);
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    struct wire_writer writer = wire_writer(&bytes);
    const size_t mark = wire_begin(&writer, lapse_v1_SubscribeRequest_exposures_tag);
    guard_exposures_write(exposures, settled, &writer);
    wire_end(&writer, mark);
    CHECK(!writer.failed);
    send_bytes(guard, &bytes);
    return INT64_MAX;
}

static void send_session_started(struct lapse_guard *guard, const struct session_report *report)
{
    const struct guard_session_started started = {.session = {report->session, sizeof report->session},
                                                  .grant_id = report->grant,
                                                  .description = report->description,
                                                  .started_ms = report->started_ms,
                                                  .sequence = report->sequence};
    guard_send_request(guard, lapse_v1_SubscribeRequest_session_started_tag, &schema_guard_session_started, &started);
}

static void send_session_ended(struct lapse_guard *guard, const struct session_report *report)
{
    const struct guard_session_ended ended = {.session = {report->session, sizeof report->session},
                                              .ended_ms = report->ended_ms,
                                              .record = report->record,
                                              .tool_call_outcome = report->tool_call_outcome,
                                              .barrier = report->barrier,
                                              .advisory = report->advisory,
                                              .failure = report->failure,
                                              .sequence = report->sequence,
                                              .grant_id = report->grant,
                                              .description = report->description,
                                              .started_ms = report->started_ms};
    guard_send_request(guard, lapse_v1_SubscribeRequest_session_ended_tag, &schema_guard_session_ended, &ended);
}

/* Sends the queued session reports. Returns when more can be sent. */
GUARD_NEEDS_MUTEX
static int64_t send_reports(struct lapse_guard *guard, int64_t now_us)
{
    struct guard_sessions *sessions = &guard->shared->sessions;
    struct guard_sender *sender = &guard->loop->stream.sender;
    const uint32_t in_flight_max =
        sender->reports_pause_us == 0 ? LIMIT_GUARD_REPORTS_IN_FLIGHT : REFUSED_REPORTS_IN_FLIGHT;
    while (!TAILQ_EMPTY(&sessions->round_robin) && sessions->n_in_flight < in_flight_max && !sender->is_full) {
        /* One report may follow each other message, so that those cannot starve the reports either. */
        const bool must_yield = sender->was_report_last && guard->loop->tokens <= TOKENS_LEFT_BY_REPORTS;
        if (!guard_may_send(guard) || must_yield || now_us < sender->reports_retry_us)
            return max_i64(now_us + 1000, sender->reports_retry_us);
        const struct session_report *report = session_reports_take(sessions);
        if (report->ended)
            send_session_ended(guard, report);
        else
            send_session_started(guard, report);
        sender->was_report_last = true;
    }
    return INT64_MAX;
}

/* Pauses the session reports after a refusal. The other refusals of the same attempt do not extend the pause. */
static void pause_reports(struct guard_sender *sender, int64_t now_us)
{
    if (now_us < sender->reports_retry_us)
        return;
    sender->reports_pause_us =
        min_i64(max_i64(2 * sender->reports_pause_us, REPORT_RETRY_US), REFUSED_REPORTS_PAUSE_US_MAX);
    sender->reports_retry_us = now_us + sender->reports_pause_us;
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
    guard_mutex_lock(guard);
    if (is_exposures) {
        guard_exposures_conclude(&guard->shared->sessions.exposures, code == LAPSE_OK, now_us + REPORT_RETRY_US);
        CHECK(pthread_cond_broadcast(&guard->changed) == 0); /* guard_list_presenter waits for this result. */
    } else {
        session_reports_conclude(&guard->shared->sessions,
                                 strtoull(result->request_id + strlen(SESSION_REPORT_ID), NULL, 10), !is_final);
    }
    guard_mutex_unlock(guard);
    if (!is_exposures && is_final)
        guard->loop->stream.sender.reports_pause_us = 0;
    else if (!is_exposures)
        pause_reports(&guard->loop->stream.sender, now_us);
    return true;
}

/* --- Uses --------------------------------------------------------------------------------------------------------- */

GUARD_NEEDS_MUTEX
static void send_uses(struct lapse_guard *guard, int64_t now_us)
{
    for (struct guard_use *use = TAILQ_FIRST(&guard->shared->uses); use != NULL && guard_may_send(guard);
         use = TAILQ_NEXT(use, entry))
        if (!use->sent && !use->done && use->again_us <= now_us) {
            char grant[GRANT_ID_TEXT_SIZE];
            grant_id_format(use->grant, grant);
            const struct guard_use_report report = {.request_id = use->request_id,
                                                    .grant_id = grant,
                                                    .count = use->count,
                                                    .long_running = use->retainer != NULL};
            guard_send_request(guard, lapse_v1_SubscribeRequest_use_tag, &schema_guard_use_report, &report);
            use->sent = use->ever_sent = true;
        }
}

/* Sends a batch of uses if one is ready. Returns when to try again. */
static int64_t send_batch(struct lapse_guard *guard, int64_t now_us)
{
    int64_t due_us = guard_batches_next(guard, now_us);
    if (due_us > now_us)
        return due_us;
    if (guard->loop->batches.bytes.len == 0 || !guard_may_send(guard))
        return guard->loop->stream.sender.is_full ? INT64_MAX : now_us + 1000;
    static const struct codec_message encoded = {.is_opaque = true};
    const struct lapse_bytes batch = {guard->loop->batches.bytes.data, guard->loop->batches.bytes.len};
    guard_send_request(guard, lapse_v1_SubscribeRequest_use_batch_tag, &encoded, &batch);
    guard->loop->stream.sender.has_batch = true;
    return INT64_MAX;
}

/* --- Entry points ------------------------------------------------------------------------------------------------- */

void guard_deregister(struct lapse_guard *guard, bool leaves_work)
{
    const struct guard_deregistration deregistration = {.not_ended = leaves_work};
    guard_denials_send(guard, guard_now_us(guard), true);
    guard_send_request(guard, lapse_v1_SubscribeRequest_goodbye_tag, &schema_guard_deregistration, &deregistration);
}

int64_t guard_send_due(struct lapse_guard *guard, int64_t now_us)
{
    struct guard_sender *sender = &guard->loop->stream.sender;
    if (!guard_stream_is_usable(&guard->loop->stream))
        return INT64_MAX;
    send_acks(guard, now_us);
    announce_close(guard);
    if (sender->has_unlisted != (count_unlisted_sessions(guard) > 0)) /* The next renewal can be many seconds away. */
        sender->ping_due_us = min_i64(sender->ping_due_us, sender->pinged_us + UNLISTED_PING_GAP_US);
    if (now_us >= next_ping_us(sender))
        send_ping(guard);
    int64_t due_us = next_ping_us(sender);
    guard_mutex_lock(guard);
    due_us = min_i64(due_us, send_exposures(guard, now_us));
    due_us = min_i64(due_us, send_reports(guard, now_us));
    send_uses(guard, now_us);
    const struct guard_use *use = TAILQ_FIRST(&guard->shared->uses);
    while (use != NULL && (use->sent || use->done))
        use = TAILQ_NEXT(use, entry);
    bool waits = use != NULL && !sender->is_full;
    guard_mutex_unlock(guard);
    if ((waits || (acks_due(guard) && can_confirm(guard))) && now_us + 1000 < due_us)
        due_us = now_us + 1000; /* Wait until the rate limiter's token bucket has refilled. */
    due_us = min_i64(due_us, send_batch(guard, now_us));
    guard_denials_send(guard, now_us, false);
    return min_i64(due_us, next_ping_us(sender));
}
