/* Reports missing files, stalled disks and full disks. The log cannot report a stalled disk as an error,
 * because the write never returns. The replica detects and handles stalled and full disks (raft/replica/replica_disk.c
 * and raft/replica/replica_space.c). */
#include "base/clock.h"
#include "base/minmax.h"
#include "node/core/core_internal.h"
#include "node/shared/metrics.h"

static void report_missing_files(struct core *core)
{
    const bool has_missing_files = log_has_missing_files(core->log);
    if (has_missing_files && !core->has_missing_files)
        log_error("files of the Raft log were deleted, so this node may not start again: keep it running, back up the "
                  "cluster, and replace the node",
                  LOG_STR("directory", core->config.data_dir));
    core->has_missing_files = has_missing_files;
}

void core_disk_check(struct core *core)
{
    struct replica_status status;
    report_missing_files(core);
    replica_get_status(core->replica, &status);
    metric_set(METRIC_DISK_STALLED_MS, status.disk_stalled_ms);
    if (status.disk_hangs == core->disk_hangs)
        return;
    core->disk_hangs = status.disk_hangs;
    metric_set(METRIC_DISK_STALLED, core->disk_hangs);
    if (core->disk_hangs)
        log_error("the disk is stalled: no Raft log write has completed for several seconds, so this node counts as "
                  "failed. Check the storage and the kernel log (dmesg), or replace this node",
                  LOG_STR("directory", core->config.data_dir), LOG_I64("ms", status.disk_stalled_ms));
    else
        log_info("the disk has recovered", LOG_STR("directory", core->config.data_dir));
    if (core->disk_hangs)
        core_set_ready(core, false);
}

/* Returns false after a fatal error. Most stalled disks eventually fail the write, after which the disk no longer
 * blocks the node's shutdown. */
bool core_is_disk_stalled(const struct core *core)
{
    return core->disk_hangs && core->fatal.code == LAPSE_OK;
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

/* Predicts when the free space will fall below the size of a reserve, at which point the disk counts as full. */
static void update_forecast(struct core *core, int64_t now_ms)
{
    const uint64_t free_bytes = log_free_bytes(core->log);
    const int64_t reserve =
        max_i64((int64_t)core->config.disk_reserve_bytes, (int64_t)core->config.audit_reserve_bytes);
    disk_forecast_add(&core->disk_forecast, now_ms, free_bytes);
    const int64_t full_in_ms =
        disk_forecast_ms(&core->disk_forecast, (uint64_t)max_i64((int64_t)free_bytes - reserve, 0));
    metric_set(METRIC_DISK_FULL_IN_MS, full_in_ms);
    if (full_in_ms >= CORE_DISK_WARNING_MS || now_ms < core->disk_warning_due_ms)
        return;
    core->disk_warning_due_ms = now_ms + DAY_MS;
    log_warn(
        "this node's disk will be full within a week at the current growth rate: enlarge it, or limit the audit log",
        LOG_STR("directory", core->config.data_dir), LOG_I64("hours", full_in_ms / HOUR_MS),
        LOG_U64("free_bytes", free_bytes));
}

void core_space_check(struct core *core, bool low)
{
    char full_nodes[REPLICA_SPACE_SIZE];
    int64_t now_ms = clock_boot_ms();
    replica_set_low_on_space(core->replica, low);
    core->are_disks_full = replica_short_of_space(core->replica, full_nodes, sizeof full_nodes);
    update_forecast(core, now_ms);
    metric_set(METRIC_LOW_ON_SPACE, low);
    metric_set(METRIC_DISKS_FULL, core->are_disks_full);
    if (has_started(&core->low_ms, low, now_ms))
        log_warn("this node is low on disk space: free some space or inodes before other nodes are also affected",
                 LOG_STR("directory", core->config.data_dir), LOG_U64("free_bytes", log_free_bytes(core->log)));
    if (has_started(&core->disks_full_ms, core->are_disks_full, now_ms))
        log_error("new grants are refused until most nodes have free disk space; revocations still work",
                  LOG_STR("reason", full_nodes));
    if (has_cleared(&core->disks_full_ms, now_ms))
        log_info("enough disk space is available; accepting new grants again");
    if (has_cleared(&core->low_ms, now_ms))
        log_info("this node has enough free disk space again");
}
