/* kind_lapse: starts, restarts and stops a cluster. See cluster.h. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/random.h"
#include "bench/lapse/cluster_internal.h"

#define LATE_US 100000
#define STATUS_MS 1000
/* The first search for the leader has a short timeout, so that an unresponsive node causes little delay. */
#define FIRST_STATUS_MS 200

static bool is_installed(void)
{
    /* Always report Lapse as installed. If lapsed is missing, cluster_nodes_begin reports the path that it tried. */
    return true;
}

/* Revokes this run's items in a running cluster. Writes that were in flight may arrive late, so it repeats until it has
 * found nothing twice in a row. */
static void end_all_items(struct cluster *cluster)
{
    char label[sizeof CLUSTER_LABEL + sizeof cluster->run];
    struct lapse_bulk_revoke_result ended;
    struct lapse_error error;
    lapse_result result = lapse_ok();
    snprintf(label, sizeof label, CLUSTER_LABEL "=%s", cluster->run);
    const struct lapse_bulk_revoke_args args = {
        .filter = {.label = label}, .reason = "the benchmark has finished", .wait = LAPSE_WAIT_COMMITTED};
    for (int empty_rounds = 0; empty_rounds < 2; usleep(LATE_US)) {
        result = lapse_bulk_revoke(cluster->admin, &args, CLUSTER_TIMEOUT_MS, &ended, &error);
        if (!lapse_is_ok(result))
            break;
        empty_rounds = ended.barrier.grants > 0 ? 0 : empty_rounds + 1;
        lapse_bulk_revoke_result_free(&ended);
    }
    if (!lapse_is_ok(result))
        fprintf(stderr,
                "lapse-bench: cannot revoke the grants of this run, which expire within %u s: %s. To revoke them now, "
                "run: " END_COMMAND "\n",
                cluster->item_ms / 1000, error.message, cluster->run);
}

static void stop_cluster(struct system *system)
{
    struct cluster *cluster = cluster_of(system);
    if (cluster == NULL)
        return;
    if (!cluster->is_ours && cluster->n_items > 0)
        end_all_items(cluster);
    lapse_client_free(cluster->admin);
    for (uint32_t i = 0; i < system->n_nodes; i++) {
        lapse_client_free(cluster->endpoint_clients[i]);
        process_kill(&system->nodes[i]);
        slow_disk_free(cluster->disks[i]);
    }
    relay_free(cluster->system.relay);
    if (cluster->keep && system->dir[0] != '\0')
        fprintf(stderr, "kept: %s\n", system->dir);
    else
        directory_remove(system->dir);
    for (int i = 0; i < CLUSTER_ROLES; i++) {
        struct ssl_ctx_st *tls = cluster->tls[i];
        for (int k = i; k < CLUSTER_ROLES; k++)
            if (cluster->tls[k] == tls)
                cluster->tls[k] = NULL;
        socket_tls_free(tls);
    }
    for (uint32_t i = 1; i < CLUSTER_WRITERS; i++)
        socket_tls_free(cluster->writers[i]);
    cluster_items_free(cluster);
    free(cluster);
}

/* --- identities --------------------------------------------------------------------------------------------------- */

static void file_name(char out[PROCESS_PATH_SIZE], const char *directory, const char *name, const char *end)
{
    int n = snprintf(out, PROCESS_PATH_SIZE, "%s/%s.%s", directory, name, end);
    CHECK(n > 0 && n < PROCESS_PATH_SIZE);
}

/* Lists the endpoint of `node`, or of all nodes if it is 0, for a client at `distance`. */
static void list_endpoints(const struct cluster *cluster, uint32_t node, uint32_t distance, struct cluster_user *user)
{
    CHECK(distance == 0 || cluster->system.relay != NULL);
    user->endpoints[0] = '\0';
    for (uint32_t i = 0; i < cluster->system.n_nodes; i++) {
        bool is_ipv6 = strchr(cluster->host[i], ':') != NULL;
        if (node == 0 || node == i + 1)
            cstr_append(user->endpoints, sizeof user->endpoints, "%s%s%s%s:%u", user->endpoints[0] == '\0' ? "" : ",",
                        is_ipv6 ? "[" : "", cluster->host[i], is_ipv6 ? "]" : "",
                        distance == 0 ? cluster->client_port[i] : cluster->distant_port[i][distance]);
    }
}

void cluster_user(const struct system *system, const char *name, uint32_t node, struct cluster_user *user)
{
    const struct cluster *cluster = (const struct cluster *)system;
    list_endpoints(cluster, node, 0, user);
    file_name(user->certificate, cluster->pki, name, "pem");
    file_name(user->key, cluster->pki, name, "key");
    file_name(user->ca_file, cluster->pki, "ca", "pem");
    user->options = (struct lapse_client_options){.endpoints = user->endpoints,
                                                  .certificate = user->certificate,
                                                  .key = user->key,
                                                  .ca_file = user->ca_file,
                                                  .backoff_max_ms = 100,
                                                  .fixed_endpoints = node != 0};
}

