/* Watchers with one link each. They are opened in batches, so that no server's backlog overflows, and closed all at
 * once. */
#include <stdlib.h>

#include "base/check.h"
#include "bench/peers/peer.h"
#include "bench/peers/peer_link_clients.h"

#define TIMEOUT_MS 120000u
#define RECHECK_MS 200u
#define OPENING_MAX 32u
#define RETRY_MS 50u
/* A watcher that is not confirmed within this time reconnects, because NATS sometimes does not respond to a consumer's
 * creation. */
#define SUBSCRIBE_TIMEOUT_NS 5000000000
/* The same for a watcher that resumes. After a failure, NATS 2.9 may assign the new consumer to the failed node several
 * times in a row and then does not respond, so a long timeout would be reported as lost events. */
#define RESUME_TIMEOUT_NS 1000000000

struct peer_link_watcher {
    struct bench_peer_link link;
    struct system_watcher *all;
    void *arg;
    uint32_t node;
    int64_t subscribe_sent_ns; /* 0 once the current connection's subscription is confirmed. */
    bool is_subscribed, again;
};

struct system_watcher {
    const struct peer_link_watchers_options *options;
    struct peer *peer;
    struct bench_loop *loop;
    struct bench_gate *gate; /* Waits until all watchers are subscribed, and later until all are closed. */
    system_gone gone;
    uv_timer_t recheck, retry;
    uint32_t n, started, n_subscribed;
    bool closing;
    struct lapse_error error; /* Why a watcher could not be opened. */
    struct peer_link_watcher list[];
};

static struct peer_link_watcher *of_link(struct bench_peer_link *link)
{
    return CONTAINER_OF(link, struct peer_link_watcher, link);
}

static void start_next(struct system_watcher *all)
{
    if (all->started < all->n && all->error.code == LAPSE_OK && !all->closing)
        peer_link_open(&all->list[all->started++].link);
}

static void on_ready(struct bench_peer_link *link)
{
    struct peer_link_watcher *watcher = of_link(link);
    watcher->subscribe_sent_ns = bench_now_ns();
    watcher->all->options->subscribe(link);
}

static void on_answer(struct bench_peer_link *link, uint32_t number, const struct lapse_error *error)
{
    struct peer_link_watcher *watcher = of_link(link);
    struct system_watcher *all = watcher->all;
    (void)number;
    /* A rejected first subscription is retried by on_recheck, because NATS rejects them for a while after a
     * failover. */
    if (error != NULL && watcher->is_subscribed)
        peer_link_break(link, error->code, "%s", error->message);
    if (error == NULL)
        watcher->subscribe_sent_ns = 0;
    if (error != NULL || watcher->is_subscribed)
        return;
    watcher->is_subscribed = true;
    if (++all->n_subscribed == all->n)
        bench_gate_step(all->gate);
    start_next(all);
}

static void on_gone(struct bench_peer_link *link, uint32_t item)
{
    struct peer_link_watcher *watcher = of_link(link);
    watcher->all->gone(watcher->arg, item);
}

/* Like client libraries, a disconnected watcher resumes at the next node. */
static void on_retry(uv_timer_t *timer)
{
    struct system_watcher *all = timer->data;
    for (struct peer_link_watcher *watcher = all->list; watcher < all->list + all->n; watcher++)
        if (watcher->is_subscribed && watcher->link.state == LINK_CLOSED) {
            watcher->node = watcher->node % all->peer->system.n_nodes + 1;
            watcher->link.address = all->peer->address[watcher->node - 1];
            peer_link_renew(&watcher->link);
            peer_link_open(&watcher->link);
        }
}

static void on_closed(struct bench_peer_link *link, const struct lapse_error *why)
{
    struct peer_link_watcher *watcher = of_link(link);
    struct system_watcher *all = watcher->all;
    if (all->closing) {
        bench_gate_step(all->gate);
    } else if (watcher->again) {
        watcher->again = false;
        peer_link_renew(link);
        peer_link_open(link);
    } else if (watcher->is_subscribed) {
        if (!uv_is_active((uv_handle_t *)&all->retry))
            CHECK(uv_timer_start(&all->retry, on_retry, RETRY_MS, 0) == 0);
    } else if (all->error.code == LAPSE_OK) {
        (void)lapse_fail(&all->error, LAPSE_UNAVAILABLE, "watcher at %s: %s", link->address, why->message);
        bench_gate_step(all->gate);
    }
}

static const struct peer_link_user user = {on_ready, on_answer, on_gone, on_closed};

