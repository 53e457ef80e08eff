/* The client's connection to the cluster: one at a time, to the nearest of several endpoints that serves (link_near.c).
 * The endpoints are the configured ones and those of the cluster's members (link_members.c).
 *
 *   IDLE --wanted--> CONNECTING --open--> READY --lost, GOAWAY, can't serve--> CONNECTING (the next endpoint)
 *                        |  ^
 *     a round of failures v  | pause, doubling, jittered
 *                       PAUSING
 *
 * A connection that is left while calls still run on it is *retired*: it gets no new ones and closes with its last. The
 * pause shrinks back only when a node has answered a call, so a node that accepts and hangs up can't make the link
 * spin. Certificate files are read again for each connection: renewed ones are picked up without a restart.
 *
 * A second connection may be on standby. The link moves to it when its node reports that the current node is silent, or
 * when the current connection fails (link_standby.c).
 *
 * A node that is frozen, or cut off from this client, accepts connections and is silent. So where there are others, a
 * connection has half of the time of whoever waits for it to open, and later to show that it lives.
 *
 * One loop's thread. Handlers are never called on the stack of a call into the link. */
#ifndef LAPSE_CLIENT_LIB_LINK_H
#define LAPSE_CLIENT_LIB_LINK_H

#include "client/lib/membership.h"
#include "net/grpc/grpc_client.h"
#include "net/tls/tls.h"

#define LINK_ENDPOINTS_MAX 16
#define LINK_ENDPOINT_SIZE MEMBERSHIP_ENDPOINT_SIZE

struct lapse_client_options;
struct link;
struct link_connection;

struct link_handler {
    /* New calls can be started, or a place for one became free. */
    void (*on_ready)(void *arg);
    /* An attempt failed. `hopeless`: all endpoints refused this client for its certificate; waiting won't help. */
    void (*on_failure)(void *arg, const struct lapse_error *why, bool hopeless);
    /* How long those who wait for a connection have left, the most urgent of them; 0: nobody waits. */
    int64_t (*wanted_ms)(void *arg);
    /* The link proposes to move to another node, for the reason `why`. The further of the two nodes is `trip_us` away.
     * True: calls without an end have been cancelled, and new ones go to that node. False: not now; the link proposes
     * the move again later. */
    bool (*on_move)(void *arg, int64_t trip_us, const char *why);
    /* A node has reported the membership, which may be unchanged: see link_membership. */
    void (*on_membership)(void *arg);
    /* After link_close: the last callback. The link is freed when this returns. */
    void (*on_closed)(void *arg);
};

/* Parses the endpoints and reads the certificate files. Any thread. */
lapse_result link_new(const struct lapse_client_options *options, const struct link_handler *handler, void *arg,
                      struct link **link, struct lapse_error *error) LAPSE_MUST_USE;
/* For a link that was not started. Accepts NULL. */
void link_free(struct link *link);
/* On the loop's thread, before all that follows. */
void link_start(struct link *link, uv_loop_t *loop);
/* Closes every connection (their calls end first); on_closed follows from the loop. Once. */
void link_close(struct link *link);

/* Whether the certificate files can be used as they are now. Any thread, from link_new to link_close. UNAUTHENTICATED
 * and others, naming the file. */
lapse_result link_check_files(const struct link *link, struct lapse_error *error) LAPSE_MUST_USE;
/* They were renewed: what is started from now on goes over a new connection. Calls under way go on over the old one. */
void link_renew(struct link *link);

/* Makes this a guard's link: it uses only nodes that are known to be members, and receives the membership through
 * link_take_membership. Call it before the first connection. */
void link_confirm_nodes(struct link *link);
/* Accepts an encoded lapse.v1.Membership from the node of this connection, and calls on_membership. Returns false if the
 * message is malformed, or if the node itself was removed. */
bool link_take_membership(struct link_connection *connection, struct slice bytes) LAPSE_MUST_USE;
/* Returns the newest known membership, which the link owns. It has no nodes before the link has learned any. */
const struct membership *link_membership(const struct link *link);

/* Lengthens the first pause before the link looks for a nearer node: at least `ms`. */
void link_survey_after(struct link *link, uint32_t ms);

/* For a guard's link, which keeps a standby connection only if its node requests one. The link opens the connection at a
 * random time within `window_ms`; 0 closes it. `instance` identifies the enforcement point, and is copied. */
void link_set_standby(struct link *link, uint32_t window_ms, const uint8_t instance[16]);

bool link_is_ready(const struct link *link);
/* Whether there is another endpoint to go on to. */
bool link_has_others(const struct link *link);
/* Somebody waits: connect, unless that is under way. */
void link_want(struct link *link);

/* Starts a call on the current connection, which `connection` then names until link_call_ended. `trace` as for
 * grpc_channel_call. UNAVAILABLE when not ready. */
lapse_result link_call(struct link *link, const char *path, const char *trace, struct slice message, int64_t timeout_ms,
                       const struct grpc_request_handler *handler, void *owner, struct grpc_request **request,
                       struct link_connection **connection) LAPSE_MUST_USE;
/* The same for a call that both sides keep talking on: more messages by grpc_request_send. It has no timeout. */
lapse_result link_stream(struct link *link, const char *path, struct slice message,
                         const struct grpc_request_handler *handler, void *owner, struct grpc_request **request,
                         struct link_connection **connection) LAPSE_MUST_USE;
/* From the call's on_end. `can_serve`: false when the node said that it can't: then the link moves on, if it has
 * somewhere to go. */
void link_call_ended(struct link_connection *connection, bool can_serve);
/* A node has proved itself: failures are forgotten. */
void link_succeeded(struct link *link);
/* "host:port" of a connection. */
const char *link_connection_endpoint(const struct link_connection *connection);

/* One endpoint: "host:port" or "[address]:port". INVALID_ARGUMENT. */
lapse_result link_endpoint_parse(struct slice text, char host[LINK_ENDPOINT_SIZE], uint16_t *port,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Returns a random delay between half of `backoff_ms` and all of it, so that clients do not retry in step. */
uint32_t link_jitter_ms(uint32_t backoff_ms);

#endif
