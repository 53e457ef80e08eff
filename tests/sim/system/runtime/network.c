/* A socket has a kernel side, driven by events, and a process side, driven by its loop. The kernel side continues while
 * the process is paused, and delivers the remaining bytes and the FIN after the process has died.
 *
 *   CONNECTING --SYN, SYN-ACK--> HANDSHAKE --three one-byte flights--> OPEN --> CLOSING --on_close--> CLOSED */
#include "tests/sim/system/runtime/network.h"

#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/turns.h"
#include "net/round_trip.h"
#include "net/tls/tls.h"
#include "net/tls/tls_watch.h"
#include "tests/sim/system/runtime/loop.h"

#define RETRANSMIT_US (200 * MILLISECOND)
#define RETRANSMIT_DOUBLINGS_MAX 5
#define SOCKET_BUFFER_BYTES 65536u
#define CONGESTED_SEGMENT_BYTES 1400
#define CONGESTED_SEGMENT_US (4 * MILLISECOND)

struct tls_identity {
    struct stream_peer peer; /* The identity that the other end of a connection receives. */
    uint32_t refs;
};

struct tls_listener {
    LIST_ENTRY(tls_listener) entry;
    struct process *process;
    uv_loop_t *loop;
    uint16_t port;
    struct stream_peer peer; /* The identity that the other end receives. */
    struct tls_options options;
    tls_accept_cb accept;
    void (*closed)(void *arg);
    void *arg, *closed_arg;
    bool is_closed;
    struct loop_io close_io;
};

enum socket_state { SOCKET_CONNECTING, SOCKET_HANDSHAKE, SOCKET_OPEN, SOCKET_CLOSING, SOCKET_CLOSED };

struct socket {
    struct stream stream;
    int fd;
    enum socket_state state;
    struct process *process;
    uv_loop_t *loop;
    struct loop_io io;
    struct stream_peer peer; /* The identity that the other end receives. */
    struct tls_options options;
    struct tls_listener *listener; /* NULL at the client. */
    struct host *remote_host;
    uint16_t remote_port;
    struct socket *remote;
    struct lapse_error error; /* The argument of on_close. */

    struct buf unsent, unread;
    uint32_t handshake_bytes; /* Number of handshake flights received. */
    bool is_announced;        /* The accept or on_connected callback has run. */
    bool is_reading_paused, is_transmit_scheduled, is_drain_due;
    bool was_refused, has_sent_fin, has_received_fin;
    uint32_t retransmissions; /* Number of consecutive transmissions that were dropped. */
    bool is_gone;             /* The kernel has dropped the connection and answers with a reset. */
    int64_t arrival_us;       /* Arrival time of the latest segment; later segments must not overtake it. */
    int64_t input_us;         /* Time at which data last arrived, or 0. */
    int64_t progress_us;      /* Last time at which the remote host acknowledged everything. */
};

/* Bytes in flight; an empty segment is the FIN. */
struct segment {
    struct socket *to;
    size_t len;
    uint8_t data[];
};

/* Drives the real scheduler of an edge's loop, as net/tls/tls_loop.c does. */
struct loop_turns {
    LIST_ENTRY(loop_turns) entry;
    struct process *process;
    struct turns turns;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_idle_t idle;
};

static struct {
    struct route routes[HOSTS_MAX][HOSTS_MAX];
    int64_t distance_us, segment_bytes;
    LIST_HEAD(, tls_listener) listeners;
    LIST_HEAD(, loop_turns) turns;
    struct socket **sockets; /* Indexed by descriptor; descriptors are not reused. */
    int n_sockets;
} network;

/* --- Routes ------------------------------------------------------------------------------------------------------- */

struct route *network_route(const struct host *from, const struct host *to)
{
    return &network.routes[from->index][to->index];
}

bool network_is_open(const struct host *from, const struct host *to)
{
    return !from->is_powered_off && !to->is_powered_off && network_route(from, to)->partitions == 0;
}

