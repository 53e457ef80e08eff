#include "bench/lapse/monitor.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/arrays.h"
#include "base/bytes.h"
#include "base/check.h"
#include "bench/harness/loop.h"
#include "bench/lapse/cluster_internal.h"

#define POLL_INTERVAL_MS 250
#define POLL_TIMEOUT_MS 1000
/* Equal reports form one period if they are at most this far apart. */
#define MERGE_NS (3 * POLL_INTERVAL_MS * BENCH_NS_PER_MS)
#define REPORT_SIZE 64

/* A period with one report. An empty report stands for polls without a response. */
struct period {
    char report[REPORT_SIZE];
    int64_t from_ns, until_ns;
};

struct poller {
    struct monitor *monitor;
    struct lapse_client *client;
    uv_thread_t thread;
};

struct monitor {
    struct poller pollers[SYSTEM_NODES_MAX];
    uint32_t n_pollers;
    atomic_bool is_stopping;
    uv_mutex_t lock; /* Protects the remaining members while the threads run. */
    uint64_t term;
    struct period *periods;
    size_t n_periods, capacity;
};

/* --- Polling ------------------------------------------------------------------------------------------------------ */

static void add_report(struct monitor *monitor, const char *report, int64_t from_ns)
{
    const int64_t now_ns = bench_now_ns();
    for (size_t i = monitor->n_periods; i-- > 0;) {
        struct period *period = &monitor->periods[i];
        if (strcmp(period->report, report) != 0)
            continue;
        if (from_ns - period->until_ns > MERGE_NS)
            break;
        period->until_ns = now_ns;
        return;
    }
    ARRAY_GROW(monitor->periods, monitor->n_periods, monitor->capacity);
    struct period *period = &monitor->periods[monitor->n_periods++];
    *period = (struct period){.from_ns = from_ns, .until_ns = now_ns};
    snprintf(period->report, sizeof period->report, "%s", report);
}

/* Adds a condition such as "disk_slow" as "node 2 disk slow". */
static void add_condition(struct monitor *monitor, uint64_t node_id, const char *condition)
{
    char report[REPORT_SIZE];
    const int len = snprintf(report, sizeof report, "node %" PRIu64 " ", node_id);
    cstr_append(report, sizeof report, "%s", strcmp(condition, "network") == 0 ? "with a slow connection" : condition);
    for (char *c = report + len; *c != '\0'; c++)
        *c = *c >= 'a' && *c <= 'z' ? *c : ' ';
    add_report(monitor, report, bench_now_ns());
}

static bool reaches_majority(const struct lapse_cluster_status *status)
{
    size_t voters = 0, responding = 0;
    for (size_t i = 0; i < status->n_nodes; i++) {
        const struct lapse_node_status *node = &status->nodes[i];
        if (strcmp(node->role, "voter") != 0)
            continue;
        voters++;
        responding += strcmp(node->condition, "unreachable") != 0 && strcmp(node->condition, "unresponsive") != 0;
    }
    return responding > voters / 2;
}

static void add_status(struct monitor *monitor, const struct lapse_cluster_status *status)
{
    if (status->term > monitor->term) {
        if (monitor->term != 0)
            add_report(monitor, "election", bench_now_ns());
        monitor->term = status->term;
    }
    /* A partitioned node reports all healthy nodes as unreachable. */
    if (!reaches_majority(status)) {
        add_condition(monitor, status->node_id, "without a quorum");
        return;
    }
    for (size_t i = 0; i < status->n_nodes; i++)
        if (*status->nodes[i].condition != '\0')
            add_condition(monitor, status->nodes[i].id, status->nodes[i].condition);
}

static void run_poller(void *arg)
{
    struct poller *poller = arg;
    struct monitor *monitor = poller->monitor;
    for (bool is_last = false; !is_last;) {
        struct lapse_cluster_status status = {0};
        uv_sleep(POLL_INTERVAL_MS);
        is_last = monitor->is_stopping;
        const int64_t start_ns = bench_now_ns();
        const lapse_result result = lapse_cluster_status(poller->client, NULL, POLL_TIMEOUT_MS, &status, NULL);
        uv_mutex_lock(&monitor->lock);
        if (lapse_is_ok(result))
            add_status(monitor, &status);
        else
            add_report(monitor, "", start_ns);
        uv_mutex_unlock(&monitor->lock);
        lapse_cluster_status_free(&status);
    }
}

struct monitor *monitor_start(struct system *system, uint64_t term)
{
    struct monitor *monitor = mem_calloc(1, sizeof *monitor);
    monitor->term = term;
    monitor->n_pollers = system->n_nodes;
    CHECK(uv_mutex_init(&monitor->lock) == 0);
    for (uint32_t i = 0; i < monitor->n_pollers; i++) {
        struct poller *poller = &monitor->pollers[i];
        *poller = (struct poller){.monitor = monitor, .client = cluster_of(system)->endpoint_clients[i]};
        CHECK(uv_thread_create(&poller->thread, run_poller, poller) == 0);
    }
    return monitor;
}

void monitor_stop(struct monitor *monitor)
{
    monitor->is_stopping = true;
    for (uint32_t i = 0; i < monitor->n_pollers; i++)
        CHECK(uv_thread_join(&monitor->pollers[i].thread) == 0);
}

/* --- The result --------------------------------------------------------------------------------------------------- */

static bool overlaps_period(const struct period *period, int64_t from_ns, int64_t until_ns)
{
    return period->until_ns >= from_ns && period->from_ns < until_ns;
}

json_t *monitor_list_reports(const struct monitor *monitor, int64_t from_ns, int64_t until_ns)
{
    json_t *reports = json_array(), *seen = json_object();
    for (size_t i = 0; i < monitor->n_periods; i++) {
        const struct period *period = &monitor->periods[i];
        if (period->report[0] == '\0' || !overlaps_period(period, from_ns, until_ns) ||
            json_object_get(seen, period->report) != NULL)
            continue;
        json_object_set_new(seen, period->report, json_true());
        json_array_append_new(reports, json_string(period->report));
    }
    json_decref(seen);
    return reports;
}

bool monitor_has_gap(const struct monitor *monitor, int64_t from_ns, int64_t until_ns)
{
    for (size_t i = 0; i < monitor->n_periods; i++)
        if (monitor->periods[i].report[0] == '\0' && overlaps_period(&monitor->periods[i], from_ns, until_ns))
            return true;
    return false;
}

void monitor_free(struct monitor *monitor)
{
    uv_mutex_destroy(&monitor->lock);
    free(monitor->periods);
    free(monitor);
}
