/* Deletes keys of a peer system, while one watcher at each node observes the deletions.
 *
 * The writers know all endpoints, and resend a write that has no response (writer_pool_resend). The result is thus the
 * time that the servers need to recover, and not a timeout that an application would choose. The watchers have the
 * timeouts of each system's standard client. */
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/harness/watcher_times.h"
#include "bench/harness/writer_pool.h"
#include "bench/profiles/workload.h"

/* A round waits this long for an acknowledgement or an event. It exceeds all timeouts of the watchers. */
#define DRAIN_TIMEOUT_MS 30000

struct peer_workload {
    struct workload base;
    uint32_t next_item, n_items;
    struct writer_pool *pool;
    struct writer_pool_write *writes;
    struct watcher_times *watchers;
};

static struct peer_workload *peer_workload_of(struct workload *workload)
{
    return CONTAINER_OF(workload, struct peer_workload, base);
}

static void close_clients(struct peer_workload *w)
{
    writer_pool_close(w->pool);
    watcher_times_close(w->watchers);
    free(w->writes);
    w->pool = NULL;
    w->watchers = NULL;
    w->writes = NULL;
}

static lapse_result prepare_round(struct workload *workload, uint32_t n, struct lapse_error *error)
{
    struct peer_workload *w = peer_workload_of(workload);
    struct bench *bench = workload->bench;
    const uint32_t first = w->n_items;
    uint32_t leader = 1;
    w->n_items = w->next_item + n > first ? w->next_item + n : first;
    w->writes = mem_calloc(n, sizeof *w->writes);
    free(workload->revocations);
    workload->revocations = mem_calloc(n, sizeof *workload->revocations);
    workload->n_revocations = n;
    lapse_result result = system_reserve(bench->system, w->n_items, error);
    if (lapse_is_ok(result))
        result = system_make_items(bench->system, bench->writers, first, w->n_items - first, 0, error);
    if (lapse_is_ok(result))
        result = watcher_times_open(bench->system, bench->watchers, w->n_items, &w->watchers, error);
    if (lapse_is_ok(result))
        result = bench->kind->leader(bench->system, &leader, error);
    if (lapse_is_ok(result))
        result = writer_pool_open(bench->system, bench->writers, &w->pool, error);
    if (lapse_is_ok(result)) {
        writer_pool_stay_at(w->pool, leader);
        writer_pool_resend(w->pool);
    }
    return result;
}

static void start_round(struct workload *workload)
{
    struct peer_workload *w = peer_workload_of(workload);
    workload->bench->system->watcher_timeouts = 0;
    workload->start_ns = bench_now_ns();
    for (uint32_t i = 0; i < workload->n_revocations; i++)
        w->writes[i] = (struct writer_pool_write){.item = w->next_item + i, .due_ns = workload_due_ns(workload, i)};
    writer_pool_send_paced(w->pool, w->writes, workload->n_revocations);
}

static bool is_complete(struct workload *workload, uint32_t i)
{
    const struct peer_workload *w = peer_workload_of(workload);
    return w->writes[i].acked_ns != 0 && watcher_times_last_ns(w->watchers, w->next_item + i) != 0;
}

static struct revocation read_revocation(const struct peer_workload *w, const struct writer_pool_write *write)
{
    struct revocation revocation = {write->due_ns, write->sent_ns, {[STAGE_FIRST] = write->acked_ns}};
    const int64_t first_ns = watcher_times_first_ns(w->watchers, write->item);
    if (first_ns != 0 && (write->acked_ns == 0 || first_ns < write->acked_ns))
        revocation.stage_ns[STAGE_FIRST] = first_ns;
    revocation.stage_ns[STAGE_LAST] = watcher_times_last_ns(w->watchers, write->item);
    return revocation;
}

static void finish_round(struct workload *workload, struct workload_counts *counts)
{
    struct peer_workload *w = peer_workload_of(workload);
    struct lapse_error error = {0};
    uint64_t missing;
    const uint32_t n = workload->n_revocations = writer_pool_stop(w->pool);
    lapse_result result = writer_pool_wait(w->pool, DRAIN_TIMEOUT_MS, &error);
    if (lapse_is_ok(result))
        result = watcher_times_wait(w->watchers, w->next_item, n, DRAIN_TIMEOUT_MS, &missing, &error);
    if (!lapse_is_ok(result) && counts->incomplete == 0)
        counts->failure = error;
    for (uint32_t i = 0; i < n; i++) {
        workload->revocations[i] = read_revocation(w, &w->writes[i]);
        counts->incomplete += !is_complete(workload, i);
    }
    counts->has_timed_out[STAGE_LAST] |= workload->bench->system->watcher_timeouts > 0;
    w->next_item += n;
    close_clients(w);
}

static void close_workload(struct workload *workload)
{
    close_clients(peer_workload_of(workload));
    free(workload->revocations);
    free(peer_workload_of(workload));
}

struct workload *workload_open_peer(struct bench *bench)
{
    static const struct workload_ops ops = {prepare_round, start_round, is_complete, finish_round, close_workload};
    struct peer_workload *w = mem_calloc(1, sizeof *w);
    w->base = (struct workload){.ops = &ops, .bench = bench};
    return &w->base;
}
