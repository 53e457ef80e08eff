/* Limits the time for which one subject makes others wait.
 *
 * That time adds to a debt, which the subject repays with a quarter of the elapsed time. A debt outlasts the subject's
 * work, so a short pause does not renew its burst. Only the largest debts are kept.
 *
 * An owner is a number from fair_queue_owner, and times are monotonic. A zeroed struct is empty. Not thread-safe. */
#ifndef LAPSE_BASE_TIME_DEBTS_H
#define LAPSE_BASE_TIME_DEBTS_H

#include <stdbool.h>
#include <stdint.h>

struct time_debts {
    int64_t all_repaid_us; /* The latest `repaid_us` of any owner. */
    struct time_debt {
        uint32_t owner;
        int64_t repaid_us; /* The time at which the debt will be 0. */
    } debts[64];
};

/* Charges an interval to the owner. */
void time_debts_charge(struct time_debts *debts, uint32_t owner, int64_t began_us, int64_t duration_us);
/* Returns true if the owner's debt exceeds that of `burst_ms` without a pause. */
bool time_debts_is_exhausted(const struct time_debts *debts, uint32_t owner, uint32_t burst_ms, int64_t now_us);

#endif
