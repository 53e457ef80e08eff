/* Establishes the TCP connection of an outgoing stream. The name is resolved first (net/resolver.h). Its addresses are
 * then tried in parallel, as in RFC 8305: the next attempt starts after ATTEMPT_DELAY_MS, or as soon as an attempt
 * fails. The first socket that connects becomes the stream's socket, and the others are closed.
 *
 * The stream's phase deadline is the only timer. It ends the wait for the resolver, starts the next attempt or a
 * duplicate (tls_options.syn_interval_ms), and finally fails the stream when the last attempt has had the full connect
 * timeout. */
#include "net/tls/tls_internal.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "net/resolver.h"

/* The Connection Attempt Delay that RFC 8305 recommends. */
#define ATTEMPT_DELAY_MS 250u
/* Maximum number of duplicate attempts in progress. A further duplicate replaces the oldest. */
#define DUPLICATES_MAX 3u

/* One connection attempt. Attempts and the wake-up handle are allocated separately from struct tls_dial, which may be
 * freed before libuv has closed their handles. */
struct attempt {
    uv_poll_t poll; /* First member: free_handle frees the attempt through it. */
    int fd;
    unsigned index;        /* Index of the attempt's address in tls_dial.addresses. */
    struct attempt **slot; /* The element of tls_dial.attempts or tls_dial.duplicates that points to this attempt. */
};

struct tls_dial {
    char *host;
    uint16_t port;
    char *expect;                    /* The principal that the server must have, or NULL for any node. */
    bool (*on_connected)(void *arg); /* May be NULL. */
    void *arg;
    struct resolver_request request;
    uv_async_t *resolved; /* Wakes the loop when the DNS lookup completes. NULL unless `request` is registered. */
    struct resolver_addresses addresses;
    /* The attempt for each address, or NULL if no attempt is in progress for that address. */
    struct attempt *attempts[LIMIT_RESOLVER_ADDRESSES];
    unsigned started, failed, refused; /* Numbers of connection attempts that have started, failed and been refused. */
    const char *connected_address;     /* NULL until an attempt succeeds. */
    struct attempt *duplicates[DUPLICATES_MAX];
    unsigned n_duplicated;
    uint64_t deadline_ms; /* The loop's time at which the latest attempt times out. */
};

static void start_next_attempt(struct tls_stream *stream);

static void free_handle(uv_handle_t *handle)
{
    free(handle);
}

const char *tls_dial_expect(const struct tls_dial *dial)
{
    return dial->expect;
}

bool tls_stream_was_refused(const struct stream *stream)
{
    return ((const struct tls_stream *)stream)->refused;
}

/* --- Attempts ----------------------------------------------------------------------------------------------------- */

int tls_dial_socket(const struct tls_dial *dial)
{
    for (unsigned i = 0; i < dial->started; i++)
        if (dial->attempts[i] != NULL)
            return dial->attempts[i]->fd;
    return -1;
}

/* Stops polling the attempt's socket, and returns the socket. */
static int detach_attempt(struct attempt *attempt)
{
    *attempt->slot = NULL;
    uv_close((uv_handle_t *)&attempt->poll, free_handle);
    return attempt->fd;
}

/* Closes an attempt's socket. Accepts NULL. */
static void cancel_attempt(struct attempt *attempt)
{
    if (attempt != NULL)
        (void)close(detach_attempt(attempt));
}

static void cancel_attempts(struct tls_dial *dial)
{
    for (unsigned i = 0; i < dial->started; i++)
        cancel_attempt(dial->attempts[i]);
    for (unsigned i = 0; i < DUPLICATES_MAX; i++)
        cancel_attempt(dial->duplicates[i]);
}

/* Returns the socket address with this index, and records it as the peer address for error messages. */
static struct sockaddr_storage select_address(struct tls_stream *stream, unsigned index)
{
    struct sockaddr_storage address;
    CHECK(resolver_parse_address(stream->dial->addresses.items[index], stream->dial->port, &address));
    tls_address_print((const struct sockaddr *)&address, stream->peer.address, sizeof stream->peer.address);
    return address;
}

