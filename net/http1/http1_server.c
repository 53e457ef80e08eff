#include "net/http1/http1_server.h"

#include <limits.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/thread.h"
#include "net/http1/proxy_acceptor.h"
#include "net/listen.h"

static _Thread_local struct http1_server *current_server;

/* Tracks connections. It also renames the thread, because libmicrohttpd sets its own name when the thread starts. */
static void on_connection(void *arg, struct MHD_Connection *connection, void **limited,
                          enum MHD_ConnectionNotificationCode code)
{
    struct http1_server *server = arg;
    if (server->on_connection != NULL)
        server->on_connection(server->arg, connection, code != MHD_CONNECTION_NOTIFY_CLOSED);
    if (code == MHD_CONNECTION_NOTIFY_CLOSED) {
        connection_limiter_remove(&server->limiter, *limited);
        server->has_closed_connection = true;
        return;
    }
    static const struct sockaddr unnamed = {.sa_family = AF_UNSPEC};
    const struct sockaddr *client =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
    current_server = server;
    thread_set_name(server->thread);
    *limited = connection_limiter_add(&server->limiter, http1_socket(connection), client != NULL ? client : &unnamed);
    if (server->has_acceptor)
        CHECK(sem_post(&server->adopted) == 0);
}

/* Passes a connection from the acceptor to the server's thread. libmicrohttpd's queue for such connections is
 * unbounded, so wait until the connection has left it. The wait has a timeout, because a failure is not reported. */
static void adopt_connection(void *arg, int socket, const struct sockaddr_storage *client)
{
    struct http1_server *server = arg;
    struct timespec deadline;
    socklen_t len = client->ss_family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6);
    if (MHD_add_connection(server->daemon, socket, (const struct sockaddr *)client, len) != MHD_YES)
        return; /* libmicrohttpd has closed the socket. */
    CHECK(clock_gettime(CLOCK_MONOTONIC, &deadline) == 0);
    deadline.tv_sec++;
    (void)sem_clockwait(&server->adopted, CLOCK_MONOTONIC, &deadline);
}

void http1_wake(const struct http1_server *server)
{
    CHECK(eventfd_write(server->wake_fd, 1) == 0);
}

/* Waits for a socket, a connection's timeout or http1_wake. libmicrohttpd 0.9.75 must not do the waiting. It
 * reads 128 events at a time, and after a full batch it waits for more before it handles them. Without a thread of its
 * own, it also keeps waiting after MHD_resume_connection. `epoll_fd` is -1 while the server is paused. */
static void wait_for_work(const struct http1_server *server, int epoll_fd, int timeout_ms)
{
    struct pollfd files[] = {{.fd = epoll_fd, .events = POLLIN}, {.fd = server->wake_fd, .events = POLLIN}};
    MHD_UNSIGNED_LONG_LONG due_ms;
    eventfd_t count;
    if (epoll_fd >= 0 && MHD_get_timeout(server->daemon, &due_ms) == MHD_YES)
        timeout_ms = (int)min_u64(due_ms, timeout_ms < 0 ? INT_MAX : (uint64_t)timeout_ms);
    if (timeout_ms != 0 && poll(files, ARRAY_LEN(files), timeout_ms) > 0 && files[1].revents != 0)
        CHECK(eventfd_read(server->wake_fd, &count) == 0);
}

