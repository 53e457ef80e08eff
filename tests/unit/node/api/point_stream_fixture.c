#include "tests/unit/node/api/point_stream_fixture.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/wire.h"
#include "net/grpc/grpc_client.h"
#include "net/grpc/grpc_server.h"
#include "node/api/services.h"
#include "node/calls/denials.h"
#include "node/context/node_clock.h"
#include "node/core/core.h"
#include "node/limits.h"
#include "proto/api/codec.h"
#include "proto/api/encode.h"
#include "tests/support/stream_pair.h"
#include "tests/unit/unit.h"
#include "tests/unit/watch_event.h"

struct fixture f;

static uv_loop_t loop;
static struct turns turns;
static struct edge_connection server;
static struct grpc_channel *channel;
static bool channel_closed, server_closed;
static const struct admission_limits admission_limits = {
    .connections_max = 3, .connections_per_principal = 3, .calls_per_principal = 2, .requests_per_second = 1000};
static const struct stream_peer point_peer = {.principal = "spiffe://example.org/workload/proxy1"};
static const struct stream_peer node_peer = {.principal = "spiffe://example.org/lapse/node/1"};

/* --- replacements for the clock, the edge's connections and the core ---------------------------------------------- */

int64_t clock_boot_ms(void)
{
    return f.now_ms;
}

int64_t clock_boot_us(void)
{
    return f.now_ms * 1000;
}

int64_t clock_wall_ms(void)
{
    return f.now_ms;
}

/* The streams here have no sockets. The real function would link the resolver, and with it the real clock. */
void tls_stream_probe_after(struct stream *stream, uint32_t ms)
{
    (void)stream, (void)ms;
}

struct edge_connection *edge_connection_of(const struct grpc_call *call)
{
    return grpc_connection_owner(grpc_call_connection(call));
}

void edge_log_call(const struct core_call *call, const struct lapse_error *error)
{
    (void)call, (void)error;
}

struct core_call *edge_new_call(enum core_op op, struct grpc_call *call, int64_t timeout_ms)
{
    struct core_call *request =
        core_call_new(op, grpc_connection_peer(grpc_call_connection(call))->principal, timeout_ms);
    request->reply_to = &edge_connection_of(call)->edge->mailbox;
    return request;
}

struct ring *core_ring(struct core *core)
{
    (void)core;
    return f.ring;
}

/* The test provides no cluster membership, so streams do not send one to their points. */
void core_membership_copy(struct core *core, struct core_membership *copy)
{
    (void)core, (void)copy;
}

int64_t core_time_ms(const struct core *core)
{
    (void)core;
    return 1000000 + f.now_ms;
}

int64_t core_reached_time_ms(const struct core *core)
{
    (void)core;
    return 1000000 + f.now_ms;
}

void core_count_history_mismatch(struct core *core)
{
    (void)core;
    f.n_history_mismatches++;
}

struct leases *core_leases(struct core *core)
{
    (void)core;
    return NULL;
}

struct denials *core_denials(struct core *core)
{
    (void)core;
    return NULL;
}

bool denials_report(struct denials *denials, const struct refusal *refusal)
{
    (void)denials;
    f.n_refusals += refusal->count;
    return true;
}

void denials_report_progress(struct denials *denials, const struct denial_progress *progress)
{
    (void)denials;
    f.refusals_covered = progress->refusals_sent;
}

bool denials_is_progress_requested(const struct denials *denials)
{
    (void)denials;
    return false;
}

int64_t node_clock_time_ms(const struct node_clock *clock)
{
    (void)clock;
    return 0; /* Only the core looks up roles, and the test acts as the core. */
}

static void tell_history(struct core_call *call)
{
    static const uint8_t key[32] = {0xab};
    struct wire_writer writer = wire_writer(&call->response);
    point_registered_write(&writer, &(struct point_registered){.recovery_key = slice_of(key, sizeof key)});
    CHECK(!writer.failed);
}

