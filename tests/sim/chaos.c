/* Injects faults, which may overlap. Each fault schedules its own undo. Undoing a fault that is already over has no
 * effect. */
#include "tests/sim/chaos.h"

#include <stdlib.h>

#include "base/minmax.h"
#include "tests/sim/network.h"
#include "tests/sim/node.h"
#include "tests/sim/regions.h"
#include "tests/sim/reinstall.h"
#include "tests/sim/virtual_disk.h"

struct chaos {
    struct sim *sim;
    uint32_t total_weight;
    struct sim_node *target; /* The node that has triggered the current fault, or NULL. */
    int64_t next_trigger_us; /* Earliest time at which a node can trigger a fault. */
    uint32_t persistent; /* Bit set of the nodes with a persistent fault, which no undo of an earlier fault may end. */
};

static struct sim_node *draw_node(struct sim *sim)
{
    return sim->nodes[sim_below(sim, sim->n_nodes)];
}

/* Picks the target of a fault, with a bias towards the leader. */
static struct sim_node *draw_victim(struct sim *sim)
{
    struct sim_node *leader = nodes_leader(sim);
    if (sim->chaos->target != NULL && sim_chance(sim, 500000)) {
        return sim->chaos->target;
    }
    return leader != NULL && sim_chance(sim, 400000) ? leader : draw_node(sim);
}

static int64_t draw_length(struct sim *sim)
{
    return sim_around(sim, sim->profile->fault_length_us);
}

/* --- Undoing faults ----------------------------------------------------------------------------------------------- */

static bool has_persistent_fault(const struct sim_node *node)
{
    return (node->sim->chaos->persistent & 1u << node->place) != 0;
}

static void undo_end(void *arg, uint64_t tag)
{
    (void)tag;
    struct sim_node *node = arg;
    if (!node->up) {
        node_start(node);
    }
}

static void undo_pause(void *arg, uint64_t tag)
{
    (void)tag;
    if (!has_persistent_fault(arg)) {
        node_resume(arg);
    }
}

static void undo_disk(void *arg, uint64_t tag)
{
    (void)tag;
    struct sim_node *node = arg;
    node->disk_slowness = 1;
    node->disk_hangs = node->disk_hangs && has_persistent_fault(node);
    node->disk_faulty = false;
    virtual_disk_heal(node->disk);
    virtual_disk_set_capacity(node->disk, 0);
}

/* Repairs a link that was cut. `tag` encodes the link as from * SIM_NODES_MAX + to. */
static void undo_cut(void *arg, uint64_t tag)
{
    struct sim *sim = arg;
    if (sim->chaos->persistent == 0) {
        network_repair(sim->network, (uint32_t)(tag / SIM_NODES_MAX), (uint32_t)(tag % SIM_NODES_MAX));
    }
}

static void undo_delay(void *arg, uint64_t tag)
{
    struct sim *sim = arg;
    network_set_delay(sim->network, (uint32_t)(tag / SIM_NODES_MAX), (uint32_t)(tag % SIM_NODES_MAX), 0);
}

/* --- Injecting faults --------------------------------------------------------------------------------------------- */

static void end_one(struct sim_node *node, enum node_end how)
{
    node_end(node, how);
    sim_after(node->sim, draw_length(node->sim), undo_end, node, 0);
}

static void end_all(struct sim *sim, enum node_end how)
{
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        end_one(sim->nodes[i], how);
    }
}

static void bounce_node(struct sim_node *node)
{
    node_end(node, NODE_KILLED);
    sim_after(node->sim, sim_between(node->sim, 5, 100) * SIM_MILLISECOND, undo_end, node, 0);
}

static void pause_one(struct sim_node *node, int64_t length_us)
{
    if (node->up && !node->paused) {
        node_pause(node);
        sim_after(node->sim, length_us, undo_pause, node, 0);
    }
}

static void pause_later(void *arg, uint64_t length_us)
{
    struct sim_node *node = arg;
    if (!node->sim->healed) {
        pause_one(node, (int64_t)length_us);
    }
}

/* Pauses and resumes all nodes in random order. Meanwhile, the running nodes act on stale state. */
static void pause_all(struct sim *sim)
{
    int64_t length_us = draw_length(sim);
    if (sim_chance(sim, 400000)) {
        length_us += sim_between(sim, 2 * SIM_SECOND, 6 * SIM_SECOND);
    }
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        int64_t own_us = length_us + sim_between(sim, 0, 500) * SIM_MILLISECOND;
        sim_after(sim, sim_between(sim, 0, 50) * SIM_MILLISECOND, pause_later, sim->nodes[i], (uint64_t)own_us);
    }
}

