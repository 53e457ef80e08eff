/* Feature levels: which commands the log may hold while a cluster is upgraded node by node.
 *
 * Each node must be able to read what any other writes. So the store has a level, and commands that came with a later
 * one are refused until an operator raises it. That requires that all nodes and enforcement points know the new level
 * (docs/design/store.md#feature-levels).
 *
 * levels_table.c assigns a level to each command and to each field that a command can contain. */
#ifndef LAPSE_PROTO_COMMAND_LEVELS_H
#define LAPSE_PROTO_COMMAND_LEVELS_H

#include "base/bytes.h"
#include "base/result.h"

/* The level of release 0.5.0. Releases 0.1 to 0.4 had their own levels 1 to 4. The versions of the disk formats and
 * protocols are checked before any level is read, so the two numberings never meet. */
#define LEVEL_FIRST 1u

/* The message of a node that is too old for the cluster, with the cluster's level and the node's newest. */
#define LEVEL_TOO_OLD "the cluster is at feature level %u and this program knows %u: upgrade this node first"

struct message_layout;

/* The level that introduced a field. A command is a field of `layout_disk_command`. */
struct level_field {
    const struct message_layout *message;
    uint32_t number;
    uint32_t level;
};
/* Terminated by an entry without a message. */
extern const struct level_field level_fields[];
/* Returns the highest level that this release supports. */
uint32_t level_newest(void);

/* Returns the level that introduced a field of the schema. */
uint32_t level_of_field(const struct message_layout *message, uint32_t number);

/* The lowest level that allows everything in a command's bytes. */
uint32_t level_of_command(struct slice command);
/* Checks that a cluster of this level accepts the command. FAILED_PRECONDITION says what to do. */
lapse_result level_admits(uint32_t level, struct slice command, struct lapse_error *error) LAPSE_MUST_USE;

#endif
