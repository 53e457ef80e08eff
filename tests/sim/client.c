/* A client is one operation at a time:
 *
 *   thinking --> asking --> waiting --(OK, refused)--> thinking
 *                  ^           |
 *                  |           v
 *                  '------- backing off: not known, not available, connection lost, or no answer in time
 *
 * After backing off it sends the same command with the same key, to any node. */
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
/* The way there and back for the question, the entry and the news of its commit, and more when something was lost. */
#define FAR_WAYS 16

struct client {
    struct clients *clients;
    uint32_t number;
    struct sim_node *pinned; /* a probe: always asks this node */
    uint32_t probe_steps;    /* of a probe: operations still to be served */
    struct workload_op op;
    uint32_t attempts;
    uint64_t attempt; /* tag of the present attempt: answers and timeouts of older ones are ignored */
    struct sim_node *node;
    uint64_t incarnation;
    int64_t asked_us;
    bool waiting, inside;
    int64_t known_until_ms; /* of the command, when it was sent */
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

static void begin(void *arg, uint64_t tag);
static void ask(void *arg, uint64_t tag);

static void think(struct client *client)
{
    struct sim *sim = client->clients->sim;
    client->attempt++;
    sim_after(sim, sim_around(sim, sim->profile->think_us), begin, client, client->attempt);
}

static void finish(struct client *client)
{
    client->waiting = false;
    if (client->pinned != NULL) {
        client->probe_steps--;
    }
    think(client);
}

static void back_off(struct client *client)
{
    struct sim *sim = client->clients->sim;
    client->waiting = false;
    client->attempt++;
    if (client->asked_us > sim->quiet_at_us && !client->node->ending && node_votes(client->node)) {
        sim_fail(sim, "liveness", "node %" PRIu64 " did not serve client %u although nothing is wrong",
                 client->node->id, client->number);
    }
    if (client->attempts >= ATTEMPTS_MAX && client->pinned == NULL) {
        think(client);
        return;
    }
    sim_after(sim, sim_around(sim, 60 * SIM_MILLISECOND), ask, client, client->attempt);
}

/* The list of own domains has just changed, so its names were made with the old one. Nothing is wrong. */
static void make_anew(struct client *client)
{
    client->waiting = false;
    client->attempt++;
    sim_after(client->clients->sim, SIM_MILLISECOND, ask, client, client->attempt);
}

/* --- Answers --- */

/* Checks that every answer must pass; false when it isn't an answer. */
static bool answered(struct client *client)
{
    struct sim *sim = client->clients->sim;
    if (client->inside) {
        sim_fail(sim, "contract", "an operation was answered on its caller's stack");
    }
    if (!client->waiting) {
        sim_fail(sim, "contract", "an operation was answered twice");
        return false;
    }
    if (client->node->ending) {
        back_off(client); /* the connection broke */
        return false;
    }
    return true;
}

static bool asks_again(enum lapse_code code)
{
    return code == LAPSE_UNKNOWN || code == LAPSE_UNAVAILABLE;
}

/* The disks are full (raft/replica/replica_space.c), which says nothing about an earlier attempt. The store returns
 * such codes, too, and then they are answers. */
static bool lacks_space(const struct lapse_error *error)
{
    return error->code == LAPSE_RESOURCE_EXHAUSTED && strstr(error->message, "low on disk space") != NULL;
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
    if (!answered(client)) {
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
    if (outcome->error.code == LAPSE_UNAVAILABLE && strcmp(outcome->error.message, OWN_DOMAINS_CHANGED) == 0) {
        make_anew(client);
    } else if (asks_again(outcome->error.code) || lacks_space(&outcome->error)) {
        back_off(client);
    } else if (outcome->error.code == LAPSE_ABORTED) {
        finish(client); /* only leaders do this, and this node no longer leads */
    } else {
        if (outcome->error.code != LAPSE_OK) {
            oracle_refused(sim->oracle, &client->seen, replica_store(client->node->replica), now_ms(client->node),
                           client->known_until_ms, client->op.command.key);
        }
        finish(client);
    }
}

static void look(struct client *client, int64_t time_ms)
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
    if (!answered(client)) {
        return;
    }
    sim_trace(client->clients->sim, client->node->id, "read", client->number, result.code, (uint64_t)time_ms);
    if (lapse_is_ok(result)) {
        look(client, time_ms);
        finish(client);
    } else {
        back_off(client);
    }
}

/* --- Asking --- */

/* No answer came in time. */
static void give_up(void *arg, uint64_t tag)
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

/* Makes names canonical as services do, with this node's own domains. A name without a canonical form is refused
 * later. */
static void make_names(struct client *client, struct command *command, struct arena *names)
{
    const struct own_domains *own = store_own_domains(replica_store(client->node->replica));
    struct command made = *command;
    if (lapse_is_ok(command_canonical(&made, own_domains_list(own), names, NULL)) &&
        lapse_is_ok(name_canonical(&made.principal, "principal", own_domains_list(own), names, NULL))) {
        *command = made;
    }
    command->domains_revision = own->revision;
}

/* For BREAK_REFUSAL: true when the node's own store refuses the command, which is then the answer. */
static bool refuse_here(struct client *client, const struct command *command)
{
    struct sim *sim = client->clients->sim;
    struct store *store = (struct store *)replica_store(client->node->replica);
    struct store_outcome outcome;
    if (sim->broken != BREAK_REFUSAL || store_would_change(store, command, store_time_ms(store), &outcome) ||
        outcome.repeated || asks_again(outcome.error.code)) {
        return false;
    }
    oracle_refused(sim->oracle, &client->seen, store, now_ms(client->node), client->known_until_ms,
                   client->op.command.key);
    finish(client);
    return true;
}

static void send_write(struct client *client, int64_t timeout_ms)
{
    struct arena names = {0};
    struct command command = client->op.command;
    make_names(client, &command, &names);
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
        look(client, status.time_ms);
        finish(client);
        return;
    }
    client->read = (struct replica_read){.done = on_read, .owner = client};
    replica_read(client->node->replica, &client->read, timeout_ms);
}

