/* The cluster's members as the store records them for the audit log. The Raft configuration remains authoritative.
 * lapse.disk.v1.RecordedMembers and lapse.v1.MembershipChange document the fields. */
#ifndef LAPSE_PROTO_COMMAND_MEMBERSHIP_H
#define LAPSE_PROTO_COMMAND_MEMBERSHIP_H

#include "base/bytes.h"
#include "base/limits.h"

/* The object of kind OBJECT_CLUSTER whose value is a lapse.disk.v1.RecordedMembers. */
#define CLUSTER_MEMBERS "members"
/* Maximum length of a member's address, in bytes. */
#define MEMBER_ADDRESS_MAX 255u

struct recorded_member {
    uint64_t id;
    struct slice address;
    bool is_voter;
};

struct recorded_members {
    struct recorded_member nodes[LIMIT_PEERS];
    uint32_t n_nodes;
};

/* The values equal those of lapse.v1.MembershipAction. */
enum membership_action { MEMBERSHIP_ADDED = 1, MEMBERSHIP_PROMOTED, MEMBERSHIP_MOVED, MEMBERSHIP_REMOVED };

struct membership_change {
    enum membership_action action;
    uint64_t node_id;
    struct slice address, previous_address;
};

#endif
