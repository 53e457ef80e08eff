/* Tests fair scheduling of subscriptions (node/edge/subscription_scheduler.h). Uses real gRPC, a real event ring, and
 * more real subscriptions than one time slice can serve. The test replaces the thread that owns the store, and runs the
 * loop one iteration at a time. */
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/wire.h"
#include "net/grpc/grpc_client.h"
#include "net/grpc/grpc_server.h"
#include "node/api/services.h"
#include "node/core/core.h"
#include "node/edge/subscription.h"
#include "node/points/point_mail.h"
#include "proto/api/codec.h"
#include "proto/lapse/v1/grants.pb.h"
#include "tests/sim/prng.h"
#include "tests/support/stream_pair.h"
#include "tests/unit/unit.h"
#include "tests/unit/watch_event.h"

#define EPOCH 7
#define FIRST 100 /* The ring's initial revision. */
#define WATCHES 200
#define TURNS_MAX 1000
#define EVENTS_MAX 4000

struct watcher {
    struct edge_connection server;
    struct grpc_channel *channel;
    struct grpc_request *request;
    bool closed, opened;
    const char *scope; /* The resource in the watch's filter, or NULL. */
    uint64_t newest;   /* Revision of the last event. No event in the scope may be missing. */
    uint32_t told_at;  /* Loop iteration in which the last event arrived. */
};

static struct {
    uv_loop_t loop;
    struct edge edge;
    struct stream_counts streams;
    struct turns turns;
    struct ring *ring;
    struct watcher watchers[WATCHES];
    struct watcher asker; /* A client that has no watch, but makes the unary call `question`. */
    struct grpc_call *question;
    struct mail mail;
    bool answered;
    uint32_t turn;
    uint64_t now_ns;
    const char *resources[EVENTS_MAX]; /* The resource of each event, by its revision after FIRST. */
    const char *guards; /* If it is set, the callers are enforcers for this scope. Otherwise they are operators. */
} f;

/* --- replacements for the edge's connections and the core --------------------------------------------------------- */

/* Replaces libuv's function, so that only the test decides how long a turn takes. */
uint64_t uv_hrtime(void)
{
    return f.now_ns;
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
    request->reply_turns = &f.turns;
    /* The last watcher has a principal of its own. */
    request->turn_owner = edge_connection_of(call) == &f.watchers[WATCHES - 1].server ? 2 : 1;
    return request;
}

struct leases *core_leases(struct core *core)
{
    (void)core;
    return NULL;
}

void core_points_wake(struct leases *leases)
{
    (void)leases;
}

struct ring *core_ring(struct core *core)
{
    (void)core;
    return f.ring;
}

int64_t core_time_ms(const struct core *core)
{
    (void)core;
    return 1000000;
}

int64_t core_reached_time_ms(const struct core *core)
{
    (void)core;
    return 1000000;
}

static uint64_t newest_revision(void)
{
    uint64_t epoch = 0, oldest = 0, revision = 0;
    ring_bounds(f.ring, &epoch, &oldest, &revision);
    return revision;
}

bool core_submit(struct core *core, struct core_call *call)
{
    (void)core;
    CHECK(call->op == CORE_WATCH_OPEN);
    call->epoch = EPOCH;
    call->revision = newest_revision();
    call->roles = f.guards != NULL ? ROLE_ENFORCER : ROLE_OPERATOR;
    buf_clear(&call->guards);
    if (f.guards != NULL)
        CHECK(lapse_is_ok(buf_append(&call->guards, f.guards, strlen(f.guards))));
    core_call_return(call);
    return true;
}

/* Appends an event at the next revision, without waking the edge. An event without a grant is in no watch's scope. */
static void append_to_ring(enum store_event_type type, const struct grant *grant)
{
    const struct store_event event = {.type = type, .revision = newest_revision() + 1, .grant = grant};
    const struct event_message words = {.revision = event.revision, .type = (uint32_t)event.type, .grant = grant};
    struct buf encoded;
    CHECK(event.revision - FIRST < EVENTS_MAX);
    f.resources[event.revision - FIRST] =
        grant != NULL && grant->resource.len > 0 ? (const char *)grant->resource.data : "";
    buf_init(&encoded, LIMIT_MESSAGE_OUT);
    CHECK(lapse_is_ok(encode_watch_event(EPOCH, &words, &encoded)));
    ring_append(f.ring, ring_event_new(&event, blob_new(buf_slice(&encoded))));
    buf_free(&encoded);
}