static void undo_wall(void *arg, uint64_t tag)
{
    struct sim_node *node = arg;
    (void)tag;
    if (node->wall_is_wrong) {
        node_set_wall(node);
    }
}

/* Returns whether the leader has committed a cluster time. Before that, a wrong wall clock would determine the initial
 * cluster time. */
static bool has_begun(struct sim *sim)
{
    const struct sim_node *leader = nodes_leader(sim);
    return leader != NULL && store_time_ms(replica_store(leader->replica)) >= SIM_EPOCH_WALL_MS / 2;
}

/* Reboots all machines. Their clocks are wrong by seconds to weeks, and are set before or after the cluster could be
 * ready. */
static void reboot_all(struct sim *sim)
{
    int64_t max_ms = sim->profile->wall_error_ms, down_us = sim_between(sim, 0, 4 * SIM_SECOND);
    if (!has_begun(sim)) {
        return;
    }
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        struct sim_node *node = sim->nodes[i];
        node_end(node, NODE_POWER_LOST);
        node_lose_wall(node, sim_between(sim, -max_ms, max_ms) >> sim_below(sim, 24));
        sim_after(sim, down_us + draw_length(sim), undo_end, node, 0);
        sim_after(sim, down_us + 2 * draw_length(sim), undo_wall, node, 0);
    }
}

static void cut_link(struct sim *sim, uint32_t from, uint32_t to, bool hold, int64_t length_us)
{
    network_cut(sim->network, from, to, hold);
    sim_after(sim, length_us, undo_cut, sim, from * SIM_NODES_MAX + to);
}

static void isolate_node(struct sim *sim, const struct sim_node *node, bool inward, bool outward)
{
    bool hold = sim_chance(sim, 400000);
    int64_t length_us = draw_length(sim);
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        if (i == node->place) {
            continue;
        }
        if (inward) {
            cut_link(sim, i, node->place, hold, length_us);
        }
        if (outward) {
            cut_link(sim, node->place, i, hold, length_us);
        }
    }
}

/* Cuts off the leader and one follower. The other nodes elect a new leader at once, while the old leader still serves
 * that follower. */
static void split_cluster(struct sim *sim, const struct sim_node *leader)
{
    uint32_t follower = (leader->place + 1 + (uint32_t)sim_below(sim, sim->n_nodes - 1)) % sim->n_nodes;
    int64_t length_us = draw_length(sim);
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        if (i == leader->place || i == follower) {
            continue;
        }
        cut_link(sim, i, leader->place, false, length_us);
        cut_link(sim, leader->place, i, false, length_us);
        cut_link(sim, i, follower, false, length_us);
        cut_link(sim, follower, i, false, length_us);
        node_handle_gone(sim->nodes[i], leader->id);
    }
}

/* Cuts two nodes off from each other, in both directions. All other nodes reach both. */
static void cut_node_pair(struct sim *sim)
{
    uint32_t a = (uint32_t)sim_below(sim, sim->n_nodes);
    uint32_t b = (a + 1 + (uint32_t)sim_below(sim, sim->n_nodes - 1)) % sim->n_nodes;
    bool hold = sim_chance(sim, 400000);
    int64_t length_us = draw_length(sim);
    cut_link(sim, a, b, hold, length_us);
    cut_link(sim, b, a, hold, length_us);
}

static void draw_link(struct sim *sim, uint32_t *from, uint32_t *to)
{
    *from = (uint32_t)sim_below(sim, sim->n_nodes);
    *to = (*from + 1 + (uint32_t)sim_below(sim, sim->n_nodes - 1)) % sim->n_nodes;
}

static void slow_link(struct sim *sim)
{
    uint32_t from, to;
    draw_link(sim, &from, &to);
    network_set_delay(sim->network, from, to, sim_between(sim, 5, 120) * SIM_MILLISECOND);
    sim_after(sim, draw_length(sim), undo_delay, sim, from * SIM_NODES_MAX + to);
}

static void break_link(struct sim *sim)
{
    uint32_t from, to;
    draw_link(sim, &from, &to);
    network_break(sim->network, from, to);
}

