/* Bootstraps a cluster. An operator runs `lapsed init` with the same arguments on each member, and all members derive
 * the same cluster without communicating.
 *
 *   name, members, operator, token, recovery key, policy --> canonical text --> SHA-256 --> id "NAME-16 hex digits"
 *                                  --> the first two log entries (raft/replica/replica.h), equal on all members
 *
 * Nodes with different cluster ids reject each other, so a typo in one member's arguments is detected at once instead
 * of splitting the cluster. */
#ifndef LAPSE_NODE_CONFIG_BOOTSTRAP_H
#define LAPSE_NODE_CONFIG_BOOTSTRAP_H

#include <stdint.h>

#include "base/limits.h"
#include "base/result.h"
#include "net/host_port.h"
#include "net/pki/recovery_key.h"

/* A cluster id consists of the cluster's name, a hyphen, 16 hexadecimal digits and a NUL. */
#define CLUSTER_NAME_MAX 40
#define CLUSTER_PLAN_ID_SIZE (CLUSTER_NAME_MAX + 1 + 16 + 1)
#define CLUSTER_TOKEN_MAX 128

struct cluster_member {
    uint64_t id; /* 1 .. INT64_MAX */
    struct host_port address;
};

struct cluster_plan {
    char name[CLUSTER_NAME_MAX + 1];
    struct cluster_member members[LIMIT_PEERS]; /* Sorted by id. */
    uint32_t n_members;
    char operator[LIMIT_PRINCIPAL + 1];
    char token[CLUSTER_TOKEN_MAX + 1];
    uint8_t recovery_key[RECOVERY_KEY_BYTES];
    bool has_recovery_key;
    bool no_policy; /* Start with the built-in rule instead of policy_starter. */
};

/* Validates the command-line arguments and stores them in `plan`. `members` has the form "1=host:port,2=host:port".
 * `token` may be NULL, and distinguishes clusters whose other arguments are equal. Fails with INVALID_ARGUMENT and a
 * message that names the flag, after which `plan` is unspecified. */
lapse_result cluster_plan_make(const char *name, const char *members, const char *operator, const char * token,
                               struct cluster_plan *plan, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the public key that verifies the signature of a restore (`lapse pki recovery-key`). Fails with
 * INVALID_ARGUMENT. */
lapse_result cluster_plan_take_recovery_key(struct cluster_plan *plan, const char *file,
                                            struct lapse_error *error) LAPSE_MUST_USE;
void cluster_plan_id(const struct cluster_plan *plan, char id[CLUSTER_PLAN_ID_SIZE]);
/* Parses a node id. Returns INVALID_ARGUMENT unless it is between 1 and INT64_MAX. */
lapse_result node_id_parse(const char *text, uint64_t *id, struct lapse_error *error) LAPSE_MUST_USE;

struct disk;
/* Creates the directory if necessary, and opens it. Returns ALREADY_EXISTS if it is not empty. The caller owns `*disk`
 * if it was set, even on failure. */
lapse_result bootstrap_directory(const char *data_dir, struct disk **disk, struct lapse_error *error) LAPSE_MUST_USE;
/* Creates the data directory of one of the plan's members, with mode 0700. Its parent must exist. An interrupted
 * attempt can be retried. The errors are:
 * - ALREADY_EXISTS if the directory is not empty.
 * - INVALID_ARGUMENT if `node_id` is not in the plan.
 * - UNAVAILABLE, PERMISSION_DENIED or RESOURCE_EXHAUSTED from the disk. */
lapse_result bootstrap_member(const struct cluster_plan *plan, uint64_t node_id, const char *data_dir,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Like bootstrap_member, for a node that joins later. `cluster` is the id that `lapsed init` printed, and the node
 * joins no other cluster. */
lapse_result bootstrap_newcomer(const char *cluster, uint64_t node_id, const char *data_dir,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Parses "1=host:port,2=host:port" into plan->members; the rest of `plan` is not used. Fails with INVALID_ARGUMENT. */
lapse_result cluster_members_parse(const char *members, struct cluster_plan *plan,
                                   struct lapse_error *error) LAPSE_MUST_USE;

#endif