void network_partition_all(const struct host *to, int change)
{
    for (uint32_t i = 0; i < HOSTS_MAX; i++)
        for (uint32_t k = 0; k < HOSTS_MAX; k++)
            network.routes[i][k].partitions += i != k && (to == NULL || to->index == k) ? change : 0;
}

int64_t network_round_trip_us(const struct host *a, const struct host *b)
{
    return (a->region != b->region ? 2 * network.distance_us : 0) + network_route(a, b)->delay_us +
           network_route(b, a)->delay_us;
}

void network_set_distance(int64_t distance_us)
{
    network.distance_us = distance_us;
}

void network_set_segment_size(int64_t bytes)
{
    network.segment_bytes = bytes;
}

static int64_t get_base_latency_us(const struct host *from, const struct host *to)
{
    return 50 + (from->region != to->region ? network.distance_us : 0);
}

static int64_t draw_latency_us(const struct host *from, const struct host *to)
{
    return get_base_latency_us(from, to) + network_route(from, to)->delay_us + sim_between(0, 200);
}

/* --- The kernel side ---------------------------------------------------------------------------------------------- */

static void notify_process(struct socket *socket)
{
    if (socket->state != SOCKET_CLOSED)
        loop_post(socket->loop, &socket->io);
}

/* Drops the connection without sending anything; the process receives on_close. */
static void abort_socket(struct socket *socket, enum lapse_code code, const char *message)
{
    socket->is_gone = true;
    buf_free(&socket->unsent);
    if (socket->state >= SOCKET_CLOSING)
        return;
    socket->state = SOCKET_CLOSING;
    (void)lapse_fail(&socket->error, code, "%s", message);
    notify_process(socket);
}

static void receive_reset(void *arg, uint64_t tag)
{
    abort_socket(arg, LAPSE_UNAVAILABLE, "connection reset by peer");
}

static void send_reset(const struct socket *from)
{
    const struct host *host = from->process->host;
    if (network_is_open(host, from->remote_host))
        sim_after(max_i64(from->arrival_us - sim_now_us(), 0) + draw_latency_us(host, from->remote_host), receive_reset,
                  from->remote, 0);
}

static void receive_segment(void *arg, uint64_t tag)
{
    struct segment *segment = arg;
    struct socket *socket = segment->to;
    sim_record(slice_of(segment->data, segment->len));
    if (socket->is_gone || socket->state >= SOCKET_CLOSING) {
        if (segment->len > 0)
            send_reset(socket);
    } else {
        socket->has_received_fin |= segment->len == 0;
        if (segment->len > 0)
            socket->input_us = sim_now_us();
        CHECK(lapse_is_ok(buf_append(&socket->unread, segment->data, segment->len)));
        notify_process(socket);
    }
    free(segment);
}

static struct route *find_bottleneck(const struct socket *socket)
{
    struct route *route = network_route(socket->process->host, socket->remote_host);
    return route->bottleneck != NULL ? route->bottleneck : route;
}

static bool is_queue_full(const struct route *route)
{
    return route->queue_us_max > 0 && route->busy_until_us - sim_now_us() > route->queue_us_max;
}

static void send_segment(struct socket *socket, size_t len)
{
    struct segment *segment = mem_alloc(sizeof *segment + len);
    *segment = (struct segment){.to = socket->remote, .len = len};
    if (len > 0) {
        memcpy(segment->data, socket->unsent.data, len);
        socket->unsent.len -= len;
        memmove(socket->unsent.data, socket->unsent.data + len, socket->unsent.len);
    }
    const int64_t latency_us = draw_latency_us(socket->process->host, socket->remote_host);
    struct route *route = find_bottleneck(socket);
    route->sent_bytes += (int64_t)len;
    route->busy_until_us = max_i64(route->busy_until_us, sim_now_us());
    if (route->bytes_per_second > 0)
        route->busy_until_us += (int64_t)len * SECOND / route->bytes_per_second;
    socket->arrival_us = max_i64(socket->arrival_us, route->busy_until_us + latency_us);
    socket->progress_us = sim_now_us();
    sim_after(socket->arrival_us - sim_now_us(), receive_segment, segment, 0);
}

