/* The enforcement leases on the core loop: owns lease_node and lease_leader, and ties them to the replica, to the
 * points' streams (core_point.c) and to the calls that wait for barriers (core_barrier.c).
 *
 *   replica --leadership, members, frames, applied--> lease_leader, lease_node --frames, commands--> replica
 *                                                        |          |
 *                                     progress: core_barrier.c    admitted, ended: core_point.c --mail--> edges
 *
 * All functions run on the core loop. */
#ifndef LAPSE_NODE_CORE_CORE_LEASE_H
#define LAPSE_NODE_CORE_CORE_LEASE_H

#include "node/core/core_internal.h"
#include "node/core/core_point.h"

/* Creates lease_node and lease_leader. Call it between replica_new and replica_start, because the replica reports its
 * members and its leadership when it starts. The store exists only after replica_start, and is passed on by
 * core_lease_on_store_replaced. */
void core_lease_open(struct core *core);
/* Closes all streams and discards all lease state. The replica must still exist. Pending proposals complete later. */
void core_lease_close(struct core *core);
void core_lease_free(struct core *core);

/* Callbacks from the replica's observer. */
void core_lease_on_leadership(struct core *core, enum replica_state state, uint64_t leader, uint64_t term);
void core_lease_on_members(struct core *core, const struct replica_member *members, uint32_t n);
void core_lease_on_frame(void *core, uint64_t from, uint64_t incarnation, uint64_t term, struct slice frame);
void core_lease_on_applied(void *core, uint64_t index, const struct command *command,
                           const struct store_outcome *outcome);
void core_lease_on_store_replaced(struct core *core);
void core_lease_on_paced_event(struct core *core, const struct ring_event *event);

/* Processes applied entries and sends new frames. Call it after replica_flush. Returns true if it gave the replica
 * input that needs another replica_flush. */
bool core_lease_flush(struct core *core);
void core_lease_tick(struct core *core);
int64_t core_lease_next_due_us(const struct core *core);
/* Updates the gauges, and logs a warning if this node has had no node lease for some time. Called about every 100
 * ms. */
void core_lease_set_gauges(struct core *core);
/* Returns whether this node holds a node lease from the current leader, which allows it to renew the leases of
 * points. */
bool core_lease_is_held(const struct core *core);
/* Returns the reason why the enforcement points at this node deny all access. Returns NULL if the node holds a node
 * lease or has lost it only recently. */
const char *core_lease_loss_reason(const struct core *core);

/* Returns the lease_node for use by streams, after updating it to the store's current state. Returns NULL once
 * closed. */
struct lease_node *core_lease_node(struct core *core);
/* Returns an upper bound of the current cluster time in microseconds, or 0 if it is unknown. */
int64_t core_lease_time_us(const struct core *core);

/* core_point.c: these functions handle lease_node's callbacks for a stream, send the admissions that waited for the
 * store to apply a revision, and close all streams. */
void core_point_on_admitted(struct core_point *point, uint64_t revision);
void core_point_on_ended(struct core_point *point, enum lease_end reason);
void core_points_applied(struct core *core);
void core_points_end(struct core *core);

#endif
