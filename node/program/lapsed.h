/* Declarations shared by the files of the `lapsed` program. */
#ifndef LAPSE_NODE_PROGRAM_LAPSED_H
#define LAPSE_NODE_PROGRAM_LAPSED_H

#include "node/node.h"

/* Returns the sysexits.h exit code for a failure. lapsed.8 lists the codes. */
int lapsed_exit_code(enum lapse_code code);
/* Prints the error to standard error and returns its exit code. */
int lapsed_fail(const struct lapse_error *error);
/* Prints a usage error, and how to get the help of `command` (NULL for the program itself). Returns EX_USAGE. */
int lapsed_misused(const char *command, const struct lapse_error *error);

/* The subcommands. `args` are the arguments after the command's name. */
int lapsed_init(int n, char **args);
int lapsed_join(int n, char **args);
int lapsed_verify(int n, char **args);
int lapsed_inspect(int n, char **args);
int lapsed_confirm_move(int n, char **args);
int lapsed_restore(int n, char **args);
int lapsed_recover(int n, char **args);
/* Handles a command line without a subcommand: runs the daemon, or inspects its configuration. */
int lapsed_run(int n, char **args);
extern const char lapsed_init_help[], lapsed_join_help[], lapsed_verify_help[], lapsed_inspect_help[],
    lapsed_confirm_move_help[], lapsed_restore_help[], lapsed_recover_help[], lapsed_run_help[];

/* Called once the node serves. If it fails, the node is stopped. */
typedef lapse_result (*lapsed_serving_cb)(void *arg, struct node *node, struct lapse_error *error);

/* Reloads the configuration from its sources and validates it. Leaves `fresh` unchanged on failure. */
typedef lapse_result (*lapsed_reload_cb)(void *arg, struct config *fresh, struct lapse_error *error);

struct lapsed_service {
    const struct config *config;
    lapsed_reload_cb reload;   /* Called on SIGHUP. If NULL, only the certificates are reloaded. */
    bool core_dumps;           /* Allows core dumps. Set it only if there are no secrets. */
    lapsed_serving_cb serving; /* May be NULL. */
    void *arg;
};
/* Runs a node until it is stopped or fails. Returns the exit code. */
int lapsed_serve(const struct lapsed_service *service);

/* Checks whether a node can start or continue with these settings, without reading its data. It covers config_check,
 * all files that the settings name, and the format version of the data directory. The error message is the one that a
 * start would give. */
lapse_result lapsed_check(const struct config *config, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns whether the directory contains no node's data. Returns false if it is not accessible. */
bool lapsed_has_no_data(const char *data_dir);
/* Blocks until another process has created the data directory. Returns false if SIGTERM or SIGINT arrives first. Call
 * it before any thread is started. */
bool lapsed_await_data(const struct config *config);
/* Sets the node ID to that of the data directory, and substitutes it for ${node-id} in the paths of the node's
 * certificates and keys. Returns FAILED_PRECONDITION if the directory has no data or node.id has another value, and
 * the errors of log_read_identity. Leaves `config` unchanged on failure. */
lapse_result lapsed_adopt_node_id(struct config *config, struct lapse_error *error) LAPSE_MUST_USE;

/* Runs `lapsed --dev` in `dir`, or in a new directory if it is NULL. `no_policy` is as for `lapsed init`. `flags` are
 * settings that override the generated ones. */
int lapsed_dev(const char *dir, bool no_policy, const struct cli_flags *flags);

#define LAPSED_DATA_DIR_FLAG {.name = "data-dir", .value = "DIR", .kind = CLI_DIRECTORY, .required = true}
#define LAPSED_NODE_ID_FLAG {.name = "node-id", .value = "N", .kind = CLI_TEXT, .required = true}
/* Parses the value of LAPSED_NODE_ID_FLAG. */
lapse_result lapsed_parse_node_id(const struct cli_flags *flags, uint64_t *id,
                                  struct lapse_error *error) LAPSE_MUST_USE;

#endif
