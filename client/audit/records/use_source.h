/* Reads from the cluster what client/audit/reports/unused.h judges by. Needs the role operator or auditor.
 *
 * The order matters: first how far each point's record is whole, then the uses. So every use that a point has answered
 * for is among them. */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_USE_SOURCE_H
#define LAPSE_CLIENT_AUDIT_RECORDS_USE_SOURCE_H

#include "client/audit/reports/unused.h"
#include "client/rpc.h"

/* The first step: the points that are registered, and the feature level. */
lapse_result use_source_points(struct lapse_client *client, uint32_t timeout_ms, struct use_gaps *gaps,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* The records of points that have ended, of upgrades and of restores, from this revision on; 0: from the oldest. */
lapse_result use_source_gaps(struct lapse_client *client, uint32_t timeout_ms, uint64_t from_revision,
                             struct unused *unused, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result use_source_eligibility(struct lapse_client *client, uint32_t timeout_ms, struct unused *unused,
                                    struct lapse_error *error) LAPSE_MUST_USE;
/* All of these, the live grants, and the grants and uses of the last `since_ms` milliseconds, as far as the nodes keep
 * them. */
lapse_result use_source_all(struct lapse_client *client, uint32_t timeout_ms, int64_t since_ms, struct unused *unused,
                            struct lapse_error *error) LAPSE_MUST_USE;

#endif
