/* Mutual TLS 1.3 over libuv's TCP, for clients and servers.
 *
 * An identity consists of a certificate, its key, the trusted CAs and a trust domain. It is immutable and
 * reference-counted. A reload creates a new identity for new connections (tls_listener_set_identity). The owner of
 * existing connections checks each with tls_stream_still_valid and closes those that fail. Once the process has loaded
 * a CRL, all of its identities reject the listed certificates until it exits (revocations.h).
 *
 * TLS 1.3 and ALPN are required, unless a listener's options relax that. The following rules are not configurable:
 * - There are no tickets, session cache, early data or renegotiation.
 * - Both sides present a leaf certificate with exactly one URI SAN, whose trust domain must match exactly.
 * - A connection is closed when the peer's certificate expires or, for a login certificate, when the login expires.
 *
 * In TLS 1.3, a client completes its handshake before the server has verified the client's certificate. A rejected
 * client may therefore get on_open followed by on_close with UNAUTHENTICATED. Only the first bytes from the server
 * prove that the client was accepted. The program must ignore SIGPIPE. */
#ifndef LAPSE_NET_TLS_TLS_H
#define LAPSE_NET_TLS_TLS_H

#include <uv.h>

#include "net/stream.h"

struct tls_identity;

struct tls_files {
    const char *certificate; /* PEM chain that begins with the leaf. */
    const char *key;         /* Unencrypted PEM key. pem_file_read checks its permissions. */
    const char *ca_file;     /* PEM file with CA certificates and, optionally, revocation lists (CRLs). */
    /* Optional file of rejected peers. Each line has a principal, or the lower-case hexadecimal SHA-256 thumbprint of a
     * leaf or CA certificate. Comments begin with #. */
    const char *deny_list;
};

/* Loads an identity with one reference. Returns UNAUTHENTICATED, INVALID_ARGUMENT or UNAVAILABLE (see pem_file.h)
 * with the file's name and the problem. Any thread may call this function. */
