/* Limits that only store/enforcement/ uses. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_STORE_ENFORCEMENT_LIMITS_H
#define LAPSE_STORE_ENFORCEMENT_LIMITS_H

/* One principal's share of LIMIT_EXPOSURES. */
#define LIMIT_EXPOSURES_PER_PRINCIPAL 4096u
/* Encoded size at which an exposure's list of grants is full. */
#define LIMIT_EXPOSURE_GRANT_BYTES (8u * 1024)
/* Maximum number of grants and tasks that all exposures together keep in the store. Further exposures are widened. */
#define LIMIT_EXPOSURE_PINS 65536u
/* Maximum number of grants that the store examines to list the grants of an exposure (about 1 ms). */
#define LIMIT_EXPOSURE_SCAN 16384u
/* Maximum number of exposures in the event BARRIER_COMPLETED. */
#define LIMIT_EXPOSURES_PER_EVENT 8u
/* How long access that a check-only point has admitted is assumed to continue. */
#define LIMIT_CHECK_ONLY_MS (3600LL * 1000)
/* Maximum number of registered instances with the same id. An enforcement point that restarts faster than its leases
 * expire must wait. */
#define LIMIT_POINT_INSTANCES 4u
/* One principal's share of LIMIT_POINT_OWNERS. */
#define LIMIT_POINT_OWNERS_PER_PRINCIPAL 1024u
/* How long an enforcement point's id stays reserved while no instance is registered. */
#define LIMIT_POINT_OWNED_MS (30LL * 24 * 3600 * 1000)
/* Maximum number of catalogs of one principal. */
#define LIMIT_CATALOGS_PER_PRINCIPAL 128u
/* Number of open barriers up to which LIMIT_RECEIPTS_OPEN applies. The removal of one enforcement point may complete
 * all of them in one step. */
#define LIMIT_BARRIERS_OPEN_FEW 512u
/* An enforcement point earns one use record in this time, or in as many milliseconds as there are points: 100 records a
 * second for one point, and 1,000 for all together. */
#define LIMIT_USE_RECORD_MS 10u
/* Maximum credit for use records (LIMIT_USE_RECORD_MS) that an enforcement point can accumulate. */
#define LIMIT_USE_SAVED_MS (600 * 1000)
/* Initial credit for use records (LIMIT_USE_RECORD_MS) of an enforcement point. */
#define LIMIT_USE_ADVANCE_MS 2000
/* Maximum number of live grants that one slice of a bulk revocation scans in memory order (1 ms). */
#define LIMIT_BULK_REVOCATION_SCAN 25000u
/* One prober's share of LIMIT_REPORTED_TARGETS, so that it cannot exhaust the capacity. */
#define LIMIT_REPORTED_TARGETS_PER_PROBER 128u
/* How long a probe target is kept after its last report. */
#define LIMIT_REPORTED_TARGET_RETENTION_MS (24LL * 3600 * 1000)
/* One principal's share of LIMIT_STANDING_FINDINGS, so that it cannot exhaust the capacity. */
#define LIMIT_STANDING_FINDINGS_PER_PRINCIPAL 32768u
/* Cost of one standing access report. Log writes about a database are rate-limited by a budget of time. */
#define LIMIT_STANDING_REPORT_COST_MS 60000
/* Additional cost of each finding in a standing access report. */
#define LIMIT_STANDING_FINDING_COST_MS 10000
/* Maximum accumulated cost of one database's reports. It is enough to replace a full list of findings at once. */
#define LIMIT_STANDING_DEBT_MS (14LL * 3600 * 1000)
/* Additional budget for reports without findings, so that an enforcement point can always report why it is behind. */
#define LIMIT_STANDING_DEBT_RESERVE_MS (3600LL * 1000)

#endif
