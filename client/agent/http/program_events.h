/* The HTTP routes for programs that hold connections (programs.h): GET /v1/connections, which is the revocation stream,
 * and POST /v1/connections. docs/reference/agent-protocol.md specifies them.
 *
 * libmicrohttpd cannot continue a response that another process has started. This module therefore writes every stream
 * to its socket itself, while libmicrohttpd's connection is suspended. It runs on the server's thread, or while that
 * thread is not running. */
#ifndef LAPSE_CLIENT_AGENT_HTTP_PROGRAM_EVENTS_H
#define LAPSE_CLIENT_AGENT_HTTP_PROGRAM_EVENTS_H

#include <microhttpd.h>
#include <sys/queue.h>

#include "client/agent/programs/programs.h"
#include "net/http1/http1_server.h"

#define PROGRAM_EVENTS_PATH "/v1/connections"

/* The streams of one server. Set `server`, and zero the list. */
struct program_events {
    struct http1_server *server;
    LIST_HEAD(, event_stream) streams;
};

/* Starts a stream and sets `*is_streaming`, or queues an error response. `programs` is NULL if this agent has none. The
 * connection is resumed when the stream has ended, and its handler must then return MHD_NO. */
enum MHD_Result program_events_serve(struct program_events *events, struct MHD_Connection *connection,
                                     struct programs *programs, const char *http_version, bool *is_streaming);
/* Writes the pending events. Returns the milliseconds until the next attempt, or -1 if all are written. */
int program_events_flush(struct program_events *events);
/* Closes all streams. */
void program_events_close(struct program_events *events);
/* Writes the streams to the table. Call it after programs_halt. */
void program_events_save(const struct program_events *events, struct handover *handover);
/* Continues the streams of a predecessor. Call it after programs_restore. */
void program_events_restore(struct program_events *events, struct programs *programs, struct handover *handover);
/* Serves a POST request, whose JSON is in `body`. */
enum MHD_Result program_events_update(struct MHD_Connection *connection, struct programs *programs, struct slice body);

#endif