void cluster_distant_user(const struct system *system, const char *name, uint32_t distance, struct cluster_user *user)
{
    cluster_user(system, name, 0, user);
    list_endpoints((const struct cluster *)system, 0, distance, user);
    user->options.backoff_max_ms = 0;
    /* The addresses that the nodes advertise would bypass the relay. */
    user->options.fixed_endpoints = distance > 0;
}

bool cluster_is_endpoint_of(const struct system *system, const char *endpoint, uint32_t node, uint32_t distance)
{
    struct cluster_user user;
    list_endpoints((const struct cluster *)system, node, distance, &user);
    return strcmp(user.endpoints, endpoint) == 0;
}

const char *cluster_revoker_name(const struct system *system, uint32_t i)
{
    static const char *const writers[CLUSTER_WRITERS] = {"writer1", "writer2", "writer3"};
    return ((const struct cluster *)system)->is_ours ? writers[i % CLUSTER_WRITERS] : "operator";
}

static lapse_result identity_load(struct cluster *cluster, const char *name, struct ssl_ctx_st **tls,
                                  struct lapse_error *error)
{
    struct cluster_user user;
    cluster_user(&cluster->system, name, 0, &user);
    return socket_tls_new(user.certificate, user.key, user.ca_file, tls, error);
}

static lapse_result writers_load(struct cluster *cluster, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    cluster->writers[0] = cluster->tls[CLUSTER_REQUESTER];
    for (uint32_t i = 1; i < CLUSTER_WRITERS && lapse_is_ok(result); i++)
        result = identity_load(cluster, cluster_revoker_name(&cluster->system, i), &cluster->writers[i], error);
    return result;
}

static lapse_result identities_load(struct cluster *cluster, struct lapse_error *error)
{
    static const char *const given[CLUSTER_ROLES] = {"dev1", "oncall", "operator", "proxy1"};
    static const char *const ours[CLUSTER_ROLES] = {"writer1", NULL, "writer1", "proxy1"};
    const char *const *names = cluster->is_ours ? ours : given;
    lapse_result result = lapse_ok();
    for (int i = 0; i < CLUSTER_ROLES && lapse_is_ok(result); i++) {
        if (i > 0 && names[i] != NULL && names[0] != NULL && strcmp(names[i], names[0]) == 0) {
            cluster->tls[i] = cluster->tls[0];
        } else if (names[i] != NULL) {
            result = identity_load(cluster, names[i], &cluster->tls[i], error);
        }
    }
    return lapse_is_ok(result) && cluster->is_ours ? writers_load(cluster, error) : result;
}

static lapse_result start_cluster(const struct system_options *options, struct system **system,
                                  struct lapse_error *error)
{
    struct cluster *cluster = mem_calloc(1, sizeof *cluster);
    uint32_t nonce;
    cluster->system.kind = &kind_lapse;
    cluster->system.tuning = options->tuning;
    cluster->keep = options->keep;
    cluster->wait = LAPSE_WAIT_COMMITTED;
    cluster->is_ours = options->endpoints == NULL;
    random_bytes(&nonce, sizeof nonce);
    snprintf(cluster->run, sizeof cluster->run, "%08x", nonce);
    lapse_result result =
        cluster->is_ours ? cluster_nodes_begin(cluster, options, error) : cluster_nodes_given(cluster, options, error);
    if (lapse_is_ok(result))
        result = identities_load(cluster, error);
    if (lapse_is_ok(result))
        result = cluster_client(cluster, "operator", 0, &cluster->admin, error);
    for (uint32_t i = 0; i < cluster->system.n_nodes && lapse_is_ok(result); i++)
        result = cluster_client(cluster, "operator", i + 1, &cluster->endpoint_clients[i], error);
    if (lapse_is_ok(result))
        result = cluster_set_up(cluster, error);
    if (lapse_is_ok(result))
        *system = &cluster->system;
    else
        stop_cluster(&cluster->system);
    return result;
}

/* --- Finding the leader, and restarting nodes --------------------------------------------------------------------- */

static lapse_result status_of(struct lapse_client *client, struct lapse_cluster_status *status)
{
    return lapse_cluster_status(client, NULL, STATUS_MS, status, NULL);
}

/* Returns the position of the leader among the endpoints, or 0. Node IDs do not identify a position, because a replaced
 * node has a new ID. A partitioned leader may still report that it leads, so the node with the higher term is
 * chosen. */
static uint32_t find_leader(struct cluster *cluster, uint32_t timeout_ms)
{
    uint64_t term = 0;
    uint32_t endpoint_index = 0;
    for (uint32_t i = 0; i < cluster->system.n_nodes; i++) {
        const struct process *process = &cluster->system.nodes[i];
        struct lapse_cluster_status status = {0};
        if (cluster->is_ours && (process->pid == 0 || process->frozen))
            continue;
        if (lapse_is_ok(lapse_cluster_status(cluster->endpoint_clients[i], NULL, timeout_ms, &status, NULL)) &&
            status.leader_id == status.node_id && status.term > term) {
            term = status.term;
            endpoint_index = i + 1;
        }
        lapse_cluster_status_free(&status);
    }
    return endpoint_index;
}