static void transmit_segment(void *arg, uint64_t tag);

static void schedule_transmit(struct socket *socket, int64_t delay_us)
{
    if (!socket->is_transmit_scheduled)
        sim_after(delay_us, transmit_segment, socket, 0);
    socket->is_transmit_scheduled = true;
}

/* Sends one segment if the route and the receiver's window allow it. check_connection retries after a full window. */
static void transmit_segment(void *arg, uint64_t tag)
{
    struct socket *socket = arg;
    const struct host *host = socket->process->host;
    socket->is_transmit_scheduled = false;
    if (socket->is_gone || socket->remote == NULL || socket->has_sent_fin ||
        socket->remote->unread.len >= SOCKET_BUFFER_BYTES)
        return;
    /* A sender with segments in flight detects a loss from their acknowledgements. Any other sender needs a timeout. */
    const bool is_dropped = is_queue_full(find_bottleneck(socket));
    if (is_dropped && socket->arrival_us > sim_now_us()) {
        schedule_transmit(socket, socket->arrival_us - sim_now_us());
        return;
    }
    if (is_dropped || !network_is_open(host, socket->remote_host)) {
        const int64_t timeout_us = RETRANSMIT_US + 2 * draw_latency_us(host, socket->remote_host);
        if (socket->unsent.len > 0)
            schedule_transmit(socket, timeout_us << min_i64(socket->retransmissions++, RETRANSMIT_DOUBLINGS_MAX));
        return;
    }
    socket->retransmissions = 0;
    const bool is_congested = network_route(host, socket->remote_host)->congestions > 0;
    int64_t len = min_i64((int64_t)socket->unsent.len, is_congested ? CONGESTED_SEGMENT_BYTES : network.segment_bytes);
    if (len > 1 && sim_chance(10))
        len = sim_between(1, len);
    if (len > 0)
        send_segment(socket, (size_t)len);
    if (socket->is_drain_due && stream_pending(&socket->stream) < LIMIT_STREAM_LOW_WATER)
        notify_process(socket);
    if (socket->unsent.len > 0) {
        schedule_transmit(socket, is_congested ? CONGESTED_SEGMENT_US : sim_between(1, 100));
    } else if (socket->state >= SOCKET_CLOSING && !socket->has_sent_fin) {
        socket->has_sent_fin = true;
        send_segment(socket, 0);
    }
}

/* Retransmits, and applies TCP_USER_TIMEOUT and keepalive probes as described in struct tls_options. */
static void check_connection(void *arg, uint64_t tag)
{
    struct socket *socket = arg;
    if (socket->is_gone || socket->has_sent_fin)
        return;
    const struct host *host = socket->process->host;
    const struct tls_options *options = &socket->options;
    const int64_t timeout_ms = socket->listener != NULL ? options->stall_timeout_ms : options->user_timeout_ms;
    const int64_t probe_after_ms = socket->unsent.len > 0 ? 0 : options->stall_timeout_ms / 2;
    const int64_t silence_ms = (sim_now_us() - socket->progress_us) / MILLISECOND;
    const bool is_reachable = network_is_open(host, socket->remote_host) && network_is_open(socket->remote_host, host);
    if (socket->unsent.len == 0 && (options->owner_pings || (is_reachable && !socket->remote->is_gone)))
        socket->progress_us = sim_now_us();
    else if (is_reachable && socket->remote->is_gone && silence_ms >= probe_after_ms)
        send_reset(socket->remote);
    else if (silence_ms >= probe_after_ms + timeout_ms)
        abort_socket(socket, LAPSE_DEADLINE_EXCEEDED, "connection timed out");
    if (socket->unsent.len > 0 || socket->state >= SOCKET_CLOSING)
        schedule_transmit(socket, 0);
    sim_after(RETRANSMIT_US, check_connection, socket, 0);
}

