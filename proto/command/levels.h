/* Feature levels: which commands the log may hold while a cluster is upgraded node by node.
 *
 * Each node must be able to read what any other writes. So the store has a level, and commands that came with a later
 * one are refused until an operator raises it. That requires that all nodes and enforcement points know the new level
 * (docs/decisions/0031-levels.md).
 *
 * Numbers of commands and fields only grow, so a level is described by the highest ones: levels_table.c. */
#ifndef LAPSE_PROTO_COMMAND_LEVELS_H
#define LAPSE_PROTO_COMMAND_LEVELS_H

#include "base/bytes.h"
#include "base/result.h"

/* The level of clusters that were never raised, and of members that don't report one. */
#define LEVEL_FIRST 1u
/* Logins, issuers and groups (0040). */
#define LEVEL_LOGINS 2u
/* Accounts of people (0052). */
#define LEVEL_PEOPLE 3u
/* People whom a SCIM sender disables (0060). */
#define LEVEL_LEAVERS 4u
/* Nodes tell each other that their disk is full (raft/replica/replica_space.c). */
#define LEVEL_DISKS 4u
/* Nodes take turns with their snapshots (0080). */
#define LEVEL_SNAPSHOT_TURNS 4u
/* A responsible person for grants of workloads, and claims that stay with grants (0068). */
#define LEVEL_RESPONSIBLE 4u
/* Nodes that are far from each other (0010, P4). */
#define LEVEL_REGIONS 4u
/* Who tests from outside whether access ends (the role prober, and what it reports). */
#define LEVEL_PROBES 4u
/* Doors ask for agents, and count uses that last (0066). */
#define LEVEL_DOORS_ASK 4u
/* Grants end with their basis; lifecycle settings and holds (0059). */
#define LEVEL_MOVERS 4u
/* Enforcement points report standing access at databases (0063). */
#define LEVEL_STANDING_ACCESS 4u
/* Enforcement points say what they serve (0073). */
#define LEVEL_CATALOGS 4u
/* The record of use (0062). */
#define LEVEL_USE 4u
/* Roles by grants, and terms of standing ones (0061). */
#define LEVEL_POWER 4u
/* Calls to servers, and their verdicts (0065). */
#define LEVEL_CALLS 4u
/* Tasks and their budgets (0067). */
#define LEVEL_TASKS 4u
/* Fallback rules and rules without wildcards, as in the starter policy (0071). */
#define LEVEL_STARTER 4u
/* Several changes in one command (0072). */
#define LEVEL_CHANGE_SETS 4u
/* More enforcement points, and their receipts in batches (0077). */
#define LEVEL_MANY_POINTS 4u
/* Operators say where the leader should be (0079). */
#define LEVEL_PREFERENCE 4u

/* The message of a node that is too old for the cluster, with the cluster's level and the node's newest. */
#define LEVEL_TOO_OLD "the cluster is at feature level %u and this program knows %u: upgrade this node first"

/* Things whose numbers grow: the types of commands, and the fields of the messages that a command is made of. */
enum level_part {
    LEVEL_TYPE,
    LEVEL_COMMAND,
    LEVEL_GRANT_TERMS,
    LEVEL_LABEL,
    LEVEL_STEP,
    LEVEL_FILTER,
    LEVEL_RECEIPTS,
    LEVEL_RECEIPT,
    LEVEL_POLICY,
    LEVEL_POLICY_RULE,
    LEVEL_APPROVAL_STEP,
    LEVEL_TEXT_RULE,
    LEVEL_POLICY_LIMITS,
    LEVEL_TASK_BUDGET,
    LEVEL_LOCK,
    LEVEL_ELIGIBILITY,
    LEVEL_CAMPAIGN,
    LEVEL_ISSUER,
    LEVEL_PERSON_RULE,
    LEVEL_CLAIM_TEST,
    LEVEL_WORKLOAD_RULE,
    LEVEL_LOGIN,
    LEVEL_ACCOUNT,
    LEVEL_SCIM_SENDER,
    LEVEL_SCIM_RESOURCE,
    LEVEL_DOOR_REPORT,
    LEVEL_CATALOG,
    LEVEL_CATALOG_ENTRY,
    LEVEL_LIFECYCLE,
    LEVEL_STANDING_SCAN,
    LEVEL_STANDING_FINDING,
    LEVEL_USE_BATCH,
    LEVEL_GRANT_USE,
    LEVEL_CHANGE_SET,
    LEVEL_CHANGE_ITEM,
    LEVEL_MEMBER_ROLES,
    LEVEL_LEADER_PREFERENCE,
    LEVEL_PREFERRED_NODE,
    LEVEL_PARTS
};

struct level {
    uint32_t highest[LEVEL_PARTS];
};
/* levels[LEVEL_FIRST] to levels[level_newest()] are the levels that this release knows. */
extern const struct level levels[];
uint32_t level_newest(void);

/* The lowest level that allows everything in a command's bytes. */
uint32_t level_of_command(struct slice command);
/* Checks that a cluster of this level accepts the command. FAILED_PRECONDITION says what to do. */
lapse_result level_admits(uint32_t level, struct slice command, struct lapse_error *error) LAPSE_MUST_USE;

#endif
