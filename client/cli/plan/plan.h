/* A plan: the machines of a cluster, and the files that install them. Nothing here touches a machine.
 *
 *   flags, DIR/plan.conf --> struct plan --> templates/ --> DIR/run.sh, DIR/node1/install.sh, ...
 *
 * Every value ends up in a shell script, and some in SQL. So all enter through plan_set, whether they were typed or
 * read, and it accepts only characters that mean nothing there. Reasons: docs/design/tooling.md#installation. */
#ifndef LAPSE_CLIENT_CLI_PLAN_PLAN_H
#define LAPSE_CLIENT_CLI_PLAN_PLAN_H

#include <limits.h>

#include "base/bytes.h"

#define PLAN_HOST_SIZE 128
/* With "_write" or "-db" it fits the name of a role at PostgreSQL, and a certificate's common name. */
#define PLAN_NAME_SIZE 41
/* Of each kind: databases, and nodes that were removed. */
#define PLAN_MACHINES_MAX 64u

struct plan_machines {
    struct plan_machine {
        uint32_t id; /* of a node */
        char host[PLAN_HOST_SIZE];
        char database[PLAN_NAME_SIZE];
    } at[PLAN_MACHINES_MAX];
    uint32_t n;
};

/* The members are the keys of templates/plan.conf. An empty text: not set. */
struct plan {
    char name[PLAN_NAME_SIZE], domain[PLAN_HOST_SIZE], token[PLAN_NAME_SIZE], authority[PLAN_NAME_SIZE];
    char packages[PATH_MAX], backup[PLAN_HOST_SIZE], metrics_from[PLAN_HOST_SIZE];
    struct plan_machines first, nodes, removed, databases;
};

/* Sets a text, or adds to a list what it doesn't have yet. INVALID_ARGUMENT says what is accepted. */
lapse_result plan_set(struct plan *plan, const char *key, const char *value, struct lapse_error *error) LAPSE_MUST_USE;
/* Adds a node under a number that none has had, unless the host has one. INVALID_ARGUMENT. */
lapse_result plan_add_node(struct plan *plan, const char *host, struct lapse_error *error) LAPSE_MUST_USE;
/* Moves the node on `old` to the removed ones, and adds one on `host`, which may be the same. Does nothing when that
 * was done, and the new node has no data yet according to `dir`. INVALID_ARGUMENT. */
lapse_result plan_replace_node(struct plan *plan, const char *dir, const char *old, const char *host,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* Reads DIR/plan.conf into a zeroed plan. NOT_FOUND: there is none; FAILED_PRECONDITION with the line of a fault. */
lapse_result plan_read(const char *dir, struct plan *plan, struct lapse_error *error) LAPSE_MUST_USE;

/* Writes the plan's files into `dir`, each completely or not at all, plan.conf first. Scripts are written anew. In a
 * configuration that is there, only the lines that name nodes change. UNAVAILABLE with the reason. */
lapse_result plan_write(const char *dir, const struct plan *plan, struct lapse_error *error) LAPSE_MUST_USE;

#endif
