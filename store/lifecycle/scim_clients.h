/* The SCIM clients that may manage the users of an issuer. */
#ifndef LAPSE_STORE_LIFECYCLE_SCIM_CLIENTS_H
#define LAPSE_STORE_LIFECYCLE_SCIM_CLIENTS_H

#include "store/changes/objects.h"

/* Validates a command that stores or removes a SCIM client. */
lapse_result scim_clients_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores or removes a SCIM client. */
lapse_result scim_clients_apply(struct apply *apply) LAPSE_MUST_USE;
/* Validates SCIM clients in a snapshot, and deletes the data of removed clients in batches. */
extern const struct object_module scim_client_module;

#endif
