/* Methods for testing the gRPC layer in isolation. Messages are plain bytes.
 *
 *    Unary  Echoes its message. "!5 text" finishes with status 5 and that text, "?" never gets a response, and
 *           "=text" also sets the call's ID.
 *    Count  Takes a decimal n and streams the messages "0" to "n-1", no faster than the client reads them.
 *    Chat   Echoes each message, and finishes when the client half-closes.
 */
#ifndef LAPSE_TESTS_E2E_GRPC_ECHO_ECHO_SERVICE_H
#define LAPSE_TESTS_E2E_GRPC_ECHO_ECHO_SERVICE_H

#include "net/grpc/grpc_server.h"

#define ECHO_UNARY "/test.Echo/Unary"
#define ECHO_COUNT "/test.Echo/Count"
#define ECHO_CHAT "/test.Echo/Chat"

#define ECHO_METHODS 3
extern const struct grpc_method echo_methods[ECHO_METHODS];

/* Number of calls whose on_close has not run yet, and the largest number of bytes that a Count call has queued ahead of
 * its reader. */
extern _Atomic int echo_calls_open;
extern _Atomic size_t echo_ahead_max;

#endif
