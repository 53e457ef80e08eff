/* Manages the peers and the connections to and from them.
 *
 * A *peer* is another node, with its address and the outgoing link on which this node sends. It exists from peers_set
 * to peers_remove. A *link* is one outgoing or incoming TLS connection, which is freed when its stream calls on_close.
 *
 *   link:  connecting --on_open--> greeting --Hello--> up --> ending --on_close--> freed
 *                 \____________________\_______________\_____^
 *
 * The dialing side sends its Hello first. The accepting side responds with its own Hello or a refusal. A peer's retry
 * timer runs whenever it has no outgoing link. Everything runs on the loop, and no callback of the handler runs from
 * within a call to a peers_* function. */
#include "raft/peers/peers.h"

#include <stdio.h>
#include <stdlib.h>

#include <openssl/rand.h>

#include "base/check.h"
#include "base/minmax.h"
#include "raft/limits.h"
#include "raft/peers/peers_internal.h"

#define ALPN "lapse-peer/1"
#define QUEUE_MAX (32u * 1024 * 1024)
#define RETRY_MS_MIN 4u
#define RETRY_MS_MAX 500u
/* A link that was up for at least this long is redialed immediately. */
#define STEADY_MS 100u
/* A connection that makes no progress for this long is considered dead, because heartbeats are sent every few
 * milliseconds. */
#define STALL_MS 2000u
/* Interval between the SYNs of a connection attempt. After a network interruption, the nodes must reconnect and elect a
 * leader before the leases of the enforcement points expire. */
#define SYN_INTERVAL_MS 100u
/* Timeout for the TLS handshake and the Hello together. */
#define HELLO_MS 10000u
#define IDLE_CHECK_MS 1000u
#define REFUSAL_WINDOW_MS 10000u

static void dial_peer(struct transport_peer *peer);
static void on_retry(uv_timer_t *timer);

/* --- Helpers ------------------------------------------------------------------------------------------------------ */

static void release_peers(struct peers *peers)
{
    CHECK(peers->alive > 0);
    if (--peers->alive > 0)
        return;
    CHECK(peers->closing && LIST_EMPTY(&peers->links) && LIST_EMPTY(&peers->peers));
    if (peers->closed != NULL)
        peers->closed(peers->closed_arg);
}

struct transport_peer *peers_find(const struct peers *peers, uint64_t id)
{
    struct transport_peer *peer;
    LIST_FOREACH (peer, &peers->peers, entry)
        if (peer->id == id)
            return peer;
    return NULL;
}

struct peer_link *peers_find_incoming(const struct peers *peers, uint64_t id)
{
    struct peer_link *link;
    LIST_FOREACH (link, &peers->links, entry)
        if (!link->outgoing && link->up && !link->ending && link->id == id)
            return link;
    return NULL;
}

/* Uses splitmix64, which is sufficient for jitter. */
static uint64_t next_random(struct peers *peers)
{
    uint64_t z = peers->random += 0x9E3779B97F4A7C15u;
    z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9u;
    z = (z ^ (z >> 27)) * 0x94D049BB133111EBu;
    return z ^ (z >> 31);
}

void peers_report(struct peers *peers, uint64_t id, bool outgoing, bool up, const struct lapse_error *error)
{
    if (!peers->closing && peers->handler.on_link != NULL)
        peers->handler.on_link(peers->arg, id, outgoing, up, error);
}

void peers_principal(const struct peers *peers, uint64_t id, char out[LIMIT_PRINCIPAL + 1])
{
    (void)snprintf(out, LIMIT_PRINCIPAL + 1, "spiffe://%s/lapse/node/%llu", tls_identity_domain(peers->identity),
                   (unsigned long long)id);
}

/* --- Links -------------------------------------------------------------------------------------------------------- */

static struct peer_link *link_new(struct peers *peers, struct transport_peer *peer)
{
    struct peer_link *link = mem_calloc(1, sizeof *link);
    link->peers = peers;
    link->peer = peer;
    link->outgoing = peer != NULL;
    link->id = peer == NULL ? 0 : peer->id;
    link->created_ms = uv_now(peers->loop);
    peer_frame_reader_init(&link->reader, LIMIT_PEER_HELLO);
    LIST_INSERT_HEAD(&peers->links, link, entry);
    peers->alive++;
    return link;
}