/* Reconnects the watchers whose subscription has not been confirmed in time, or whose node is silent. */
static void on_recheck(uv_timer_t *timer)
{
    struct system_watcher *all = timer->data;
    int64_t now_ns = bench_now_ns();
    for (uint32_t i = 0; i < all->started; i++) {
        struct peer_link_watcher *watcher = &all->list[i];
        const int64_t timeout_ns = watcher->is_subscribed ? RESUME_TIMEOUT_NS : SUBSCRIBE_TIMEOUT_NS;
        const bool is_overdue = watcher->link.state == LINK_READY && watcher->subscribe_sent_ns != 0 &&
                                now_ns - watcher->subscribe_sent_ns > timeout_ns;
        watcher->again = is_overdue && !watcher->is_subscribed;
        if (is_overdue ||
            (watcher->is_subscribed && now_ns - watcher->link.received_ns > all->options->silence_timeout_ns)) {
            all->peer->system.watcher_timeouts++;
            peer_link_close(&watcher->link);
        }
    }
}

/* --- opening ------------------------------------------------------------------------------------------------------ */

static void open_on_loop(void *arg)
{
    struct system_watcher *all = arg;
    CHECK(uv_timer_init(bench_loop_uv(all->loop), &all->recheck) == 0);
    CHECK(uv_timer_init(bench_loop_uv(all->loop), &all->retry) == 0);
    all->recheck.data = all->retry.data = all;
    CHECK(uv_timer_start(&all->recheck, on_recheck, RECHECK_MS, RECHECK_MS) == 0);
    for (uint32_t i = 0; i < OPENING_MAX; i++)
        start_next(all);
}

static struct system_watcher *watchers_new(const struct peer_link_watchers_options *options, struct system *system,
                                           struct bench_loop *loop, uint32_t n, uint32_t node)
{
    struct system_watcher *all = mem_calloc(1, sizeof *all + n * sizeof all->list[0]);
    all->options = options;
    all->loop = loop;
    all->peer = peer_of(system);
    all->n = n;
    all->gate = bench_gate_new();
    for (uint32_t i = 0; i < n; i++) {
        all->list[i].node = node != 0 ? node : i % system->n_nodes + 1;
        const char *address = all->peer->address[all->list[i].node - 1];
        peer_link_init(&all->list[i].link, bench_loop_uv(loop), address, options->protocol, &user);
        all->list[i].all = all;
    }
    return all;
}

lapse_result peer_watchers_open(const struct peer_link_watchers_options *options, struct system *system,
                                struct bench_loop *loop, uint32_t n, uint32_t node, system_gone gone, void *args,
                                size_t size, struct system_watcher **watchers, struct lapse_error *error)
{
    struct system_watcher *all = watchers_new(options, system, loop, n, node);
    CHECK(n > 0);
    all->gone = gone;
    for (uint32_t i = 0; i < n; i++)
        all->list[i].arg = (char *)args + i * size;
    bench_gate_expect(all->gate, 1);
    bench_loop_call(loop, open_on_loop, all);
    if (!bench_gate_wait(all->gate, TIMEOUT_MS))
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "%s: not all of the %u watchers received an event within %u s",
                         system->kind->name, n, TIMEOUT_MS / 1000);
    else if (all->error.code != LAPSE_OK)
        (void)lapse_fail(error, LAPSE_UNAVAILABLE, "%s", all->error.message);
    else {
        *watchers = all;
        return lapse_ok();
    }
    peer_watchers_close(all);
    return lapse_failed(LAPSE_UNAVAILABLE);
}

/* --- closing ------------------------------------------------------------------------------------------------------ */

static void on_timer_closed(uv_handle_t *handle)
{
    struct system_watcher *all = handle->data;
    bench_gate_step(all->gate);
}

static void close_on_loop(void *arg)
{
    struct system_watcher *all = arg;
    uint32_t open = 0;
    all->closing = true;
    bench_gate_free(all->gate); /* Replace the gate, because it may still be waiting for subscriptions. */
    all->gate = bench_gate_new();
    for (uint32_t i = 0; i < all->started; i++)
        open += all->list[i].link.state != LINK_CLOSED;
    bench_gate_expect(all->gate, open + 2);
    uv_close((uv_handle_t *)&all->recheck, on_timer_closed);
    uv_close((uv_handle_t *)&all->retry, on_timer_closed);
    for (uint32_t i = 0; i < all->started; i++)
        peer_link_close(&all->list[i].link);
}

void peer_watchers_close(struct system_watcher *all)
{
    if (all == NULL)
        return;
    bench_loop_call(all->loop, close_on_loop, all);
    while (!bench_gate_wait(all->gate, TIMEOUT_MS))
        ;
    for (uint32_t i = 0; i < all->n; i++)
        peer_link_free(&all->list[i].link);
    bench_gate_free(all->gate);
    free(all);
}
