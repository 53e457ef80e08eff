#include "node/core/core_memory.h"

#include "base/clock.h"
#include "node/core/core_internal.h"
#include "node/shared/heap.h"
#include "node/shared/metrics.h"

#define MIB (1024ull * 1024)
/* The memory reserve (R in core_memory.h), the cached log entries, the events for subscribers and the audit's caches
 * may each take 1/PART of the node's memory limit. */
#define PART 8u
#define RESERVE_MAX (128 * MIB)
/* Minimum interval between two returns of free memory to the system, which take a few milliseconds per 100 MiB. */
#define TRIM_EVERY_MS 5000
/* Near the limit, a memory shortage starts and stops repeatedly, so recovery is logged only after memory has been
 * sufficient for this time. */
#define ENOUGH_MS 30000

static uint64_t at_most(uint64_t value, uint64_t max)
{
    return value < max ? value : max;
}

uint64_t core_memory_part(const struct core *core)
{
    uint64_t part = core->memory.use.max / PART;
    return part > MIB ? part : MIB;
}

void core_memory_open(struct core *core)
{
    struct core_memory *memory = &core->memory;
    memory_open(&memory->memory, "", core->config.memory_bytes);
    memory_measure(&memory->memory, &memory->use);
    memory->headroom_bytes = memory_left(&memory->use);
    core->config.ring_bytes = at_most(core->config.ring_bytes, core_memory_part(core));
    core->config.snapshot_bytes = at_most(core->config.snapshot_bytes, core_memory_part(core));
    log_info("memory", LOG_U64("mib", memory->use.max / MIB), LOG_STR("bound", memory->use.bound));
}

static uint64_t reserve_of(const struct core *core)
{
    return at_most(core_memory_part(core), RESERVE_MAX);
}

uint64_t core_memory_headroom(const struct core *core)
{
    return core->memory.headroom_bytes;
}

static uint64_t measure_headroom(const struct core *core, uint64_t store_bytes)
{
    const struct core_memory *memory = &core->memory;
    uint64_t process = memory_of_process(&memory->memory), used = heap_used(), left = memory_left(&memory->use);
    left -= process > memory->process ? at_most(process - memory->process, left) : 0;
    left += process > used ? process - used : 0; /* Freed memory that malloc can reuse. */
    return left - at_most(store_bytes + reserve_of(core), left);
}

/* Returns freed memory that malloc still holds to the system. */
static void trim_heap(struct core_memory *memory)
{
    int64_t now_ms = clock_boot_ms();
    if (now_ms - memory->trimmed_ms < TRIM_EVERY_MS)
        return;
    memory->trimmed_ms = now_ms;
    heap_trim();
}

static void log_shortage(struct core *core)
{
    struct core_memory *memory = &core->memory;
    uint64_t node = replica_short_of_memory(core->replica);
    int64_t now_ms = clock_boot_ms();
    if (node != 0)
        memory->short_ms = now_ms;
    if (node == 0 && memory->short_node != 0 && now_ms - memory->short_ms >= ENOUGH_MS) {
        log_info("enough memory is available again");
        memory->short_node = 0;
    }
    if (node == 0 || memory->short_node != 0)
        return;
    memory->short_node = node;
    if (node == core->config.node_id)
        log_warn("this node is low on memory: new grants are refused, starting with the principals that hold the most",
                 LOG_U64("may_use_mib", memory->use.max / MIB), LOG_U64("uses_mib", memory->use.used / MIB),
                 LOG_STR("bound", memory->use.bound));
    else
        log_warn(
            "another node is low on memory: new grants are refused, starting with the principals that hold the most",
            LOG_U64("node", node));
}

void core_memory_update(struct core *core, uint64_t store_bytes, bool closely)
{
    struct core_memory *memory = &core->memory;
    if (closely) {
        memory_measure(&memory->memory, &memory->use);
        /* Trim even if malloc's free memory would suffice for new grants, because a large allocation may not fit into
         * its fragments. */
        if (memory->state != REPLICA_MEMORY_ENOUGH || memory_left(&memory->use) < reserve_of(core)) {
            trim_heap(memory);
            memory_measure(&memory->memory, &memory->use);
        }
        memory->process = memory_of_process(&memory->memory);
        metric_set(METRIC_MEMORY_MAX, (int64_t)memory->use.max);
        metric_set(METRIC_MEMORY_USED, (int64_t)memory->use.used);
    }
    const uint64_t headroom = measure_headroom(core, store_bytes);
    memory->headroom_bytes = headroom;
    memory->state = headroom == 0                 ? REPLICA_MEMORY_SHORT
                    : headroom < reserve_of(core) ? REPLICA_MEMORY_TIGHT
                                                  : REPLICA_MEMORY_ENOUGH;
    metric_set(METRIC_MEMORY_PRESSURE, memory->state);
    replica_set_memory(core->replica, memory->state, memory->use.max);
    log_shortage(core);
}
