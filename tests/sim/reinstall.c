#include "tests/sim/reinstall.h"

#include <stdlib.h>

#include "base/check.h"
#include "tests/sim/network.h"
#include "tests/sim/node.h"
#include "tests/sim/virtual_disk.h"

#define PERCENT_OF_SEEDS 15
#define LATEST_START_US (5 * SIM_SECOND)
/* The longest duration, which is several times the longest election timeout. */
#define LONGEST_US (6 * SIM_SECOND)

/* A data directory that is not mounted, with the state that the simulator keeps outside of its disk. */
struct directory {
    struct disk *disk;
    struct log_position position;
    struct clock_memory clock;
    bool has_clock;
    int64_t boot_origin_us; /* Identifies the boot for which `clock` is valid. */
};

struct reinstall {
    struct sim *sim;
    struct directory unmounted[SIM_NODES_MAX];
    uint32_t empty_nodes; /* Bit set of the nodes that run on an empty directory. */
};

static void swap_directory(struct sim_node *node, struct directory *other)
{
    const struct directory mounted = {node->disk, node->position, node->clock, node->has_clock, node->boot_origin_us};
    /* The undo of a disk fault reaches only the mounted disk. */
    virtual_disk_heal(node->disk);
    virtual_disk_set_capacity(node->disk, 0);
    node->disk = other->disk;
    node->position = other->position;
    node->clock = other->clock;
    node->has_clock = other->has_clock && other->boot_origin_us == node->boot_origin_us;
    *other = mounted;
}

/* Kills all nodes, swaps the directories of `empty_nodes`, and starts the nodes of the bit set `starting`. */
static void restart_nodes(struct reinstall *reinstall, uint32_t starting)
{
    struct sim *sim = reinstall->sim;
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        node_end(sim->nodes[i], NODE_KILLED);
        for (uint32_t k = 0; k < sim->n_nodes; k++)
            if (k != i)
                network_break(sim->network, i, k);
    }
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        if ((reinstall->empty_nodes & 1u << i) != 0)
            swap_directory(sim->nodes[i], &reinstall->unmounted[i]);
        sim->nodes[i]->stays_down = (starting & 1u << i) == 0;
        node_start(sim->nodes[i]);
    }
}

void reinstall_undo(struct reinstall *reinstall)
{
    if (reinstall == NULL || reinstall->empty_nodes == 0)
        return;
    sim_trace(reinstall->sim, 0, "remount", reinstall->empty_nodes, 0, 0);
    restart_nodes(reinstall, UINT32_MAX);
    reinstall->empty_nodes = 0;
}

static void on_end_timer(void *arg, uint64_t tag)
{
    (void)tag;
    reinstall_undo(arg);
}

static void on_start_timer(void *arg, uint64_t tag)
{
    struct reinstall *reinstall = arg;
    struct sim *sim = reinstall->sim;
    (void)tag;
    if (sim->healed)
        return;
    const int64_t n_empty = sim_between(sim, sim->n_voters / 2 + 1, sim->n_voters - 1);
    while (__builtin_popcount(reinstall->empty_nodes) < n_empty)
        reinstall->empty_nodes |= 1u << sim_below(sim, sim->n_voters);
    sim_trace(sim, 0, "reinstall", reinstall->empty_nodes, 0, 0);
    restart_nodes(reinstall, reinstall->empty_nodes);
    sim_after(sim, sim_between(sim, 1, LONGEST_US), on_end_timer, reinstall, 0);
}

struct reinstall *reinstall_new(struct sim *sim)
{
    /* A copy of the generator leaves the runs without this fault as they are. */
    struct prng prng = {sim_mix(sim->prng.state, sim->seed)};
    /* An attacker could respond in the name of the missing member. */
    if (!sim->profile->is_drawn || sim->n_voters < 3 || sim->profile->attack != ATTACK_NONE ||
        prng_below(&prng, 100) >= PERCENT_OF_SEEDS)
        return NULL;
    struct reinstall *reinstall = mem_calloc(1, sizeof *reinstall);
    reinstall->sim = sim;
    for (uint32_t i = 0; i < sim->n_voters; i++)
        reinstall->unmounted[i].disk = virtual_disk_clone(sim->nodes[i]->disk);
    sim_after(sim, (int64_t)prng_below(&prng, LATEST_START_US), on_start_timer, reinstall, 0);
    return reinstall;
}

void reinstall_free(struct reinstall *reinstall)
{
    for (uint32_t i = 0; reinstall != NULL && i < reinstall->sim->n_voters; i++)
        virtual_disk_free(reinstall->unmounted[i].disk);
    free(reinstall);
}
