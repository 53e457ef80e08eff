/* Regions: the distances between machines, and which regions are cut off.
 *
 * The nodes are in three regions. The nodes that reach each other and form a majority are the healthy part. When that
 * part has been unchanged for a while, one of its nodes must be the leader. Profiles without a distance have one region
 * and no such check. */
#ifndef LAPSE_TESTS_SIM_REGIONS_H
#define LAPSE_TESTS_SIM_REGIONS_H

#include "tests/sim/sim.h"

#define REGIONS 3u

/* Draws the distances between the regions, up to the profile's maximum. */
struct regions *regions_new(struct sim *sim);
void regions_free(struct regions *regions);

/* Returns the region of the node with index `place`. */
static inline uint32_t region_of(uint32_t place)
{
    return place % REGIONS;
}
/* Returns the typical one-way delay; 0 within a region, or if the profile has no distances. */
int64_t regions_distance_us(const struct regions *regions, uint32_t a, uint32_t b);
/* Returns a one-way delay with jitter. Sometimes it includes a packet loss, which costs a round trip for
 * retransmission. */
int64_t regions_draw_delay_us(struct sim *sim, int64_t distance_us);

/* Cuts a region off for `length_us`. */
void regions_cut(struct regions *regions, uint32_t region, int64_t length_us);
void regions_heal(struct regions *regions);

#endif
