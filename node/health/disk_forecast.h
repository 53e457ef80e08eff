/* Predicts when a disk will be full from the rate at which its free space has decreased. The functions perform no I/O.
 *
 * Snapshots and log compaction make the free space fluctuate, so only the maximum of each hour counts. The rate of a
 * period is the lower of the rates of its two halves, so that a single large file is not mistaken for growth. A short
 * period detects a sudden increase, and a long one detects growth that pauses at night. */
#ifndef LAPSE_NODE_HEALTH_DISK_FORECAST_H
#define LAPSE_NODE_HEALTH_DISK_FORECAST_H

#include <stdint.h>

#define DISK_FORECAST_SHORT_HOURS 4u
#define DISK_FORECAST_LONG_HOURS 48u
/* The longest forecast, which is also the result if the free space does not decrease. */
#define DISK_FORECAST_MS_MAX (INT64_C(365) * 24 * 3600 * 1000)

/* Initialize it with zeros. */
struct disk_forecast {
    uint64_t free_bytes[DISK_FORECAST_LONG_HOURS + 1]; /* The maximum of each completed hour, newest first. */
    uint32_t n_hours;
    uint64_t current_free_bytes; /* The maximum of the current hour. */
    int64_t current_end_ms;      /* When the current hour ends; 0 before the first sample. */
};

/* Adds a sample of the free space. `now_ms` is the time of a monotonic clock. */
void disk_forecast_add(struct disk_forecast *forecast, int64_t now_ms, uint64_t free_bytes);
/* Returns the time in which `bytes` more will be used, from 0 to DISK_FORECAST_MS_MAX. */
int64_t disk_forecast_ms(const struct disk_forecast *forecast, uint64_t bytes);

#endif
