/* Lapse as a system under test. It is either a running cluster (--endpoints), or local `lapsed` processes in one
 * temporary directory, with their own certificates, ports and roles.
 *
 *   DIR/pki/            the CA; operator, writer (requester and operator), dev1 (requester), oncall (approver),
 *                       proxy1 to proxy8 (enforcers), node1 ...
 *   DIR/node1/ ...      data        DIR/node1.log ...   the nodes' logs
 *
 * An item is a grant. A policy approves the writer's requests automatically, so creating an item is one call (Request).
 * In a running cluster, whose policies the benchmark must not change, it is two calls: dev1 requests, and oncall
 * approves. Revoke ends an item. A watcher is a connection with a Watch stream of all grants. A grant's ticket contains
 * its item number, so a watcher needs no lookup table.
 *
 * A running cluster has real users, so items use resources and subjects that belong only to the benchmark. In such a
 * cluster, items also carry the run's label, with which one call revokes them all at the end. They have deadlines in
 * case that call is never sent. */
#ifndef LAPSE_BENCH_LAPSE_CLUSTER_H
#define LAPSE_BENCH_LAPSE_CLUSTER_H

#include "bench/harness/grpc_link.h"
#include "bench/harness/system.h"
#include "bench/report/report.h"
#include "client/rpc.h"

extern const struct system_kind kind_lapse;

/* --- For scenarios that are specific to Lapse --------------------------------------------------------------------- */

/* The endpoints and credentials of one of the benchmark's users. In cluster_user(), `node` 0 selects all nodes. */
struct cluster_user {
    char endpoints[SYSTEM_NODES_MAX * 64];
    char certificate[PROCESS_PATH_SIZE], key[PROCESS_PATH_SIZE], ca_file[PROCESS_PATH_SIZE];
    struct lapse_client_options options; /* Points into this struct, which must therefore not be copied. */
};
/* Number of enforcement points per principal. The first group registers as proxy1, the next groups as proxy2 to
 * proxy8. */
#define CLUSTER_POINTS_EACH 4000u
void cluster_user(const struct system *system, const char *name, uint32_t node, struct cluster_user *user);
/* Returns the name of the user that revokes grants through client `i` of several. */
const char *cluster_revoker_name(const struct system *system, uint32_t i);

/* Buffer size for the subject, resource or action of a benchmark grant. */
#define CLUSTER_TEXT_SIZE 64
#define CLUSTER_ACTION "connect"
#define CLUSTER_RESOURCES "lapse-bench/" /* Prefix of the items' resources. */
#define CLUSTER_QUIET_RESOURCE "lapse-bench-quiet"
#define CLUSTER_POINT_PREFIX "bench-" /* Prefix of the IDs of enforcement points, which are numbered from 1. */
#define CLUSTER_LABEL "lapse-bench"   /* Label key, whose value is the run's name. */
void cluster_item_subject(uint32_t item, char subject[CLUSTER_TEXT_SIZE]);
void cluster_item_resource(uint32_t item, char resource[CLUSTER_TEXT_SIZE]);
/* Gives each item that is created from now on its own resource, in one of `n` groups. */
void cluster_set_groups(struct system *system, uint32_t n);
#define CLUSTER_GROUPS_MAX 1000u
#define CLUSTER_GROUP_FORMAT CLUSTER_RESOURCES "group-%u/" /* Prefix of a group's resources. */
/* Writes the resource of an item that was created after cluster_set_groups. Its group is its number modulo `n`. */
void cluster_group_resource(const struct system *system, uint32_t item, char resource[CLUSTER_TEXT_SIZE]);
/* Returns the ID (a ULID) of the item's grant, or "" if it was not created. Any thread may call it after item_make has
 * completed. */
const char *cluster_item_id(const struct system *system, uint32_t item);

/* Sets the level that item_end waits for. Call it only while no write is in flight. */
void cluster_set_wait(struct system *system, enum lapse_wait wait);
/* Reads the status of any node. */
lapse_result cluster_read_status(struct system *system, struct lapse_cluster_status *status,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* --- Distance and faults ------------------------------------------------------------------------------------------ */

/* The round trip from a client to every node, for each distance. Only distance 0 is available without a relay. */
#define CLUSTER_DISTANCES 3u
extern const uint32_t cluster_round_trips_ms[CLUSTER_DISTANCES];
/* Like cluster_user() for all nodes, at a distance and with the client library's default timeouts. */
void cluster_distant_user(const struct system *system, const char *name, uint32_t distance, struct cluster_user *user);
/* Returns whether `endpoint` is the address at which a client at this distance reaches the node. */
bool cluster_is_endpoint_of(const struct system *system, const char *endpoint, uint32_t node, uint32_t distance);

/* Makes `node` the leader. */
lapse_result cluster_transfer_leadership(struct system *system, uint32_t node,
                                         struct lapse_error *error) LAPSE_MUST_USE;
/* cluster_delay_syncs delays each sync of the nodes that were started after cluster_intercept_syncs. */
void cluster_intercept_syncs(struct system *system);
void cluster_delay_syncs(struct system *system, uint32_t ms);

/* How long a new cluster must run before a failover is measured. Followers use their shortest timeout for a silent
 * leader only after they have run for a minute. */
#define CLUSTER_SETTLE_S 65

#endif