static void link_free(struct peer_link *link)
{
    struct peers *peers = link->peers;
    LIST_REMOVE(link, entry);
    peer_frame_reader_free(&link->reader);
    free(link);
    release_peers(peers);
}

void peers_link_end(struct peer_link *link, enum lapse_code code, const char *text)
{
    if (link->ending)
        return;
    link->ending = true;
    (void)lapse_fail(&link->close_reason, code, "%s", text);
    stream_close(link->stream, &link->close_reason);
}

/* A peer that has just connected to this node is probably reachable, so skip the backoff. */
void peers_dial_soon(struct peers *peers, uint64_t id)
{
    struct transport_peer *peer = peers_find(peers, id);
    if (peer == NULL || peer->out != NULL || peers->closing)
        return;
    peer->retry_ms = 0;
    CHECK(uv_timer_start(&peer->retry, on_retry, 0, 0) == 0);
}

/* --- Closing and retrying ----------------------------------------------------------------------------------------- */

static void on_retry(uv_timer_t *timer)
{
    dial_peer(timer->data);
}

static void retry_later(struct transport_peer *peer)
{
    struct peers *peers = peer->peers;
    uint32_t next = peer->retry_ms == 0 ? RETRY_MS_MIN : peer->retry_ms * 2;
    peer->retry_ms = next > peers->retry_ms_max ? peers->retry_ms_max : next;
    uint64_t half = peer->retry_ms / 2;
    uint64_t delay = half + next_random(peers) % (half + 1);
    CHECK(uv_timer_start(&peer->retry, on_retry, delay, 0) == 0);
}

/* Reports a closed outgoing link. A peer that stays unreachable is reported once per reason, not for each attempt. */
static void report_outgoing(struct peer_link *link, const struct lapse_error *cause)
{
    struct transport_peer *peer = link->peer;
    if (!link->up && (peer == NULL || strcmp(peer->last_error, cause->message) == 0))
        return;
    if (peer != NULL)
        CHECK(slice_to_cstr(slice_str(cause->message), peer->last_error, sizeof peer->last_error));
    peers_report(link->peers, link->id, true, false, cause);
}

/* Reports about unknown nodes are rate-limited, because any client can cause failed connections. */
void peers_report_incoming(const struct peer_link *link, const struct lapse_error *cause)
{
    struct peers *peers = link->peers;
    uint64_t now = uv_now(peers->loop);
    if (link->id == 0 && cause != NULL && cause->code == LAPSE_CANCELLED)
        return; /* The client was a health check or a certificate monitor. */
    if (now - peers->refusal_window >= REFUSAL_WINDOW_MS) {
        peers->refusal_window = now;
        peers->refusals = 0;
    }
    if ((link->up && peers_find(peers, link->id) != NULL) || peers->refusals++ < LIMIT_PEER_REFUSALS)
        peers_report(peers, link->id, false, cause == NULL, cause);
}

/* Schedules the next attempt. The first attempt after losing a link is immediate, because its result distinguishes an
 * exited process from a broken link. A short-lived link gets the backoff instead, because otherwise both sides could
 * reconnect in a tight loop. */
static void schedule_retry(struct transport_peer *peer, bool lost)
{
    if (lost && uv_now(peer->peers->loop) - peer->up_at >= STEADY_MS)
        CHECK(uv_timer_start(&peer->retry, on_retry, 0, 0) == 0);
    else
        retry_later(peer);
}

/* Calls on_gone if the peer's process appears to have exited. A live process has a link to this node, listens on its
 * port, or both. */
static void detect_exited_peer(struct peers *peers, uint64_t id)
{
    struct transport_peer *peer = peers_find(peers, id);
    if (peers->closing || peer == NULL || !peer->known || !peer->refused || peers_find_incoming(peers, id) != NULL)
        return;
    peer->known = false;
    if (peers->handler.on_gone != NULL)
        peers->handler.on_gone(peers->arg, id);
}

