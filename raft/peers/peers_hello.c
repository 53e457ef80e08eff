/* The protocol on a link: the exchange of Hellos, the checks by which either side rejects the other, and the frames
 * that follow. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "proto/command/levels.h"
#include "raft/limits.h"
#include "raft/peers/peers_internal.h"

static void mark_link_up(struct peer_link *link)
{
    link->up = true;
    struct transport_peer *peer = peers_find(link->peers, link->id);
    if (peer != NULL)
        peer->certificate = link->certificate;
    link->reader.max = LIMIT_PEER_FRAME;
    if (!link->outgoing)
        tls_stream_mark_known(link->stream);
    if (link->peer != NULL) {
        peers_link_take_over(link);
        link->peer->retry_ms = 0;
        link->peer->last_error[0] = '\0';
        link->peer->known = true;
        link->peer->refused = false;
        link->peer->up_at = uv_now(link->peers->loop);
        peers_report(link->peers, link->id, true, true, NULL);
    } else {
        peers_dial_soon(link->peers, link->id);
        peers_follow_renewal(link->peers, link->id, link->certificate);
        peers_report_incoming(link, NULL);
    }
}

bool peers_link_write(struct peer_link *link, struct slice payload)
{
    uint8_t header[PEER_FRAME_HEADER];
    /* Queue both the header and the payload, or neither, because a partial frame would corrupt the stream. */
    if (stream_pending(link->stream) + sizeof header + payload.len > link->peers->queue_max)
        return false;
    peer_frame_header((uint32_t)payload.len, header);
    if (!lapse_is_ok(stream_write(link->stream, slice_of(header, sizeof header))))
        return false;
    if (lapse_is_ok(stream_write(link->stream, payload)))
        return true;
    peers_link_end(link, LAPSE_INTERNAL, "only part of a frame could be queued");
    return false;
}

void peers_link_hello(struct peer_link *link, const char *refusal)
{
    struct buf bytes;
    const struct peers *peers = link->peers;
    struct peer_hello hello = {.version = PEER_PROTOCOL_VERSION,
                               .cluster = slice_str(peers->cluster),
                               .node = peers->node_id,
                               .instance = peers->instance,
                               .refusal = slice_str(refusal),
                               .directory_id = peers->directory_id,
                               .position = peers->position,
                               .login_port = peers->login_port,
                               .found = peers->found,
                               .last_index = refusal[0] != '\0' ? peers->last_index : 0,
                               .health = peers->health,
                               .points = peers->points,
                               .level = level_newest(),
                               .release = slice_str(peers->release),
                               .client_endpoint = slice_str(peers->client_endpoint)};
    if (refusal[0] == '\0' && peers_find(peers, link->id) != NULL && peers->handler.members != NULL)
        hello.members = peers->handler.members(peers->arg, &hello.members_index);
    if (hello.members.len > PEER_MEMBERS_MAX)
        hello.members = slice_of(NULL, 0);
    /* Some members could exceed the limit of a link's first frame, so only the later reports include them. */
    if (!link->up && hello.health.audit.n_gaps > 0)
        hello.health.audit = (struct audit_inventory){0};
    if (!link->up) {
        hello.health.serving_since_s = 0;
        hello.health.crls.n_cas = 0;
        hello.health.webhooks.is_known = false;
    }
    buf_init(&bytes, link->up ? LIMIT_PEER_FRAME : LIMIT_PEER_HELLO);
    lapse_result result = peer_hello_encode(&hello, &bytes);
    CHECK(lapse_is_ok(result));
    (void)peers_link_write(link, buf_slice(&bytes)); /* On failure, the stream is already closing and reports why. */
    buf_free(&bytes);
}

/* Rejects an incoming link and sends the reason to the other side. */
static void reject_incoming(struct peer_link *link, const struct lapse_error *cause)
{
    peers_link_hello(link, cause->code == LAPSE_DATA_LOSS ? PEER_REFUSAL_ROLLED_BACK : cause->message);
    link->ending = true;
    link->close_reason = *cause;
    stream_close(link->stream, NULL);
}

static lapse_result check_hello(const struct peer_link *link, const struct peer_hello *hello, struct lapse_error *error)
{
    const struct peers *peers = link->peers;
    unsigned long long node = hello->node, wanted = link->id;
    if (hello->version != PEER_PROTOCOL_VERSION)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "the peer uses version %llu of the peer protocol, but this node uses version %d; upgrade all "
                          "nodes, one at a time",
                          (unsigned long long)hello->version, PEER_PROTOCOL_VERSION);
    if (hello->refusal.len > 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "node %llu refused the connection: %.*s", wanted,
                          (int)hello->refusal.len, (const char *)hello->refusal.data);
    if (hello->node != link->id)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED,
                          "the peer claims to be node %llu, but its certificate is for node %llu", node, wanted);
    if (hello->cluster.len > 0 && peers->cluster[0] != '\0' && !slice_equal(hello->cluster, slice_str(peers->cluster)))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "node %llu belongs to cluster %.*s, but this node belongs to cluster %s", node,
                          (int)hello->cluster.len, (const char *)hello->cluster.data, peers->cluster);
    return lapse_ok();
}