static void disk_fault(struct sim *sim, enum fault fault)
{
    struct sim_node *node = draw_victim(sim);
    node->disk_faulty = node->disk_faulty || (fault != FAULT_DISK_SLOW && fault != FAULT_DISK_HANG);
    if (fault == FAULT_DISK_SLOW) {
        node->disk_slowness = (uint32_t)sim_between(sim, 5, 300);
    } else if (fault == FAULT_DISK_HANG) {
        node->disk_hangs = true;
    } else if (fault == FAULT_DISK_FULL) {
        virtual_disk_set_capacity(node->disk, 1);
    } else if (sim_chance(sim, 500000)) {
        virtual_disk_fail_write(node->disk, 1 + sim_below(sim, 6));
    } else {
        virtual_disk_fail_sync(node->disk, 1 + sim_below(sim, 4));
    }
    sim_after(sim, draw_length(sim), undo_disk, node, 0);
}

/* Interval of the disk space report, as in a node's housekeeping. */
#define SPACE_CHECK_INTERVAL_US (100 * SIM_MILLISECOND)
/* Duration of low disk space in multiples of a fault's usual length, because an operator must free the space. */
#define SPACE_LENGTHS 10

static void report_disk_space(void *arg, uint64_t tag)
{
    struct sim_node *node = arg;
    if (node->replica != NULL && !node->paused) {
        replica_set_low_on_space(node->replica, node->disk_low);
    }
    if (node->disk_low || node->paused) {
        sim_after(node->sim, SPACE_CHECK_INTERVAL_US, report_disk_space, node, tag);
    }
}

static void undo_low_space(void *arg, uint64_t tag)
{
    (void)tag;
    ((struct sim_node *)arg)->disk_low = false;
}

static void inject_low_space(struct sim *sim)
{
    struct sim_node *node = draw_victim(sim);
    if (!node->disk_low) {
        node->disk_low = true;
        report_disk_space(node, 0);
        sim_after(sim, SPACE_LENGTHS * draw_length(sim), undo_low_space, node, 0);
    }
}

/* Flips a bit on a node's disk, unless that would leave the intact nodes without a majority. */
static void flip_disk_bit(struct sim *sim)
{
    uint32_t rotten = 0, n_names = 0;
    struct sim_node *node = draw_node(sim);
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        rotten += sim->nodes[i]->rotten;
    }
    if (2 * (rotten + 1) >= sim->n_voters || node->rotten || !node->up) {
        return;
    }
    end_one(node, NODE_KILLED);
    node->rotten = true;
    while (virtual_disk_name(node->disk, n_names) != NULL) {
        n_names++;
    }
    const char *name = virtual_disk_name(node->disk, sim_below(sim, n_names));
    uint64_t size = virtual_disk_size(node->disk, name);
    if (size == 0) {
        return;
    }
    uint64_t span = sim_chance(sim, 500000) && size > 4096 ? 4096 : size;
    uint64_t offset = sim_below(sim, span);
    bool flipped = virtual_disk_flip(node->disk, name, offset, (uint8_t)(1u << sim_below(sim, 8)));
    sim_trace(sim, node->id, name, offset, flipped, 0);
}

static void step_wall(struct sim *sim)
{
    int64_t max_ms = sim->profile->wall_step_ms;
    int64_t step_ms = sim_between(sim, -max_ms, max_ms);
    step_ms >>= sim_below(sim, 16);
    node_step_wall(draw_victim(sim), step_ms);
}

static void transfer_leadership(struct sim *sim)
{
    struct sim_node *leader = nodes_leader(sim);
    struct lapse_error error;
    if (leader == NULL || leader->paused || leader->fatal) {
        return;
    }
    /* Do not transfer before the leader is ready. It could not commit its first entry during the transfer, which can
     * last for an election timeout, and that timeout is long between regions. */
    if (sim->distance_us != 0 && !replica_is_ready(leader->replica)) {
        return;
    }
    /* The leader rejects the transfer if no other node is suitable, or if it is no longer the leader. */
    lapse_result result = replica_transfer(leader->replica, sim_chance(sim, 500000) ? 0 : draw_node(sim)->id, &error);
    sim_trace(sim, leader->id, "transfer", result.code, 0, 0);
}

static void handle_gone(void *arg, uint64_t id)
{
    struct sim_node *node = arg;
    if (!node->sim->healed) {
        node_handle_gone(node, id);
    }
}

/* Sends a few false notifications that one node's process has exited, to some or all other nodes at about the same
 * time. */
