/* The table of profiles. The first ones name only the faults that each of their runs has. The others have a special
 * workload, attacker or topology. */
#include "tests/sim/profile.h"

#include <string.h>

#include "base/check.h"
#include "base/minmax.h"
#include "tests/sim/sim.h"

#define SECONDS(n) ((int64_t)((n) * 1000000.0))

static const struct profile profiles[] = {
    {.name = "storage", .guarantee = "G1", .is_drawn = true, .weights = {[FAULT_POWER_LOSS] = 5}},
    {.name = "network", .guarantee = "G2", .is_drawn = true, .weights = {[FAULT_ISOLATE_LEADER] = 4}},
    {.name = "members", .guarantee = "G2", .is_drawn = true, .weights = {[FAULT_POWER_LOSS] = 3, [FAULT_MEMBERS] = 10}},
    {.name = "clocks", .guarantee = "G3", .is_drawn = true, .weights = {[FAULT_PAUSE] = 2, [FAULT_CRASH] = 2}},
    {
        .name = "calm",
        .guarantee = "G4",
        .drift_ppm = 100,
        .wall_skew_ms = 50,
        .snapshot_entries = 200,
        .trailing_entries = 50,
        .governance_ppm = 8000,
        .think_us = SECONDS(0.02),
    },
    {
        .name = "preferred",
        .guarantee = "leader",
        .weights = {[FAULT_CRASH] = 2,
                    [FAULT_BOUNCE] = 1,
                    [FAULT_PAUSE] = 2,
                    [FAULT_ONE_WAY] = 1,
                    [FAULT_BRIDGE] = 1,
                    [FAULT_SLOW_LINK] = 2,
                    [FAULT_DISK_SLOW] = 1,
                    [FAULT_TRANSFER] = 1},
        .fault_gap_us = SECONDS(1.5),
        .fault_length_us = SECONDS(0.5),
        .drift_ppm = 5000,
        .wall_skew_ms = 100,
        .snapshot_entries = 500,
        .trailing_entries = 100,
        .think_us = SECONDS(0.05),
        .prefers = true,
    },
    {
        .name = "splits",
        .guarantee = "reads",
        .weights = {[FAULT_SPLIT] = 6, [FAULT_SLOW_LINK] = 1, [FAULT_PAUSE] = 1, [FAULT_TRANSFER] = 1},
        .fault_gap_us = SECONDS(0.5),
        .fault_length_us = SECONDS(0.3),
        .drift_ppm = 100,
        .wall_skew_ms = 100,
        .snapshot_entries = 500,
        .trailing_entries = 100,
        .voters = 5,
        .governance_ppm = 8000,
        .think_us = SECONDS(0.02),
    },
    {
        .name = "upgrades",
        .guarantee = "G2",
        .weights = {[FAULT_CRASH] = 8,
                    [FAULT_CRASH_ALL] = 1,
                    [FAULT_POWER_LOSS] = 2,
                    [FAULT_ISOLATE_LEADER] = 2,
                    [FAULT_PAUSE] = 2,
                    [FAULT_TRANSFER] = 4},
        .fault_gap_us = SECONDS(0.3),
        .fault_length_us = SECONDS(0.2),
        .drift_ppm = 100,
        .wall_skew_ms = 100,
        .snapshot_entries = 200,
        .trailing_entries = 30,
        .governance_ppm = 8000,
        .think_us = SECONDS(0.02),
        .upgrades = true,
    },
    {
        .name = "outsider",
        .guarantee = "G2",
        .weights = {[FAULT_MEMBERS] = 6,
                    [FAULT_CRASH] = 2,
                    [FAULT_POWER_LOSS] = 1,
                    [FAULT_ISOLATE] = 3,
                    [FAULT_ISOLATE_LEADER] = 1,
                    [FAULT_TRANSFER] = 1},
        .fault_gap_us = SECONDS(0.5),
        .fault_length_us = SECONDS(0.5),
        .drift_ppm = 100,
        .wall_skew_ms = 100,
        .snapshot_entries = 50,
        .trailing_entries = 10,
        .newcomers = 2,
        .governance_ppm = 8000,
        .think_us = SECONDS(0.02),
        .attack = ATTACK_OUTSIDER,
    },
    {
        .name = "stolen",
        .guarantee = "G2",
        .weights = {[FAULT_PAUSE] = 2, [FAULT_CRASH] = 1, [FAULT_SLOW_LINK] = 2, [FAULT_TRANSFER] = 1},
        .fault_gap_us = SECONDS(0.8),
        .fault_length_us = SECONDS(0.3),
        .drift_ppm = 100,
        .wall_skew_ms = 100,
        .snapshot_entries = 50,
        .trailing_entries = 10,
        .governance_ppm = 8000,
        .think_us = SECONDS(0.02),
        .attack = ATTACK_STOLEN,
    },
    {
        .name = "usurper",
        .guarantee = "G2",
        .weights = {[FAULT_PAUSE] = 2, [FAULT_CRASH] = 2, [FAULT_SLOW_LINK] = 1, [FAULT_TRANSFER] = 1},
        .fault_gap_us = SECONDS(0.8),
        .fault_length_us = SECONDS(0.3),
        .drift_ppm = 100,
        .wall_skew_ms = 100,
        .snapshot_entries = 50,
        .trailing_entries = 10,
        .governance_ppm = 8000,
        .think_us = SECONDS(0.02),
        .attack = ATTACK_USURPER,
    },
    {
        .name = "governance",
        .guarantee = "G9",
        .weights = {[FAULT_CRASH] = 3,
                    [FAULT_POWER_LOSS] = 2,
                    [FAULT_PAUSE] = 1,
                    [FAULT_ISOLATE_LEADER] = 2,
                    [FAULT_TRANSFER] = 2},
        .fault_gap_us = SECONDS(0.5),
        .fault_length_us = SECONDS(0.4),
        .drift_ppm = 1000,
        .wall_skew_ms = 100,
        .snapshot_entries = 100,
        .trailing_entries = 20,
        .governance_ppm = 150000,
        .think_us = SECONDS(0.02),
    },
    {
        .name = "logins",
        .restores = true,
        .guarantee = "G9",
        .weights = {[FAULT_CRASH] = 3,
                    [FAULT_POWER_LOSS] = 1,
                    [FAULT_PAUSE] = 2,
                    [FAULT_ISOLATE_LEADER] = 2,
                    [FAULT_SLOW_LINK] = 2,
                    [FAULT_TRANSFER] = 2},
        .fault_gap_us = SECONDS(0.4),
        .fault_length_us = SECONDS(0.4),
        .drift_ppm = 5000,
        .wall_skew_ms = 100,
        .snapshot_entries = 100,
        .trailing_entries = 20,
        .governance_ppm = 100000,
        .logins_ppm = 250000,
        .think_us = SECONDS(0.02),
    },
    {
        .name = "regions",
        .guarantee = "far",
        .weights = {[FAULT_REGION] = 6, [FAULT_CRASH] = 4, [FAULT_PAUSE] = 1, [FAULT_TRANSFER] = 3},
        .fault_gap_us = SECONDS(4),
        .fault_length_us = SECONDS(3),
        .drift_ppm = 100,
        .wall_skew_ms = 100,
        .snapshot_entries = 200,
        .trailing_entries = 50,
        .distance_ms = 150,
        .governance_ppm = 8000,
        .think_us = SECONDS(0.2),
    },
    {
        .name = "tasks",
        .guarantee = "tasks",
        .weights = {[FAULT_CRASH] = 3, [FAULT_POWER_LOSS] = 1, [FAULT_ISOLATE_LEADER] = 2, [FAULT_TRANSFER] = 2},
        .fault_gap_us = SECONDS(0.8),
        .fault_length_us = SECONDS(0.3),
        .drift_ppm = 1000,
        .wall_skew_ms = 100,
        .snapshot_entries = 60,
        .trailing_entries = 10,
        .governance_ppm = 30000,
        .tasks_ppm = 750000,
        .think_us = SECONDS(0.02),
    },
};

