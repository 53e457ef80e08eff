/* Listening and response code that the HTTP/1.1 servers (libmicrohttpd) share. Each server has one thread and its own
 * limits, because unauthenticated clients, browsers and Prometheus need different ones. */
#ifndef LAPSE_NET_HTTP1_HTTP1_SERVER_H
#define LAPSE_NET_HTTP1_HTTP1_SERVER_H

#include <microhttpd.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include "base/bytes.h"
#include "net/connection_limiter.h"

struct proxy_protocol;

struct http1_options {
    const char *thread; /* Name of the server's thread. */
    /* Callbacks for libmicrohttpd, which receive `arg`. `on_completed` and `may_connect` may be NULL. */
    MHD_AccessHandlerCallback on_request;
    MHD_RequestCompletedCallback on_completed;
    MHD_AcceptPolicyCallback may_connect;
    /* Reports that a connection was opened or closed. May be NULL. */
    void (*on_connection)(void *arg, struct MHD_Connection *connection, bool is_open);
    /* With `uses_epoll`, runs on the server's thread before each wait. Returns the longest wait in milliseconds, or -1
     * for no limit. If it sets `*is_paused`, no socket is served until its next call. May be NULL. */
    int (*on_turn)(void *arg, bool *is_paused);
    void *arg;
    uint32_t connections, working; /* Concurrency limits; see connection_limiter_init. */
    unsigned idle_s;               /* Timeout of an idle connection. */
    size_t connection_bytes;
    /* Selects epoll instead of poll, whose cost grows with the number of idle connections. It excludes `uses_tls`,
     * because libmicrohttpd 0.9.75 then busy-loops while a client stalls in its handshake, and `proxy_protocol`. */
    bool uses_epoll;
    bool uses_tls;
    const struct MHD_OptionItem *more; /* Additional options, terminated by MHD_OPTION_END, or NULL. */
    /* Enables the PROXY protocol unless it is NULL. It must outlive the server. */
    struct proxy_protocol *proxy_protocol;
};

struct http1_server {
    struct connection_limiter limiter;
    struct MHD_Daemon *daemon;
    const char *thread;
    void (*on_connection)(void *arg, struct MHD_Connection *connection, bool is_open);
    int (*on_turn)(void *arg, bool *is_paused);
    void *arg;
    struct proxy_acceptor *acceptor; /* NULL without the PROXY protocol. */
    bool has_acceptor;               /* Set before any thread starts. */
    sem_t adopted;                   /* Posted when the server's thread has taken a connection from the acceptor. */
    bool uses_epoll; /* If true, `epoll_thread` runs the daemon instead of libmicrohttpd's own thread. */
    pthread_t epoll_thread;
    int wake_fd;                /* The eventfd that wakes `epoll_thread`. */
    bool has_closed_connection; /* The daemon's last run has closed a connection. */
    atomic_bool is_stopping;
};

/* Starts the server on the listening socket `fd`, which it takes over even on failure. `server` must not be moved
 * afterwards. Returns UNAVAILABLE on failure. */
lapse_result http1_start(struct http1_server *server, int fd, const struct http1_options *options,
                         struct lapse_error *error) LAPSE_MUST_USE;
/* Makes a server with `uses_epoll` call `on_turn`. Any thread may call it until http1_stop begins. */
void http1_wake(const struct http1_server *server);
/* Joins the thread of a server with `uses_epoll`, and closes nothing. Further calls have no effect. */
void http1_stop_thread(struct http1_server *server);
/* Stops the server's threads and closes its connections. */
void http1_stop(struct http1_server *server);
/* Resumes a suspended connection and wakes the server's thread. A server with `uses_epoll` must use it instead of
 * MHD_resume_connection. Any thread may call it, but the call must return before http1_stop begins. */
void http1_resume(struct http1_server *server, struct MHD_Connection *connection);
/* Returns the server whose thread is calling, once that server has had a connection. */
struct http1_server *http1_current(void);

/* Returns the connection's entry in the server's list of clients. */
struct limited_connection *http1_limited_connection(struct MHD_Connection *connection);
int http1_socket(struct MHD_Connection *connection);
/* Returns the value of a request header, or NULL if it is absent. */
const char *http1_header(struct MHD_Connection *connection, const char *name);
bool http1_announces_body(struct MHD_Connection *connection);
#define HTTP1_TEXT "text/plain; charset=utf-8"
#define HTTP1_JSON "application/json"

/* Queues a response with a copy of `body`, and with headers that forbid caching and content type sniffing. `headers`
 * contains additional name and value pairs, of which those with a NULL name are skipped. Returns MHD_NO if the
 * connection must be closed. */
enum MHD_Result http1_respond(struct MHD_Connection *connection, unsigned status, const char *type,
                              const char *const (*headers)[2], size_t n_headers, struct slice body) LAPSE_MUST_USE;
/* Like http1_respond, but takes over a response of any kind. Returns MHD_NO if `response` is NULL. */
enum MHD_Result http1_send(struct MHD_Connection *connection, unsigned status, const char *type,
                           const char *const (*headers)[2], size_t n_headers,
                           struct MHD_Response *response) LAPSE_MUST_USE;

#endif
