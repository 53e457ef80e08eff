/* Checks that a guard terminates each session at the deadline of its grant, neither late nor early (G3). The deadlines
 * come from the committed history, and cluster time comes from the leaders. No state of a guard is used. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_DEADLINES_H
#define LAPSE_TESTS_SIM_SYSTEM_DEADLINES_H

#include "tests/sim/system/world.h"

/* Checks that no running enforcement point keeps a session after its deadline. Call it periodically. */
void deadlines_check_sessions(void);
/* Checks that the session's deadline has come. Call it when a guard terminates the session as EXPIRED. */
void deadlines_check_expiry(const struct known_session *session);
/* Checks the grant to which a session has just moved. */
void deadlines_check_move(const struct known_session *session);
/* Records that the guard of the current process has received the cluster time `time_us`. `sent_us` is the time on its
 * host's clock at which it sent the ping. `is_renewal` is true if the pong has renewed the lease. */
void deadlines_record_pong(int64_t sent_us, int64_t time_us, bool is_renewal);

#endif
