/* Feature levels: which commands the log may hold while a cluster is upgraded node by node.
 *
 * Each node must be able to read what any other writes. So the store has a level, and commands that came with a later
 * one are refused until an operator raises it. That requires that all nodes and enforcement points know the new level
 * (docs/design/store.md#feature-levels).
 *
 * Numbers of commands and fields only grow, so a level is described by the highest ones: levels_table.c. */
#ifndef LAPSE_PROTO_COMMAND_LEVELS_H
#define LAPSE_PROTO_COMMAND_LEVELS_H

#include "base/bytes.h"
#include "base/result.h"

/* The level of release 0.5.0. Releases 0.1 to 0.4 had their own levels 1 to 4. The versions of the disk formats and
 * protocols are checked before any level is read, so the two numberings never meet. */
#define LEVEL_FIRST 1u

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
    LEVEL_SCIM_CLIENT,
    LEVEL_SCIM_RESOURCE,
    LEVEL_PROBE_REPORT,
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
    LEVEL_EXPOSURE_REPORT,
    LEVEL_UNVERIFIED_SESSION,
    LEVEL_EXPOSED_GRANT,
    LEVEL_EXPOSURE_SELECTOR,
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
