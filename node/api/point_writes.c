/* Writes a point's registration, sessions and uses to the log.
 *
 *   point_write_begin --> waiting --slot free--> asked (at the core) --response--> results --writable--> sent
 *                            |                                     '-> log (refused sessions), point_registered
 *                            '--too many: the stream is closed
 *
 * Writes start in order, but several are in flight at once. The start and the end of one session are never in flight
 * together, so that the end cannot overtake the start if the leader changes in between.
 *
 * The streams of an edge share LIMIT_EDGE_POINT_WRITES slots at the core. When all are taken, the streams queue for the
 * next free one. The queue is round-robin over principals, and then over a principal's streams, one slot at a time.
 * Thus a thousand streams with fifty reports each delay neither a stream with one report nor another caller's write.
 *
 * The registration of a reconnecting point takes no slot, and must not wait, because the point's lease is running out.
 * It is only checked against the store (docs/design/replication.md#commands-that-change-nothing). It must never enter
 * the log, where it would register an instance that has ended meanwhile. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/api/limits.h"
#include "node/api/point_stream.h"
#include "proto/api/encode.h"

static void append_write(struct point_write_list *list, struct point_write *write)
{
    TAILQ_INSERT_TAIL(&list->writes, write, link);
    list->n++;
}

static void remove_write(struct point_write_list *list, struct point_write *write)
{
    CHECK(list->n > 0);
    TAILQ_REMOVE(&list->writes, write, link);
    list->n--;
}

static void drop_all(struct point_write_list *list)
{
    while (list->n > 0) {
        struct point_write *write = TAILQ_FIRST(&list->writes);
        remove_write(list, write);
        point_write_free(write);
    }
}

struct point_write *point_write_new(struct point_stream *stream, enum point_write_kind kind)
{
    struct point_write *write = mem_calloc(1, sizeof *write);
    write->stream = stream;
    write->kind = kind;
    write->received_us = clock_boot_us();
    buf_init(&write->command, LIMIT_COMMAND_BYTES);
    return write;
}

void point_write_free(struct point_write *write)
{
    if (write == NULL)
        return;
    const struct subscription *subscription = &write->stream->subscription;
    if (write->held > 0)
        admission_unhold(subscription->edge->admission, subscription->entry, write->held);
    buf_free(&write->command);
    free(write);
}

/* --- Outcomes ----------------------------------------------------------------------------------------------------- */

static void send_results(struct point_stream *stream)
{
    while (stream->results.n > 0 && stream->subscription.writable) {
        struct point_write *write = TAILQ_FIRST(&stream->results.writes);
        remove_write(&stream->results, write);
        stream->has_batch = stream->has_batch && write->kind != POINT_WRITE_USE_BATCH;
        stream->has_report = stream->has_report && write->kind != POINT_WRITE_EXPOSURES;
        struct buf bytes;
        buf_init(&bytes, LIMIT_MESSAGE_OUT);
        bool spent = write->outcome.code == LAPSE_OK;
        subscription_send(
            &stream->subscription,
            PROTO_ENCODE(&bytes, subscribe_response, .epoch = stream->subscription.epoch,
                         .write_result =
                             &(struct point_write_result){slice_str(write->request_id), (uint32_t)write->outcome.code,
                                                          slice_str(spent ? "" : write->outcome.message)}),
            &bytes);
        point_write_free(write);
    }
}

/* Frees `write`, or keeps it until its result is sent to the point. */
static void complete_write(struct point_stream *stream, struct point_write *write, const struct lapse_error *outcome,
                           uint64_t revision)
{
    if (write->kind == POINT_WRITE_SESSION && outcome->code != LAPSE_OK) {
        metric_add(METRIC_POINT_REPORTS_REFUSED, 1);
        point_log_warning(stream, "cannot record a session that an enforcement point reported", outcome->message);
    }
    if (write->request_id[0] != '\0') {
        write->outcome = *outcome;
        append_write(&stream->results, write);
        send_results(stream);
        return;
    }
    if (write->kind == POINT_WRITE_REGISTER) {
        if (outcome->code == LAPSE_OK)
            point_registered(stream, revision);
        else
            point_not_registered(stream, outcome);
    } else if (write->kind == POINT_WRITE_ACTIVATE && outcome->code == LAPSE_OK) {
        stream->sync.state = POINT_SYNC_ACTIVATED;
        stream->sync.revision = revision;
        subscription_pump(&stream->subscription);
    } else if (write->kind == POINT_WRITE_ACTIVATE) {
        subscription_end(&stream->subscription, outcome->code, outcome->message);
    }
    point_write_free(write);
}

/* --- The edge's queue of streams ---------------------------------------------------------------------------------- */

static struct point_reports *reports_of(const struct point_stream *stream)
{
    return &stream->subscription.edge->reports;
}

static void enqueue_stream(struct point_stream *stream)
{
    uint32_t owner = fair_queue_owner(slice_str(stream->subscription.core_request->principal));
    fair_queue_put(&reports_of(stream)->line, owner, &stream->in_line);
}

/* --- Submission --------------------------------------------------------------------------------------------------- */

static void start_writes(struct point_stream *stream);
static void serve_queue(struct point_reports *reports);

