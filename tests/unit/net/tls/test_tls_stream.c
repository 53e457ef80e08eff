/* Tests data transfer and closing of TLS streams. Uses real sockets and a real event loop. */
#include <netinet/tcp.h>
#include <poll.h>

#include "net/tls/limits.h"
#include "tests/unit/net/tls_harness.h"

#include <netinet/tcp.h>

TestSuite(tls_stream, .init = set_up, .fini = tear_down, .timeout = TEST_TIMEOUT_S);

/* --- bytes -------------------------------------------------------------------------------------------------------- */

Test(tls_stream, fifty_megabytes_are_echoed_under_backpressure)
{
    struct end client = {.to_send = 50u << 20};
    uint64_t sum = 0;
    for (size_t left = client.to_send; left > 0; left--) {
        /* The same pattern as in send_more. */
        uint8_t byte = (uint8_t)(left % 251);
        sum = sum * 31 + byte;
    }
    server.echo = true;
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened);
    send_more(&client);
    size_t most = 0;
    while (client.received < 50u << 20) {
        (void)uv_run(&loop, UV_RUN_ONCE);
        expect_not(client.closed, "%s", client.why.message);
        size_t pending = server.stream == NULL ? 0 : stream_pending(server.stream);
        most = pending > most ? pending : most;
    }
    expect_eq(client.sum, sum);
    expect_gt(client.drains, 10);
    expect_lt(most, 1u << 20, "the echo queued %zu bytes", most);
    close_both(&client);
}

Test(tls_stream, many_small_writes_of_one_iteration_are_sent_as_one_record)
{
    struct end client = {0};
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    for (int i = 0; i < 1000; i++)
        expect(lapse_is_ok(stream_write(client.stream, slice_str("0123456789"))));
    RUN_UNTIL(server.received == 10000);
    expect_eq(server.data_calls, 1);
    close_both(&client);
}

static int option_of(const struct stream *stream, int level, int name)
{
    int value = 0;
    expect_eq(getsockopt(tls_stream_socket(stream), level, name, &value, &(socklen_t){sizeof value}), 0);
    return value;
}

Test(tls_stream, the_kernel_does_not_probe_active_peers_and_one_lost_probe_is_tolerated)
{
    struct end client = {0};
    listen_as("node", NULL);
    options.owner_pings = true;
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    expect(option_of(server.stream, SOL_SOCKET, SO_KEEPALIVE) && !option_of(client.stream, SOL_SOCKET, SO_KEEPALIVE));
    for (uint32_t ms = 1500; ms <= 30000; ms += 28500) {
        tls_stream_probe_after(server.stream, ms);
        int idle_s = option_of(server.stream, IPPROTO_TCP, TCP_KEEPIDLE);
        expect_eq(idle_s, ms < 5000 ? 5 : 30);
        expect_geq(option_of(server.stream, IPPROTO_TCP, TCP_USER_TIMEOUT),
                   1000 * (idle_s + 3 * option_of(server.stream, IPPROTO_TCP, TCP_KEEPINTVL)));
    }
    close_both(&client);
}

static void on_late_timer(uv_timer_t *timer)
{
    struct end *client = timer->data;
    expect(lapse_is_ok(stream_write(client->stream, slice_str("from a timer"))));
}

static uint64_t polls_to_arrive(void)
{
    /* No timer is due soon and no socket is busy, so a write that waited for the next event would wait forever. */
    uint64_t turns = 0;
    for (size_t before = server.received; server.received == before; turns++)
        (void)uv_run(&loop, UV_RUN_ONCE);
    return turns;
}

Test(tls_stream, a_write_is_flushed_from_any_calling_context)
{
    struct end client = {0};
    uv_timer_t timer;
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    expect(lapse_is_ok(stream_write(client.stream, slice_str("outside of the loop"))));
    expect_leq(polls_to_arrive(), 3);
    expect_eq(uv_timer_init(&loop, &timer), 0);
    timer.data = &client;
    expect_eq(uv_timer_start(&timer, on_late_timer, 1, 0), 0);
    expect_leq(polls_to_arrive(), 4);
    uv_close((uv_handle_t *)&timer, NULL);
    close_both(&client);
}

