/* What it takes to make a cluster as a folder says: for lapse diff, apply and export (docs/as-files.md).
 *
 *   folder, cluster --> changes_find() --> changes, in the order in which they can be done --> changes_send() */
#ifndef LAPSE_CLIENT_CLI_CHANGES_H
#define LAPSE_CLIENT_CLI_CHANGES_H

#include "client/cli/cli.h"
#include "client/cli/policy/folder.h"
#include "client/rpc.h"

#define CHANGES_ID_SIZE 17

struct change {
    const struct folder_entry *was, *wanted; /* NULL: it is new; it is removed */
    struct change_item item;
    const char *left_out; /* why it is not sent; NULL: it is */
};

/* A zeroed one is empty. */
struct changes {
    struct folder folder, cluster;
    struct slice domains; /* the cluster's own, and its time */
    int64_t now_ms;
    struct change *all; /* the first `n_sent` are to be sent, the others are left out */
    uint32_t n, n_sent, capacity;
    char id[CHANGES_ID_SIZE]; /* a hash of what is to be sent, and of what that replaces */
};

/* Reads `changes->cluster`, and the time. Needs the role operator or auditor. */
lapse_result changes_read_cluster(struct cli *cli, struct changes *changes, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the operands and the cluster, and compares them. Only with `prune` anything is removed. */
lapse_result changes_find(struct cli *cli, bool prune, struct changes *changes,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* How many changes from `from` on fit into one change set: at least one. */
uint32_t changes_fit(const struct changes *changes, uint32_t from);
/* Sends `n` of them as one set; `args` has all but the items. `*revision`: that of its last event. */
lapse_result changes_send(struct cli *cli, const struct change *first, uint32_t n, struct lapse_apply_changes_args args,
                          uint64_t *revision, struct lapse_error *error) LAPSE_MUST_USE;
void changes_free(struct changes *changes);

#endif