/* If the peer has two outgoing links and `link` is one of them, makes the other one current and returns true. */
static bool switch_to_other_link(struct peer_link *link)
{
    struct transport_peer *peer = link->peer;
    if (peer == NULL || peer->next == NULL)
        return false;
    if (link == peer->out)
        peer->out = peer->next;
    peer->next = NULL;
    return true;
}

static void on_close(struct stream *stream, const struct lapse_error *cause)
{
    struct peer_link *link = stream->owner;
    const struct lapse_error *reason = link->close_reason.code != LAPSE_OK ? &link->close_reason : cause;
    link->ending = true;
    if (switch_to_other_link(link)) {
        link_free(link);
        return;
    }
    if (link->outgoing)
        report_outgoing(link, reason);
    else if (!link->up || peers_find_incoming(link->peers, link->id) == NULL)
        /* A link that a newer link of the peer has replaced is not reported, because the newer link was. */
        peers_report_incoming(link, reason);
    /* The report's callback may have removed the peer or closed all peers. */
    struct transport_peer *peer = link->peer;
    if (peer != NULL) {
        peer->out = NULL;
        peer->refused = tls_stream_was_refused(stream);
        if (!link->peers->closing)
            schedule_retry(peer, link->up);
    }
    if (link->id != 0)
        detect_exited_peer(link->peers, link->id);
    link_free(link);
}

static const struct stream_handler link_handler = {peers_link_opened, peers_link_data, NULL, on_close};

static lapse_result connect_link(struct peer_link *link, struct lapse_error *error)
{
    struct peers *peers = link->peers;
    char expect[LIMIT_PRINCIPAL + 1];
    peers_principal(peers, link->id, expect);
    return tls_connect(peers->loop, link->peer->host, link->peer->port, expect, peers->identity, &peers->tls,
                       link_handler, link, &link->stream, error);
}

static void dial_peer(struct transport_peer *peer)
{
    struct peers *peers = peer->peers;
    struct lapse_error error = {0};
    struct peer_link *link = link_new(peers, peer);
    if (lapse_is_ok(connect_link(link, &error))) {
        peer->out = link;
        return;
    }
    report_outgoing(link, &error);
    peer = link->peer;
    link_free(link);
    if (peer != NULL && !peers->closing)
        retry_later(peer);
}

/* --- Certificate renewal ------------------------------------------------------------------------------------------ */

static bool can_send(const struct transport_peer *peer)
{
    return peer->out != NULL && peer->out->up && !peer->out->ending;
}

/* Dials a replacement for the peer's outgoing link. If that fails, the old link stays up for as long as its
 * certificates are valid. */
static void renew_link(struct transport_peer *peer)
{
    struct lapse_error error;
    if (!can_send(peer) || peer->next != NULL || peer->peers->closing)
        return;
    struct peer_link *link = link_new(peer->peers, peer);
    if (lapse_is_ok(connect_link(link, &error)))
        peer->next = link;
    else
        link_free(link);
}

void peers_follow_renewal(struct peers *peers, uint64_t id, struct validity certificate)
{
    struct transport_peer *peer = peers_find(peers, id);
    if (peer != NULL && can_send(peer) && peer->out->certificate.until_s != certificate.until_s)
        renew_link(peer);
}

void peers_link_take_over(struct peer_link *link)
{
    struct transport_peer *peer = link->peer;
    struct peer_link *old = peer->out;
    if (link != peer->next)
        return;
    peer->out = link;
    peer->next = NULL;
    old->peer = NULL;
    old->up = false; /* Do not report its closing. */
    peers_link_end(old, LAPSE_UNAVAILABLE, "a new link has replaced this one");
}

static bool on_accept(void *arg, struct stream *stream, const char *address)
{
    struct peers *peers = arg;
    (void)address;
    if (peers->closing)
        return false;
    struct peer_link *link = link_new(peers, NULL);
    link->stream = stream;
    stream_set_handler(stream, link_handler, link);
    return true;
}

