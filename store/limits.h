/* Limits that only store/ uses. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_STORE_LIMITS_H
#define LAPSE_STORE_LIMITS_H

#include "base/limits.h"

/* How far in the future a grant may start. */
#define LIMIT_NOT_BEFORE_AHEAD_MS_MAX (90LL * 24 * 3600 * 1000)
/* Default time after which an undecided request times out. */
#define LIMIT_PENDING_MS_DEFAULT (24LL * 3600 * 1000)
/* Maximum number of live grants, which bounds the store's memory (300 bytes each). */
#define LIMIT_LIVE_GRANTS 4000000u
/* Maximum number of ended grants that stay readable. */
#define LIMIT_ENDED_GRANTS 1000000u
/* Maximum number of live grants that precede a grant in its chain of extensions. One command revokes the whole
 * chain. */
#define LIMIT_EXTENSIONS 8u
/* Maximum number of exposures. Further ones are merged into one record per principal. */
#define LIMIT_EXPOSURES 16384u
/* Maximum number of principals with a merged exposure. Further ones are merged into one record for the cluster. */
#define LIMIT_EXPOSURES_MERGED 1024u
/* Number of recent changes of enforcement points that a store keeps for its readers. It is enough for 16 full
 * commands. */
#define LIMIT_POINT_CHANGES 4096u
/* Maximum number of enforcement point ids that are reserved for a principal, with or without a registered instance. */
#define LIMIT_POINT_OWNERS (2 * LIMIT_POINTS)
/* Maximum number of catalogs. A catalog lists what a proxy or provisioner serves. Listing what a user may request reads
 * all catalogs, in a few milliseconds. */
#define LIMIT_CATALOGS 1024u
/* Maximum number of open barriers. A further revocation takes effect, but its receipts are not tracked. */
#define LIMIT_BARRIERS_OPEN 65536u
/* Maximum number of receipts (24 bytes each, plus reasons) that are kept for completed barriers. Open barriers may wait
 * for as many, unless LIMIT_RECEIPTS_OPEN applies. */
#define LIMIT_RECEIPTS 1000000u
/* Maximum number of open sessions. One principal's enforcement points get at most half. Beyond the limit a new session
 * is rejected, and the access with it. */
#define LIMIT_SESSIONS 262144u
/* A bulk revocation whose index yields at most this many grants revokes them in the command itself, even while others
 * are in progress (2 ms). */
#define LIMIT_BULK_REVOCATION_AT_ONCE 1000u
/* Maximum number of index members that one slice of a bulk revocation examines (1 ms). They are scattered in memory. */
#define LIMIT_BULK_REVOCATION_INDEX_SCAN 10000u
/* Maximum number of grants that one command re-evaluates after a change of a policy or of a user's groups, roles or
 * eligibility (5 ms). It must not exceed LIMIT_BULK_REVOCATION_AT_ONCE. */
#define LIMIT_BULK_REVOCATION_JUDGED 1000u
/* The part of LIMIT_BULK_REVOCATIONS that is reserved for offboarding, so that other revocations cannot block it. */
#define LIMIT_BULK_REVOCATIONS_RESERVED 16u
/* Maximum number of people's accounts. Each stores a name and the last known groups. */
#define LIMIT_ACCOUNTS 65536u
/* Maximum number of eligibilities. */
#define LIMIT_ELIGIBILITIES 65536u
/* Maximum number of recertification campaigns. */
#define LIMIT_CAMPAIGNS 256u
/* Maximum number of open break-glass reviews. At the limit, break-glass requests are rejected. */
#define LIMIT_REVIEWS 4096u
/* Maximum number of probe targets that have been reported within LIMIT_REPORTED_TARGET_RETENTION_MS. */
#define LIMIT_REPORTED_TARGETS 1024u
/* Maximum number of databases that are scanned for standing access (docs/design/enforcement.md#standing-access). */
#define LIMIT_STANDING_SCANS 1024u
/* Maximum number of standing access findings in the cluster. */
#define LIMIT_STANDING_FINDINGS 131072u
/* Maximum number of holds, which are mass revocations that await confirmation. */
#define LIMIT_HOLDS 256u
/* Maximum number of people in all holds. */
#define LIMIT_HELD 131072u
/* Maximum of the lifecycle setting that limits how many movers lose access without confirmation. */
#define LIMIT_MOVERS_MAX 1000u
/* Factor by which all causes together may exceed the limit of movers. */
#define LIMIT_MOVERS_CAUSES 10u
/* Maximum number of people who keep their grants because their hold was dismissed. */
#define LIMIT_MOVERS_SPARED 32768u
/* Maximum number of possible movers that are queued for individual checks. With more, all grants are scanned. */
#define LIMIT_MOVERS_QUEUED 64u
/* Maximum number of confirmed holds that are in progress at the same time. */
#define LIMIT_MOVERS_CONFIRMED 8u
/* Maximum number of stored tasks. */
#define LIMIT_TASKS 32768u
/* Maximum number of AI agents and helpers in all tasks. */
#define LIMIT_TASK_MEMBERS 131072u
/* Maximum number of live grants and open requests of one task. One command revokes all of them. */
#define LIMIT_TASK_GRANTS LIMIT_BULK_REVOCATION_AT_ONCE

#endif