static void fail_attempt(struct tls_stream *stream, unsigned index, int status)
{
    struct tls_dial *dial = stream->dial;
    dial->failed++;
    dial->refused += status == UV_ECONNREFUSED;
    if (dial->started < dial->addresses.count) {
        start_next_attempt(stream);
    } else if (dial->failed == dial->addresses.count) {
        stream->refused = dial->refused == dial->addresses.count;
        (void)select_address(stream, index);
        tls_stream_abort(stream, LAPSE_UNAVAILABLE, "cannot connect to %s: %s", stream->peer.address,
                         uv_strerror(status));
    }
}

/* Makes a connected socket the stream's socket. Returns libuv's status, and leaves the socket open on failure. */
static int adopt_socket(struct tls_stream *stream, int fd)
{
    CHECK(uv_tcp_init(stream->loop->loop, &stream->tcp) == 0);
    stream->tcp.data = stream;
    stream->handles++;
    const int status = uv_tcp_open(&stream->tcp, fd);
    if (status == 0)
        tls_stream_tune(stream, stream->settings.stall_timeout_ms / 2, stream->settings.user_timeout_ms);
    return status;
}

static void complete_attempt(struct tls_stream *stream, unsigned index, int fd)
{
    struct tls_dial *dial = stream->dial;
    cancel_attempts(dial);
    (void)select_address(stream, index);
    dial->connected_address = dial->addresses.items[index];
    const int status = adopt_socket(stream, fd);
    if (status != 0) {
        (void)close(fd);
        tls_stream_abort(stream, LAPSE_UNAVAILABLE, "cannot connect to %s: %s", stream->peer.address,
                         uv_strerror(status));
    } else if (dial->on_connected != NULL && !dial->on_connected(dial->arg)) {
        tls_stream_abort(stream, LAPSE_OK, "the connection is no longer needed");
    } else {
        tls_stream_start(stream);
    }
}

/* libuv reports every socket error as EBADF, so the cause is read from the socket. */
static void on_attempt_ready(uv_poll_t *poll, int status, int events)
{
    struct tls_stream *stream = poll->data;
    struct attempt *attempt = CONTAINER_OF(poll, struct attempt, poll);
    const unsigned index = attempt->index;
    const int fd = detach_attempt(attempt);
    int cause = 0;
    (void)events;
    if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &cause, &(socklen_t){sizeof cause}) != 0)
        cause = errno;
    if (cause == 0 && status == 0) {
        complete_attempt(stream, index, fd);
        return;
    }
    (void)close(fd);
    /* The failure of a duplicate is also the outcome of the original attempt, unless that has already failed. */
    struct attempt **original = &stream->dial->attempts[index];
    if (attempt->slot != original && *original == NULL)
        return;
    cancel_attempt(*original);
    fail_attempt(stream, index, cause != 0 ? uv_translate_sys_error(cause) : status);
}

/* Returns a socket that is connecting, or libuv's negative error code. */
static int open_socket(const struct sockaddr_storage *address)
{
    const socklen_t len = address->ss_family == AF_INET6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in);
    const int fd = socket(address->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return uv_translate_sys_error(errno);
    /* The kernel retransmits the SYN at most once. The connect timeout usually expires earlier. */
    (void)setsockopt(fd, IPPROTO_TCP, TCP_SYNCNT, &(int){1}, sizeof(int));
    if (connect(fd, (const struct sockaddr *)address, len) == 0 || errno == EINPROGRESS)
        return fd;
    const int status = uv_translate_sys_error(errno);
    (void)close(fd);
    return status;
}

/* Starts an attempt at the address with this index, and stores it in `slot`. Returns libuv's status. */
static int start_attempt(struct tls_stream *stream, unsigned index, struct attempt **slot)
{
    const struct sockaddr_storage address = select_address(stream, index);
    const int fd = open_socket(&address);
    if (fd < 0)
        return fd;
    struct attempt *attempt = mem_alloc(sizeof *attempt);
    *attempt = (struct attempt){.fd = fd, .index = index, .slot = slot};
    const int status = uv_poll_init(stream->loop->loop, &attempt->poll, fd);
    if (status != 0) {
        free(attempt);
        (void)close(fd);
        return status;
    }
    attempt->poll.data = stream;
    *slot = attempt;
    CHECK(uv_poll_start(&attempt->poll, UV_WRITABLE, on_attempt_ready) == 0);
    return 0;
}

