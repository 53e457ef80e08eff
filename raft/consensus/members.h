/* The cluster's members and their encoding in libraft's log.
 *
 * libraft's decoder trusts its input and reads past the end of a short buffer. Configurations come from peers and from
 * the disk, so this module validates them before they are passed to libraft. */
#ifndef LAPSE_RAFT_CONSENSUS_MEMBERS_H
#define LAPSE_RAFT_CONSENSUS_MEMBERS_H

#include "base/bytes.h"
#include "base/limits.h"
#include "proto/command/membership.h"

/* A node's state in the current term. */
enum replica_state { REPLICA_FOLLOWER, REPLICA_CANDIDATE, REPLICA_LEADER, REPLICA_STOPPED };

struct replica_member {
    uint64_t id;
    const char *address; /* "host:port" of the node's peer port. */
    enum { REPLICA_STANDBY, REPLICA_VOTER, REPLICA_SPARE } role;
};

struct members {
    struct replica_member list[LIMIT_PEERS];
    uint32_t n;
    char addresses[LIMIT_PEERS][MEMBER_ADDRESS_MAX + 1]; /* Storage for list[i].address. */
};

/* Decodes a configuration. Returns INVALID_ARGUMENT unless it has 1 to LIMIT_PEERS members with unique, nonzero IDs,
 * unique addresses and known roles. `members` contains pointers into itself, so copy it only with members_copy. */
lapse_result members_decode(struct slice bytes, struct members *members, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the canonical encoding. The caller owns one reference. */
struct blob *members_encode(const struct members *members);

const struct replica_member *members_find(const struct members *members, uint64_t id);
/* Adds a member. Returns INVALID_ARGUMENT if its ID or address is invalid, ALREADY_EXISTS if either is in use, and
 * RESOURCE_EXHAUSTED if there are already LIMIT_PEERS members. */
lapse_result members_add(struct members *members, const struct replica_member *member,
                         struct lapse_error *error) LAPSE_MUST_USE;
/* Changes a member's address. Returns NOT_FOUND if `id` is not a member, and otherwise fails like members_add. */
lapse_result members_move(struct members *members, uint64_t id, const char *address,
                          struct lapse_error *error) LAPSE_MUST_USE;
void members_remove(struct members *members, uint64_t id);
void members_copy(struct members *to, const struct members *from);
/* Writes the IDs of the voters and returns their number. */
uint32_t members_voters(const struct members *members, uint64_t voters[LIMIT_PEERS]);

#endif
