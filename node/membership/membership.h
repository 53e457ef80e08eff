/* Decides to which nodes this node connects, and detects that the other nodes reject it because it was removed or its
 * release is too old. All functions run on the core loop. */
#ifndef LAPSE_NODE_MEMBERSHIP_MEMBERSHIP_H
#define LAPSE_NODE_MEMBERSHIP_MEMBERSHIP_H

#include "node/membership/directory.h"

struct membership;

struct membership *membership_new(const struct core_context *context, struct directory *directory);
/* Returns an error if node.join is invalid. Call it after replica_start. */
lapse_result membership_validate_join(const struct membership *membership, struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts the nodes listed in node.join if no known member can supply the membership. */
void membership_housekeep(struct membership *membership);
void membership_free(struct membership *membership);

/* These two functions handle a change of the effective membership, in this order. The first updates the directory, and
 * the second connects to the members and disconnects from former ones. */
void membership_record(struct membership *membership, const struct replica_member *members, uint32_t n);
void membership_connect(struct membership *membership, const struct replica_member *members, uint32_t n);
/* Connects to the members that joined while this node was down, according to the configuration of node `by`. */
void membership_on_report(struct membership *membership, uint64_t by, uint64_t index, struct slice configuration);
/* Records that a connection to (`outgoing`) or from node `id` was established. */
void membership_on_link_up(struct membership *membership, uint64_t id, bool outgoing);
/* Records that node `by` has rejected this node as removed or too old. Returns true, with the reason to stop in
 * `error`, once enough nodes have done so. */
bool membership_record_rejection(struct membership *membership, uint64_t by, bool removed, struct lapse_error *error);
/* Returns whether at least one node currently rejects this node. */
bool membership_is_rejected(const struct membership *membership);

#endif
