#include "tests/sim/system/catch_up.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/minmax.h"
#include "raft/peers/message.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/envelope.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/runtime/network.h"
#include "tests/sim/system/runtime/wrap.h"

/* The missed log alone occupies the link for 5 s. The load and the missed audit records share the link with it. */
#define CATCH_UP_US_MAX (20 * SECOND)
/* A tenth of the default lease. */
#define QUEUE_US_MAX (300 * MILLISECOND)
#define CHECK_INTERVAL_US (10 * MILLISECOND)

static struct cluster_node *follower;
/* The entries and snapshot chunks that the follower has received, and those that it needed. */
static uint64_t received_bytes, log_bytes, snapshot_bytes;

WRAP(lapse_result, replica_receive,
     (struct replica * replica, uint64_t from, struct slice frame, struct lapse_error *error))
{
    struct message message;
    if (follower == NULL || process_current() != follower->process || !lapse_is_ok(frame_decode(frame, &message, NULL)))
        return __real_replica_receive(replica, from, frame, error);
    const uint64_t last_index = cluster_get_status(follower).last_index;
    const lapse_result result = __real_replica_receive(replica, from, frame, error);
    if (message.type == MESSAGE_APPEND) {
        received_bytes += message.append.entries.len;
        log_bytes += cluster_get_status(follower).last_index > last_index ? message.append.entries.len : 0;
    } else if (message.type == MESSAGE_CHUNK) {
        received_bytes += message.chunk.data.len;
        snapshot_bytes = message.chunk.size;
    }
    return result;
}

void catch_up_kill_follower(void)
{
    do
        follower = &cluster.nodes[sim_below(cluster.n_nodes)];
    while (follower == cluster_find_leader());
    sim_trace("kills %s", follower->host->name);
    cluster_kill_node(follower);
}

static void slow_down_follower(void)
{
    const struct route route = {.delay_us = sim_chance(50) ? 0 : sim_spread(MILLISECOND, NODE_ROUND_TRIP_US_MAX) / 2,
                                .bytes_per_second = BYTES_PER_SECOND_MIN};
    for (const struct cluster_node *node = cluster.nodes; node < cluster.nodes + cluster.n_nodes; node++)
        if (node != follower)
            *network_route(node->host, follower->host) = *network_route(follower->host, node->host) = route;
    if (sim_chance(50))
        follower->host->sync_us = MEAN_SYNC_US_MAX;
}

static int64_t get_longest_queue_us(void)
{
    int64_t longest_us = 0;
    for (const struct cluster_node *node = cluster.nodes; node < cluster.nodes + cluster.n_nodes; node++)
        longest_us = max_i64(longest_us, network_route(node->host, follower->host)->busy_until_us - sim_now_us());
    return longest_us;
}

/* Waits for a second, and returns whether the follower has then applied everything that was committed before. */
static bool keeps_up(int64_t *queue_us)
{
    const uint64_t commit_index = cluster_get_status(cluster_find_leader()).commit_index;
    for (int64_t waited_us = 0; waited_us < SECOND; waited_us += CHECK_INTERVAL_US) {
        thread_sleep(CHECK_INTERVAL_US);
        *queue_us = max_i64(*queue_us, get_longest_queue_us());
    }
    return commit_index != 0 && cluster_get_status(follower).applied_index >= commit_index;
}

void catch_up_run(void *unused)
{
    int64_t queue_us = 0;
    thread_sleep(sim_between(0, 4 * SECOND));
    slow_down_follower();
    cluster_start_node(follower);
    while (follower->node == NULL)
        thread_sleep(CHECK_INTERVAL_US);
    const int64_t started_us = sim_now_us();
    bool has_caught_up = false;
    while (!has_caught_up && sim_now_us() - started_us < CATCH_UP_US_MAX)
        has_caught_up = keeps_up(&queue_us);
    const uint64_t needed_bytes = log_bytes + snapshot_bytes;
    char figures[200];
    (void)snprintf(figures, sizeof figures,
                   "in %" PRId64 " s, it received %" PRIu64 " kB for %" PRIu64 " kB of log and %" PRIu64
                   " kB of snapshot, and frames waited for up to %" PRId64 " ms",
                   (sim_now_us() - started_us) / SECOND, received_bytes / 1000, log_bytes / 1000, snapshot_bytes / 1000,
                   queue_us / MILLISECOND);
    sim_trace("%s has returned: %s", follower->host->name, figures);
    if (!has_caught_up)
        oracle_report(AVAILABLE, "%s has not caught up: %s", follower->host->name, figures);
    else if (10 * received_bytes > 12 * needed_bytes || queue_us > QUEUE_US_MAX)
        oracle_report(AVAILABLE, "the catch-up of %s overloaded its link: %s", follower->host->name, figures);
    follower = NULL;
}
