/* The console's HTTP server. It reads requests, passes them to routes.h, and adds the headers that all responses share,
 * in particular a strict content security policy. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_HTTP_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_HTTP_H

#include "base/result.h"

struct console;
struct console_http;

/* Starts the server. It takes ownership of the listening `fd`, even on failure. Returns UNAVAILABLE if it cannot
 * start. */
lapse_result console_http_start(struct console *console, int fd, struct console_http **http,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Stops the server. Call it when no other thread can still respond to a request. Accepts NULL. */
void console_http_stop(struct console_http *http);

#endif
