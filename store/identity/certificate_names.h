/* Remembers the user names under which a certificate that is not a login has committed a write, so that no account at
 * an issuer can claim them at its first login (docs/design/identity.md#accounts). The table exists from feature
 * level 7. */
#ifndef LAPSE_STORE_IDENTITY_CERTIFICATE_NAMES_H
#define LAPSE_STORE_IDENTITY_CERTIFICATE_NAMES_H

#include "store/changes/objects.h"

/* Returns true if the name is remembered. */
bool certificate_names_contain(const struct store *store, struct slice name);
/* Returns the number of names that count against LIMIT_CERTIFICATE_NAMES, which are those without an account. */
uint32_t certificate_names_count(const struct store *store);
/* Remembers the caller of a command that has taken effect, if that is a person without a login. It emits no event, and
 * does nothing if the table is full. */
void certificate_names_record_caller(struct apply *apply);
/* Remembers each person without an account who has a role by name, or who has requested or approved a stored grant.
 * Call it when the cluster reaches level 7. It scans all grants. */
void certificate_names_seed(struct store *store);
/* Updates whether the name counts against the limit. Call it after an account of that name was added or removed. */
void certificate_names_update_link(struct store *store, struct slice name);
/* Converts the names under a new local domain to their new canonical form. */
void certificate_names_canonicalize(struct store *store, struct slice domain);
/* Forgets the name and emits NAME_RELEASED, if the name is remembered. */
void certificate_names_release(struct apply *apply, struct slice name);
/* Validates the names in a snapshot. */
extern const struct object_module certificate_name_module;

#endif
