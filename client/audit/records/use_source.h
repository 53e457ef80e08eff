/* Reads the input of client/audit/reports/unused.h from the cluster. It requires the operator or auditor role.
 *
 * The order matters. First read up to which time each point's usage record is complete, and then the uses. The uses
 * then include everything that a point has declared as reported. */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_USE_SOURCE_H
#define LAPSE_CLIENT_AUDIT_RECORDS_USE_SOURCE_H

#include "client/audit/reports/unused.h"
#include "client/rpc.h"

/* Reads the registered enforcement points. Call it first. */
lapse_result use_source_points(struct lapse_client *client, uint32_t timeout_ms, struct use_gaps *gaps,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the records of lost points, upgrades and restores from `from_revision` on, or all of them if it is 0. */
lapse_result use_source_gaps(struct lapse_client *client, uint32_t timeout_ms, uint64_t from_revision,
                             struct unused *unused, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result use_source_eligibility(struct lapse_client *client, uint32_t timeout_ms, struct unused *unused,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the enforcement points, the gaps in their usage records, the live grants, and the grants and uses of the last
 * `since_ms` milliseconds, as far as the nodes keep them. */
lapse_result use_source_all(struct lapse_client *client, uint32_t timeout_ms, int64_t since_ms, struct unused *unused,
                            struct lapse_error *error) LAPSE_MUST_USE;

#endif
