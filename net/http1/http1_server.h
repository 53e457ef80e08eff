/* What our servers of HTTP/1.1 (libmicrohttpd) share: how they listen, and how they answer. Each has one thread, and
 * its own limits: strangers, browsers and Prometheus need different ones. */
#ifndef LAPSE_NET_HTTP1_HTTP1_SERVER_H
#define LAPSE_NET_HTTP1_HTTP1_SERVER_H

#include <microhttpd.h>

#include "base/bytes.h"
#include "net/visitors.h"

struct http1_options {
    const char *thread; /* its name */
    /* Libmicrohttpd's callbacks, with `arg`. The last two may be NULL. */
    MHD_AccessHandlerCallback on_request;
    MHD_RequestCompletedCallback on_completed;
    MHD_AcceptPolicyCallback may_connect;
    void *arg;
    void *may_connect_arg;         /* NULL: `arg` */
    uint32_t connections, working; /* at once: see visitors_init */
    unsigned idle_s;               /* a silent connection is closed after this many seconds */
    size_t connection_bytes;
    unsigned flags;                    /* 0: epoll; otherwise how it waits, and MHD_USE_TLS */
    const struct MHD_OptionItem *more; /* ends with MHD_OPTION_END; NULL: none */
};

struct http1_server {
    struct visitors visitors;
    struct MHD_Daemon *daemon; /* MHD_stop_daemon ends it */
    const char *thread;
};

/* Takes over the listening socket, also on failure. `server` must not move afterwards. Fails with UNAVAILABLE. */
lapse_result http1_start(struct http1_server *server, int fd, const struct http1_options *options,
                         struct lapse_error *error) LAPSE_MUST_USE;

/* Returns the client at the other end. */
struct visitor *http1_visitor(struct MHD_Connection *connection);
/* NULL: the request has no such header. */
const char *http1_header(struct MHD_Connection *connection, const char *name);
bool http1_announces_body(struct MHD_Connection *connection);
#define HTTP1_TEXT "text/plain; charset=utf-8"
#define HTTP1_JSON "application/json"

/* Queues an answer with a copy of `body`. Its headers forbid caching it, since the next answer may differ, and guessing
 * its type. `headers`: additional headers, as names and values; those without a name are left out. MHD_NO closes the
 * connection. */
enum MHD_Result http1_answer(struct MHD_Connection *connection, unsigned status, const char *type,
                             const char *const (*headers)[2], size_t n_headers, struct slice body) LAPSE_MUST_USE;
/* The same with a response of any kind, which it takes over; NULL: there is none. */
enum MHD_Result http1_send(struct MHD_Connection *connection, unsigned status, const char *type,
                           const char *const (*headers)[2], size_t n_headers,
                           struct MHD_Response *response) LAPSE_MUST_USE;

#endif