static void send_false_hints(struct sim *sim)
{
    const struct sim_node *about = draw_victim(sim);
    int64_t length_us = draw_length(sim);
    for (uint64_t n = 1 + sim_below(sim, 8); n > 0; n--) {
        int64_t at_us = sim_between(sim, 1, length_us);
        for (uint32_t i = 0; i < sim->n_nodes; i++) {
            if (i != about->place && sim_chance(sim, 700000)) {
                sim_after(sim, at_us + sim_between(sim, 0, 3000), handle_gone, sim->nodes[i], about->id);
            }
        }
    }
}

static void set_pressure(void *arg, uint64_t percent)
{
    struct sim_node *node = arg;
    if (node->replica != NULL) {
        replica_set_pressure(node->replica, (uint32_t)percent);
    }
}

/* Simulates an audit database that temporarily cannot keep up. */
static void fall_behind(struct sim *sim)
{
    struct sim_node *node = draw_victim(sim);
    set_pressure(node, sim_below(sim, 101));
    sim_after(sim, draw_length(sim), set_pressure, node, 0);
}

/* Returns whether a majority of the voters without `id` has stored an entry of the leader's term. lapsed removes a
 * voter only with such evidence (proto/api/viability.h). */
static bool has_majority_without(struct replica *leader, uint64_t id)
{
    const struct replica_member *members;
    uint32_t n = replica_members(leader, &members), voters = 0, storing = 0;
    for (uint32_t i = 0; i < n; i++) {
        struct log_position stored;
        if (members[i].role == REPLICA_VOTER && members[i].id != id) {
            voters++;
            storing += replica_acknowledged(leader, members[i].id, &stored);
        }
    }
    return 2 * storing > voters;
}

/* Adds, promotes, moves or removes node `id`, which may be the leader. */
static lapse_result change_member(struct sim *sim, struct replica *leader, uint64_t id, struct lapse_error *error)
{
    const struct replica_member *members;
    uint32_t n = replica_members(leader, &members);
    uint32_t voters = 0, at = n;
    for (uint32_t i = 0; i < n; i++) {
        voters += members[i].role == REPLICA_VOTER;
        at = members[i].id == id ? i : at;
    }
    if (at == n) {
        return replica_add(leader, id, node_address((uint32_t)id - 1), NULL, error);
    }
    if (sim_chance(sim, 100000)) {
        const char address[] = {'m', (char)('0' + id), ':', (char)('1' + sim_below(sim, 9)), '\0'};
        return replica_move(leader, id, address, NULL, error);
    }
    if (members[at].role == REPLICA_VOTER) {
        return voters > sim->n_voters_min && has_majority_without(leader, id) ? replica_remove(leader, id, NULL, error)
                                                                              : lapse_ok();
    }
    return sim_chance(sim, 200000) ? replica_remove(leader, id, NULL, error) : replica_promote(leader, id, error);
}

static void change_members(struct sim *sim)
{
    struct sim_node *leader = nodes_leader(sim);
    struct lapse_error error;
    if (leader == NULL || leader->paused || leader->fatal) {
        return;
    }
    /* The change is rejected while another is in progress. */
    uint64_t id = draw_node(sim)->id;
    lapse_result result = change_member(sim, leader->replica, id, &error);
    sim_trace(sim, leader->id, "change-member", id, result.code, 0);
}

static void inject_network_fault(struct sim *sim, enum fault fault)
{
    struct sim_node *leader = nodes_leader(sim);
    bool way = sim_chance(sim, 500000);
    if (sim->n_nodes == 1) {
        return;
    }
    switch (fault) {
    case FAULT_ISOLATE:
        isolate_node(sim, draw_node(sim), true, true);
        break;
    case FAULT_ISOLATE_LEADER:
        isolate_node(sim, leader == NULL ? draw_node(sim) : leader, true, true);
        break;
    case FAULT_SPLIT:
        split_cluster(sim, leader == NULL ? draw_node(sim) : leader);
        break;
    case FAULT_REGION: {
        const int64_t length_us = draw_length(sim);
        regions_cut(sim->regions, region_of(draw_victim(sim)->place), length_us);
        break;
    }
    case FAULT_ONE_WAY:
        isolate_node(sim, draw_victim(sim), way, !way);
        break;
    case FAULT_BRIDGE:
        cut_node_pair(sim);
        break;
    case FAULT_SLOW_LINK:
        slow_link(sim);
        break;
    default:
        break_link(sim);
        break;
    }
}

