/* Shared by the TLS tests: an event loop, a listener, and two kinds of peers. Well-behaved peers are Lapse streams.
 * Misbehaving peers use plain OpenSSL in a thread, because Lapse's implementation cannot be made to misbehave. */
#ifndef LAPSE_TESTS_UNIT_NET_TLS_HARNESS_H
#define LAPSE_TESTS_UNIT_NET_TLS_HARNESS_H

#include <pthread.h>

#include "net/tls/tls_internal.h"
#include "tests/unit/net/tls_fixture.h"
#include "tests/unit/wait.h"

#define ALPN "lapse-test/1"

/* One side of a connection and a record of its events. */
struct end {
    struct stream *stream;
    bool opened, closed;
    struct stream_peer peer;
    struct lapse_error why;
    size_t received, data_calls, drains;
    uint64_t sum; /* Checksum that depends on the order of the bytes. */
    bool echo, close_on_data, pause_on_data;
    size_t to_send;
    uint64_t busy_ns; /* Time spent in each on_data call. */
};

/* A peer that uses plain OpenSSL. */
struct raw {
    const char *certificate; /* Base name in `dir`; NULL presents no certificate. */
    const char *alpn;        /* NULL offers no protocol. */
    int version;             /* 0: TLS 1.3 */
    unsigned key_updates;
    bool hold; /* Keeps the connection open without reading, until raw_release. */
    uint16_t port;
    int socket; /* A listening socket, if the peer acts as the server. */
    bool shook_hands;
    pthread_t thread;
    pthread_mutex_t lock;
};

extern uv_loop_t loop;
extern char *dir;
extern struct tls_listener *listener;
extern struct end server; /* The most recently accepted connection. */
extern unsigned accepted;
extern struct tls_options options;
extern bool refuse_all;
extern bool close_on_accept;
extern bool is_burst;
extern unsigned burst_opened, burst_closed, burst_timed_out;
extern const struct stream_handler handler; /* The stream's owner must be a struct end. */

void set_up(void);
void tear_down(void);
/* The listener's accept callback. Stores the new stream in `server`. */
bool on_accept(void *arg, struct stream *stream, const char *address);
/* Writes the remainder of to_send until the stream applies backpressure. */
void send_more(struct end *end);
void listen_as(const char *name, const char *deny_list);
void connect_to(uint16_t port, const char *name, const char *expect, struct end *end);
void connect_as(const char *name, const char *expect, struct end *end);
void close_both(struct end *client);
void raw_start(struct raw *raw);
/* Starts the peer as a server, and returns its port. The caller closes `raw->socket`. */
uint16_t raw_serve(struct raw *raw);
void raw_release(struct raw *raw);
void raw_join(struct raw *raw);
/* Connects a raw client and expects the server to close the connection with this code and message. */
void refuse_client(struct raw raw, enum lapse_code code, const char *message);
/* Like refuse_client, with a client certificate created from `leaf`. */
void refuse_crafted(struct fixture_leaf leaf, const char *message);
/* Expects the client to reject a server whose certificate is created from `leaf`. `expect` is as in tls_connect. */
void refuse_server(struct fixture_leaf leaf, const char *expect, const char *message);
/* Writes the thumbprint of the first certificate of DIR/NAME to `out`. */
void thumbprint_of(const char *name, char out[65]);
/* Writes a deny list that contains `word` and returns its path. */
const char *write_deny_list(const char *word);

/* Timeout after which a test that still waits for its condition fails, so that the other tests can run. */
#define TEST_TIMEOUT_S 300

#endif