static void on_idle_check(uv_timer_t *timer)
{
    struct peers *peers = timer->data;
    uint64_t now = uv_now(peers->loop);
    struct peer_link *link;
    LIST_FOREACH (link, &peers->links, entry)
        if (!link->up && !link->ending && link->stream != NULL && now - link->created_ms > HELLO_MS)
            peers_link_end(link, LAPSE_DEADLINE_EXCEEDED, "timed out waiting for the peer's Hello");
}

/* --- Public functions --------------------------------------------------------------------------------------------- */

lapse_result peers_check_certificate(uint64_t node_id, const struct tls_identity *identity, struct lapse_error *error)
{
    char wanted[LIMIT_PRINCIPAL + 1];
    (void)snprintf(wanted, sizeof wanted, "spiffe://%s/lapse/node/%llu", tls_identity_domain(identity),
                   (unsigned long long)node_id);
    if (strcmp(wanted, tls_identity_principal(identity)) == 0)
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "the certificate is for %s, but this is node %llu, which needs a certificate for %s",
                      tls_identity_principal(identity), (unsigned long long)node_id, wanted);
}

static lapse_result check_options(const struct peers_options *options, struct tls_identity *identity,
                                  struct lapse_error *error)
{
    if (options->node_id == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid node id: it must be at least 1");
    if (options->cluster != NULL && strlen(options->cluster) >= CLUSTER_ID_SIZE)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the cluster id is longer than %d bytes", CLUSTER_ID_SIZE - 1);
    return peers_check_certificate(options->node_id, identity, error);
}

static struct peers *peers_new(uv_loop_t *loop, const struct peers_options *options, struct tls_identity *identity,
                               const struct peers_handler *handler, void *arg)
{
    struct peers *peers = mem_calloc(1, sizeof *peers);
    peers->loop = loop;
    peers->node_id = options->node_id;
    CHECK(slice_to_cstr(slice_str(options->cluster), peers->cluster, sizeof peers->cluster));
    CHECK(RAND_bytes((unsigned char *)&peers->instance, sizeof peers->instance) == 1);
    peers->random = options->seed;
    peers->login_port = options->login_port;
    peers->directory_id = options->directory_id;
    peers->position = peers->found = options->position;
    peers->last_index = peers->found_last_index = options->last_index;
    (void)snprintf(peers->release, sizeof peers->release, "%s", options->release == NULL ? "" : options->release);
    (void)snprintf(peers->client_endpoint, sizeof peers->client_endpoint, "%s",
                   options->client_endpoint == NULL ? "" : options->client_endpoint);
    peers->queue_max = options->queue_max == 0 ? QUEUE_MAX : options->queue_max;
    peers->retry_ms_max = options->retry_ms_max == 0 ? RETRY_MS_MAX : options->retry_ms_max;
    peers->tls = (struct tls_options){.alpn = ALPN,
                                      .syn_interval_ms = SYN_INTERVAL_MS,
                                      .stall_timeout_ms = STALL_MS,
                                      .send_max = peers->queue_max,
                                      .pending_max =
                                          options->pending_max == 0 ? LIMIT_PENDING_CONNECTIONS : options->pending_max,
                                      .urgent = true};
    peers->identity = tls_identity_ref(identity);
    peers->handler = *handler;
    peers->arg = arg;
    LIST_INIT(&peers->peers);
    LIST_INIT(&peers->links);
    return peers;
}

lapse_result peers_start(uv_loop_t *loop, const struct peers_options *options, struct tls_identity *identity,
                         const struct peers_handler *handler, void *arg, struct peers **peers,
                         struct lapse_error *error)
{
    lapse_result result = check_options(options, identity, error);
    if (!lapse_is_ok(result))
        return result;
    struct peers *created = peers_new(loop, options, identity, handler, arg);
    result = tls_listen(loop, options->listen_host, options->listen_port, TLS_PORT_ALONE, identity, &created->tls,
                        on_accept, created, &created->listener, error);
    if (!lapse_is_ok(result)) {
        tls_identity_unref(created->identity);
        free(created);
        return result;
    }
    CHECK(uv_timer_init(loop, &created->idle_check) == 0);
    created->idle_check.data = created;
    CHECK(uv_timer_start(&created->idle_check, on_idle_check, IDLE_CHECK_MS, IDLE_CHECK_MS) == 0);
    created->alive = 2; /* The listener and the timer. */
    *peers = created;
    return result;
}

uint16_t peers_port(const struct peers *peers)
{
    return tls_listener_port(peers->listener);
}

/* Parses "host:port" or "[IPv6]:port". */
static lapse_result parse_address(const char *address, char host[HOST_SIZE], uint16_t *port, struct lapse_error *error)
{
    const struct host_port_parts parts = host_port_split(slice_str(address));
    if (parts.port <= 0 || parts.host.len == 0 || !slice_to_cstr(parts.host, host, HOST_SIZE))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%s\" is not an address; use host:port", address);
    *port = (uint16_t)parts.port;
    return lapse_ok();
}

