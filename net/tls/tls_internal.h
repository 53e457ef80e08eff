/* What the parts of net/tls/tls share. Nobody else includes this.
 *
 *   tls_identity.c   files -> SSL_CTX, deny list        tls_verify.c   is this certificate let in?
 *   tls_loop.c       one per loop: buffers, turns       tls_error.c    OpenSSL's words -> ours
 *   tls_stream.c     one connection's life              tls_connect.c, tls_listen.c   how it begins
 *   tls_bio.c        OpenSSL's view of it               tls_socket.c   options of the socket, addresses
 *   tls_strangers.c  whom to evict                  certificate.c, login_uri.c   what certificates say */
#ifndef LAPSE_NET_TLS_TLS_INTERNAL_H
#define LAPSE_NET_TLS_TLS_INTERNAL_H

#include <sys/queue.h>

#include <openssl/ssl.h>

#include "base/check.h"
#include "base/fair_queue.h"
#include "net/peer_network.h"
#include "net/tls/tls.h"

#define TLS_ALPN_MAX 31
/* Bytes of one read, and of one write's plaintext: 8 full TLS records. */
#define TLS_READ_BYTES (32u * 1024)
#define TLS_WRITE_BYTES (128u * 1024)
#define TLS_RECORD_BYTES (16u * 1024)

struct tls_identity {
    _Atomic(uint32_t) refs;
    SSL_CTX *context; /* both roles */
    char principal[LIMIT_PRINCIPAL + 1];
    char domain[LIMIT_PRINCIPAL + 1];
    char **denied; /* sorted: thumbprints and principals */
    size_t denied_count;
    struct validity authority;    /* of the authority that expires first */
    STACK_OF(X509_CRL) * revoked; /* the authorities' lists */
    /* The certificates of the CA file that are not trust anchors. They only complete chains. */
    STACK_OF(X509) * intermediates;
    uint8_t files_sha256[4][32]; /* of what tls_identity_renew has read; else zero */
};

struct tls_settings {
    char alpn[TLS_ALPN_MAX + 1];
    uint32_t handshake_timeout_ms;
    uint32_t connect_timeout_ms;
    uint32_t stall_timeout_ms;
    uint32_t drain_timeout_ms;
    size_t send_max;
    uint32_t strangers_max, stranger_talk_ms;
    bool urgent, owner_pings;
    tls_opening_cb opening;
    bool foreign_clients;
};

/*                    tls_connect
 *                        v
 *                    RESOLVING -> CONNECTING --> HANDSHAKE --> OPEN --> DRAINING --> LINGERING --> CLOSED
 *                                     ^------'       ^                  (our close:  (our FIN is
 *                                   next address     |                   sends what   out; waits
 *                                               tls_listen               is queued)   for theirs)
 *
 * Any state may go to CLOSED directly. LINGERING exists because closing a socket with unread bytes resets the
 * connection, and a reset would overtake the last bytes, or the alert, that we sent. */
enum tls_state { TLS_RESOLVING, TLS_CONNECTING, TLS_HANDSHAKE, TLS_OPEN, TLS_DRAINING, TLS_LINGERING, TLS_CLOSED };

struct tls_dial;

struct tls_stream {
    struct stream stream; /* first: a struct stream * is a struct tls_stream * */
    enum tls_state state;
    struct tls_loop *loop;
    struct tls_identity *identity;
    struct tls_settings settings;
    struct tls_dial *dial; /* of a dialled stream until it is open */
    SSL *ssl;
    uv_tcp_t tcp;
    uv_timer_t timer;
    unsigned handles; /* initialised and not yet closed */
    uv_shutdown_t shutdown;
    struct stream_peer peer;
    struct lapse_error why;
    bool refused; /* the server's machine refused the connection, at every address */
    bool opened;  /* the clear-text opening is over */

