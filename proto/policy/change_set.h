/* Change sets as data (lapse.v1.ChangeSet), and the command that each item stands for. Pure. The rules:
 * docs/design/governance.md#change-sets. */
#ifndef LAPSE_PROTO_POLICY_CHANGE_SET_H
#define LAPSE_PROTO_POLICY_CHANGE_SET_H

#include "proto/command/command.h"

/* The numbers are those of lapse.v1.ItemKind. */
enum item_kind { ITEM_DOMAIN = 1, ITEM_ISSUER = 2, ITEM_POLICY = 3, ITEM_ELIGIBILITY = 4, ITEM_ROLES = 5 };
#define ITEM_ROLES_MAX 6

/* The members of these three are explained in the schema; slices are borrowed. */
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
    struct slice issuer, policy, eligibility; /* encoded */
    struct member_roles roles, expected_roles;
    uint64_t barrier;
};

struct change_set {
    struct slice reason, source;
    struct slice items; /* encoded; change_item_next() takes them one by one */
    uint32_t n_items;   /* as it was read */
    uint64_t first_revision;
};

/* Strict, for a set from a caller. Checks the set and how its items fit together, but not their commands.
 * INVALID_ARGUMENT names the member. */
lapse_result change_set_decode(struct slice bytes, struct change_set *set, struct lapse_error *error) LAPSE_MUST_USE;
/* RESOURCE_EXHAUSTED at the buffer's bound. */
lapse_result change_set_encode(const struct change_set *set, struct buf *out) LAPSE_MUST_USE;

/* The single command for an item, by the caller of `whole`. It borrows from all three, and isn't validated. */
struct command change_item_command(const struct command *whole, const struct change_set *set,
                                   const struct change_item *item);
/* Bits of enum role; an unknown name sets one beyond ROLE_ALL. */
uint32_t member_roles_bits(const struct member_roles *roles);
/* What stands before an item's name in messages: "policy", "roles of", ... Static. */
const char *item_kind_words(enum item_kind kind);

#endif
