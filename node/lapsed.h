/* What the files of the `lapsed` program share. */
#ifndef LAPSE_NODE_LAPSED_H
#define LAPSE_NODE_LAPSED_H

#include "node/node.h"

/* The exit code that stands for a failure (sysexits.h; lapsed.8 lists them). */
int lapsed_exit_code(enum lapse_code code);
/* Says on standard error what went wrong and returns its exit code. */
int lapsed_fail(const struct lapse_error *error);
/* The same for a usage error; also says how to get the help of `command` (NULL: the program's own). Returns
 * EX_USAGE. */
int lapsed_misused(const char *command, const struct lapse_error *error);

/* The subcommands. `args` are the arguments after the command's name. */
int lapsed_init(int n, char **args);
int lapsed_join(int n, char **args);
int lapsed_verify(int n, char **args);
int lapsed_inspect(int n, char **args);
int lapsed_confirm_move(int n, char **args);
int lapsed_restore(int n, char **args);
int lapsed_recover(int n, char **args);
/* Without a subcommand: the daemon, and the options that inspect its configuration. */
int lapsed_run(int n, char **args);
extern const char lapsed_init_help[], lapsed_join_help[], lapsed_verify_help[], lapsed_inspect_help[],
    lapsed_confirm_move_help[], lapsed_restore_help[], lapsed_recover_help[], lapsed_run_help[];

/* Called once the node serves; if it fails, the node is stopped. */
typedef lapse_result (*lapsed_serving_cb)(void *arg, struct node *node, struct lapse_error *error);

/* Reads the configuration again from its sources, and checks it. `fresh` is untouched on failure. */
typedef lapse_result (*lapsed_reload_cb)(void *arg, struct config *fresh, struct lapse_error *error);

struct lapsed_service {
    const struct config *config;
    lapsed_reload_cb reload;   /* on SIGHUP; NULL: only certificates are read anew */
    bool core_dumps;           /* only where there are no secrets */
    lapsed_serving_cb serving; /* may be NULL */
    void *arg;
};
/* Runs a node until it is told to stop or fails; returns the exit code. */
int lapsed_serve(const struct lapsed_service *service);

/* Whether a node can begin with these settings, or go on with them, as far as can be said without its data:
 * config_check, all files that they name, and the format version of the data directory. The error message is the one
 * that a start would give. */
lapse_result lapsed_check(const struct config *config, struct lapse_error *error) LAPSE_MUST_USE;

/* `lapsed --dev`. `dir` NULL: a fresh directory. `no_policy`: as for `lapsed init`. `flags` are settings that override the generated ones. */
int lapsed_dev(const char *dir, bool no_policy, const struct cli_flags *flags);

/* clang-format off */
#define LAPSED_DATA_DIR_FLAG {"data-dir", "DIR", CLI_DIRECTORY, .required = true}
#define LAPSED_NODE_ID_FLAG {"node-id", "N", CLI_TEXT, .required = true}
/* clang-format on */
/* Parses the value of LAPSED_NODE_ID_FLAG. */
lapse_result lapsed_parse_node_id(const struct cli_flags *flags, uint64_t *id,
                                  struct lapse_error *error) LAPSE_MUST_USE;

#endif
