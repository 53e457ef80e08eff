#include "tests/unit/client/lib/fake_enforcement.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/wire.h"
#include "net/pki/recovery_key.h"
#include "proto/api/codec.h"
#include "proto/api/encode.h"
#include "proto/command/exposure.h"
#include "proto/lapse/v1/enforcement.pb.h"
#include "proto/model.h"
#include "tests/unit/watch_event.h"
#include "tests/unit/net/tls_fixture.h"

/* A message or action for all streams of a node. */
struct errand {
    STAILQ_ENTRY(errand) entry;
    enum { ERRAND_BYTES, ERRAND_RESYNC, ERRAND_FINISH, ERRAND_CUT, ERRAND_GOAWAY } kind;
    bool is_for_second_stream;
    enum lapse_code code;
    uint64_t told; /* Revision that these bytes deliver. */
    size_t len;
    uint8_t bytes[];
};

struct fake_stream {
    TAILQ_ENTRY(fake_stream) entry;
    struct grpc_call *call;
    uint32_t sent; /* Number of log entries sent. */
    uint64_t told; /* Highest revision delivered on this stream. */
    uint64_t received, enforced;
};

/* The state of this service at one node. */
struct edge_node {
    struct fake_edge *edge;
    struct fake_node *node;
    bool mute;                     /* Protected by the lock of struct fake_edge. */
    STAILQ_HEAD(, errand) errands; /* Protected by the lock of struct fake_edge. */
    _Atomic uint32_t n_streams;
    struct grpc_call *second_stream;
    TAILQ_HEAD(, fake_stream) streams;
};

/* --- Grants ------------------------------------------------------------------------------------------------------- */

static struct grant_id id_of(uint32_t number)
{
    uint8_t random[10] = {0};
    struct grant_id id;
    random[9] = (uint8_t)number;
    random[8] = (uint8_t)(number >> 8);
    id = grant_id_make(1700000000000 + number, random);
    return id;
}

const char *fake_edge_id(uint32_t number)
{
    static char strings[8][GRANT_ID_TEXT_SIZE];
    static unsigned next;
    char *text = strings[next++ % 8];
    grant_id_format(id_of(number), text);
    return text;
}

static struct slice text_or_default(const char *text, const char *fallback)
{
    return slice_str(text == NULL ? fallback : text);
}

static void grant_of(const struct fake_grant *fake, uint64_t revision, struct grant *grant)
{
    memset(grant, 0, sizeof *grant);
    grant->id = id_of(fake->number);
    if (fake->parent != 0)
        grant->parent = id_of(fake->parent);
    if (fake->extends != 0)
        grant->extends = id_of(fake->extends);
    grant->state = fake->state;
    grant->subject = text_or_default(fake->subject, "user:dev1@example.com");
    grant->resource = text_or_default(fake->resource, "db/prod/orders");
    grant->requester = slice_str(fake->requester);
    grant->actions[0] = text_or_default(fake->action, "read");
    grant->n_actions = 1;
    grant->binding.spiffe_id = slice_str(fake->spiffe_id);
    if (fake->network != NULL)
        grant->binding.networks[grant->binding.n_networks++] = slice_str(fake->network);
    grant->deadline_ms = fake->deadline_ms == 0 ? 1900000000000 : fake->deadline_ms;
    grant->max_uses = fake->max_uses;
    grant->uses = fake->uses;
    if (fake->token_sha256 != NULL)
        grant->token_sha256 = slice_of(fake->token_sha256, 32);
    if (fake->token_login_key != NULL)
        grant->token_login_key = slice_of(fake->token_login_key, LOGIN_KEY_BYTES);
    grant->token_until_ms = fake->token_until_ms;
    grant->token_rule = fake->token_rule;
    grant->responsible = slice_str(fake->responsible);
    grant->revision = revision;
}

static uint32_t event_type(const struct fake_grant *grant)
{
    switch (grant->state) {
    case GRANT_EXPIRED:
        return 5;
    case GRANT_REVOKED:
        return 6;
    case GRANT_COMPLETED:
        return 7;
    case GRANT_EXHAUSTED:
        return 8;
    default:
        return grant->uses > 0 ? 4 : 3;
    }
}

/* --- Sending. The caller holds the lock of struct fake_edge. ------------------------------------------------------ */

static void send_buf(struct grpc_call *call, struct buf *bytes)
{
    fake_node_send(call, buf_slice(bytes));
    buf_free(bytes);
}

static void encode_event(uint64_t epoch, uint64_t revision, const struct fake_grant *fake, struct buf *out)
{
    struct grant grant;
    grant_of(fake, revision, &grant);
    struct event_message event = {.revision = revision, .time_ms = 1, .type = event_type(fake), .grant = &grant};
    buf_init(out, LIMIT_MESSAGE_OUT);
    CHECK(lapse_is_ok(encode_watch_event(epoch, &event, out)));
}