/* Sets the stream's timer to the next address, the next duplicate or the timeout. */
static void schedule_next_step(struct tls_stream *stream)
{
    const struct tls_dial *dial = stream->dial;
    const uint32_t left_ms = (uint32_t)(dial->deadline_ms - uv_now(stream->loop->loop));
    const uint32_t step_ms =
        dial->started < dial->addresses.count ? ATTEMPT_DELAY_MS : stream->settings.syn_interval_ms;
    tls_stream_set_deadline(stream, step_ms == 0 ? left_ms : MIN(step_ms, left_ms));
}

static void start_next_attempt(struct tls_stream *stream)
{
    struct tls_dial *dial = stream->dial;
    const unsigned index = dial->started++;
    stream->state = TLS_CONNECTING;
    uv_update_time(stream->loop->loop);
    dial->deadline_ms = uv_now(stream->loop->loop) + stream->settings.connect_timeout_ms;
    schedule_next_step(stream);
    const int status = start_attempt(stream, index, &dial->attempts[index]);
    if (status != 0)
        fail_attempt(stream, index, status);
}

/* Returns the first attempt in progress at or after `index`, in cyclic order. There must be one. */
static const struct attempt *find_attempt(const struct tls_dial *dial, unsigned index)
{
    while (dial->attempts[index % dial->started] == NULL)
        index++;
    return dial->attempts[index % dial->started];
}

static void duplicate_attempt(struct tls_stream *stream)
{
    struct tls_dial *dial = stream->dial;
    const struct attempt *original = find_attempt(dial, dial->n_duplicated);
    struct sockaddr_storage peer;
    schedule_next_step(stream);
    /* On a busy loop, the timer can fire after the socket has connected. */
    if (getpeername(original->fd, (struct sockaddr *)&peer, &(socklen_t){sizeof peer}) == 0)
        return;
    struct attempt **slot = &dial->duplicates[dial->n_duplicated++ % DUPLICATES_MAX];
    cancel_attempt(*slot);
    (void)start_attempt(stream, original->index, slot); /* After a failure, the original attempt continues. */
}

/* --- Resolving ---------------------------------------------------------------------------------------------------- */

static void close_wake_handle(struct tls_dial *dial)
{
    uv_close((uv_handle_t *)dial->resolved, free_handle);
    dial->resolved = NULL;
}

static void finish_resolving(struct tls_stream *stream)
{
    struct tls_dial *dial = stream->dial;
    struct lapse_error error;
    const lapse_result result = resolver_finish(&dial->request, &dial->addresses, &error);
    close_wake_handle(dial);
    if (lapse_is_ok(result))
        start_next_attempt(stream);
    else
        tls_stream_abort(stream, LAPSE_UNAVAILABLE, "%s", error.message);
}

static void on_resolved(uv_async_t *handle)
{
    finish_resolving(handle->data);
}

static void wake_loop(void *handle)
{
    CHECK(uv_async_send(handle) == 0);
}

static lapse_result begin_resolving(struct tls_stream *stream, struct lapse_error *error)
{
    struct tls_dial *dial = stream->dial;
    uint32_t wait_ms = stream->settings.connect_timeout_ms;
    dial->resolved = mem_alloc(sizeof *dial->resolved);
    CHECK(uv_async_init(stream->loop->loop, dial->resolved, on_resolved) == 0);
    dial->resolved->data = stream;
    dial->request = (struct resolver_request){.use = RESOLVER_CLUSTER, .wake = wake_loop, .arg = dial->resolved};
    const lapse_result result = resolver_begin(&dial->request, dial->host, &wait_ms, error);
    if (!lapse_is_ok(result))
        close_wake_handle(dial);
    else if (wait_ms == 0)
        finish_resolving(stream);
    else
        tls_stream_set_deadline(stream, wait_ms);
    return result;
}