Test(tls_stream, data_queued_before_an_orderly_close_arrives)
{
    struct end client = {0};
    static uint8_t block[3u << 20];
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    expect(lapse_is_ok(stream_write(client.stream, slice_of(block, sizeof block))));
    stream_close(client.stream, NULL);
    stream_close(client.stream, NULL);
    expect_eq(stream_write(client.stream, slice_str("late")).code, LAPSE_FAILED_PRECONDITION);
    RUN_UNTIL(client.closed && server.closed);
    expect_eq(server.received, sizeof block);
    expect_eq(client.why.code, LAPSE_OK, "%s", client.why.message);
}

Test(tls_stream, incoming_data_does_not_reset_an_orderly_close)
{
    struct end client = {0};
    static uint8_t block[400000]; /* Larger than the idle reader's window, but smaller than a socket's send buffer. */
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    stream_pause_reading(server.stream, true);
    expect(lapse_is_ok(stream_write(client.stream, slice_of(block, sizeof block))));
    stream_close(client.stream, NULL);
    RUN_UNTIL(client.closed || ((struct tls_stream *)client.stream)->state == TLS_LINGERING);
    /* If the client's socket were already closed, these bytes would trigger a reset, which discards the data in
     * flight. */
    expect(lapse_is_ok(stream_write(server.stream, slice_str("meanwhile"))));
    for (int i = 0; i < 5; i++)
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    stream_pause_reading(server.stream, false);
    RUN_UNTIL(client.closed && server.closed);
    expect_eq(server.received, sizeof block);
    expect_eq(client.received, 0);
}

Test(tls_stream, an_orderly_close_waits_for_an_unresponsive_peer_for_at_most_linger_ms)
{
    struct end client = {0};
    listen_as("node", NULL);
    options.linger_ms = 50;
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    const struct tls_stream *tls = (struct tls_stream *)client.stream;
    stream_pause_reading(server.stream, true);
    stream_close(client.stream, NULL);
    RUN_UNTIL(client.closed || tls->state == TLS_LINGERING);
    expect(client.closed || tls->phase_deadline <= uv_now(&loop) + options.linger_ms);
    RUN_UNTIL(client.closed);
    expect_eq(client.why.code, LAPSE_OK, "%s", client.why.message);
    stream_pause_reading(server.stream, false);
    RUN_UNTIL(server.closed);
}

Test(tls_stream, an_error_close_drops_queued_data)
{
    struct end client = {0};
    struct lapse_error why;
    static uint8_t block[3u << 20];
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    expect(lapse_is_ok(stream_write(client.stream, slice_of(block, sizeof block))));
    (void)lapse_fail(&why, LAPSE_ABORTED, "changed its mind");
    stream_close(client.stream, &why);
    RUN_UNTIL(client.closed && server.closed);
    expect_eq(server.received, 0);
    expect_eq(client.why.code, LAPSE_ABORTED);
    expect_str_eq(client.why.message, "changed its mind");
}