static void *run_epoll_thread(void *arg)
{
    struct http1_server *server = arg;
    const int epoll_fd = MHD_get_daemon_info(server->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
    thread_set_name(server->thread);
    while (!atomic_load(&server->is_stopping)) {
        bool is_paused = false;
        const int timeout_ms = server->on_turn == NULL ? -1 : server->on_turn(server->arg, &is_paused);
        if (is_paused) {
            wait_for_work(server, -1, timeout_ms);
            continue;
        }
        /* A daemon that was out of connections or descriptors polls its listener again only in the run after a
         * close. */
        if (!server->has_closed_connection)
            wait_for_work(server, epoll_fd, timeout_ms);
        server->has_closed_connection = false;
        (void)MHD_run(server->daemon);
    }
    return NULL;
}

lapse_result http1_start(struct http1_server *server, int fd, const struct http1_options *options,
                         struct lapse_error *error)
{
    static const struct MHD_OptionItem none = {.option = MHD_OPTION_END};
    unsigned flags = options->uses_epoll ? MHD_USE_EPOLL : MHD_USE_POLL_INTERNAL_THREAD;
    unsigned port = listen_port(fd);
    CHECK(!options->uses_epoll || (!options->uses_tls && options->proxy_protocol == NULL));
    flags |= options->uses_tls ? MHD_USE_TLS : 0;
    server->uses_epoll = options->uses_epoll;
    server->wake_fd = server->uses_epoll ? eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK) : -1;
    if (server->uses_epoll && server->wake_fd < 0)
        goto failed;
    server->has_closed_connection = false;
    atomic_init(&server->is_stopping, false);
    server->thread = options->thread;
    server->on_connection = options->on_connection;
    server->on_turn = options->on_turn;
    server->arg = options->arg;
    server->acceptor = NULL;
    server->has_acceptor = options->proxy_protocol != NULL;
    if (server->has_acceptor) {
        CHECK(sem_init(&server->adopted, 0, 0) == 0);
        flags |= MHD_USE_NO_LISTEN_SOCKET;
    }
    connection_limiter_init(&server->limiter, options->connections, options->working);
    /* The daemon takes over the socket only if it starts successfully. */
    server->daemon = MHD_start_daemon(
        flags | MHD_ALLOW_SUSPEND_RESUME, 0, options->may_connect, options->arg, options->on_request, options->arg,
        MHD_OPTION_NOTIFY_CONNECTION, on_connection, server, MHD_OPTION_NOTIFY_COMPLETED, options->on_completed,
        options->arg, MHD_OPTION_CONNECTION_LIMIT, options->connections + options->working + CONNECTION_LIMITER_SLACK,
        MHD_OPTION_CONNECTION_TIMEOUT, options->idle_s, MHD_OPTION_CONNECTION_MEMORY_LIMIT, options->connection_bytes,
        MHD_OPTION_ARRAY, options->more != NULL ? options->more : &none,
        server->has_acceptor ? MHD_OPTION_END : MHD_OPTION_LISTEN_SOCKET, fd, MHD_OPTION_END);
    if (server->daemon != NULL && server->has_acceptor)
        server->acceptor = proxy_acceptor_start(fd, options->proxy_protocol, adopt_connection, server);
    if (server->daemon != NULL && server->uses_epoll)
        CHECK(thread_start(&server->epoll_thread, run_epoll_thread, server) == 0);
    if (server->daemon != NULL)
        return lapse_ok();
    if (server->uses_epoll)
        (void)close(server->wake_fd);
failed:
    (void)close(fd);
    return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot start the HTTP server on port %u", port);
}

void http1_stop_thread(struct http1_server *server)
{
    if (atomic_exchange(&server->is_stopping, true))
        return;
    http1_wake(server);
    CHECK(pthread_join(server->epoll_thread, NULL) == 0);
}

void http1_stop(struct http1_server *server)
{
    proxy_acceptor_stop(server->acceptor);
    if (server->uses_epoll)
        http1_stop_thread(server);
    MHD_stop_daemon(server->daemon);
    if (server->uses_epoll)
        (void)close(server->wake_fd);
    if (server->has_acceptor)
        CHECK(sem_destroy(&server->adopted) == 0);
}

void http1_resume(struct http1_server *server, struct MHD_Connection *connection)
{
    MHD_resume_connection(connection);
    if (server->uses_epoll)
        http1_wake(server);
}

struct http1_server *http1_current(void)
{
    return current_server;
}

struct limited_connection *http1_limited_connection(struct MHD_Connection *connection)
{
    return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
}

int http1_socket(struct MHD_Connection *connection)
{
    return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
}

const char *http1_header(struct MHD_Connection *connection, const char *name)
{
    return MHD_lookup_connection_value(connection, MHD_HEADER_KIND, name);
}

bool http1_announces_body(struct MHD_Connection *connection)
{
    const char *length = http1_header(connection, MHD_HTTP_HEADER_CONTENT_LENGTH);
    return (length != NULL && strcmp(length, "0") != 0) ||
           http1_header(connection, MHD_HTTP_HEADER_TRANSFER_ENCODING) != NULL;
}

enum MHD_Result http1_send(struct MHD_Connection *connection, unsigned status, const char *type,
                           const char *const (*headers)[2], size_t n_headers, struct MHD_Response *response)
{
    const char *const always[][2] = {{MHD_HTTP_HEADER_CONTENT_TYPE, type},
                                     {MHD_HTTP_HEADER_CACHE_CONTROL, "no-store"},
                                     {"X-Content-Type-Options", "nosniff"}};
    bool ok = response != NULL;
    for (size_t i = 0; i < ARRAY_LEN(always) && ok; i++)
        ok = MHD_add_response_header(response, always[i][0], always[i][1]) == MHD_YES;
    for (size_t i = 0; i < n_headers && ok; i++)
        ok = headers[i][0] == NULL || MHD_add_response_header(response, headers[i][0], headers[i][1]) == MHD_YES;
    enum MHD_Result queued = ok ? MHD_queue_response(connection, status, response) : MHD_NO;
    if (response != NULL)
        MHD_destroy_response(response);
    return queued;
}

enum MHD_Result http1_respond(struct MHD_Connection *connection, unsigned status, const char *type,
                              const char *const (*headers)[2], size_t n_headers, struct slice body)
{
    /* libmicrohttpd only copies the body, although its parameter is not const. */
    return http1_send(connection, status, type, headers, n_headers,
                      MHD_create_response_from_buffer(body.len, (void *)(uintptr_t)body.data, MHD_RESPMEM_MUST_COPY));
}
