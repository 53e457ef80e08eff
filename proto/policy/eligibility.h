/* Eligibility and campaigns, and their strict encoding as lapse.v1 messages. These functions do not use the store.
 * Internal to store/.
 *
 * Each value has exactly one encoding, in which all fields are known, non-empty and in ascending order. A decoded
 * struct borrows from the encoded bytes. */
#ifndef LAPSE_PROTO_POLICY_ELIGIBILITY_H
#define LAPSE_PROTO_POLICY_ELIGIBILITY_H

#include "proto/grant/grant.h"

/* lapse.v1.Eligibility documents the members. */
struct eligibility {
    struct slice name, member;
    struct slice resources[LIMIT_ELIGIBILITY_PATTERNS];
    uint32_t n_resources;
    struct slice actions[LIMIT_ACTIONS]; /* An empty list allows any action. */
    uint32_t n_actions;
    struct slice reason;
    int64_t expires_ms;
    struct slice put_by;
    int64_t put_ms;
    struct slice certified_by;
    int64_t certified_ms, used_ms;
    uint64_t uses, revision;
    struct slice ended;
};

/* lapse.v1.Campaign documents the members. */
struct campaign {
    struct slice name;
    struct slice members[LIMIT_ELIGIBILITY_PATTERNS];
    uint32_t n_members;
    struct slice resources[LIMIT_ELIGIBILITY_PATTERNS];
    uint32_t n_resources;
    int64_t due_ms;
    struct slice reason, started_by;
    int64_t started_ms;
    uint64_t revision;
    uint32_t items, uncertified;
};

/* These two functions decode a message, and check all formats and limits that do not depend on the time. If `stored` is
 * false, the bytes come from a caller, which must omit the fields that the store sets. They return INVALID_ARGUMENT and
 * name the invalid field. */
lapse_result eligibility_decode(struct slice bytes, bool stored, struct eligibility *eligibility,
                                struct lapse_error *error) LAPSE_MUST_USE;
lapse_result campaign_decode(struct slice bytes, bool stored, struct campaign *campaign,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* These two functions append an encoded message. They return RESOURCE_EXHAUSTED if the buffer is full. */
lapse_result eligibility_encode(const struct eligibility *eligibility, struct buf *out) LAPSE_MUST_USE;
lapse_result campaign_encode(const struct campaign *campaign, struct buf *out) LAPSE_MUST_USE;

/* Returns true if the eligibility covers the whole resource and all actions. The function does not check the member or
 * the expiry. */
bool eligibility_covers(const struct eligibility *eligibility, struct slice resource, const struct slice *actions,
                        uint32_t n_actions);
/* Returns true if the eligibility is in the campaign's scope. Its member, which may be a prefix, must be contained in
 * one of the campaign's members, and its resources must overlap the campaign's. */
bool campaign_covers(const struct campaign *campaign, const struct eligibility *eligibility);

#endif
