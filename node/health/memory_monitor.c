#include "node/health/memory_monitor.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/minmax.h"
#include "node/shared/heap.h"
#include "node/shared/memory.h"
#include "node/shared/metrics.h"

#define MIB (1024ull * 1024)
/* The memory reserve (R in memory_monitor.h), the cached log entries, the events for subscribers and the audit's caches
 * may each take 1/PART of the node's memory limit. */
#define PART 8u
#define RESERVE_MAX (128 * MIB)
/* Minimum interval between two returns of free memory to the system, which take a few milliseconds per 100 MiB. */
#define TRIM_EVERY_MS 5000
/* Near the limit, a memory shortage starts and stops repeatedly, so recovery is logged only after memory has been
 * sufficient for this time. */
#define ENOUGH_MS 30000

struct memory_monitor {
    const struct core_context *context;
    struct memory memory;
    struct memory_use use; /* Result of the last check. */
    uint64_t process;      /* memory_of_process at the last check. */
    enum replica_memory state;
    uint64_t short_node; /* The node whose memory shortage was last logged, or 0. */
    int64_t short_ms;    /* When a node was last short of memory. */
    int64_t trimmed_ms;
    _Atomic(uint64_t) limit_bytes, headroom_bytes; /* Only the core loop writes them, and any thread reads them. */
};

uint64_t memory_monitor_part(const struct memory_monitor *monitor)
{
    uint64_t part = monitor->use.max / PART;
    return part > MIB ? part : MIB;
}

struct memory_monitor *memory_monitor_new(const struct core_context *context)
{
    struct memory_monitor *monitor = mem_calloc(1, sizeof *monitor);
    monitor->context = context;
    memory_open(&monitor->memory, "", context->config.memory_bytes);
    memory_measure(&monitor->memory, &monitor->use);
    monitor->headroom_bytes = memory_left(&monitor->use);
    log_info("memory", LOG_U64("mib", monitor->use.max / MIB), LOG_STR("bound", monitor->use.bound));
    return monitor;
}

void memory_monitor_free(struct memory_monitor *monitor)
{
    free(monitor);
}

void memory_monitor_reload(struct memory_monitor *monitor)
{
    monitor->memory.setting = monitor->context->config.memory_bytes;
}

static uint64_t reserve_of(const struct memory_monitor *monitor)
{
    return min_u64(memory_monitor_part(monitor), RESERVE_MAX);
}

enum replica_memory memory_monitor_state(const struct memory_monitor *monitor)
{
    return monitor->state;
}

uint64_t memory_monitor_limit(const struct memory_monitor *monitor)
{
    return monitor->limit_bytes;
}

uint64_t memory_monitor_headroom(const struct memory_monitor *monitor)
{
    return monitor->headroom_bytes;
}

static uint64_t measure_headroom(const struct memory_monitor *monitor, uint64_t store_bytes)
{
    uint64_t process = memory_of_process(&monitor->memory), used = heap_used(), left = memory_left(&monitor->use);
    left -= process > monitor->process ? min_u64(process - monitor->process, left) : 0;
    left += process > used ? process - used : 0; /* Freed memory that malloc can reuse. */
    return left - min_u64(store_bytes + reserve_of(monitor), left);
}

/* Returns freed memory that malloc still holds to the system. */
static void trim_heap(struct memory_monitor *monitor)
{
    int64_t now_ms = clock_boot_ms();
    if (now_ms - monitor->trimmed_ms < TRIM_EVERY_MS)
        return;
    monitor->trimmed_ms = now_ms;
    heap_trim();
}

static void log_shortage(struct memory_monitor *monitor)
{
    uint64_t node = replica_short_of_memory(monitor->context->replica);
    int64_t now_ms = clock_boot_ms();
    if (node != 0)
        monitor->short_ms = now_ms;
    if (node == 0 && monitor->short_node != 0 && now_ms - monitor->short_ms >= ENOUGH_MS) {
        log_info("enough memory is available again");
        monitor->short_node = 0;
    }
    if (node == 0 || monitor->short_node != 0)
        return;
    monitor->short_node = node;
    if (node == monitor->context->config.node_id)
        log_warn("this node is low on memory: new grants are refused, starting with the principals that hold the most",
                 LOG_U64("may_use_mib", monitor->use.max / MIB), LOG_U64("uses_mib", monitor->use.used / MIB),
                 LOG_STR("bound", monitor->use.bound));
    else
        log_warn(
            "another node is low on memory: new grants are refused, starting with the principals that hold the most",
            LOG_U64("node", node));
}

void memory_monitor_update(struct memory_monitor *monitor, uint64_t store_bytes, bool closely)
{
    if (closely) {
        memory_measure(&monitor->memory, &monitor->use);
        /* Trim even if malloc's free memory would suffice for new grants, because a large allocation may not fit into
         * its fragments. */
        if (monitor->state != REPLICA_MEMORY_ENOUGH || memory_left(&monitor->use) < reserve_of(monitor)) {
            trim_heap(monitor);
            memory_measure(&monitor->memory, &monitor->use);
        }
        monitor->process = memory_of_process(&monitor->memory);
        monitor->limit_bytes = monitor->use.max;
        metric_set(METRIC_MEMORY_MAX, (int64_t)monitor->use.max);
        metric_set(METRIC_MEMORY_USED, (int64_t)monitor->use.used);
    }
    const uint64_t headroom = measure_headroom(monitor, store_bytes);
    monitor->headroom_bytes = headroom;
    monitor->state = headroom == 0                    ? REPLICA_MEMORY_SHORT
                     : headroom < reserve_of(monitor) ? REPLICA_MEMORY_TIGHT
                                                      : REPLICA_MEMORY_ENOUGH;
    metric_set(METRIC_MEMORY_PRESSURE, monitor->state);
    replica_set_memory(monitor->context->replica, monitor->state, monitor->use.max);
    log_shortage(monitor);
}
