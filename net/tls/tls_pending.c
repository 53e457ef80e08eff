/* Pending connections, whose peer the owner has not identified yet. They share a limited number of slots, each for a
 * short time.
 *
 *   accepted --> handshake --> open --tls_stream_mark_known--> known: subject to the owner's limits instead
 *        \___________\___________\____> timed out or evicted
 *
 * A new connection is never refused. If all slots are in use, it evicts a connection of the network that has the most,
 * so a client that opens thousands of connections evicts only its own. Within that network, the connection with the
 * least progress is evicted: first one that has sent nothing or is late (tls_handshakes.c), then one in its handshake,
 * then one with a valid certificate. Ties go to the oldest.
 *
 * When all clients of a failed node reconnect at once, they must not evict each other. A connection that is not late is
 * therefore protected for a grace period, and while its input waits to be processed. New connections wait in the
 * kernel's backlog in the meantime. The grace period is longer during a reconnect burst (tls_listener_extend_burst),
 * and for a handshake that had to wait. Otherwise evicted clients would keep restarting their handshakes and exhaust
 * the CPUs, and none would complete. */
#include "net/tls/tls_internal.h"

#include "base/minmax.h"

/* A connection that has sent nothing gets the eviction grace period divided by this number, because a real client sends
 * its first bytes immediately. */
#define SILENT_GRACE_DIVISOR 12u
/* Factor by which a reconnect burst extends the eviction grace period. A burst lasts while clients are admitted fast
 * enough to free all slots within the extended period. */
#define BURST_GRACE_FACTOR 8u
/* Maximum time for which a reconnect burst continues after the last client was admitted, as a multiple of the normal
 * grace period. */
#define BURST_PERIODS_MAX 4u
/* Maximum additional time for a handshake that had to wait, as a multiple of the normal grace period. */
#define OVERLOAD_PERIODS_MAX 4u

void tls_pending_init(struct tls_pending_set *pending, const struct tls_settings *settings)
{
    *pending = (struct tls_pending_set){.max = settings->pending_max, .grace_ms = settings->pending_grace_ms};
    TAILQ_INIT(&pending->all);
}

enum progress { PROGRESS_NONE, PROGRESS_DATA, PROGRESS_CERTIFICATE, PROGRESS_PROTECTED };

/* Returns true if the connection may be evicted. It is protected for at least two loop iterations, because its first
 * bytes are read in the iteration after accept. */
static bool is_past_grace_period(const struct tls_stream *stream)
{
    uint64_t now = uv_now(stream->loop->loop), age_ms = now - stream->accepted_at;
    uint32_t grace_ms = stream->pending->grace_ms * (now < stream->pending->burst_until ? BURST_GRACE_FACTOR : 1);
    return stream->held.len == 0 && stream->loop->iteration > stream->accepted_iteration + 1 &&
           age_ms >= (stream->has_sent_data ? grace_ms + stream->grace_extension_ms : grace_ms / SILENT_GRACE_DIVISOR);
}

static enum progress get_progress(const struct tls_stream *stream)
{
    if (stream->state > TLS_OPEN || stream->step_kind == TLS_STEP_LATE)
        return PROGRESS_NONE;
    if (!is_past_grace_period(stream))
        return PROGRESS_PROTECTED;
    return stream->state == TLS_OPEN ? PROGRESS_CERTIFICATE : stream->has_sent_data ? PROGRESS_DATA : PROGRESS_NONE;
}

static bool is_evicted_before(const struct tls_pending_set *pending, const struct tls_stream *a,
                              const struct tls_stream *b)
{
    uint32_t of_a = pending->by_network[a->network], of_b = pending->by_network[b->network];
    return of_a != of_b ? of_a > of_b : get_progress(a) < get_progress(b);
}

bool tls_pending_find_slot(const struct tls_pending_set *pending, struct tls_stream **evicted)
{
    *evicted = NULL;
    if (pending->n < pending->max || pending->max == 0)
        return true;
    struct tls_stream *stream, *first = TAILQ_FIRST(&pending->all);
    TAILQ_FOREACH (stream, &pending->all, pending_entry)
        if (is_evicted_before(pending, stream, first))
            first = stream;
    if (get_progress(first) == PROGRESS_PROTECTED)
        return false;
    *evicted = first;
    return true;
}

void tls_pending_add(struct tls_pending_set *pending, struct tls_stream *stream, const struct sockaddr *address)
{
    if (pending->max == 0)
        return;
    stream->pending = pending;
    stream->accepted_at = uv_now(stream->loop->loop);
    stream->accepted_iteration = stream->loop->iteration;
    stream->network = peer_network(address) % PEER_NETWORKS;
    pending->by_network[stream->network]++;
    pending->n++;
    TAILQ_INSERT_TAIL(&pending->all, stream, pending_entry);
}

void tls_pending_set_address(struct tls_stream *stream, const struct sockaddr *address)
{
    if (stream->pending == NULL)
        return;
    stream->pending->by_network[stream->network]--;
    stream->network = peer_network(address) % PEER_NETWORKS;
    stream->pending->by_network[stream->network]++;
}

/* The time that the server made the client wait does not count against the grace period. It also predicts that the
 * remaining steps will be slow, so the period grows by that time. */
void tls_pending_extend_grace(struct tls_stream *stream)
{
    if (stream->pending == NULL)
        return;
    int64_t waited_ms = (int64_t)(uv_now(stream->loop->loop) - stream->step_queued_at);
    stream->grace_extension_ms =
        (uint32_t)(waited_ms + min_i64(waited_ms, OVERLOAD_PERIODS_MAX * stream->pending->grace_ms));
}

void tls_pending_remove(struct tls_stream *stream)
{
    struct tls_pending_set *pending = stream->pending;
    if (pending == NULL)
        return;
    stream->pending = NULL;
    pending->by_network[stream->network]--;
    pending->n--;
    TAILQ_REMOVE(&pending->all, stream, pending_entry);
}

void tls_pending_close(struct tls_pending_set *pending)
{
    while (!TAILQ_EMPTY(&pending->all))
        tls_pending_remove(TAILQ_FIRST(&pending->all));
}

void tls_listener_extend_burst(struct tls_listener *listener)
{
    struct tls_pending_set *pending = &listener->pending;
    int64_t now = (int64_t)uv_now(listener->loop->loop), grace_ms = pending->grace_ms;
    int64_t until = max_i64((int64_t)pending->burst_until, now) + BURST_GRACE_FACTOR * grace_ms / pending->max;
    pending->burst_until = (uint64_t)min_i64(until, now + BURST_PERIODS_MAX * grace_ms);
}

void tls_stream_mark_known(struct stream *stream)
{
    struct tls_stream *tls = (struct tls_stream *)stream;
    if (tls->pending == NULL || tls->state != TLS_OPEN)
        return;
    tls_pending_remove(tls);
    tls_stream_set_deadline(tls, 0);
}