/* Returns a number between `low` and `low << octaves` whose logarithm is roughly uniform. */
static int64_t draw_spread(struct sim *sim, int64_t low, uint32_t octaves)
{
    low <<= sim_below(sim, octaves);
    return sim_between(sim, low, 2 * low);
}

/* Returns a small limit with the probability `ppm`, and otherwise 0 for the product's default. */
static uint32_t draw_limit(struct sim *sim, uint32_t ppm, int64_t low, uint32_t octaves)
{
    return sim_chance(sim, ppm) ? (uint32_t)draw_spread(sim, low, octaves) : 0;
}

#define DRAW_ONE_OF(sim, ...) ((uint32_t[]){__VA_ARGS__}[sim_below(sim, ARRAY_LEN(((uint32_t[]){__VA_ARGS__})))])

static void draw_faults(struct sim *sim, struct profile *profile)
{
    const bool tests_clocks = strcmp(profile->guarantee, "G3") == 0;
    for (enum fault fault = 0; fault < FAULT_COUNT; fault++) {
        const bool is_clock_fault = fault == FAULT_WALL_STEP || fault == FAULT_REBOOT_ALL;
        if (fault != FAULT_REGION && sim_chance(sim, tests_clocks && is_clock_fault ? 500000 : 250000))
            profile->weights[fault] += (uint32_t)sim_between(sim, 1, 8);
    }
    /* A cluster cannot detect that the wall clocks were stepped while all machines were down. */
    if (profile->weights[FAULT_WALL_STEP] != 0 &&
        (profile->weights[FAULT_REBOOT_ALL] == 0 || sim_chance(sim, 500000))) {
        profile->weights[FAULT_REBOOT_ALL] = 0;
        profile->wall_step_ms = 6 * 3600 * 1000LL;
    } else {
        profile->weights[FAULT_WALL_STEP] = 0;
        profile->wall_error_ms = 30 * 24 * 3600 * 1000LL;
    }
    profile->fault_gap_us = draw_spread(sim, SECONDS(0.04), 5);
    profile->fault_length_us = draw_spread(sim, SECONDS(0.02), 6);
    profile->trigger_ppm = DRAW_ONE_OF(sim, 0, 50000, 150000, 300000);
    profile->loss_ppm = DRAW_ONE_OF(sim, 0, 0, 2000, 30000);
    profile->datagrams = sim_chance(sim, 100000);
    profile->drift_ppm = DRAW_ONE_OF(sim, 100, 1000, 10000);
    profile->wall_skew_ms = sim_between(sim, 0, 200);
}

