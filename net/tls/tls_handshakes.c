/* Schedules handshake steps, so that an overloaded loop still completes handshakes and keeps serving its open streams
 * (docs/design/network.md#handshakes-under-overload).
 *
 * A step processes the input that the peer has sent. Steps wait in three queues, which are served in this order:
 *
 *   RESPONDED   the input follows a message of this side, whose cost would be wasted by a delay
 *   NEW         all other input
 *   LATE        a ClientHello whose client will probably give up soon
 *
 * Each queue serves the clients' networks round-robin. Before the first response, the kernel is queried whether the
 * client has closed the connection and how long its input has waited, including the time in the listen backlog. */
#include "net/tls/limits.h"
#include "net/tls/tls_internal.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <time.h>

#include "base/minmax.h"

/* While open streams use up their time budget, they get this many times the CPU time of handshakes. */
#define OPEN_STREAM_WEIGHT 3
#define CREDIT_NS_MAX ((int64_t)(LIMIT_HANDSHAKE_STEPS * LIMIT_ITERATION_NS))

void tls_handshakes_init(struct tls_handshakes *handshakes)
{
    for (size_t i = 0; i < TLS_STEP_KINDS; i++)
        fair_queue_init(&handshakes->queues[i]);
}

/* Returns the most urgent kind of step that is waiting, or TLS_STEP_KINDS. */
static enum tls_step_kind find_next_kind(const struct tls_handshakes *handshakes)
{
    enum tls_step_kind kind = 0;
    while (kind < TLS_STEP_KINDS && fair_queue_is_empty(&handshakes->queues[kind]))
        kind++;
    return kind;
}

bool tls_handshakes_are_waiting(const struct tls_handshakes *handshakes)
{
    return find_next_kind(handshakes) != TLS_STEP_KINDS;
}

static void enqueue_step(struct tls_stream *stream)
{
    /* Other nodes have their own turns, even if they share a network with clients. */
    uint32_t owner = stream->network + (stream->settings.urgent ? PEER_NETWORKS : 0);
    fair_queue_put(&stream->loop->handshakes.queues[stream->step_kind], owner, &stream->step_entry);
}

void tls_handshakes_add(struct tls_stream *stream)
{
    stream->step_queued_at = uv_now(stream->loop->loop);
    enqueue_step(stream);
}

void tls_handshakes_remove(struct tls_stream *stream)
{
    fair_queue_remove(&stream->loop->handshakes.queues[stream->step_kind], &stream->step_entry);
}

/* Returns true if the server should respond to the stream's first input now. Otherwise the stream has been closed, or
 * queued as LATE. */
static bool admit_first_step(struct tls_stream *stream)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof info;
    const uint32_t timeout_ms = stream->settings.handshake_timeout_ms;
    if (getsockopt(tls_stream_socket(&stream->stream), IPPROTO_TCP, TCP_INFO, &info, &len) != 0)
        return true;
    if (info.tcpi_state == TCP_CLOSE_WAIT || info.tcpi_state == TCP_CLOSE) {
        tls_stream_abort(stream, LAPSE_UNAVAILABLE, "%s closed the connection during the TLS handshake",
                         stream->peer.address);
        return false;
    }
    if (info.tcpi_last_data_recv >= timeout_ms) {
        tls_stream_abort(stream, LAPSE_DEADLINE_EXCEEDED,
                         "the TLS handshake of %s waited more than %u ms; the server is overloaded or was paused",
                         stream->peer.address, timeout_ms);
        return false;
    }
    if (info.tcpi_last_data_recv >= timeout_ms / 2 && stream->step_kind != TLS_STEP_LATE) {
        stream->step_kind = TLS_STEP_LATE;
        enqueue_step(stream);
        return false;
    }
    return true;
}

static void run_step(struct tls_stream *stream)
{
    const size_t submitted = stream->submitted;
    tls_stream_step_handshake(stream);
    const bool has_responded = stream->submitted != submitted;
    if (has_responded && !stream->has_responded)
        tls_pending_extend_grace(stream);
    stream->has_responded = stream->has_responded || has_responded;
    /* Each response earns one preferred step, so a client that sends single bytes cannot stay ahead of the others. */
    stream->step_kind = has_responded ? TLS_STEP_RESPONDED : TLS_STEP_NEW;
}

/* Elapsed time would not do, because it includes the periods in which a CPU quota has stopped the thread. */
static int64_t thread_cpu_ns(void)
{
    struct timespec used;
    CHECK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used) == 0);
    return (int64_t)used.tv_sec * 1000 * 1000 * 1000 + used.tv_nsec;
}

void tls_handshakes_serve(struct tls_handshakes *handshakes, bool is_busy)
{
    if (!tls_handshakes_are_waiting(handshakes))
        return;
    int64_t now_ns = thread_cpu_ns();
    int64_t credit_ns = handshakes->credit_ns + (now_ns - handshakes->served_at_ns) / OPEN_STREAM_WEIGHT;
    credit_ns = min_i64(is_busy ? credit_ns : max_i64(credit_ns, (int64_t)LIMIT_ITERATION_NS), CREDIT_NS_MAX);
    for (unsigned steps = 0;
         steps < LIMIT_HANDSHAKE_STEPS && credit_ns > 0 && tls_handshakes_are_waiting(handshakes);) {
        struct fair_entry *entry = fair_queue_take(&handshakes->queues[find_next_kind(handshakes)]);
        struct tls_stream *stream = CONTAINER_OF(entry, struct tls_stream, step_entry);
        if (stream->has_responded || admit_first_step(stream)) {
            run_step(stream);
            steps++;
        }
        const int64_t before_ns = now_ns;
        now_ns = thread_cpu_ns();
        credit_ns -= now_ns - before_ns;
    }
    handshakes->credit_ns = credit_ns;
    handshakes->served_at_ns = now_ns;
}
