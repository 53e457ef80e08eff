/* Writes a point's registration, sessions and uses to the log.
 *
 *   point_write_begin --> waiting --slot free--> submitted --outcome--> results --writable--> sent
 *                            |                                  '-> log (refused sessions), point_registered
 *                            '--too many: the stream is closed
 *
 * There are two paths, each with its own queue in the stream and its own slots in the edge.
 * Session reports and usage records take the batched path, on which they may be delayed (node/edge/report_batch.h). All
 * other writes take the direct path, so they never wait behind a delayed report. A report that is rejected in a batch
 * is retried on the direct path, which returns the reason and counts the refusal.
 *
 * The writes on one path start in order, but several are in flight at once. The reports of one session start in order
 * across both paths. They are never in flight together, so that the end cannot overtake the start if the leader changes
 * in between.
 *
 * When all slots of a path are taken, the streams queue for the next free one. The queue is round-robin over
 * principals, and then over a principal's streams, one slot at a time. Thus a thousand streams with fifty reports each
 * delay neither a stream with one report nor another caller's write.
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
    write->report.received_us = clock_boot_us();
    buf_init(&write->command, LIMIT_COMMAND_BYTES);
    return write;
}

void point_write_free(struct point_write *write)
{
    if (write == NULL)
        return;
    memory_charge_set(&write->memory, 0);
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
        subscription_send(&stream->subscription,
                          PROTO_ENCODE(&bytes, subscribe_response, .epoch = stream->subscription.epoch,
                                       .write_result =
                                           &(struct point_write_result){
                                               slice_str(write->request_id), (uint32_t)write->outcome.code,
                                               slice_str(spent ? "" : write->outcome.message), write->is_last_use}),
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

/* --- Paths -------------------------------------------------------------------------------------------------------- */

/* The maximum numbers of submitted writes on each path. */
static const struct {
    uint32_t per_stream, per_edge;
} slots[POINT_PATHS] = {[POINT_PATH_DIRECT] = {LIMIT_POINT_WRITES, LIMIT_EDGE_POINT_WRITES},
                        [POINT_PATH_BATCHED] = {LIMIT_POINT_REPORTS, LIMIT_EDGE_POINT_REPORTS}};

void point_writes_init(struct point_stream *stream)
{
    TAILQ_INIT(&stream->results.writes);
    for (int path = 0; path < POINT_PATHS; path++) {
        stream->queues[path].stream = stream;
        TAILQ_INIT(&stream->queues[path].waiting.writes);
        TAILQ_INIT(&stream->queues[path].submitted.writes);
    }
}

static struct point_window *window_of(const struct point_stream *stream, enum point_path path)
{
    return &stream->subscription.edge->windows[path];
}

static void enqueue_stream(struct point_stream *stream, enum point_path path)
{
    uint32_t owner = fair_queue_owner(slice_str(stream->subscription.core_request->principal));
    fair_queue_put(&window_of(stream, path)->line, owner, &stream->queues[path].in_line);
}

/* Returns true if `write` is a session report, and the list has a report of the same session. */
static bool has_same_session(const struct point_write_list *list, const struct point_write *write)
{
    const struct point_write *other;
    if (write->kind != POINT_WRITE_SESSION)
        return false;
    TAILQ_FOREACH (other, &list->writes, link)
        if (other->kind == POINT_WRITE_SESSION && random_id_equal(&other->session, &write->session))
            return true;
    return false;
}

static enum point_path choose_path(const struct point_stream *stream, const struct point_write *write)
{
    const struct point_queue *batched = &stream->queues[POINT_PATH_BATCHED];
    if (write->kind != POINT_WRITE_SESSION && write->kind != POINT_WRITE_USE_BATCH)
        return POINT_PATH_DIRECT;
    /* The direct path must not overtake an earlier report of the same session. */
    return !stream->is_closing || has_same_session(&batched->waiting, write) ||
                   has_same_session(&batched->submitted, write)
               ? POINT_PATH_BATCHED
               : POINT_PATH_DIRECT;
}

/* --- Submission --------------------------------------------------------------------------------------------------- */

