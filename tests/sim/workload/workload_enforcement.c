#include "tests/sim/workload/workload_enforcement.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "store/state/limits.h"
#include "tests/sim/node.h"

#define INTERVAL_US (80 * SIM_MILLISECOND)
#define TIMEOUT_MS 1000
#define RECEIPTS_MAX 64u

/* Any outcome is acceptable, except the rejection of a malformed command. */
static void on_written(struct replica_write *write, const struct store_outcome *outcome)
{
    if (outcome->error.code == LAPSE_INVALID_ARGUMENT) {
        sim_fail(write->owner, "contract", "an enforcement command is invalid: %s", outcome->error.message);
    }
    free(write);
}

static void submit_command(struct sim_node *node, const struct command *command)
{
    struct replica_write *write = mem_calloc(1, sizeof(*write));
    *write = (struct replica_write){
        .done = on_written, .owner = node->sim, .leader_only = command->type != COMMAND_REGISTER};
    sim_trace(node->sim, node->id, "enforcement", command->type, 0, 0);
    replica_write(node->replica, write, command, TIMEOUT_MS);
}

static void register_instance(struct sim_node *node)
{
    static const char *const scopes[POINT_IDS] = {"*", "db/r0 db/r1", "db/r1 db/r2 db/r4/*", "db/r4/*", "db/r5/x"};
    static const enum point_ends ends[] = {POINT_ENDS_ALWAYS, POINT_ENDS_SESSIONS, POINT_ENDS_NOTHING};
    uint32_t number = (uint32_t)sim_below(node->sim, POINT_IDS);
    char principal[32];
    snprintf(principal, sizeof(principal), "user:ep%u", number);
    struct command command = {.type = COMMAND_REGISTER,
                              .principal = slice_str(principal),
                              .names = store_own_domains(replica_store(node->replica))->revision,
                              .text = slice_str(principal + strlen("user:")),
                              .scope = slice_str(scopes[number]),
                              .lease_ms = 1500,
                              .count = nodes_new_level(node->sim),
                              .ends = ends[number % ARRAY_LEN(ends)]};
    sim_random_bytes(node->sim, command.instance.bytes, sizeof(command.instance.bytes));
    sim_random_bytes(node->sim, command.key.bytes, sizeof(command.key.bytes));
    submit_command(node, &command);
}

static void end_instance(struct sim_node *node)
{
    const struct store *store = replica_store(node->replica);
    struct point point;
    if (store_point_at(store, (uint32_t)sim_below(node->sim, store_points(store) + 1), &point)) {
        uint32_t reason = (uint32_t)sim_between(node->sim, POINT_END_LAPSED, POINT_END_LEFT_OPEN);
        submit_command(node, &(struct command){.type = COMMAND_END_POINT, .instance = point.instance, .count = reason});
    }
}

/* Until the faults end, some receipts are left for a later command, so that barriers stay open across faults. */
static void submit_receipts(struct sim_node *node)
{
    struct sim *sim = node->sim;
    const struct store *store = replica_store(node->replica);
    struct buf receipts;
    buf_init(&receipts, LIMIT_COMMAND_BYTES);
    uint32_t n = 0;
    for (struct barrier barrier = {0}; store_barrier_next_open(store, barrier.id, &barrier);) {
        struct receipt receipt = {.barrier = barrier.id, .time_ms = store_time_ms(store)};
        for (uint32_t at = 0;
             n < RECEIPTS_MAX && store_barrier_next_waiting(store, barrier.id, &at, &receipt.instance);) {
            if (!sim->healed && sim_chance(sim, 300000)) {
                continue;
            }
            receipt.level = sim_chance(sim, 950000) ? RECEIPT_ENFORCED : sim_between(sim, RECEIPT_FAILED, RECEIPT_LEFT);
            receipt.reason = slice_str(receipt.level == RECEIPT_FAILED ? "a session is still open" : "");
            lapse_result result = receipts_add(&receipts, &receipt);
            CHECK(lapse_is_ok(result));
            n++;
        }
    }
    if (n > 0) {
        submit_command(node, &(struct command){.type = COMMAND_RECEIPTS, .receipts = buf_slice(&receipts)});
    }
    buf_free(&receipts);
}

/* Runs on the node's loop. */
static void submit_next(struct sim_node *node, void *arg, uint64_t tag)
{
    (void)arg;
    (void)tag;
    if (!node->sim->healed && sim_chance(node->sim, 150000)) {
        register_instance(node);
    } else if (!node->sim->healed && sim_chance(node->sim, 60000)) {
        end_instance(node);
    } else {
        submit_receipts(node);
    }
}

static void on_timer(void *arg, uint64_t tag)
{
    struct sim *sim = arg;
    struct sim_node *leader = nodes_leader(sim);
    if (leader != NULL && replica_is_ready(leader->replica)) {
        (void)node_call(leader, submit_next, NULL, 0);
    }
    sim_after(sim, sim_around(sim, INTERVAL_US), on_timer, sim, tag);
}

void enforcement_workload_start(struct sim *sim)
{
    sim_after(sim, INTERVAL_US, on_timer, sim, 0);
}