static void draw_members(struct sim *sim, struct profile *profile)
{
    profile->voters = DRAW_ONE_OF(sim, 1, 2, 3, 3, 3, 4, 5, 5);
    if (profile->weights[FAULT_MEMBERS] == 0)
        return;
    profile->voters = (uint32_t)sim_between(sim, 1, SIM_NODES_MAX);
    profile->newcomers = (uint32_t)sim_between(sim, profile->voters == 1, SIM_NODES_MAX - profile->voters);
    profile->voters_min = (uint32_t)sim_between(sim, 1, min_i64(profile->voters, 3));
    profile->weights[FAULT_MEMBERS] *= (uint32_t)sim_between(sim, 1, 5);
    profile->weights[FAULT_DISK_ROT] = 0; /* A smaller configuration could need the damaged node. */
}

static void draw_settings(struct sim *sim, struct profile *profile)
{
    profile->election_timeout_ms = DRAW_ONE_OF(sim, 50, 150, 150, 500, 1000);
    profile->heartbeat_ms = (uint32_t)sim_between(sim, 10, profile->election_timeout_ms / 3);
    profile->snapshot_entries = (uint64_t)draw_spread(sim, 4, 8);
    profile->trailing_entries = (uint64_t)draw_spread(sim, 1, 7);
    profile->segment_bytes = draw_limit(sim, 500000, 4096, 4);
    profile->waiting_max = draw_limit(sim, 150000, 2, 4);
}

void profile_draw(struct sim *sim, struct profile *profile)
{
    if (!profile->is_drawn)
        return;
    /* The same seed must give each profile another configuration. */
    sim->prng.state = sim_hash_bytes(sim->prng.state, slice_str(profile->name));
    draw_faults(sim, profile);
    draw_members(sim, profile);
    draw_settings(sim, profile);
    profile->governance_ppm = 8000;
    profile->think_us = draw_spread(sim, SECONDS(0.015), 6);
    profile->restores =
        profile->weights[FAULT_MEMBERS] == 0 && sim_chance(sim, 200000); /* The first node must stay a member. */
    profile->attack = sim_chance(sim, 100000) ? ATTACK_OUTSIDER : ATTACK_NONE;
}

size_t profile_count(void)
{
    return sizeof(profiles) / sizeof(profiles[0]);
}

const struct profile *profile_at(size_t i)
{
    return i < profile_count() ? &profiles[i] : NULL;
}

const struct profile *profile_find(const char *name)
{
    for (size_t i = 0; i < profile_count(); i++) {
        if (strcmp(profiles[i].name, name) == 0) {
            return &profiles[i];
        }
    }
    return NULL;
}

const char *fault_name(enum fault fault)
{
    static const char *const names[FAULT_COUNT] = {
        [FAULT_CRASH] = "crash",           [FAULT_CRASH_ALL] = "crash-all",
        [FAULT_POWER_LOSS] = "power-loss", [FAULT_POWER_LOSS_ALL] = "power-loss-all",
        [FAULT_REBOOT_ALL] = "reboot-all", [FAULT_BOUNCE] = "bounce",
        [FAULT_PAUSE] = "pause",           [FAULT_PAUSE_ALL] = "pause-all",
        [FAULT_ISOLATE] = "isolate",       [FAULT_ISOLATE_LEADER] = "isolate-leader",
        [FAULT_SPLIT] = "split",           [FAULT_REGION] = "region",
        [FAULT_ONE_WAY] = "one-way",       [FAULT_BRIDGE] = "bridge",
        [FAULT_BREAK] = "break",           [FAULT_SLOW_LINK] = "slow-link",
        [FAULT_WALL_STEP] = "wall-step",   [FAULT_DISK_FAIL] = "disk-fail",
        [FAULT_DISK_FULL] = "disk-full",   [FAULT_DISK_SLOW] = "disk-slow",
        [FAULT_DISK_HANG] = "disk-hang",   [FAULT_DISK_LOW] = "disk-low",
        [FAULT_DISK_ROT] = "disk-rot",     [FAULT_MEMBERS] = "members",
        [FAULT_PRESSURE] = "pressure",     [FAULT_FALSE_HINT] = "false-hint",
        [FAULT_TRANSFER] = "transfer",
    };
    return names[fault];
}
