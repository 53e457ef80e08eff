/* The state of the thread that opens and closes a guard. */
#ifndef LAPSE_CLIENT_LIB_GUARD_LIFECYCLE_GUARD_OWNER_H
#define LAPSE_CLIENT_LIB_GUARD_LIFECYCLE_GUARD_OWNER_H

#include "client/lib/guard/stream/guard_loop.h"

struct guard_owner {
    bool awaits_register_call;       /* See guard_register. */
    bool has_left;                   /* guard_leave has stopped the guard's loop. */
    struct session_report **reports; /* The inherited reports. The pointers are valid until the registration. */
    uint32_t n_reports;
    struct buf lists, links; /* The memory of the results of guard_save and guard_session_save. */
};

/* The first step of closing. Waits at most `timeout_ms` until the reports are committed. */
void guard_flush(struct lapse_guard *guard, uint32_t timeout_ms);
/* The second step, which deregisters. `task` is the guard's `close_task` or `leave_task`. Returns false if the guard's
 * thread has stopped because the process is exiting. */
bool guard_stop(struct lapse_guard *guard, struct client_task *task);
/* Copies the state of a predecessor into a guard whose thread has not started. */
void guard_inherit(struct lapse_guard *guard, const struct handover_guard *saved);

#endif