static void start_writes(struct point_stream *stream);
static void serve_window(struct edge *edge, enum point_path path);

static void take_slot(struct point_stream *stream, struct point_write *write)
{
    append_write(&stream->queues[write->path].submitted, write);
    window_of(stream, write->path)->n_submitted += !write->repeats;
    subscription_hold(&stream->subscription);
}

/* Handles the outcome of a submitted write, and passes on its slot. A NULL `outcome` moves it to the direct path. */
static void release_slot(struct point_write *write, const struct lapse_error *outcome, uint64_t revision)
{
    struct point_stream *stream = write->stream;
    const enum point_path path = write->path;
    remove_write(&stream->queues[path].submitted, write);
    window_of(stream, path)->n_submitted -= !write->repeats;
    if (stream->subscription.stage == SUBSCRIPTION_ENDED) {
        point_write_free(write);
    } else if (outcome != NULL) {
        complete_write(stream, write, outcome, revision);
    } else {
        write->path = POINT_PATH_DIRECT;
        append_write(&stream->queues[POINT_PATH_DIRECT].waiting, write);
    }
    serve_window(stream->subscription.edge, path);
    start_writes(stream);
    subscription_release(&stream->subscription);
}

static void on_core_response(struct core_call *call)
{
    struct point_write *write = call->owner;
    write->is_last_use = write->kind == POINT_WRITE_USE && call->write.is_last_use;
    /* The store has recorded the session's end under this key. It does not recognize the retry if a later instance of
     * the point sends it, because the instance is part of the command. */
    if (write->ends_session && call->error.code == LAPSE_ALREADY_EXISTS)
        call->error = (struct lapse_error){.code = LAPSE_OK};
    edge_log_call(call, &call->error);
    release_slot(write, &call->error, call->revision);
    core_call_free(call);
}

static void on_report_done(struct batched_report *report, const struct lapse_error *outcome)
{
    release_slot(CONTAINER_OF(report, struct point_write, report), outcome, 0);
}

static void submit_batched(struct point_stream *stream, struct point_write *write)
{
    struct edge *edge = stream->subscription.edge;
    take_slot(stream, write);
    write->report.done = on_report_done;
    report_batch_add(edge, &write->report, buf_slice(&write->command));
    if (stream->is_closing && stream->queues[POINT_PATH_BATCHED].waiting.n == 0)
        report_batch_flush(edge);
    else if (write->ends_session) /* The batch leaves after this iteration, in time for the entry with the receipts. */
        subscription_scheduler_message_queued(&edge->scheduler);
}

static void submit_direct(struct point_stream *stream, struct point_write *write)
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
    call->requested_us = write->report.received_us;
    const char *id = write->request_id[0] != '\0' ? write->request_id : stream->subscription.core_request->request_id;
    (void)snprintf(call->request_id, sizeof call->request_id, "%s", id);
    call->owner = write;
    call->reply_to = &stream->subscription.edge->mailbox;
    call->on_response = on_core_response;
    if (core_submit(stream->subscription.edge->core, call)) {
        take_slot(stream, write);
        return;
    }
    core_call_free(call);
    (void)lapse_fail(&write->outcome, LAPSE_RESOURCE_EXHAUSTED, "this node is overloaded: retry later");
    const struct lapse_error outcome = write->outcome;
    complete_write(stream, write, &outcome, 0);
}

/* Returns whether the stream's own limits, and the order of a session's reports, allow its next write to start. */
static bool is_ready(const struct point_stream *stream, enum point_path path)
{
    const struct point_queue *queue = &stream->queues[path], *direct = &stream->queues[POINT_PATH_DIRECT];
    const struct point_write *write = TAILQ_FIRST(&queue->waiting.writes);
    if (write == NULL || queue->submitted.n + stream->results.n >= slots[path].per_stream ||
        has_same_session(&queue->submitted, write))
        return false;
    /* If both paths have a report of one session, the report on the direct path is the earlier one (choose_path). */
    return queue == direct ||
           !(has_same_session(&direct->waiting, write) || has_same_session(&direct->submitted, write));
}

