/* The HTTP routes for programs that hold connections (programs.h): GET and POST /v1/connections.
 *
 *   GET /v1/connections?version=2&program=NAME
 *                                        200, text/event-stream:
 *                                            id: ID
 *                                            data: {"program": "ID", "version": 2}
 *                                            data: {"connections": ["c17", "c18"], "reason": "REVOKED",
 *                                                   "detail": ..., "grant": ...}
 *                                        and a comment (":") twice a second. Last-Event-ID: ID resumes a broken stream,
 *                                        and all unconfirmed requests to close a connection are sent again
 *                                        409 a program with this name is connected, 410 the ID is unknown
 *   POST {"program": ID, "ended": ["c17", "c18"]}     200 {"ended": true}, 410 the ID is unknown
 *   POST {"program": ID, "record": "c17"}             200 {"recorded": true}, 410 the ID or the connection is unknown
 *
 * Without `version`, the first event has no "version", and each later event has one name in "connection".
 * "ended" may also be a single name.
 */
#ifndef LAPSE_CLIENT_AGENT_HTTP_PROGRAM_EVENTS_H
#define LAPSE_CLIENT_AGENT_HTTP_PROGRAM_EVENTS_H

#include <microhttpd.h>

#include "client/agent/programs/programs.h"
#include "net/connection_limiter.h"

#define PROGRAM_EVENTS_PATH "/v1/connections"

/* Serves the event stream. If `programs` is NULL, responds that this agent does not track programs' connections. Each
 * write to the stream counts as activity of the client `limited`. */
enum MHD_Result program_events_serve(struct MHD_Connection *connection, struct programs *programs,
                                     struct connection_limiter *limiter, struct limited_connection *limited);
/* Serves a POST request, whose JSON is in `body`. */
enum MHD_Result program_events_update(struct MHD_Connection *connection, struct programs *programs, struct slice body);

#endif
