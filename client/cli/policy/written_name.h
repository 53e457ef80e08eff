/* Detects an entry of a file that is a valid name of a principal, but that its author cannot have meant as one name.
 * Such an entry matches no principal, which would turn a deny rule off. Stored policies are not subject to this
 * check. */
#ifndef LAPSE_CLIENT_CLI_POLICY_WRITTEN_NAME_H
#define LAPSE_CLIENT_CLI_POLICY_WRITTEN_NAME_H

#include "base/bytes.h"

/* Returns INVALID_ARGUMENT if `name` is a list of names, if it has quotes that YAML does not recognize, or if its
 * prefix is a misspelling of "user:", "group:" or "spiffe:". A group's name may contain commas, as in LDAP. */
lapse_result written_name_check(struct slice name, struct lapse_error *error) LAPSE_MUST_USE;

#endif
