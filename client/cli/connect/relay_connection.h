/* One client's connection through the relay.
 *
 *   OPENING --startup--> PASSWORD --> DIALLING --> OPEN
 *       \--cancel, or no password is asked for--^ |
 *                                       ^--BEHIND--/ the proxy hasn't heard of the grant yet
 *
 * Each side that closes takes the other one with it, behind what is still queued. */
#ifndef LAPSE_CLIENT_CLI_CONNECT_RELAY_CONNECTION_H
#define LAPSE_CLIENT_CLI_CONNECT_RELAY_CONNECTION_H

#include <sys/queue.h>

#include "client/cli/connect/relay.h"

enum relay_state { RELAY_OPENING, RELAY_PASSWORD, RELAY_DIALLING, RELAY_OPEN, RELAY_BEHIND };

/* What the connections of one relay share. */
struct relay_shared {
    TAILQ_HEAD(relay_connections, relay_connection) connections;
    const struct relay_options *options;
    uv_loop_t *loop;
    char account[LIMIT_PRINCIPAL + 1]; /* ours, at this machine */
    uv_timer_t again;                  /* dials for those that are BEHIND */
    size_t first; /* the proxy that has answered last; a request to cancel must reach the one that has the session */
};

struct relay_connection {
    TAILQ_ENTRY(relay_connection) entry;
    struct relay_shared *shared;
    struct stream *client, *proxy; /* NULL: closed, or not there yet */
    enum relay_state state;
    bool is_cancel;
    bool heard;                                        /* the proxy has said something: it has let us in */
    size_t at, tried;                                  /* which proxy; how many have failed */
    uint64_t started_ms;                               /* uv_now; then when it was first dialled */
    struct buf said;                                   /* by the client, and not understood yet */
    struct buf beginning;                              /* what the proxy hears first */
    char refusal[LIMIT_RESOURCE + LIMIT_ACTION + 256]; /* it wants to be somebody else; "": it doesn't */
};

void relay_shared_init(struct relay_shared *shared, uv_loop_t *loop, const struct relay_options *options);
/* Takes `client` over, which has just been accepted. It frees itself when both sides are closed. */
void relay_connection_new(struct relay_shared *shared, struct stream *client);
void relay_connection_close(struct relay_connection *connection);

#endif
