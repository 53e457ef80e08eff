#include "net/http1/proxy_acceptor.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/thread.h"
#include "net/limits.h"

/* Pause after accept has failed for lack of file descriptors. The listener stays readable in that case. */
#define EXHAUSTED_PAUSE_MS 100

/* A load balancer's connection whose header is incomplete. */
struct pending {
    int socket;
    int64_t deadline_ms;
    struct proxy_protocol_reader reader;
};

struct proxy_acceptor {
    int listener, stop_event;
    struct proxy_protocol *protocol;
    proxy_acceptor_cb accepted;
    void *arg;
    pthread_t thread;
    size_t n;
    struct pending pending[LIMIT_PROXY_PROTOCOL_PENDING]; /* Oldest first. */
};

/* Reads the available part of the header. It peeks first, because the bytes after the header belong to the server. */
static enum proxy_protocol_status read_header(struct pending *pending)
{
    uint8_t data[LIMIT_PROXY_PROTOCOL_BYTES];
    ssize_t n = recv(pending->socket, data, sizeof data, MSG_PEEK);
    if (n <= 0)
        return n < 0 && errno == EAGAIN ? PROXY_PROTOCOL_INCOMPLETE : PROXY_PROTOCOL_REJECTED;
    struct slice rest = slice_of(data, (size_t)n);
    enum proxy_protocol_status status = proxy_protocol_read(&pending->reader, &rest);
    size_t consumed = (size_t)n - rest.len;
    return recv(pending->socket, data, consumed, 0) == (ssize_t)consumed ? status : PROXY_PROTOCOL_REJECTED;
}

/* `events` has an entry for each pending connection, from a poll that returned at `now_ms`. */
static void serve_pending(struct proxy_acceptor *acceptor, const struct pollfd *events, int64_t now_ms)
{
    size_t n_retained = 0;
    for (size_t i = 0; i < acceptor->n; i++) {
        struct pending *pending = &acceptor->pending[i];
        enum proxy_protocol_status status = events[i].revents != 0 ? read_header(pending) : PROXY_PROTOCOL_INCOMPLETE;
        if (status == PROXY_PROTOCOL_COMPLETE)
            acceptor->accepted(acceptor->arg, pending->socket, &pending->reader.address);
        else if (status == PROXY_PROTOCOL_REJECTED || now_ms >= pending->deadline_ms)
            (void)close(pending->socket);
        else
            acceptor->pending[n_retained++] = *pending;
    }
    acceptor->n = n_retained;
}

static void accept_connection(struct proxy_acceptor *acceptor)
{
    struct sockaddr_storage peer = {0};
    socklen_t len = sizeof peer;
    struct pending pending = {.deadline_ms = clock_boot_ms() + LIMIT_PROXY_PROTOCOL_MS};
    pending.socket = accept4(acceptor->listener, (struct sockaddr *)&peer, &len, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (pending.socket < 0) {
        if (errno == EMFILE || errno == ENFILE)
            (void)poll(NULL, 0, EXHAUSTED_PAUSE_MS);
        return;
    }
    proxy_protocol_begin(&pending.reader, acceptor->protocol, &peer);
    /* Other peers never occupy a pending slot. If one sends a header, the server rejects it as invalid TLS or HTTP. */
    if (!pending.reader.is_from_load_balancer) {
        acceptor->accepted(acceptor->arg, pending.socket, &peer);
        return;
    }
    if (acceptor->n == ARRAY_LEN(acceptor->pending)) {
        (void)close(acceptor->pending[0].socket);
        memmove(acceptor->pending, acceptor->pending + 1, --acceptor->n * sizeof pending);
    }
    acceptor->pending[acceptor->n++] = pending;
}

static void *run_acceptor(void *arg)
{
    enum { STOP, LISTENER, FIRST_PENDING };
    struct proxy_acceptor *acceptor = arg;
    struct pollfd events[FIRST_PENDING + LIMIT_PROXY_PROTOCOL_PENDING] = {
        [STOP] = {.fd = acceptor->stop_event, .events = POLLIN},
        [LISTENER] = {.fd = acceptor->listener, .events = POLLIN}};
    thread_set_name("acceptor");
    while (events[STOP].revents == 0) {
        int timeout_ms = acceptor->n == 0 ? -1 : (int)max_i64(acceptor->pending[0].deadline_ms - clock_boot_ms(), 0);
        for (size_t i = 0; i < acceptor->n; i++)
            events[FIRST_PENDING + i] = (struct pollfd){.fd = acceptor->pending[i].socket, .events = POLLIN};
        if (poll(events, FIRST_PENDING + acceptor->n, timeout_ms) < 0)
            continue;
        serve_pending(acceptor, events + FIRST_PENDING, clock_boot_ms());
        if (events[LISTENER].revents != 0)
            accept_connection(acceptor);
    }
    return NULL;
}

struct proxy_acceptor *proxy_acceptor_start(int listener, struct proxy_protocol *protocol, proxy_acceptor_cb accepted,
                                            void *arg)
{
    struct proxy_acceptor *acceptor = mem_calloc(1, sizeof *acceptor);
    acceptor->listener = listener;
    acceptor->stop_event = eventfd(0, EFD_CLOEXEC);
    acceptor->protocol = protocol;
    acceptor->accepted = accepted;
    acceptor->arg = arg;
    CHECK(acceptor->stop_event >= 0);
    CHECK(fcntl(listener, F_SETFL, O_NONBLOCK) == 0);
    CHECK(thread_start(&acceptor->thread, run_acceptor, acceptor) == 0);
    return acceptor;
}

void proxy_acceptor_stop(struct proxy_acceptor *acceptor)
{
    if (acceptor == NULL)
        return;
    CHECK(eventfd_write(acceptor->stop_event, 1) == 0);
    CHECK(pthread_join(acceptor->thread, NULL) == 0);
    for (size_t i = 0; i < acceptor->n; i++)
        (void)close(acceptor->pending[i].socket);
    (void)close(acceptor->stop_event);
    (void)close(acceptor->listener);
    free(acceptor);
}
