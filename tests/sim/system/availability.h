/* The profiles and the oracle of G11. Unlike a fault, a condition of a profile persists while the oracle checks, and
 * never excuses a denial. Each condition is drawn from the operating envelope in docs/guarantees.md.
 *
 * A bystander has a grant that no command revokes, and a session at each enforcement point. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_AVAILABILITY_H
#define LAPSE_TESTS_SIM_SYSTEM_AVAILABILITY_H

#include "tests/sim/system/world.h"

/* The start of every subject for which availability_owns_subject returns true. */
#define LOAD_SUBJECT_PREFIX "spiffe://" TRUST_DOMAIN "/workload/"

/* Returns whether the run has any persistent condition. Enforcement points then have envelope_lease_ms. */
bool availability_has_profile(void);
/* Returns whether a grant of this subject belongs to the bystander or to the load. world.grants omits these grants. */
bool availability_owns_subject(struct slice subject);
/* Creates the bystander's grants and the large store. Call it before the enforcement points start. */
void availability_prepare(void);
/* Gives the bystander another grant for an hour. */
void availability_grant_bystander(void);
/* Requests a grant and revokes it, as a requester. Both calls must succeed. */
void availability_revoke_once(void);
/* Applies the run's latency and bandwidth to the links of an enforcement point's host. */
void availability_connect_host(const struct host *host);
/* A thread's function: maintains the run's conditions until world.active_until_us. */
void availability_run(void *unused);

/* Opens the bystander's session if it has none. Call it in the instance's process. The session's data is NULL. */
void availability_admit_bystander(struct instance *instance);
/* Closes that session. `reason` is the guard's reason for terminating it, or NULL if the instance is stopping. */
void availability_release_bystander(struct instance *instance, const char *reason);
/* Within the envelope, an instance must become ready without registering twice, and must then hold a lease and permit
 * the bystander at all times. An instance that was outside the envelope is excused until its next full lease. */
void availability_check(const struct instance *instance);

#endif
