/* Limits that only store/enforcement/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_STORE_ENFORCEMENT_LIMITS_H
#define LAPSE_STORE_ENFORCEMENT_LIMITS_H

/* Maximum number of exposures of one principal's enforcement points, out of LIMIT_EXPOSURES. */
#define LIMIT_EXPOSURES_PER_PRINCIPAL 4096u
/* Number of one instance's exposures at which its further unverified sessions are represented by its TRUNCATED
 * exposure. It exceeds the number of sessions in two reports. */
#define LIMIT_EXPOSURES_PER_INSTANCE 512u
/* Encoded size at which an exposure's list of grants is full. With a further grant, the exposure lists none. */
#define LIMIT_EXPOSURE_GRANT_BYTES (8u * 1024)
/* Maximum number of grants and tasks that the store retains because exposures refer to them. At the limit, a new
 * exposure lists no grants. */
#define LIMIT_EXPOSURE_PINS 65536u
/* Maximum number of grants that the store examines to list the grants of an exposure, or to find the grants that a
 * command covers. A command that covers more grants may match an unrelated exposure that lists none. */
#define LIMIT_EXPOSURE_SCAN 16384u
/* Maximum number of grants that the store examines for the reason in a receipt, or to find that an ended instance needs
 * no exposure with a window. At the limit, the receipt gets the reason, and the exposure is opened. */
#define LIMIT_EXPOSURE_BRIEF_SCAN 64u
/* Maximum number of ABSENT exposures with the same scope that list their grants within LIMIT_FLEET_LOSS_MS. It bounds
 * the work when a fleet of enforcement points is lost at once. */
#define LIMIT_FLEET_LISTS 16u
/* The interval in which the store counts exposures for LIMIT_FLEET_LISTS. */
#define LIMIT_FLEET_LOSS_MS 10000
/* Maximum number of entries (24 bytes each) in one bucket of the summary of removed grants. Further entries are merged
 * into one, which can make an unrelated command match an exposure. */
#define LIMIT_SUMMARY_BUCKET_ENTRIES 128u
/* Maximum number of exposures that the store examines to decide whether the summary needs a removed grant. At the
 * limit, it assumes that the grant is needed. */
#define LIMIT_SUMMARY_WINDOW_SCAN 32u
/* Maximum number of a task's grants that the summary records separately when the grant that started the task is
 * removed. With more grants, it records the task's whole scope. */
#define LIMIT_SUMMARY_TASK_SCAN 256u
/* Interval at which the store removes the entries of the summary that no exposure needs. */
#define LIMIT_SUMMARY_CLEANUP_MS (6LL * 3600 * 1000)
/* Maximum number of exposures in the event BARRIER_COMPLETED. */
#define LIMIT_EXPOSURES_PER_EVENT 8u
/* How long after the end of a grant its sessions are assumed to continue at a check-only enforcement point, which never
 * terminates sessions. */
#define LIMIT_CHECK_ONLY_MS (3600LL * 1000)
/* Maximum number of registrations (instances) with the same enforcement point id. An enforcement point that restarts
 * faster than its leases expire must wait before it can register again. */
#define LIMIT_POINT_INSTANCES 4u
/* Maximum number of enforcement point ids that are reserved for one principal, out of LIMIT_POINT_OWNERS. */
#define LIMIT_POINT_OWNERS_PER_PRINCIPAL 1024u
/* How long an enforcement point's id stays reserved for its principal while no point is registered with that id. */
#define LIMIT_POINT_OWNED_MS (30LL * 24 * 3600 * 1000)
/* Maximum number of catalogs of one principal. A catalog lists the resources that a proxy serves. */
#define LIMIT_CATALOGS_PER_PRINCIPAL 128u
/* Maximum number of barriers in which one command records the receipt of a deregistered enforcement point. Later
 * commands record the remaining receipts. */
#define LIMIT_DEPARTURE_RECEIPTS 512u
/* Rate limit for audit records of grant usage. On average, an enforcement point may write one record per interval. The
 * interval is this value, or 1 ms for each registered point if that is longer. One point can thus write 100 records a
 * second, and all points together 1,000. */
#define LIMIT_USE_RECORD_MS 10u
/* Maximum idle time that an enforcement point can save up for a burst of usage records, under the rate limit
 * LIMIT_USE_RECORD_MS. */
#define LIMIT_USE_SAVED_MS (600 * 1000)
/* Time with which a newly registered enforcement point is credited for a burst of usage records, under the rate limit
 * LIMIT_USE_RECORD_MS. */
#define LIMIT_USE_ADVANCE_MS 2000
/* Maximum number of live grants that one batch of a bulk revocation scans in memory order (1 ms). */
#define LIMIT_BULK_REVOCATION_SCAN 25000u
/* Maximum number of probe targets that one principal reports, so that it cannot exhaust LIMIT_REPORTED_TARGETS. */
#define LIMIT_REPORTED_TARGETS_PER_PROBER 128u
/* Maximum number of standing access findings that one principal reports, so that it cannot exhaust
 * LIMIT_STANDING_FINDINGS. */
#define LIMIT_STANDING_FINDINGS_PER_PRINCIPAL 32768u
/* Rate limit for standing access reports. Each report adds this time to its database's debt, which decreases in real
 * time and must not exceed LIMIT_STANDING_DEBT_MS. */
#define LIMIT_STANDING_REPORT_COST_MS 60000
/* Time that each finding in a standing access report adds to its database's rate limit debt
 * (LIMIT_STANDING_DEBT_MS). */
#define LIMIT_STANDING_FINDING_COST_MS 10000
/* Maximum rate limit debt of one database's standing access reports. A report that would exceed it is rejected. It is
 * enough to replace a full list of findings at once. */
#define LIMIT_STANDING_DEBT_MS (14LL * 3600 * 1000)
/* Amount by which a standing access report without findings may exceed LIMIT_STANDING_DEBT_MS, so that a rate-limited
 * enforcement point can still report why its findings are outdated. */
#define LIMIT_STANDING_DEBT_RESERVE_MS (3600LL * 1000)

#endif
