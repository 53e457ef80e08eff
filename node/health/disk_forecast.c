#include "node/health/disk_forecast.h"

#include <string.h>

#include "base/check.h"
#include "base/minmax.h"

#define HOUR_MS (3600 * 1000)

void disk_forecast_add(struct disk_forecast *forecast, int64_t now_ms, uint64_t free_bytes)
{
    if (forecast->current_end_ms == 0)
        forecast->current_end_ms = now_ms + HOUR_MS;
    if (now_ms >= forecast->current_end_ms) {
        memmove(&forecast->free_bytes[1], &forecast->free_bytes[0], DISK_FORECAST_LONG_HOURS * sizeof(uint64_t));
        forecast->free_bytes[0] = forecast->current_free_bytes;
        forecast->n_hours += forecast->n_hours < ARRAY_LEN(forecast->free_bytes);
        forecast->current_free_bytes = 0;
        forecast->current_end_ms = now_ms + HOUR_MS;
    }
    if (free_bytes > forecast->current_free_bytes)
        forecast->current_free_bytes = free_bytes;
}

/* Returns the bytes per hour that were used in the last `hours`, or 0 if the history is shorter. The result is negative
 * if space was freed. */
static int64_t growth_per_hour(const struct disk_forecast *forecast, uint32_t hours)
{
    if (forecast->n_hours <= hours)
        return 0;
    const int64_t first = (int64_t)forecast->free_bytes[hours], middle = (int64_t)forecast->free_bytes[hours / 2],
                  last = (int64_t)forecast->free_bytes[0];
    return min_i64(first - middle, middle - last) / (hours / 2);
}

int64_t disk_forecast_ms(const struct disk_forecast *forecast, uint64_t bytes)
{
    const int64_t growth = max_i64(growth_per_hour(forecast, DISK_FORECAST_SHORT_HOURS),
                                   growth_per_hour(forecast, DISK_FORECAST_LONG_HOURS));
    if (growth <= 0)
        return DISK_FORECAST_MS_MAX;
    const double ms = (double)bytes / (double)growth * HOUR_MS;
    return ms < (double)DISK_FORECAST_MS_MAX ? (int64_t)ms : DISK_FORECAST_MS_MAX;
}
