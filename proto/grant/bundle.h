/* A bundle is the set of grants, called members, that one request for several resources has created.
 *
 * The members' IDs differ only in their last bits, so the first ID and the size identify all members. No index is
 * needed, and no grant can join a bundle later. */
#ifndef LAPSE_PROTO_GRANT_BUNDLE_H
#define LAPSE_PROTO_GRANT_BUNDLE_H

#include "proto/grant/grant.h"

_Static_assert((LIMIT_BUNDLE_MEMBERS & (LIMIT_BUNDLE_MEMBERS - 1)) == 0 && LIMIT_BUNDLE_MEMBERS <= 256,
               "a member's position must fill the low bits of an ID's last byte");

/* The parameters in which a further member of a request differs from the first (lapse.disk.v1.RequestItem). */
struct request_item {
    struct slice resource;
    struct slice actions[LIMIT_ACTIONS]; /* Sorted and unique. */
    uint32_t n_actions;
    struct grant_id extends;
};

struct request_items {
    struct request_item items[LIMIT_BUNDLE_MEMBERS - 1];
    uint32_t n_items;
};

/* Replaces the parameters of `terms` with those of `item`, whose strings `terms` then borrows. */
static inline void request_item_apply(const struct request_item *item, struct grant *terms)
{
    terms->resource = item->resource;
    memcpy(terms->actions, item->actions, item->n_actions * sizeof item->actions[0]);
    terms->n_actions = item->n_actions;
    terms->extends = item->extends;
}

/* Turns a new ID into one for the first member of a bundle, so that the members' IDs sort by position. */
static inline struct grant_id bundle_first_id(struct grant_id id)
{
    id.bytes[sizeof id.bytes - 1] &= (uint8_t)~(LIMIT_BUNDLE_MEMBERS - 1);
    return id;
}

/* Returns the ID of the member at `position`, counted from 0. */
static inline struct grant_id bundle_member_id(struct grant_id bundle, uint32_t position)
{
    bundle.bytes[sizeof bundle.bytes - 1] ^= (uint8_t)position;
    return bundle;
}

/* Returns the position of a member, counted from 0. */
static inline uint32_t bundle_position(struct grant_id bundle, struct grant_id member)
{
    return bundle.bytes[sizeof bundle.bytes - 1] ^ member.bytes[sizeof member.bytes - 1];
}

#endif
