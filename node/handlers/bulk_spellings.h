/* Keeps Grants.BulkRevoke from succeeding while a grant with another spelling of its ticket or label is live.
 *
 * The replicated command compares bytes, but Grants.List ignores letter case and surrounding spaces. After the wait for
 * its barrier, such a call therefore scans the grants that a list would return. The scan runs on the core loop, in
 * steps of GRANT_SCAN_MAX grants. */
#ifndef LAPSE_NODE_HANDLERS_BULK_SPELLINGS_H
#define LAPSE_NODE_HANDLERS_BULK_SPELLINGS_H

#include "node/calls/call.h"

/* Handles a bulk revocation that this node has applied, like barrier_wait_on_bulk_revocation. Instead of succeeding,
 * the call fails with ABORTED ("NOT ENDED: ...") if the revocation has missed a live grant because of its spelling. */
void bulk_spellings_on_revocation(struct core_call *call, const struct store_outcome *outcome);

#endif
