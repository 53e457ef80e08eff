/* Functions of a guard that only Lapse's own enforcement points use. */
#ifndef LAPSE_CLIENT_LIB_GUARD_GUARD_THREAD_H
#define LAPSE_CLIENT_LIB_GUARD_GUARD_THREAD_H

#include "client/lib/client_thread.h"
#include "client/lib/include/lapse_guard.h"

/* Like lapse_guard_open, for a point whose work cannot outlive its container (lapse.v1.Registration.confined). */
lapse_result guard_open_confined(const struct lapse_guard_options *options,
                                 const struct lapse_guard_callbacks *callbacks, void *arg, struct lapse_guard **guard,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Schedules `deferred` on the guard's thread, like client_thread_schedule. `deferred` must stay valid until
 * lapse_guard_close has returned. Any thread may call this function. */
void guard_defer(struct lapse_guard *guard, struct client_deferred *deferred);

#endif
