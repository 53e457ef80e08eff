/* The kernel reports when the peer has closed a connection (EPOLLRDHUP). Nothing is read or decrypted, because that
 * would take longer than the operation being measured. */
#include "bench/databases/connections.h"

#include <errno.h>
#include <libpq-fe.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/harness/loop.h"
#include "bench/harness/progress.h"

#define POLL_MS 50
#define EVENTS 256

struct connections {
    int epoll;
    uint32_t n, closed;
    PGconn *all[];
};

static lapse_result log_in(struct connections *connections, const char *conninfo, int64_t until_ns,
                           struct lapse_error *error)
{
    struct epoll_event event = {.events = EPOLLRDHUP};
    PGconn *connection = PQconnectdb(conninfo);
    while (PQstatus(connection) != CONNECTION_OK && bench_now_ns() < until_ns && !bench_interrupted()) {
        bench_pause_ms(POLL_MS);
        PQreset(connection);
    }
    if (PQstatus(connection) != CONNECTION_OK) {
        lapse_result result = lapse_fail(error, LAPSE_UNAVAILABLE, "%s", PQerrorMessage(connection));
        PQfinish(connection);
        return result;
    }
    event.data.u32 = connections->n;
    CHECK(epoll_ctl(connections->epoll, EPOLL_CTL_ADD, PQsocket(connection), &event) == 0);
    connections->all[connections->n++] = connection;
    return lapse_ok();
}

lapse_result connections_open(const char *conninfo, uint32_t n, uint32_t timeout_ms, struct connections **out,
                              struct lapse_error *error)
{
    struct connections *connections = mem_calloc(1, sizeof *connections + n * sizeof connections->all[0]);
    lapse_result result = lapse_ok();
    connections->epoll = epoll_create1(EPOLL_CLOEXEC);
    CHECK(connections->epoll >= 0);
    for (uint32_t i = 0; i < n && lapse_is_ok(result); i++) {
        progress("logging in", i, n);
        result = log_in(connections, conninfo, i == 0 ? bench_now_ns() + timeout_ms * 1000000LL : 0, error);
    }
    if (lapse_is_ok(result))
        *out = connections;
    else
        connections_free(connections);
    return result;
}

lapse_result connections_wait_closed(struct connections *connections, uint32_t timeout_ms, int64_t *last_ns,
                                     struct lapse_error *error)
{
    int64_t until_ns = bench_now_ns() + timeout_ms * 1000000LL;
    while (connections->closed < connections->n) {
        /* Wait for up to POLL_MS, and count the connections that have closed. */
        struct epoll_event events[EVENTS];
        int n = epoll_wait(connections->epoll, events, EVENTS, POLL_MS);
        CHECK(n >= 0 || errno == EINTR);
        for (int i = 0; i < n; i++)
            CHECK(epoll_ctl(connections->epoll, EPOLL_CTL_DEL, PQsocket(connections->all[events[i].data.u32]), NULL) ==
                  0);
        connections->closed += n > 0 ? (uint32_t)n : 0;
        if (bench_interrupted())
            return lapse_fail(error, LAPSE_CANCELLED, "interrupted");
        if (connections->closed < connections->n && bench_now_ns() > until_ns)
            return lapse_fail(error, LAPSE_DEADLINE_EXCEEDED, "%u of %u connections are still open after %u ms",
                              connections->n - connections->closed, connections->n, timeout_ms);
    }
    *last_ns = bench_now_ns();
    return lapse_ok();
}

void connections_free(struct connections *connections)
{
    if (connections == NULL)
        return;
    for (uint32_t i = 0; i < connections->n; i++)
        PQfinish(connections->all[i]);
    (void)close(connections->epoll);
    free(connections);
}
