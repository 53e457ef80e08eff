#include "bench/relay/relay.h"

#include <dirent.h>
#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/tcp.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/minmax.h"
#include "bench/harness/loop.h"
#include "bench/harness/pacer.h"

#define READ_BYTES 65536
/* The relay stops reading from a socket while it holds this much of its data, like a full TCP window. */
#define WINDOW_BYTES (4u << 20)
/* Interval at which the relay retries a write to a full socket. */
#define RETRY_NS BENCH_NS_PER_MS

struct segment {
    STAILQ_ENTRY(segment) entry;
    int64_t due_ns;
    size_t len, sent; /* A length of 0 stands for the end of the stream. */
    uint8_t data[];
};

/* One socket of a connection, with the data that was read from it. */
struct side {
    struct connection *connection;
    struct side *other;
    uv_poll_t poll;
    int fd;
    STAILQ_HEAD(, segment) segments;
    size_t queued_bytes;
    bool is_at_end;
    bool is_blocked; /* The receiver is full or the path was cut, so a late delivery is not a lag of the relay. */
};

struct connection {
    LIST_ENTRY(connection) entry;
    struct listener *listener;
    struct side client, node;
    int64_t established_ns; /* When the emulated handshake completes. */
    bool is_partitioned;
    int open_handles;
};

struct listener {
    struct relay *relay;
    struct relay_route route;
    uv_poll_t *poll; /* NULL while the port is closed. */
    int fd;
};

struct relay {
    struct bench_loop *loop;
    struct pacer *pacer;
    int64_t wake_ns; /* When the pacer fires; INT64_MAX if it is not set. */
    struct listener *listeners;
    size_t n_listeners;
    LIST_HEAD(, connection) connections;
    uint32_t partitioned_node; /* 0 if there is no partition. */
    pid_t partitioned_pid;
    uint32_t cut_node; /* The node that its clients cannot reach; 0 if there is none. */
    struct samples lags;
    atomic_uint n_clients; /* The connections that are not between nodes. */
};

static struct sockaddr_in loopback_address(uint16_t port)
{
    return (struct sockaddr_in){AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}};
}

/* --- Identifying the source of a connection ----------------------------------------------------------------------- */

/* Returns the inode of the socket at the other end of the local connection `fd`, or 0 if it is closed. */
static ino_t find_remote_inode(int fd)
{
    struct sockaddr_in local, remote;
    struct {
        struct nlmsghdr header;
        struct inet_diag_req_v2 body;
    } request = {{sizeof request, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST}, {AF_INET, IPPROTO_TCP, .idiag_states = ~0u}};
    struct {
        struct nlmsghdr header;
        struct inet_diag_msg body;
    } response = {0};
    if (getsockname(fd, (struct sockaddr *)&local, &(socklen_t){sizeof local}) != 0 ||
        getpeername(fd, (struct sockaddr *)&remote, &(socklen_t){sizeof remote}) != 0)
        return 0;
    request.body.id = (struct inet_diag_sockid){remote.sin_port,
                                                local.sin_port,
                                                {remote.sin_addr.s_addr},
                                                {local.sin_addr.s_addr},
                                                .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}};
    const int netlink = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    if (netlink < 0)
        return 0;
    const bool is_found = send(netlink, &request, sizeof request, 0) == sizeof request &&
                          recv(netlink, &response, sizeof response, 0) == sizeof response &&
                          response.header.nlmsg_type == SOCK_DIAG_BY_FAMILY;
    close(netlink);
    return is_found ? response.body.idiag_inode : 0;
}

/* Returns whether the process has opened the connection. All nodes have the same source address, and TLS hides their
 * identities, so only the owner of the socket distinguishes them. */
static bool is_opened_by(const struct connection *connection, pid_t pid)
{
    char path[32];
    struct stat status;
    bool is_found = false;
    const ino_t inode = find_remote_inode(connection->client.fd);
    snprintf(path, sizeof path, "/proc/%d/fd", (int)pid);
    DIR *descriptors = opendir(path);
    if (descriptors == NULL)
        return false;
    for (const struct dirent *entry; !is_found && (entry = readdir(descriptors)) != NULL;)
        is_found = fstatat(dirfd(descriptors), entry->d_name, &status, 0) == 0 && S_ISSOCK(status.st_mode) &&
                   status.st_ino == inode;
    closedir(descriptors);
    return is_found;
}

