/* The revision up to which each webhook has accepted events. A new leader resumes delivery from that revision. */
#ifndef LAPSE_STORE_CLUSTER_WEBHOOK_CURSORS_H
#define LAPSE_STORE_CLUSTER_WEBHOOK_CURSORS_H

#include "store/changes/objects.h"

/* Validates cursors in a snapshot. */
extern const struct object_module hook_module;
/* Validates the command that advances a cursor. */
lapse_result hooks_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores a cursor, without an event. */
lapse_result hooks_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
