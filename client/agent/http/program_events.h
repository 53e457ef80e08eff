/* The HTTP routes for programs that hold connections (programs.h): GET /v1/connections, which is the revocation stream,
 * and POST /v1/connections. docs/reference/agent-protocol.md specifies them. */
#ifndef LAPSE_CLIENT_AGENT_HTTP_PROGRAM_EVENTS_H
#define LAPSE_CLIENT_AGENT_HTTP_PROGRAM_EVENTS_H

#include <microhttpd.h>

#include "client/agent/programs/programs.h"
#include "net/http1/http1_server.h"

#define PROGRAM_EVENTS_PATH "/v1/connections"

/* Serves the event stream. If `programs` is NULL, responds that this agent does not track programs' connections. Each
 * write to the stream counts as activity of the connection at `server`. */
enum MHD_Result program_events_serve(struct MHD_Connection *connection, struct programs *programs,
                                     struct http1_server *server);
/* Serves a POST request, whose JSON is in `body`. */
enum MHD_Result program_events_update(struct MHD_Connection *connection, struct programs *programs, struct slice body);

#endif