static void apply_partition(struct connection *connection)
{
    const struct relay *relay = connection->listener->relay;
    const struct relay_route *route = &connection->listener->route;
    if (!route->is_between_nodes)
        connection->is_partitioned = route->node == relay->cut_node;
    else
        connection->is_partitioned = relay->partitioned_node != 0 && (route->node == relay->partitioned_node ||
                                                                      is_opened_by(connection, relay->partitioned_pid));
}

/* --- Forwarding --------------------------------------------------------------------------------------------------- */

static void on_side_closed(uv_handle_t *handle)
{
    struct side *side = handle->data;
    for (struct segment *segment; (segment = STAILQ_FIRST(&side->segments)) != NULL; free(segment))
        STAILQ_REMOVE_HEAD(&side->segments, entry);
    close(side->fd);
    if (--side->connection->open_handles == 0)
        free(side->connection);
}

static void close_connection(struct connection *connection)
{
    LIST_REMOVE(connection, entry);
    connection->listener->relay->n_clients -= !connection->listener->route.is_between_nodes;
    uv_close((uv_handle_t *)&connection->client.poll, on_side_closed);
    uv_close((uv_handle_t *)&connection->node.poll, on_side_closed);
}

static void schedule_wake(struct relay *relay, int64_t at_ns)
{
    if (at_ns < relay->wake_ns)
        pacer_set(relay->pacer, relay->wake_ns = at_ns);
}

static void on_readable(uv_poll_t *poll, int status, int events);

static void update_reading(struct side *side)
{
    if (side->is_at_end || side->queued_bytes >= WINDOW_BYTES)
        CHECK(uv_poll_stop(&side->poll) == 0);
    else if (!uv_is_active((uv_handle_t *)&side->poll))
        CHECK(uv_poll_start(&side->poll, UV_READABLE, on_readable) == 0);
}

/* Sends the rest of a segment. Returns false if the receiver is full. Data for a closed receiver is discarded, because
 * the other direction reports the closure after its own delay. */
static bool send_segment(int fd, struct segment *segment)
{
    const ssize_t n = send(fd, segment->data + segment->sent, segment->len - segment->sent, MSG_NOSIGNAL);
    if (n < 0)
        return errno != EAGAIN;
    segment->sent += (size_t)n;
    return segment->sent == segment->len;
}

/* Forwards the side's segments that are due. Returns false when it has reached the end of the stream. */
static bool forward_segments(struct side *side, int64_t now_ns)
{
    struct listener *listener = side->connection->listener;
    struct segment *segment;
    while ((segment = STAILQ_FIRST(&side->segments)) != NULL && segment->due_ns <= now_ns) {
        if (segment->len == 0)
            return false;
        if (!send_segment(side->other->fd, segment)) {
            side->is_blocked = true;
            break;
        }
        if (listener->route.round_trip_ms > 0 && !side->is_blocked)
            samples_add(&listener->relay->lags, now_ns - segment->due_ns);
        side->queued_bytes -= segment->len;
        STAILQ_REMOVE_HEAD(&side->segments, entry);
        free(segment);
    }
    if (segment == NULL || segment->due_ns > now_ns)
        side->is_blocked = false;
    if (segment != NULL)
        schedule_wake(listener->relay, side->is_blocked ? now_ns + RETRY_NS : segment->due_ns);
    return true;
}

static void forward_connection(struct connection *connection, int64_t now_ns)
{
    if (connection->is_partitioned)
        connection->client.is_blocked = connection->node.is_blocked = true;
    else if (!forward_segments(&connection->client, now_ns) || !forward_segments(&connection->node, now_ns)) {
        close_connection(connection);
        return;
    }
    update_reading(&connection->client);
    update_reading(&connection->node);
}

static void forward_all(void *arg)
{
    struct relay *relay = arg;
    const int64_t now_ns = bench_now_ns();
    relay->wake_ns = INT64_MAX;
    for (struct connection *connection = LIST_FIRST(&relay->connections), *next; connection; connection = next) {
        next = LIST_NEXT(connection, entry);
        forward_connection(connection, now_ns);
    }
}

