/* What a point reports and the store decides: sessions and uses, and its registration.
 *
 *   point_write_begin --> waiting --its turn--> asked (at the core) --answer--> results (uses) --writable--> gone
 *                            |                                     '-> log (refused sessions), point_registered
 *                            '--too many: the stream ends
 *
 * Writes start in order, but several are under way at once. The two writes about one session never are, so that its end
 * can't overtake its beginning when the leader changes in between.
 *
 * The streams of an edge share LIMIT_EDGE_POINT_WRITES slots at the core. When all are taken, the streams queue for the
 * next free one. Principals take turns there, a principal's streams take turns among themselves, and each gets one slot
 * at a time. So a thousand streams with fifty reports each delay neither a stream with one report nor anybody else's
 * write.
 *
 * The registration of a point that returns takes no slot: it changes nothing, so it never enters the log (decision
 * docs/design/replication.md#commands-that-change-nothing). And it must not wait, since its lease is running out. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/api/limits.h"
#include "node/api/point_stream.h"
#include "proto/api/encode.h"

static void push(struct point_write_list *list, struct point_write *write)
{
    write->next = NULL;
    *list->tail = write;
    list->tail = &write->next;
    list->n++;
}

static void take_out(struct point_write_list *list, struct point_write *write)
{
    struct point_write **link = &list->head;
    while (*link != write) {
        CHECK(*link != NULL);
        link = &(*link)->next;
    }
    *link = write->next;
    if (write->next == NULL)
        list->tail = link;
    list->n--;
}

static void drop_all(struct point_write_list *list)
{
    while (list->head != NULL) {
        struct point_write *write = list->head;
        take_out(list, write);
        point_write_free(write);
    }
}

struct point_write *point_write_new(struct point_stream *stream, enum point_write_kind kind)
{
    struct point_write *write = mem_calloc(1, sizeof *write);
    write->stream = stream;
    write->kind = kind;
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

/* --- what became of it -------------------------------------------------------------------------------------------- */