Test(tls_stream, a_full_stream_refuses_a_write_and_queues_nothing)
{
    struct end client = {0};
    static uint8_t block[60000];
    options.send_max = 100000;
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    expect(lapse_is_ok(stream_write(client.stream, slice_of(block, sizeof block))));
    expect_eq(stream_write(client.stream, slice_of(block, sizeof block)).code, LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(stream_pending(client.stream), sizeof block);
    RUN_UNTIL(server.received == sizeof block);
    close_both(&client);
}

Test(tls_stream, a_paused_stream_delivers_nothing_until_resumed)
{
    struct end client = {0};
    static uint8_t block[40000];
    server.pause_on_data = true;
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    expect(lapse_is_ok(stream_write(client.stream, slice_of(block, sizeof block))));
    RUN_UNTIL(server.received > 0);
    for (int i = 0; i < 20; i++)
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    expect_eq(server.data_calls, 1);
    server.pause_on_data = false;
    stream_pause_reading(server.stream, false);
    expect_eq(server.data_calls, 1, "no callback on the caller's stack");
    RUN_UNTIL(server.received == sizeof block);
    close_both(&client);
}

Test(tls_stream, a_pause_from_on_data_holds_back_the_records_that_came_with_it)
{
    struct end client = {0};
    server.pause_on_data = true;
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    stream_pause_reading(server.stream, true);
    for (int i = 0; i < 3; i++) {
        expect(lapse_is_ok(stream_write(client.stream, slice_str("a record of its own"))));
        while (stream_pending(client.stream) > 0)
            (void)uv_run(&loop, UV_RUN_NOWAIT);
    }
    for (unsigned calls = 0; calls < 3; calls++) {
        expect_eq(server.data_calls, calls);
        stream_pause_reading(server.stream, false);
        RUN_UNTIL(server.data_calls > calls);
    }
    stream_pause_reading(server.stream, false); /* A paused server would not detect the close. */
    close_both(&client);
}

/* Runs until `bytes` have arrived. Returns the largest number of records delivered in one loop iteration. */
static size_t most_records_in_a_turn(const struct end *end, size_t bytes)
{
    size_t most = 0;
    while (end->received < bytes) {
        size_t before = end->data_calls;
        (void)uv_run(&loop, UV_RUN_NOWAIT);
        most = end->data_calls - before > most ? end->data_calls - before : most;
    }
    return most;
}

Test(tls_stream, expensive_input_is_read_over_many_iterations_and_other_streams_are_served)
{
    struct end client = {0};
    static uint8_t block[400000];
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    server.busy_ns = LIMIT_ITERATION_NS;
    expect(lapse_is_ok(stream_write(client.stream, slice_of(block, sizeof block))));
    RUN_UNTIL(server.received > 0);
    expect(lapse_is_ok(stream_write(server.stream, slice_str("meanwhile"))));
    RUN_UNTIL(client.received > 0);
    expect_lt(server.received, sizeof block / 2, "%zu bytes were read before", server.received);
    expect_leq(most_records_in_a_turn(&server, sizeof block), 2, "one record during the poll, and one after it");
    close_both(&client);
}

Test(tls_stream, G8_a_principal_is_served_however_many_connections_another_one_has)
{
    enum { N = 20 };
    static struct end greedy[N], clients[N];
    static uint8_t block[400000];
    struct end modest = {0};
    unsigned turns = 0;
    options.stall_timeout_ms = 10 * 60 * 1000; /* A long wait on a busy machine must not count as a stall. */
    listen_as("node", NULL);
    for (int i = 0; i < N; i++) {
        connect_as("user", NULL, &clients[i]);
        RUN_UNTIL(clients[i].opened && server.opened);
        greedy[i] = server;
        greedy[i].busy_ns = LIMIT_ITERATION_NS;
        stream_set_handler(greedy[i].stream, handler, &greedy[i]);
        server = (struct end){0};
    }
    connect_as("node", NULL, &modest);
    RUN_UNTIL(modest.opened && server.opened);
    for (int i = 0; i < N; i++)
        expect(lapse_is_ok(stream_write(clients[i].stream, slice_of(block, sizeof block))));
    for (int i = 0; i < N; i++)
        RUN_UNTIL(greedy[i].received > 0);
    for (int i = 0; i < 3; i++) /* Run until each greedy connection has a complete TLS record pending again. */
        (void)uv_run(&loop, UV_RUN_ONCE);
    expect(lapse_is_ok(stream_write(modest.stream, slice_str("x"))));
    for (; server.received == 0; turns++)
        (void)uv_run(&loop, UV_RUN_ONCE);
    expect_leq(turns, 4, "%u turns for others' %d connections", turns, N);
    for (int i = 0; i < N; i++) {
        stream_close(clients[i].stream, &(struct lapse_error){.code = LAPSE_CANCELLED});
        RUN_UNTIL(clients[i].closed && greedy[i].closed);
    }
    close_both(&modest);
}

Test(tls_stream, established_streams_precede_a_handshake_burst_which_still_completes)
{
    enum { BURST_SIZE = 24 };
    static struct end clients[BURST_SIZE];
    static uint8_t block[4000000];
    struct end client = {0};
    options.handshake_timeout_ms = 10 * 60 * 1000;
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    server.busy_ns = LIMIT_ITERATION_NS;
    expect(lapse_is_ok(stream_write(client.stream, slice_of(block, sizeof block))));
    const struct tls_stream *served = (const struct tls_stream *)server.stream;
    struct tls_handshakes *handshakes = &served->loop->handshakes;
    RUN_UNTIL(turn_is_waiting(&served->input_turn));
    is_burst = true;
    for (size_t i = 0; i < BURST_SIZE; i++)
        connect_as("user", NULL, &clients[i]);
    RUN_UNTIL(tls_handshakes_are_waiting(handshakes));
    /* After an expensive step, only CPU time for established streams earns further steps. A stopped thread does not. */
    for (bool is_busy = false; !is_busy && tls_handshakes_are_waiting(handshakes);) {
        const unsigned opened = burst_opened;
        handshakes->credit_ns = -1000 * (int64_t)LIMIT_ITERATION_NS;
        (void)usleep(300 * 1000);
        (void)uv_run(&loop, UV_RUN_ONCE);
        is_busy = !turns_have_time(&served->loop->turns);
        if (is_busy)
            expect(handshakes->credit_ns < -910 * (int64_t)LIMIT_ITERATION_NS && burst_opened == opened);
    }
    handshakes->credit_ns = 0;
    server.busy_ns = 32 * LIMIT_ITERATION_NS; /* The block must earn the CPU time for both sides of each handshake. */
    RUN_UNTIL(burst_opened == BURST_SIZE);
    expect_lt(server.received, sizeof block, "the burst did not wait for the end of the block");
    server.busy_ns = 0;
    for (size_t i = 0; i < BURST_SIZE; i++)
        stream_close(clients[i].stream, NULL);
    RUN_UNTIL(burst_closed == BURST_SIZE);
    close_both(&client);
}

static void await_readable(const struct stream *stream)
{
    struct pollfd socket = {.fd = tls_stream_socket(stream), .events = POLLIN};
    while (poll(&socket, 1, -1) != 1)
        continue;
}

Test(tls_stream, established_streams_precede_an_outgoing_handshake)
{
    static uint8_t block[4000000];
    struct end client = {0}, outgoing = {0};
    struct raw raw = {.certificate = "node"};
    options.handshake_timeout_ms = 10 * 60 * 1000;
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    connect_to(raw_serve(&raw), "user", NULL, &outgoing);
    const struct tls_stream *dialled = (const struct tls_stream *)outgoing.stream;
    server.busy_ns = LIMIT_ITERATION_NS;
    expect(lapse_is_ok(stream_write(client.stream, slice_of(block, sizeof block))));
    RUN_UNTIL(dialled->state == TLS_HANDSHAKE);
    await_readable(outgoing.stream);
    await_readable(server.stream);
    dialled->loop->handshakes.credit_ns = -3600 * 1000 * (int64_t)LIMIT_ITERATION_NS;
    (void)uv_run(&loop, UV_RUN_ONCE);
    expect(dialled->step_entry.is_queued);
    server.busy_ns = 0;
    RUN_UNTIL(outgoing.opened);
    stream_close(outgoing.stream, NULL);
    RUN_UNTIL(outgoing.closed);
    raw_join(&raw);
    (void)close(raw.socket);
    close_both(&client);
}

enum { EXPENSIVE_STREAMS = 8 };

/* Opens connections whose server sides use up the loop's time budget with each record. */
static void open_expensive_streams(struct end *clients, struct end *servers)
{
    listen_as("node", NULL);
    for (int i = 0; i < EXPENSIVE_STREAMS; i++) {
        connect_as("user", NULL, &clients[i]);
        RUN_UNTIL(clients[i].opened && server.opened);
        servers[i] = server;
        servers[i].busy_ns = LIMIT_ITERATION_NS;
        stream_set_handler(servers[i].stream, handler, &servers[i]);
        server = (struct end){0};
    }
}

static void send_to_all(struct end *clients, const struct end *servers, const char *message)
{
    for (int i = 0; i < EXPENSIVE_STREAMS; i++) {
        expect(lapse_is_ok(stream_send(clients[i].stream, slice_str(message))));
        await_readable(servers[i].stream);
    }
}

static unsigned count_queued(const struct end *servers, bool is_polled)
{
    unsigned n = 0;
    for (int i = 0; i < EXPENSIVE_STREAMS; i++) {
        const struct tls_stream *stream = (const struct tls_stream *)servers[i].stream;
        n +=
            turn_is_waiting(&stream->input_turn) && (uv_is_active((const uv_handle_t *)&stream->tcp) != 0) == is_polled;
    }
    return n;
}

Test(tls_stream, a_queued_stream_stops_polling_its_socket_only_when_more_input_arrives)
{
    static struct end clients[EXPENSIVE_STREAMS], servers[EXPENSIVE_STREAMS];
    open_expensive_streams(clients, servers);
    send_to_all(clients, servers, "first");
    (void)uv_run(&loop, UV_RUN_ONCE);
    expect_geq(count_queued(servers, true), EXPENSIVE_STREAMS - 2, "one record during the poll, and one after it");
    expect_eq(count_queued(servers, false), 0);
    send_to_all(clients, servers, "second");
    (void)uv_run(&loop, UV_RUN_ONCE);
    expect_geq(count_queued(servers, false), EXPENSIVE_STREAMS - 3);
    for (int i = 0; i < EXPENSIVE_STREAMS; i++) {
        RUN_UNTIL(servers[i].received == strlen("firstsecond"));
        stream_close(clients[i].stream, NULL);
        RUN_UNTIL(clients[i].closed && servers[i].closed);
    }
}

Test(tls_stream, queued_input_is_delivered_before_the_reset_that_follows_it)
{
    static struct end clients[EXPENSIVE_STREAMS], servers[EXPENSIVE_STREAMS];
    open_expensive_streams(clients, servers);
    send_to_all(clients, servers, "last bytes");
    for (int i = 0; i < EXPENSIVE_STREAMS; i++) /* Connecting to AF_UNSPEC resets a TCP connection. */
        expect_eq(connect(tls_stream_socket(clients[i].stream), &(struct sockaddr){AF_UNSPEC}, sizeof(struct sockaddr)),
                  0);
    for (int i = 0; i < EXPENSIVE_STREAMS; i++) {
        RUN_UNTIL(clients[i].closed && servers[i].closed);
        expect_eq(servers[i].received, strlen("last bytes"));
    }
}

Test(tls_stream, an_urgent_stream_bypasses_the_queue)
{
    struct end client = {0};
    static uint8_t block[400000];
    options.urgent = true;
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    server.busy_ns = LIMIT_ITERATION_NS;
    expect(lapse_is_ok(stream_write(client.stream, slice_of(block, sizeof block))));
    expect_gt(most_records_in_a_turn(&server, sizeof block), 2);
    close_both(&client);
}

Test(tls_stream, a_close_while_its_input_is_queued_calls_back_once)
{
    struct end client = {0};
    static uint8_t block[400000];
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    server.busy_ns = LIMIT_ITERATION_NS;
    expect(lapse_is_ok(stream_write(client.stream, slice_of(block, sizeof block))));
    RUN_UNTIL(turn_is_waiting(&((struct tls_stream *)server.stream)->input_turn));
    stream_close(server.stream, NULL);
    close_both(&client);
}

/* --- closing ------------------------------------------------------------------------------------------------------ */

Test(tls_stream, simultaneous_closes_are_spread_over_many_iterations)
{
    enum { N = 20 };
    static struct end clients[N];
    is_burst = true;
    listen_as("node", NULL);
    for (int i = 0; i < N; i++)
        connect_as("user", NULL, &clients[i]);
    RUN_UNTIL(burst_opened == N);
    for (int i = 0; i < N; i++)
        stream_close(clients[i].stream, NULL);
    while (burst_closed < N) {
        unsigned before = burst_closed;
        (void)uv_run(&loop, UV_RUN_ONCE);
        expect_leq(burst_closed - before, 2, "%u in one turn", burst_closed - before);
    }
    for (int i = 0; i < N; i++)
        RUN_UNTIL(clients[i].closed);
}

Test(tls_stream, a_close_during_the_handshake_calls_back_once)
{
    struct end client = {0};
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    while (accepted == 0)
        (void)uv_run(&loop, UV_RUN_ONCE);
    stream_close(client.stream, NULL);
    expect_not(client.closed);
    RUN_UNTIL(client.closed && server.closed);
    expect_eq(client.why.code, LAPSE_OK);
}

Test(tls_stream, a_close_while_resolving_calls_back_once)
{
    struct end client = {0};
    struct lapse_error error = {0};
    struct tls_identity *identity = fixture_identity(dir, "user");
    expect(lapse_is_ok(
        tls_connect(&loop, "localhost", 1, NULL, identity, &options, handler, &client, &client.stream, &error)));
    tls_identity_unref(identity);
    stream_close(client.stream, NULL);
    RUN_UNTIL(client.closed);
    expect_eq(client.why.code, LAPSE_OK);
}

Test(tls_stream, an_owner_may_close_in_the_accept_callback_or_refuse)
{
    struct end first = {0}, second = {0};
    close_on_accept = true;
    listen_as("node", NULL);
    connect_as("user", NULL, &first);
    RUN_UNTIL(first.closed && server.closed);
    expect_eq(first.why.code, LAPSE_UNAVAILABLE);
    server.closed = false;
    refuse_all = true;
    connect_as("user", NULL, &second);
    RUN_UNTIL(second.closed);
    expect_eq(second.why.code, LAPSE_UNAVAILABLE);
    expect_not(server.closed);
}

Test(tls_stream, an_owner_may_close_from_on_data)
{
    struct end client = {0};
    server.close_on_data = true;
    listen_as("node", NULL);
    connect_as("user", NULL, &client);
    RUN_UNTIL(client.opened);
    client.to_send = 60000;
    send_more(&client);
    RUN_UNTIL(client.closed && server.closed);
    expect_eq(server.data_calls, 1);
    expect_eq(server.why.code, LAPSE_OK);
}

Test(tls_stream, a_peer_that_reads_nothing_is_disconnected)
{
    struct raw raw = {.certificate = "user", .alpn = ALPN, .hold = true, .socket = -1};
    static uint8_t block[1u << 20];
    uv_os_fd_t fd;
    options.stall_timeout_ms = 200;
    options.send_max = 64u << 20;
    listen_as("node", NULL);
    raw.port = tls_listener_port(listener);
    raw_start(&raw);
    RUN_UNTIL(server.opened);
    /* Disable the kernel's TCP timeout, which would often expire before the stream's own timeout. */
    expect_eq(uv_fileno((uv_handle_t *)&((struct tls_stream *)server.stream)->tcp, &fd), 0);
    expect_eq(setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &(unsigned){0}, sizeof(unsigned)), 0);
    for (int i = 0; i < 32; i++)
        expect(lapse_is_ok(stream_write(server.stream, slice_of(block, sizeof block))));
    RUN_UNTIL(server.closed);
    raw_join(&raw);
    expect_eq(server.why.code, LAPSE_DEADLINE_EXCEEDED, "%s", server.why.message);
}

