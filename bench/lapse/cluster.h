/* Lapse as a system under test: `lapsed` processes of this machine in one temporary directory, with certificates, ports
 * and roles of their own; or a running cluster (--endpoints).
 *
 *   DIR/pki/            the authority; operator, writer (requester and operator), dev1 (requester), oncall (approver),
 *                       proxy1 to proxy8 (enforcers), node1 ...
 *   DIR/node1/ ...      data        DIR/node1.log ...   what the nodes say
 *
 * An item is a grant. A policy makes requests of the writer automatic, so that making one is one call (Request). In a
 * running cluster, whose policies are not ours to change, it is two: dev1 requests, oncall approves. Ending one is
 * Revoke, and a watcher is a connection with a Watch stream of all grants. Which item a grant is stands in its ticket,
 * so that a watcher needs no table.
 *
 * A running cluster has people in it. So items are about resources and subjects that nobody else has; there they also
 * have the run's label, by which one call ends them all when it is over, and deadlines for when that call can't come. */
#ifndef LAPSE_BENCH_LAPSE_CLUSTER_H
#define LAPSE_BENCH_LAPSE_CLUSTER_H

#include "bench/harness/grpc_link.h"
#include "bench/harness/system.h"
#include "client/rpc.h"

extern const struct system_kind kind_lapse;

/* --- for scenarios of Lapse alone --------------------------------------------------------------------------------- */

/* Where a user connects, and as whom. `options` points into the struct. `node` 0: all nodes. For the users see
 * above. */
struct cluster_user {
    char endpoints[SYSTEM_NODES_MAX * 64];
    char certificate[PROCESS_PATH_SIZE], key[PROCESS_PATH_SIZE], authorities[PROCESS_PATH_SIZE];
    struct lapse_client_options options; /* points into the rest: don't copy it */
};
/* The enforcement points register as proxy1, up to this number; the next ones as proxy2 to proxy8. */
#define CLUSTER_POINTS_EACH 4000u
void cluster_user(const struct system *system, const char *name, uint32_t node, struct cluster_user *user);

/* What an item's grant is about. */
#define CLUSTER_TEXT_SIZE 64
#define CLUSTER_ACTION "connect"
#define CLUSTER_RESOURCES "lapse-bench/" /* below it */
#define CLUSTER_QUIET_RESOURCE "lapse-bench-quiet"
#define CLUSTER_LABEL "lapse-bench" /* a key; its value is the run's name */
void cluster_item_subject(uint32_t item, char subject[CLUSTER_TEXT_SIZE]);
void cluster_item_resource(uint32_t item, char resource[CLUSTER_TEXT_SIZE]);
/* The id of the item's grant, a ULID; "" when it wasn't made. Valid when its item_make is done; any thread. */
const char *cluster_item_id(const struct system *system, uint32_t item);

/* What item_end waits for from now on. Call it only while nothing is under way. */
void cluster_set_wait(struct system *system, enum lapse_wait wait);
/* Gives each writer that is opened from now on enough connections for `n` concurrent revocations. */
void cluster_set_waiting_calls(struct system *system, uint32_t n);

/* Followers use their shortest timeout for a silent leader only after they have run for a minute. */
#define CLUSTER_SETTLE_S 65

#endif
