/* The agent's door over HTTP/1.1, with one thread of libmicrohttpd:
 *
 *   any /auth        nginx' auth_request, HAProxy: the original request in headers; 200, 401 or 403
 *   POST /v1/check   a question in JSON, its answer in JSON
 *   POST /access/v1/evaluation   the same as the OpenID Authorization API (AuthZEN) has it
 *   /v1/connections  for programs that hold connections: program_events.h
 *   GET /healthz /readyz
 *
 * /readyz is 503 unless the guard decides. A denial's reason is in X-Lapse-Reason. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_HTTP_HTTP_H
#define LAPSE_CLIENT_ENFORCE_AGENT_HTTP_HTTP_H

#include "client/enforce/agent/http/decide.h"
#include "client/enforce/agent/config/config.h"
#include "base/worker_pool.h"

struct agent_http;

struct agent_http_options {
    const char *address;               /* see listen.h */
    const struct agent_config *config; /* the headers' names */
    struct agent_decider *decider;
    struct worker_pool *pool;
};

/* Borrows everything in `options`. UNAVAILABLE. */
lapse_result agent_http_start(const struct agent_http_options *options, struct agent_http **http,
                              struct lapse_error *error) LAPSE_MUST_USE;
uint16_t agent_http_port(const struct agent_http *http);
/* Takes no new connections any more. Accepts NULL. */
void agent_http_quiesce(struct agent_http *http);
/* Ends all connections, joins the thread, frees. The pool must have ended, so that nothing waits. Accepts NULL. */
void agent_http_stop(struct agent_http *http);

#endif
