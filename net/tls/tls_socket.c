/* Default stream options, socket options and address formatting. */
#include "net/tls/tls_internal.h"

#include <netinet/tcp.h>
#include <stdio.h>

#include "base/minmax.h"
#include "net/tcp_socket.h"

#define HANDSHAKE_TIMEOUT_MS 5000
#define CONNECT_TIMEOUT_MS 1000
#define STALL_TIMEOUT_MS 10000
/* Default time after accept during which a connection is not evicted, so that it can complete its handshake and be
 * identified. 256 handshakes take 0.15 s of CPU time. */
#define PENDING_GRACE_MS 250

lapse_result tls_settings_fill(struct tls_settings *settings, const struct tls_options *options,
                               struct lapse_error *error)
{
    struct tls_settings filled = {
        .handshake_timeout_ms = or_default(options->handshake_timeout_ms, HANDSHAKE_TIMEOUT_MS),
        .connect_timeout_ms = or_default(options->connect_timeout_ms, CONNECT_TIMEOUT_MS),
        .syn_interval_ms = options->syn_interval_ms,
        .stall_timeout_ms = or_default(options->stall_timeout_ms, STALL_TIMEOUT_MS),
        .drain_timeout_ms = options->drain_timeout_ms,
        .linger_ms = options->linger_ms,
        .send_max = options->send_max == 0 ? LIMIT_STREAM_SEND : options->send_max,
        .pending_max = options->pending_max,
        .pending_grace_ms = or_default(options->pending_grace_ms, PENDING_GRACE_MS),
        .urgent = options->urgent,
        .owner_pings = options->owner_pings,
        .opening = options->opening,
        .foreign_clients = options->foreign_clients,
        .accepts_tls12 = options->accepts_tls12,
    };
    filled.user_timeout_ms = or_default(options->user_timeout_ms, filled.connect_timeout_ms);
    struct slice alpn = slice_str(options->alpn);
    if (alpn.len == 0 || !slice_to_cstr(alpn, filled.alpn, sizeof filled.alpn))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the ALPN name must have 1 to %d bytes", TLS_ALPN_MAX);
    *settings = filled;
    return lapse_ok();
}

void tls_stream_tune(struct tls_stream *stream, uint32_t probe_after_ms, uint32_t user_timeout_ms)
{
    uv_os_fd_t fd;
    /* Errors are ignored. Without these options the connection still works, but a dead peer is detected later. */
    (void)uv_tcp_nodelay(&stream->tcp, 1);
    if (uv_fileno((uv_handle_t *)&stream->tcp, &fd) != 0)
        return;
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){!stream->settings.owner_pings}, sizeof(int));
    tcp_socket_set_timeout(fd, probe_after_ms, user_timeout_ms);
    /* With fewer than four packets in flight, the first six retransmissions do not back off. */
    (void)setsockopt(fd, IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS, &(int){1}, sizeof(int));
}

void tls_address_print(const struct sockaddr *address, char *out, size_t size)
{
    char host[INET6_ADDRSTRLEN] = "?";
    if (address->sa_family == AF_INET6) {
        const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)address;
        (void)uv_ip6_name(in6, host, sizeof host);
        (void)snprintf(out, size, "[%s]:%u", host, ntohs(in6->sin6_port));
    } else {
        const struct sockaddr_in *in4 = (const struct sockaddr_in *)address;
        (void)uv_ip4_name(in4, host, sizeof host);
        (void)snprintf(out, size, "%s:%u", host, ntohs(in4->sin_port));
    }
}
