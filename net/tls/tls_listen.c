/* A listening port. Each accepted connection becomes a stream with the listener's current identity.
 *
 * A loop accepts up to LIMIT_ACCEPTS connections in each iteration. libuv 1.44 would accept all of them, so that a fast
 * client could block the loop. A connection beyond the limit is therefore left with libuv, which pauses until it is
 * accepted. Later versions accept only one, which would hide the others from the scheduler of handshakes
 * (tls_handshakes.c), so the listener accepts those from the backlog itself. */
#include "net/tls/tls_internal.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "net/listen.h"

/* The listen backlog. It limits the connections that unauthenticated peers can queue ahead of a known client to the
 * number that is accepted in about one second (tls_pending.c). */
#define BACKLOG 1024

static void refuse_connection(struct tls_stream *stream)
{
    stream_set_handler(&stream->stream, (struct stream_handler){0}, NULL);
    tls_stream_abort(stream, LAPSE_OK, "refused");
}

/* Creates the stream for the accepted socket `fd`, or for the connection that libuv holds if `fd` is -1. The stream
 * replaces the pending connection `evicted`, unless that is NULL. */
static void accept_one(struct tls_listener *listener, int fd, struct tls_stream *evicted)
{
    struct sockaddr_storage address = {0};
    listener->loop->accepts--;
    if (evicted != NULL)
        tls_stream_abort(evicted, LAPSE_RESOURCE_EXHAUSTED,
                         "evicted: too many connections are unauthenticated or have no role");
    struct tls_stream *stream = tls_stream_new(listener->loop->loop, listener->identity, &listener->settings, true);
    CHECK(uv_tcp_init(listener->loop->loop, &stream->tcp) == 0);
    stream->tcp.data = stream;
    stream->handles++;
    const int status =
        fd >= 0 ? uv_tcp_open(&stream->tcp, fd) : uv_accept((uv_stream_t *)&listener->tcp, (uv_stream_t *)&stream->tcp);
    if (status != 0) {
        if (fd >= 0)
            (void)close(fd);
        refuse_connection(stream);
        return;
    }
    tls_stream_tune(stream, listener->settings.stall_timeout_ms / 2, listener->settings.stall_timeout_ms);
    int len = sizeof address;
    (void)uv_tcp_getpeername(&stream->tcp, (struct sockaddr *)&address, &len);
    tls_address_print((struct sockaddr *)&address, stream->peer.address, sizeof stream->peer.address);
    if (listener->proxy_protocol != NULL) {
        stream->proxy_header = mem_alloc(sizeof *stream->proxy_header);
        proxy_protocol_begin(stream->proxy_header, listener->proxy_protocol, &address);
    }
    if (!listener->accept(listener->arg, &stream->stream, stream->peer.address)) {
        refuse_connection(stream);
    } else if (stream->state == TLS_HANDSHAKE) { /* The owner may have closed the stream. */
        tls_pending_add(&listener->pending, stream, (struct sockaddr *)&address);
        tls_stream_start(stream);
    }
}

static void on_connection(uv_stream_t *server, int status)
{
    struct tls_listener *listener = CONTAINER_OF(server, struct tls_listener, tcp);
    /* The process is out of file descriptors, or the client has already disconnected. A later connection may
     * succeed. */
    if (status != 0)
        return;
    if (listener->loop->accepts == 0 || !tls_listener_try_accept(listener)) {
        tls_loop_defer_accept(listener);
        return;
    }
    struct tls_stream *evicted;
    int fd;
    while (listener->loop->accepts > 0 && tls_pending_find_slot(&listener->pending, &evicted) &&
           (fd = listen_accept(server)) >= 0)
        accept_one(listener, fd, evicted);
}

bool tls_listener_try_accept(struct tls_listener *listener)
{
    struct tls_stream *evicted;
    if (!tls_pending_find_slot(&listener->pending, &evicted))
        return false;
    accept_one(listener, -1, evicted);
    return true;
}

static lapse_result resolve_listen(uv_loop_t *loop, const char *host, uint16_t port, struct sockaddr_storage *address,
                                   struct lapse_error *error)
{
    if (uv_ip4_addr(host, port, (struct sockaddr_in *)address) == 0 ||
        uv_ip6_addr(host, port, (struct sockaddr_in6 *)address) == 0)
        return lapse_ok();
    /* A blocking lookup is acceptable during startup. */
    uv_getaddrinfo_t request;
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    int status = uv_getaddrinfo(loop, &request, NULL, host, NULL, &hints);
    if (status != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot listen on %s: %s", host, uv_strerror(status));
    memcpy(address, request.addrinfo->ai_addr, request.addrinfo->ai_addrlen);
    uv_freeaddrinfo(request.addrinfo);
    if (address->ss_family == AF_INET6)
        ((struct sockaddr_in6 *)address)->sin6_port = htons(port);
    else
        ((struct sockaddr_in *)address)->sin_port = htons(port);
    return lapse_ok();
}

static int share_port(struct tls_listener *listener)
{
    uv_os_fd_t fd;
    int on = 1;
    int status = uv_fileno((uv_handle_t *)&listener->tcp, &fd);
    if (status == 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, &on, sizeof on) != 0)
        status = uv_translate_sys_error(errno);
    return status;
}