    /* Accepted, and not welcome yet. */
    struct tls_strangers *strangers; /* NULL: it isn't among them */
    uint32_t network;
    uint64_t accepted_at, accepted_turn; /* uv_now; the loop's */
    bool heard;                          /* it has sent something */
    TAILQ_ENTRY(tls_stream) stranger_entry;

    /* Reading. */
    struct slice input; /* ciphertext that OpenSSL may take now; only set during a call into it */
    struct buf held;    /* ciphertext that has to wait: paused, or not our turn */
    bool reading;
    bool paused;  /* by the owner */
    bool resting; /* had its share of this turn */
    uint64_t turn;
    size_t turn_bytes;
    int end; /* libuv's status, if the other side has ended the connection and handling that waits for its turn */

    /* Writing. */
    struct buf plain; /* accepted by stream_write, not yet encrypted */
    size_t plain_start;
    size_t submitted; /* ciphertext given to libuv so far */
    bool above_mark;  /* owes its owner an on_drain */

    /* Deadlines on uv_now's scale; 0: none. */
    uint64_t phase_deadline; /* resolving, connecting, handshake, lingering */
    uint64_t stall_check;
    size_t stall_moved;
    unsigned stall_strikes;
    uint64_t expiry_check;

    /* Messages after the handshake. */
    uint64_t control_window;
    unsigned control_count;
    bool flooded;

    bool dirty;
    TAILQ_ENTRY(tls_stream) dirty_entry;
    uint32_t turns_as; /* the owner whose turns it shares: its principal */
    struct fair_entry queue_entry;
};

TAILQ_HEAD(tls_stream_list, tls_stream);

/* One listener's connections that are not welcome yet. */
struct tls_strangers {
    struct tls_stream_list all; /* oldest first */
    uint32_t n, max, talk_ms;
    uint64_t crowd_until;               /* uv_now */
    uint32_t by_network[PEER_NETWORKS]; /* connections per network; networks that share a slot are summed */
};

struct tls_listener {
    uv_tcp_t tcp;
    struct tls_loop *loop;
    struct tls_identity *identity;
    struct tls_settings settings;
    struct tls_strangers strangers;
    tls_accept_cb accept;
    void *arg;
    uint16_t port;
    bool waits; /* in its loop's list */
    TAILQ_ENTRY(tls_listener) waiting;
    void (*closed)(void *arg);
    void *closed_arg;
};

/* Everything that the streams of a loop share, so that an idle stream costs little. */
struct tls_loop {
    uv_loop_t *loop;
    unsigned users;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_idle_t idle;
    unsigned handles;
    struct tls_stream_list dirty;
    struct fair_queue queue;  /* streams with input that this turn had no time for; not urgent ones */
    uint64_t turn, turn_at;   /* its number, and uv_now when it began */
    uint64_t read_ns;         /* spent on input in this turn, not counting urgent streams */
    unsigned handshake_steps; /* left in this turn, as are: */
    unsigned accepts;
    TAILQ_HEAD(, tls_listener) listeners; /* those with a connection that waits to be accepted */
    uv_timer_t look_again;                /* for a free slot among the strangers */
    struct buf output; /* ciphertext of the call into OpenSSL that is under way; empty between calls */
    uint8_t input[TLS_READ_BYTES];
    uint8_t record[TLS_RECORD_BYTES];
    struct tls_loop *next;
};

/* tls_loop.c */
struct tls_loop *tls_loop_get(uv_loop_t *loop);
void tls_loop_put(struct tls_loop *loop);
/* Makes tls_stream_service run before the loop next sleeps. */
void tls_loop_mark(struct tls_stream *stream);
/* Queues a stream whose held input waits for reading time. */
void tls_loop_queue(struct tls_stream *stream);
/* Queues a listener with a connection that this turn has no time for. */
void tls_loop_wait(struct tls_listener *listener);
void tls_loop_wait_no_more(struct tls_listener *listener);
/* Whether what has arrived for this stream may be read in this turn. */
bool tls_loop_has_time(const struct tls_stream *stream);
/* Charges the rest of this turn's reading time to this stream. */
void tls_loop_take_rest(struct tls_stream *stream);