static void inject_fault(struct sim *sim, enum fault fault)
{
    sim_trace(sim, 0, fault_name(fault), 0, 0, 0);
    switch (fault) {
    case FAULT_CRASH:
        end_one(draw_victim(sim), NODE_KILLED);
        break;
    case FAULT_POWER_LOSS:
        end_one(draw_victim(sim), NODE_POWER_LOST);
        break;
    case FAULT_CRASH_ALL:
        end_all(sim, NODE_KILLED);
        break;
    case FAULT_POWER_LOSS_ALL:
        end_all(sim, NODE_POWER_LOST);
        break;
    case FAULT_BOUNCE:
        bounce_node(draw_victim(sim));
        break;
    case FAULT_REBOOT_ALL:
        reboot_all(sim);
        break;
    case FAULT_PAUSE:
        /* Between regions, the first leader needs seconds to query the wall clocks, and a pause would make the
         * responses stale. */
        if (sim->distance_us == 0 || has_begun(sim)) {
            const int64_t length_us = draw_length(sim);
            pause_one(draw_victim(sim), length_us);
        }
        break;
    case FAULT_PAUSE_ALL:
        pause_all(sim);
        break;
    case FAULT_WALL_STEP:
        step_wall(sim);
        break;
    case FAULT_DISK_FAIL:
    case FAULT_DISK_FULL:
    case FAULT_DISK_SLOW:
    case FAULT_DISK_HANG:
        disk_fault(sim, fault);
        break;
    case FAULT_DISK_LOW:
        inject_low_space(sim);
        break;
    case FAULT_DISK_ROT:
        flip_disk_bit(sim);
        break;
    case FAULT_PRESSURE:
        fall_behind(sim);
        break;
    case FAULT_FALSE_HINT:
        send_false_hints(sim);
        break;
    case FAULT_TRANSFER:
        transfer_leadership(sim);
        break;
    case FAULT_MEMBERS:
        change_members(sim);
        break;
    default:
        inject_network_fault(sim, fault);
        break;
    }
}

static enum fault draw_fault(struct chaos *chaos)
{
    uint64_t roll = sim_below(chaos->sim, chaos->total_weight);
    enum fault fault = 0;
    while (roll >= chaos->sim->profile->weights[fault]) {
        roll -= chaos->sim->profile->weights[fault];
        fault++;
    }
    return fault;
}

static void on_fault_timer(void *arg, uint64_t tag)
{
    struct chaos *chaos = arg;
    if (chaos->sim->healed) {
        return;
    }
    inject_fault(chaos->sim, draw_fault(chaos));
    sim_after(chaos->sim, sim_around(chaos->sim, chaos->sim->profile->fault_gap_us), on_fault_timer, chaos, tag);
}

static void inject_triggered_fault(void *arg, uint64_t tag)
{
    struct sim_node *node = arg;
    struct chaos *chaos = node->sim->chaos;
    (void)tag;
    if (!node->sim->healed) {
        enum fault fault;
        do { /* Each profile with triggers also has a real fault. */
            fault = draw_fault(chaos);
        } while (fault == FAULT_MEMBERS);
        chaos->target = node;
        inject_fault(node->sim, fault);
        chaos->target = NULL;
    }
}

void chaos_trigger(struct sim_node *node)
{
    struct sim *sim = node->sim;
    if (sim->healed || sim->now_us < sim->chaos->next_trigger_us || !sim_chance(sim, sim->profile->trigger_ppm)) {
        return;
    }
    /* The pause keeps the effects of each fault from triggering several more without limit. */
    sim->chaos->next_trigger_us = sim->now_us + (sim_chance(sim, 500000) ? 0 : sim->profile->fault_length_us);
    const int64_t delay_us_max = INT64_C(1) << sim_between(sim, 4, 13);
    sim_after(sim, sim_between(sim, 1, delay_us_max), inject_triggered_fault, node, 0);
}

/* --- Persistent faults ---------------------------------------------------------------------------------------- */

/* A node with one of the first kinds of fault has no influence on the others. */
enum persistent_fault {
    DEAD,
    PAUSED,
    ISOLATED,
    HUNG_DISK,
    FLAPPING,
    ONLY_SENDS,
    ONLY_RECEIVES,
    SOME_LINKS,
    SOME_DIRECTIONS,
    PERSISTENT_FAULTS
};

