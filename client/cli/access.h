/* Access for as long as a command runs: requests a grant, waits for the decision, watches it, and ends it. Runs in the
 * keeper (client/lib/program/keeper.h), whose signals end the waiting. Reports on standard error. */
#ifndef LAPSE_CLIENT_CLI_ACCESS_H
#define LAPSE_CLIENT_CLI_ACCESS_H

#include "base/limits.h"
#include "client/cli/cli.h"

struct access {
    struct cli *cli;
    const char *resource;
    char **actions;
    size_t n_actions;
    char subject[LIMIT_PRINCIPAL + 1];  /* the caller's name in the cluster */
    char identity[LIMIT_PRINCIPAL + 1]; /* the certificate's identity: the grant is bound to it */
    char within[LIMIT_RESOURCE + 2];    /* the resource, or a path in the subtree */
    char grant_id[32];
    bool is_own; /* requested by this command */
    int lock;    /* shared by the commands that use the grant: the last one ends it; 0: none */
    bool active;
    struct lapse_watch *watch;
    int64_t until_us; /* end of the access as last known; clock_boot_us */
};

/* Reads the flags --action, --duration, --reason, --ticket, --policy, --break-glass and --yes. `connects`: a proxy must
 * serve the resource, --action may be left out where there is only one, and an active grant of the caller that allows it
 * is used, and left active. Returns CLI_OK when access has begun. Call access_end after any result. */
int access_begin(struct cli *cli, const char *resource, bool connects, struct access *access);

/* Asks the cluster whether access still holds; each event about it calls keeper_wake. Returns false when access has
 * ended, and has printed why. Without an answer access holds until its deadline. */
bool access_holds(struct access *access);

/* Call before printing while a program has the terminal: ends the line with its prompt. */
void access_interrupt(void);

/* Ends the grant that this command requested, or that an earlier command left to it, unless another command still uses
 * it. */
void access_end(struct access *access);
/* The same in the foreground process, with a client of its own, after the keeper was killed. */
void access_end_for_keeper(struct access *access);

#endif