/* Appends an event of about `bytes` at the next revision. */
static void append_event(size_t bytes)
{
    uint8_t *text = mem_calloc(1, bytes + 1);
    memset(text, 'x', bytes);
    append_to_ring(STORE_EVENT_ACTIVATED,
                   &(struct grant){.state = GRANT_ACTIVE, .justification = slice_of(text, bytes)});
    free(text);
    subscription_scheduler_ring_grew(&f.edge);
}

/* Appends the activation of a grant, without waking the edge. `resource` must be a static string. */
static void append_activation(const char *resource)
{
    append_to_ring(STORE_EVENT_ACTIVATED, &(struct grant){.state = GRANT_ACTIVE, .resource = slice_str(resource)});
}

/* --- the unary call ----------------------------------------------------------------------------------------------- */

static void on_question(struct grpc_call *call, struct slice message)
{
    (void)message;
    f.question = call;
}

static void on_answer_mail(struct mail *mail)
{
    (void)mail;
    grpc_call_reply(f.question, slice_of(NULL, 0));
}

/* Responds through the mailbox, as the core does from its thread. */
static void answer_question(void)
{
    f.mail.run = on_answer_mail;
    mailbox_post_response(&f.edge.mailbox, &f.mail);
}

/* --- the watchers ------------------------------------------------------------------------------------------------- */

static struct slice field_of(struct slice message, uint32_t number, uint64_t *value)
{
    struct wire_reader reader = wire_reader(message);
    struct wire_field field;
    while (wire_next(&reader, &field))
        if (field.number == number) {
            *value = field.value;
            return field.bytes;
        }
    return slice_of(NULL, 0);
}

/* Returns the revision of the watcher's next event according to a full scan, or 0 if it has received all events. */
static uint64_t find_next_revision(const struct watcher *watcher)
{
    for (uint64_t revision = watcher->newest + 1, last = newest_revision(); revision <= last; revision++)
        if (watcher->scope == NULL ||
            resource_overlaps(slice_str(watcher->scope), slice_str(f.resources[revision - FIRST])))
            return revision;
    return 0;
}

static void on_message(struct grpc_request *request, struct slice message)
{
    struct watcher *watcher = grpc_request_owner(request);
    uint64_t revision = 0;
    struct slice event = field_of(message, lapse_v1_WatchResponse_event_tag, &revision);
    if (event.len == 0) {
        watcher->opened = true; /* A message without an event only reports the position. */
        return;
    }
    (void)field_of(event, lapse_v1_Event_revision_tag, &revision);
    expect_eq(revision, find_next_revision(watcher), "expected once and in order, but %llu follows %llu",
              (unsigned long long)revision, (unsigned long long)watcher->newest);
    watcher->newest = revision;
    watcher->told_at = f.turn;
}

static void on_end(struct grpc_request *request, enum lapse_code code, const char *message, bool sent)
{
    struct watcher *watcher = grpc_request_owner(request);
    (void)code, (void)message, (void)sent;
    watcher->request = NULL;
    if (watcher == &f.asker)
        f.answered = true;
}

static void on_channel_close(struct grpc_channel *channel, const struct lapse_error *why)
{
    struct watcher *watcher = grpc_channel_owner(channel);
    (void)why;
    watcher->closed = true;
    watcher->channel = NULL;
}

static void run_iteration(void)
{
    f.turn++;
    ring_confirm(f.ring, clock_boot_ms());
    (void)uv_run(&f.loop, UV_RUN_NOWAIT);
    turns_serve(&f.turns);
}

static void run_iterations(int n)
{
    for (int i = 0; i < n; i++)
        run_iteration();
}

static void begin_connection(struct watcher *watcher, const struct grpc_method *methods, size_t n)
{
    static const struct stream_peer client = {.principal = "spiffe://example.org/user/a"};
    static const struct stream_peer node = {.principal = "spiffe://example.org/lapse/node/1"};
    static const struct grpc_server_handler server_handler = {0};
    static const struct grpc_channel_handler client_handler = {.on_close = on_channel_close};
    static const struct grpc_channel_options options = {.authority = "lapse.test"};
    struct stream *a = NULL, *b = NULL;
    watcher->server.edge = &f.edge;
    watcher->newest = FIRST;
    watcher->server.entry = admission_enter(f.edge.admission, client.principal);
    stream_pair(&f.loop, &client, &node, 0, &a, &b);
    (void)grpc_serve(&f.loop, b, methods, n, NULL, &server_handler, &watcher->server);
    watcher->channel = grpc_channel_new(&f.loop, a, &options, &client_handler, watcher);
}