/* Cuts all links of a node or repairs them, and reverses that after a random time. */
static void flap_links(void *arg, uint64_t must_cut)
{
    struct sim_node *node = arg;
    struct sim *sim = node->sim;
    if (!has_persistent_fault(node)) {
        return;
    }
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        if (i != node->place && must_cut) {
            network_cut(sim->network, i, node->place, false);
            network_cut(sim->network, node->place, i, false);
        } else if (!has_persistent_fault(sim->nodes[i])) {
            network_repair(sim->network, i, node->place);
            network_repair(sim->network, node->place, i);
        }
    }
    sim_after(sim, draw_length(sim), flap_links, node, !must_cut);
}

static void inject_persistent_fault(struct sim_node *node, enum persistent_fault fault)
{
    struct sim *sim = node->sim;
    sim_trace(sim, node->id, "persistent", fault, 0, 0);
    sim->chaos->persistent |= 1u << node->place;
    if (fault == DEAD) {
        node_end(node, sim_chance(sim, 500000) ? NODE_KILLED : NODE_POWER_LOST);
        node->stays_down = true;
    } else if (fault == PAUSED) {
        node_pause(node);
    } else if (fault == HUNG_DISK) {
        node->disk_hangs = true;
    } else if (fault == FLAPPING) {
        flap_links(node, true);
    } else {
        for (uint32_t i = 0; i < sim->n_nodes; i++) {
            const bool cuts_incoming = fault < SOME_LINKS ? fault != ONLY_RECEIVES : sim_chance(sim, 500000);
            const bool cuts_outgoing = fault < SOME_LINKS    ? fault != ONLY_SENDS
                                       : fault == SOME_LINKS ? cuts_incoming
                                                             : sim_chance(sim, 500000);
            if (i != node->place && cuts_incoming) {
                network_cut(sim->network, i, node->place, false);
            }
            if (i != node->place && cuts_outgoing) {
                network_cut(sim->network, node->place, i, false);
            }
        }
    }
}

/* Returns the number of failures that every configuration tolerates that may still be in force. */
static uint32_t count_tolerated_failures(const struct sim *sim)
{
    int64_t tolerated = SIM_NODES_MAX;
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        const struct replica_member *members;
        if (!sim->nodes[i]->up || sim->nodes[i]->fatal || sim->nodes[i]->rotten) {
            return 0;
        }
        uint32_t n = replica_members(sim->nodes[i]->replica, &members), voters = 0;
        for (uint32_t k = 0; k < n; k++) {
            voters += members[k].role == REPLICA_VOTER;
        }
        tolerated = n > 0 ? min_i64(tolerated, (voters - 1) / 2) : tolerated;
    }
    return (uint32_t)tolerated;
}

uint32_t chaos_fail_minority(struct chaos *chaos)
{
    struct sim *sim = chaos->sim;
    chaos_heal(chaos);
    const uint32_t tolerated = count_tolerated_failures(sim);
    for (uint32_t i = 0; i < tolerated; i++) {
        struct sim_node *node = draw_victim(sim);
        /* Only a hung disk lets a faulty node keep leading, so it has a greater share. */
        const bool hangs = i == 0 && sim_chance(sim, 200000);
        if (!has_persistent_fault(node)) {
            inject_persistent_fault(node,
                                    hangs ? HUNG_DISK : sim_below(sim, i == 0 ? PERSISTENT_FAULTS : ISOLATED + 1));
        }
    }
    return chaos->persistent;
}

struct chaos *chaos_new(struct sim *sim)
{
    struct chaos *chaos = mem_calloc(1, sizeof(*chaos));
    chaos->sim = sim;
    for (uint32_t i = 0; i < FAULT_COUNT; i++) {
        chaos->total_weight += sim->profile->weights[i];
    }
    if (chaos->total_weight > 0) {
        sim_after(sim, sim_around(sim, sim->profile->fault_gap_us), on_fault_timer, chaos, 0);
    }
    return chaos;
}

void chaos_free(struct chaos *chaos)
{
    free(chaos);
}

void chaos_heal(struct chaos *chaos)
{
    struct sim *sim = chaos->sim;
    sim->healed = true;
    reinstall_undo(sim->reinstall);
    chaos->persistent = 0;
    network_heal(sim->network);
    regions_heal(sim->regions);
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        sim->nodes[i]->stays_down = false;
        undo_disk(sim->nodes[i], 0);
        undo_low_space(sim->nodes[i], 0);
        undo_pause(sim->nodes[i], 0);
        node_set_wall(sim->nodes[i]);
        undo_end(sim->nodes[i], 0);
        set_pressure(sim->nodes[i], 0);
    }
}
