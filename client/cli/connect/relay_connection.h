/* One client's connection through the relay.
 *
 *   OPENING --startup--> PASSWORD --> DIALLING --> OPEN
 *       \--cancel, or no password is required--^    |
 *                                        ^--BEHIND--/ the proxy has not received the grant yet
 *
 * When either side closes, the other side is closed after its queued data has been sent. */
#ifndef LAPSE_CLIENT_CLI_CONNECT_RELAY_CONNECTION_H
#define LAPSE_CLIENT_CLI_CONNECT_RELAY_CONNECTION_H

#include <sys/queue.h>

#include "client/cli/connect/relay.h"

/* How long either side may leave its input unread. A user may read the first page of a result and leave the rest
 * overnight, and a server does not read while a statement waits for a lock. */
#define RELAY_STALL_MS (24u * 3600 * 1000)

enum relay_state { RELAY_OPENING, RELAY_PASSWORD, RELAY_DIALLING, RELAY_OPEN, RELAY_BEHIND };

/* State shared by the connections of one relay. */
struct relay_shared {
    TAILQ_HEAD(relay_connections, relay_connection) connections;
    const struct relay_options *options;
    uv_loop_t *loop;
    struct tls_identity *identity;     /* NULL before the first connection to a proxy. */
    char account[LIMIT_PRINCIPAL + 1]; /* Name of the local user account that runs the relay. */
    /* Timer that retries the connections in RELAY_BEHIND, whose proxy had not received the grant yet. */
    uv_timer_t again;
    /* Index of the proxy that responded last. A cancel request must reach the proxy that has the session. */
    size_t first;
};

struct relay_connection {
    TAILQ_ENTRY(relay_connection) entry;
    struct relay_shared *shared;
    struct stream *client, *proxy; /* NULL if closed or not yet connected. */
    enum relay_state state;
    bool is_cancel;
    bool proxy_responded; /* The proxy has sent data, so it has accepted the connection. */
    size_t at, tried;     /* Index of the current proxy; number of proxies that have failed. */
    /* The loop time (uv_now) when the client was accepted. It is reset at the first attempt to reach a proxy. */
    uint64_t started_ms;
    struct buf client_input;                           /* Bytes from the client that have not been parsed yet. */
    struct buf beginning;                              /* The first message to send to the proxy. */
    char refusal[LIMIT_RESOURCE + LIMIT_ACTION + 256]; /* Error for a client that names another user, or "". */
};

void relay_shared_init(struct relay_shared *shared, uv_loop_t *loop, const struct relay_options *options);
/* Takes ownership of `client`, which has just been accepted. The connection frees itself when both sides are closed. */
void relay_connection_new(struct relay_shared *shared, struct stream *client);
void relay_connection_close(struct relay_connection *connection);

#endif
