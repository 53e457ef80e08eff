#include "tests/sim/regions.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "tests/sim/network.h"
#include "tests/sim/node.h"

#define CHECK_INTERVAL_US (50 * SIM_MILLISECOND)
#define DISTANCE_US_MIN (10 * SIM_MILLISECOND)
/* Maximum time without a leader after the leader's process has exited, in one-way delays. The notification of the exit,
 * the pre-vote, the vote and the first entry take seven. If the first candidate has the shorter log, or votes are lost,
 * another candidate starts after four to twelve more. */
#define ELECTION_DELAYS 24
#define ELECTION_US (150 * SIM_MILLISECOND)
/* Maximum number of consecutive failed elections. */
#define TERMS_MAX 8
/* Time for which a node ignores notifications that the leader has exited, after such a notification proved false. */
#define FORGET_US SIM_SECOND

struct regions {
    struct sim *sim;
    int64_t ways_us[REGIONS][REGIONS];
    bool cut[REGIONS];
    uint64_t healthy;        /* Bit set of the nodes that reach each other; 0 if they are not a majority. */
    int64_t healthy_us;      /* Time of the last change of `healthy`. */
    struct sim_node *leader; /* Last leader that was ready while it was one of the `healthy` nodes. */
    int64_t led_us;          /* When `leader` was last seen. */
    uint64_t led_term;       /* Newest term that had a leader. */
    bool killed;             /* The last change of `healthy` was only that the leader's process exited. */
};

/* --- Distances ---------------------------------------------------------------------------------------------------- */

int64_t regions_distance_us(const struct regions *regions, uint32_t a, uint32_t b)
{
    return regions->ways_us[a][b];
}

int64_t regions_draw_delay_us(struct sim *sim, int64_t distance_us)
{
    int64_t delay_us = distance_us + (int64_t)sim_below(sim, (uint64_t)distance_us / 20 + 1);
    if (!sim->healed && sim_chance(sim, 10000)) {
        delay_us += 2 * distance_us + sim_between(sim, 10, 40) * SIM_MILLISECOND;
    }
    return delay_us;
}

static void draw_distances(struct regions *regions)
{
    struct sim *sim = regions->sim;
    int64_t max_us = sim->profile->distance_ms * SIM_MILLISECOND;
    for (uint32_t a = 0; a < REGIONS; a++) {
        for (uint32_t b = 0; b < a; b++) {
            int64_t way_us = sim_between(sim, DISTANCE_US_MIN, max_us);
            regions->ways_us[a][b] = regions->ways_us[b][a] = way_us;
            sim->distance_us = way_us > sim->distance_us ? way_us : sim->distance_us;
        }
    }
}

/* --- Cuts --------------------------------------------------------------------------------------------------------- */

static bool regions_are_apart(const struct regions *regions, uint32_t a, uint32_t b)
{
    return a != b && (regions->cut[a] || regions->cut[b]);
}

static void connect_nodes(struct regions *regions, bool hold)
{
    struct sim *sim = regions->sim;
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        for (uint32_t j = 0; j < sim->n_nodes; j++) {
            if (regions_are_apart(regions, region_of(i), region_of(j))) {
                network_cut(sim->network, i, j, hold);
            } else if (i != j) {
                network_repair(sim->network, i, j);
            }
        }
    }
}

static void undo_cut(void *arg, uint64_t region)
{
    struct regions *regions = arg;
    if (regions->cut[region]) {
        regions->cut[region] = false;
        connect_nodes(regions, false);
        sim_trace(regions->sim, 0, "region-back", region, 0, 0);
    }
}

void regions_cut(struct regions *regions, uint32_t region, int64_t length_us)
{
    struct sim *sim = regions->sim;
    if (regions->cut[region]) {
        return;
    }
    regions->cut[region] = true;
    connect_nodes(regions, sim_chance(sim, 400000));
    sim_after(sim, length_us, undo_cut, regions, region);
}

void regions_heal(struct regions *regions)
{
    for (uint32_t region = 0; region < REGIONS; region++) {
        undo_cut(regions, region);
    }
}

/* --- Liveness check ----------------------------------------------------------------------------------------------- */

static bool is_healthy(const struct regions *regions, const struct sim_node *node)
{
    return regions->healthy >> node->place & 1;
}

/* Returns the bit set of healthy nodes, or 0 if they are not a majority. Two regions that are cut off do not reach the
 * third. */
static uint64_t find_healthy(const struct regions *regions)
{
    const struct sim *sim = regions->sim;
    uint64_t found = 0;
    uint32_t n = 0;
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        const struct sim_node *node = sim->nodes[i];
        if (node->up && !node->paused && !node->fatal && !regions->cut[region_of(i)]) {
            found |= (uint64_t)1 << i;
            n++;
        }
    }
    return 2 * n > sim->n_voters ? found : 0;
}

static int64_t election_timeout_us(const struct sim *sim)
{
    return nodes_election_timeout_ms(sim) * SIM_MILLISECOND;
}

static uint64_t highest_term(const struct sim *sim)
{
    uint64_t term = 0;
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        struct replica_status status = {0};
        if (sim->nodes[i]->up) {
            replica_get_status(sim->nodes[i]->replica, &status);
        }
        term = status.term > term ? status.term : term;
    }
    return term;
}

static void check_has_leader(struct regions *regions)
{
    struct sim *sim = regions->sim;
    struct sim_node *leader = nodes_leader(sim);
    uint64_t term = highest_term(sim);
    if (leader != NULL && is_healthy(regions, leader) && replica_is_ready(leader->replica)) {
        regions->leader = leader;
        regions->led_us = sim->now_us;
        regions->led_term = term;
        return;
    }
    if (term > regions->led_term + TERMS_MAX) {
        sim_fail(sim, "liveness", "%" PRIu64 " terms without a leader", term - regions->led_term);
    }
    int64_t since_us = max_i64(regions->led_us, regions->healthy_us);
    int64_t allowed_us = ELECTION_US + ELECTION_DELAYS * sim->distance_us;
    if (!regions->killed) {
        allowed_us += 4 * election_timeout_us(sim);
    }
    if (regions->healthy != 0 && sim->now_us - since_us > allowed_us) {
        sim_fail(sim, "liveness",
                 "a majority is connected, but has had no leader for %" PRId64 " ms (%" PRId64 " one-way delays)",
                 (sim->now_us - since_us) / 1000, (sim->now_us - since_us) / sim->distance_us);
    }
}

static void check_regions(void *arg, uint64_t tag)
{
    struct regions *regions = arg;
    struct sim *sim = regions->sim;
    (void)tag;
    uint64_t healthy = find_healthy(regions);
    if (healthy != regions->healthy) {
        const struct sim_node *leader = regions->leader;
        regions->killed = leader != NULL && !leader->up &&
                          regions->healthy == (healthy | (uint64_t)1 << leader->place) &&
                          sim->now_us - regions->healthy_us > FORGET_US + 2 * election_timeout_us(sim);
        regions->healthy = healthy;
        regions->healthy_us = sim->now_us;
    }
    check_has_leader(regions);
    sim_after(sim, CHECK_INTERVAL_US, check_regions, regions, 0);
}

struct regions *regions_new(struct sim *sim)
{
    struct regions *regions = mem_calloc(1, sizeof(*regions));
    regions->sim = sim;
    if (sim->profile->distance_ms > 0) {
        draw_distances(regions);
        sim_after(sim, CHECK_INTERVAL_US, check_regions, regions, 0);
    }
    return regions;
}

void regions_free(struct regions *regions)
{
    free(regions);
}
