/* A plan lists the machines of a cluster, and generates the files that install them. This code never accesses those
 * machines.
 *
 *   flags, DIR/plan.conf --> struct plan --> templates/ --> DIR/run.sh, DIR/node1/install.sh, ...
 *
 * Every value is inserted into a shell script, and some into SQL. All values, from flags or from a file, therefore pass
 * through plan_set, which accepts only characters without a special meaning there. See
 * docs/design/tooling.md#installation. */
#ifndef LAPSE_CLIENT_CLI_PLAN_PLAN_H
#define LAPSE_CLIENT_CLI_PLAN_PLAN_H

#include <limits.h>

#include "base/bytes.h"

#define PLAN_HOST_SIZE 128
#define PLAN_NAME_SIZE 41
/* Buffer size for a name in the plan. It is small enough that a name with the suffix "_write" or "-db" fits a
 * PostgreSQL role name and a certificate's common name. */
#define PLAN_DATABASE_SIZE 58
/* Buffer sizes for an agent's scope, and for the name of a part's directory. That name is also a certificate's common
 * name and the ID of an enforcement point, which both have at most 64 bytes. */
#define PLAN_SCOPE_SIZE 129
#define PLAN_PART_SIZE 65
#define PLAN_AGENT_PREFIX "agent-"
/* The default ports. A node also uses the next three ports, for peers, HTTP and logins. */
#define PLAN_NODE_PORT 7400
#define PLAN_DATABASE_PORT 5432
/* Maximum number of databases, of agents, and of removed nodes. */
#define PLAN_MACHINES_MAX 64u

struct plan_machines {
    struct plan_machine {
        uint32_t id;               /* The node ID; 0 for a machine that is not a node. */
        char host[PLAN_HOST_SIZE]; /* An IPv6 address has no brackets. */
        uint16_t port;             /* A node's client port, or the port of a database server. */
        char database[PLAN_DATABASE_SIZE];
        char scope[PLAN_SCOPE_SIZE]; /* Empty unless the machine has an agent. */
    } at[PLAN_MACHINES_MAX];
    uint32_t n;
};

/* The members correspond to the keys of templates/plan.conf. An empty string means that a key is not set. */
struct plan {
    char name[PLAN_NAME_SIZE], domain[PLAN_HOST_SIZE], token[PLAN_NAME_SIZE], authority[PLAN_NAME_SIZE];
    char packages[PATH_MAX], backup[PLAN_HOST_SIZE], metrics_from[PLAN_HOST_SIZE];
    struct plan_machines first, nodes, removed, databases, agents;
};

/* Sets a string, or appends items to a list; an item that is already listed is ignored. Returns INVALID_ARGUMENT
 * with a description of the accepted values. */
lapse_result plan_set(struct plan *plan, const char *key, const char *value, struct lapse_error *error) LAPSE_MUST_USE;
/* Adds a node at HOST[:PORT] with an ID that has never been used, unless that node exists. Returns INVALID_ARGUMENT for
 * an invalid address, a host with a node on another port, or a full plan. */
lapse_result plan_add_node(struct plan *plan, const char *host, struct lapse_error *error) LAPSE_MUST_USE;
/* Moves the node on `old` to the removed nodes, and adds a node on `host`, which may be the same machine. Does nothing
 * if that was already done and, according to `dir`, the new node has no data yet. Returns INVALID_ARGUMENT on
 * failure. */
lapse_result plan_replace_node(struct plan *plan, const char *dir, const char *old, const char *host,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* Returns the first database on the same host as `database`. One proxy serves all databases of a host, and is named
 * after the first. */
const struct plan_machine *plan_find_proxy(const struct plan *plan, const struct plan_machine *database);

/* Writes the name of the directory of a node, of an agent, or of the proxy whose first database is `machine`. Returns
 * `part`. */
const char *plan_part_name(const struct plan_machine *machine, char part[PLAN_PART_SIZE]);
/* Removes an agent, a proxy with all its databases, or "backup" from the plan, and writes its host. Returns false if
 * the plan has no such part. */
bool plan_remove_part(struct plan *plan, const char *part, char host[PLAN_HOST_SIZE]);

/* Reads DIR/plan.conf into a zeroed plan. Returns NOT_FOUND if the file is missing, or FAILED_PRECONDITION with the
 * invalid line. */
lapse_result plan_read(const char *dir, struct plan *plan, struct lapse_error *error) LAPSE_MUST_USE;

/* Writes the plan's files into `dir`, each atomically, starting with plan.conf. Scripts are overwritten. In an existing
 * configuration file, only the lines that name nodes change, and new databases are appended. Returns UNAVAILABLE with
 * the reason on failure, or FAILED_PRECONDITION without any change if one of the parts is still being removed. */
lapse_result plan_write(const char *dir, const struct plan *plan, struct lapse_error *error) LAPSE_MUST_USE;
/* Moves the directory of a part that plan_remove_part has removed to DIR/retiring, from where run.sh uninstalls it on
 * `host`. Call plan_write with the old plan before, and with the new one after. Returns UNAVAILABLE on failure. */
lapse_result plan_retire_part(const char *dir, const char *part, const char *host,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Returns whether DIR/retiring has this part. */
bool plan_is_retiring(const char *dir, const char *part);

#endif
