/* Connections whose peer is not known yet ("strangers"): all of them share a few slots, each for a short time.
 *
 *   accepted --> handshake --> open --tls_stream_welcome--> known: counts for its owner's limits, not here
 *        \___________\___________\____> it times out, or is evicted
 *
 * A new connection is never refused. When all slots are taken, it evicts a connection of the network that has the most,
 * so a client that opens thousands only evicts its own. Among those, the one that has made the least progress is
 * evicted: a silent one before one in its handshake, and that before one with a valid certificate. Among equals it is
 * the oldest.
 *
 * When all clients of a dead node arrive at once, they must not evict each other: a connection that has sent something
 * is safe for a moment, and so is one that waits for us. Meanwhile the others wait in the kernel, unaccepted. In a
 * crowd (tls_listener_crowd_goes_on) that moment is longer: an evicted client begins again, so many slow ones would use up
 * the processors, and nobody would get in. */
#include "net/tls/tls_internal.h"

#include "base/minmax.h"

/* The first word comes right behind the connection: it has this part of the time to talk. */
#define BEGIN_PART 12u
/* In a crowd everybody has so many times as long. It is a crowd while it turns all slots over within that time. */
#define CROWD_TIMES 8u
/* A crowd that stops coming is over after so many times the usual moment, at most. */
#define CROWD_AHEAD 4u

void tls_strangers_init(struct tls_strangers *strangers, const struct tls_settings *settings)
{
    *strangers = (struct tls_strangers){.max = settings->strangers_max, .talk_ms = settings->stranger_talk_ms};
    TAILQ_INIT(&strangers->all);
}

enum shown { SHOWN_NOTHING, SHOWN_WORDS, SHOWN_CERTIFICATE, SHOWN_LATELY };

/* What has arrived is seen a turn after it was accepted. */
static bool had_its_time(const struct tls_stream *stream)
{
    uint64_t now = uv_now(stream->loop->loop), age_ms = now - stream->accepted_at;
    uint32_t talk_ms = stream->strangers->talk_ms * (now < stream->strangers->crowd_until ? CROWD_TIMES : 1);
    return stream->held.len == 0 && stream->loop->turn > stream->accepted_turn + 1 &&
           age_ms >= (stream->heard ? talk_ms : talk_ms / BEGIN_PART);
}

static enum shown shown_by(const struct tls_stream *stream)
{
    if (stream->state > TLS_OPEN)
        return SHOWN_NOTHING;
    if (!had_its_time(stream))
        return SHOWN_LATELY;
    return stream->state == TLS_OPEN ? SHOWN_CERTIFICATE : stream->heard ? SHOWN_WORDS : SHOWN_NOTHING;
}

static bool goes_before(const struct tls_strangers *strangers, const struct tls_stream *a, const struct tls_stream *b)
{
    uint32_t of_a = strangers->by_network[a->network], of_b = strangers->by_network[b->network];
    return of_a != of_b ? of_a > of_b : shown_by(a) < shown_by(b);
}

bool tls_strangers_make_place(struct tls_strangers *strangers)
{
    if (strangers->n < strangers->max || strangers->max == 0)
        return true;
    struct tls_stream *stream, *first = TAILQ_FIRST(&strangers->all);
    TAILQ_FOREACH (stream, &strangers->all, stranger_entry)
        if (goes_before(strangers, stream, first))
            first = stream;
    if (shown_by(first) == SHOWN_LATELY)
        return false;
    tls_stream_abort(first, LAPSE_RESOURCE_EXHAUSTED,
                     "it made place: too many connections are open whose owners are not known yet");
    return true;
}

void tls_strangers_join(struct tls_strangers *strangers, struct tls_stream *stream, const struct sockaddr *address)
{
    if (strangers->max == 0)
        return;
    stream->strangers = strangers;
    stream->accepted_at = uv_now(stream->loop->loop);
    stream->accepted_turn = stream->loop->turn;
    stream->network = peer_network(address) % PEER_NETWORKS;
    strangers->by_network[stream->network]++;
    strangers->n++;
    TAILQ_INSERT_TAIL(&strangers->all, stream, stranger_entry);
}

void tls_strangers_leave(struct tls_stream *stream)
{
    struct tls_strangers *strangers = stream->strangers;
    if (strangers == NULL)
        return;
    stream->strangers = NULL;
    strangers->by_network[stream->network]--;
    strangers->n--;
    TAILQ_REMOVE(&strangers->all, stream, stranger_entry);
}

void tls_strangers_close(struct tls_strangers *strangers)
{
    while (!TAILQ_EMPTY(&strangers->all))
        tls_strangers_leave(TAILQ_FIRST(&strangers->all));
}

void tls_listener_crowd_goes_on(struct tls_listener *listener)
{
    struct tls_strangers *strangers = &listener->strangers;
    int64_t now = (int64_t)uv_now(listener->loop->loop), talk_ms = strangers->talk_ms;
    int64_t until = max_i64((int64_t)strangers->crowd_until, now) + CROWD_TIMES * talk_ms / strangers->max;
    strangers->crowd_until = (uint64_t)min_i64(until, now + CROWD_AHEAD * talk_ms);
}

void tls_stream_welcome(struct stream *stream)
{
    struct tls_stream *tls = (struct tls_stream *)stream;
    if (tls->strangers == NULL || tls->state != TLS_OPEN)
        return;
    tls_strangers_leave(tls);
    tls_stream_set_deadline(tls, 0);
}