void respond_to_call(struct core_call *call, const struct lapse_error *error)
{
    uint32_t i = 0;
    while (i < f.n_asked && f.asked[i] != call)
        i++;
    expect_lt(i, f.n_asked);
    memmove(f.asked + i, f.asked + i + 1, (f.n_asked - i - 1) * sizeof f.asked[0]);
    f.n_asked--;
    call->error = *error;
    call->epoch = EPOCH;
    call->revision = f.quorum_revision != 0 ? f.quorum_revision : newest();
    if (call->op == CORE_GUARD_OPEN)
        tell_history(call);
    core_call_return(call);
}

static void note_command(const struct core_call *call)
{
    struct command *command = &f.written[f.n_written];
    CHECK(f.n_written < ASKED_MAX);
    expect(lapse_is_ok(command_decode(buf_slice(&call->write.command), command)));
    /* The slices of the command become invalid when the call is freed. */
    struct slice text = command_get_reason(command);
    if (command->type == COMMAND_REGISTER_POINT) {
        text = command->register_point.point;
        expect(slice_to_cstr(command->register_point.scope, f.scope, sizeof f.scope));
    } else if (command->type == COMMAND_REPORT_SESSION_START) {
        text = command->report_session_start.description;
    } else if (command->type == COMMAND_REPORT_SESSION_END) {
        text = command->report_session_end.record;
    }
    expect(slice_to_cstr(text, f.strings[f.n_written], sizeof f.strings[0]));
    f.n_written++;
}

static void take_write(struct core_call *call)
{
    note_command(call);
    if (f.holds_writes)
        return;
    uint64_t quorum = f.quorum_revision;
    if (f.written[f.n_written - 1].type == COMMAND_REGISTER_POINT)
        f.quorum_revision = f.registered_revision;
    respond_to_call(call, &f.write);
    f.quorum_revision = quorum;
}

bool core_submit(struct core *core, struct core_call *call)
{
    static const struct lapse_error ok;
    struct core_subscription *state = &call->state.subscription;
    (void)core;
    if (f.is_busy)
        return false;
    if (call->op == CORE_FLUSH_REPORTS) {
        f.n_flushes++;
        core_call_return(call);
        return true;
    }
    CHECK(f.n_asked < ASKED_MAX);
    f.asked[f.n_asked++] = call;
    if (call->op == CORE_WRITE) {
        take_write(call);
    } else if (call->op == CORE_REPORTS) {
        f.n_batches++;
    } else if (call->op == CORE_GUARD_OPEN) {
        f.n_guard++;
        expect(slice_to_cstr(state->scope, f.scope, sizeof f.scope));
        expect(slice_to_cstr(state->registration.previous_id, f.asked_point, sizeof f.asked_point));
        state->registration.superseded = f.superseded;
        state->registration.registered = f.registered;
        respond_to_call(call, &f.guard);
    } else if (call->op == CORE_SECOND_STREAM_OPEN) {
        state->scope = slice_str("db/prod/*");
        state->registration.cluster = "";
        respond_to_call(call, &f.guard);
    } else if (call->op == CORE_SCAN_LOCKS) {
        expect_gt(f.n_scans, 0, "locks follow the grants");
        expect_eq(state->last_lock.len, 0, "only the core advances the cursor");
        uint32_t i = f.n_lock_scans++ % ARRAY_LEN(f.locks);
        expect(lapse_is_ok(buf_append(&call->response, f.locks[i].data, f.locks[i].len)));
        state->has_more = i + 1 < f.n_locks;
        if (!state->has_more)
            f.n_lock_scans = 0;
        respond_to_call(call, &ok);
    } else {
        expect_eq(call->op, CORE_SCAN);
        expect_eq(state->filter.states, 1u << GRANT_ACTIVE);
        f.n_scans++;
        expect(lapse_is_ok(buf_append(&call->response, f.snapshot.data, f.snapshot.len)));
        respond_to_call(call, &ok);
    }
    return true;
}

struct audit *core_audit(struct core *core)
{
    (void)core;
    return f.has_audit ? (struct audit *)&f : NULL;
}

uint64_t audit_head_revision(const struct audit *audit)
{
    expect_eq((const void *)audit, (const void *)&f);
    return f.head_revision;
}

