#include "node/health/disk_monitor.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/minmax.h"
#include "node/health/disk_forecast.h"
#include "node/shared/metrics.h"

struct disk_monitor {
    const struct core_context *context;
    bool has_missing_files;
    bool disk_hangs; /* The log's disk is stalled. */
    int64_t low_ms;  /* When this node's disk was last found full, or 0 if it is not full. */
    /* When the disks of a majority of the nodes were last found full, or 0 if they are not full. */
    int64_t disks_full_ms;
    /* The results of the latest check, whereas the two times above are cleared after a delay. */
    bool is_low, is_filling, are_disks_full;
    struct disk_forecast forecast;
    int64_t warning_due_ms; /* The forecast is not logged again before this time. */
};

struct disk_monitor *disk_monitor_new(const struct core_context *context)
{
    struct disk_monitor *monitor = mem_calloc(1, sizeof *monitor);
    monitor->context = context;
    return monitor;
}

void disk_monitor_free(struct disk_monitor *monitor)
{
    free(monitor);
}

static void report_missing_files(struct disk_monitor *monitor)
{
    const bool has_missing_files = log_has_missing_files(monitor->context->log);
    if (has_missing_files && !monitor->has_missing_files)
        log_error("files of the Raft log were deleted, so this node may not start again: keep it running, back up the "
                  "cluster, and replace the node",
                  LOG_STR("directory", monitor->context->config.data_dir));
    monitor->has_missing_files = has_missing_files;
}

bool disk_monitor_check_log(struct disk_monitor *monitor)
{
    report_missing_files(monitor);
    const struct replica_status status = context_get_status(monitor->context);
    metric_set(METRIC_DISK_STALLED_MS, status.disk_stalled_ms);
    if (status.disk_hangs == monitor->disk_hangs)
        return false;
    monitor->disk_hangs = status.disk_hangs;
    metric_set(METRIC_DISK_STALLED, monitor->disk_hangs);
    if (monitor->disk_hangs)
        log_error("the disk is stalled: no Raft log write has completed for several seconds, so this node counts as "
                  "failed. Check the storage and the kernel log (dmesg), or replace this node",
                  LOG_STR("directory", monitor->context->config.data_dir), LOG_I64("ms", status.disk_stalled_ms));
    else
        log_info("the disk has recovered", LOG_STR("directory", monitor->context->config.data_dir));
    return monitor->disk_hangs;
}

/* Returns false after a fatal error. Most stalled disks eventually fail the write, after which the disk no longer
 * blocks the node's shutdown. */
bool disk_monitor_is_stalled(const struct disk_monitor *monitor)
{
    return monitor->disk_hangs && !monitor->context->has_failed;
}

bool disk_monitor_has_missing_files(const struct disk_monitor *monitor)
{
    return monitor->has_missing_files;
}

/* A disk that is nearly full alternates between full and not full, so recovery is logged only after the disk has had
 * free space for this time. */
#define RECOVERY_DELAY_MS 30000

/* Returns whether a condition (`is_so`) has just become true. `last_ms` is when it was last true, or 0 if it has
 * cleared. */
static bool has_started(int64_t *last_ms, bool is_so, int64_t now_ms)
{
    bool has_changed = is_so && *last_ms == 0;
    *last_ms = is_so ? now_ms : *last_ms;
    return has_changed;
}

static bool has_cleared(int64_t *last_ms, int64_t now_ms)
{
    bool has_changed = *last_ms != 0 && now_ms - *last_ms >= RECOVERY_DELAY_MS;
    *last_ms = has_changed ? 0 : *last_ms;
    return has_changed;
}

#define HOUR_MS (INT64_C(3600) * 1000)
#define DAY_MS (24 * HOUR_MS)
/* A disk causes a warning while it is predicted to be full within this time. */
#define DISK_WARNING_MS (7 * DAY_MS)

/* Predicts when the free space will fall below the size of a reserve, at which point the disk counts as full. */
static void update_forecast(struct disk_monitor *monitor, int64_t now_ms)
{
    const uint64_t free_bytes = log_free_bytes(monitor->context->log);
    const int64_t reserve = max_i64((int64_t)monitor->context->config.disk_reserve_bytes,
                                    (int64_t)monitor->context->config.audit_reserve_bytes);
    disk_forecast_add(&monitor->forecast, now_ms, free_bytes);
    const int64_t full_in_ms =
        disk_forecast_ms(&monitor->forecast, (uint64_t)max_i64((int64_t)free_bytes - reserve, 0));
    metric_set(METRIC_DISK_FULL_IN_MS, full_in_ms);
    monitor->is_filling = full_in_ms < DISK_WARNING_MS;
    if (!monitor->is_filling || now_ms < monitor->warning_due_ms)
        return;
    monitor->warning_due_ms = now_ms + DAY_MS;
    log_warn(
        "this node's disk will be full within a week at the current growth rate: enlarge it, or limit the audit log",
        LOG_STR("directory", monitor->context->config.data_dir), LOG_I64("hours", full_in_ms / HOUR_MS),
        LOG_U64("free_bytes", free_bytes));
}

void disk_monitor_check_space(struct disk_monitor *monitor, bool low)
{
    char full_nodes[REPLICA_SPACE_SIZE];
    int64_t now_ms = clock_boot_ms();
    monitor->is_low = low;
    replica_set_low_on_space(monitor->context->replica, low);
    monitor->are_disks_full = replica_short_of_space(monitor->context->replica, full_nodes, sizeof full_nodes);
    update_forecast(monitor, now_ms);
    metric_set(METRIC_LOW_ON_SPACE, low);
    metric_set(METRIC_DISKS_FULL, monitor->are_disks_full);
    if (has_started(&monitor->low_ms, low, now_ms))
        log_warn("this node is low on disk space: free some space or inodes before other nodes are also affected",
                 LOG_STR("directory", monitor->context->config.data_dir),
                 LOG_U64("free_bytes", log_free_bytes(monitor->context->log)));
    if (has_started(&monitor->disks_full_ms, monitor->are_disks_full, now_ms))
        log_error("new grants are refused until most nodes have free disk space; revocations still work",
                  LOG_STR("reason", full_nodes));
    if (has_cleared(&monitor->disks_full_ms, now_ms))
        log_info("enough disk space is available; accepting new grants again");
    if (has_cleared(&monitor->low_ms, now_ms))
        log_info("this node has enough free disk space again");
}

bool disk_monitor_is_low(const struct disk_monitor *monitor)
{
    return monitor->is_low;
}

bool disk_monitor_is_filling(const struct disk_monitor *monitor)
{
    return monitor->is_filling;
}

bool disk_monitor_are_disks_full(const struct disk_monitor *monitor)
{
    return monitor->are_disks_full;
}
