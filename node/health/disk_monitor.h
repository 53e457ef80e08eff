/* Reports missing files, stalled disks and full disks. The log cannot report a stalled disk as an error,
 * because the write never returns. The replica detects and handles stalled and full disks (raft/replica/replica_disk.c
 * and raft/replica/replica_space.c). All functions run on the core loop. */
#ifndef LAPSE_NODE_HEALTH_DISK_MONITOR_H
#define LAPSE_NODE_HEALTH_DISK_MONITOR_H

#include "node/context/context.h"

struct disk_monitor;

struct disk_monitor *disk_monitor_new(const struct core_context *context);
void disk_monitor_free(struct disk_monitor *monitor);
/* Checks for missing files and a stall, in each round of housekeeping. Returns true if a stall has just begun. */
bool disk_monitor_check_log(struct disk_monitor *monitor);
/* Reports whether this node's disk is full (`low`), and checks whether a majority of the disks are. Call it in each
 * round of housekeeping. */
void disk_monitor_check_space(struct disk_monitor *monitor, bool low);

/* These functions return the results of the latest checks. */
bool disk_monitor_is_stalled(const struct disk_monitor *monitor);
bool disk_monitor_has_missing_files(const struct disk_monitor *monitor);
bool disk_monitor_is_low(const struct disk_monitor *monitor);
bool disk_monitor_is_filling(const struct disk_monitor *monitor); /* It is predicted to be full within a week. */
bool disk_monitor_are_disks_full(const struct disk_monitor *monitor);

#endif