static struct transport_peer *peer_new(struct peers *peers, uint64_t id)
{
    struct transport_peer *peer = mem_calloc(1, sizeof *peer);
    peer->peers = peers;
    peer->id = id;
    CHECK(uv_timer_init(peers->loop, &peer->retry) == 0);
    peer->retry.data = peer;
    LIST_INSERT_HEAD(&peers->peers, peer, entry);
    peers->alive++;
    return peer;
}

lapse_result peers_set(struct peers *peers, uint64_t id, const char *address, struct lapse_error *error)
{
    char host[HOST_SIZE];
    uint16_t port = 0;
    lapse_result result = parse_address(address, host, &port, error);
    if (!lapse_is_ok(result) || id == peers->node_id || peers->closing)
        return result;
    struct transport_peer *peer = peers_find(peers, id);
    if (peer != NULL && strcmp(peer->host, host) == 0 && peer->port == port)
        return result;
    if (peer == NULL)
        peer = peer_new(peers, id);
    CHECK(slice_to_cstr(slice_str(host), peer->host, sizeof peer->host));
    peer->port = port;
    peer->retry_ms = 0;
    if (peer->next != NULL)
        peers_link_end(peer->next, LAPSE_CANCELLED, "the peer's address has changed");
    if (peer->out != NULL) /* on_close then dials the new address. */
        peers_link_end(peer->out, LAPSE_CANCELLED, "the peer's address has changed");
    else
        CHECK(uv_timer_start(&peer->retry, on_retry, 0, 0) == 0);
    return result;
}

static void on_peer_closed(uv_handle_t *handle)
{
    struct transport_peer *peer = handle->data;
    struct peers *peers = peer->peers;
    free(peer);
    release_peers(peers);
}

static void close_removed_link(struct peer_link *link)
{
    if (link == NULL)
        return;
    link->peer = NULL;
    peers_link_end(link, LAPSE_CANCELLED, "the peer was removed");
}

static void peer_remove(struct transport_peer *peer)
{
    LIST_REMOVE(peer, entry);
    close_removed_link(peer->out);
    close_removed_link(peer->next);
    uv_close((uv_handle_t *)&peer->retry, on_peer_closed);
}

void peers_remove(struct peers *peers, uint64_t id)
{
    struct transport_peer *peer = peers_find(peers, id);
    struct peer_link *incoming = peers_find_incoming(peers, id);
    if (peer != NULL)
        peer_remove(peer);
    if (incoming != NULL)
        peers_link_end(incoming, LAPSE_CANCELLED, "the peer was removed");
}

void peers_send(struct peers *peers, uint64_t to, struct slice frame)
{
    struct transport_peer *peer = peers_find(peers, to);
    CHECK(frame.len > 0 && frame.len <= LIMIT_PEER_FRAME);
    if (peer != NULL && !peers->closing && can_send(peer))
        (void)peers_link_write(peer->out, frame);
}

void peers_set_position(struct peers *peers, struct log_position position)
{
    peers->position = position;
    peers->last_index = max_u64(peers->last_index, position.index);
}

