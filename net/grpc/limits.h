/* Limits that only net/grpc/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_NET_GRPC_LIMITS_H
#define LAPSE_NET_GRPC_LIMITS_H

/* Maximum number of concurrent HTTP/2 streams on one connection. */
#define LIMIT_STREAMS_PER_CONNECTION 128u
/* Maximum number of calls that a client starts on one connection. HTTP/2 never reuses a stream ID, and a client has
 * only 2^30 of them. */
#define LIMIT_CALLS_PER_CONNECTION 1000000000u
/* Maximum rate of PING, SETTINGS, PRIORITY, WINDOW_UPDATE and empty DATA frames from one connection. */
#define LIMIT_CONTROL_FRAMES_PER_SECOND 1000u
/* Maximum rate of stream resets by either side of one connection. A reset after a complete response counts as a
 * control frame instead. */
#define LIMIT_RESETS_PER_SECOND 100u
/* Number of bytes that one gRPC call may queue for sending before the code that writes its messages must wait. */
#define LIMIT_CALL_QUEUE (64u * 1024)
/* Number of bytes that a connection may queue for sending before it accepts no new calls. Without this limit, a client
 * that requests list pages and never reads them would occupy 512 MiB. */
#define LIMIT_CONNECTION_QUEUE (16u * 1024 * 1024)
/* Time after which a call fails if the client reads nothing of its finished response. */
#define LIMIT_RESPONSE_STALL_MS 30000u
/* Idle time after which the server sends a keepalive on a stream of the JSON API. HTTP proxies close a stream that is
 * idle for a minute. */
#define LIMIT_STREAM_SILENCE_MS 15000u
/* Timeout of a connection that has no calls and receives no frames. */
#define LIMIT_CONNECTION_IDLE_MS 300000u
/* Time for which a server's process or machine may be paused before the server closes its connections without reading
 * them. Their clients have retried the waiting requests elsewhere, and duplicates are detected only for a limited
 * time. */
#define LIMIT_CONNECTION_PAUSE_MS 180000u
/* Time within which a request, or a connection's first frame, must arrive completely. */
#define LIMIT_REQUEST_MS 10000u

#endif