static void send_request(struct watcher *watcher, const char *path, struct slice request)
{
    static const struct grpc_request_handler handler = {.on_message = on_message, .on_end = on_end};
    CHECK(lapse_is_ok(
        grpc_channel_call(watcher->channel, path, NULL, request, false, -1, &handler, watcher, &watcher->request)));
}

static void start_call(struct watcher *watcher, const char *path)
{
    send_request(watcher, path, slice_of(NULL, 0));
}

static void setup(void)
{
    static const struct config config = {.node_id = 1};
    static const struct grpc_method question = {.path = "/test/Ask", .on_message = on_question};
    static const struct admission_limits limits = {.connections_max = 1000,
                                                   .connections_per_principal = 1000,
                                                   .calls_per_principal = 1000,
                                                   .requests_per_second = 10000};
    CHECK(uv_loop_init(&f.loop) == 0);
    turns_init(&f.turns);
    f.edge = (struct edge){.loop = &f.loop,
                           .turns = &f.turns,
                           .config = &config,
                           .streams = &f.streams,
                           .admission = admission_new(&limits)};
    f.ring = ring_new(1024, 64 << 20);
    ring_reset(f.ring, EPOCH, FIRST, NULL);
    mailbox_init(&f.edge.mailbox, &f.loop, 1024, METRIC_EDGE_MAIL);
    subscription_scheduler_open(&f.edge);
    for (int i = 0; i < WATCHES; i++)
        begin_connection(&f.watchers[i], service_watch.methods, service_watch.n_methods);
    begin_connection(&f.asker, &question, 1);
    run_iterations(10);
    for (int i = 0; i < WATCHES; i++)
        start_call(&f.watchers[i], "/lapse.v1.Grants/Watch");
    run_iterations(20);
    for (int i = 0; i < WATCHES; i++)
        expect(f.watchers[i].opened);
}

static void end_connection(struct watcher *watcher)
{
    if (watcher->channel != NULL)
        grpc_channel_close(watcher->channel);
    run_iterations(10);
    expect(watcher->closed);
    admission_leave(f.edge.admission, watcher->server.entry);
}

static void teardown(void)
{
    for (int i = 0; i < WATCHES; i++)
        end_connection(&f.watchers[i]);
    end_connection(&f.asker);
    expect(TAILQ_EMPTY(&f.edge.scheduler.all), "no feed is left in the line");
    admission_free(f.edge.admission);
    subscription_scheduler_close(&f.edge);
    mailbox_close(&f.edge.mailbox);
    CHECK(uv_run(&f.loop, UV_RUN_DEFAULT) == 0);
    expect_eq(uv_loop_close(&f.loop), 0);
    ring_free(f.ring);
}

TestSuite(subscription_scheduler, .init = setup, .fini = teardown);

static uint32_t count_at(uint64_t revision)
{
    uint32_t n = 0;
    for (int i = 0; i < WATCHES; i++)
        n += f.watchers[i].newest >= revision;
    return n;
}

/* Runs until all watchers are at `revision`, and returns the number of iterations. */
static uint32_t until_all_are_at(uint64_t revision)
{
    uint32_t before = f.turn;
    while (count_at(revision) < WATCHES) {
        expect_lt(f.turn - before, TURNS_MAX, "%u of %u are notified", count_at(revision), WATCHES);
        run_iteration();
    }
    return f.turn - before;
}

Test(subscription_scheduler, G7_every_subscriber_is_notified_once_in_order_in_slices)
{
    append_event(10);
    uint32_t n = until_all_are_at(FIRST + 1);
    expect_geq(n, 5, "not all in one turn");
    expect_leq(n, 40);
    run_iterations(50);
    expect_eq(uv_is_active((uv_handle_t *)&f.edge.scheduler.awake), 0, "and then there is rest");
    expect_eq(uv_is_active((uv_handle_t *)&f.edge.scheduler.slice), 0);
}

