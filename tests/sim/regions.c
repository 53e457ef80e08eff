#include "tests/sim/regions.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "node/leases/lease.h"
#include "tests/sim/network.h"
#include "tests/sim/node.h"
#include "tests/sim/points/point.h"

#define LOOK_US (50 * SIM_MILLISECOND)
#define DISTANCE_US_MIN (10 * SIM_MILLISECOND)
/* How long the region may be without a leader after the old one's process ended. The news of it, pre-vote, vote and the
 * first entry go one way seven times. When the first candidate has the shorter log, or votes are lost, another one
 * tries after four to twelve ways. */
#define ELECTION_WAYS 24
#define ELECTION_US (150 * SIM_MILLISECOND)
/* How many elections may fail in a row. */
#define TERMS_MAX 8
/* How long a point needs after it has lost its node: its lease must show that, then it connects, registers and is
 * admitted. */
#define POINTS_WAYS 20
#define POINTS_US (4 * SIM_SECOND)
/* After giving up a leader by mistake, a node ignores for a while all news that the next one is gone. */
#define FORGET_US SIM_SECOND

struct regions {
    struct sim *sim;
    int64_t ways_us[REGIONS][REGIONS];
    bool cut[REGIONS];
    int64_t cut_us[REGIONS];        /* since then */
    uint64_t healthy;               /* the nodes that reach each other, a bit for each; 0: they are no majority */
    int64_t healthy_us;             /* since when these have been the same */
    struct sim_node *leader;        /* the last one that was ready in this part */
    int64_t led_us;                 /* when it was seen last */
    uint64_t led_term;              /* the newest that had a leader */
    int64_t steady_us;              /* since when it has led these nodes */
    bool has_far_nodes;             /* some node has applied that nodes are far from each other */
    int64_t far_us;                 /* since when */
    int64_t decided_us[POINTS_MAX]; /* when each point last decided, or was excused */
    bool any_paused;                /* some node is paused, and connecting to it takes long */
    bool killed;                    /* only its process was lost */
};

/* --- Distances --- */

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

static void draw_distances(struct regions *regions, int64_t distance_us)
{
    struct sim *sim = regions->sim;
    int64_t max_us = sim->profile->distance_ms * SIM_MILLISECOND;
    for (uint32_t a = 0; a < REGIONS; a++) {
        for (uint32_t b = 0; b < a; b++) {
            int64_t way_us = distance_us != 0 ? distance_us : sim_between(sim, DISTANCE_US_MIN, max_us);
            regions->ways_us[a][b] = regions->ways_us[b][a] = way_us;
            sim->distance_us = way_us > sim->distance_us ? way_us : sim->distance_us;
        }
    }
}

/* --- Cuts --- */

bool regions_are_apart(const struct regions *regions, uint32_t a, uint32_t b)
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
                network_mend(sim->network, i, j);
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
    regions->cut_us[region] = sim->now_us;
    connect_nodes(regions, sim_chance(sim, 400000));
    for (uint32_t i = 0; i < sim_points_count(sim->points); i++) {
        struct point_link *link = point_at(sim->points, i)->link;
        if (link != NULL && regions_are_apart(regions, region_of(i), region_of(link_node(link)->place))) {
            link_cut(link, SIDE_POINT, false);
            link_cut(link, SIDE_NODE, false);
        }
    }
    sim_after(sim, length_us, undo_cut, regions, region);
}

void regions_heal(struct regions *regions)
{
    for (uint32_t region = 0; region < REGIONS; region++) {
        undo_cut(regions, region);
    }
}

/* --- What is owed --- */

static bool is_healthy(const struct regions *regions, const struct sim_node *node)
{
    return regions->healthy >> node->place & 1;
}

/* When two regions are cut off, neither reaches the third. */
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

/* The leader that is cut off may be the only node that has applied it. Without it, points may have had no promises at
 * all. */
static void look_whether_far(struct regions *regions)
{
    const struct sim *sim = regions->sim;
    for (uint32_t i = 0; i < sim->n_nodes && !regions->has_far_nodes; i++) {
        if (sim->nodes[i]->up && store_has_far_nodes(replica_store(sim->nodes[i]->replica))) {
            regions->has_far_nodes = true;
            regions->far_us = sim->now_us;
        }
    }
}

