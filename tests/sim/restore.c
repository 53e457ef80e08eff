#include "tests/sim/restore.h"

#include "base/check.h"
#include "proto/policy/login.h"
#include "raft/replica/new_epoch.h"
#include "tests/sim/node.h"

bool restore_begin(struct sim *sim)
{
    char cluster[CLUSTER_ID_SIZE];
    struct epoch_base base = {0};
    struct lapse_error error;
    const struct new_epoch plan = {
        .random = (uint32_t)sim_below(sim, UINT32_MAX), .wall_ms = node_wall_ms(sim->nodes[0]), .reason = "restored"};
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        node_end(sim->nodes[i], NODE_KILLED);
    }
    sim->has_diverged = true;
    sim_trace(sim, 0, "restore", 0, 0, 0);
    if (!lapse_is_ok(epoch_base_open(sim->nodes[0]->disk, &base, &error))) {
        CHECK(sim->nodes[0]->rotten);
        return false;
    }
    if (!lapse_is_ok(epoch_begin(&base, &plan, cluster, &error))) {
        sim_fail(sim, RESTORE_FAILURE, "a surviving node cannot begin a new epoch: %s", error.message);
    }
    epoch_base_close(&base);
    node_start(sim->nodes[0]);
    return true;
}

static struct replica_write opening;

static void on_opened(struct replica_write *write, const struct store_outcome *outcome)
{
    if (outcome->error.code != LAPSE_OK) {
        sim_fail(write->owner, RESTORE_FAILURE, "the cluster cannot be opened: %s", outcome->error.message);
    }
}

static void open_cluster(struct sim_node *node, void *arg, uint64_t tag)
{
    const struct store *store = replica_store(node->replica);
    struct command command = {.type = COMMAND_OPEN_CLUSTER,
                              .principal = slice_str("user:operator"),
                              .domains_revision = store_local_domains(store)->revision,
                              .key = {{1}},
                              .open_cluster.epoch = store_epoch(store)};
    (void)tag;
    if (!store_is_closed(store)) {
        sim_fail(arg, RESTORE_FAILURE, "the cluster was open before an operator opened it");
    }
    opening = (struct replica_write){.done = on_opened, .owner = arg};
    replica_write(node->replica, &opening, &command, 1000);
}

void restore_open(struct sim *sim)
{
    (void)node_call(sim->nodes[0], open_cluster, sim, 0);
}

/* Checks that no login is valid. Logouts since the backup are unknown, so all users must log in again. */
static void check_logins(struct sim *sim, const struct store *store)
{
    const struct object *object;
    struct login login;
    for (uint32_t i = 0; (object = store_object_at(store, OBJECT_LOGIN, i)) != NULL; i++) {
        if (lapse_is_ok(login_decode(object->value, true, &login, NULL)) &&
            store_login_is_live(store, login.subject, login.key)) {
            sim_fail(sim, RESTORE_FAILURE, "a login from before the restore is still active");
        }
    }
}

void restore_check(struct sim *sim)
{
    const struct store *store = replica_store(sim->nodes[0]->replica);
    check_logins(sim, store);
    if (store_is_closed(store)) {
        sim_fail(sim, RESTORE_FAILURE, "the cluster is still closed after an operator has opened it");
    }
}
