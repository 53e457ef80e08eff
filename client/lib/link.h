/* The client's connection to the cluster. The link has one current connection, to the nearest healthy endpoint
 * (link_near.c). The endpoints are the configured ones and those of the cluster's members (link_members.c).
 *
 *   IDLE --wanted--> CONNECTING --open--> READY --lost, GOAWAY, unavailable--> CONNECTING (the next endpoint)
 *                        |  ^
 *     a round of failures v  | exponential backoff with jitter
 *                       PAUSING
 *
 * A connection that is replaced while calls are running on it is *retired*. It gets no new calls, and closes after its
 * last call. The backoff is reset only when a node has responded to a call, so a node that accepts and closes
 * connections cannot cause a busy loop. The certificate files are read for each connection, so a renewal needs no
 * restart. A connection is also replaced before its HTTP/2 stream IDs run out.
 *
 * A second connection may be on standby. The link moves to it when its node reports that the current node is
 * unresponsive, or when the current connection fails (link_standby.c).
 *
 * While the current connection is slow, the link can keep it and try other endpoints in parallel (link_hedge.c).
 *
 * A node that is frozen or partitioned from this client may accept a connection and never respond. If there are other
 * endpoints, the connect and keepalive timeouts are therefore limited to half of the time that the waiting callers have
 * left.
 *
 * A link runs on the thread of one event loop. Its handlers never run within a call of a link function. */
#ifndef LAPSE_CLIENT_LIB_LINK_H
#define LAPSE_CLIENT_LIB_LINK_H

#include "client/lib/membership.h"
#include "net/grpc/grpc_client.h"
#include "net/tls/tls.h"

#define LINK_ENDPOINTS_MAX 16
#define LINK_ENDPOINT_SIZE MEMBERSHIP_ENDPOINT_SIZE

struct lapse_client_options;
struct client_link;
struct link_connection;

struct link_handler {
    /* New calls can be started, because a connection has opened or has free capacity. */
    void (*on_ready)(void *arg);
    /* A connection attempt has failed. If `is_permanent` is true, all endpoints have rejected this client's
     * certificate. */
    void (*on_failure)(void *arg, const struct lapse_error *cause, bool is_permanent);
    /* Returns the time until the earliest deadline of the callers that wait for a connection, or 0 if none is
     * waiting. */
    int64_t (*wanted_ms)(void *arg);
    /* The link proposes to move to another node, for the reason `cause`. `trip_us` is the round-trip time of the more
     * distant of the two nodes. To accept, cancel the long-running streams and return true; new calls then go to the
     * new node. After false, the link proposes the move again later. */
    bool (*on_move)(void *arg, int64_t trip_us, const char *cause);
    /* A connection is available for an attempt in parallel to the current connection: see link_hedge. */
    void (*on_hedge)(void *arg, struct link_connection *connection);
    /* A standby connection has become available: see link_standby_stream. */
    void (*on_standby)(void *arg);
    /* A node has reported the membership, which may be unchanged: see link_membership. */
    void (*on_membership)(void *arg);
    /* The last callback after link_close. The link is freed when it returns. */
    void (*on_closed)(void *arg);
};

/* Creates a link, parses the endpoints and reads the certificate files. Any thread may call it. */
lapse_result link_new(const struct lapse_client_options *options, const struct link_handler *handler, void *arg,
                      struct client_link **link, struct lapse_error *error) LAPSE_MUST_USE;
/* Frees a link that was not started. Accepts NULL. */
void link_free(struct client_link *link);
/* Attaches the link to `loop`. Call it on the loop's thread, before the functions below. */
void link_start(struct client_link *link, uv_loop_t *loop);
/* Closes all connections after failing their calls. on_closed follows from the loop. Call it only once. */
void link_close(struct client_link *link);

/* Checks the current certificate files, and fails like tls_identity_renew. Sets `*has_changed` if a new connection
 * would differ since the previous call, which a new CRL causes even after a failure. Any thread may call it between
 * link_new and link_close. */
lapse_result link_check_files(struct client_link *link, bool *has_changed, struct lapse_error *error) LAPSE_MUST_USE;
/* Sends all further calls over a new connection, for example after a certificate renewal. Running calls continue on
 * the old connection. */
void link_renew(struct client_link *link);

/* Makes this a guard's link: it uses only nodes that are known to be members, and receives the membership through
 * link_apply_membership. Call it before the first connection. */
void link_confirm_nodes(struct client_link *link);
/* Binds a guard's link to the cluster of its current membership, if it has one. A poll then ignores other clusters. */
void link_bind_cluster(struct client_link *link);
/* Returns the ID of the cluster to which the link is bound, or "". The link owns the string. */
const char *link_bound_cluster(const struct client_link *link);
/* Accepts an encoded lapse.v1.Membership from the node of this connection, and calls on_membership. Fails if the
 * message is malformed, or if the node itself was removed. */