static void put_lock(struct wire_writer *writer, uint32_t field, const struct fake_lock *fake, uint64_t revision)
{
    const struct lock lock = {.name = slice_str(fake->target),
                              .kind = fake->kind,
                              .target = slice_str(fake->target),
                              .revision = revision,
                              .lifted = slice_str(fake->lifted ? "lifted" : "")};
    struct buf bytes;
    buf_init(&bytes, 4096);
    CHECK(lapse_is_ok(lock_encode(&lock, &bytes)));
    wire_put_bytes(writer, field, buf_slice(&bytes));
    buf_free(&bytes);
}

static void encode_lock_event(uint64_t epoch, uint64_t revision, const struct fake_lock *lock, struct buf *out)
{
    buf_init(out, 4096);
    struct wire_writer writer = wire_writer(out);
    wire_put_uint(&writer, 1, epoch);
    size_t mark = wire_begin(&writer, 2);
    wire_put_uint(&writer, FIELD_EVENT_REVISION, revision);
    wire_put_uint(&writer, FIELD_EVENT_TYPE, lock->lifted ? 25 : 24);
    put_lock(&writer, FIELD_EVENT_LOCK, lock, revision);
    wire_end(&writer, mark);
}

static void send_snapshot_locks(struct fake_edge *edge, struct grpc_call *call)
{
    for (uint32_t i = 0; i < edge->n_locks; i++) {
        struct buf bytes;
        buf_init(&bytes, 4096);
        struct wire_writer writer = wire_writer(&bytes);
        wire_put_uint(&writer, 1, edge->epoch);
        put_lock(&writer, 12, &edge->locks[i], edge->lock_revisions[i]);
        send_buf(call, &bytes);
    }
}

static void send_snapshot(struct fake_edge *edge, struct grpc_call *call)
{
    struct response_position position = {edge->epoch, edge->revision, 1};
    struct buf bytes;
    for (uint32_t i = 0; i < ARRAY_LEN(edge->grants); i++) {
        struct grant grant;
        if (edge->grants[i].state != GRANT_ACTIVE)
            continue;
        grant_of(&edge->grants[i], edge->revision, &grant);
        buf_init(&bytes, LIMIT_MESSAGE_OUT);
        CHECK(lapse_is_ok(proto_encode_watch_grant(edge->epoch, &grant, &bytes)));
        send_buf(call, &bytes);
    }
    if (edge->holds_snapshots)
        return;
    send_snapshot_locks(edge, call);
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    CHECK(lapse_is_ok(proto_encode_watch_snapshot_end(&position, &bytes)));
    CHECK(lapse_is_ok(PROTO_ENCODE(&bytes, subscribe_response, .reached_time_ms = edge->reached_ms)));
    send_buf(call, &bytes);
}

/* Sends a SubscribeResponse with up to three numeric fields. */
static void send_numbers(struct fake_edge *edge, struct grpc_call *call, uint32_t kind, uint64_t one, uint64_t two,
                         uint64_t three)
{
    struct buf bytes;
    buf_init(&bytes, 1024);
    struct wire_writer writer = wire_writer(&bytes);
    wire_put_uint(&writer, 1, edge->epoch);
    size_t mark = wire_begin(&writer, kind);
    wire_put_uint(&writer, 1, one);
    wire_put_uint(&writer, 2, two);
    wire_put_uint(&writer, 3, three);
    if (kind == lapse_v1_SubscribeResponse_pong_tag) {
        wire_put_uint(&writer, lapse_v1_Pong_reconnect_window_ms_tag, edge->reconnect_window_ms);
        wire_put_uint(&writer, lapse_v1_Pong_standby_window_ms_tag, edge->standby_window_ms);
        wire_put_uint(&writer, lapse_v1_Pong_offers_second_stream_tag, edge->offers_second_stream);
    }
    if (kind == lapse_v1_SubscribeResponse_pong_tag && edge->pong_mark != 0) {
        wire_put_uint(&writer, lapse_v1_Pong_revision_tag, edge->pong_mark);
        ((struct fake_stream *)grpc_call_data(call))->told = edge->revision = edge->pong_mark;
        edge->pong_mark = 0;
    }
    wire_end(&writer, mark);
    send_buf(call, &bytes);
}

static void send_registered(struct fake_edge *edge, struct grpc_call *call, uint32_t lease_ms)
{
    struct buf bytes;
    buf_init(&bytes, 1024);
    struct wire_writer writer = wire_writer(&bytes);
    wire_put_uint(&writer, 1, edge->epoch);
    size_t mark = wire_begin(&writer, 8);
    wire_put_uint(&writer, 1, edge->revision);
    wire_put_uint(&writer, 2, 1);
    wire_put_uint(&writer, 3, lease_ms);
    wire_put_bytes(&writer, 7, slice_of(edge->epoch_start, edge->epoch_start_len));
    wire_put_bytes(&writer, 8, slice_of(edge->recovery_key, sizeof edge->recovery_key));
    wire_put_uint(&writer, 9, edge->level);
    wire_end(&writer, mark);
    send_buf(call, &bytes);
}

