/* Previews of the access that a user has or can obtain for a resource. */
#ifndef LAPSE_PROTO_GRANT_PROSPECT_H
#define LAPSE_PROTO_GRANT_PROSPECT_H

#include "proto/grant/grant.h"

/* Enforcement points can act on behalf of a user only for resources in this subtree. */
#define PRESENTER_RESOURCES "mcp/*"

/* lapse.v1.Availability documents the values. */
enum availability {
    AVAILABILITY_REFUSED = 1,
    AVAILABILITY_PARTIAL,
    AVAILABILITY_NEEDS_APPROVAL,
    AVAILABILITY_AUTOMATIC,
    AVAILABILITY_PENDING,
    AVAILABILITY_GRANTED
};

/* lapse.v1.AccessPreview documents the members. Slices are borrowed. */
struct access_preview {
    enum availability availability;
    struct grant_id grant_id;
    struct slice resource;
    uint32_t max_uses;
    int64_t max_duration_ms;
    bool needs_justification, needs_ticket, binds_spiffe_id, binds_certificate, binds_network;
    struct grant_step steps[LIMIT_STEPS];
    uint32_t n_steps;
    struct slice refusal;
    bool needs_manual_approval;
};

/* lapse.v1.Offer documents the members. Slices are borrowed. */
struct offer {
    struct slice resource, action;
    struct access_preview access_preview;
    int64_t deadline_ms;
    bool connectable, offline;
};

#endif