struct blob *audit_head(struct audit *audit)
{
    (void)audit;
    return f.head_revision == 0 ? NULL : blob_new(slice_str(f.head));
}

void audit_job_init(struct audit_job *job, enum audit_op op)
{
    *job = (struct audit_job){.op = op};
}

void audit_job_clear(struct audit_job *job)
{
    (void)job;
}

bool audit_submit(struct audit *audit, struct audit_job *job)
{
    (void)audit;
    if (f.audit_is_busy)
        return false;
    CHECK(f.n_checks < ARRAY_LEN(f.checks));
    f.checks[f.n_checks++] = job;
    return true;
}

void respond_to_head_check(enum audit_head_verdict verdict, enum lapse_code code)
{
    CHECK(f.n_checks > 0);
    struct audit_job *job = f.checks[0];
    memmove(f.checks, f.checks + 1, --f.n_checks * sizeof(struct audit_job *));
    job->verdict = verdict;
    job->error.code = code;
    mailbox_post_response(job->reply_to, &job->mail);
    fixture_run();
}

void audit_abandon(struct audit *audit, struct audit_job *job)
{
    (void)audit;
    expect_eq(f.n_checks, 1);
    expect_eq(f.checks[0], job);
    f.n_checks = 0;
    job->error.code = LAPSE_CANCELLED;
    mailbox_post_response(job->reply_to, &job->mail);
}

struct core_point *core_point_open(struct leases *leases, struct mailbox *reply_to, struct random_id instance,
                                   struct validity certificate, const struct core_point_handler *handler, void *owner)
{
    (void)leases, (void)reply_to, (void)instance, (void)certificate;
    f.point = handler;
    f.owner = owner;
    f.n_opened++;
    return (struct core_point *)&f;
}

struct core_point *core_point_open_second(struct leases *leases, struct mailbox *reply_to, struct random_id instance,
                                          const struct core_point_handler *handler, void *owner)
{
    return core_point_open(leases, reply_to, instance, (struct validity){0}, handler, owner);
}

lapse_result standby_check_availability(struct edge_connection *connection, struct lapse_error *error)
{
    (void)connection, (void)error;
    return lapse_ok();
}

bool core_point_notify(struct core_point *point, const struct core_point_notice *tell)
{
    expect_eq((void *)point, (void *)&f);
    CHECK(f.n_told < TOLD_MAX);
    f.told[f.n_told++] = *tell;
    return !f.is_busy;
}

struct lease_renewal core_point_renew(struct core_point *point)
{
    expect_eq((void *)point, (void *)&f);
    return f.renewal;
}

void core_point_record_contact(struct core_point *point, int64_t now_ms, const char *problem,
                               bool reaches_only_one_node, uint32_t unlisted_sessions)
{
    expect_eq((void *)point, (void *)&f);
    (void)now_ms, (void)problem, (void)reaches_only_one_node, (void)unlisted_sessions;
}

void core_points_wake(struct leases *leases)
{
    (void)leases;
    f.n_woken++;
    f.n_told_when_woken = f.n_told;
}

void core_point_close(struct core_point *point)
{
    expect_eq((void *)point, (void *)&f);
    f.point = NULL;
    f.n_closed++;
}

/* --- events ------------------------------------------------------------------------------------------------------- */

struct subscription *first_subscription(void)
{
    CHECK(!TAILQ_EMPTY(&f.edge.scheduler.all));
    return TAILQ_FIRST(&f.edge.scheduler.all);
}

struct grant_id some_grant(void)
{
    static const uint8_t random[10] = {1, 2, 3};
    return grant_id_make(1700000000000, random);
}

uint64_t newest(void)
{
    uint64_t epoch = 0, oldest = 0, revision = 0;
    ring_bounds(f.ring, &epoch, &oldest, &revision);
    return revision;
}

uint64_t append(const struct store_event *terms)
{
    struct store_event event = *terms;
    struct buf bytes;
    event.revision = newest() + 1;
    const struct event_message message = {
        .revision = event.revision, .type = (uint32_t)event.type, .grant = event.grant};
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    CHECK(lapse_is_ok(encode_watch_event(EPOCH, &message, &bytes)));
    ring_append(f.ring, ring_event_new(&event, blob_new(buf_slice(&bytes))));
    buf_free(&bytes);
    subscription_scheduler_ring_grew(&f.edge);
    return event.revision;
}

