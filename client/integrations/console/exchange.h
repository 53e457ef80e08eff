/* One HTTP request and its response.
 *
 *   body read --> handler --exchange_respond...--> response sent
 *                    \-- exchange_wait --> another thread: exchange_respond..., exchange_resume --> response sent
 *
 * A suspended exchange stays valid until it is resumed, even if the browser has closed the connection. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_EXCHANGE_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_EXCHANGE_H

#include <jansson.h>
#include <microhttpd.h>

#include "base/bytes.h"
#include "client/integrations/console/shares.h"

#define EXCHANGE_JSON "application/json"
#define EXCHANGE_HTML "text/html; charset=utf-8"

struct console;
struct user_client;

struct console_exchange {
    struct console *console;
    struct user_client *user; /* The authenticated user, with a reference; NULL if there is none. */
    struct MHD_Connection *connection;
    const char *path;
    bool is_posted;
    struct buf body;
    struct console_charge charge; /* Zeroed unless the user is logged in to a shared console. */
    bool is_excess;               /* The request exceeds its user's share, so its body is discarded. */
    bool oversize;                /* The body exceeds its limit. */
    bool handled;                 /* The request has been routed. */
    bool waits;                   /* The request is suspended, and another thread will respond. */

    unsigned status;
    struct MHD_Response *response;
    /* The handler's own data. `free_work` releases it after the response has been sent. */
    void *work;
    void (*free_work)(void *work);
};

/* These return a request header or a URL parameter, or NULL if it is missing. */
const char *exchange_header(const struct console_exchange *exchange, const char *name);
const char *exchange_argument(const struct console_exchange *exchange, const char *name);

/* Suspends the exchange. Call it before passing the exchange to another thread. */
void exchange_wait(struct console_exchange *exchange);
/* Resumes the exchange once its response is set. Any thread may call it, and must not use the exchange afterwards. */
void exchange_resume(struct console_exchange *exchange);

/* --- Responses: set exactly one, from any thread ------------------------------------------------------------------ */

/* Responds with a copy of `body`. `type` is EXCHANGE_JSON or EXCHANGE_HTML. Responds with RESOURCE_EXHAUSTED instead
 * if a large body exceeds the user's share of memory. */
void exchange_respond(struct console_exchange *exchange, unsigned status, const char *type, struct slice body);
/* Like exchange_respond, with status 200 and a JSON value. */
void exchange_respond_json(struct console_exchange *exchange, const json_t *body);
/* Responds with an error in the API's format, and the matching HTTP status (proto/api/json_call.h). */
void exchange_fail(struct console_exchange *exchange, enum lapse_code code, const char *message);
/* Like exchange_fail, with an explicit HTTP status. */
void exchange_refuse(struct console_exchange *exchange, unsigned status, enum lapse_code code, const char *message);
/* Responds with a stream or a page, and takes ownership of `response`. */
void exchange_respond_with(struct console_exchange *exchange, unsigned status, struct MHD_Response *response);
/* Adds a header to the response. It is omitted if the value is invalid in a header. */
void exchange_add_header(struct console_exchange *exchange, const char *name, const char *value);

#endif