static void queue_bytes(struct socket *socket, struct slice bytes)
{
    if (socket->unsent.len == 0)
        socket->progress_us = sim_now_us();
    CHECK(lapse_is_ok(buf_append(&socket->unsent, bytes.data, bytes.len)));
    schedule_transmit(socket, 0);
}

static void close_at_exit(void *arg)
{
    struct socket *socket = arg;
    socket->state = SOCKET_CLOSED;
    socket->is_gone |= socket->process->host->is_powered_off;
    buf_free(&socket->unread);
    schedule_transmit(socket, 0);
}

void network_reset_connections(const struct host *host)
{
    for (int fd = 0; fd < network.n_sockets; fd++)
        if (network.sockets[fd]->process->host == host || network.sockets[fd]->remote_host == host)
            receive_reset(network.sockets[fd], 0);
}

/* --- Turns -------------------------------------------------------------------------------------------------------- */

static void on_turns_idle(uv_idle_t *idle)
{
}

static void on_turns_prepare(uv_prepare_t *prepare)
{
    struct loop_turns *loop = CONTAINER_OF(prepare, struct loop_turns, prepare);
    CHECK((turns_are_waiting(&loop->turns) ? uv_idle_start(&loop->idle, on_turns_idle) : uv_idle_stop(&loop->idle)) ==
          0);
}

static void on_turns_check(uv_check_t *check)
{
    turns_serve(&CONTAINER_OF(check, struct loop_turns, check)->turns);
}

struct turns *tls_turns_acquire(uv_loop_t *uv)
{
    struct loop_turns *loop = mem_calloc(1, sizeof *loop);
    loop->process = process_current();
    turns_init(&loop->turns);
    CHECK(uv_prepare_init(uv, &loop->prepare) == 0 && uv_prepare_start(&loop->prepare, on_turns_prepare) == 0);
    CHECK(uv_check_init(uv, &loop->check) == 0 && uv_check_start(&loop->check, on_turns_check) == 0);
    CHECK(uv_idle_init(uv, &loop->idle) == 0);
    LIST_INSERT_HEAD(&network.turns, loop, entry);
    return &loop->turns;
}

void tls_turns_release(struct turns *turns)
{
    struct loop_turns *loop = CONTAINER_OF(turns, struct loop_turns, turns);
    CHECK(!turns_are_waiting(turns));
    uv_close((uv_handle_t *)&loop->prepare, NULL);
    uv_close((uv_handle_t *)&loop->check, NULL);
    uv_close((uv_handle_t *)&loop->idle, NULL);
}

static struct turns *find_turns(const struct socket *socket)
{
    struct loop_turns *loop;
    LIST_FOREACH (loop, &network.turns, entry)
        if (loop->process == socket->process && loop->check.loop == socket->loop && !socket->options.urgent)
            return &loop->turns;
    return NULL;
}

/* --- The process side --------------------------------------------------------------------------------------------- */

static lapse_result write_stream(struct stream *stream, struct slice bytes)
{
    struct socket *socket = CONTAINER_OF(stream, struct socket, stream);
    if (socket->state != SOCKET_OPEN)
        return lapse_failed(LAPSE_FAILED_PRECONDITION);
    if (stream_pending(stream) + bytes.len > socket->options.send_max)
        return lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
    queue_bytes(socket, bytes);
    socket->is_drain_due |= stream_pending(stream) >= LIMIT_STREAM_LOW_WATER;
    return lapse_ok();
}

static size_t count_pending(const struct stream *stream)
{
    const size_t unsent = CONTAINER_OF(stream, struct socket, stream)->unsent.len;
    return unsent > SOCKET_BUFFER_BYTES ? unsent - SOCKET_BUFFER_BYTES : 0;
}