uint64_t append_event(enum store_event_type type, enum grant_state state, const char *resource)
{
    const struct grant grant = {
        .id = some_grant(), .state = state, .subject = slice_str("user:dev1"), .resource = slice_str(resource)};
    return append(&(struct store_event){.type = type, .grant = &grant});
}

/* --- the two ends of the connection ------------------------------------------------------------------------------- */

static void on_server_close(struct grpc_connection *connection, const struct lapse_error *why)
{
    (void)connection, (void)why;
    server_closed = true;
}

static void on_channel_close(struct grpc_channel *closed, const struct lapse_error *why)
{
    (void)closed, (void)why;
    channel_closed = true;
}

void fixture_iterate(void)
{
    (void)uv_run(&loop, UV_RUN_NOWAIT);
}

void fixture_tick(void)
{
    for (uint32_t i = 0; i < SUBSCRIPTION_SLOTS; i++)
        subscription_scheduler_tick(&f.edge.scheduler, INT64_MAX);
    fixture_iterate();
}

void fixture_run(void)
{
    for (int i = 0; i < 100; i++)
        fixture_iterate();
}

int64_t read_metric(const char *name)
{
    char prefix[128];
    struct buf page;
    buf_init(&page, LIMIT_METRICS_BYTES);
    CHECK(lapse_is_ok(metrics_render(&page)) && lapse_is_ok(buf_append(&page, "", 1)));
    (void)snprintf(prefix, sizeof prefix, "\n%s ", name);
    const char *sample = strstr((const char *)page.data, prefix);
    expect_not_null(sample, "%s", name);
    const int64_t value = strtoll(sample + strlen(prefix), NULL, 10);
    buf_free(&page);
    return value;
}

void fixture_begin(void)
{
    static const struct grpc_server_handler server_handler = {.on_close = on_server_close};
    static const struct grpc_channel_handler client_handler = {.on_close = on_channel_close};
    static const struct grpc_channel_options options = {.authority = "lapse.test"};
    static struct config config = {
        .node_id = 3, .lease_ms_max = 15000, .has_second_streams = true, .standby_connections = 1};
    struct stream *a = NULL, *b = NULL;
    f = (struct fixture){.now_ms = 5000000, .registered_revision = 50};
    f.ring = ring_new(64, 1 << 20);
    ring_reset(f.ring, EPOCH, 100, NULL);
    buf_init(&f.snapshot, 1 << 20);
    buf_init(&f.locks[0], 1 << 20);
    buf_init(&f.locks[1], 1 << 20);
    CHECK(uv_loop_init(&loop) == 0);
    turns_init(&turns);
    f.edge = (struct edge){.loop = &loop, .config = &config, .turns = &turns, .streams = &f.streams};
    for (int path = 0; path < POINT_PATHS; path++)
        fair_queue_init(&f.edge.windows[path].line);
    report_batch_open(&f.edge);
    mailbox_init(&f.edge.mailbox, &loop, 1024, METRIC_EDGE_MAIL);
    subscription_scheduler_open(&f.edge);
    f.edge.admission = admission_new(&admission_limits);
    h2_budget_init(&f.edge.refusals, LIMIT_REFUSALS_PER_SECOND, LIMIT_REFUSALS_PER_SECOND, f.now_ms);
    server = (struct edge_connection){.edge = &f.edge};
    server.entry = admission_enter(f.edge.admission, point_peer.principal);
    stream_pair(&loop, &point_peer, &node_peer, 0, &a, &b);
    static struct grpc_method methods[2];
    methods[0] = service_enforcement.methods[0];
    methods[1] = service_second_stream.methods[0];
    (void)grpc_serve(&loop, b, methods, ARRAY_LEN(methods), NULL, &server_handler, &server);
    f.transport = a;
    channel = grpc_channel_new(&loop, a, &options, &client_handler, NULL);
    while (!grpc_channel_is_ready(channel))
        (void)uv_run(&loop, UV_RUN_ONCE);
}