static void send_results(struct point_stream *stream)
{
    while (stream->results.head != NULL && stream->subscription.writable) {
        struct point_write *write = stream->results.head;
        take_out(&stream->results, write);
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

/* Frees `write`, or keeps it for the point to hear of. */
static void conclude(struct point_stream *stream, struct point_write *write, const struct lapse_error *outcome,
                     uint64_t revision)
{
    if (write->kind == POINT_WRITE_SESSION && outcome->code != LAPSE_OK) {
        metric_add(METRIC_POINT_REPORTS_REFUSED, 1);
        point_complain(stream, "a session was not recorded", outcome->message);
    }
    if (write->request_id[0] != '\0') {
        write->outcome = *outcome;
        push(&stream->results, write);
        send_results(stream);
        return;
    }
    if (write->kind == POINT_WRITE_REGISTER) {
        if (outcome->code == LAPSE_OK)
            point_registered(stream, revision);
        else
            point_not_registered(stream, outcome);
    }
    point_write_free(write);
}

/* --- the line of an edge's streams -------------------------------------------------------------------------------- */

static struct point_reports *reports_of(const struct point_stream *stream)
{
    return &stream->subscription.edge->reports;
}

static void join_line(struct point_stream *stream)
{
    uint32_t owner = fair_queue_owner(slice_str(stream->subscription.asked->principal));
    fair_queue_put(&reports_of(stream)->line, owner, &stream->in_line);
}

/* --- its turn ----------------------------------------------------------------------------------------------------- */

static void take_turns(struct point_stream *stream);
static void serve_line(struct point_reports *reports);

static void on_answer_mail(struct mail *mail)
{
    struct core_call *call = CONTAINER_OF(mail, struct core_call, mail);
    struct point_write *write = call->owner;
    struct point_stream *stream = write->stream;
    take_out(&stream->asked, write);
    reports_of(stream)->asked -= !write->repeats;
    edge_log_call(call, &call->error);
    if (stream->subscription.stage != SUBSCRIPTION_ENDED)
        conclude(stream, write, &call->error, call->revision);
    else
        point_write_free(write);
    core_call_free(call);
    serve_line(reports_of(stream));
    take_turns(stream);
    subscription_release(&stream->subscription);
}

static void on_answered(struct core_call *call)
{
    call->mail.run = on_answer_mail;
    mailbox_answer(call->reply_to, &call->mail);
}

static void ask(struct point_stream *stream, struct point_write *write)
{
    const struct core_call *caller = stream->subscription.asked;
    struct core_call *call = core_call_new(CORE_WRITE, caller->principal, CALL_TIMEOUT_MS_DEFAULT);
    call->by_login = caller->by_login;
    memcpy(call->login, caller->login, sizeof call->login);
    buf_free(&call->command);
    call->command = write->command;
    buf_init(&write->command, LIMIT_COMMAND_BYTES);
    call->method = stream->subscription.asked->method;
    call->asked_us = clock_boot_us();
    const char *id = write->request_id[0] != '\0' ? write->request_id : stream->subscription.asked->request_id;
    (void)snprintf(call->request_id, sizeof call->request_id, "%s", id);
    call->owner = write;
    call->reply_to = &stream->subscription.edge->mailbox;
    call->answered = on_answered;
    if (core_ask(stream->subscription.edge->core, call)) {
        push(&stream->asked, write);
        reports_of(stream)->asked += !write->repeats;
        subscription_hold(&stream->subscription);
        return;
    }
    core_call_free(call);
    (void)lapse_fail(&write->outcome, LAPSE_RESOURCE_EXHAUSTED, "this node has too much to do: try again");
    const struct lapse_error outcome = write->outcome;
    conclude(stream, write, &outcome, 0);
}

static bool is_under_way(const struct point_stream *stream, const struct random_id *session)
{
    for (const struct point_write *write = stream->asked.head; write != NULL; write = write->next)
        if (write->kind == POINT_WRITE_SESSION && memcmp(&write->session, session, sizeof *session) == 0)
            return true;
    return false;
}

/* Whether its next write may go, as far as the stream itself is concerned. */
static bool is_ready(const struct point_stream *stream)
{
    const struct point_write *write = stream->waiting.head;
    return write != NULL && stream->asked.n + stream->results.n < LIMIT_POINT_WRITES &&
           !(write->kind == POINT_WRITE_SESSION && is_under_way(stream, &write->session));
}

static void take_one(struct point_stream *stream)
{
    struct point_write *write = stream->waiting.head;
    take_out(&stream->waiting, write);
    if (write->outcome.code != LAPSE_OK) {
        const struct lapse_error outcome = write->outcome;
        conclude(stream, write, &outcome, 0);
    } else {
        ask(stream, write);
    }
}

static bool has_place(const struct point_reports *reports)
{
    return reports->asked < LIMIT_EDGE_POINT_WRITES;
}

/* Nobody who needs a slot gets past those in line. */
static void take_turns(struct point_stream *stream)
{
    const struct point_reports *reports = reports_of(stream);
    while (!stream->in_line.is_queued && is_ready(stream)) {
        if (stream->waiting.head->repeats || (has_place(reports) && fair_queue_is_empty(&reports->line)))
            take_one(stream);
        else
            join_line(stream);
    }
}

static void serve_line(struct point_reports *reports)
{
    while (has_place(reports) && !fair_queue_is_empty(&reports->line)) {
        struct point_stream *stream = CONTAINER_OF(fair_queue_take(&reports->line), struct point_stream, in_line);
        if (is_ready(stream))
            take_one(stream);
        if (is_ready(stream))
            join_line(stream);
    }
}

void point_writes_go_on(struct point_stream *stream)
{
    send_results(stream);
    take_turns(stream);
}

/* A thousand streams of one principal have no more room than it has for all that it asks. */
static bool hold(struct point_stream *stream, struct point_write *write)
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
    if (!hold(stream, write)) {
        point_write_free(write);
        subscription_end(&stream->subscription, LAPSE_RESOURCE_EXHAUSTED,
                         "too many sessions and uses are reported at once: connect again, and report fewer at a time");
        return;
    }
    if (write->is_urgent && write->outcome.code == LAPSE_OK) {
        ask(stream, write);
        return;
    }
    push(&stream->waiting, write);
    take_turns(stream);
}

void point_writes_drop(struct point_stream *stream)
{
    fair_queue_remove(&reports_of(stream)->line, &stream->in_line);
    drop_all(&stream->waiting);
    drop_all(&stream->results);
}
