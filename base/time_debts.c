#include "base/time_debts.h"

#include "base/bytes.h"
#include "base/check.h"
#include "base/minmax.h"

#define TIME_DIVISOR 4

/* Returns the index of the owner's debt, or else of the smallest debt. */
static size_t find_debt(const struct time_debts *debts, uint32_t owner)
{
    size_t smallest = 0;
    for (size_t i = 0; i < ARRAY_LEN(debts->debts); i++) {
        if (debts->debts[i].owner == owner)
            return i;
        if (debts->debts[i].repaid_us < debts->debts[smallest].repaid_us)
            smallest = i;
    }
    return smallest;
}

void time_debts_charge(struct time_debts *debts, uint32_t owner, int64_t began_us, int64_t duration_us)
{
    struct time_debt *debt = &debts->debts[find_debt(debts, owner)];
    if (debt->owner != owner || debt->repaid_us < began_us)
        *debt = (struct time_debt){owner, began_us};
    debt->repaid_us += duration_us * TIME_DIVISOR;
    debts->all_repaid_us = max_i64(debts->all_repaid_us, debt->repaid_us);
}

bool time_debts_is_exhausted(const struct time_debts *debts, uint32_t owner, uint32_t burst_ms, int64_t now_us)
{
    const int64_t burst_repaid_us = now_us + 1000LL * burst_ms * (TIME_DIVISOR - 1);
    if (debts->all_repaid_us <= burst_repaid_us)
        return false;
    const struct time_debt *debt = &debts->debts[find_debt(debts, owner)];
    return debt->owner == owner && debt->repaid_us > burst_repaid_us;
}