/* --- The stream --------------------------------------------------------------------------------------------------- */

void tls_dial_timed_out(struct tls_stream *stream)
{
    struct tls_dial *dial = stream->dial;
    if (stream->state == TLS_RESOLVING) {
        finish_resolving(stream);
    } else if (dial->started < dial->addresses.count) {
        start_next_attempt(stream);
    } else if (uv_now(stream->loop->loop) < dial->deadline_ms) {
        duplicate_attempt(stream);
    } else {
        (void)select_address(stream, find_attempt(dial, 0)->index);
        tls_stream_abort(stream, LAPSE_UNAVAILABLE, "connecting to %s timed out after %u ms", stream->peer.address,
                         stream->settings.connect_timeout_ms);
    }
}

void tls_dial_cancel(struct tls_stream *stream)
{
    struct tls_dial *dial = stream->dial;
    if (dial->resolved != NULL) {
        const lapse_result ignored = resolver_finish(&dial->request, &dial->addresses, NULL);
        (void)ignored;
        close_wake_handle(dial);
    }
    cancel_attempts(dial);
    if (dial->connected_address == NULL || stream->close_reason.code == LAPSE_OK)
        return;
    /* The handshake has failed, so move this address to the end of the list. The kernel of a frozen server still
     * accepts connections, so the next connection would otherwise choose the same address. */
    if (dial->addresses.count > 1)
        resolver_demote(dial->host, dial->connected_address);
    /* An address from the DNS cache file may belong to another server by now, so the caller should retry until the
     * lookup completes. */
    if (dial->addresses.is_unconfirmed)
        stream->close_reason.code = LAPSE_UNAVAILABLE;
}

void tls_dial_free(struct tls_dial *dial)
{
    if (dial == NULL)
        return;
    free(dial->host);
    free(dial->expect);
    free(dial);
}

/* Sets the server name (SNI), by which a passthrough router selects the server. The name has no trailing dot (RFC 6066,
 * section 3). An invalid length is left for the resolver to report. */
static void set_server_name(struct tls_stream *stream, const char *host)
{
    char name[TLSEXT_MAXLEN_host_name + 1];
    size_t len = strlen(host);
    len -= host[len - 1] == '.';
    if (len > 0 && slice_to_cstr(slice_of(host, len), name, sizeof name))
        CHECK(SSL_set_tlsext_host_name(stream->ssl, name) == 1);
}

lapse_result tls_connect(uv_loop_t *loop, const char *host, uint16_t port, const char *expect,
                         struct tls_identity *identity, const struct tls_options *options,
                         struct stream_handler handler, void *owner, struct stream **stream, struct lapse_error *error)
{
    struct tls_settings settings;
    struct sockaddr_storage numeric;
    lapse_result result = tls_settings_fill(&settings, options, error);
    if (!lapse_is_ok(result))
        return result;
    if (host[0] == '\0' || port == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid server address: a host and a port are required");

    struct tls_stream *dialled = tls_stream_new(loop, identity, &settings, false);
    struct tls_dial *dial = mem_calloc(1, sizeof *dial);
    dial->host = mem_strdup(host);
    dial->port = port;
    dial->expect = expect == NULL ? NULL : mem_strdup(expect);
    dial->on_connected = options->on_connected;
    dial->arg = options->arg;
    (void)slice_to_cstr(slice_str("?"), dialled->peer.address, sizeof dialled->peer.address);
    dialled->dial = dial;
    if (resolver_parse_address(host, port, &numeric)) {
        CHECK(slice_to_cstr(slice_str(host), dial->addresses.items[dial->addresses.count++], RESOLVER_ADDRESS_SIZE));
        start_next_attempt(dialled);
    } else {
        set_server_name(dialled, host);
        result = begin_resolving(dialled, error);
    }
    if (!lapse_is_ok(result)) {
        stream_close(&dialled->stream, NULL); /* No handler is set yet, so no callback runs. */
        return result;
    }
    stream_set_handler(&dialled->stream, handler, owner);
    *stream = &dialled->stream;
    return result;
}