static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct side *side = poll->data;
    struct connection *connection = side->connection;
    uint8_t data[READ_BYTES];
    (void)status, (void)events;
    const ssize_t n = recv(side->fd, data, sizeof data, 0);
    if (n < 0 && errno == EAGAIN)
        return;
    const size_t len = n < 0 ? 0 : (size_t)n;
    const int64_t now_ns = bench_now_ns();
    const int64_t delay_ns = connection->listener->route.round_trip_ms * BENCH_NS_PER_MS / 2;
    struct segment *segment = mem_alloc(sizeof *segment + len);
    *segment = (struct segment){.due_ns = max_i64(now_ns, connection->established_ns) + delay_ns, .len = len};
    memcpy(segment->data, data, len);
    STAILQ_INSERT_TAIL(&side->segments, segment, entry);
    side->queued_bytes += len;
    side->is_at_end = len == 0;
    forward_connection(connection, now_ns);
}

/* --- Accepting ---------------------------------------------------------------------------------------------------- */

static void open_side(struct connection *connection, struct side *side, struct side *other, int fd)
{
    *side = (struct side){.connection = connection, .other = other, .fd = fd};
    STAILQ_INIT(&side->segments);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    CHECK(uv_poll_init(bench_loop_uv(connection->listener->relay->loop), &side->poll, fd) == 0);
    side->poll.data = side;
    connection->open_handles++;
    update_reading(side);
}

static void on_acceptable(uv_poll_t *poll, int status, int events)
{
    struct listener *listener = poll->data;
    const struct sockaddr_in address = loopback_address(listener->route.node_port);
    (void)status, (void)events;
    const int client = accept4(listener->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (client < 0)
        return;
    const int node = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (node < 0) {
        close(client);
        return;
    }
    /* A failure to connect appears as the end of the node's stream. */
    (void)connect(node, (const struct sockaddr *)&address, sizeof address);
    struct connection *connection = mem_calloc(1, sizeof *connection);
    connection->listener = listener;
    connection->established_ns = bench_now_ns() + listener->route.round_trip_ms * BENCH_NS_PER_MS;
    open_side(connection, &connection->client, &connection->node, client);
    open_side(connection, &connection->node, &connection->client, node);
    LIST_INSERT_HEAD(&listener->relay->connections, connection, entry);
    listener->relay->n_clients += !listener->route.is_between_nodes;
    apply_partition(connection);
}

/* Returns 0, or the errno of the failure. */
static int open_listener(struct listener *listener)
{
    const struct sockaddr_in address = loopback_address(listener->route.port);
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return errno;
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(fd, (const struct sockaddr *)&address, sizeof address) != 0 || listen(fd, SOMAXCONN) != 0) {
        const int failure = errno;
        close(fd);
        return failure;
    }
    listener->fd = fd;
    listener->poll = mem_alloc(sizeof *listener->poll);
    CHECK(uv_poll_init(bench_loop_uv(listener->relay->loop), listener->poll, fd) == 0);
    listener->poll->data = listener;
    CHECK(uv_poll_start(listener->poll, UV_READABLE, on_acceptable) == 0);
    return 0;
}

static void free_handle(uv_handle_t *handle)
{
    free(handle);
}

static void close_listener(struct listener *listener)
{
    if (listener->poll == NULL)
        return;
    uv_close((uv_handle_t *)listener->poll, free_handle);
    close(listener->fd);
    listener->poll = NULL;
}

/* --- Commands, which run on the relay's thread -------------------------------------------------------------------- */

struct relay_command {
    struct relay *relay;
    uint32_t node, cut_node;
    pid_t pid;
    struct samples *lags;
    int failure;       /* Result: an errno. */
    uint32_t outgoing; /* Result: the number of connections that the partitioned node has opened. */
};

static void open_pacer(void *arg)
{
    struct relay *relay = arg;
    relay->pacer = pacer_new(bench_loop_uv(relay->loop), forward_all, relay);
}