Test(subscription_scheduler, a_response_does_not_wait_for_a_fan_out)
{
    start_call(&f.asker, "/test/Ask");
    run_iterations(10);
    expect_not_null(f.question);
    append_event(10);
    run_iteration();
    answer_question();
    while (!f.answered)
        run_iteration();
    expect_leq(count_at(FIRST + 1), WATCHES / 2, "%u were notified earlier", count_at(FIRST + 1));
    (void)until_all_are_at(FIRST + 1);
}

Test(subscription_scheduler, G7_events_during_a_fan_out_reach_every_subscriber)
{
    append_event(10);
    run_iterations(2);
    append_event(10);
    run_iterations(3);
    append_event(10);
    (void)until_all_are_at(FIRST + 3);
}

Test(subscription_scheduler, no_subscriber_starves_under_continuous_events)
{
    uint32_t gap_max = 0;
    append_event(10);
    (void)until_all_are_at(FIRST + 1);
    for (int round = 0; round < 300; round++) {
        append_event(10); /* One event per iteration, before the previous one is delivered. */
        run_iteration();
        for (int i = 0; i < WATCHES; i++)
            gap_max = f.turn - f.watchers[i].told_at > gap_max ? f.turn - f.watchers[i].told_at : gap_max;
    }
    expect_leq(gap_max, 20, "a watcher received nothing for %u turns", gap_max);
    (void)until_all_are_at(FIRST + 301);
}

Test(subscription_scheduler, G8_a_watch_does_not_wait_for_the_watches_of_another_principal)
{
    for (uint64_t revision = FIRST + 1; revision <= FIRST + 2; revision++) { /* The index may reverse the order. */
        append_event(48 * 1024);
        while (f.watchers[WATCHES - 1].newest < revision)
            run_iteration();
        expect_lt(count_at(revision), WATCHES / 10);
        (void)until_all_are_at(revision);
    }
}

Test(subscription_scheduler, G8_a_fan_out_does_not_wait_for_a_long_turn_after_each_slice)
{
    append_event(10);
    for (int i = 0; i < 4; i++) {
        expect(turns_begin(&f.turns, 3));
        f.now_ns += 30 * LIMIT_ITERATION_NS;
        turns_end(&f.turns);
        run_iteration();
    }
    expect_eq(count_at(FIRST + 1), WATCHES);
}

Test(subscription_scheduler, a_slice_is_bounded_in_bytes_too)
{
    append_event(48 * 1024);
    uint32_t n = until_all_are_at(FIRST + 1);
    expect_geq(n, WATCHES / 4, "%u turns for %u MB", n, WATCHES * 48 / 1024);
}

Test(subscription_scheduler, watchers_that_leave_during_a_fan_out_keep_the_order_of_the_others)
{
    append_event(10);
    run_iterations(2);
    for (int i = 0; i < WATCHES; i += 3)
        grpc_request_cancel(f.watchers[i].request);
    append_event(10);
    for (int i = 0; i < 100; i++)
        run_iteration();
    for (int i = 0; i < WATCHES; i++)
        expect(i % 3 == 0 ? f.watchers[i].request == NULL : f.watchers[i].newest == FIRST + 2, "watcher %d", i);
}

Test(subscription_scheduler, G8_a_subscriber_that_does_not_read_blocks_no_other)
{
    enum { SLOW = 3 };
    for (int i = 0; i < SLOW; i++)
        grpc_request_pause(f.watchers[i].request, true);
    for (int k = 0; k < 200; k++) {
        append_event(48 * 1024); /* 9 MB in all, which exceeds the flow-control window plus the send queue. */
        run_iterations(2);
    }
    for (int k = 0; k < TURNS_MAX && count_at(FIRST + 200) < WATCHES - SLOW; k++)
        run_iteration();
    expect_eq(count_at(FIRST + 200), WATCHES - SLOW);
    for (int i = 0; i < SLOW; i++) {
        expect_lt(f.watchers[i].newest, FIRST + 200);
        grpc_request_pause(f.watchers[i].request, false);
    }
    (void)until_all_are_at(FIRST + 200);
}

/* Replaces the watch with one that has a scope and starts after `revision`. */
static void reopen_watch(struct watcher *watcher, const char *scope, uint64_t revision)
{
    lapse_v1_WatchRequest request = {.epoch = EPOCH, .revision = revision, .has_scope = true};
    struct buf bytes;
    grpc_request_cancel(watcher->request);
    while (watcher->request != NULL)
        run_iteration();
    (void)snprintf(request.scope.resource, sizeof request.scope.resource, "%s", scope);
    buf_init(&bytes, LIMIT_MESSAGE_IN);
    CHECK(lapse_is_ok(proto_encode(lapse_v1_WatchRequest_fields, &request, &bytes)));
    watcher->scope = scope;
    watcher->newest = revision;
    send_request(watcher, "/lapse.v1.Grants/Watch", buf_slice(&bytes));
    buf_free(&bytes);
}

