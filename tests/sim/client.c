/* A client runs one operation at a time:
 *
 *    idle --> sending --> waiting --(OK, rejected)--> idle
 *                ^           |
 *                |           v
 *                '------- backing off: outcome unknown, unavailable, connection lost, or timeout
 *
 * After backing off, it sends the same command with the same key to any node. */
#include "tests/sim/client.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "proto/command/levels.h"
#include "proto/policy/names.h"
#include "tests/sim/node.h"
#include "tests/sim/oracle/oracle.h"
#include "tests/sim/workload/workload.h"

#define CLIENTS_MAX (8u + SIM_NODES_MAX)
#define ATTEMPTS_MAX 25u
/* Extra time between regions, in one-way delays. It covers round trips for the request, the entry and the commit
 * notification, and retransmissions. */
#define FAR_DELAYS 16
/* Limit for the mean pause before a probe's operation, because the pause counts toward the cluster's recovery time. */
#define PROBE_THINK_US (50 * SIM_MILLISECOND)

struct client {
    struct clients *clients;
    uint32_t number;
    struct sim_node *pinned; /* The only node that this client contacts, if clients_probe created it; otherwise NULL. */
    uint32_t probe_steps;    /* Number of remaining operations of a client that clients_probe created. */
    struct workload_op op;
    uint32_t attempts;
    uint64_t attempt; /* Tag of the current attempt; responses and timeouts of older attempts are ignored. */
    struct sim_node *node;
    uint64_t incarnation;
    int64_t asked_us;
    bool waiting, inside;
    int64_t known_until_ms; /* Result of oracle_known_until_ms when the command was sent. */
    struct replica_write write;
    struct replica_read read;
    struct oracle_read seen;
};

struct clients {
    struct sim *sim;
    struct workload *workload;
    struct client all[CLIENTS_MAX];
    uint32_t n;
    bool stopped;
};

static void begin_operation(void *arg, uint64_t tag);
static void start_attempt(void *arg, uint64_t tag);

static void schedule_next_operation(struct client *client)
{
    struct sim *sim = client->clients->sim;
    const bool is_capped = client->pinned != NULL && sim->profile->think_us > PROBE_THINK_US;
    client->attempt++;
    sim_after(sim, sim_around(sim, is_capped ? PROBE_THINK_US : sim->profile->think_us), begin_operation, client,
              client->attempt);
}

static void finish_operation(struct client *client)
{
    client->waiting = false;
    if (client->pinned != NULL) {
        client->probe_steps--;
    }
    schedule_next_operation(client);
}

static void back_off(struct client *client)
{
    struct sim *sim = client->clients->sim;
    client->waiting = false;
    client->attempt++;
    if (client->asked_us > sim->quiet_at_us && !client->node->ending && node_votes(client->node)) {
        sim_fail(sim, "liveness", "node %" PRIu64 " did not serve client %u although no fault is active",
                 client->node->id, client->number);
    }
    if (client->attempts >= ATTEMPTS_MAX && client->pinned == NULL) {
        schedule_next_operation(client);
        return;
    }
    sim_after(sim, sim_around(sim, 60 * SIM_MILLISECOND), start_attempt, client, client->attempt);
}

/* Retries after a rejection that is normal without a fault: a full queue, or names that were made canonical with an
 * outdated list of local domains. */