static void push_event(struct fake_edge *edge, struct fake_stream *stream)
{
    struct buf bytes;
    for (; stream->sent < edge->n_log; stream->sent++) {
        if (edge->log[stream->sent].lock.kind != 0)
            encode_lock_event(edge->epoch, edge->log[stream->sent].revision, &edge->log[stream->sent].lock, &bytes);
        else
            encode_event(edge->epoch, edge->log[stream->sent].revision, &edge->log[stream->sent].grant, &bytes);
        send_buf(stream->call, &bytes);
        stream->told = edge->log[stream->sent].revision;
    }
}

/* --- Messages from the guard -------------------------------------------------------------------------------------- */

static struct edge_node *node_of(struct grpc_call *call)
{
    return fake_node_state(fake_node_of(call));
}

static void note_registration(struct fake_messages *messages, const lapse_v1_Registration *message)
{
    CHECK(messages->n_registrations < ARRAY_LEN(messages->registrations) && message->instance.size == 16);
    struct fake_registration *noted = &messages->registrations[messages->n_registrations++];
    memcpy(noted->instance, message->instance.bytes, 16);
    memcpy(noted->process, message->process.bytes, 16);
    noted->epoch = message->epoch;
    noted->revision = message->revision;
    noted->received = message->ack.received;
    noted->enforced = message->ack.enforced;
    noted->lease_ms = message->lease_ms;
    noted->ends = message->termination;
    noted->grace_ms = message->grace_ms;
    noted->max_stale_ms = message->max_stale_ms;
    noted->head_epoch = message->head.epoch;
    noted->head_revision = message->head.revision;
    noted->known_epoch = message->known.epoch;
    noted->known_revision = message->known.revision;
    noted->known_hash = message->known.hash.size == 32 ? message->known.hash.bytes[0] : 0;
    strcpy(noted->scope, message->scope[0]);
    strcpy(noted->address, message->address);
}

/* Returns the index of the first log entry after `revision`. */
static uint32_t first_index_after(const struct fake_edge *edge, uint64_t revision)
{
    uint32_t i = 0;
    while (i < edge->n_log && edge->log[i].revision <= revision)
        i++;
    return i;
}

static void on_registration(struct edge_node *node, struct grpc_call *call, const lapse_v1_Registration *message)
{
    struct fake_edge *edge = node->edge;
    note_registration(&edge->messages, message);
    if (edge->refuses != LAPSE_OK) {
        grpc_call_finish(call, edge->refuses, edge->refusal != NULL ? edge->refusal : "not this one");
        return;
    }
    struct fake_stream *stream = mem_calloc(1, sizeof *stream);
    stream->call = call;
    grpc_call_set_data(call, stream);
    atomic_fetch_add(&node->n_streams, 1);
    stream->sent = UINT32_MAX; /* No events are sent before registration. */
    TAILQ_INSERT_TAIL(&node->streams, stream, entry);
    if (edge->holds_registrations)
        return;
    send_registered(edge, call, edge->lease_ms != 0 ? edge->lease_ms : message->lease_ms);
    bool resume = message->epoch == edge->epoch && message->revision >= edge->ring;
    if (!resume && message->epoch != 0)
        send_numbers(edge, call, 4, 0, 0, 0);
    if (!resume)
        send_snapshot(edge, call);
    stream->told = resume || edge->holds_snapshots ? message->revision : edge->revision;
    if (message->epoch != edge->epoch && edge->holds_snapshots)
        stream->told = 0;
    stream->sent = first_index_after(edge, resume ? message->revision : edge->revision);
    push_event(edge, stream);
}

static void on_ping(struct edge_node *node, struct grpc_call *call, uint64_t sequence)
{
    struct fake_edge *edge = node->edge;
    const struct fake_stream *stream = grpc_call_data(call);
    if (stream == NULL || stream->sent == UINT32_MAX)
        return; /* The point is not registered. */
    edge->messages.n_pings++;
    if (edge->mute || node->mute)
        return;
    send_numbers(edge, call, 9, sequence, edge->ttl_ms,
                 edge->no_time ? 0 : (uint64_t)(edge->time_base_us + clock_boot_us()));
}

static void append_event(struct fake_edge *edge, const struct fake_grant *grant)
{
    CHECK(edge->n_log < FAKE_LOG_MAX && grant->number < ARRAY_LEN(edge->grants));
    edge->grants[grant->number] = *grant;
    edge->log[edge->n_log].revision = ++edge->revision;
    edge->log[edge->n_log++].grant = *grant;
}

static void wake_all(struct fake_edge *edge)
{
    for (uint32_t i = 0; i < edge->cluster->n_nodes; i++)
        fake_node_wake(edge->cluster->nodes[i]);
}

static enum lapse_code spend_uses(struct fake_edge *edge, const lapse_v1_UseReport *use, bool *is_last_use)
{
    for (uint32_t i = 0; i < ARRAY_LEN(edge->grants); i++) {
        struct fake_grant grant = edge->grants[i];
        if (grant.state != GRANT_ACTIVE || strcmp(fake_edge_id(i), use->grant_id) != 0)
            continue;
        if (grant.uses + use->count > grant.max_uses)
            return LAPSE_FAILED_PRECONDITION;
        grant.uses += use->count;
        *is_last_use = grant.uses == grant.max_uses && use->long_running && use->count > 0;
        grant.state = grant.uses == grant.max_uses && !*is_last_use ? GRANT_EXHAUSTED : GRANT_ACTIVE;
        append_event(edge, &grant);
        return LAPSE_OK;
    }
    return LAPSE_NOT_FOUND;
}

