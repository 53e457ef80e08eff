/* Queries about exposures: committed records that access may still be usable although no grant allows it
 * (docs/design/exposures.md). Call these functions on the store's thread. An exposure and its slices are valid until
 * the next apply. */
#ifndef LAPSE_STORE_EXPOSURES_H
#define LAPSE_STORE_EXPOSURES_H

#include "proto/command/exposure.h"

struct point;
struct store;

/* Callback for each exposure; it returns false to stop. `cursor` identifies the exposure for pagination, has at most
 * LIMIT_OBJECT_NAME printable bytes, and is the same on all nodes. */
typedef bool (*store_exposure_cb)(void *arg, const struct exposure *exposure, struct slice cursor);

/* Returns the number of open exposures. */
uint32_t store_exposures_open(const struct store *store);
/* Returns the number of those that have the kind EXPOSURE_OBSERVED. */
uint32_t store_exposures_observed(const struct store *store);
/* Visits the exposures of the kind EXPOSURE_OBSERVED whose scope overlaps `resource`. */
void store_observation_list(const struct store *store, struct slice resource, store_exposure_cb visit, void *arg);
/* Returns true if a registered instance has reported that it permits every request. */
bool store_point_observes(const struct store *store, const struct point *point);
/* Returns the EXPOSURE_OBSERVED that a registered instance has reported, or NULL. */
const struct exposure *store_point_observation(const struct store *store, const struct point *point);
/* Visits the open exposures that `selector` selects, grouped by principal and enforcement point. Starts after the
 * exposure with the cursor `after`, which may no longer exist, or with the first exposure if `after` is empty. The
 * visited exposure and its cursor are valid only during the callback, and its `grants_dropped` is current. With
 * `include_check_only`, the list also has the records of stopped check-only points, and ends with the running ones. */
void store_exposure_list(const struct store *store, const struct exposure_selector *selector, struct slice after,
                         store_exposure_cb visit, void *arg);
/* Visits the exposures that currently affect the access that a barrier ended, including those of the kind
 * EXPOSURE_CHECK_ONLY. Visits none if the barrier is unknown or has succeeded. */
void store_barrier_exposures(const struct store *store, uint64_t id, store_exposure_cb visit, void *arg);
/* Returns true if an enforcement point has reported that it could not verify the termination of this session, and the
 * exposure is open. */
bool store_session_exposure(const struct store *store, struct random_id session, const struct exposure **exposure);

#endif