void fixture_end(void)
{
    if (!channel_closed)
        grpc_channel_close(channel);
    fixture_run();
    (void)report_batch_submit(&f.edge);
    while (f.n_asked > 0)
        respond_to_call(f.asked[0], &f.write);
    fixture_run();
    expect(channel_closed && server_closed);
    expect(TAILQ_EMPTY(&f.edge.scheduler.all), "no feed is left");
    for (int path = 0; path < POINT_PATHS; path++)
        expect(f.edge.windows[path].n_submitted == 0 && fair_queue_is_empty(&f.edge.windows[path].line),
               "nor a report");
    report_batch_close(&f.edge);
    expect_eq(f.n_opened, f.n_closed, "every stream of the leases is closed, once");
    expect_eq(stream_counts_get(&f.streams, STREAM_POINT), 0);
    admission_leave(f.edge.admission, server.entry);
    admission_free(f.edge.admission);
    subscription_scheduler_close(&f.edge);
    mailbox_close(&f.edge.mailbox);
    CHECK(uv_run(&loop, UV_RUN_DEFAULT) == 0);
    expect_eq(uv_loop_close(&loop), 0);
    ring_free(f.ring);
    buf_free(&f.snapshot);
    buf_free(&f.locks[0]);
    buf_free(&f.locks[1]);
}

/* --- the point ---------------------------------------------------------------------------------------------------- */

static void summarize_message(const lapse_v1_SubscribeResponse *message, struct seen *seen)
{
    const char *text = "";
    char key[65];
    *seen = (struct seen){.kind = message->which_kind, .epoch = message->epoch, .has_hash = message->hash.size > 0};
    switch (message->which_kind) {
    case lapse_v1_SubscribeResponse_event_tag:
        seen->revision = message->kind.event.revision;
        seen->number = message->kind.event.type;
        text = message->kind.event.grant.id;
        break;
    case lapse_v1_SubscribeResponse_progress_tag:
        seen->revision = message->kind.progress.revision;
        break;
    case lapse_v1_SubscribeResponse_resync_tag:
        text = message->kind.resync.reason;
        break;
    case lapse_v1_SubscribeResponse_snapshot_grant_tag:
        text = message->kind.snapshot_grant.id;
        break;
    case lapse_v1_SubscribeResponse_head_tag:
        seen->revision = message->kind.head.revision;
        break;
    case lapse_v1_SubscribeResponse_snapshot_lock_tag:
        text = message->kind.snapshot_lock.target;
        break;
    case lapse_v1_SubscribeResponse_snapshot_end_tag:
        seen->revision = message->kind.snapshot_end.revision;
        break;
    case lapse_v1_SubscribeResponse_registered_tag:
        seen->revision = message->kind.registered.revision;
        seen->mark = message->kind.registered.registration_revision;
        seen->number = message->kind.registered.lease_ms;
        seen->time_us = (int64_t)message->kind.registered.node_id;
        slice_to_hex(slice_of(message->kind.registered.recovery_key.bytes, message->kind.registered.recovery_key.size),
                     key);
        text = key;
        break;
    case lapse_v1_SubscribeResponse_pong_tag:
        seen->revision = message->kind.pong.sequence;
        seen->number = message->kind.pong.ttl_ms;
        seen->time_us = message->kind.pong.time_us;
        seen->reconnect_window_ms = message->kind.pong.reconnect_window_ms;
        seen->mark = message->kind.pong.revision;
        break;
    case lapse_v1_SubscribeResponse_write_result_tag:
        seen->number = message->kind.write_result.code;
        text = message->kind.write_result.request_id;
        break;
    case lapse_v1_SubscribeResponse_ended_tag:
        seen->number = message->kind.ended.cause;
        text = message->kind.ended.reason;
        break;
    default:
        expect(false, "kind %u", message->which_kind);
    }
    (void)snprintf(seen->text, sizeof seen->text, "%s", text);
}

