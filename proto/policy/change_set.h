/* Change sets (lapse.v1.ChangeSet), and the command that corresponds to each item. Has no state.
 * docs/design/governance.md#change-sets describes the rules. */
#ifndef LAPSE_PROTO_POLICY_CHANGE_SET_H
#define LAPSE_PROTO_POLICY_CHANGE_SET_H

#include "proto/command/command.h"

/* The numbers are those of lapse.v1.ItemKind. */
enum item_kind { ITEM_DOMAIN = 1, ITEM_ISSUER = 2, ITEM_POLICY = 3, ITEM_ELIGIBILITY = 4, ITEM_ROLES = 5 };
#define ITEM_ROLES_MAX 6

/* The schema documents the members of the next three structs. Slices are borrowed. */
struct member_roles {
    struct slice roles[ITEM_ROLES_MAX];
    uint32_t n_roles;
    struct slice scope, owner;
    int64_t expires_ms;
};

struct change_item {
    enum item_kind kind;
    struct slice name;
    bool remove;
    uint64_t version;
    struct slice issuer, policy, eligibility; /* Encoded messages. */
    struct member_roles roles, expected_roles;
    uint64_t barrier;
};

struct change_set {
    struct slice reason, source;
    struct slice items; /* Encoded; iterate with change_item_next(). */
    uint32_t n_items;   /* Set by the decoder. */
    uint64_t first_revision;
};

/* Strictly decodes a change set from a caller. Validates the set and the consistency of its items, but not the items'
 * commands. Returns INVALID_ARGUMENT and names the invalid field. */
lapse_result change_set_decode(struct slice bytes, struct change_set *set, struct lapse_error *error) LAPSE_MUST_USE;
/* Appends an encoded change set. Returns RESOURCE_EXHAUSTED if the buffer is full. */
lapse_result change_set_encode(const struct change_set *set, struct buf *out) LAPSE_MUST_USE;

/* Returns the command that would make the item's change on its own, with the same caller as the change set's command
 * `whole`. The result borrows from all three arguments, and is not validated. An item without a kind yields a
 * command of type 0, which command_validate() rejects. */
struct command change_item_command(const struct command *whole, const struct change_set *set,
                                   const struct change_item *item);
/* Returns the roles as a bit set of enum role. An unknown name sets a bit outside ROLE_ALL. */
uint32_t member_roles_bits(const struct member_roles *roles);
/* Returns the static string that precedes an item's name in messages, such as "policy" or "roles of". */
const char *item_kind_label(enum item_kind kind);

#endif