static void encode_result(const char *request_id, enum lapse_code code, bool is_last_use, struct buf *out)
{
    buf_init(out, 4096);
    struct wire_writer writer = wire_writer(out);
    size_t mark = wire_begin(&writer, lapse_v1_SubscribeResponse_write_result_tag);
    wire_put_bytes(&writer, 1, slice_str(request_id));
    wire_put_uint(&writer, 2, code);
    wire_put_bytes(&writer, 3, slice_str(code == LAPSE_OK ? "" : "no"));
    wire_put_uint(&writer, 4, is_last_use);
    wire_end(&writer, mark);
}

static void answer_report(struct fake_edge *edge, struct grpc_call *call, const char *request_id)
{
    struct buf bytes;
    if (edge->holds_reports)
        return;
    encode_result(request_id, edge->refuses_reports, false, &bytes);
    send_buf(call, &bytes);
}

static void on_session_report(struct fake_edge *edge, struct grpc_call *call, uint64_t sequence)
{
    char request_id[LIMIT_REQUEST_ID + 1];
    (void)snprintf(request_id, sizeof request_id, SESSION_REPORT_ID "%llu", (unsigned long long)sequence);
    edge->messages.sequence = sequence;
    answer_report(edge, call, request_id);
}

static void on_use(struct edge_node *node, struct grpc_call *call, const lapse_v1_UseReport *use)
{
    struct fake_edge *edge = node->edge;
    struct buf bytes;
    edge->messages.n_uses++;
    if (use->count > 0)
        memcpy(edge->messages.use_id, use->request_id, sizeof edge->messages.use_id);
    if (edge->holds_uses)
        return;
    enum lapse_code code = edge->refuses_uses;
    edge->refuses_uses = LAPSE_OK;
    bool is_last_use = false;
    if (code == LAPSE_OK && (use->count > 0 || use->long_running))
        code = spend_uses(edge, use, &is_last_use);
    push_event(edge, grpc_call_data(call)); /* The event precedes the response. */
    encode_result(use->request_id, code, is_last_use, &bytes);
    send_buf(call, &bytes);
}

static void check_told(struct fake_messages *messages, struct grpc_call *call, uint64_t revision)
{
    const struct fake_stream *stream = grpc_call_data(call);
    if (revision <= stream->told)
        return;
    messages->n_false++;
    grpc_call_finish(call, LAPSE_INVALID_ARGUMENT, "acknowledge only what has arrived");
}

/* Records an acknowledgement. Within one stream, the received and enforced revisions never decrease. */
static void note_ack(struct fake_messages *messages, struct fake_stream *stream, const lapse_v1_Ack *ack)
{
    stream->received = ack->received > stream->received ? ack->received : stream->received;
    stream->enforced = ack->enforced > stream->enforced ? ack->enforced : stream->enforced;
    messages->received = stream->received;
    messages->enforced = stream->enforced;
}

static void on_word(struct edge_node *node, struct grpc_call *call, const lapse_v1_SubscribeRequest *request)
{
    struct fake_messages *messages = &node->edge->messages;
    switch (request->which_kind) {
    case lapse_v1_SubscribeRequest_registration_tag:
        on_registration(node, call, &request->kind.registration);
        break;
    case lapse_v1_SubscribeRequest_ping_tag:
        messages->confirmed = request->kind.ping.confirmed;
        memcpy(messages->problem, request->kind.ping.problem, sizeof messages->problem);
        on_ping(node, call, request->kind.ping.sequence);
        break;
    case lapse_v1_SubscribeRequest_ack_tag:
        messages->n_acks++;
        messages->n_closing_acks += request->kind.ack.closing;
        check_told(messages, call, request->kind.ack.received);
        note_ack(messages, grpc_call_data(call), &request->kind.ack);
        break;
    case lapse_v1_SubscribeRequest_session_started_tag:
        messages->n_began++;
        strcpy(messages->began_grant, request->kind.session_started.grant_id);
        messages->started_ms = request->kind.session_started.started_ms;
        strcpy(messages->description, request->kind.session_started.description);
        on_session_report(node->edge, call, request->kind.session_started.sequence);
        break;
    case lapse_v1_SubscribeRequest_session_ended_tag:
        messages->n_ended++;
        messages->ended_ms = request->kind.session_ended.ended_ms;
        strcpy(messages->record, request->kind.session_ended.record);
        on_session_report(node->edge, call, request->kind.session_ended.sequence);
        break;
    case lapse_v1_SubscribeRequest_use_tag:
        on_use(node, call, &request->kind.use);
        break;
    case lapse_v1_SubscribeRequest_refusal_tag: /* needs no response */
        break;
    case lapse_v1_SubscribeRequest_goodbye_tag:
        messages->n_goodbyes++;
        messages->not_ended = request->kind.goodbye.not_ended;
        grpc_call_finish(call, LAPSE_OK, "");
        break;
    default:
        CHECK(!"a guard says only what the schema has");
    }
}

