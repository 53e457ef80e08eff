/* Detects an entry of a file that is a valid name of a principal, but that its author cannot have meant as one name.
 * Such an entry matches no principal, which would turn a deny rule off. Stored policies are not subject to this
 * check. */
#ifndef LAPSE_CLIENT_CLI_POLICY_WRITTEN_NAME_H
#define LAPSE_CLIENT_CLI_POLICY_WRITTEN_NAME_H

#include "base/bytes.h"

/* Returns INVALID_ARGUMENT if `name` is a list of names, if it is enclosed in quotes that YAML does not recognize, or
 * if its prefix "group:" is in another letter case. A group's name may contain commas, as an LDAP name does. */
lapse_result written_name_check(struct slice name, struct lapse_error *error) LAPSE_MUST_USE;

#endif