static void pause_reading(struct stream *stream, bool is_paused)
{
    struct socket *socket = CONTAINER_OF(stream, struct socket, stream);
    socket->is_reading_paused = is_paused;
    if (!is_paused)
        notify_process(socket);
}

static void close_stream(struct stream *stream, const struct lapse_error *error)
{
    struct socket *socket = CONTAINER_OF(stream, struct socket, stream);
    if (socket->state >= SOCKET_CLOSING)
        return;
    if (error != NULL && error->code != LAPSE_OK) {
        socket->error = *error;
        buf_clear(&socket->unsent);
    }
    socket->state = SOCKET_CLOSING;
    schedule_transmit(socket, 0);
    notify_process(socket);
}

size_t tls_stream_measure_memory(struct stream *stream, bool is_exact)
{
    const struct socket *socket = CONTAINER_OF(stream, struct socket, stream);
    return socket->unsent.len + socket->unread.len;
}

void tls_stream_reset(struct stream *stream, const struct lapse_error *cause)
{
    close_stream(stream, cause);
}

static void announce_connection(struct socket *socket)
{
    const struct tls_listener *listener = socket->listener;
    socket->is_announced = true;
    if (listener != NULL) {
        if (listener->is_closed || !listener->accept(listener->arg, &socket->stream, socket->remote_host->name))
            close_stream(&socket->stream, NULL);
    } else if (socket->options.on_connected != NULL && !socket->options.on_connected(socket->options.arg)) {
        close_stream(&socket->stream, NULL);
    } else if (socket->state == SOCKET_HANDSHAKE) {
        queue_bytes(socket, slice_str("H"));
    }
}

/* Processes one byte of the simulated handshake. As in TLS 1.3, the client is done after the server's flight, and the
 * server after the client's second flight. */
static void receive_handshake(struct socket *socket)
{
    memmove(socket->unread.data, socket->unread.data + 1, --socket->unread.len);
    if (++socket->handshake_bytes == 1)
        queue_bytes(socket, slice_str("H"));
    if (socket->listener != NULL && socket->handshake_bytes == 1)
        return;
    struct stream_peer peer = socket->remote->peer;
    strcpy(peer.address, socket->remote_host->name);
    socket->state = SOCKET_OPEN;
    socket->stream.turns = find_turns(socket);
    socket->stream.turn_owner = turns_owner(peer.principal);
    if (socket->stream.handler.on_open != NULL)
        socket->stream.handler.on_open(&socket->stream, &peer);
}

static void deliver_bytes(struct socket *socket)
{
    struct buf bytes = socket->unread;
    buf_init(&socket->unread, SIZE_MAX);
    if (bytes.len >= SOCKET_BUFFER_BYTES)
        schedule_transmit(socket->remote, 0);
    if (socket->stream.handler.on_data != NULL)
        socket->stream.handler.on_data(&socket->stream, buf_slice(&bytes));
    buf_free(&bytes);
}

static void run_socket_io(struct loop_io *io)
{
    struct socket *socket = CONTAINER_OF(io, struct socket, io);
    struct stream *stream = &socket->stream;
    if (socket->state == SOCKET_HANDSHAKE && !socket->is_announced)
        announce_connection(socket);
    while (socket->state == SOCKET_HANDSHAKE && socket->unread.len > 0)
        receive_handshake(socket);
    if (socket->state == SOCKET_OPEN && !socket->is_reading_paused && socket->unread.len > 0)
        deliver_bytes(socket);
    if (socket->state == SOCKET_OPEN && socket->is_drain_due && stream_pending(stream) < LIMIT_STREAM_LOW_WATER) {
        socket->is_drain_due = false;
        if (stream->handler.on_drain != NULL)
            stream->handler.on_drain(stream);
    }
    if (socket->has_received_fin && !socket->is_reading_paused && socket->unread.len == 0)
        close_stream(stream, &(struct lapse_error){LAPSE_UNAVAILABLE, "connection closed by peer"});
    if (socket->state != SOCKET_CLOSING || io->is_queued)
        return;
    socket->state = SOCKET_CLOSED;
    buf_free(&socket->unread);
    loop_count_socket(socket->loop, -1);
    if (stream->handler.on_close != NULL)
        stream->handler.on_close(stream, &socket->error);
    stream->owner = socket->options.arg = NULL; /* A socket is never freed, and must not hide a leak of its owner. */
}