/* Returns whether this link is incoming, and another process is already connected with the same identity. */
static bool is_duplicate(const struct peer_link *link, const struct peer_hello *hello)
{
    const struct peer_link *first = peers_find_incoming(link->peers, link->id);
    return !link->outgoing && first != NULL && first->instance != hello->instance;
}

/* Allows only one live process per identity. */
static lapse_result check_single_process(const struct peer_link *link, const struct peer_hello *hello,
                                         struct lapse_error *error)
{
    if (link->id == link->peers->node_id)
        return lapse_fail(error, LAPSE_ALREADY_EXISTS,
                          "the peer claims this node's id %llu: two processes have its identity; stop one of them",
                          (unsigned long long)link->id);
    if (is_duplicate(link, hello))
        return lapse_fail(error, LAPSE_ALREADY_EXISTS, "another process is connected as node %llu; stop one of the two",
                          (unsigned long long)link->id);
    return lapse_ok();
}

/* Checks a node that was not added with peers_set, which is either joining or was removed. */
static lapse_result check_unconfigured_node(const struct peer_link *link, const struct peer_hello *hello,
                                            struct lapse_error *error)
{
    const struct peers *peers = link->peers;
    if (peers->handler.was_removed == NULL || !peers->handler.was_removed(peers->arg, link->id, hello->directory_id))
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION, PEER_REFUSAL_REMOVED);
}

static struct directory_claim claim_of(const struct peer_hello *hello)
{
    return (struct directory_claim){hello->directory_id, hello->instance, hello->position, hello->found};
}

static lapse_result check_directory(const struct peer_link *link, const struct peer_hello *hello,
                                    struct lapse_error *error)
{
    const struct directory_claim claim = claim_of(hello);
    const struct peers *peers = link->peers;
    if (peers->closing)
        return lapse_ok();
    if (peers_find(peers, link->id) == NULL)
        return check_unconfigured_node(link, hello, error);
    if (peers->handler.on_directory == NULL)
        return lapse_ok();
    return peers->handler.on_directory(peers->arg, link->id, &claim, error);
}

/* Records the peer's release and feature level, even if it is then rejected, because operators need them during an
 * upgrade. */
static void record_program(const struct peer_link *link, const struct peer_hello *hello)
{
    struct transport_peer *peer = peers_find(link->peers, link->id);
    if (peer == NULL || hello->node != link->id || is_duplicate(link, hello))
        return;
    peer->level = (uint32_t)hello->level;
    peer->login_port = (uint16_t)hello->login_port;
    CHECK(slice_to_cstr(hello->release, peer->release, sizeof peer->release));
}

static lapse_result check_level(const struct peer_link *link, const struct peer_hello *hello, struct lapse_error *error)
{
    const struct peers *peers = link->peers;
    uint32_t level = (uint32_t)hello->level;
    if (peers->closing || peers->handler.is_too_old == NULL || !peers->handler.is_too_old(peers->arg, level))
        return lapse_ok();
    if (!link->outgoing)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, PEER_REFUSAL_TOO_OLD);
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "node %llu does not support the cluster's feature level; upgrade that node",
                      (unsigned long long)link->id);
}

/* Returns true if the peer rejects this node's data directory as recreated. The peer's record may itself be that of an
 * empty directory, so the refusal counts only if the peer has more entries than this node had at its start. */
static bool is_refused_as_recreated(const struct peers *peers, const struct peer_hello *hello)
{
    char refusal[PEER_REFUSAL_MAX];
    (void)snprintf(refusal, sizeof refusal, "node %llu" PEER_REFUSAL_RECREATED, (unsigned long long)peers->node_id);
    return slice_equal(hello->refusal, slice_str(refusal)) && hello->last_index > peers->found_last_index;
}

/* Closes an outgoing link whose Hello failed a check or contained a refusal, and reports refusals that require
 * action. */
static void close_outgoing(struct peer_link *link, const struct peer_hello *hello, const struct lapse_error *cause)
{
    const struct peers *peers = link->peers;
    bool removed = slice_equal(hello->refusal, slice_str(PEER_REFUSAL_REMOVED));
    bool too_old = slice_equal(hello->refusal, slice_str(PEER_REFUSAL_TOO_OLD));
    const struct peers_handler *handler = &peers->handler;
    peers_link_end(link, cause->code, cause->message);
    if (peers->closing)
        return;
    if (handler->has_directory_changed != NULL &&
        handler->has_directory_changed(peers->arg, link->id, hello->directory_id))
        return;
    if (is_refused_as_recreated(peers, hello) && handler->on_recreated != NULL)
        handler->on_recreated(peers->arg, link->id);
    if ((removed || too_old) && handler->on_rejected != NULL)
        handler->on_rejected(peers->arg, link->id, removed);
    if (slice_equal(hello->refusal, slice_str(PEER_REFUSAL_ROLLED_BACK)) && handler->on_put_back != NULL)
        handler->on_put_back(peers->arg, link->id);
}

