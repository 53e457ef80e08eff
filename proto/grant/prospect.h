/* What somebody can expect for a resource, before they ask for it. */
#ifndef LAPSE_PROTO_GRANT_PROSPECT_H
#define LAPSE_PROTO_GRANT_PROSPECT_H

#include "proto/grant/grant.h"

/* Doors ask in another's name only for what lies below this. */
#define DOORS_ASK_FOR "mcp/*"

/* lapse.v1.Outlook, where the values are explained. */
enum outlook {
    OUTLOOK_REFUSED = 1,
    OUTLOOK_PARTLY,
    OUTLOOK_NEEDS_APPROVAL,
    OUTLOOK_AT_ONCE,
    OUTLOOK_WAITS,
    OUTLOOK_HAS
};

/* As lapse.v1.Prospect, where the members are explained; slices are borrowed. */
struct prospect {
    enum outlook outlook;
    struct grant_id grant_id;
    struct slice resource;
    uint32_t max_uses;
    int64_t max_duration_ms;
    bool needs_justification, needs_ticket, binds_spiffe_id, binds_certificate, binds_network;
    struct grant_step steps[LIMIT_STEPS];
    uint32_t n_steps;
    struct slice refusal;
    bool held;
};

/* As lapse.v1.Offer, likewise. */
struct offer {
    struct slice resource, action;
    struct prospect prospect;
    int64_t deadline_ms;
    bool connects, away;
};

#endif
