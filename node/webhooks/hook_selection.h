/* Selects the events of a webhook by their resources. This module does no I/O.
 *
 * An event that names resources is selected if one of them has a path in common with the webhook's `resources`. An
 * event that names none, such as the lock of a user, can affect access to any resource and is always selected. The
 * resources of lapse-bench are selected only by a pattern that names them. */
#ifndef LAPSE_NODE_WEBHOOKS_HOOK_SELECTION_H
#define LAPSE_NODE_WEBHOOKS_HOOK_SELECTION_H

#include "node/webhooks/hook_config.h"
#include "store/store.h"

/* Returns whether the webhook receives `event`, which is an encoded lapse.v1.Event. A barrier has the resource of its
 * grant for as long as `store` has that grant. Call it on the store's thread. */
bool hook_selects(const struct hook_options *hook, const struct store *store, struct slice event);

#endif
