/* The inside of a link, shared by link.c (connections, failures, calls) and link_near.c (which node). */
#ifndef LAPSE_CLIENT_LIB_LINK_INTERNAL_H
#define LAPSE_CLIENT_LIB_LINK_INTERNAL_H

#include <sys/queue.h>

#include "client/lib/link.h"

struct endpoint {
    char text[LINK_ENDPOINT_SIZE];
    char host[LINK_ENDPOINT_SIZE];
    uint16_t port;
    bool has_failed;              /* in this round of attempts */
    bool was_left;                /* since the last calm, whatever has succeeded in between: no scout goes there */
    int64_t trip_us, measured_ms; /* the last round trip, and when it was measured; 0: never */
    int64_t barred_until_ms;      /* the link doesn't move to it before */
    uint32_t bars;                /* moves to it in a row that ended badly */
};

struct link_connection {
    TAILQ_ENTRY(link_connection) entry;
    struct link *link;
    struct endpoint *endpoint;
    struct grpc_channel *channel;
    uint32_t calls;
    bool retired; /* no new calls; closes with its last. Neither retired nor current: a scout */
    bool closing;
    int64_t since_ms; /* when it opened, or the link moved to it; 0: not yet */
    bool was_moved_to;
    bool serves; /* on trial: its node has said so, and nothing else */
};

struct link {
    uv_loop_t *loop;
    struct link_handler handler;
    void *arg;

    struct endpoint endpoints[LINK_ENDPOINTS_MAX]; /* in random order */
    uint32_t n_endpoints;
    uint32_t next; /* endpoint to try next */

    char *certificate, *key, *authorities, *server;
    struct tls_identity *identity;
    bool stale;
    struct endpoint *only; /* the node that has answered, for a client whose answers may be stale */
    uint32_t connect_timeout_ms, keepalive_ms, keepalive_timeout_ms, backoff_min_ms, backoff_max_ms;

    TAILQ_HEAD(, link_connection) connections;
    struct link_connection *current; /* connecting or ready; NULL: idle or pausing */
    uint32_t failures;               /* attempts in a row that came to nothing */
    uint32_t hopeless;               /* of these, those refused for the certificate */
    int64_t failed_ms;               /* the last of them */
    uv_timer_t pause;
    bool pausing;
    bool closing;
    uint32_t timers_open;

    uv_timer_t near;             /* until the current connection opens: its head start; then: the next survey */
    bool resolves;               /* the current connection had no socket at the last look */
    bool has_scouted;            /* for the current connection */
    uint32_t survey_ms, surveys; /* the first pause before a survey; how often it was doubled */
};

/* --- link.c --- */
uint32_t link_random_below(uint32_t bound);
/* Begins a connection, which is not the current one yet. */
lapse_result link_connect(struct link *link, struct endpoint *endpoint, struct link_connection **connection,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* It gets no new calls, and closes with its last. That counts as no failure. */
void link_retire(struct link_connection *connection);
/* Reads the certificate files again, if they can be read. */
void link_refresh(struct link *link);

/* --- link_near.c --- */
/* The current connection was just begun. */
void link_near_dialled(struct link *link);
/* tls_options.on_connected of every connection. */
bool link_near_connected(void *connection);
/* Any connection has opened. */
void link_near_opened(struct link_connection *connection);
/* The current connection has failed. */
void link_near_failed(struct link_connection *connection);
/* Nothing has failed for a while: scouts may go to all nodes again. */
void link_near_calm(struct link *link);

#endif