/* Records a use batch and responds to it as to a single use. */
static void on_batch(struct edge_node *node, struct grpc_call *call, struct slice message)
{
    struct fake_messages *messages = &node->edge->messages;
    struct wire_reader reader = wire_reader(message);
    struct wire_field field;
    struct use_batch batch;
    struct grant_use use;
    lapse_v1_UseReport answered = {0};
    CHECK(wire_next(&reader, &field) && lapse_is_ok(use_batch_decode(field.bytes, &batch, NULL)));
    messages->n_batches++;
    messages->batch_sequence = batch.sequence;
    messages->batch_is_last = batch.last;
    for (messages->batch_count = 0; grant_use_next(&batch.uses, &use);)
        messages->batch_count += use.count;
    (void)snprintf(answered.request_id, sizeof answered.request_id, USE_BATCH_ID, (unsigned long long)batch.sequence);
    on_use(node, call, &answered);
}

static void note_unverified(struct fake_report *noted, struct unverified_session session)
{
    struct exposed_grant grant;
    if (exposed_grant_next(&session.grants, &grant))
        grant_id_format(grant.grant, noted->grant);
    noted->login_key = session.login_key.len > 0 ? session.login_key.data[0] : 0;
    CHECK(slice_to_cstr(session.resource, noted->resource, sizeof noted->resource));
    CHECK(slice_to_cstr(session.description, noted->description, sizeof noted->description));
    CHECK(slice_to_cstr(session.reason, noted->reason, sizeof noted->reason));
}

static void on_exposures(struct fake_edge *edge, struct grpc_call *call, struct slice message)
{
    struct fake_messages *messages = &edge->messages;
    struct wire_reader reader = wire_reader(message);
    struct wire_field field;
    struct exposure_report report;
    struct unverified_session session;
    CHECK(wire_next(&reader, &field) && lapse_is_ok(exposure_report_decode(field.bytes, &report, NULL)));
    check_told(messages, call, report.revision);
    check_told(messages, call, report.scan_revision);
    messages->n_reports++;
    messages->report = (struct fake_report){report.version,
                                            report.revision,
                                            report.scan_revision,
                                            messages->enforced,
                                            .after_revision = report.after_revision,
                                            .n_open_grants = report.n_open_grants,
                                            .truncated = report.truncated};
    CHECK(slice_to_cstr(report.presenters, messages->report.presenters, sizeof messages->report.presenters));
    for (; unverified_session_next(&report.sessions, &session); messages->report.n_sessions++) {
        messages->n_abandoned += session.abandoned;
        messages->report.cause = session.cause;
        note_unverified(&messages->report, session);
    }
    answer_report(edge, call, EXPOSURE_REPORT_ID);
}

static void on_message(struct grpc_call *call, struct slice message)
{
    static __thread lapse_v1_SubscribeRequest request;
    struct edge_node *node = node_of(call);
    CHECK(lapse_is_ok(proto_decode(lapse_v1_SubscribeRequest_fields, message, &request, NULL)));
    pthread_mutex_lock(&node->edge->lock);
    if (request.which_kind == lapse_v1_SubscribeRequest_use_batch_tag)
        on_batch(node, call, message);
    else if (request.which_kind == lapse_v1_SubscribeRequest_exposures_tag)
        on_exposures(node->edge, call, message);
    else
        on_word(node, call, &request);
    pthread_mutex_unlock(&node->edge->lock);
}

static void on_half_close(struct grpc_call *call)
{
    (void)call;
}

static void on_stream_close(struct grpc_call *call)
{
    struct edge_node *node = node_of(call);
    struct fake_stream *stream = grpc_call_data(call);
    if (stream == NULL)
        return;
    TAILQ_REMOVE(&node->streams, stream, entry);
    atomic_fetch_sub(&node->n_streams, 1);
    free(stream);
}

static void on_second_message(struct grpc_call *call, struct slice message)
{
    struct edge_node *node = node_of(call);
    struct fake_messages *messages = &node->edge->messages;
    lapse_v1_SecondStreamRequest request;
    CHECK(lapse_is_ok(proto_decode(lapse_v1_SecondStreamRequest_fields, message, &request, NULL)));
    pthread_mutex_lock(&node->edge->lock);
    if (grpc_call_data(call) == NULL) {
        grpc_call_set_data(call, node);
        node->second_stream = call;
        messages->second.n_opened++;
        messages->second.n_open++;
        messages->second.revision = request.position.revision;
        messages->second.hash = request.position.hash.bytes[0];
    }
    messages->second.enforced = request.enforced;
    pthread_mutex_unlock(&node->edge->lock);
}

