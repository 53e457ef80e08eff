/* Finds SCIM clients and their objects. */
#ifndef LAPSE_STORE_LOOKUP_SCIM_LOOKUP_H
#define LAPSE_STORE_LOOKUP_SCIM_LOOKUP_H

#include "proto/policy/scim.h"
#include "store/state/internal.h"

/* Returns the first object of this kind whose name starts with `start`, or NULL. */
const struct object *scim_first(const struct store *store, enum object_kind kind, struct slice start);
/* Decodes a stored SCIM client. */
struct scim_client scim_clients_read(const struct object *object);
/* Finds a SCIM client by name. Returns false if it does not exist or was removed. */
bool scim_clients_find(const struct store *store, struct slice name, struct scim_client *client);
/* Iterates over the SCIM clients of an issuer. Start with `*at` set to 0. Returns false after the last client. */
bool scim_clients_next(const struct store *store, struct slice issuer, uint32_t *at, struct scim_client *client);
/* Returns true if the issuer has a SCIM client. */
bool scim_clients_of(const struct store *store, struct slice issuer);

#endif
