/* The door of programs that hold connections (programs.h): GET and POST /v1/connections.
 *
 *   GET /v1/connections?program=NAME     200, text/event-stream:
 *                                            id: ID
 *                                            data: {"program": "ID"}
 *
 *                                            data: {"connection": "c17", "reason": "REVOKED", "detail": ..., "grant": ...}
 *                                        and a comment (":") twice a second. With Last-Event-ID: ID a broken stream goes on:
 *                                        what has to end and was not confirmed is said again
 *                                        409 the name's program is connected, 410 the id is unknown
 *   POST {"program": ID, "ended": "c17"}     200 {"ended": true}, 410 the id is unknown */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_HTTP_PROGRAM_EVENTS_H
#define LAPSE_CLIENT_ENFORCE_AGENT_HTTP_PROGRAM_EVENTS_H

#include <microhttpd.h>

#include "client/enforce/agent/programs/programs.h"
#include "net/visitors.h"

#define PROGRAM_EVENTS_PATH "/v1/connections"

/* `programs` NULL: this agent has none, and the answer says so. The stream counts as heard of with all that it tells. */
enum MHD_Result program_events_serve(struct MHD_Connection *connection, struct programs *programs,
                                     struct visitors *visitors, struct visitor *visitor);
enum MHD_Result program_events_ended(struct MHD_Connection *connection, struct programs *programs, struct slice body);

#endif
