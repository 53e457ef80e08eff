/* Holds access while a command runs: requests a grant, waits for the decision, watches the grant, and releases it.
 *
 * These functions run in the supervisor process (client/lib/program/supervisor.h), whose signals interrupt the wait.
 * They report on standard error. */
#ifndef LAPSE_CLIENT_CLI_ACCESS_H
#define LAPSE_CLIENT_CLI_ACCESS_H

#include "base/limits.h"
#include "client/cli/cli.h"

struct cli_access {
    struct cli *cli;
    const char *resource;
    char **actions;
    size_t n_actions;
    char subject[LIMIT_PRINCIPAL + 1];  /* The caller's name in the cluster. */
    char identity[LIMIT_PRINCIPAL + 1]; /* The certificate's identity, to which the grant is bound. */
    /* The path used for access checks: the resource itself, or a path below it if the resource is a subtree. */
    char within[LIMIT_RESOURCE + 2];
    char grant_id[32];
    bool connects; /* See access_begin. */
    bool is_own;   /* This command requested the grant. */
    /* Descriptor of the lock file that all commands using the grant share, or 0 if there is none. The last command
     * releases the grant. */
    int lock;
    bool active;
    struct lapse_watch *watch;
    int64_t until_us; /* Last known expiry of the access, as clock_boot_us. */
};

/* Obtains access, using the flags --action, --duration, --reason, --ticket, --policy, --break-glass and --yes. If
 * `connects` is set:
 * - A proxy must serve the resource.
 * - --action may be omitted if the resource has only one action.
 * - An active grant of the caller that allows the access is reused, and stays active.
 * - A new grant gets the use limit that its rule requires, and access continues during the last use.
 *
 * Returns CLI_OK once access has started. Call access_end after any result. */
int access_begin(struct cli *cli, const char *resource, bool connects, struct cli_access *access);

/* Checks with the cluster whether access is still valid. Each event about the resource calls supervisor_wake. Returns
 * false, and prints the reason, if access has ended. If the cluster does not respond, access is valid until its
 * deadline. */
bool access_holds(struct cli_access *access);

/* Prints a newline after the prompt of the program that has the terminal. Call it before printing a message. */
void access_interrupt(void);

/* Releases the grant that this command requested or inherited from an earlier command, unless another command still
 * uses it. Returns the command's exit code: `code`, or CLI_INCOMPLETE if `code` is CLI_OK and the release failed. */
int access_end(struct cli_access *access, int code);
/* Like access_end, but runs in the foreground process, with its own client, after the supervisor was killed. */
void access_end_for_supervisor(struct cli_access *access);

#endif