static void on_second_close(struct grpc_call *call)
{
    struct edge_node *node = grpc_call_data(call);
    if (node == NULL)
        return;
    pthread_mutex_lock(&node->edge->lock);
    node->edge->messages.second.n_open--;
    pthread_mutex_unlock(&node->edge->lock);
    if (node->second_stream == call)
        node->second_stream = NULL;
}

static const struct grpc_method methods[] = {
    {.path = "/lapse.v1.Enforcement/OpenSecondStream",
     .client_streams = true,
     .on_message = on_second_message,
     .on_half_close = on_half_close,
     .on_close = on_second_close},
    {.path = "/lapse.v1.Enforcement/Subscribe",
     .client_streams = true,
     .on_message = on_message,
     .on_half_close = on_half_close,
     .on_close = on_stream_close},
};

/* --- Errands ------------------------------------------------------------------------------------------------------ */

static void run_errand(struct edge_node *node, const struct errand *errand)
{
    struct fake_stream *stream;
    if (errand->kind == ERRAND_CUT)
        fake_node_drop_connections(node->node);
    for (stream = TAILQ_FIRST(&node->streams); stream != NULL; stream = TAILQ_NEXT(stream, entry)) {
        struct buf bytes;
        buf_init(&bytes, LIMIT_MESSAGE_OUT);
        if (errand->kind == ERRAND_RESYNC) {
            send_numbers(node->edge, stream->call, 4, 0, 0, 0);
            send_snapshot(node->edge, stream->call);
            stream->sent = node->edge->n_log;
            stream->told = node->edge->revision;
            stream->received = stream->enforced = 0; /* After a resync, the revisions may belong to another history. */
        } else if (errand->kind == ERRAND_BYTES) {
            CHECK(lapse_is_ok(buf_append(&bytes, errand->bytes, errand->len)));
            send_buf(stream->call, &bytes);
            stream->told = errand->told > stream->told ? errand->told : stream->told;
        } else if (errand->kind == ERRAND_FINISH) {
            grpc_call_finish(stream->call, errand->code, "ended");
        } else if (errand->kind == ERRAND_GOAWAY) {
            grpc_connection_shutdown(grpc_call_connection(stream->call), UINT32_MAX);
        }
        buf_free(&bytes);
    }
}

static void run_second_stream_errand(struct grpc_call *call, const struct errand *errand)
{
    if (errand->kind == ERRAND_FINISH)
        grpc_call_finish(call, errand->code, "ended");
    else
        fake_node_send(call, slice_of(errand->bytes, errand->len));
}

static void on_wake(struct fake_node *woken)
{
    struct edge_node *node = fake_node_state(woken);
    struct fake_stream *stream;
    struct errand *errand;
    pthread_mutex_lock(&node->edge->lock);
    for (stream = TAILQ_FIRST(&node->streams); stream != NULL; stream = TAILQ_NEXT(stream, entry))
        push_event(node->edge, stream);
    while ((errand = STAILQ_FIRST(&node->errands)) != NULL) {
        STAILQ_REMOVE_HEAD(&node->errands, entry);
        if (!errand->is_for_second_stream)
            run_errand(node, errand);
        else if (node->second_stream != NULL)
            run_second_stream_errand(node->second_stream, errand);
        free(errand);
    }
    pthread_mutex_unlock(&node->edge->lock);
}

static void *create_state(void *edge, struct fake_node *started)
{
    struct edge_node *node = mem_alloc(sizeof *node);
    *node = (struct edge_node){.edge = edge, .node = started};
    STAILQ_INIT(&node->errands);
    TAILQ_INIT(&node->streams);
    return node;
}

uint32_t fake_edge_streams(struct fake_node *node)
{
    struct edge_node *state = fake_node_state(node);
    return atomic_load(&state->n_streams);
}

static void errand_add(struct edge_node *node, int kind, enum lapse_code code, struct slice bytes)
{
    struct errand *errand = mem_calloc(1, sizeof *errand + bytes.len + 1);
    errand->kind = kind;
    errand->is_for_second_stream = node->edge->uses_second_stream && (kind == ERRAND_BYTES || kind == ERRAND_FINISH);
    errand->told = node->edge->telling;
    errand->code = code;
    errand->len = bytes.len;
    if (bytes.len > 0)
        memcpy(errand->bytes, bytes.data, bytes.len);
    STAILQ_INSERT_TAIL(&node->errands, errand, entry);
    fake_node_wake(node->node);
}

static void errand_all(struct fake_edge *edge, int kind, enum lapse_code code, struct slice bytes)
{
    for (uint32_t i = 0; i < edge->cluster->n_nodes; i++)
        errand_add(fake_node_state(edge->cluster->nodes[i]), kind, code, bytes);
}

static void errand_one(struct edge_node *node, int kind)
{
    pthread_mutex_lock(&node->edge->lock);
    errand_add(node, kind, LAPSE_OK, slice_of(NULL, 0));
    pthread_mutex_unlock(&node->edge->lock);
}

void fake_edge_disconnect(struct fake_node *node)
{
    errand_one(fake_node_state(node), ERRAND_CUT);
}

void fake_edge_goaway(struct fake_node *node)
{
    errand_one(fake_node_state(node), ERRAND_GOAWAY);
}

