/* The members of the cluster, and their encoding in libraft's log.
 *
 * libraft's own decoder trusts its input (it reads past a short buffer). Configurations reach us from peers and from
 * disk, so they are decoded here, within bounds, and libraft only gets those that passed the checks. */
#ifndef LAPSE_RAFT_CONSENSUS_MEMBERS_H
#define LAPSE_RAFT_CONSENSUS_MEMBERS_H

#include "base/bytes.h"
#include "base/limits.h"

#define MEMBER_ADDRESS_MAX 255u

/* A node's state in the current term. */
enum replica_state { REPLICA_FOLLOWER, REPLICA_CANDIDATE, REPLICA_LEADER, REPLICA_STOPPED };

struct replica_member {
    uint64_t id;
    const char *address; /* host:port of its peer port */
    enum { REPLICA_STANDBY, REPLICA_VOTER, REPLICA_SPARE } role;
};

struct members {
    struct replica_member list[LIMIT_PEERS];
    uint32_t n;
    char addresses[LIMIT_PEERS][MEMBER_ADDRESS_MAX + 1]; /* what list[i].address points to */
};

/* INVALID_ARGUMENT unless `bytes` is a whole configuration: 1 to LIMIT_PEERS members, unique ids > 0 and addresses,
 * known roles. `members` must not move in memory afterwards. */
lapse_result members_decode(struct slice bytes, struct members *members, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the canonical encoding; the caller owns one reference. */
struct blob *members_encode(const struct members *members);

const struct replica_member *members_find(const struct members *members, uint64_t id);
/* ALREADY_EXISTS, RESOURCE_EXHAUSTED or INVALID_ARGUMENT with the reason. */
lapse_result members_add(struct members *members, const struct replica_member *member,
                         struct lapse_error *error) LAPSE_MUST_USE;
/* Changes a member's address. NOT_FOUND: it is not a member; other errors as for members_add(). */
lapse_result members_move(struct members *members, uint64_t id, const char *address,
                          struct lapse_error *error) LAPSE_MUST_USE;
void members_remove(struct members *members, uint64_t id);
void members_copy(struct members *to, const struct members *from);
/* Fills in the voters' ids; returns how many there are. */
uint32_t members_voters(const struct members *members, uint64_t voters[LIMIT_PEERS]);

#endif
