/* Finds SCIM users whose externalId misses their account (store/scim_outcomes.h), so that the identity provider cannot
 * remove their access. The store may have very many users, so each call scans only a part. The functions perform no
 * I/O, and run on the store's thread. */
#ifndef LAPSE_NODE_HEALTH_SCIM_MAPPING_H
#define LAPSE_NODE_HEALTH_SCIM_MAPPING_H

#include "node/health/findings.h"
#include "proto/policy/scim.h"

struct store;

/* Maximum number of users and groups that one call examines. */
#define SCIM_MAPPING_SCAN 1024U

/* Initialize it with zeros. */
struct scim_mapping {
    uint32_t next; /* Position of the next SCIM resource to examine. */
    /* The store's revision at the start of the current pass and of the last complete one. */
    uint64_t pass_revision, scanned_revision;
    /* The names of at most one unmatched user of each SCIM client. An inactive user takes precedence. */
    char users[LIMIT_SCIM_CLIENTS][SCIM_NAME_SIZE];
};

/* Continues the scan, and adds one finding for each SCIM client that is known to have an unmatched user now. */
void scim_mapping_add_findings(struct scim_mapping *mapping, const struct store *store, struct findings *findings);

#endif