/* tls_listen.c: accepts the waiting connection, unless there is no room. */
bool tls_listener_go_on(struct tls_listener *listener);

/* tls_stream.c */
struct tls_stream *tls_stream_new(uv_loop_t *loop, struct tls_identity *identity, const struct tls_settings *settings,
                                  bool server);
void tls_stream_service(struct tls_stream *stream);
/* Runs the stream's turn in the loop's queue. */
void tls_stream_take_turn(struct tls_stream *stream);
/* The TCP connection is established: begins the handshake. */
void tls_stream_start(struct tls_stream *stream);
/* Closes at once. `code` and text are kept only if no reason was recorded before. */
void tls_stream_abort(struct tls_stream *stream, enum lapse_code code, const char *format, ...) LAPSE_PRINTF(3, 4);
void tls_stream_handle_closed(struct tls_stream *stream);
void tls_stream_set_deadline(struct tls_stream *stream, uint64_t delay_ms); /* 0: none */

/* tls_socket.c */
lapse_result tls_settings_fill(struct tls_settings *settings, const struct tls_options *options,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Socket options and the printable address. */
void tls_stream_tune(struct tls_stream *stream, uint32_t probe_after_ms, uint32_t user_timeout_ms);
void tls_address_print(const struct sockaddr *address, char *out, size_t size);

/* tls_strangers.c */
void tls_strangers_init(struct tls_strangers *strangers, const struct tls_settings *settings);
/* Makes room for one more connection, evicting another if necessary. Returns false if none can be evicted yet. */
bool tls_strangers_make_place(struct tls_strangers *strangers);
void tls_strangers_join(struct tls_strangers *strangers, struct tls_stream *stream, const struct sockaddr *address);
void tls_strangers_leave(struct tls_stream *stream);
/* The remaining connections live on until they time out. */
void tls_strangers_close(struct tls_strangers *strangers);

/* tls_bio.c */
void tls_stream_attach_ssl(struct tls_stream *stream, bool server);

/* tls_connect.c */
void tls_dial_free(struct tls_dial *dial);
/* Cancels the wait for the resolver and all connection attempts, because the stream closes before it is open. */
void tls_dial_cancel(struct tls_stream *stream);
/* Returns the socket of the oldest connection attempt in progress, or -1. */
int tls_dial_socket(const struct tls_dial *dial);
/* The principal that a server must have; NULL: any node. */
const char *tls_dial_expect(const struct tls_dial *dial);
/* Handles the phase deadline: stops waiting for the resolver, starts the next connection attempt, or fails. */
void tls_dial_timed_out(struct tls_stream *stream);

/* tls_time.c: an upper bound for the current time, from what was given to tls_set_latest and from the start of our own
 * certificate; at least tls_time_ms. */
int64_t tls_latest_ms(void);
void tls_note_own(int64_t begins_ms);

/* tls_verify.c */
int tls_verify_certificate(X509_STORE_CTX *store, void *identity);
/* The one URI SAN of a leaf, and the trust domain that it lies in. `signer`: the certificate that signed it, if it is
 * there. UNAUTHENTICATED otherwise; `whose` begins the message. */
lapse_result tls_leaf_principal(X509 *leaf, const X509 *signer, const char *whose, char principal[LIMIT_PRINCIPAL + 1],
                                char domain[LIMIT_PRINCIPAL + 1], struct lapse_error *error) LAPSE_MUST_USE;
bool tls_identity_denies(const struct tls_identity *identity, const char *word);
bool tls_identity_revokes(const struct tls_identity *identity, X509 *certificate);

/* tls_error.c: sets stream->why from OpenSSL's error queue, unless a reason is there. */
void tls_explain(struct tls_stream *stream);

#endif
