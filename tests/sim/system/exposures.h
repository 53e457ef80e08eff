/* The oracle for exposures (docs/design/exposures.md), and an operator who attests them. oracle.c checks that no
 * command reports success wrongly. This file checks that each failed command has a cause, and that exposures are
 * resolved. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_EXPOSURES_H
#define LAPSE_TESTS_SIM_SYSTEM_EXPOSURES_H

#include "tests/sim/system/world.h"

struct store_event;

/* Records the event EXPOSURE_OPENED or EXPOSURE_RESOLVED, and checks that a new exposure has a cause. */
void exposures_record_event(const struct store_event *event);
/* Undoes the events after `revision`, from which a restored cluster continues. */
void exposures_begin_epoch(uint64_t revision);

/* Checks that an exposure that concerns the failed command was open while the command ran. */
void exposures_check_failure(const struct command_run *command);
/* Checks that each exposure that the barrier of a failed command lists concerns that command. */
void exposures_check_barrier(const struct command_run *command, const struct lapse_barrier_view *view);
/* Checks that exposures are resolved within `timeout_us`. It attests the exposures that require an attestation, and
 * then requires an empty list. Call it when all points are running and all accesses are closed. */
void exposures_check_cleared(struct lapse_client *operator, int64_t timeout_us);

/* A thread's function: attests exposures whose access has really ended, while operators are active. */
void exposures_run_attestations(void *unused);
/* Returns whether the store may have removed a grant or a barrier that ended at the true time `ended_us`. */
bool exposures_may_have_removed(int64_t ended_us);
/* Returns whether the grant has ended, and the store may have removed it. */
bool exposures_may_lack_grant(const struct known_grant *grant);

#endif