static uint32_t count_queued(void)
{
    uint32_t n = 0;
    const struct subscription *subscription;
    TAILQ_FOREACH (subscription, &f.edge.scheduler.all, in_all)
        n += subscription->in_due_watches.is_queued;
    return n;
}

Test(subscription_scheduler, an_event_queues_only_the_watches_in_its_scope)
{
    for (int i = 0; i < WATCHES; i++)
        reopen_watch(&f.watchers[i], i < 3 ? "db/a" : "ssh/*", FIRST);
    run_iterations(20);
    for (int k = 0; k < 1100; k++) { /* More events than the ring holds. */
        append_activation("db/a");
        subscription_scheduler_ring_grew(&f.edge);
        expect_eq(count_queued(), 3);
        run_iteration();
    }
    append_activation("*");
    subscription_scheduler_ring_grew(&f.edge);
    (void)until_all_are_at(newest_revision());
}

Test(subscription_scheduler, G7_a_watch_receives_the_events_of_a_scope_that_its_caller_gains)
{
    f.guards = "db/a";
    for (int i = 0; i < WATCHES; i++)
        reopen_watch(&f.watchers[i], "", FIRST);
    run_iterations(20);
    f.guards = "db/b";
    for (int i = 0; i < WATCHES; i++)
        f.watchers[i].scope = f.guards;
    append_to_ring(STORE_EVENT_ROLES_CHANGED, NULL);
    subscription_scheduler_ring_grew(&f.edge);
    run_iterations(50);
    append_activation("db/b");
    subscription_scheduler_ring_grew(&f.edge);
    (void)until_all_are_at(newest_revision());
}

/* The scheduler never ticks in this test, so only the index can deliver the last event. */
Test(subscription_scheduler, a_watch_that_has_read_ahead_of_the_index_is_woken_by_its_next_event)
{
    for (int i = 0; i < WATCHES; i++)
        reopen_watch(&f.watchers[i], "db/a", FIRST);
    run_iterations(20);
    append_activation("db/a");
    subscription_scheduler_ring_grew(&f.edge);
    append_activation("db/a");
    (void)until_all_are_at(FIRST + 2);
    subscription_scheduler_ring_grew(&f.edge);
    run_iterations(50);
    append_activation("db/a");
    subscription_scheduler_ring_grew(&f.edge);
    (void)until_all_are_at(FIRST + 3);
}

/* The edge is woken late, so subscriptions are often ahead of the scheduler's cursor. */
Test(subscription_scheduler, G7_watches_with_random_scopes_receive_the_events_that_a_full_scan_finds)
{
    static const char *const patterns[] = {"db/*", "db/a", "db/a/*", "db/a/x", "db/b", "ssh/*", "ssh/a", "web"};
    struct prng prng = {1};
    for (int i = 0; i < WATCHES; i++)
        reopen_watch(&f.watchers[i], patterns[i % (int)ARRAY_LEN(patterns)], FIRST);
    for (int step = 0; step < 900; step++) {
        if (prng_chance(&prng, 3))
            append_to_ring(STORE_EVENT_LOCKED, NULL);
        else
            append_activation(patterns[prng_below(&prng, ARRAY_LEN(patterns))]);
        if (prng_chance(&prng, 50))
            subscription_scheduler_ring_grew(&f.edge);
        if (prng_chance(&prng, 10))
            subscription_scheduler_tick(&f.edge.scheduler, INT64_MAX);
        struct watcher *watcher = &f.watchers[prng_below(&prng, WATCHES)];
        if (prng_chance(&prng, 30))
            reopen_watch(watcher, patterns[prng_below(&prng, ARRAY_LEN(patterns))], watcher->newest);
        run_iterations((int)prng_below(&prng, 4));
    }
    subscription_scheduler_ring_grew(&f.edge);
    run_iterations(TURNS_MAX);
    for (int i = 0; i < WATCHES; i++)
        expect_eq(find_next_revision(&f.watchers[i]), 0, "watcher %d", i);
}
