/* Mutual TLS 1.3 over libuv's TCP, both ends: the only way into a Lapse port.
 *
 * An identity is a certificate, its key, the authorities it trusts, and a trust domain. It is immutable and
 * reference-counted: a reload makes a new one, which new connections use (tls_listener_set_identity); the owner of the
 * old connections asks tls_stream_still_valid of each and closes those that no longer verify.
 *
 * Fixed here:
 *   - TLS 1.3 only; no tickets, no session cache, no early data; ALPN required;
 *   - both sides show a certificate: a leaf, not a CA, with exactly one URI SAN, in the trust domain compared exactly;
 *   - the connection ends when the peer's certificate expires, or the login that it was made for.
 *
 * In TLS 1.3 a client's handshake ends before the server has judged its certificate: a refused client may see on_open
 * and then on_close with UNAUTHENTICATED. The first bytes from the server are the proof that it was let in. The program
 * ignores SIGPIPE. */
#ifndef LAPSE_NET_TLS_TLS_H
#define LAPSE_NET_TLS_TLS_H

#include <uv.h>

#include "net/stream.h"

struct tls_identity;

struct tls_files {
    const char *certificate; /* PEM, leaf first */
    const char *key; /* PEM, no passphrase; refused when others can read it (a group may if root owns the file) */
    const char *authorities; /* PEM bundle; lists of revoked certificates (CRL) may be in it, too */
    /* Optional: one lower-case hex SHA-256 certificate thumbprint (an authority's, too) or principal per line, #
     * comments. */
    const char *deny_list;
};

