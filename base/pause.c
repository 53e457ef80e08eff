#include "base/pause.h"

#define INTERVAL_US 100000
/* Interval between reference readings until the CPU counter's rate is known. It is short so that calibration finishes
 * before the first lease can arrive. */
#define CALIBRATION_INTERVAL_US 4000

int64_t pause_since_us(const struct pause_mark *mark, struct pause_reading now)
{
    if (now.count <= mark->at.count)
        return 0;
    int64_t passed_us = now.boot_us - mark->at.boot_us;
    int64_t missed_us = (int64_t)((double)(int64_t)(now.count - mark->at.count) * mark->us_per_count) - passed_us;
    return missed_us > PAUSE_UNSEEN_US + passed_us / 256 ? missed_us : 0;
}

bool pause_mark_is_old(const struct pause_mark *mark, struct pause_reading now)
{
    int64_t interval_us = mark->us_per_count > 0 ? INTERVAL_US : CALIBRATION_INTERVAL_US;
    return now.boot_us - mark->at.boot_us >= interval_us || pause_since_us(mark, now) > 0;
}

static double measure_rate(const struct pause_mark *mark, struct pause_reading now)
{
    if (now.count <= mark->at.count)
        return 0;
    return (double)(now.boot_us - mark->at.boot_us) / (double)(now.count - mark->at.count);
}

/* Returns true if two rates agree within 0.2 %, the precision that intervals of a few milliseconds allow. */
static bool rates_agree(double a, double b)
{
    double apart = a < b ? b - a : a - b;
    return a > 0 && apart <= a / 512;
}

struct pause_mark pause_mark_next(const struct pause_mark *mark, struct pause_reading now)
{
    double measured = measure_rate(mark, now);
    return (struct pause_mark){.at = now,
                               .missed_us = mark->missed_us + pause_since_us(mark, now),
                               .us_per_count = rates_agree(measured, mark->measured) ? measured : mark->us_per_count,
                               .measured = measured};
}

bool pause_counter_went_back(const struct pause_mark *mark, struct pause_reading now)
{
    return now.count < mark->at.count && (double)(mark->at.count - now.count) * mark->us_per_count > PAUSE_UNSEEN_US;
}