void fake_edge_mute(struct fake_node *node, bool mute)
{
    struct edge_node *state = fake_node_state(node);
    pthread_mutex_lock(&state->edge->lock);
    state->mute = mute;
    pthread_mutex_unlock(&state->edge->lock);
}

/* --- The history -------------------------------------------------------------------------------------------------- */

struct fake_edge *fake_edge_new(void)
{
    struct fake_edge *edge = mem_calloc(1, sizeof *edge);
    CHECK(pthread_mutex_init(&edge->lock, NULL) == 0);
    edge->epoch = 1;
    edge->revision = 10;
    edge->ttl_ms = 3000;
    edge->time_base_us = 1750000000000000 - clock_boot_us();
    edge->cluster = fake_cluster_new();
    edge->cluster->service =
        (struct fake_service){methods, ARRAY_LEN(methods), {.call_queue_max = 64 << 20}, create_state, on_wake, edge};
    fixture_issue(edge->cluster->pki, "edge/eu-1", "edge");
    CHECK(lapse_is_ok(recovery_key_make(edge->cluster->pki, NULL, NULL)));
    CHECK(lapse_is_ok(
        recovery_key_read_public(fixture_path(edge->cluster->pki, "recovery.pub"), edge->recovery_key, NULL)));
    return edge;
}

void fake_edge_free(struct fake_edge *edge)
{
    fake_cluster_free(edge->cluster);
    pthread_mutex_destroy(&edge->lock);
    free(edge);
}

uint64_t fake_edge_put(struct fake_edge *edge, const struct fake_grant *grant)
{
    pthread_mutex_lock(&edge->lock);
    append_event(edge, grant);
    uint64_t revision = edge->revision;
    wake_all(edge);
    pthread_mutex_unlock(&edge->lock);
    return revision;
}

static uint64_t tell_lock(struct fake_edge *edge, const struct fake_lock *lock)
{
    CHECK(edge->n_log < FAKE_LOG_MAX);
    edge->log[edge->n_log].revision = ++edge->revision;
    edge->log[edge->n_log++].lock = *lock;
    wake_all(edge);
    return edge->revision;
}

uint64_t fake_edge_lock(struct fake_edge *edge, enum lock_kind kind, const char *target)
{
    const struct fake_lock lock = {.kind = kind, .target = target};
    pthread_mutex_lock(&edge->lock);
    CHECK(edge->n_locks < ARRAY_LEN(edge->locks));
    uint64_t revision = tell_lock(edge, &lock);
    edge->lock_revisions[edge->n_locks] = revision;
    edge->locks[edge->n_locks++] = lock;
    pthread_mutex_unlock(&edge->lock);
    return revision;
}

uint64_t fake_edge_unlock(struct fake_edge *edge, const char *target)
{
    uint32_t i = 0;
    pthread_mutex_lock(&edge->lock);
    while (edge->locks[i].lifted || strcmp(edge->locks[i].target, target) != 0)
        CHECK(++i < edge->n_locks);
    edge->locks[i].lifted = true;
    uint64_t revision = tell_lock(edge, &edge->locks[i]);
    if (!edge->keeps_lifted_locks) {
        edge->locks[i] = edge->locks[--edge->n_locks];
        edge->lock_revisions[i] = edge->lock_revisions[edge->n_locks];
    }
    pthread_mutex_unlock(&edge->lock);
    return revision;
}

void fake_head(uint64_t epoch, uint64_t revision, struct buf *out)
{
    static const uint8_t zero[64];
    buf_init(out, LIMIT_SIGNED_HEAD);
    struct wire_writer writer = wire_writer(out);
    wire_put_bytes(&writer, 1, slice_str("test"));
    wire_put_uint(&writer, 2, epoch);
    wire_put_uint(&writer, 3, revision);
    wire_put_bytes(&writer, 4, slice_of(zero, 32));
    wire_put_uint(&writer, 6, 1);
    wire_put_bytes(&writer, 7, slice_of(zero, 32));
    wire_put_bytes(&writer, 8, slice_of(zero, 64));
    CHECK(!writer.failed);
}

void fake_edge_head(struct fake_edge *edge, uint64_t epoch, uint64_t revision)
{
    struct buf head, bytes;
    fake_head(epoch, revision, &head);
    buf_init(&bytes, 1024);
    struct wire_writer writer = wire_writer(&bytes);
    wire_put_uint(&writer, 1, edge->epoch);
    wire_put_bytes(&writer, 13, buf_slice(&head));
    fake_edge_raw(edge, bytes.data, bytes.len);
    buf_free(&bytes);
    buf_free(&head);
}

void fake_edge_put_silently(struct fake_edge *edge, const struct fake_grant *grant)
{
    pthread_mutex_lock(&edge->lock);
    edge->grants[grant->number] = *grant;
    pthread_mutex_unlock(&edge->lock);
}