Test(tls_stream, a_flood_of_key_updates_closes_the_stream)
{
    struct raw raw = {.certificate = "user", .alpn = ALPN, .key_updates = 2000, .socket = -1};
    listen_as("node", NULL);
    raw.port = tls_listener_port(listener);
    raw_start(&raw);
    RUN_UNTIL(server.closed);
    raw_join(&raw);
    expect_eq(server.why.code, LAPSE_RESOURCE_EXHAUSTED, "%s", server.why.message);
}

Test(tls_stream, a_few_key_updates_are_accepted)
{
    struct raw raw = {.certificate = "user", .alpn = ALPN, .key_updates = 20, .socket = -1, .hold = true};
    server.echo = true;
    listen_as("node", NULL);
    raw.port = tls_listener_port(listener);
    raw_start(&raw);
    RUN_UNTIL(server.received == 1);
    for (int i = 0; i < 50; i++) {
        (void)uv_run(&loop, UV_RUN_NOWAIT);
        (void)usleep(1000);
    }
    expect_not(server.closed, "%s", server.why.message);
    stream_close(server.stream, NULL);
    raw_release(&raw);
    RUN_UNTIL(server.closed);
    raw_join(&raw);
}

Test(tls_stream, an_open_stream_is_closed_when_its_certificate_expires)
{
    struct end client = {0};
    listen_as("node", NULL);
    fixture_craft(dir, "short",
                  &(struct fixture_leaf){.names = "URI:spiffe://example.org/user/a", .from_s = -60, .until_s = 2});
    connect_as("short", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    RUN_UNTIL(client.closed && server.closed);
    expect_eq(server.why.code, LAPSE_UNAUTHENTICATED);
    expect_not_null(strstr(server.why.message, "has expired"), "%s", server.why.message);
}

Test(tls_stream, a_stream_that_is_closing_when_its_certificate_expires_does_not_stop_the_loop)
{
    struct end client = {0};
    listen_as("node", NULL);
    fixture_craft(dir, "short",
                  &(struct fixture_leaf){.names = "URI:spiffe://example.org/user/a", .from_s = -60, .until_s = 2});
    connect_as("short", NULL, &client);
    RUN_UNTIL(client.opened && server.opened);
    for (int i = 0; i < 10; i++) /* Run until the next certificate check is scheduled. */
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    (void)usleep(2500000); /* Delays the loop. */
    stream_close(server.stream, NULL);
    RUN_UNTIL(client.closed && server.closed);
    expect_eq(server.why.code, LAPSE_OK, "%s", server.why.message);
}
