/* The cluster's membership as a client knows it, and the file that stores it. See docs/concepts/failover.md.
 *
 * These functions keep no state of their own, and may be called on any thread. */
#ifndef LAPSE_CLIENT_LIB_MEMBERSHIP_H
#define LAPSE_CLIENT_LIB_MEMBERSHIP_H

#include "base/bytes.h"
#include "base/limits.h"

/* Size of "host:port", and of a cluster ID, with the terminating NUL. */
#define MEMBERSHIP_ENDPOINT_SIZE 264
#define MEMBERSHIP_CLUSTER_SIZE 128
/* Number of removed nodes that a client remembers. It forgets the oldest first. */
#define MEMBERSHIP_REMOVED_MAX 64
/* The method that returns the membership, and its encoded request for a response that a quorum has confirmed. */
#define MEMBERSHIP_LIST_PATH "/lapse.v1.Cluster/ListMembers"
#define MEMBERSHIP_LINEARIZABLE_REQUEST "\x08\x01"

struct membership_node {
    uint64_t id;
    char endpoint[MEMBERSHIP_ENDPOINT_SIZE]; /* The client address that the node advertises; "" if unknown. */
    char seed[MEMBERSHIP_ENDPOINT_SIZE]; /* A configured endpoint at which the client has reached this node, or "". */
};

/* A zeroed struct is an unknown membership. */
struct membership {
    char cluster[MEMBERSHIP_CLUSTER_SIZE];
    uint64_t epoch, index; /* `index` is the Raft log index of the configuration. */
    struct membership_node nodes[LIMIT_PEERS];
    uint32_t n_nodes;
    uint64_t removed[MEMBERSHIP_REMOVED_MAX]; /* Former members in this epoch, oldest first. */
    uint32_t n_removed;
    uint64_t seeds_hash; /* Identifies the configured endpoints that have led to this cluster; 0 if unknown. */
};

/* Decodes a lapse.v1.Membership. Returns false if the message is malformed or has no members. */
bool membership_decode(struct slice bytes, struct membership *membership) LAPSE_MUST_USE;
/* Returns the member with this ID, or NULL. */
struct membership_node *membership_find(struct membership *membership, uint64_t id);
bool membership_is_removed(const struct membership *membership, uint64_t id);
/* Returns whether both describe the same configuration. Endpoints are not compared. */
bool membership_agrees(const struct membership *a, const struct membership *b);
/* Replaces `known` with `received`, unless that is an older configuration of the same cluster. Members that `received`
 * lacks become removed nodes. Another cluster or a later epoch may reuse IDs, so it clears the removed nodes.
 * Returns whether `known` has changed. */
bool membership_update(struct membership *known, const struct membership *received);

/* Reads the file. If it is missing or damaged, the membership is unknown. */
void membership_load(const char *path, struct membership *membership);
/* Replaces the file atomically, unless another process has stored a newer configuration. Nodes that the file lists as
 * removed stay in that list. It does not wait for the disk, and ignores errors, because a client without the file
 * starts from its configured endpoints. */
void membership_save(const char *path, const struct membership *membership);

#endif
