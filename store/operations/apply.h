/* The part of store_apply() that the items of a change set also pass through. */
#ifndef LAPSE_STORE_OPERATIONS_APPLY_H
#define LAPSE_STORE_OPERATIONS_APPLY_H

#include "store/state/apply.h"

/* Checks that the cluster accepts a validated command from its caller, and calls the command's handler. */
lapse_result command_dispatch(struct apply *apply) LAPSE_MUST_USE;

#endif
