/* Catalogs: the resources and actions that each enforcement point reports to serve. */
#ifndef LAPSE_STORE_ENFORCEMENT_CATALOGS_H
#define LAPSE_STORE_ENFORCEMENT_CATALOGS_H

#include "store/changes/objects.h"

/* Validates the command that sets a catalog. */
lapse_result catalogs_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Stores the catalog of an enforcement point, without an event. */
lapse_result catalogs_apply(struct apply *apply) LAPSE_MUST_USE;
/* Removes the catalog of the enforcement point with this ID, if there is one. */
void catalogs_forget(struct store *store, struct slice id);
/* Validates catalogs in a snapshot. */
extern const struct object_module catalog_module;

#endif
