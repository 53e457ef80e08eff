/* Records the refusals of this node and of the enforcement points that it serves. They are counted on the core loop
 * (denial_table.h) and stored in the data directory, separately from the audit, which records only changes. They are
 * saved every ten seconds, so a process that is killed loses the newest ones. No call waits for a save. The same
 * file records for which periods the points' denials are complete (denial_coverage.h), so such a loss is detectable. */
#ifndef LAPSE_NODE_CALLS_DENIALS_H
#define LAPSE_NODE_CALLS_DENIALS_H

#include "node/calls/denial_coverage.h"
#include "node/calls/denial_table.h"
#include "proto/grant/grant.h"

struct core_call;
struct core_context;
struct denials;

/* Loads what an earlier process has saved. A file that can't be read is skipped, and that is logged. */
struct denials *denials_open(const struct core_context *context);
void denials_housekeep(struct denials *denials);
/* Saves unsaved refusals. Later ones are not counted. Accepts NULL. */
void denials_close(struct denials *denials);
void denials_free(struct denials *denials);
/* Returns the table, which is valid until denials_close. */
const struct denial_table *denials_get_table(const struct denials *denials);
/* Returns the coverage, which is valid until denials_close. */
const struct denial_coverage *denials_get_coverage(const struct denials *denials);
/* Returns the cluster time before which refusals are deleted. */
int64_t denials_retained_since_ms(const struct denials *denials);

/* Counts a call that completes with an error if the error is a refusal. Failures and malformed requests are not
 * counted. */
void denials_count_call(struct denials *denials, struct core_call *call);
/* Counts a check that has denied access. `nearest` is the grant that came closest to allowing the access, or NULL. */
void denials_count_check(struct denials *denials, struct core_call *call, enum grant_verdict verdict,
                         const struct grant *nearest);
/* Counts a call that an edge refuses with PERMISSION_DENIED. `rejected` is the call's first request to the core. Any
 * thread. */
void denials_report_call(struct denials *denials, const struct core_call *rejected, const char *message);
/* Counts a refusal that an enforcement point reports. Returns false and drops it if the core's mailbox is full. Any
 * thread. */
bool denials_report(struct denials *denials, const struct refusal *refusal);
/* Records the end of a report whose refusals the same thread has passed to denials_report. It is dropped if the core's
 * mailbox is full. Any thread. */
void denials_report_progress(struct denials *denials, const struct denial_progress *progress);
/* Makes denials_is_progress_requested return true for the next seconds. Any thread may call both functions. */
void denials_request_progress(struct denials *denials);
bool denials_is_progress_requested(const struct denials *denials);

#endif