static lapse_result wait_for_leader(struct system *system, uint32_t *node, struct lapse_error *error)
{
    struct cluster *cluster = cluster_of(system);
    struct cluster_wait wait = cluster_wait_begin(cluster->is_ours ? "a leader" : "a leader among --endpoints");
    lapse_result result = lapse_ok();
    for (uint32_t timeout_ms = FIRST_STATUS_MS; lapse_is_ok(result); timeout_ms = STATUS_MS) {
        uint32_t found = find_leader(cluster, timeout_ms);
        if (found != 0) {
            *node = found;
            return result;
        }
        result = cluster_wait_more(cluster, &wait, error);
    }
    return result;
}

/* Waits until `client`'s node has applied all entries that the cluster had committed at the start of the wait. */
static lapse_result catch_up(struct cluster *cluster, struct lapse_client *client, struct lapse_error *error)
{
    struct cluster_wait wait = cluster_wait_begin("a restarted node to catch up");
    struct lapse_cluster_status status = {0};
    uint64_t goal = 0;
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result)) {
        bool responds = lapse_is_ok(status_of(client, &status));
        uint64_t applied = status.applied_index;
        lapse_cluster_status_free(&status);
        if (goal == 0 && lapse_is_ok(status_of(cluster->admin, &status)))
            goal = status.commit_index;
        lapse_cluster_status_free(&status);
        if (responds && goal > 0 && applied >= goal)
            break;
        result = cluster_wait_more(cluster, &wait, error);
    }
    return result;
}

/* Opens the relay's ports as soon as the node listens. Until then, connections must be refused and not reset. */
static lapse_result reopen_relay(struct cluster *cluster, uint32_t node, struct lapse_error *error)
{
    struct cluster_wait wait = cluster_wait_begin("a restarted node to listen");
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && !port_is_listening(cluster->peer_port[node - 1]))
        result = cluster_wait_more(cluster, &wait, error);
    return lapse_is_ok(result) ? relay_listen(cluster->system.relay, node, error) : result;
}

static lapse_result restart_node(struct system *system, uint32_t node, struct lapse_error *error)
{
    struct cluster *cluster = cluster_of(system);
    struct lapse_client *client = NULL;
    lapse_result result = cluster_node_start(cluster, node, error);
    if (lapse_is_ok(result) && cluster->system.relay != NULL)
        result = reopen_relay(cluster, node, error);
    if (lapse_is_ok(result))
        result = cluster_client(cluster, "operator", node, &client, error);
    if (lapse_is_ok(result))
        result = catch_up(cluster, client, error);
    lapse_client_free(client);
    return result;
}

lapse_result cluster_read_status(struct system *system, struct lapse_cluster_status *status, struct lapse_error *error)
{
    return lapse_cluster_status(cluster_of(system)->admin, NULL, CLUSTER_CALL_MS, status, error);
}

/* The term and the commit index are part of the status, so a running cluster provides them without --metrics. */
static lapse_result read_metric(struct system *system, uint32_t node, const char *name, double *value,
                                struct lapse_error *error)
{
    struct lapse_cluster_status status = {0};
    const bool is_term = strcmp(name, "elections") == 0;
    if (!is_term && strcmp(name, "entries") != 0)
        return cluster_metric(system, node, name, value, error);
    const lapse_result result =
        lapse_cluster_status(cluster_of(system)->endpoint_clients[node - 1], NULL, CLUSTER_CALL_MS, &status, error);
    if (lapse_is_ok(result))
        *value = (double)(is_term ? status.term : status.commit_index);
    lapse_cluster_status_free(&status);
    return result;
}

void cluster_intercept_syncs(struct system *system)
{
    cluster_of(system)->intercepts_syncs = true;
}

void cluster_delay_syncs(struct system *system, uint32_t ms)
{
    cluster_of(system)->sync_delay_ms = ms;
}

void cluster_set_wait(struct system *system, enum lapse_wait wait)
{
    cluster_of(system)->wait = wait;
}

static const char *const tunings[] = {"default", NULL};

const struct system_kind kind_lapse = {
    .name = "lapse",
    .package = "lapsed (--program FILE)",
    .tunings = tunings,
    .can_expire = true,
    .is_installed = is_installed,
    .start = start_cluster,
    .stop = stop_cluster,
    .leader = wait_for_leader,
    .restart = restart_node,
    .metric = read_metric,
    .reserve = cluster_reserve,
    .writer_open = cluster_writer_open,
    .writer_close = cluster_writer_close,
    .item_make = cluster_item_make,
    .item_end = cluster_item_end,
    .watchers_open = cluster_watchers_open,
    .watchers_close = cluster_watchers_close,
};
