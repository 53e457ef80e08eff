/* Access to a guard's thread, for Lapse's own enforcement points. */
#ifndef LAPSE_CLIENT_LIB_GUARD_GUARD_THREAD_H
#define LAPSE_CLIENT_LIB_GUARD_GUARD_THREAD_H

#include "client/lib/client_thread.h"
#include "client/lib/include/lapse_guard.h"

/* Schedules `turn` on the guard's thread, like client_thread_schedule. `turn` must stay valid until lapse_guard_close
 * has returned. Any thread may call this function. */
void guard_schedule_turn(struct lapse_guard *guard, struct client_turn *turn);

#endif
