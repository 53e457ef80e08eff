/* Limits that only store/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_STORE_LIMITS_H
#define LAPSE_STORE_LIMITS_H

#include "base/limits.h"

/* How far in the future a grant may start. */
#define LIMIT_NOT_BEFORE_AHEAD_MS_MAX (90LL * 24 * 3600 * 1000)
/* Default time after which an undecided request times out. */
#define LIMIT_PENDING_MS_DEFAULT (24LL * 3600 * 1000)
/* Maximum number of grants that have not ended. It bounds the store's memory (300 bytes for each grant). */
#define LIMIT_LIVE_GRANTS 4000000u
/* Maximum number of ended grants that stay readable. */
#define LIMIT_ENDED_GRANTS 1000000u
/* Maximum number of live grants that precede a grant in its chain of extensions. One command revokes the whole
 * chain. */
#define LIMIT_EXTENSIONS 8u
/* Maximum number of lifted locks that the store keeps for enforcement points that may have missed them. A point that
 * has missed an evicted lock terminates all of its sessions when it reconnects. */
#define LIMIT_LIFTED_LOCKS 1024u
/* Maximum number of exposures. Further exposures are merged into one record per principal. */
#define LIMIT_EXPOSURES 16384u
/* Maximum number of principals that have their own merged record for exposures beyond LIMIT_EXPOSURES. The exposures of
 * further principals are merged into one record for the cluster. */
#define LIMIT_EXPOSURES_MERGED 1024u
/* Number of buckets in the summary of removed grants that exposures still concern. */
#define LIMIT_SUMMARY_BUCKETS 8192u
/* Number of recent changes to enforcement points that the store remembers, so that the leader can track points
 * incrementally. It is enough for 16 full commands. */
#define LIMIT_POINT_CHANGES 4096u
/* Maximum number of enforcement point ids that are reserved for a principal, with or without a registered instance. */
#define LIMIT_POINT_OWNERS (2 * LIMIT_POINTS)
/* Maximum number of catalogs. A catalog lists the resources that a proxy serves. To list the resources
 * that a user may request, a node reads all catalogs, which takes a few milliseconds. */
#define LIMIT_CATALOGS 1024u
/* Maximum number of open barriers. A further revocation takes effect, but its receipts are not tracked. */
#define LIMIT_BARRIERS_OPEN 65536u
/* Maximum number of receipts (24 bytes each, plus reasons) that are kept for completed barriers. Open barriers may wait
 * for the same number of receipts, or for LIMIT_RECEIPTS_OPEN while few barriers are open. */
#define LIMIT_RECEIPTS 1000000u
/* Number of open barriers at which the limit on awaited receipts drops from LIMIT_RECEIPTS_OPEN to LIMIT_RECEIPTS.
 * Each deregistration of an enforcement point may examine all open barriers. */
#define LIMIT_BARRIERS_OPEN_FEW 512u
/* Maximum number of open sessions in the cluster. One principal's enforcement points get at most half. At the limit, a
 * new session is rejected and its access is denied. */
#define LIMIT_SESSIONS 262144u
/* Maximum number of grants that a bulk revocation revokes immediately instead of in batches (2 ms). This requires an
 * index that finds the grants, and works even while other bulk revocations are in progress. */
#define LIMIT_BULK_REVOCATION_AT_ONCE 1000u
/* Size of the events at which a batch of expiries or of a bulk revocation stops. Lease renewals wait behind these
 * events, which occupy a link of 16 Mbit/s for a quarter of a second. */
#define LIMIT_BATCH_EVENT_BYTES (512u * 1024)
/* Maximum number of grants that one batch of a bulk revocation examines through an index (1 ms). This is slower than a
 * sequential scan, because the grants are scattered in memory. */
#define LIMIT_BULK_REVOCATION_INDEX_SCAN 10000u
/* Maximum number of grants that one command re-evaluates after a change of a policy or of a user's groups, roles or
 * eligibility (5 ms). It must not exceed LIMIT_BULK_REVOCATION_AT_ONCE. */
#define LIMIT_BULK_REVOCATION_EVALUATED 1000u
/* The part of LIMIT_BULK_REVOCATIONS that is reserved for offboarding, so that other revocations cannot block it. */
#define LIMIT_BULK_REVOCATIONS_RESERVED 16u
/* Maximum number of people's identity provider accounts. Each account stores a name and the person's last known
 * groups. */
#define LIMIT_ACCOUNTS 65536u
/* The number of accounts of offboarded or disabled persons that do not count against LIMIT_ACCOUNTS. It is one for each
 * offboarding and each leaver. */
#define LIMIT_FORMER_ACCOUNTS 524288u
/* Maximum number of remembered user names that a certificate has used, and that are linked to no account. */
#define LIMIT_CERTIFICATE_NAMES 65536u
/* Maximum number of eligibilities. */
#define LIMIT_ELIGIBILITIES 65536u
/* Maximum number of recertification campaigns. */
#define LIMIT_CAMPAIGNS 256u
/* Maximum number of open break-glass reviews. At the limit, break-glass requests are rejected. */
#define LIMIT_REVIEWS 4096u
/* Maximum number of targets of `lapse probe` that have been reported within LIMIT_REPORTED_TARGET_RETENTION_MS. */
#define LIMIT_REPORTED_TARGETS 1024u
/* How long the cluster keeps the results for a target of `lapse probe` after the target's last report. */
#define LIMIT_REPORTED_TARGET_RETENTION_MS (24LL * 3600 * 1000)
/* Maximum number of databases that are scanned for standing access (docs/design/enforcement.md#standing-access). */
#define LIMIT_STANDING_SCANS 1024u
/* Maximum number of standing access findings in the cluster. */
#define LIMIT_STANDING_FINDINGS 131072u
/* Maximum number of holds, which are mass revocations that await confirmation. */
#define LIMIT_HOLDS 256u
/* Maximum total number of people listed in holds, which are mass revocations that await confirmation. */
#define LIMIT_HELD 131072u
/* Highest value of the lifecycle setting for how many movers may lose access without an operator's confirmation. */
#define LIMIT_MOVERS_MAX 1000u
/* Maximum number of movers who lose access without confirmation for all causes together, as a multiple of the limit for
 * one cause, such as one group or policy. */
#define LIMIT_MOVERS_CAUSES 10u
/* Maximum number of movers who keep their grants because an operator dismissed the mass revocation (hold) that listed
 * them. */
#define LIMIT_MOVERS_SPARED 32768u
/* Maximum number of users who are queued for a re-evaluation of their grants after they lost a group, role or
 * eligibility. With more users, the store scans all grants instead. */
#define LIMIT_MOVERS_QUEUED 64u
/* Maximum number of mass revocations of movers (holds) that an operator has confirmed and that are still in
 * progress. */
#define LIMIT_MOVERS_CONFIRMED 8u
/* Maximum number of stored tasks. A task groups the grants of one AI agent's job. */
#define LIMIT_TASKS 32768u
/* Maximum total number of members of all tasks. The members of a task are its AI agent and the other subjects of its
 * grants. */
#define LIMIT_TASK_MEMBERS 131072u
/* Maximum number of live grants and open requests of one task. One command revokes all of them. */
#define LIMIT_TASK_GRANTS LIMIT_BULK_REVOCATION_AT_ONCE

#endif
