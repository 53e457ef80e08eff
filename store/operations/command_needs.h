/* The `classify` functions of the command table. Each returns the resources that one kind of command requires,
 * depending on the command's content. */
#ifndef LAPSE_STORE_OPERATIONS_COMMAND_NEEDS_H
#define LAPSE_STORE_OPERATIONS_COMMAND_NEEDS_H

#include "store/command_table.h"

enum command_needs needs_of_use(const struct store *store, const struct command *command);
enum command_needs needs_of_roles(const struct store *store, const struct command *command);
enum command_needs needs_of_policy(const struct store *store, const struct command *command);
enum command_needs needs_of_login(const struct store *store, const struct command *command);
enum command_needs needs_of_renewal(const struct store *store, const struct command *command);
enum command_needs needs_of_scim_client(const struct store *store, const struct command *command);
enum command_needs needs_of_scim_resource(const struct store *store, const struct command *command);
enum command_needs needs_of_scim_members(const struct store *store, const struct command *command);
enum command_needs needs_of_changes(const struct store *store, const struct command *command);
enum command_needs needs_of_reports(const struct store *store, const struct command *command);

#endif
