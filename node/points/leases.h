/* The enforcement leases on the core loop: owns lease_node and lease_leader, and ties them to the replica, to the
 * points' streams (point_mail.h) and to the barriers that calls wait for (barrier_tracker.h).
 *
 *   replica --leadership, members, frames, applied--> lease_leader, lease_node --frames, commands--> replica
 *                                                        |          |
 *                                  progress: barrier_tracker.c    admitted, ended: point_mail.c --mail--> edges
 *
 * All functions run on the core loop. */
#ifndef LAPSE_NODE_POINTS_LEASES_H
#define LAPSE_NODE_POINTS_LEASES_H

#include "node/context/context.h"
#include "node/points/barrier_tracker.h"
#include "node/points/point_mail.h"

/* `barriers` receives the progress reports of the leader, and must outlive the result. */
struct leases *leases_new(const struct core_context *context, struct barrier_tracker *barriers);
/* Creates lease_node and lease_leader. Call it between replica_new and replica_start, because the replica reports its
 * members and its leadership when it starts. The store exists only after replica_start, and is passed on by
 * leases_on_store_replaced. */
void leases_open(struct leases *leases);
/* Closes all streams and discards all lease state. The replica must still exist. Pending proposals complete later. */
void leases_close(struct leases *leases);
void leases_free(struct leases *leases);

/* Callbacks from the replica's observer. */
void leases_on_leadership(struct leases *leases, enum replica_state state, uint64_t leader, uint64_t term);
void leases_on_members(struct leases *leases, const struct replica_member *members, uint32_t n);
void leases_on_frame(struct leases *leases, uint64_t from, uint64_t incarnation, uint64_t term, struct slice frame);
void leases_on_applied(struct leases *leases);
void leases_on_store_replaced(struct leases *leases);
void leases_on_paced_event(struct leases *leases, const struct ring_event *event);

/* Processes applied entries and sends new frames. Call it after replica_flush. Returns true if it gave the replica
 * input that needs another replica_flush. */
bool leases_flush(struct leases *leases);
void leases_tick(struct leases *leases);
int64_t leases_next_due_us(const struct leases *leases);
/* Updates the gauges, and logs a warning if this node has had no node lease for some time. Called about every 100
 * ms. */
void leases_set_gauges(struct leases *leases);
/* Returns whether this node holds a node lease from the current leader, which allows it to renew the leases of
 * points. */
bool leases_has_node_lease(const struct leases *leases);
/* Returns the reason why the enforcement points at this node deny all access. Returns NULL if the node holds a node
 * lease or has lost it only recently. */
const char *leases_loss_reason(const struct leases *leases);

/* Returns the lease_node for use by streams, after updating it to the store's current state. Returns NULL once
 * closed. */
struct lease_node *leases_node(struct leases *leases);
/* Returns an upper bound of the current cluster time in microseconds, or 0 if it is unknown. */
int64_t leases_time_us(const struct leases *leases);

/* Returns the validity of the certificate with which a point is connected. lease_node_find_owner returns the point. */
struct validity core_point_certificate(const struct core_point *point);
/* Reads the result of the last core_point_record_contact. Returns false if the edge has not recorded a contact yet. */
bool core_point_read_contact(struct core_point *point, int64_t *time_ms, char problem[LIMIT_POINT_PROBLEM + 1],
                             bool *reaches_only_one_node, uint32_t *unlisted_sessions);

#endif
