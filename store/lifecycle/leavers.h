/* Disables and enables people as instructed by SCIM clients and operators. See
 * docs/design/identity.md#leavers-and-scim. */
#ifndef LAPSE_STORE_LIFECYCLE_LEAVERS_H
#define LAPSE_STORE_LIFECYCLE_LEAVERS_H

#include "proto/policy/scim.h"
#include "store/changes/objects.h"
#include "store/lifecycle/holds.h"

/* Returns true if users that this SCIM client has disabled still have access, because an operator must confirm the
 * change. */
bool leavers_are_held(const struct store *store, struct slice client);
/* Returns RESOURCE_EXHAUSTED if there is no capacity to disable the account `id`. Call it before the command's first
 * change. An empty ID refers to no account. */
lapse_result leavers_check_capacity(struct apply *apply, const struct scim_client *client,
                                    struct slice id) LAPSE_MUST_USE;
/* Disables the account `id`, or defers that until an operator confirms it, if the SCIM client has reached its hourly
 * limit. `called` is the user's name at the SCIM client. */
void leavers_disable(struct apply *apply, const struct scim_client *client, struct slice id, struct slice called);
/* Records that the SCIM client has enabled the account `id` again. */
void leavers_enable(struct apply *apply, const struct scim_client *client, struct slice id);
/* Validates the command with which an operator enables a person. */
lapse_result leavers_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Enables a person on behalf of an operator. */
lapse_result leavers_apply(struct apply *apply) LAPSE_MUST_USE;
/* Handles an operator's confirmation or dismissal of a pending mass disabling of users (a hold of leavers). */
extern const struct hold_module leavers_hold_module;
/* Returns the number of mass disablings (holds of leavers) that an operator has confirmed and that are still in
 * progress under this barrier, or under any barrier if `barrier` is 0. */
uint32_t leavers_confirmed(const struct store *store, uint64_t barrier);
/* Validates the SCIM index entries in a snapshot, and expires them. Also processes the leavers of a mass disabling that
 * an operator has confirmed or dismissed. */
extern const struct object_module scim_key_module;
/* Validates leavers in a snapshot, retries their postponed steps, and removes their roles and eligibility after the
 * retention period. */
extern const struct object_module leaver_module;

#endif
