#include "base/check.h"
#include "bench/peers/peer_link_clients.h"

#define TIMEOUT_MS 60000u

static struct peer_link_writer *of_link(struct bench_peer_link *link)
{
    return CONTAINER_OF(link, struct peer_link_writer, link);
}

static void finish_open(struct peer_link_writer *writer, const struct lapse_error *error)
{
    if (!writer->opening)
        return;
    writer->opening = false;
    if (error != NULL)
        writer->error = *error;
    bench_gate_step(writer->gate);
}

static void on_ready(struct bench_peer_link *link)
{
    finish_open(of_link(link), NULL);
}

static void on_answer(struct bench_peer_link *link, uint32_t number, const struct lapse_error *error)
{
    peer_pending_finish(&of_link(link)->pending, number, error);
}

static void on_gone(struct bench_peer_link *link, uint32_t item)
{
    (void)link, (void)item; /* A writer has no watch. */
}

static void on_closed(struct bench_peer_link *link, const struct lapse_error *why)
{
    struct peer_link_writer *writer = of_link(link);
    struct lapse_error error = *why;
    error.code = writer->closing ? LAPSE_CANCELLED : LAPSE_UNAVAILABLE;
    peer_pending_finish_all(&writer->pending, &error);
    finish_open(writer, why);
    if (writer->closing)
        bench_gate_step(writer->gate);
}

static const struct peer_link_user user = {on_ready, on_answer, on_gone, on_closed};

/* --- opening ------------------------------------------------------------------------------------------------------ */

static void open_on_loop(void *arg)
{
    struct peer_link_writer *writer = arg;
    writer->link.loop = bench_loop_uv(writer->loop);
    peer_link_open(&writer->link);
}

lapse_result peer_writer_open(struct peer_link_writer *writer, struct bench_loop *loop, const char *address,
                              const struct peer_link_protocol *protocol, struct lapse_error *error)
{
    *writer = (struct peer_link_writer){.loop = loop, .gate = bench_gate_new(), .opening = true};
    peer_link_init(&writer->link, NULL, address, protocol, &user);
    bench_gate_expect(writer->gate, 1);
    bench_loop_call(loop, open_on_loop, writer);
    if (!bench_gate_wait(writer->gate, TIMEOUT_MS))
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "%s: connection timed out after %u s", address, TIMEOUT_MS / 1000);
    else if (writer->error.code == LAPSE_OK)
        return lapse_ok();
    else
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "%s: %s", address, writer->error.message);
    peer_writer_close(writer);
    return lapse_failed(LAPSE_UNAVAILABLE);
}

uint32_t peer_writer_number(struct peer_link_writer *writer, system_done done, void *arg)
{
    uint32_t number = peer_pending_add(&writer->pending, done, arg);
    if (writer->link.state == LINK_CLOSED && !writer->closing)
        peer_link_open(&writer->link);
    return number;
}

/* --- closing ------------------------------------------------------------------------------------------------------ */

static void close_on_loop(void *arg)
{
    struct peer_link_writer *writer = arg;
    const struct lapse_error cancelled = {LAPSE_CANCELLED, "the writer was closed"};
    writer->closing = true;
    finish_open(writer, &cancelled);
    peer_pending_finish_all(&writer->pending, &cancelled);
    bench_gate_expect(writer->gate, writer->link.state == LINK_CLOSED ? 0 : 1);
    peer_link_close(&writer->link);
}

void peer_writer_close(struct peer_link_writer *writer)
{
    bench_loop_call(writer->loop, close_on_loop, writer);
    while (!bench_gate_wait(writer->gate, TIMEOUT_MS))
        ;
    peer_link_free(&writer->link);
    peer_pending_free(&writer->pending);
    bench_gate_free(writer->gate);
}