struct relay *relay_new(const struct relay_route *routes, size_t n)
{
    struct relay *relay = mem_calloc(1, sizeof *relay);
    relay->loop = bench_loop_start("relay");
    relay->wake_ns = INT64_MAX;
    relay->listeners = mem_calloc(n, sizeof *relay->listeners);
    relay->n_listeners = n;
    for (size_t i = 0; i < n; i++)
        relay->listeners[i] = (struct listener){.relay = relay, .route = routes[i]};
    bench_loop_call(relay->loop, open_pacer, relay);
    return relay;
}

static void close_all(void *arg)
{
    struct relay *relay = arg;
    for (size_t i = 0; i < relay->n_listeners; i++)
        close_listener(&relay->listeners[i]);
    while (!LIST_EMPTY(&relay->connections))
        close_connection(LIST_FIRST(&relay->connections));
    pacer_close(relay->pacer);
}

void relay_free(struct relay *relay)
{
    if (relay == NULL)
        return;
    bench_loop_call(relay->loop, close_all, relay);
    bench_loop_stop(relay->loop);
    samples_free(&relay->lags);
    free(relay->listeners);
    free(relay);
}

static void open_listeners(void *arg)
{
    struct relay_command *command = arg;
    struct listener *listeners = command->relay->listeners;
    for (size_t i = 0; i < command->relay->n_listeners && command->failure == 0; i++)
        if (listeners[i].route.node == command->node && listeners[i].poll == NULL)
            command->failure = open_listener(&listeners[i]);
}

lapse_result relay_listen(struct relay *relay, uint32_t node, struct lapse_error *error)
{
    struct relay_command command = {.relay = relay, .node = node};
    bench_loop_call(relay->loop, open_listeners, &command);
    if (command.failure != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "the relay cannot listen: %s", strerror(command.failure));
    return lapse_ok();
}

static void close_listeners(void *arg)
{
    const struct relay_command *command = arg;
    for (size_t i = 0; i < command->relay->n_listeners; i++)
        if (command->relay->listeners[i].route.node == command->node)
            close_listener(&command->relay->listeners[i]);
}

void relay_refuse(struct relay *relay, uint32_t node)
{
    bench_loop_call(relay->loop, close_listeners, &(struct relay_command){.relay = relay, .node = node});
}

static void set_partition(void *arg)
{
    struct relay_command *command = arg;
    struct connection *connection;
    command->relay->partitioned_node = command->node;
    command->relay->partitioned_pid = command->pid;
    command->relay->cut_node = command->cut_node;
    LIST_FOREACH (connection, &command->relay->connections, entry) {
        apply_partition(connection);
        command->outgoing += connection->is_partitioned && connection->listener->route.node != command->node;
    }
    forward_all(command->relay);
}

lapse_result relay_partition(struct relay *relay, uint32_t node, pid_t pid, struct lapse_error *error)
{
    struct relay_command command = {.relay = relay, .node = node, .pid = pid};
    bench_loop_call(relay->loop, set_partition, &command);
    if (command.outgoing == 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "cannot partition node %u, because its connections were not found: the kernel must support "
                          "sock_diag, and /proc must be mounted. Use --faults to omit the partitions",
                          node);
    return lapse_ok();
}

void relay_cut_clients(struct relay *relay, uint32_t node)
{
    bench_loop_call(relay->loop, set_partition, &(struct relay_command){.relay = relay, .cut_node = node});
}

void relay_heal(struct relay *relay)
{
    bench_loop_call(relay->loop, set_partition, &(struct relay_command){.relay = relay});
}

uint32_t relay_count_clients(struct relay *relay)
{
    return relay->n_clients;
}

int64_t relay_cpu_ns(struct relay *relay)
{
    return bench_loop_cpu_ns(relay->loop);
}

static void move_lags(void *arg)
{
    const struct relay_command *command = arg;
    struct samples *lags = &command->relay->lags;
    for (size_t i = 0; i < lags->n && command->lags != NULL; i++)
        samples_add(command->lags, lags->ns[i]);
    lags->n = 0;
}

void relay_collect_lags(struct relay *relay, struct samples *lags)
{
    bench_loop_call(relay->loop, move_lags, &(struct relay_command){.relay = relay, .lags = lags});
}