void fake_edge_progress(struct fake_edge *edge, uint64_t revision)
{
    struct buf bytes;
    buf_init(&bytes, 1024);
    pthread_mutex_lock(&edge->lock);
    uint8_t hash[32];
    memset(hash, (int)(revision & 0xff), sizeof hash);
    struct response_position position = {edge->epoch, revision, 1, slice_of(hash, sizeof hash)};
    CHECK(lapse_is_ok(proto_encode_watch_progress(&position, &bytes)));
    CHECK(lapse_is_ok(PROTO_ENCODE(&bytes, subscribe_response, .reached_time_ms = edge->reached_ms)));
    edge->telling = revision;
    errand_all(edge, ERRAND_BYTES, LAPSE_OK, buf_slice(&bytes));
    edge->telling = 0;
    pthread_mutex_unlock(&edge->lock);
    buf_free(&bytes);
}

void fake_edge_resync(struct fake_edge *edge, uint64_t epoch, uint64_t revision)
{
    pthread_mutex_lock(&edge->lock);
    edge->epoch = epoch;
    edge->revision = revision;
    errand_all(edge, ERRAND_RESYNC, LAPSE_OK, slice_of(NULL, 0));
    pthread_mutex_unlock(&edge->lock);
}

void fake_edge_restore(struct fake_edge *edge, uint64_t epoch, uint64_t revision, const char *key)
{
    struct epoch_statement statement = {.cluster = slice_str("fake-1"), .epoch = epoch, .revision = revision};
    uint8_t signature[EPOCH_SIGNATURE_BYTES];
    char path[512];
    struct buf bytes;
    buf_init(&bytes, sizeof edge->epoch_start);
    struct epoch_start start = {.cluster = statement.cluster,
                                .epoch = epoch,
                                .revision = revision,
                                .hash = slice_of(statement.hash, sizeof statement.hash)};
    if (key != NULL) {
        (void)snprintf(path, sizeof path, "%s/%s", edge->cluster->pki, key);
        CHECK(lapse_is_ok(epoch_sign(&statement, path, NULL, signature, NULL)));
        start.signature = slice_of(signature, sizeof signature);
    }
    struct wire_writer writer = wire_writer(&bytes);
    epoch_start_write(&writer, &start);
    CHECK(!writer.failed);
    pthread_mutex_lock(&edge->lock);
    memcpy(edge->epoch_start, bytes.data, bytes.len);
    edge->epoch_start_len = bytes.len;
    edge->epoch = epoch;
    edge->revision = edge->ring = revision;
    edge->n_log = 0;
    pthread_mutex_unlock(&edge->lock);
    buf_free(&bytes);
}

void fake_edge_end(struct fake_edge *edge, int cause, enum lapse_code code)
{
    struct buf bytes;
    buf_init(&bytes, 1024);
    struct wire_writer writer = wire_writer(&bytes);
    size_t mark = wire_begin(&writer, 11);
    wire_put_uint(&writer, 1, (uint64_t)cause);
    wire_put_bytes(&writer, 2, slice_str("as a test wants it"));
    wire_end(&writer, mark);
    pthread_mutex_lock(&edge->lock);
    if (cause != 0)
        errand_all(edge, ERRAND_BYTES, LAPSE_OK, buf_slice(&bytes));
    errand_all(edge, ERRAND_FINISH, code, slice_of(NULL, 0));
    pthread_mutex_unlock(&edge->lock);
    buf_free(&bytes);
}

void fake_edge_raw(struct fake_edge *edge, const void *bytes, size_t len)
{
    pthread_mutex_lock(&edge->lock);
    errand_all(edge, ERRAND_BYTES, LAPSE_OK, slice_of(bytes, len));
    pthread_mutex_unlock(&edge->lock);
}

void fake_edge_result(struct fake_edge *edge, const char *request_id, enum lapse_code code, bool is_last_use)
{
    struct buf bytes;
    encode_result(request_id, code, is_last_use, &bytes);
    fake_edge_raw(edge, bytes.data, bytes.len);
    buf_free(&bytes);
}

uint64_t fake_edge_notify(struct fake_edge *edge, uint32_t type)
{
    struct buf bytes;
    buf_init(&bytes, 1024);
    pthread_mutex_lock(&edge->lock);
    const uint64_t revision = edge->telling = ++edge->revision;
    CHECK(lapse_is_ok(encode_watch_event(
        edge->epoch, &(struct event_message){.revision = revision, .time_ms = edge->reached_ms, .type = type},
        &bytes)));
    errand_all(edge, ERRAND_BYTES, LAPSE_OK, buf_slice(&bytes));
    edge->telling = 0;
    pthread_mutex_unlock(&edge->lock);
    buf_free(&bytes);
    return revision;
}

void fake_edge_event(struct fake_edge *edge, uint64_t epoch, uint64_t revision, const struct fake_grant *grant)
{
    struct buf bytes;
    encode_event(epoch, revision, grant, &bytes);
    fake_edge_raw(edge, bytes.data, bytes.len);
    buf_free(&bytes);
}

int64_t fake_edge_time_ms(struct fake_edge *edge)
{
    return (edge->time_base_us + clock_boot_us()) / 1000;
}