static void look_for_leader(struct regions *regions)
{
    struct sim *sim = regions->sim;
    struct sim_node *leader = nodes_leader(sim);
    uint64_t term = highest_term(sim);
    if (leader != NULL && is_healthy(regions, leader) && replica_is_ready(leader->replica)) {
        bool is_new = leader != regions->leader || regions->led_us < regions->healthy_us;
        regions->steady_us = is_new ? sim->now_us : regions->steady_us;
        regions->leader = leader;
        regions->led_us = sim->now_us;
        regions->led_term = term;
        return;
    }
    if (term > regions->led_term + TERMS_MAX) {
        sim_fail(sim, "liveness", "%" PRIu64 " terms without a leader", term - regions->led_term);
    }
    int64_t since_us = max_i64(regions->led_us, regions->healthy_us);
    int64_t owed_us = ELECTION_US + ELECTION_WAYS * sim->distance_us;
    if (!regions->killed) {
        owed_us += 4 * election_timeout_us(sim);
    }
    if (regions->healthy != 0 && sim->now_us - since_us > owed_us) {
        sim_fail(sim, "liveness", "a majority is connected, and nobody has led it for %" PRId64 " ms, %" PRId64 " ways",
                 (sim->now_us - since_us) / 1000, (sim->now_us - since_us) / sim->distance_us);
    }
}

static void look_at_point(struct regions *regions, const struct sim_point *point)
{
    struct sim *sim = regions->sim;
    uint32_t home = region_of(point->number);
    bool decides = point->up && guard_state_phase(&point->state, point_boot_us(point)) == GUARD_DECIDING;
    int64_t lease_us = (point->lease_ms + point->lease_ms / 48) * SIM_MILLISECOND;
    /* The longest time for which a node may promise without hearing from a majority. */
    int64_t node_us = drift_most_us(lease_total_us(regions->has_far_nodes));
    if (regions->cut[home] && decides && sim->now_us - regions->cut_us[home] > node_us + lease_us) {
        sim_fail(sim, "G6", "point %u decides, %" PRId64 " ms after its region was cut off", point->number,
                 (sim->now_us - regions->cut_us[home]) / 1000);
    }
    /* Operators assign its role after the cluster has begun. */
    bool is_owed =
        regions->led_us == sim->now_us && !regions->any_paused && !regions->cut[home] && point->up && !point->paused &&
        !point->state.fenced &&
        store_may_guard(replica_store(regions->leader->replica), slice_str(point->principal), slice_str(point->scope));
    int64_t *decided_us = &regions->decided_us[point->number];
    *decided_us = decides || !is_owed ? sim->now_us : *decided_us;
    int64_t denies_us = sim->now_us - max_i64(*decided_us, max_i64(regions->steady_us, regions->far_us));
    /* A leader that hands over without a successor accepts no registrations for this long. */
    if (denies_us > POINTS_US + POINTS_WAYS * sim->distance_us + election_timeout_us(sim)) {
        sim_fail(sim, "liveness", "point %u denies everything for %" PRId64 " ms, and a majority is connected",
                 point->number, denies_us / 1000);
    }
}

static void look(void *arg, uint64_t tag)
{
    struct regions *regions = arg;
    struct sim *sim = regions->sim;
    (void)tag;
    uint64_t healthy = find_healthy(regions);
    regions->any_paused = false;
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        regions->any_paused = regions->any_paused || sim->nodes[i]->paused;
    }
    if (healthy != regions->healthy) {
        const struct sim_node *leader = regions->leader;
        regions->killed = leader != NULL && !leader->up &&
                          regions->healthy == (healthy | (uint64_t)1 << leader->place) &&
                          sim->now_us - regions->healthy_us > FORGET_US + 2 * election_timeout_us(sim);
        regions->healthy = healthy;
        regions->healthy_us = sim->now_us;
    }
    look_whether_far(regions);
    look_for_leader(regions);
    for (uint32_t i = 0; i < sim_points_count(sim->points); i++) {
        look_at_point(regions, point_at(sim->points, i));
    }
    sim_after(sim, LOOK_US, look, regions, 0);
}

struct regions *regions_new(struct sim *sim, int64_t distance_us)
{
    struct regions *regions = mem_calloc(1, sizeof(*regions));
    regions->sim = sim;
    if (sim->profile->distance_ms > 0) {
        draw_distances(regions, distance_us);
        sim_after(sim, LOOK_US, look, regions, 0);
    }
    return regions;
}

void regions_free(struct regions *regions)
{
    free(regions);
}