void peers_set_health(struct peers *peers, const struct peer_health *health)
{
    peers->health = *health;
}

bool peers_last_hello(const struct peers *peers, uint64_t id, struct peer_last_hello *hello)
{
    const struct transport_peer *peer = peers_find(peers, id);
    if (peer == NULL || !can_send(peer))
        return false;
    *hello = peer->out->last_hello;
    return true;
}

void peers_send_position(struct peers *peers)
{
    struct peer_link *link;
    LIST_FOREACH (link, &peers->links, entry)
        if (link->up && !link->ending && !link->outgoing)
            peers_link_hello(link, "");
}

void peers_send_points(struct peers *peers, struct slice report)
{
    peers->points = report;
    peers_send_position(peers);
    peers->points = (struct slice){0};
}

void peers_set_identity(struct peers *peers, struct tls_identity *identity)
{
    struct tls_identity *old = peers->identity;
    struct peer_link *link;
    struct transport_peer *peer;
    bool renewed = !tls_identity_same_certificate(old, identity);
    peers->identity = tls_identity_ref(identity);
    tls_identity_unref(old);
    tls_listener_set_identity(peers->listener, identity);
    LIST_FOREACH (link, &peers->links, entry)
        if (link->up && !link->ending && !tls_stream_still_valid(link->stream, identity))
            peers_link_end(link, LAPSE_UNAUTHENTICATED,
                           "the peer's certificate is not valid under the reloaded TLS configuration");
    LIST_FOREACH (peer, &peers->peers, entry)
        if (renewed)
            renew_link(peer);
}

const char *peers_client_endpoint(const struct peers *peers, uint64_t id)
{
    const struct transport_peer *peer = peers_find(peers, id);
    return id == peers->node_id ? peers->client_endpoint : peer != NULL ? peer->client_endpoint : "";
}

const struct tls_identity *peers_identity(const struct peers *peers)
{
    return peers->identity;
}

bool peers_certificate(const struct peers *peers, uint64_t id, struct validity *certificate)
{
    const struct transport_peer *peer = peers_find(peers, id);
    if (id != peers->node_id && (peer == NULL || peer->certificate.until_s == 0))
        return false;
    *certificate = id == peers->node_id ? tls_identity_validity(peers->identity) : peer->certificate;
    return true;
}

uint16_t peers_login_port(const struct peers *peers, uint64_t id)
{
    const struct transport_peer *peer = peers_find(peers, id);
    return id == peers->node_id ? peers->login_port : peer != NULL ? peer->login_port : 0;
}

bool peers_program(const struct peers *peers, uint64_t id, struct peer_program *program)
{
    const struct transport_peer *peer = peers_find(peers, id);
    if (peer == NULL || peer->level == 0)
        return false;
    *program = (struct peer_program){peer->level, peer->release};
    return true;
}

bool peers_is_up(const struct peers *peers, uint64_t id, bool outgoing)
{
    const struct transport_peer *peer = peers_find(peers, id);
    return outgoing ? peer != NULL && can_send(peer) : peers_find_incoming(peers, id) != NULL;
}

static void on_listener_closed(void *arg)
{
    release_peers(arg);
}

static void on_idle_check_closed(uv_handle_t *handle)
{
    release_peers(handle->data);
}

void peers_close(struct peers *peers, void (*closed)(void *arg), void *arg)
{
    struct peer_link *link;
    CHECK(!peers->closing);
    peers->closing = true;
    peers->closed = closed;
    peers->closed_arg = arg;
    while (!LIST_EMPTY(&peers->peers))
        peer_remove(LIST_FIRST(&peers->peers));
    LIST_FOREACH (link, &peers->links, entry)
        peers_link_end(link, LAPSE_CANCELLED, "this node is stopping");
    tls_listener_close(peers->listener, on_listener_closed, peers);
    uv_close((uv_handle_t *)&peers->idle_check, on_idle_check_closed);
}

void peers_free(struct peers *peers)
{
    if (peers == NULL)
        return;
    CHECK(peers->closing && peers->alive == 0);
    tls_identity_unref(peers->identity);
    free(peers);
}
