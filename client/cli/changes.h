/* Computes the changes that make a cluster match a folder, for lapse diff, apply and export
 * (docs/guides/access-as-files.md).
 *
 *   folder, cluster --> changes_find() --> changes, in an order in which they can be applied --> changes_send()
 */
#ifndef LAPSE_CLIENT_CLI_CHANGES_H
#define LAPSE_CLIENT_CLI_CHANGES_H

#include "client/cli/cli.h"
#include "client/cli/policy/folder.h"
#include "client/rpc.h"

#define CHANGES_ID_SIZE 17

struct cli_change {
    /* The entry in the cluster and the entry in the files. `was` is NULL for a new entry, and `wanted` is NULL for a
     * removal. */
    const struct folder_entry *was, *wanted;
    struct change_item item;
    const char *left_out; /* Reason why the change is not sent; NULL if it is sent. */
};

/* The changes between a folder and a cluster. A zeroed struct is empty. */
struct cli_changes {
    struct folder folder, cluster;
    struct slice domains; /* The cluster's local domains. `now_ms` is the cluster time. */
    int64_t now_ms;
    struct cli_change *all; /* The first `n_sent` changes are to be sent; the others are skipped. */
    uint32_t n, n_sent, capacity;
    char id[CHANGES_ID_SIZE]; /* Hash of the changes to be sent and of the state that they replace. */
};

/* Reads `changes->cluster` and the cluster time. Requires the operator or auditor role. */
lapse_result changes_read_cluster(struct cli *cli, struct cli_changes *changes,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the operands and the cluster, and compares them. Entries that are in no file are removed only if `prune` is
 * set. */
lapse_result changes_find(struct cli *cli, bool prune, struct cli_changes *changes,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Returns how many skipped entries specify access that would be valid now. This excludes entries whose `until` has
 * passed and entries that are in no file, because skipping those is what the files and flags specify. */
uint32_t changes_count_withheld(const struct cli_changes *changes);
/* Returns how many changes, starting at `from`, fit into one change set (at least one). */
uint32_t changes_fit(const struct cli_changes *changes, uint32_t from);
/* Sends `n` changes as one set. `args` holds everything except the items. Sets `*revision` to the revision of the set's
 * last event. */
lapse_result changes_send(struct cli *cli, const struct cli_change *first, uint32_t n,
                          struct lapse_apply_changes_args args, uint64_t *revision,
                          struct lapse_error *error) LAPSE_MUST_USE;
void changes_free(struct cli_changes *changes);

#endif
