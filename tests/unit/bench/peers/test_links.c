/* Tests how the benchmark's NATS client parses server data that is split at any position, and how it matches responses
 * to requests. tests/e2e/bench/test_bench_links.py uses real servers. */
#include <stdio.h>

#include "bench/peers/nats_link.h"
#include "bench/peers/peer_link.h"
#include "bench/peers/peer_pending.h"
#include "tests/unit/unit.h"

static struct {
    uint32_t ready, answers, failures, gone;
    uint32_t numbers[8], items[8];
} seen;

static void on_ready(struct bench_peer_link *link)
{
    (void)link;
    seen.ready++;
}

static void on_answer(struct bench_peer_link *link, uint32_t number, const struct lapse_error *error)
{
    (void)link;
    seen.failures += error != NULL;
    seen.numbers[seen.answers++ % 8] = number;
}

static void on_gone(struct bench_peer_link *link, uint32_t item)
{
    (void)link;
    seen.items[seen.gone++ % 8] = item;
}

static void on_closed(struct bench_peer_link *link, const struct lapse_error *why)
{
    (void)link, (void)why;
}

static const struct peer_link_user user = {on_ready, on_answer, on_gone, on_closed};

/* Returns a link in its initial state. It has no stream, so its output is discarded. */
static struct bench_peer_link new_link(const struct peer_link_protocol *protocol)
{
    struct bench_peer_link link;
    peer_link_init(&link, NULL, "127.0.0.1:1", protocol, &user);
    link.state = LINK_GREETING;
    memset(&seen, 0, sizeof seen);
    return link;
}

static void free_link(struct bench_peer_link *link)
{
    link->state = LINK_CLOSED;
    peer_link_free(link);
}

/* Feeds the bytes in two parts, split at `cut`. */
static void feed_cut(struct bench_peer_link *link, struct slice bytes, size_t cut)
{
    peer_link_feed(link, slice_of(bytes.data, cut));
    peer_link_feed(link, slice_of(bytes.data + cut, bytes.len - cut));
}

/* --- NATS --------------------------------------------------------------------------------------------------------- */

#define DELETION "NATS/1.0\r\nKV-Operation: DEL\r\n\r\n"
#define FLOW "NATS/1.0 100 FlowControl Request\r\n\r\n"

static const char nats_talk[] = "INFO {\"server_name\":\"n1\"}\r\nPONG\r\n"
                                "MSG _INBOX.x.5 1 26\r\n{\"stream\":\"KV\",\"seq\":1234}\r\n"
                                "HMSG $KV.items.00000042 2 $JS.ACK.a.b 31 31\r\n" DELETION "\r\n"
                                "MSG $KV.items.00000043 2 $JS.ACK.a.b 4\r\nabcd\r\n"
                                "HMSG _INBOX.x.changes 2 $JS.FC.a 36 36\r\n" FLOW "\r\nPING\r\n"
                                "HMSG _INBOX.x.6 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n"
                                "MSG _INBOX.x.7 1 24\r\n{\"error\":{\"code\": 503}}}\r\n";

Test(nats_link, parses_messages_split_at_any_offset)
{
    struct slice talk = slice_str(nats_talk);
    for (size_t cut = 0; cut <= talk.len; cut++) {
        struct bench_peer_link link = new_link(&nats_protocol);
        feed_cut(&link, talk, cut);
        expect(!link.ending && link.rest.len == 0, "cut at %zu", cut);
        expect(seen.ready == 1 && seen.gone == 1 && seen.items[0] == 42, "cut at %zu", cut);
        expect(seen.answers == 3 && seen.numbers[0] == 5 && seen.numbers[1] == 6 && seen.numbers[2] == 7);
        expect(seen.failures == 2, "no responders, and an error");
        free_link(&link);
    }
}

Test(nats_link, stores_the_stream_sequence_from_which_a_watch_resumes)
{
    struct bench_peer_link link = new_link(&nats_protocol);
    peer_link_feed(&link, slice_str("PONG\r\nMSG $KV.items.00000043 2 $JS.ACK.KV_items.c.1.977.3.16.0 1\r\na\r\n"));
    expect_eq(link.position, 977);
    free_link(&link);
}

Test(nats_link, rejects_malformed_messages)
{
    static const char *const bad[] = {"MSG a 1\r\n", "MSG a b 4\r\nabcd\r\n", "HMSG a 1 9 4\r\nabcd\r\n",
                                      "MSG a 1 99999999999\r\n", "-ERR 'Authorization Violation'\r\n"};
    for (size_t i = 0; i < 5; i++) {
        struct bench_peer_link link = new_link(&nats_protocol);
        peer_link_feed(&link, slice_str("PONG\r\n"));
        peer_link_feed(&link, slice_str(bad[i]));
        expect(link.ending, "%s", bad[i]);
        free_link(&link);
    }
}

/* --- pending ------------------------------------------------------------------------------------------------------ */

static struct peer_pending pending;
static uint32_t n_done, n_cancelled, n_again;

static void on_done(void *arg, const struct lapse_error *error)
{
    (void)arg;
    n_done++;
    n_cancelled += error != NULL;
    if (error != NULL && n_again > 0) {
        n_again--;
        (void)peer_pending_add(&pending, on_done, NULL);
    }
}

Test(peer_pending, each_request_completes_once_in_any_response_order)
{
    for (uint32_t i = 0; i < 1000; i++)
        expect(peer_pending_add(&pending, on_done, NULL) == i);
    for (uint32_t i = 1000; i-- > 0;)
        peer_pending_finish(&pending, i, NULL);
    peer_pending_finish(&pending, 7, NULL);
    peer_pending_finish(&pending, 4000, NULL);
    expect(n_done == 1000 && n_cancelled == 0);
    expect(peer_pending_add(&pending, on_done, NULL) == 1000);
    peer_pending_finish(&pending, 1000, NULL);
    peer_pending_free(&pending);
}

Test(peer_pending, completing_all_keeps_requests_that_are_added_meanwhile)
{
    const struct lapse_error error = {LAPSE_UNAVAILABLE, "gone"};
    for (uint32_t i = 0; i < 100; i++)
        (void)peer_pending_add(&pending, on_done, NULL);
    n_again = 100;
    peer_pending_finish_all(&pending, &error);
    expect(n_done == 100 && pending.next - pending.first == 100);
    peer_pending_finish_all(&pending, &error);
    expect(n_done == 200 && pending.next == pending.first);
    peer_pending_free(&pending);
}
