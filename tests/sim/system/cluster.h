/* The nodes of the simulated cluster. Each runs the product's node_start, and its data directory is created by the
 * product's `lapsed init`, `join` and `restore`. All functions must be called from a simulated thread. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_CLUSTER_H
#define LAPSE_TESTS_SIM_SYSTEM_CLUSTER_H

#include "node/calls/call.h"
#include "node/context/context.h"
#include "tests/sim/system/world.h"

#define OPERATOR "user:operator"
/* The principal of all enforcement points. */
#define ENFORCER "user:enforcer"

#define PEER_PORT 7401

struct cluster_node {
    uint64_t id;
    struct host *host;
    char data_dir[NAME_SIZE];
    struct process *process; /* The latest process, which may be dead. */
    struct node *node;       /* NULL unless the process has started and has not been asked to stop. */
    struct core *core;       /* Valid only while `node` is not NULL. */
    /* The context of the latest process. It is already set while the node replays its log. */
    const struct core_context *context;
    uint32_t leader_boots;  /* The host's number of reboots when the node last learned of a leader. */
    bool may_be_removed;    /* An operator has requested its removal. */
    bool is_retired;        /* It is not started again, because it is not a member or has failed persistently. */
    bool is_reinstalled;    /* It runs on an empty data directory (reinstall.h). */
    bool awaits_promotion;  /* It has joined a restored cluster, and no leader has made it a voter yet. */
    bool has_known_leader;  /* The latest process has learned of a leader since it started. */
    int64_t quorum_seen_us; /* Last time at which it had a path to a majority of the nodes. */
};

extern struct cluster {
    struct cluster_node nodes[NODES_MAX];
    uint32_t n_nodes;
    uint32_t quorum; /* A lower bound of the number of nodes that a commit needs. */
} cluster;

/* Creates the hosts and data directories, and starts all nodes, with the default write rate or without a limit. */
void cluster_create(bool limits_writes);
/* Runs `lapsed init` for an initial member. */
void cluster_init_node(const struct cluster_node *node);
/* Starts further nodes up to NODES_MAX, which wait until an operator adds them. */
void cluster_start_newcomers(struct lapse_client *operator);
/* Gives new clients the nodes of this bit set as their seeds. */
void cluster_set_endpoints(uint32_t nodes);
/* Returns options for connecting to the cluster as `name`, such as "user:dev1". The strings are never freed. */
struct lapse_client_options cluster_client_options(const char *name);
/* Returns the client endpoint of a node in the region of `host`, or of the first node. The string is never freed. */
const char *cluster_find_local_endpoint(const struct host *host);
/* Creates a client in the current process. It presents the certificate of `login`, unless that is NULL. */
struct lapse_client *cluster_connect(const char *name, const struct known_login *login);
/* Returns the status of the node's replica. All members are 0 if `node` is NULL or does not run. */
struct replica_status cluster_get_status(const struct cluster_node *node);
/* Returns the node that leads in the highest term, or NULL. */
struct cluster_node *cluster_find_leader(void);
/* Returns whether all members run and have applied the whole history. Reports differing digests to the oracle. */
bool cluster_has_converged(void);
/* Submits a command to the core of a node, as the command's principal, and waits for the outcome. */
lapse_result cluster_submit(const struct cluster_node *node, enum core_op op, struct command *command,
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Commits a command as the login and SCIM ports do, whose HTTP servers are not simulated. `op` is CORE_LOG_IN or
 * CORE_SYSTEM_WRITE for those ports, or CORE_WRITE for a command with ENFORCER as its caller. Returns false if the
 * command was rejected or its outcome is unknown. */
bool cluster_commit(enum core_op op, struct command *command);

/* A thread's function: raises the feature level at a random time, and retries until world.active_until_us. */
void cluster_raise_level(void *unused);

/* Starts a node, unless it is running or retired, or its host is powered off. */
void cluster_start_node(struct cluster_node *node);
void cluster_kill_node(struct cluster_node *node);
/* Asks the node to shut down, as SIGTERM does, and returns at once. */
void cluster_stop_node(struct cluster_node *node);

/* Stores a backup for cluster_restore. */
void cluster_take_backup(struct lapse_client *operator);
/* Replaces the cluster with one that is restored from the backup, as an operator would. */
void cluster_restore(struct lapse_client *operator);
/* Copies all data directories for cluster_roll_back. */
void cluster_copy_directories(void);
/* Restarts all nodes from the copies, as if their virtual machines were reverted to snapshots. */
void cluster_roll_back(void);

#endif
