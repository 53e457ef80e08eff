/* Reports names that don't exist in the cluster: a mistyped name must not look like a success. */
#ifndef LAPSE_CLIENT_CLI_KNOWN_NAME_H
#define LAPSE_CLIENT_CLI_KNOWN_NAME_H

#include "base/limits.h"
#include "client/cli/lists.h"

/* Buffer size for the longest name of a subject, a resource or an enforcement point. */
#define CLI_TARGET_SIZE (LIMIT_RESOURCE + 1)

/* Checks `name` before a command is sent. Returns CLI_OK if it exists or --yes is given, and writes its canonical form
 * to `canonical`. Otherwise prints an error with the most similar names, and returns CLI_NO_MATCH. */
int known_name_check(struct cli *cli, enum lapse_lock_kind kind, const char *name, char canonical[CLI_TARGET_SIZE]);

/* Like known_name_check, for a member that is to receive roles. A principal may receive roles before its first login,
 * so an unknown name is only reported. A prefix must match a principal, unless --yes is given. An unknown group is
 * always reported, because a typing error would otherwise go unnoticed. */
int known_name_check_member(struct cli *cli, const char *member);
/* Prints a note if `name` does not exist. */
void known_name_warn(struct cli *cli, enum lapse_lock_kind kind, const char *name);
/* Prints an error and returns CLI_NO_MATCH if `name` does not exist. Otherwise returns CLI_OK. */
int known_name_require(struct cli *cli, enum lapse_lock_kind kind, const char *name);

/* Prints a note for each unknown name in a filter that has matched nothing. */
void known_name_warn_filter(struct cli *cli, const struct lapse_filter *filter);

/* Prints the error, with a suggestion when the first operand is unknown. Returns the exit code. */
int known_name_fail(struct cli *cli, const struct cli_list *list, const struct lapse_error *error);

#endif
