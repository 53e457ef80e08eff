/* Records the refusals of this node and of the enforcement points that it serves. They are counted on the core loop
 * (refusals.h) and stored in the data directory, separately from the audit, which records only changes. They are saved
 * every ten seconds, so a process that is killed loses the newest ones. No call waits for a save. */
#ifndef LAPSE_NODE_CORE_CORE_REFUSALS_H
#define LAPSE_NODE_CORE_CORE_REFUSALS_H

#include "node/core/refusals.h"
#include "proto/grant/grant.h"

struct core;
struct core_call;

/* Loads what an earlier process has saved. A file that can't be read is skipped, and that is logged. */
void core_refusals_open(struct core *core);
/* Saves unsaved refusals and frees the table. Safe without core_refusals_open. */
void core_refusals_close(struct core *core);
void core_refusals_housekeep(struct core *core);

/* Counts a call that completes with an error if the error is a refusal. Failures and malformed requests are not
 * counted. */
void core_refusals_call(struct core_call *call);
/* Counts a check that has denied access. `nearest` is the grant that came closest to allowing the access, or NULL. */
void core_refusals_check(struct core_call *call, enum grant_verdict verdict, const struct grant *nearest);
/* Counts a call that an edge refuses with PERMISSION_DENIED. `rejected` is the call's first request to the core. Any
 * thread. */
void core_refusals_at_edge(const struct core_call *rejected, const char *message);
/* Counts a refusal that an enforcement point reports. It is dropped if the core's mailbox is full. Any thread. */
void core_refusals_report(struct core *core, const struct refusal *refusal);

#endif