lapse_result link_apply_membership(struct link_connection *connection, struct slice bytes,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the newest known membership, which the link owns. It has no nodes before the link has learned any. */
const struct membership *link_membership(const struct client_link *link);

/* Raises the base interval between searches for a nearer node to at least `ms`. */
void link_set_search_interval(struct client_link *link, uint32_t ms);

/* Reports that a guard's lease was renewed for about `ttl_ms`. For that time, the link hedges during its backoff, and
 * does not charge the retry budget for connections that a proxy closes. The value affects no access decision. */
void link_set_lease(struct client_link *link, int64_t ttl_ms);

/* Configures the standby connection of a guard's link, which keeps one only if its node requests it. The link opens the
 * connection at a random time within `window_ms`; 0 closes it. `instance` identifies the enforcement point, and is
 * copied. */
void link_set_standby(struct client_link *link, uint32_t window_ms, const uint8_t instance[16]);

/* Makes a plain client's link keep a standby connection from now on, even while no call is slow. */
void link_keep_standby(struct client_link *link);

/* Returns whether the link has a usable standby connection, on which it has sent its Cluster.Standby call. */
bool link_has_standby(struct client_link *link);
/* Like link_stream, on the standby connection, which must exist. The call continues if the link moves to that
 * connection, but does not keep it open, and needs no link_call_ended. `*connection` is valid until the call has
 * ended. */
lapse_result link_standby_stream(struct client_link *link, const char *path, struct slice message,
                                 const struct grpc_request_handler *handler, void *owner, struct grpc_request **request,
                                 struct link_connection **connection) LAPSE_MUST_USE;
/* Like link_standby_stream, for a unary call. */
lapse_result link_standby_call(struct client_link *link, const char *path, struct slice message, int64_t timeout_ms,
                               const struct grpc_request_handler *handler, void *owner,
                               struct grpc_request **request) LAPSE_MUST_USE;

/* Makes a guard's link offer further connections through on_hedge, about one per `interval_ms` and within the retry
 * budget. The current connection is not affected. An interval of 0 suspends the offers, and keeps the connections. */
void link_hedge(struct client_link *link, uint32_t interval_ms);
/* Stops the offers, and closes each of the further connections after its last call. */
void link_hedge_stop(struct client_link *link);
/* Makes a connection from on_hedge the current one. The previous one stays open until link_hedge_stop. Returns false if
 * the connection accepts no more calls. */
bool link_adopt(struct link_connection *connection) LAPSE_MUST_USE;

bool link_is_ready(const struct client_link *link);
/* Returns whether the link can fail over to another endpoint. */
bool link_has_others(const struct client_link *link);
/* Returns whether the cluster has several members, but no endpoint other than the current one leads to another member.
 * Returns false without evidence: while the link is not ready, or has other endpoints but needs no standby
 * connection. */
bool link_reaches_only_one_node(const struct client_link *link);
/* Returns whether a call that has ended on `connection` can be retried on another connection that is already open.
 * Call it after link_call_ended. */
bool link_has_replacement(const struct link_connection *connection);
/* Requests a connection, unless one is open or an attempt is in progress. */
void link_want(struct client_link *link);

/* Starts a call on the current connection, and sets `*connection`, which is valid until link_call_ended. `trace` is as
 * for grpc_channel_call. Returns UNAVAILABLE if the link is not ready. */
lapse_result link_call(struct client_link *link, const char *path, const char *trace, struct slice message,
                       int64_t timeout_ms, const struct grpc_request_handler *handler, void *owner,
                       struct grpc_request **request, struct link_connection **connection) LAPSE_MUST_USE;
/* Like link_call, for a bidirectional stream without a timeout. Send further messages with grpc_request_send. On entry,
 * `*connection` is a connection from on_hedge, or NULL for the current one. */
lapse_result link_stream(struct client_link *link, const char *path, struct slice message,
                         const struct grpc_request_handler *handler, void *owner, struct grpc_request **request,
                         struct link_connection **connection) LAPSE_MUST_USE;
/* Reports the completion of a call; call it from the call's on_end. Set `can_serve` to false if the node is
 * unavailable. The link then fails over if it has another endpoint. */
void link_call_ended(struct link_connection *connection, bool can_serve);
/* Resets the backoff and the failure counts after a node has responded successfully. */
void link_succeeded(struct client_link *link);
/* Returns whether the connection accepts calls, and its node is still a member of the cluster. */
bool link_connection_is_usable(const struct link_connection *connection);
/* Returns the connection's endpoint as "host:port". */
const char *link_connection_endpoint(const struct link_connection *connection);

/* Parses "host:port" or "[address]:port". Returns INVALID_ARGUMENT for any other string. */
lapse_result link_endpoint_parse(struct slice text, char host[LINK_ENDPOINT_SIZE], uint16_t *port,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Returns a random delay between half of `backoff_ms` and all of it, so that clients do not retry in step. */
uint32_t link_jitter_ms(uint32_t backoff_ms);

#endif
