/* The agent's HTTP/1.1 listener, which runs on one libmicrohttpd thread:
 *
 *   any /auth        a reverse proxy, whose headers (proxy.h) describe the original request; 200, 401 or 403
 *   any /observe     the same, from a proxy that only observes; /observe/dropped if it could not send such a check
 *   GET /denial      the page for a denied browser: denial_page.h
 *   POST /v1/check   a check request and its response, in JSON
 *   POST /access/v1/evaluation   the same in the format of the OpenID Authorization API (AuthZEN)
 *   /v1/connections  for programs that hold connections: program_events.h
 *   GET /healthz /readyz
 *
 * /readyz returns 503 unless the guard is deciding. The header X-Lapse-Reason holds the reason for a denial. */
#ifndef LAPSE_CLIENT_AGENT_HTTP_HTTP_H
#define LAPSE_CLIENT_AGENT_HTTP_HTTP_H

#include "client/agent/http/decide.h"
#include "client/agent/config/config.h"

struct agent_http;
struct enforcement_point;
struct handover;

struct agent_http_options {
    const char *address;               /* The listen address, in the format of listen.h. */
    const struct agent_config *config; /* Header names, allowed hosts and allowed callers. */
    struct agent_decider *decider;
    struct worker_pool *pool;
    struct enforcement_point *point; /* For /readyz. */
    /* A predecessor's table, or NULL. It is used only during the start. Its streams continue at once, but requests wait
     * in the kernel until agent_http_resume. */
    struct handover *inherited;
};

/* Starts listening, and borrows everything in `options`. Fails with UNAVAILABLE. */
lapse_result agent_http_start(const struct agent_http_options *options, struct agent_http **http,
                              struct lapse_error *error) LAPSE_MUST_USE;
uint16_t agent_http_port(const struct agent_http *http);
/* Stops accepting connections. Accepts NULL. */
void agent_http_quiesce(struct agent_http *http);
/* Closes all connections, joins the thread and frees `http`. Stop the pool first, so that no request is waiting.
 * Accepts NULL. */
void agent_http_stop(struct agent_http *http);

/* --- Handover: the main thread; each function accepts NULL -------------------------------------------------------- */

/* Completes the requests in progress, and reads no further request. Streams continue. The server can never be stopped
 * afterwards, because libmicrohttpd would shut its sockets down for the successor too. */
void agent_http_pause(struct agent_http *http);
/* Returns true if a paused server has no request in progress. */
bool agent_http_is_idle(const struct agent_http *http);
/* Joins the thread of a paused server, and writes the pending events. */
void agent_http_halt(struct agent_http *http);
/* Writes the listener, the idle connections and the streams of a halted server to the table. */
void agent_http_save(const struct agent_http *http, struct handover *handover);
/* Starts to serve the inherited sockets. Further calls have no effect. */
void agent_http_resume(struct agent_http *http);

#endif
