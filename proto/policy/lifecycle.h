/* Lifecycle settings and holds. Their lapse.v1 messages document the members, and slices are borrowed.
 * docs/design/identity.md#movers describes the rules. */
#ifndef LAPSE_PROTO_POLICY_LIFECYCLE_H
#define LAPSE_PROTO_POLICY_LIFECYCLE_H

#include "proto/grant/grant.h"

struct lifecycle_settings {
    uint32_t movers_max, leavers_max;
    int64_t leavers_kept_ms;
    struct slice set_by;
    uint64_t revision;
};

enum hold_kind { HOLD_MOVERS = 1, HOLD_LEAVERS = 2 };

struct hold {
    struct slice name;
    enum hold_kind kind;
    struct slice reason;
    uint32_t people;
    int64_t opened_ms;
    uint64_t revision;
    struct slice ended;
};

struct held_person {
    struct slice name, person, reason;
    uint32_t grants;
    struct grant_id grant;
    struct slice resource;
    int64_t since_ms;
    uint64_t round;
};

#endif