static void on_core_response(struct core_call *call)
{
    struct point_write *write = call->owner;
    struct point_stream *stream = write->stream;
    remove_write(&stream->submitted, write);
    reports_of(stream)->n_submitted -= !write->repeats;
    edge_log_call(call, &call->error);
    if (stream->subscription.stage != SUBSCRIPTION_ENDED)
        complete_write(stream, write, &call->error, call->revision);
    else
        point_write_free(write);
    core_call_free(call);
    serve_queue(reports_of(stream));
    start_writes(stream);
    subscription_release(&stream->subscription);
}

static void submit_write(struct point_stream *stream, struct point_write *write)
{
    const struct core_call *caller = stream->subscription.core_request;
    struct core_call *call = core_call_new(CORE_WRITE, caller->principal, CALL_TIMEOUT_MS_DEFAULT);
    call->write.repeat_only = write->repeats;
    call->by_login = caller->by_login;
    memcpy(call->login, caller->login, sizeof call->login);
    buf_free(&call->write.command);
    call->write.command = write->command;
    buf_init(&write->command, LIMIT_COMMAND_BYTES);
    call->method = stream->subscription.core_request->method;
    call->requested_us = write->received_us;
    const char *id = write->request_id[0] != '\0' ? write->request_id : stream->subscription.core_request->request_id;
    (void)snprintf(call->request_id, sizeof call->request_id, "%s", id);
    call->owner = write;
    call->reply_to = &stream->subscription.edge->mailbox;
    call->on_response = on_core_response;
    if (core_submit(stream->subscription.edge->core, call)) {
        append_write(&stream->submitted, write);
        reports_of(stream)->n_submitted += !write->repeats;
        subscription_hold(&stream->subscription);
        return;
    }
    core_call_free(call);
    (void)lapse_fail(&write->outcome, LAPSE_RESOURCE_EXHAUSTED, "this node is overloaded: retry later");
    const struct lapse_error outcome = write->outcome;
    complete_write(stream, write, &outcome, 0);
}

static bool is_in_flight(const struct point_stream *stream, const struct random_id *session)
{
    const struct point_write *write;
    TAILQ_FOREACH (write, &stream->submitted.writes, link)
        if (write->kind == POINT_WRITE_SESSION && memcmp(&write->session, session, sizeof *session) == 0)
            return true;
    return false;
}

/* Returns whether the stream's own limits allow its next write to start. */
static bool is_ready(const struct point_stream *stream)
{
    const struct point_write *write = TAILQ_FIRST(&stream->waiting.writes);
    return write != NULL && stream->submitted.n + stream->results.n < LIMIT_POINT_WRITES &&
           !(write->kind == POINT_WRITE_SESSION && is_in_flight(stream, &write->session));
}

static void start_next_write(struct point_stream *stream)
{
    struct point_write *write = TAILQ_FIRST(&stream->waiting.writes);
    remove_write(&stream->waiting, write);
    if (write->outcome.code != LAPSE_OK) {
        const struct lapse_error outcome = write->outcome;
        complete_write(stream, write, &outcome, 0);
    } else {
        submit_write(stream, write);
    }
}

static bool has_free_slot(const struct point_reports *reports)
{
    return reports->n_submitted < LIMIT_EDGE_POINT_WRITES;
}

/* Starts the stream's ready writes. A write that needs a slot at the core waits behind the streams that are already
 * queued for one. */
static void start_writes(struct point_stream *stream)
{
    const struct point_reports *reports = reports_of(stream);
    while (!stream->in_line.is_queued && is_ready(stream)) {
        if (TAILQ_FIRST(&stream->waiting.writes)->repeats ||
            (has_free_slot(reports) && fair_queue_is_empty(&reports->line)))
            start_next_write(stream);
        else
            enqueue_stream(stream);
    }
}

static void serve_queue(struct point_reports *reports)
{
    while (has_free_slot(reports) && !fair_queue_is_empty(&reports->line)) {
        struct point_stream *stream = CONTAINER_OF(fair_queue_take(&reports->line), struct point_stream, in_line);
        if (is_ready(stream))
            start_next_write(stream);
        if (is_ready(stream))
            enqueue_stream(stream);
    }
}

void point_writes_resume(struct point_stream *stream)
{
    send_results(stream);
    start_writes(stream);
}

/* Charges the write's memory to its principal, so that all of the principal's streams and calls share one limit.
 * Returns false if a limit is reached. */
static bool charge_write(struct point_stream *stream, struct point_write *write)
{
    uint64_t bytes = sizeof *write + write->command.len;
    struct lapse_error error;
    if (stream->waiting.n >= LIMIT_POINT_WRITES_WAITING ||
        !lapse_is_ok(admission_hold(stream->subscription.edge->admission, stream->subscription.entry, bytes, &error)))
        return false;
    write->held = bytes;
    return true;
}

void point_write_begin(struct point_stream *stream, struct point_write *write)
{
    if (!charge_write(stream, write)) {
        point_write_free(write);
        subscription_end(&stream->subscription, LAPSE_RESOURCE_EXHAUSTED,
                         "too many sessions and uses were reported at once: reconnect, and report fewer at a time");
        return;
    }
    if (write->is_urgent && write->outcome.code == LAPSE_OK) {
        submit_write(stream, write);
        return;
    }
    append_write(&stream->waiting, write);
    start_writes(stream);
}

void point_writes_drop(struct point_stream *stream)
{
    fair_queue_remove(&reports_of(stream)->line, &stream->in_line);
    drop_all(&stream->waiting);
    drop_all(&stream->results);
}
