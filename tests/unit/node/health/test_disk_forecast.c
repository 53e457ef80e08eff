/* Tests the prediction of a full disk on a simulated clock. */
#include "node/health/disk_forecast.h"
#include "tests/unit/unit.h"

#define MIB (INT64_C(1) << 20)
#define MINUTE_MS INT64_C(60000)
#define HOUR_MS (60 * MINUTE_MS)

static struct disk_forecast forecast;
static int64_t minutes, free_bytes = 20000 * MIB;

/* Lets time pass while the disk fills. A snapshot temporarily takes another 500 MiB every 25 minutes. */
static void fill_disk(int64_t hours, int64_t mib_per_minute)
{
    for (const int64_t end = minutes + 60 * hours; minutes < end; minutes++) {
        free_bytes -= mib_per_minute * MIB;
        disk_forecast_add(&forecast, minutes * MINUTE_MS, (uint64_t)(free_bytes - (minutes % 25 == 7 ? 500 * MIB : 0)));
    }
}

/* Returns the predicted number of hours until another 6,000 MiB are used. */
static int64_t forecast_hours(void)
{
    return disk_forecast_ms(&forecast, 6000 * MIB) / HOUR_MS;
}

Test(disk_forecast, detects_new_growth_within_hours)
{
    fill_disk(60, 0);
    expect_eq(forecast_hours(), DISK_FORECAST_MS_MAX / HOUR_MS);
    fill_disk(6, 2);
    expect_eq(forecast_hours(), 50);
}

Test(disk_forecast, predicts_nothing_from_a_short_history)
{
    fill_disk(5, 2);
    expect_eq(forecast_hours(), DISK_FORECAST_MS_MAX / HOUR_MS);
    fill_disk(1, 2);
    expect_eq(forecast_hours(), 50);
}

Test(disk_forecast, remembers_the_growth_of_working_hours_at_night)
{
    for (int day = 0; day < 3; day++) {
        fill_disk(8, 3);
        fill_disk(16, 0);
    }
    expect_eq(forecast_hours(), 100);
}

Test(disk_forecast, does_not_mistake_one_large_file_for_growth)
{
    fill_disk(60, 0);
    free_bytes -= 10000 * MIB;
    for (int hour = 0; hour < 60; hour++) {
        fill_disk(1, 0);
        expect_eq(forecast_hours(), DISK_FORECAST_MS_MAX / HOUR_MS, "after %d hours", hour);
    }
}