/* --- Connecting --------------------------------------------------------------------------------------------------- */

static void expire_state(void *arg, uint64_t state)
{
    struct socket *socket = arg;
    if (socket->state == state)
        abort_socket(socket, LAPSE_DEADLINE_EXCEEDED, "timed out while connecting");
}

/* Creates a socket of the current process. */
static struct socket *create_socket(uv_loop_t *loop, const struct stream_peer *peer, const struct tls_options *options,
                                    struct host *remote_host)
{
    static const struct stream_ops ops = {write_stream, count_pending, pause_reading, close_stream, NULL};
    struct socket *socket = mem_alloc(sizeof *socket);
    *socket = (struct socket){.stream.ops = &ops,
                              .fd = network.n_sockets++,
                              .process = process_current(),
                              .loop = loop,
                              .io.run = run_socket_io,
                              .peer = *peer,
                              .options = *options,
                              .remote_host = remote_host};
    socket->options.handshake_timeout_ms = options->handshake_timeout_ms != 0 ? options->handshake_timeout_ms : 5000;
    socket->options.connect_timeout_ms = options->connect_timeout_ms != 0 ? options->connect_timeout_ms : 1000;
    if (options->user_timeout_ms == 0)
        socket->options.user_timeout_ms = socket->options.connect_timeout_ms;
    socket->options.stall_timeout_ms = options->stall_timeout_ms != 0 ? options->stall_timeout_ms : 10000;
    socket->options.send_max = options->send_max != 0 ? options->send_max : 8u << 20;
    buf_init(&socket->unsent, SIZE_MAX);
    buf_init(&socket->unread, SIZE_MAX);
    network.sockets = mem_realloc(network.sockets, (size_t)network.n_sockets * sizeof *network.sockets);
    network.sockets[socket->fd] = socket;
    loop_count_socket(loop, 1);
    process_on_exit(close_at_exit, socket);
    return socket;
}

static void begin_handshake(struct socket *socket)
{
    socket->progress_us = sim_now_us();
    sim_after(RETRANSMIT_US, check_connection, socket, 0);
    if (socket->state != SOCKET_CONNECTING)
        return;
    socket->state = SOCKET_HANDSHAKE;
    sim_after(socket->options.handshake_timeout_ms * MILLISECOND, expire_state, socket, SOCKET_HANDSHAKE);
    notify_process(socket);
}

/* Runs one round trip after a SYN. The kernel accepts connections for a paused process, too. */
static void complete_connect(void *arg, uint64_t tag)
{
    struct socket *client = arg;
    struct host *host = client->process->host;
    struct tls_listener *listener;
    if (client->state != SOCKET_CONNECTING || !network_is_open(host, client->remote_host) ||
        !network_is_open(client->remote_host, host))
        return;
    LIST_FOREACH (listener, &network.listeners, entry)
        if (listener->process->host == client->remote_host && listener->port == client->remote_port &&
            !listener->is_closed && listener->process->state != PROCESS_DEAD)
            break;
    if (listener == NULL) {
        client->was_refused = true;
        abort_socket(client, LAPSE_UNAVAILABLE, "connection refused");
        return;
    }
    struct process *previous = process_enter(listener->process);
    struct socket *server = create_socket(listener->loop, &listener->peer, &listener->options, host);
    process_leave(previous);
    server->listener = listener;
    server->remote = client;
    client->remote = server;
    begin_handshake(server);
    begin_handshake(client);
}

