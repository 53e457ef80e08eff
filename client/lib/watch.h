/* Details of a watch that the public API does not expose. */
#ifndef LAPSE_CLIENT_LIB_WATCH_H
#define LAPSE_CLIENT_LIB_WATCH_H

#include <stdbool.h>

struct lapse_watch_status;

/* Returns whether the argument of on_status reports a stale stream, as opposed to a lost connection. */
bool watch_status_is_stale(const struct lapse_watch_status *status);

#endif
