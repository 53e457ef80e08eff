/* The condition shared-link of G11 (availability.h). The enforcement points of a site share the slowest link of the
 * operating envelope, which has a finite queue. Several incidents in turn make all of them load a large snapshot. The
 * oracle requires the following:
 * - The site recovers within 1.5 times the time that its snapshots need on the link.
 * - It starts at most 1.2 snapshots for each point, apart from those that a failed node has interrupted.
 * - No recovered point loses its lease, and no point permits a revoked grant.
 * - A nearby point of the same principal starts long before the site has recovered.
 * - Points without a lease send at most twice their usual pings. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_SHARED_LINK_H
#define LAPSE_TESTS_SIM_SYSTEM_SHARED_LINK_H

/* Runs all incidents instead of the random workload. Call it from a simulated thread, after availability_prepare. */
void shared_link_run(void);

#endif