/* An old release has no call for a new command, and only leaders raise the level. */
static bool takes(const struct sim_node *node, const struct command *command)
{
    if (level_of_field(&layout_disk_command, command->type) > node->level) {
        return false;
    }
    return command->type != COMMAND_SET_FEATURE_LEVEL || replica_is_ready(node->replica);
}

/* Runs on the node's loop. */
static void arrive(struct sim_node *node, void *arg, uint64_t tag)
{
    struct client *client = arg;
    struct sim *sim = client->clients->sim;
    if (tag != client->attempt || client->waiting) {
        return;
    }
    if (!client->op.is_read && !takes(node, &client->op.command)) {
        finish(client);
        return;
    }
    if (client->attempts == 1) {
        workload_fill(client->clients->workload, &client->op, now_ms(node));
    }
    sim_trace(sim, node->id, "ask", client->number, client->op.is_read ? 0 : client->op.command.type, client->attempts);
    client->waiting = true;
    client->incarnation = node->incarnation;
    client->inside = true;
    int64_t timeout_ms = sim_between(sim, 100, 1500) + FAR_WAYS * sim->distance_us / SIM_MILLISECOND;
    if (client->op.is_read) {
        send_read(client, timeout_ms);
    } else {
        send_write(client, timeout_ms);
    }
    client->inside = false;
}

static void ask(void *arg, uint64_t tag)
{
    struct client *client = arg;
    struct sim *sim = client->clients->sim;
    if (tag != client->attempt) {
        return;
    }
    client->node = client->pinned != NULL ? client->pinned : sim->nodes[sim_below(sim, sim->n_nodes)];
    client->attempts++;
    client->asked_us = sim->now_us;
    if (!node_call(client->node, arrive, client, client->attempt)) {
        client->attempts--;
        back_off(client);
        return;
    }
    int64_t patience = sim_chance(sim, 100000) ? 300 * SIM_MILLISECOND : 2 * SIM_SECOND;
    patience += FAR_WAYS * sim->distance_us;
    sim_after(sim, patience, give_up, client, client->attempt);
}

static void begin(void *arg, uint64_t tag)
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
    ask(client, tag);
}

/* --- */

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
        think(client_new(clients));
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
        think(client);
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
