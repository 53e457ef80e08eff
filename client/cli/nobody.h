/* Reports names that don't exist in the cluster: a mistyped name must not look like a success. */
#ifndef LAPSE_CLIENT_CLI_NOBODY_H
#define LAPSE_CLIENT_CLI_NOBODY_H

#include "base/limits.h"
#include "client/cli/lists.h"

/* The longest name of a subject, a resource or an enforcement point. */
#define CLI_TARGET_SIZE (LIMIT_RESOURCE + 1)

/* Call before a command is sent. CLI_OK: `name` exists, or --yes confirms it; `one_form` has its canonical form.
 * CLI_NOBODY: it doesn't exist; prints that, with the most similar names. */
int nobody_check(struct cli *cli, enum lapse_lock_kind kind, const char *name, char one_form[CLI_TARGET_SIZE]);

/* As nobody_check, for who is to get roles. A principal may get roles before the first login, so an unknown name is only reported. A prefix must match somebody,
 * unless --yes is given. An unknown group is always reported: a typing error would go unnoticed. */
int nobody_check_member(struct cli *cli, const char *member);
/* Only prints a note when `name` doesn't exist. */
void nobody_tell(struct cli *cli, enum lapse_lock_kind kind, const char *name);
/* Prints an error and returns CLI_NOBODY if `name` does not exist. Otherwise returns CLI_OK. */
int nobody_require(struct cli *cli, enum lapse_lock_kind kind, const char *name);

/* Prints the note for each name in a filter that has matched nothing. */
void nobody_tell_filter(struct cli *cli, const struct lapse_filter *filter);

/* Prints the error, with a suggestion when the first operand is unknown. Returns the exit code. */
int nobody_fail(struct cli *cli, const struct cli_list *list, const struct lapse_error *error);

#endif