static void on_message(struct grpc_request *request, struct slice bytes)
{
    struct lapse_error error;
    lapse_v1_SubscribeResponse *message = mem_calloc(1, sizeof *message);
    (void)request;
    lapse_result result = proto_decode(lapse_v1_SubscribeResponse_fields, bytes, message, &error);
    expect(lapse_is_ok(result), "%s", lapse_is_ok(result) ? "" : error.message);
    CHECK(f.n_seen < SEEN_MAX);
    summarize_message(message, &f.seen[f.n_seen++]);
    free(message);
}

static void on_end(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    (void)request, (void)sent;
    f.request = NULL;
    f.ended = true;
    f.code = code;
    (void)snprintf(f.message, sizeof f.message, "%s", message != NULL ? message : "");
}

static void open_call(const char *path, struct slice first)
{
    static const struct grpc_request_handler handler = {.on_message = on_message, .on_end = on_end};
    f.ended = false;
    expect(lapse_is_ok(grpc_channel_call(channel, path, NULL, first, true, -1, &handler, NULL, &f.request)));
    fixture_run();
}

void subscribe_bytes(struct slice first)
{
    open_call("/lapse.v1.Enforcement/Subscribe", first);
}

void open_second_stream(void)
{
    const lapse_v1_SecondStreamRequest first = {
        .instance = {.size = 16, .bytes = {1, 2, 3, 4}},
        .has_position = true,
        .position = {.epoch = EPOCH, .revision = newest(), .hash = {.size = 32, .bytes = {1}}}};
    struct buf bytes;
    ring_reset(f.ring, EPOCH, newest(), &(struct chain_head){.hash = {1}});
    server.has_standby = true;
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    expect(lapse_is_ok(proto_encode(lapse_v1_SecondStreamRequest_fields, &first, &bytes)));
    open_call("/lapse.v1.Enforcement/OpenSecondStream", buf_slice(&bytes));
    buf_free(&bytes);
}

void subscribe(const lapse_v1_SubscribeRequest *first)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    expect(lapse_is_ok(proto_encode(lapse_v1_SubscribeRequest_fields, first, &bytes)));
    subscribe_bytes(buf_slice(&bytes));
    buf_free(&bytes);
}

lapse_v1_SubscribeRequest registration(void)
{
    lapse_v1_SubscribeRequest first = {
        .which_kind = lapse_v1_SubscribeRequest_registration_tag,
        .kind.registration = {.id = "edge-1",
                              .instance = {.size = 16, .bytes = {1, 2, 3, 4}},
                              .scope_count = 1,
                              .scope = {"db/prod/*"}},
    };
    return first;
}

void send_message(const lapse_v1_SubscribeRequest *message)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    expect(lapse_is_ok(proto_encode(lapse_v1_SubscribeRequest_fields, message, &bytes)));
    if (f.request != NULL)
        (void)grpc_request_send(f.request, buf_slice(&bytes));
    buf_free(&bytes);
    fixture_run();
}

void send_ping(uint64_t sequence)
{
    send_message(
        &(lapse_v1_SubscribeRequest){.which_kind = lapse_v1_SubscribeRequest_ping_tag, .kind.ping.sequence = sequence});
}

void send_ack(uint64_t received, uint64_t enforced)
{
    send_message(&(lapse_v1_SubscribeRequest){.which_kind = lapse_v1_SubscribeRequest_ack_tag,
                                              .kind.ack = {received, enforced}});
}

void register_and_admit(void)
{
    const lapse_v1_SubscribeRequest first = registration();
    subscribe(&first);
    expect_eq(f.n_opened, f.n_closed + 1, "%s", f.message);
    f.point->on_admitted(f.owner, newest());
    fixture_run();
    expect_eq(count_seen(lapse_v1_SubscribeResponse_snapshot_end_tag), 1);
}

uint32_t count_seen(pb_size_t kind)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < f.n_seen; i++)
        n += f.seen[i].kind == kind;
    return n;
}

const struct seen *last_seen(pb_size_t kind)
{
    for (uint32_t i = f.n_seen; i > 0; i--)
        if (f.seen[i - 1].kind == kind)
            return &f.seen[i - 1];
    expect(false, "none of kind %u was seen", kind);
    return NULL;
}