/* UNAUTHENTICATED / INVALID_ARGUMENT with the file's name and what is wrong with it. Any thread. */
lapse_result tls_identity_load(const struct tls_files *files, struct tls_identity **identity,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Replaces `*identity`, which may be NULL, if the files have changed since it came from here, or a certificate in them
 * has expired: parsing them costs more than a handshake. Callers with equal files may get the same one. Errors as
 * above; `*identity` is then untouched. */
lapse_result tls_identity_renew(const struct tls_files *files, struct tls_identity **identity,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Reference counting; any thread. Unref accepts NULL. */
struct tls_identity *tls_identity_ref(struct tls_identity *identity);
void tls_identity_unref(struct tls_identity *identity);
/* Our own principal and the trust domain ("example.org") it lies in. Borrowed. */
const char *tls_identity_principal(const struct tls_identity *identity);
const char *tls_identity_domain(const struct tls_identity *identity);
/* The validity of our own certificate, and of the trusted authority that expires first. */
struct validity tls_identity_validity(const struct tls_identity *identity);
struct validity tls_identity_authority_validity(const struct tls_identity *identity);
/* Whether both have the same certificate. */
bool tls_identity_same_certificate(const struct tls_identity *a, const struct tls_identity *b);

/* The time against which certificates are checked, in milliseconds since the Unix epoch. It is the machine's wall clock
 * until the program calls tls_set_time; after that, steps of the wall clock have no effect. Any thread. */
int64_t tls_time_ms(void);
void tls_set_time(int64_t now_ms);
/* Sets an upper bound for the current time: a certificate that begins before it counts as begun. Expiry is still
 * checked against the time above. For a program that knows that its clock may be slow. Any thread. */
void tls_set_latest(int64_t latest_ms);

/* "spiffe://DOMAIN/PATH": the one parser of URI SANs. INVALID_ARGUMENT unless well-formed (https://spiffe.io SPIFFE-ID,
 * section 2): lower-case domain, no port, user, query, fragment, empty or dot segments, at most LIMIT_PRINCIPAL bytes.
 * DOMAIN and PATH (without the slash before it, never empty) are borrowed from `text`. */
lapse_result spiffe_id_parse(struct slice text, struct slice *domain, struct slice *path,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* Returns ID of the principal "spiffe://DOMAIN/lapse/node/ID", or 0 for any other principal. */
uint64_t spiffe_node_id(const char *principal);

/* Handles the clear-text exchange before TLS begins (STARTTLS). `bytes` is what arrived: the callback takes the bytes
 * of that exchange from its front (all of them if the exchange goes on), and appends to `answer` what is to be sent in
 * clear. If it refuses, the connection ends after the answer. Called from the loop until the exchange is over; the
 * stream must not be written to or closed meanwhile. */
enum tls_opening { TLS_OPENING_GOES_ON, TLS_OPENING_IS_OVER, TLS_OPENING_REFUSED };
typedef enum tls_opening (*tls_opening_cb)(struct stream *stream, struct slice *bytes, struct buf *answer);

struct tls_options {
    const char *alpn; /* "h2", "lapse-peer/1" */
    /* For ports whose clients are not Lapse's own programs; server side only. */
    tls_opening_cb opening; /* NULL: TLS begins with the first byte */
    bool foreign_clients;   /* clients may omit the protocol (ALPN) and the certificate; the principal is then "" */
    uint32_t handshake_timeout_ms; /* 0: 5000 */
    /* 0: 1000, for the lookup of a name and for each of its addresses. Also a dialled connection's TCP_USER_TIMEOUT, so a server that is dead (or
     * doesn't read for this long) is noticed within it. */
    uint32_t connect_timeout_ms;
    /* 0: 10000: queued bytes that do not move for this long (up to a quarter more) end the stream; an accepted
     * connection's TCP_USER_TIMEOUT too; keepalive probes start after half of it. */
    uint32_t stall_timeout_ms;
    /* The owner finds a dead peer by pings of its own, so the kernel sends no keepalive probes. With a short
     * TCP_USER_TIMEOUT one lost probe would end a healthy connection. */
    bool owner_pings;
    uint32_t drain_timeout_ms; /* for what is still queued when the owner closes; 0: as long as it moves */
    size_t send_max;           /* 0: 8 MiB */
    /* The most accepted connections that the owner has not welcomed yet (tls_stream_welcome), handshakes included. One
     * more evicts one of them, and each may stay for LIMIT_STRANGER_MS. 0: all are welcome. */
    uint32_t strangers_max;
    uint32_t stranger_talk_ms; /* 0: 250; a connection that has sent something is not evicted for this long */
    /* Input is read at once. The other streams of a loop share LIMIT_TURN_NS in each of its iterations, and take turns
     * when they have more input. Urgent streams are few and busy, and keep their buffers. */
    bool urgent;
    /* Dialling only; may be NULL. Called from the loop when TCP has connected, before anything is sent. False closes the
     * stream (on_close follows, with OK), at no cost for the server. */
    bool (*on_connected)(void *arg);
    void *arg;
};

/* Called on the loop right after accept, before the handshake, so that the owner can set a handler and count the
 * stream; on_open follows after the handshake, or on_close. Return false to refuse (closed at once, no callback
 * follows). */
typedef bool (*tls_accept_cb)(void *arg, struct stream *stream, const char *address);

struct tls_listener;
enum tls_port {
    TLS_PORT_ALONE, /* the only listener on its port */
    TLS_PORT_FIRST, /* the first of several in this process (SO_REUSEPORT); the port must be free */
    TLS_PORT_NEXT   /* a further listener of this process */
};
/* `port` 0: any; ask tls_listener_port. UNAVAILABLE when somebody else has the port. */
lapse_result tls_listen(uv_loop_t *loop, const char *host, uint16_t port, enum tls_port use,
                        struct tls_identity *identity, const struct tls_options *options, tls_accept_cb accept,
                        void *arg, struct tls_listener **listener, struct lapse_error *error) LAPSE_MUST_USE;
uint16_t tls_listener_port(const struct tls_listener *listener);
void tls_listener_set_identity(struct tls_listener *listener, struct tls_identity *identity);
/* One more of a crowd of known clients has got in. As long as enough of them do, slots become free anyway, and slow
 * handshakes are evicted later than usual. Strangers can then hold the port for longer: call it only for a crowd that no
 * client can bring about. For a listener with `strangers_max`. */
void tls_listener_crowd_goes_on(struct tls_listener *listener);
/* Stops accepting; streams live on. `closed` from the loop. */
void tls_listener_close(struct tls_listener *listener, void (*closed)(void *arg), void *arg);

/* The two ends talk at least every `ms`, so the kernel sends no keepalive probes before that. They have as long to be
 * answered as usual: TCP_USER_TIMEOUT grows, too. Never makes probes earlier; does nothing to a stream that is not
 * connected, or not of this kind. */
void tls_stream_probe_after(struct stream *stream, uint32_t ms);

/* Returns the socket, for queries to the kernel. The stream still owns it. While the stream connects, this is the socket of
 * the oldest attempt in progress. While it resolves a name, this is -1. */
int tls_stream_socket(const struct stream *stream);

/* Tells that the owner of an open, accepted stream knows the peer, and applies its own limits from now on. */
void tls_stream_welcome(struct stream *stream);

/* Connects. `host` may be a name (resolved) or an address. `expect` is the principal that the server must have, or a
 * prefix ended by one asterisk; NULL: any node of our trust domain (a path below lapse/node/). Outcome through on_open
 * or on_close. */
lapse_result tls_connect(uv_loop_t *loop, const char *host, uint16_t port, const char *expect,
                         struct tls_identity *identity, const struct tls_options *options,
                         struct stream_handler handler, void *owner, struct stream **stream,
                         struct lapse_error *error) LAPSE_MUST_USE;

/* In on_close of a stream that was dialled: whether the server's machine answered that nobody listens there. */
bool tls_stream_was_refused(const struct stream *stream);

/* Whether the peer of an open TLS stream still verifies under `identity`: chain, dates, trust domain, deny list. Costs
 * two signature checks (0.2 ms): spread many over several turns of the loop. */
bool tls_stream_still_valid(const struct stream *stream, const struct tls_identity *identity);

#endif
