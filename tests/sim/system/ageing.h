/* The profile "ageing" skips idle time, so that a run lasts for hours or months with the product's own time constants.
 *
 * A skip advances all clocks at once, as if every machine were suspended. It takes no true time, so the faults,
 * commands and messages that are in progress continue afterwards. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_AGEING_H
#define LAPSE_TESTS_SIM_SYSTEM_AGEING_H

#include "tests/sim/system/world.h"

/* A thread's function: skips time every few seconds, until world.active_until_us. */
void ageing_run(void *unused);
/* Checks that neither idle points nor earlier faults keep an ended grant in the store. Call it after all faults. */
void ageing_check_retention(struct lapse_client *operator);
/* Sometimes blocks the caller, which has caused a fault, for several skips. Does nothing without the profile. */
void ageing_prolong_fault(void);
/* Returns the sum of the skips since the true time `since_us`. */
int64_t ageing_skipped_since(int64_t since_us);
/* Returns whether skips may have made a time constant expire for something that happened at `since_us`. */
bool ageing_may_have_passed(int64_t constant_ms, int64_t since_us);
/* Returns a random duration that is comparable to a skip. */
int64_t ageing_draw_duration_ms(void);

#endif