lapse_result tls_identity_load(const struct tls_files *files, struct tls_identity **identity,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Checks the identity's certificate as a peer with the same CA file and deny list would: as a client and, with
 * `is_server`, also as a server. Returns UNAUTHENTICATED with a message that begins with `path`. */
lapse_result tls_identity_verify(const struct tls_identity *identity, bool is_server, const char *path,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* What a program needs from a renewed certificate. */
enum tls_use {
    TLS_USE_CLIENT,       /* A client certificate of any principal. */
    TLS_USE_FIXED_CLIENT, /* A client certificate of the current principal. */
    TLS_USE_SERVER,       /* A client and server certificate of the current principal. */
};
/* Replaces `*identity`, which may be NULL, if the files have changed since this function loaded it or a certificate in
 * them has expired. Unchanged files are not parsed again, because parsing costs more than a handshake. Callers with
 * identical files may share one identity. Any thread may call this function.
 *
 * A new certificate must suit `use`, be valid already, and pass tls_identity_verify. The last check is skipped if the
 * current certificate's issuer is not trusted either, because a client needs only the CA of its servers.
 *
 * Fails like tls_identity_load and tls_identity_verify, or with FAILED_PRECONDITION for another principal. `*identity`
 * then keeps its certificate, but may still be replaced: new CRLs and a new deny list always apply, and new CAs apply
 * if they include the certificate's issuer. */
lapse_result tls_identity_renew(const struct tls_files *files, enum tls_use use, struct tls_identity **identity,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Any thread may acquire and release references. tls_identity_unref accepts NULL. */
struct tls_identity *tls_identity_ref(struct tls_identity *identity);
void tls_identity_unref(struct tls_identity *identity);
/* Return the identity's principal and its trust domain, such as "example.org". The strings belong to the identity. */
const char *tls_identity_principal(const struct tls_identity *identity);
const char *tls_identity_domain(const struct tls_identity *identity);
/* Return the validity of the identity's certificate chain, and of the trusted CA that expires next. */
struct validity tls_identity_validity(const struct tls_identity *identity);
struct validity tls_identity_authority_validity(const struct tls_identity *identity);
/* Returns true if both identities have the same certificate, and their chains expire at the same time. */
bool tls_identity_same_certificate(const struct tls_identity *a, const struct tls_identity *b);

/* The time against which certificates are validated, in milliseconds since the Unix epoch. It is the wall clock until
 * the program calls tls_set_time, and is unaffected by steps of the wall clock afterwards. Any thread may call these
 * functions. */
int64_t tls_time_ms(void);
void tls_set_time(int64_t now_ms);
/* Sets an upper bound of the current time, for a program whose clock may be slow. A certificate whose notBefore is
 * below the bound is accepted as already valid. Expiry is still checked against tls_time_ms. Any thread may call this
 * function. */
void tls_set_latest(int64_t latest_ms);

/* Parses "spiffe://DOMAIN/PATH" (SPIFFE-ID, section 2). The domain must be in lower case, and the ID must have at most
 * LIMIT_PRINCIPAL bytes and no port, user, query, fragment, or empty or dot segment. Returns INVALID_ARGUMENT
 * otherwise. `domain` and `path` point into `text`. The path is never empty and excludes its leading slash. */
lapse_result spiffe_id_parse(struct slice text, struct slice *domain, struct slice *path,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* Returns the node ID in the principal "spiffe://DOMAIN/lapse/node/ID", or 0 for any other principal. */
uint64_t spiffe_node_id(const char *principal);

/* The callback for a cleartext exchange before TLS begins (STARTTLS). It consumes the bytes of that exchange from the
 * front of `bytes`, and must consume all of them if the exchange continues. It appends its cleartext response to
 * `response`. If it refuses the client, the connection is closed after the response. The loop calls it until the
 * exchange is complete, and the stream must not be written to or closed in the meantime. */
enum tls_opening { TLS_OPENING_CONTINUES, TLS_OPENING_IS_OVER, TLS_OPENING_REFUSED };
typedef enum tls_opening (*tls_opening_cb)(struct stream *stream, struct slice *bytes, struct buf *response);

struct tls_options {
    const char *alpn; /* For example, "h2" or "lapse-peer/1". */
    /* The next three options are for listeners whose clients are not Lapse programs. */
    /* Handles a cleartext exchange before TLS. If it is NULL, TLS begins with the first byte. */
    tls_opening_cb opening;
    bool foreign_clients;          /* Clients may omit ALPN and the certificate, in which case their principal is "". */
    bool accepts_tls12;            /* Clients may use TLS 1.2, with ECDHE and an AEAD cipher (RFC 9325, 4.2). */
    uint32_t handshake_timeout_ms; /* 0 selects 5000. */
    /* Timeout for resolving a name and for connecting to each of its addresses. 0 selects 1000. */
    uint32_t connect_timeout_ms;
    /* Interval at which an unanswered connection attempt is duplicated on another socket, because the kernel
     * retransmits a SYN only after a second. Earlier attempts continue. 0 disables the duplicates. */
    uint32_t syn_interval_ms;
    /* The TCP_USER_TIMEOUT of an outgoing connection, within which a server that is dead or stops reading is detected.
     * 0 selects the connect timeout. */
    uint32_t user_timeout_ms;
    /* The stream is closed if queued bytes make no progress for this long, or up to a quarter longer. 0 selects 10000.
     * It is also the TCP_USER_TIMEOUT of an accepted connection, and keepalive probes start after half of it. */
    uint32_t stall_timeout_ms;
    /* Disables TCP keepalive because the owner detects dead peers with its own pings. With a short TCP_USER_TIMEOUT,
     * one lost probe would close a healthy connection. */
    bool owner_pings;
    /* Timeout for sending queued bytes after stream_close. With 0, only the stall timeout applies. */
    uint32_t drain_timeout_ms;
    /* Timeout for the peer's FIN after an orderly close. 0 selects 1000, which also applies after a TLS error. */
    uint32_t linger_ms;
    size_t send_max; /* Maximum number of queued bytes. 0 selects LIMIT_STREAM_SEND. */
    /* Maximum number of pending connections: accepted connections, including handshakes, for which the owner has not
     * yet called tls_stream_mark_known. At the limit, a new connection evicts a pending one. A pending connection is
     * closed LIMIT_PENDING_CONNECTION_MS after its handshake. 0 disables both rules. */
    uint32_t pending_max;
    /* Time after accept during which a pending connection that has sent data is not evicted. 0 selects 250. */
    uint32_t pending_grace_ms;
    /* If set, the stream's input is processed immediately. Streams without this flag share a time budget of
     * LIMIT_ITERATION_NS per loop iteration and are served round-robin. Urgent streams should be few and busy, because
     * they keep their buffers. */
    bool urgent;
    /* Optional callback for outgoing connections. The loop calls it when TCP has connected, before anything is sent.
     * Returning false closes the stream without a handshake, and on_close then reports OK. */
    bool (*on_connected)(void *arg);
    void *arg;
};

/* Called immediately after accept, before the handshake, so that the owner can set a handler and count the stream.
 * Either on_open or on_close follows. Return false to close the connection without any callback. */
typedef bool (*tls_accept_cb)(void *arg, struct stream *stream, const char *address);

struct tls_listener;
enum tls_port {
    TLS_PORT_ALONE, /* The only listener on its port. */
    TLS_PORT_FIRST, /* The first of several listeners of this process (SO_REUSEPORT). The port must be free. */
    TLS_PORT_NEXT   /* An additional listener on a port that this process already uses. */
};
/* Starts listening. Port 0 selects a free port, which tls_listener_port returns. Returns UNAVAILABLE if the port is in
 * use, or if `host` cannot be resolved. */
lapse_result tls_listen(uv_loop_t *loop, const char *host, uint16_t port, enum tls_port use,
                        struct tls_identity *identity, const struct tls_options *options, tls_accept_cb accept,
                        void *arg, struct tls_listener **listener, struct lapse_error *error) LAPSE_MUST_USE;
uint16_t tls_listener_port(const struct tls_listener *listener);
void tls_listener_set_identity(struct tls_listener *listener, struct tls_identity *identity);
/* Reports that the owner has admitted another known client during a reconnect burst. While these reports arrive often
 * enough, slots for pending connections are being freed anyway, so slow handshakes get a longer grace period before
 * eviction. The longer period also lets unauthenticated peers occupy the port for longer, so call this function only
 * for a burst that a client cannot trigger. The listener must have `pending_max` set. */
void tls_listener_extend_burst(struct tls_listener *listener);
/* Stops accepting connections. Accepted streams stay open. The loop later calls `closed`, which may be NULL. */
void tls_listener_close(struct tls_listener *listener, void (*closed)(void *arg), void *arg);

/* Delays TCP keepalive probes until `ms` of inactivity, because the application sends data at least that often.
 * TCP_USER_TIMEOUT is increased, so that probes have the usual time to be acknowledged. It never makes probes earlier
 * than the default, and does nothing unless `stream` is an open TLS stream. */
void tls_stream_probe_after(struct stream *stream, uint32_t ms);

/* Returns the socket, for queries to the kernel. The stream still owns it. While the stream connects, this is the
 * socket of the oldest attempt in progress. While it resolves a name, this is -1. */
int tls_stream_socket(const struct stream *stream);
/* Returns whether the stream is open and has passed all input to its owner, including the input in its socket. Call it
 * outside the stream's callbacks. It makes a system call. */
bool tls_stream_is_caught_up(const struct stream *stream);
/* Returns a lower bound of the time since the kernel last received data for the stream, or -1 if it has received none.
 * It makes a system call. */
int64_t tls_stream_input_age_ms(const struct stream *stream);

/* Marks the peer of an open, accepted stream as known. The stream no longer counts against `pending_max`, and the owner
 * must apply its own limits to it. */
void tls_stream_mark_known(struct stream *stream);

/* Returns the size in bytes of the stream's buffers, including those of its socket. Measuring the socket takes a system
 * call, so an earlier measurement is reused unless `is_exact` is set or much output has followed. Once a stream has
 * been measured, closing it discards a backlog in its socket, which would otherwise outlive its owner's accounting. */
size_t tls_stream_measure_memory(struct stream *stream, bool is_exact);
/* Closes the stream without sending its queued output or waiting for the peer. on_close follows with `cause`. */
void tls_stream_reset(struct stream *stream, const struct lapse_error *cause);

/* Returns the scheduler that the streams of a loop share, so that other work for their peers can use it too. The caller
 * must release it on the loop's thread, when none of its own turns is waiting. */
struct turns *tls_turns_acquire(uv_loop_t *loop);
void tls_turns_release(struct turns *turns);

/* Starts connecting to `host`, which is a name or an address, and reports the outcome through on_open or on_close.
 * `expect` is the principal that the server must have, or a prefix followed by "*". With NULL, any node of the trust
 * domain (a path under lapse/node/) is accepted. */
lapse_result tls_connect(uv_loop_t *loop, const char *host, uint16_t port, const char *expect,
                         struct tls_identity *identity, const struct tls_options *options,
                         struct stream_handler handler, void *owner, struct stream **stream,
                         struct lapse_error *error) LAPSE_MUST_USE;

/* Returns true if every address of the server refused the connection. Call it in on_close of an outgoing stream. */
bool tls_stream_was_refused(const struct stream *stream);

/* Returns true if the peer of an open TLS stream still passes verification under `identity`: chain, validity, trust
 * domain, CRLs and deny list. A call costs two signature checks (0.2 ms), so spread many calls over several loop
 * iterations. */
bool tls_stream_still_valid(const struct stream *stream, const struct tls_identity *identity);
/* Returns true if a CRL that `identity` applies lists a certificate of the peer's chain. Unlike
 * tls_stream_still_valid, it ignores an expiry and the removal of a CA. The stream must be open. */
bool tls_stream_is_revoked(const struct stream *stream, const struct tls_identity *identity);

#endif