static void send_syn(void *arg, uint64_t tag)
{
    struct socket *socket = arg;
    const struct host *from = socket->process->host, *to = socket->remote_host;
    if (socket->state != SOCKET_CONNECTING)
        return;
    if (network_is_open(from, to))
        sim_after(2 * draw_latency_us(from, to), complete_connect, socket, 0);
    if (socket->options.syn_interval_ms != 0)
        sim_after(socket->options.syn_interval_ms * MILLISECOND, send_syn, socket, 0);
}

lapse_result tls_connect(uv_loop_t *loop, const char *host, uint16_t port, const char *expect,
                         struct tls_identity *identity, const struct tls_options *options,
                         struct stream_handler handler, void *owner, struct stream **stream, struct lapse_error *error)
{
    struct host *to = host_find(host);
    CHECK(to != NULL);
    struct socket *socket = create_socket(loop, &identity->peer, options, to);
    socket->remote_port = port;
    stream_set_handler(&socket->stream, handler, owner);
    send_syn(socket, 0);
    sim_after(socket->options.connect_timeout_ms * MILLISECOND, expire_state, socket, SOCKET_CONNECTING);
    *stream = &socket->stream;
    return lapse_ok();
}

bool tls_stream_was_refused(const struct stream *stream)
{
    return CONTAINER_OF(stream, struct socket, stream)->was_refused;
}

int tls_stream_socket(const struct stream *stream)
{
    return CONTAINER_OF(stream, struct socket, stream)->fd;
}

uint16_t network_remote_port(int fd)
{
    return network.sockets[fd]->remote_port;
}

bool tls_stream_is_caught_up(const struct stream *stream)
{
    const struct socket *socket = CONTAINER_OF(stream, struct socket, stream);
    return socket->state == SOCKET_OPEN && socket->unread.len == 0 && !socket->has_received_fin;
}

int64_t tls_stream_input_age_ms(const struct stream *stream)
{
    const struct socket *socket = CONTAINER_OF(stream, struct socket, stream);
    return socket->input_us == 0 ? -1 : (sim_now_us() - socket->input_us) / MILLISECOND;
}

void tls_stream_probe_after(struct stream *stream, uint32_t ms)
{
    struct tls_options *options = &CONTAINER_OF(stream, struct socket, stream)->options;
    options->stall_timeout_ms = (uint32_t)max_i64(options->stall_timeout_ms, 2 * (int64_t)ms);
}

int64_t round_trip_us(int fd)
{
    const struct socket *socket = network.sockets[fd];
    const bool is_connected = socket->state == SOCKET_HANDSHAKE || socket->state == SOCKET_OPEN;
    const struct host *host = socket->process->host;
    const struct route *route = network_route(host, socket->remote_host);
    const int64_t permanent_delay_us = route->bytes_per_second > 0 ? route->delay_us : 0;
    return is_connected ? 2 * (get_base_latency_us(host, socket->remote_host) + permanent_delay_us) : 0;
}

/* --- Listening ---------------------------------------------------------------------------------------------------- */

static void finish_listener_close(struct loop_io *io)
{
    struct tls_listener *listener = CONTAINER_OF(io, struct tls_listener, close_io);
    loop_count_socket(listener->loop, -1);
    listener->closed(listener->closed_arg);
}

lapse_result tls_listen(uv_loop_t *loop, const char *host, uint16_t port, enum tls_port use,
                        struct tls_identity *identity, const struct tls_options *options, tls_accept_cb accept,
                        void *arg, struct tls_listener **out, struct lapse_error *error)
{
    struct tls_listener *listener = mem_alloc(sizeof *listener);
    CHECK(use == TLS_PORT_ALONE);
    *listener = (struct tls_listener){.process = process_current(),
                                      .loop = loop,
                                      .port = port,
                                      .peer = identity->peer,
                                      .options = *options,
                                      .accept = accept,
                                      .arg = arg,
                                      .close_io.run = finish_listener_close};
    LIST_INSERT_HEAD(&network.listeners, listener, entry);
    loop_count_socket(loop, 1);
    *out = listener;
    return lapse_ok();
}