static int read_port(struct tls_listener *listener)
{
    struct sockaddr_storage address;
    int len = sizeof address;
    int status = uv_tcp_getsockname(&listener->tcp, (struct sockaddr *)&address, &len);
    if (status == 0)
        listener->port = ntohs(address.ss_family == AF_INET6 ? ((struct sockaddr_in6 *)&address)->sin6_port
                                                             : ((struct sockaddr_in *)&address)->sin_port);
    return status;
}

/* Returns 0 if the port is free. With SO_REUSEPORT alone, a second Lapse process could take half of the first one's
 * connections. */
static int probe_port(const struct sockaddr_storage *address)
{
    int on = 1, status = 0;
    socklen_t len = address->ss_family == AF_INET6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in);
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return uv_translate_sys_error(errno);
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        bind(fd, (const struct sockaddr *)address, len) != 0)
        status = uv_translate_sys_error(errno);
    (void)close(fd);
    return status;
}

static int start_listening(struct tls_listener *listener, const struct sockaddr_storage *address, enum tls_port use)
{
    int status = use == TLS_PORT_FIRST ? probe_port(address) : 0;
    if (status == 0 && use != TLS_PORT_ALONE)
        status = share_port(listener);
    if (status == 0)
        status = uv_tcp_bind(&listener->tcp, (const struct sockaddr *)address, 0);
    if (status == 0)
        status = uv_listen((uv_stream_t *)&listener->tcp, BACKLOG, on_connection);
    return status == 0 ? read_port(listener) : status;
}

static void on_listener_closed(uv_handle_t *handle)
{
    struct tls_listener *listener = CONTAINER_OF(handle, struct tls_listener, tcp);
    tls_pending_close(&listener->pending);
    void (*closed)(void *) = listener->closed;
    void *arg = listener->closed_arg;
    tls_identity_unref(listener->identity);
    tls_loop_put(listener->loop);
    free(listener);
    if (closed != NULL)
        closed(arg);
}

lapse_result tls_listen(uv_loop_t *loop, const char *host, uint16_t port, enum tls_port use,
                        struct tls_identity *identity, const struct tls_options *options, tls_accept_cb accept,
                        void *arg, struct tls_listener **listener, struct lapse_error *error)
{
    struct tls_settings settings;
    struct sockaddr_storage address = {0};
    lapse_result result = tls_settings_fill(&settings, options, error);
    if (lapse_is_ok(result))
        result = resolve_listen(loop, host, port, &address, error);
    if (!lapse_is_ok(result))
        return result;

    struct tls_listener *created = mem_calloc(1, sizeof *created);
    int status = uv_tcp_init_ex(loop, &created->tcp, address.ss_family);
    if (status != 0) {
        free(created);
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot create a socket: %s", uv_strerror(status));
    }
    created->loop = tls_loop_get(loop);
    created->identity = tls_identity_ref(identity);
    created->settings = settings;
    tls_pending_init(&created->pending, &settings);
    created->accept = accept;
    created->arg = arg;
    status = start_listening(created, &address, use);
    if (status != 0) {
        tls_listener_close(created, NULL, NULL);
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot listen on %s:%u: %s", host, port, uv_strerror(status));
    }
    *listener = created;
    return lapse_ok();
}

uint16_t tls_listener_port(const struct tls_listener *listener)
{
    return listener->port;
}

void tls_listener_set_identity(struct tls_listener *listener, struct tls_identity *identity)
{
    struct tls_identity *old = listener->identity;
    listener->identity = tls_identity_ref(identity);
    tls_identity_unref(old);
}

void tls_listener_set_proxy_protocol(struct tls_listener *listener, struct proxy_protocol *protocol)
{
    listener->proxy_protocol = protocol;
}

void tls_listener_close(struct tls_listener *listener, void (*closed)(void *arg), void *arg)
{
    listener->closed = closed;
    listener->closed_arg = arg;
    tls_loop_cancel_accept(listener);
    uv_close((uv_handle_t *)&listener->tcp, on_listener_closed);
}
