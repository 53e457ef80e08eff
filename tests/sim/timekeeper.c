#include "tests/sim/timekeeper.h"

#include <stdlib.h>

#include "base/check.h"
#include "tests/sim/node.h"

#define WRITE_TIMEOUT_MS 1000

struct timekeeper {
    struct sim *sim;
    struct replica_write write;
    const struct sim_node *node; /* The node to which the write in progress was submitted, or NULL. */
    uint64_t incarnation;
};

/* Ignores the outcome, because the next check of the cluster shows whether the command took effect. */
static void on_written(struct replica_write *write, const struct store_outcome *outcome)
{
    struct timekeeper *keeper = write->owner;
    (void)outcome;
    keeper->node = NULL;
}

/* Returns whether a write is in progress. A process that exits drops the calls that it has not run yet. */
static bool is_waiting(const struct timekeeper *keeper)
{
    return keeper->node != NULL && keeper->node->incarnation == keeper->incarnation;
}

static void begin_write(struct timekeeper *keeper, struct sim_node *node, node_call_cb submit, uint64_t tag)
{
    keeper->node = node_call(node, submit, keeper, tag) ? node : NULL;
    keeper->incarnation = node->incarnation;
}

static void submit_time(struct sim_node *node, void *arg, uint64_t tag)
{
    struct timekeeper *keeper = arg;
    (void)tag;
    const struct command command = {
        .type = COMMAND_SET_TIME,
        .principal = slice_str("user:operator"),
        .domains_revision = store_local_domains(replica_store(node->replica))->revision,
        .set_time = {.grants = TIME_GRANTS_KEEP, .time_ms = SIM_EPOCH_WALL_MS + node->sim->now_us / 1000}};
    keeper->write = (struct replica_write){.done = on_written, .owner = keeper};
    replica_write(node->replica, &keeper->write, &command, WRITE_TIMEOUT_MS);
}

static void submit_preference(struct sim_node *node, void *arg, uint64_t id)
{
    struct timekeeper *keeper = arg;
    const uint8_t value[] = {'\n', 2, 1 << 3, (uint8_t)id}; /* An encoded lapse.v1.LeaderPreference. */
    const struct command command = {.type = COMMAND_PREFER_LEADER,
                                    .principal = slice_str("user:operator"),
                                    .domains_revision = store_local_domains(replica_store(node->replica))->revision,
                                    .prefer_leader.preference = slice_of(value, sizeof value)};
    keeper->write = (struct replica_write){.done = on_written, .owner = keeper};
    replica_write(node->replica, &keeper->write, &command, WRITE_TIMEOUT_MS);
}

bool timekeeper_prefers(struct timekeeper *keeper, uint64_t id, int64_t since_ms)
{
    struct sim_node *leader = nodes_leader(keeper->sim);
    if (leader == NULL || is_waiting(keeper))
        return false;
    const struct leader_preference preference = store_preference(replica_store(leader->replica));
    if (preference.set_ms > since_ms && preference.nodes[0].id == id)
        return true;
    begin_write(keeper, leader, submit_preference, id);
    return false;
}

static void change_preference(void *arg, uint64_t tag)
{
    struct timekeeper *keeper = arg;
    struct sim *sim = keeper->sim;
    if (sim->quiet_at_us != INT64_MAX)
        return;
    (void)timekeeper_prefers(keeper, 1 + sim_below(sim, sim->n_voters), INT64_MAX);
    sim_after(sim, sim_around(sim, SIM_SECOND), change_preference, keeper, tag);
}

struct timekeeper *timekeeper_new(struct sim *sim)
{
    struct timekeeper *keeper = mem_calloc(1, sizeof *keeper);
    keeper->sim = sim;
    if (sim->profile->prefers)
        sim_after(sim, SIM_SECOND, change_preference, keeper, 0);
    return keeper;
}

void timekeeper_free(struct timekeeper *keeper)
{
    free(keeper);
}

bool timekeeper_is_content(struct timekeeper *keeper)
{
    struct sim_node *leader = nodes_leader(keeper->sim);
    struct replica_status status = {0};
    if (leader != NULL)
        replica_get_status(leader->replica, &status);
    if (status.time_ms != 0 && !store_cluster_time(replica_store(leader->replica))->unverified && !is_waiting(keeper))
        return replica_is_ready(leader->replica);
    if (status.time_ms != 0 && !is_waiting(keeper))
        begin_write(keeper, leader, submit_time, 0);
    return false;
}