uint16_t tls_listener_port(const struct tls_listener *listener)
{
    return listener->port;
}

void tls_listener_close(struct tls_listener *listener, void (*closed)(void *arg), void *arg)
{
    listener->is_closed = true;
    listener->closed = closed;
    listener->closed_arg = arg;
    loop_post(listener->loop, &listener->close_io);
}

/* --- Identities: they are immutable, and valid throughout the run ------------------------------------------------- */

lapse_result tls_identity_load(const struct tls_files *files, struct tls_identity **identity, struct lapse_error *error)
{
    *identity = mem_calloc(1, sizeof **identity);
    (*identity)->refs = 1;
    struct stream_peer *peer = &(*identity)->peer;
    CHECK(slice_to_cstr(slice_str(files->certificate), peer->principal, sizeof peer->principal));
    peer->validity = tls_identity_validity(*identity);
    peer->login = strlen(files->key) == 3 * sizeof peer->key_sha256 - 1;
    CHECK(!peer->login || OPENSSL_hexstr2buf_ex(peer->key_sha256, sizeof peer->key_sha256, NULL, files->key, ':') == 1);
    peer->login_certificate_end_s = peer->login ? peer->validity.until_s : 0;
    peer->login_signer = peer->login ? 1 : 0;
    return lapse_ok();
}

lapse_result tls_identity_renew(const struct tls_files *files, enum tls_use use, struct tls_identity **identity,
                                struct lapse_error *error)
{
    return *identity != NULL ? lapse_ok() : tls_identity_load(files, identity, error);
}

lapse_result tls_identity_verify(const struct tls_identity *identity, bool is_server, const char *path,
                                 struct lapse_error *error)
{
    return lapse_ok();
}

const char *tls_identity_principal(const struct tls_identity *identity)
{
    return identity->peer.principal;
}

struct tls_identity *tls_identity_ref(struct tls_identity *identity)
{
    identity->refs++;
    return identity;
}

void tls_identity_unref(struct tls_identity *identity)
{
    if (identity != NULL && --identity->refs == 0)
        free(identity);
}

const char *tls_identity_domain(const struct tls_identity *identity)
{
    return TRUST_DOMAIN;
}
struct validity tls_identity_validity(const struct tls_identity *identity)
{
    return (struct validity){.until_s = UINT32_MAX};
}
struct validity tls_identity_authority_validity(const struct tls_identity *identity)
{
    return tls_identity_validity(identity);
}
bool tls_identity_same_certificate(const struct tls_identity *a, const struct tls_identity *b)
{
    return true;
}
bool tls_stream_still_valid(const struct stream *stream, const struct tls_identity *identity)
{
    return true;
}
void tls_listener_set_identity(struct tls_listener *listener, struct tls_identity *identity)
{
}
int64_t tls_time_ms(void)
{
    return clock_wall_ms();
}
void tls_set_time(int64_t now_ms)
{
}
void tls_set_latest(int64_t latest_ms)
{
}
void tls_watch_start(struct tls_watch *watch, uv_loop_t *loop, const struct tls_files *files, tls_watch_cb read,
                     void *arg)
{
}
void tls_watch_set_files(struct tls_watch *watch, const struct tls_files *files)
{
}
void tls_watch_stop(struct tls_watch *watch)
{
}

/* The limit on unauthenticated connections belongs to the TLS listener, which is not simulated. */
void tls_stream_mark_known(struct stream *stream)
{
}
void tls_listener_extend_burst(struct tls_listener *listener)
{
}