static void report_members(const struct peer_link *link, const struct peer_hello *hello)
{
    const struct peers *peers = link->peers;
    if (hello->members.len > 0 && peers->handler.on_members != NULL && !peers->closing)
        peers->handler.on_members(peers->arg, link->id, hello->members_index, hello->members);
}

static void record_hello(struct peer_link *link, const struct peer_hello *hello)
{
    link->last_hello = (struct peer_last_hello){hello->position, hello->health, uv_now(link->peers->loop)};
}

static void handle_hello(struct peer_link *link, struct slice frame)
{
    struct peer_hello hello = {0};
    struct lapse_error error = {0};
    lapse_result result = peer_hello_decode(frame, &hello, &error);
    if (lapse_is_ok(result))
        result = check_hello(link, &hello, &error);
    record_program(link, &hello);
    if (lapse_is_ok(result))
        result = check_level(link, &hello, &error);
    if (lapse_is_ok(result) && !link->outgoing)
        result = check_single_process(link, &hello, &error);
    /* This check must be the last one, because it records the process as the owner of the data directory. */
    if (lapse_is_ok(result))
        result = check_directory(link, &hello, &error);
    if (!lapse_is_ok(result)) {
        if (link->outgoing)
            close_outgoing(link, &hello, &error);
        else
            reject_incoming(link, &error);
        return;
    }
    struct peer_link *previous = link->outgoing ? NULL : peers_find_incoming(link->peers, link->id);
    if (previous != NULL)
        peers_link_end(previous, LAPSE_UNAVAILABLE, "the peer reconnected");
    link->instance = hello.instance;
    record_hello(link, &hello);
    CHECK(slice_to_cstr(hello.cluster, link->cluster, sizeof link->cluster));
    if (!link->outgoing)
        peers_link_hello(link, "");
    struct transport_peer *peer = peers_find(link->peers, link->id);
    if (peer != NULL)
        CHECK(slice_to_cstr(hello.client_endpoint, peer->client_endpoint, sizeof peer->client_endpoint));
    mark_link_up(link);
    report_members(link, &hello);
}

/* Handles a frame on an established outgoing link, where the peer may send only Hello frames that report its log
 * position and its health. */
static void handle_progress(struct peer_link *link, struct slice frame)
{
    const struct peers *peers = link->peers;
    struct peer_hello hello = {0};
    if (!lapse_is_ok(peer_hello_decode(frame, &hello, NULL)) || hello.instance != link->instance) {
        peers_link_end(link, LAPSE_INVALID_ARGUMENT,
                       "the peer sent an unexpected frame on this node's outgoing connection");
        return;
    }
    const struct directory_claim claim = claim_of(&hello);
    const bool has_advanced = log_position_is_behind(link->last_hello.position, hello.position);
    record_hello(link, &hello);
    if (has_advanced && peers->handler.on_progress != NULL && !peers->closing)
        peers->handler.on_progress(peers->arg, link->id, &claim);
    if (hello.points.len > 0 && peers->handler.on_points != NULL && !peers->closing)
        peers->handler.on_points(peers->arg, link->id, hello.points);
    report_members(link, &hello);
}

static bool on_frame(void *arg, struct slice frame)
{
    struct peer_link *link = arg;
    if (!link->up) {
        handle_hello(link, frame);
    } else if (link->outgoing) {
        handle_progress(link, frame);
    } else {
        const struct peers *peers = link->peers;
        struct lapse_error error;
        if (peers->handler.on_frame != NULL &&
            !lapse_is_ok(peers->handler.on_frame(peers->arg, link->id, frame, &error)))
            peers_link_end(link, error.code, error.message);
    }
    return !link->ending;
}

void peers_link_data(struct stream *stream, struct slice bytes)
{
    struct peer_link *link = stream->owner;
    struct lapse_error error;
    if (link->ending)
        return;
    if (!lapse_is_ok(peer_frame_reader_feed(&link->reader, bytes, on_frame, link, &error)))
        peers_link_end(link, error.code, error.message);
}

/* Returns the ID in "spiffe://DOMAIN/lapse/node/ID", or 0 unless the principal has exactly that canonical form. */
static uint64_t node_of_principal(const struct peers *peers, const char *principal)
{
    char spelled[LIMIT_PRINCIPAL + 1];
    const char *slash = strrchr(principal, '/');
    uint64_t id = slash == NULL ? 0 : strtoull(slash + 1, NULL, 10);
    peers_principal(peers, id, spelled);
    return strcmp(spelled, principal) == 0 ? id : 0;
}

void peers_link_opened(struct stream *stream, const struct stream_peer *remote)
{
    struct peer_link *link = stream->owner;
    if (link->ending)
        return;
    link->certificate = remote->validity;
    if (link->outgoing) {
        peers_link_hello(link, "");
        return;
    }
    link->id = node_of_principal(link->peers, remote->principal);
    if (link->id == 0) {
        char text[LAPSE_ERROR_MESSAGE_SIZE];
        (void)snprintf(text, sizeof text, "%s is not a node: this port is for nodes only", remote->principal);
        peers_link_end(link, LAPSE_PERMISSION_DENIED, text);
    }
}