static void start_next_write(struct point_stream *stream, enum point_path path)
{
    struct point_write *write = TAILQ_FIRST(&stream->queues[path].waiting.writes);
    remove_write(&stream->queues[path].waiting, write);
    if (write->outcome.code != LAPSE_OK) {
        const struct lapse_error outcome = write->outcome;
        complete_write(stream, write, &outcome, 0);
    } else if (path == POINT_PATH_BATCHED) {
        submit_batched(stream, write);
    } else {
        submit_direct(stream, write);
    }
}

static bool has_free_slot(const struct edge *edge, enum point_path path)
{
    return edge->windows[path].n_submitted < slots[path].per_edge;
}

/* Starts the stream's ready writes. A write that needs a slot waits behind the streams that are already queued for
 * one. */
static void start_writes(struct point_stream *stream)
{
    const struct edge *edge = stream->subscription.edge;
    for (enum point_path path = 0; path < POINT_PATHS; path++) {
        const struct point_queue *queue = &stream->queues[path];
        while (!queue->in_line.is_queued && is_ready(stream, path)) {
            if (TAILQ_FIRST(&queue->waiting.writes)->repeats ||
                (has_free_slot(edge, path) && fair_queue_is_empty(&edge->windows[path].line)))
                start_next_write(stream, path);
            else
                enqueue_stream(stream, path);
        }
    }
}

/* Assigns the free slots of a path to the queued streams. */
static void serve_window(struct edge *edge, enum point_path path)
{
    struct fair_queue *line = &edge->windows[path].line;
    while (has_free_slot(edge, path) && !fair_queue_is_empty(line)) {
        struct point_stream *stream = CONTAINER_OF(fair_queue_take(line), struct point_queue, in_line)->stream;
        if (is_ready(stream, path))
            start_next_write(stream, path);
        if (is_ready(stream, path))
            enqueue_stream(stream, path);
        /* A write that has failed at once may have unblocked a report of its session on the other path. */
        start_writes(stream);
    }
}

void point_writes_resume(struct point_stream *stream)
{
    send_results(stream);
    start_writes(stream);
}

void point_writes_expedite(struct point_stream *stream)
{
    if (!stream->is_closing && stream->queues[POINT_PATH_BATCHED].submitted.n > 0)
        report_batch_flush(stream->subscription.edge);
    stream->is_closing = true;
}

/* Charges the write's memory to its principal. Returns false if a limit is reached. Only a stream with a backlog of its
 * own is subject to the principal's share, so that no point fails because of the principal's other connections. */
static bool charge_write(struct point_stream *stream, struct point_write *write)
{
    const uint32_t n_waiting =
        stream->queues[POINT_PATH_DIRECT].waiting.n + stream->queues[POINT_PATH_BATCHED].waiting.n;
    write->memory.account = admission_account(stream->subscription.entry);
    memory_charge_set(&write->memory, sizeof *write + write->command.len);
    return n_waiting < LIMIT_POINT_WRITES_WAITING &&
           (write->is_urgent || n_waiting < LIMIT_POINT_WRITES || !memory_account_is_overdrawn(write->memory.account));
}

void point_write_begin(struct point_stream *stream, struct point_write *write)
{
    if (!charge_write(stream, write)) {
        point_write_free(write);
        subscription_end(&stream->subscription, LAPSE_RESOURCE_EXHAUSTED,
                         "too many sessions and uses were reported at once: reconnect, and report fewer at a time");
        return;
    }
    write->path = choose_path(stream, write);
    if (write->is_urgent && write->outcome.code == LAPSE_OK) {
        submit_direct(stream, write);
        return;
    }
    append_write(&stream->queues[write->path].waiting, write);
    start_writes(stream);
}

void point_writes_drop(struct point_stream *stream)
{
    for (enum point_path path = 0; path < POINT_PATHS; path++) {
        fair_queue_remove(&window_of(stream, path)->line, &stream->queues[path].in_line);
        drop_all(&stream->queues[path].waiting);
    }
    drop_all(&stream->results);
}