static void retry_soon(struct client *client)
{
    client->waiting = false;
    client->attempt++;
    sim_after(client->clients->sim, SIM_MILLISECOND, start_attempt, client, client->attempt);
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

/* Runs the checks that apply to every response. Returns false if the response must be ignored. */
static bool accept_response(struct client *client)
{
    struct sim *sim = client->clients->sim;
    if (client->inside) {
        sim_fail(sim, "contract", "an operation completed on its caller's stack");
    }
    if (!client->waiting) {
        sim_fail(sim, "contract", "an operation completed twice");
        return false;
    }
    if (client->node->ending) {
        back_off(client); /* The connection broke. */
        return false;
    }
    return true;
}

static bool is_retryable(enum lapse_code code)
{
    return code == LAPSE_UNKNOWN || code == LAPSE_UNAVAILABLE;
}

/* Returns whether the command was rejected because the disks are full (raft/replica/replica_space.c). Such a rejection
 * does not show whether an earlier attempt took effect. The same error code from the store is a final result. */
static bool lacks_space(const struct lapse_error *error)
{
    return error->code == LAPSE_RESOURCE_EXHAUSTED && strstr(error->message, "low on disk space") != NULL;
}

/* Returns whether the command was rejected because `waiting_max` others are waiting. */
static bool lacks_queue_space(const struct lapse_error *error)
{
    return error->code == LAPSE_RESOURCE_EXHAUSTED && strstr(error->message, " waiting") != NULL &&
           strstr(error->message, "try again later") != NULL;
}

static int64_t now_ms(const struct sim_node *node)
{
    struct replica_status status;
    replica_get_status(node->replica, &status);
    return status.time_ms != 0 ? status.time_ms : node_wall_ms(node);
}

static void on_written(struct replica_write *write, const struct store_outcome *outcome)
{
    struct client *client = write->owner;
    struct sim *sim = client->clients->sim;
    if (!accept_response(client)) {
        return;
    }
    sim_trace(sim, client->node->id, "answer", client->number, outcome->error.code, outcome->revision);
    if (outcome->error.code == LAPSE_OK) {
        if (store_revision(replica_store(client->node->replica)) < outcome->revision) {
            sim_fail(sim, "G1", "node %" PRIu64 " acknowledges revision %" PRIu64 " before it has applied it",
                     client->node->id, outcome->revision);
        }
        if (client->op.command.type != COMMAND_SET_CATALOG) {
            oracle_acknowledged(sim->oracle, client->op.command.key, outcome);
        }
        workload_succeeded(client->clients->workload, &client->op);
    }
    if ((outcome->error.code == LAPSE_UNAVAILABLE && strcmp(outcome->error.message, LOCAL_DOMAINS_CHANGED) == 0) ||
        lacks_queue_space(&outcome->error)) {
        retry_soon(client);
    } else if (is_retryable(outcome->error.code) || lacks_space(&outcome->error)) {
        back_off(client);
    } else if (outcome->error.code == LAPSE_ABORTED) {
        finish_operation(client); /* Only a leader accepts this command, and this node is no longer the leader. */
    } else {
        if (outcome->error.code != LAPSE_OK) {
            oracle_refused(sim->oracle, &client->seen, replica_store(client->node->replica), now_ms(client->node),
                           client->known_until_ms, client->op.command.key);
        }
        finish_operation(client);
    }
}

static void check_read(struct client *client, int64_t time_ms)
{
    struct sim *sim = client->clients->sim;
    const struct store *store = replica_store(client->node->replica);
    oracle_read_done(sim->oracle, &client->seen, store, time_ms);
    struct grant_query query;
    workload_query(&client->op, &query);
    struct grant grant;
    bool found;
    if (store_check(store, &query, time_ms, &grant, &found) == GRANT_ALLOWS) {
        oracle_allowed(sim->oracle, &client->seen, &grant, time_ms);
        oracle_allowed_here(sim->oracle, store, &query, &grant, time_ms);
    }
}

static void on_read(struct replica_read *read, lapse_result result, int64_t time_ms)
{
    struct client *client = read->owner;
    if (!accept_response(client)) {
        return;
    }
    sim_trace(client->clients->sim, client->node->id, "read", client->number, result.code, (uint64_t)time_ms);
    if (lapse_is_ok(result)) {
        check_read(client, time_ms);
        finish_operation(client);
    } else if (result.code == LAPSE_RESOURCE_EXHAUSTED) {
        retry_soon(client);
    } else {
        back_off(client);
    }
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

/* Cancels an attempt that has timed out. */
static void on_attempt_timeout(void *arg, uint64_t tag)
{
    struct client *client = arg;
    if (tag != client->attempt) {
        return;
    }
    if (client->waiting && client->node->up && client->node->incarnation == client->incarnation) {
        if (client->op.is_read) {
            replica_cancel_read(client->node->replica, &client->read);
        } else {
            replica_cancel_write(client->node->replica, &client->write);
        }
    }
    back_off(client);
}

/* Makes names canonical with this node's local domains, as the services do. A name without a canonical form is rejected
 * later. */
static void canonicalize_names(struct client *client, struct command *command, struct arena *names)
{
    const struct local_domain_set *own = store_local_domains(replica_store(client->node->replica));
    struct command made = *command;
    if (lapse_is_ok(command_canonical(&made, local_domains_list(own), names, NULL)) &&
        lapse_is_ok(name_canonical(&made.principal, "principal", local_domains_list(own), names, NULL))) {
        *command = made;
    }
    command->domains_revision = own->revision;
}

/* Implements BREAK_REFUSAL. If the node's local store rejects the command, completes the operation with that rejection
 * and returns true. */
static bool refuse_here(struct client *client, const struct command *command)
{
    struct sim *sim = client->clients->sim;
    struct store *store = (struct store *)replica_store(client->node->replica);
    struct store_outcome outcome;
    if (sim->broken != BREAK_REFUSAL || store_would_change(store, command, store_time_ms(store), &outcome) ||
        outcome.repeated || is_retryable(outcome.error.code)) {
        return false;
    }
    oracle_refused(sim->oracle, &client->seen, store, now_ms(client->node), client->known_until_ms,
                   client->op.command.key);
    finish_operation(client);
    return true;
}

static void send_write(struct client *client, int64_t timeout_ms)
{
    struct arena names = {0};
    struct command command = client->op.command;
    canonicalize_names(client, &command, &names);
    bool leader_only = command.type == COMMAND_SET_FEATURE_LEVEL;
    client->write = (struct replica_write){.done = on_written, .owner = client, .leader_only = leader_only};
    client->known_until_ms = oracle_known_until_ms(client->clients->sim->oracle, command.key);
    oracle_read_begins(client->clients->sim->oracle, &client->seen);
    if (refuse_here(client, &command)) {
        arena_free(&names);
        return;
    }
    replica_write(client->node->replica, &client->write, &command, timeout_ms);
    arena_free(&names);
    if (client->clients->sim->broken == BREAK_ORDER && client->waiting) {
        struct store_outcome early = {.revision = store_revision(replica_store(client->node->replica)) + 1};
        oracle_acknowledged(client->clients->sim->oracle, client->op.command.key, &early);
    }
}

static void send_read(struct client *client, int64_t timeout_ms)
{
    oracle_read_begins(client->clients->sim->oracle, &client->seen);
    if (client->clients->sim->broken == BREAK_READ) {
        struct replica_status status;
        replica_get_status(client->node->replica, &status);
        check_read(client, status.time_ms);
        finish_operation(client);
        return;
    }
    client->read = (struct replica_read){.done = on_read, .owner = client};
    replica_read(client->node->replica, &client->read, timeout_ms);
}

/* Returns whether the node accepts the command. An old release has no RPC for a new command, and only a leader raises
 * the feature level. */
static bool accepts_command(const struct sim_node *node, const struct command *command)
{
    if (level_of_field(&layout_disk_command, command->type) > node->level) {
        return false;
    }
    return command->type != COMMAND_SET_FEATURE_LEVEL || replica_is_ready(node->replica);
}

/* Submits the operation. Runs on the node's loop. */
static void submit_operation(struct sim_node *node, void *arg, uint64_t tag)
{
    struct client *client = arg;
    struct sim *sim = client->clients->sim;
    if (tag != client->attempt || client->waiting) {
        return;
    }
    if (!client->op.is_read && !accepts_command(node, &client->op.command)) {
        finish_operation(client);
        return;
    }
    if (client->attempts == 1) {
        workload_fill(client->clients->workload, &client->op, now_ms(node));
    }
    sim_trace(sim, node->id, "ask", client->number, client->op.is_read ? 0 : client->op.command.type, client->attempts);
    client->waiting = true;
    client->incarnation = node->incarnation;
    client->inside = true;
    int64_t timeout_ms = sim_between(sim, 100, 1500) + FAR_DELAYS * sim->distance_us / SIM_MILLISECOND;
    if (client->op.is_read) {
        send_read(client, timeout_ms);
    } else {
        send_write(client, timeout_ms);
    }
    client->inside = false;
}

static void start_attempt(void *arg, uint64_t tag)
{
    struct client *client = arg;
    struct sim *sim = client->clients->sim;
    if (tag != client->attempt) {
        return;
    }
    client->node = client->pinned != NULL ? client->pinned : sim->nodes[sim_below(sim, sim->n_nodes)];
    client->attempts++;
    client->asked_us = sim->now_us;
    if (!node_call(client->node, submit_operation, client, client->attempt)) {
        client->attempts--;
        back_off(client);
        return;
    }
    int64_t timeout_us = sim_chance(sim, 100000) ? 300 * SIM_MILLISECOND : 2 * SIM_SECOND;
    timeout_us += FAR_DELAYS * sim->distance_us;
    sim_after(sim, timeout_us, on_attempt_timeout, client, client->attempt);
}

static void begin_operation(void *arg, uint64_t tag)
{
    struct client *client = arg;
    if (tag != client->attempt) {
        return;
    }
    if (client->pinned != NULL) {
        if (client->probe_steps == 0) {
            return;
        }
        workload_probe(client->clients->workload, &client->op, client->probe_steps == 1);
    } else {
        if (client->clients->stopped) {
            return;
        }
        workload_next(client->clients->workload, &client->op);
    }
    client->attempts = 0;
    start_attempt(client, tag);
}

/* --- Public functions --------------------------------------------------------------------------------------------- */

static struct client *client_new(struct clients *clients)
{
    CHECK(clients->n < CLIENTS_MAX);
    struct client *client = &clients->all[clients->n];
    *client = (struct client){.clients = clients, .number = clients->n};
    clients->n++;
    return client;
}

struct clients *clients_new(struct sim *sim)
{
    struct clients *clients = mem_calloc(1, sizeof(*clients));
    clients->sim = sim;
    clients->workload = workload_new(sim);
    uint32_t n = 3 + (uint32_t)sim_below(sim, 6);
    for (uint32_t i = 0; i < n; i++) {
        schedule_next_operation(client_new(clients));
    }
    return clients;
}

void clients_free(struct clients *clients)
{
    if (clients == NULL) {
        return;
    }
    workload_free(clients->workload);
    free(clients);
}

void clients_stop(struct clients *clients)
{
    clients->stopped = true;
}

void clients_probe(struct clients *clients)
{
    for (uint32_t i = 0; i < clients->sim->n_nodes; i++) {
        if (!node_votes(clients->sim->nodes[i])) {
            continue;
        }
        struct client *client = client_new(clients);
        client->pinned = clients->sim->nodes[i];
        client->probe_steps = 2;
        schedule_next_operation(client);
    }
}

bool clients_probed(const struct clients *clients)
{
    for (uint32_t i = 0; i < clients->n; i++) {
        if (clients->all[i].probe_steps != 0) {
            return false;
        }
    }
    return true;
}
